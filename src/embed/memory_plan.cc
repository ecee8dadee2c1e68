#include "embed/memory_plan.h"

namespace kv::embed {
namespace {

constexpr size_t kBudgetPerSpareThread = 32 << 20;  // a parsed transaction takes up to 10 MB there
constexpr size_t kBudgetPerBackup = 64 << 20;
constexpr size_t kBudgetForFastStore = 256 << 20;

size_t given_or(size_t given, size_t otherwise) { return given != 0 ? given : otherwise; }
size_t beyond(size_t given, size_t share) { return given - std::min(given, share); }

}  // namespace

DividedMemory divide_memory(const MemoryChoice& choice, size_t machine_bytes, server::MemberOptions& member,
                            api::ServerOptions& doors) {
  const size_t budget = std::clamp(given_or(choice.budget, std::min(machine_bytes / 4 * 3, kDefaultMemoryBudget)),
                                   kLeastMemoryBudget, kLargestMemoryBudget);
  const MemoryPlan plan(budget);
  doors.memory_budget_bytes = plan.clients;
  member.max_leases = plan.leases / server::kLeaseMemoryBytes;
  // A client that etcd would answer must not be refused because of a limit that no operator has chosen.
  doors.long_answers_exceed_budget = choice.budget == 0;
  if (choice.budget != 0 && member.max_request_bytes > plan.request) {
    doors.max_request_bytes -= member.max_request_bytes - plan.request;
    member.max_request_bytes = plan.request;
  }
  // But in a small container, the longest keys or the most users would get the member killed at each start.
  if (choice.budget != 0 || machine_bytes < 4 * kDefaultMemoryBudget) {
    const MemoryPlan whole = choice.budget != 0 ? plan : MemoryPlan(std::max(machine_bytes, kLeastMemoryBudget));
    member.max_key_bytes = whole.key;
    member.max_bound_bytes = whole.bounds;
    member.max_unmerged_scan_bytes = whole.unmerged_blocks;
    member.max_auth_bytes = whole.auth;
  }
  member.spare_read_threads = std::min(member.spare_read_threads, budget / kBudgetPerSpareThread);
  member.watch_copies_bytes = std::min(member.watch_copies_bytes, budget / 16);
  member.watch_large_bytes = plan.clients / 8;
  member.max_backups = std::min(member.max_backups, budget / kBudgetPerBackup);
  member.store_saves_memory = budget < kBudgetForFastStore;
  member.write_buffer_bytes = given_or(choice.write_buffer, plan.write_buffer);
  member.block_cache_bytes = given_or(choice.block_cache, plan.block_cache);
  member.log_cache_bytes = given_or(choice.log_cache, plan.log_cache);
  member.log_memtable_bytes = plan.log_memtable;
  member.max_bytes_under_way = plan.under_way;
  member.max_bytes_sent_ahead = plan.sent_ahead;
  member.recent_bytes = plan.recent;
  member.head_cache_bytes = plan.head_cache;
  member.read_cache_bytes = plan.read_cache;
  const size_t extra = MemoryPlan::kMemtables * beyond(member.write_buffer_bytes, plan.write_buffer) +
                       beyond(member.block_cache_bytes, plan.block_cache) +
                       beyond(member.log_cache_bytes, plan.log_cache);
  return {.plan = plan, .total_bytes = budget + extra};
}

}  // namespace kv::embed
