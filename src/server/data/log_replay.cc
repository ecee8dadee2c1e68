#include "server/data/log_replay.h"

#include <atomic>
#include <chrono>
#include <future>
#include <map>
#include <memory>
#include <vector>

#include "server/apply/applier.h"

namespace kv::server {
namespace {

// More than the largest entry.
constexpr uint64_t kMostLogFileBytes = 256 << 20;

Result<std::string> read_log_bytes(archive::Place& place, const archive::Stored& file) {
  std::string bytes;
  KV_RETURN_IF_ERROR(place.read(file.name, [&](std::string_view more) {
    if (bytes.size() + more.size() > kMostLogFileBytes)
      return Status(Code::kDataLoss, file.name.text() + " is damaged: it is too large");
    bytes += more;
    return Status();
  }));
  return bytes;
}

Result<LogFile> decode_log_file(const archive::Stored& file, const Result<std::string>& bytes) {
  if (!bytes.ok()) return bytes.status();
  return LogFile::decode(file.name, *bytes);
}

class Replayer {
 public:
  Replayer(const LogReplay& replay, const AskParent& ask, store::Store& state)
      : replay_(replay), ask_(ask), state_(state), applier_(state, no_calls_, 0, 0, term_, nullptr, nullptr, &alarms_) {
    // What the cluster refused because of an alarm is refused here too.
    alarms_.load(state, 0);
    applier_.stop_before([this](const kvdpb::Command& command, int64_t revision) { return ends(command, revision); });
    for (const auto* files : {&replay.timeline->backups, &replay.timeline->log})
      for (const archive::Stored& file : *files) by_last_index_.emplace(file.name.index, file.name);
  }

  Status run() {
    Status unreadable;  // counts unless another file has the same entries
    for (size_t number = 0; number < replay_.timeline->log.size() && !arrived(); ++number) {
      const archive::Stored& file = replay_.timeline->log[number];
      if (file.name.index <= state_.applied_index()) continue;
      if (file.name.first_index > state_.applied_index() + 1)
        return unreadable.ok() ? gap_up_to(file.name.first_index - 1) : unreadable;
      auto read = decode_log_file(file, ask_(number, {}));
      unreadable = read.status();
      if (read.ok()) KV_RETURN_IF_ERROR(apply(file, &*read));
      free_compacted_space();
    }
    if (replay_.point.revision && state_.revision().value() > *replay_.point.revision) return passed_revision();
    if (arrived()) return {};
    KV_RETURN_IF_ERROR(unreadable);
    if (const uint64_t last = replay_.timeline->last_index(); last > state_.applied_index()) return gap_up_to(last);
    if (replay_.point.revision)
      return {Code::kOutOfRange, "the archived log ends before revision " + std::to_string(*replay_.point.revision)};
    if (replay_.point.time_ms)
      return {Code::kOutOfRange, "the archived log has no change after that time, so it may lack some before it"};
    return {};
  }

  LogPosition position() const { return {state_.applied_index(), state_.applied_term(), applier_.commands_of_next()}; }

 private:
  bool arrived() const { return applier_.stopped() || replay_.point.revision == state_.revision().value(); }

  // The replay is much faster than the cluster was. Its garbage must not pile up, or the member's own disk is too
  // small. The state must have doubled, so the whole work is linear. If this fails, the disk may still suffice.
  void free_compacted_space() {
    constexpr uint64_t kLeastBytes = 64 << 20;
    const store::StoreStats now = state_.stats();
    if (now.compact_revision == cleaned_.compact_revision ||
        now.bytes_on_disk < 2 * cleaned_.bytes_on_disk + kLeastBytes)
      return;
    const auto compacted = std::make_shared<std::promise<void>>();
    state_.wait_compacted(now.compact_revision, [compacted](const Status&) { compacted->set_value(); });
    std::atomic<bool> cancel{false};
    if (compacted->get_future().wait_for(std::chrono::minutes(1)) == std::future_status::ready)
      (void)state_.defragment(cancel);
    cleaned_ = state_.stats();
  }

  // Leases that expire together are one command, with a revision for each.
  Status passed_revision() const {
    return {Code::kOutOfRange, "revision " + std::to_string(*replay_.point.revision) +
                                   " is in the middle of one step of the cluster: restore to revision " +
                                   std::to_string(revision_before_) + " or " +
                                   std::to_string(state_.revision().value())};
  }

  bool ends(const kvdpb::Command& command, int64_t revision) {
    if (replay_.point.revision > revision) revision_before_ = revision;
    if (replay_.point.revision) return revision >= *replay_.point.revision;
    if (!replay_.point.time_ms) return false;
    const bool of_client = command.call() != 0 && !command.by_member();
    undated_ =
        command.time_ms() == 0 && (of_client || command.has_lease_expiry()) && file_before_ms_ > *replay_.point.time_ms;
    constexpr int64_t kMaxSkewMs = 60'000;
    misdated_ = command.time_ms() > *replay_.point.time_ms && file_before_ms_ <= *replay_.point.time_ms &&
                command.time_ms() > file_before_ms_ + kMaxSkewMs;
    return undated_ || command.time_ms() > *replay_.point.time_ms;
  }

  Status apply(const archive::Stored& stored, LogFile* file) {
    KV_RETURN_IF_ERROR(check_agreement(stored.name, stored.name.first_index - 1, file->follows));
    std::vector<CommittedEntry> entries;
    for (raft::Entry& entry : file->entries) {
      KV_RETURN_IF_ERROR(check_agreement(stored.name, entry.index.value(), fingerprint(entry)));
      if (entry.index.value() <= state_.applied_index()) continue;
      if (entry.term.value() < state_.applied_term())
        return {Code::kDataLoss, stored.name.text() + " has an earlier term than the entries before it"};
      // Changes of members are skipped: a restore begins its own list.
      entries.push_back({std::move(entry), {}});
    }
    file_before_ms_ = stored.name.before_ms();
    KV_RETURN_IF_ERROR(applier_.apply(entries));
    if (misdated_) {
      return {Code::kFailedPrecondition,
              stored.name.text() + " has a change that is dated later than the file, so a member's clock was wrong"};
    }
    if (!undated_) return {};
    return {Code::kFailedPrecondition,
            stored.name.text() + " has a change without a time, from a member that ran without the backup settings"};
  }

  // Every file that ends at `index` must have the same entry there as `name` has.
  Status check_agreement(const archive::Name& name, uint64_t index, uint32_t expected) const {
    for (auto [at, end] = by_last_index_.equal_range(index); at != end; ++at) {
      const archive::Name& other = at->second;
      if (expected == 0 || other.fingerprint == 0 || other.fingerprint == expected) continue;
      return {Code::kDataLoss, name.text() + " and " + other.text() + " differ at entry " + std::to_string(index) +
                                   ": a copy of the cluster wrote one of them"};
    }
    return {};
  }

  Status gap_up_to(uint64_t last) const {
    return {Code::kDataLoss, "the archived log has a gap: entries " + std::to_string(state_.applied_index() + 1) +
                                 " to " + std::to_string(last) + " are missing"};
  }

  const LogReplay& replay_;
  const AskParent& ask_;
  store::Store& state_;
  PendingCalls no_calls_{1, 1, 0};
  std::atomic<uint64_t> term_{0};
  Alarms alarms_;
  Applier applier_;
  std::multimap<uint64_t, archive::Name> by_last_index_;
  store::StoreStats cleaned_ = state_.stats();  // when space was last freed
  int64_t file_before_ms_ = 0;                  // of the file that is being applied
  bool undated_ = false;                        // the next command may be from before the point, or from after it
  bool misdated_ = false;                       // the same, because its member and the leader disagree
  int64_t revision_before_ = 0;                 // the revision before the last command that was applied
};

}  // namespace

const archive::Stored* backup_before(const archive::Timeline& timeline, const RestorePoint& point) {
  const archive::Stored* found = nullptr;
  for (const archive::Stored& backup : timeline.backups) {
    // The first one, so that members get the same state while further backups arrive.
    if (point.revision == backup.name.revision) return &backup;
    if (backup.name.revision <= point.revision.value_or(INT64_MAX) &&
        backup.name.before_ms() <= point.time_ms.value_or(INT64_MAX))
      found = &backup;
  }
  return found;
}

Result<LogFile> read_log_file(archive::Place& place, const archive::Stored& file) {
  return decode_log_file(file, read_log_bytes(place, file));
}

Result<std::string> LogReplay::read(uint64_t number) const {
  if (number >= timeline->log.size()) return invalid_argument("the archived log has no such file");
  return read_log_bytes(*place, timeline->log[number]);
}

Result<LogPosition> LogReplay::apply_to(const std::string& state, const AskParent& ask) const {
  store::StoreOptions options;
  options.path = state;
  options.create_if_missing = false;
  options.block_cache_bytes = 64 << 20;
  options.may_raise_format = [] { return false; };  // only a member knows the versions of its peers
  auto opened = store::Store::open(options);
  if (!opened.ok()) return opened.status();
  Replayer replayer(*this, ask, **opened);
  if (const Status status = replayer.run(); !status.ok()) {
    if (status.code() == Code::kResourceExhausted) return status;  // the later revisions are sound, so don't drop them
    return Status(status.code(), status.text() + ". Everything up to there is restored by --to-revision " +
                                     std::to_string((*opened)->revision().value()));
  }
  KV_RETURN_IF_ERROR((*opened)->flush());
  return replayer.position();
}

}  // namespace kv::server
