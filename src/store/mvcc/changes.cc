#include "store/mvcc/changes.h"

#include <algorithm>
#include <string>

#include "base/utf8.h"
#include "store/mvcc/authors.h"
#include "store/mvcc/history.h"
#include "store/mvcc/range.h"

namespace kv::store {
namespace {

constexpr size_t kMaxChangesInAnswer = 4096;
constexpr size_t kMaxBytesInAnswer = 1 << 20;
// Of a range that changes rarely, most of what is read belongs to other keys.
constexpr size_t kMaxChangesRead = 256 << 10;
constexpr size_t kMaxBytesRead = 64 << 20;
// Members' clocks may differ by this much, so times need not ascend with revisions.
constexpr int64_t kClocksApartMs = 60'000;

class ChangeList {
 public:
  ChangeList(CommittedView& view, const Database& database, const RecentChanges& recent,
             const kvdpb::ChangesRequest& request, kvdpb::ChangesResponse* response)
      : view_(view),
        database_(database),
        recent_(recent),
        request_(request),
        range_(KeyRange::of(request.key(), request.range_end())),
        before_{request.before_revision() > 0 ? request.before_revision() : INT64_MAX,
                static_cast<uint32_t>(request.before_sub())},
        complete_since_(std::max<int64_t>(view.compact_revision(), 1)),
        authors_(database, view.snapshot()),
        response_(*response) {
    response_.set_complete_since_revision(complete_since_);
    // Of the changes before that, a compaction may have kept some with their authors.
    response_.set_authors_since_revision(authors_.since() != 0 ? authors_.since()
                                         : authors_.any()      ? complete_since_
                                                               : 0);
  }

  Status fill() {
    // Without any time, no change is known to be new enough.
    if (request_.since_ms() > 0 && !authors_.any()) return {};
    return range_.single ? fill_from_key() : fill_from_history();
  }

 private:
  // From the newest change of the key to the one before it, and so on.
  Status fill_from_key() {
    const int64_t newest = std::min(view_.current(), before_.sub > 0 ? before_.main : before_.main - 1);
    Record record;
    const Result<bool> found = view_.get(range_.begin, newest, Values::kNeeded, &record);
    if (!found.ok()) return found.status();
    if (record.mod.none() || record.mod.main > newest) return {};
    HistoryCursor history(view_.history_files(), recent_);
    size_t bytes_read = 0;
    for (size_t changes_read = 0;; ++changes_read) {
      bytes_read += record.value.size();
      if (changes_read >= kMaxChangesRead || (changes_read > 0 && bytes_read >= kMaxBytesRead)) {
        go_on_before({record.mod.main, record.mod.sub + 1});
        return {};
      }
      const Result<bool> more = add(range_.begin, record);
      if (!more.ok() || !*more) return more.status();
      // What a compaction has not removed yet is no longer part of history.
      if (record.mod.main < complete_since_ || record.prev.none()) return {};
      Change change;
      const Result<bool> before = history.find(record.prev, &change);
      if (!before.ok() || !*before) return before.status();
      record = change.record;
    }
  }

  // Backwards through the changes of all keys.
  Status fill_from_history() {
    const int64_t newest = std::min(view_.current(), before_.main);
    const HistoryFiles files = view_.history_files();
    RowIterator rows(database_, database_.history(), files.rows({complete_since_, 0}, newest),
                     {.snapshot = view_.snapshot(), .fill_cache = false});
    size_t changes_read = 0, bytes_read = 0;
    // One revision may have more than a page reads.
    for (rows.seek_back(history_key(before_)); rows.valid(); rows.previous()) {
      Rev first;
      HistoryReader reader;
      if (!decode_history_key(rows.key(), &first) || !reader.open(first, rows.value())) return damaged_history(first);
      bytes_read += rows.value().size();
      for (size_t i = std::min(reader.count(), reader.lower_bound(before_)); i > 0; --i) {
        const Rev rev = reader.rev(i - 1);
        if (rev.main > newest) continue;
        if (rev.main < complete_since_) return {};
        Change change;
        if (!reader.change(i - 1, &change) || change.record.mod != rev) return damaged_history(first);
        ++changes_read;
        if (!range_.contains(change.key)) continue;
        const Result<bool> more = add(change.key, change.record);
        if (!more.ok() || !*more) return more.status();
      }
      if (first == before_ || (changes_read < kMaxChangesRead && bytes_read < kMaxBytesRead)) continue;
      const Result<Author> author = authors_.of(first);
      if (!author.ok()) return author.status();
      if (!too_old(first, *author)) go_on_before(first);
      return {};
    }
    return rows.status("state: reading history");
  }

  // Whether this change and all before it are older than what is wanted.
  bool too_old(Rev rev, const Author& author) const {
    if (request_.since_ms() <= 0) return false;
    if (!author.known()) return rev.main < authors_.since();
    return author.time_ms < request_.since_ms() - kClocksApartMs;
  }

  // False when the answer is complete or full.
  Result<bool> add(std::string_view key, const Record& record) {
    if (!(record.mod < before_)) return true;
    const Result<Author> author = authors_.of(record.mod);
    if (!author.ok()) return author.status();
    if (too_old(record.mod, *author)) return false;
    if (request_.since_ms() > 0 && author->time_ms < request_.since_ms()) return true;
    kvdpb::Change& change = *response_.add_changes();
    if (record.tombstone) {
      change.set_deleted(true);
      change.mutable_kv()->set_key(key.data(), key.size());
      change.mutable_kv()->set_mod_revision(record.mod.main);
    } else {
      fill_key_value(key, record, !request_.keys_only(), change.mutable_kv());
    }
    if (author->known()) {
      change.set_time_ms(author->time_ms);
      change.set_author(valid_utf8(author->name));
    }
    bytes_ += key.size() + (request_.keys_only() ? 0 : record.value.size());
    const auto count = static_cast<size_t>(response_.changes_size());
    const bool full = count >= kMaxChangesInAnswer || bytes_ >= kMaxBytesInAnswer ||
                      (request_.limit() > 0 && count >= static_cast<size_t>(request_.limit()));
    if (full) go_on_before(record.mod);
    return !full;
  }

  void go_on_before(Rev rev) {
    response_.set_next_revision(rev.main);
    response_.set_next_sub(rev.sub);
  }

  CommittedView& view_;
  const Database& database_;
  const RecentChanges& recent_;
  const kvdpb::ChangesRequest& request_;
  const KeyRange range_;
  const Rev before_;
  const int64_t complete_since_;
  AuthorReader authors_;
  kvdpb::ChangesResponse& response_;
  size_t bytes_ = 0;
};

}  // namespace

Status list_changes(CommittedView& view, const Database& database, const RecentChanges& recent,
                    const kvdpb::ChangesRequest& request, kvdpb::ChangesResponse* response) {
  KV_RETURN_IF_ERROR(ChangeList(view, database, recent, request, response).fill());
  response->mutable_header()->set_revision(view.current());
  return {};
}

}  // namespace kv::store
