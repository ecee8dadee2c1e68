// How --memory-budget is divided. Half is for clients (base/memory_budget.h). The other half is for the program itself
// and for buffers and caches, each of which enforces its own size.
#pragma once

#include <algorithm>
#include <cstddef>

#include "api/net/server.h"
#include "server/cluster/options.h"

namespace kv::embed {

inline constexpr size_t kDefaultMemoryBudget = 512 << 20;
inline constexpr size_t kLeastMemoryBudget = 128 << 20;
inline constexpr size_t kLargestMemoryBudget = size_t{1} << 40;

// What the process must stay below. `budget` is that of the flag, or 0.
constexpr size_t memory_limit(size_t budget, size_t machine_bytes) {
  // The kernel charges a container for its sockets and files too.
  return std::max(budget != 0 ? budget : machine_bytes - machine_bytes / 8, kLeastMemoryBudget);
}

// All in bytes.
struct MemoryPlan {
  static constexpr size_t kProgram = 40 << 20;  // code, stacks, and what the allocator keeps
  static constexpr size_t kMemtables = 3;       // of the state and of the log, while the disk is slow
  // The program and its storage while values of the largest size are written, merged, hashed and backed up at once.
  static constexpr size_t kBusyMember = 96 << 20;
  // For the largest request. With values of a 53rd of its budget, a busy member passed that budget.
  static constexpr size_t kBudgetPerRequestByte = 80;

  // `budget` is at least kLeastMemoryBudget.
  explicit constexpr MemoryPlan(size_t budget)
      : clients(budget / 2),
        leases(std::min(clients / 2, (budget - kBusyMember) / 2)),
        under_way(budget / 32),
        sent_ahead((budget - kLeastMemoryBudget / 2) / 8),
        audit(budget / 32),
        request(budget / kBudgetPerRequestByte),
        key(budget / 1024),
        bounds(budget / 16),
        unmerged_blocks(budget / 12),
        auth(budget / 16) {
    const size_t storage = budget - clients - kProgram;
    const size_t part = storage / 27;
    // Larger memtables would only make a restart slower. Smaller ones would cut the log into too many files.
    write_buffer = std::min<size_t>(4 * part, 128 << 20);
    log_memtable = std::clamp<size_t>(part, 2 << 20, 32 << 20);
    const size_t caches = storage - kMemtables * (write_buffer + log_memtable);
    log_cache = recent = caches / 24;
    head_cache = caches / 4;
    block_cache = caches / 6;
    read_cache = caches - log_cache - recent - head_cache - block_cache;
  }

  size_t clients;
  size_t leases;      // a part of `clients`, which can't be taken back
  size_t under_way;   // of the clients' writes, between the members
  size_t sent_ahead;  // to each follower, which holds it three times while it writes its log
  size_t audit;       // lines that wait for a slow output
  size_t request;     // the largest
  size_t key;         // the longest: RocksDB keeps some 200 keys outside its caches, most as the bounds of tables
  size_t bounds;      // the first and the last keys of all tables
  size_t unmerged_blocks;  // of long keys or values, which one scan or merge holds
  size_t auth;        // all users and roles; near the budget, clients get that much less
  size_t write_buffer = 0;
  size_t log_memtable = 0;
  size_t log_cache = 0;
  size_t recent = 0;
  size_t head_cache = 0;
  size_t block_cache = 0;
  size_t read_cache = 0;
};

// What an operator has chosen, in bytes. 0: the default budget, or that part's share of the budget.
struct MemoryChoice {
  size_t budget = 0;  // taken as the least or the largest if it is beyond them
  size_t write_buffer = 0;
  size_t block_cache = 0;
  size_t log_cache = 0;
};

struct DividedMemory {
  MemoryPlan plan;
  size_t total_bytes;  // the budget, and what the chosen parts take beyond their shares
};

// Sets every limit of a member and of its front ends that follows from the budget. A budget that was chosen lowers the
// size of requests to what it can hold.
DividedMemory divide_memory(const MemoryChoice& choice, size_t machine_bytes, server::MemberOptions& member,
                            api::ServerOptions& doors);

}  // namespace kv::embed
