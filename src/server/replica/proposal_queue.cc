#include "server/replica/proposal_queue.h"

#include <absl/container/flat_hash_map.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <iterator>
#include <string_view>
#include <utility>

namespace kv::server {
namespace {

// Appends a serialized kvdpb::Command as the next element of a serialized kvdpb::Batch: field 1, length-delimited.
void append_command(std::string& batch, std::string_view command) {
  batch += '\x0a';
  size_t n = command.size();
  for (; n >= 0x80; n >>= 7) batch += static_cast<char>(n | 0x80);
  batch += static_cast<char>(n);
  batch += command;
}

}  // namespace

void ProposalQueue::add(std::string&& command, uint64_t call, int64_t expires_ms, int64_t overdue_ms) {
  waiting_.push_back({std::move(command), call, expires_ms, overdue_ms});
}

bool ProposalQueue::waits_before(uint64_t call) const {
  return std::ranges::any_of(waiting_, [call](const Proposal& other) { return other.call != 0 && other.call < call; });
}

bool ProposalQueue::drops(const Proposal& proposal, int64_t now_ms) {
  const bool given_up = proposal.expires_ms <= now_ms || (proposal.call != 0 && !calls_.wanted(proposal.call));
  if (given_up && proposal.call != 0) dropped_.push_back(proposal.call);
  return given_up;
}

void ProposalQueue::drop_given_up(int64_t now_ms, size_t bytes) {
  size_t passed = 0;
  auto kept = waiting_.begin();
  auto next = kept;
  for (; next != waiting_.end() && passed <= bytes; ++next) {
    if (drops(*next, now_ms)) continue;
    passed += next->command.size();
    if (kept != next) *kept = std::move(*next);
    ++kept;
  }
  waiting_.erase(kept, next);  // once, because each erasure moves the commands on one side of it
}

size_t ProposalQueue::join(std::string& batch, size_t max_bytes) const {
  using google::protobuf::io::CodedOutputStream;
  size_t count = 0;
  size_t bytes = batch.size();
  for (; count < waiting_.size(); ++count) {
    const size_t size = waiting_[count].command.size();
    if (bytes > 0 && bytes + size > max_bytes) break;
    bytes += 1 + CodedOutputStream::VarintSize64(size) + size;
  }
  // The entry stays in the log's caches, which count its size and not its capacity.
  batch.reserve(bytes);
  for (size_t i = 0; i < count; ++i) append_command(batch, waiting_[i].command);
  return count;
}

void ProposalQueue::proposed(size_t count, raft::Term term, Kept kept) {
  Departed departed{term, {}};
  if (kept == Kept::kYes) departed.proposals.reserve(count);
  for (; count > 0; --count) {
    Proposal& proposal = waiting_.front();
    if (kept == Kept::kYes && proposal.call != 0) {
      departed.last_call = std::max(departed.last_call, proposal.call);
      departed.bytes += proposal.command.size();
      departed.proposals.push_back(std::move(proposal));
    }
    waiting_.pop_front();
  }
  bytes_under_way_ += departed.bytes;
  if (!departed.proposals.empty()) under_way_.push_back(std::move(departed));
}

void ProposalQueue::drop_first_departed() {
  bytes_under_way_ -= under_way_.front().bytes;
  under_way_.pop_front();
}

bool ProposalQueue::term_applied(raft::Term term) {
  std::vector<Proposal> again;
  for (; !under_way_.empty() && under_way_.front().term < term; drop_first_departed()) {
    for (Proposal& proposal : under_way_.front().proposals)
      calls_.wanted(proposal.call) ? again.push_back(std::move(proposal)) : dropped_.push_back(proposal.call);
  }
  // In front of the others: they are older, and expire earlier.
  waiting_.insert(waiting_.begin(), std::make_move_iterator(again.begin()), std::make_move_iterator(again.end()));
  return !again.empty();
}

std::vector<uint64_t> ProposalQueue::state_replaced(raft::Term term) {
  std::vector<uint64_t> calls;
  for (; !under_way_.empty() && under_way_.front().term <= term; drop_first_departed())
    for (const Proposal& proposal : under_way_.front().proposals) calls.push_back(proposal.call);
  return calls;
}

// The calls of one entry are answered together, and the last one expires last.
bool ProposalQueue::answered(const Departed& departed) const { return !calls_.waits(departed.last_call); }

void ProposalQueue::forget_answered() {
  while (!under_way_.empty() && answered(under_way_.front())) drop_first_departed();
}

void ProposalQueue::expire(int64_t now_ms) {
  std::erase_if(waiting_, [&](const Proposal& proposal) { return drops(proposal, now_ms); });
  std::erase_if(under_way_, [this](const Departed& departed) {
    const bool over = answered(departed);
    if (over) bytes_under_way_ -= departed.bytes;
    return over;
  });
}

void ProposalQueue::reorder(int64_t now_ms) {
  const auto overdue = std::stable_partition(
      waiting_.begin(), waiting_.end(), [now_ms](const Proposal& proposal) { return now_ms < proposal.overdue_ms; });
  std::stable_sort(overdue, waiting_.end(),
                   [](const Proposal& a, const Proposal& b) { return a.expires_ms > b.expires_ms; });
  absl::flat_hash_map<uint64_t, size_t> bytes_by_caller;
  for (auto proposal = waiting_.begin(); proposal != overdue; ++proposal) {
    if (!proposal->caller) proposal->caller = calls_.caller(proposal->call);
    size_t& bytes = bytes_by_caller[*proposal->caller];
    proposal->bytes_before = std::exchange(bytes, bytes + proposal->command.size());
  }
  if (bytes_by_caller.size() < 2) return;
  std::stable_sort(waiting_.begin(), overdue,
                   [](const Proposal& a, const Proposal& b) { return a.bytes_before < b.bytes_before; });
}

std::vector<uint64_t> ProposalQueue::take_abandoned() {
  const auto left =
      std::partition(dropped_.begin(), dropped_.end(), [this](uint64_t call) { return calls_.wanted(call); });
  std::vector<uint64_t> calls(left, dropped_.end());
  dropped_.erase(left, dropped_.end());
  return calls;
}

}  // namespace kv::server
