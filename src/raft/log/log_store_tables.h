// The log's tables: how they are cut into blocks, and their deletion once all their entries are truncated. Internal to
// the log store.
//
// RocksDB's compactions would read every truncated entry and write the others again, several times. A log needs none of
// that: its oldest table is the first to become useless.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/flush_block_policy.h>

#include <cstddef>
#include <deque>
#include <future>
#include <memory>

#include "raft/types.h"

namespace kv::raft {

// Begins a new block at a table's first entry. Every table has a head record, which sorts before all entries. So a seek
// reads the first block of every newer table, and would read a megabyte if that entry were in it.
std::shared_ptr<rocksdb::FlushBlockPolicyFactory> blocks_of_entries_alone();

// Used by the log's writer alone. The database must outlive it; the destructor waits for deletions under way.
class TableReaper {
 public:
  // `last`: where the log ends now.
  TableReaper(rocksdb::DB& db, Index last) : db_(db), marks_{{db.GetLatestSequenceNumber(), last}} {}

  // Call after each batch.
  void wrote(size_t bytes, Index last);
  // The log now begins after `index`. The batch that said so must be the last one, must be synced, and must contain
  // every record that is not an entry. Deletes in the background.
  void truncated(Index index);

 private:
  // At that sequence number of RocksDB, the log ended with that entry.
  struct Mark {
    rocksdb::SequenceNumber sequence;
    Index last;
  };

  rocksdb::DB& db_;
  std::deque<Mark> marks_;
  size_t unmarked_bytes_ = 0;
  std::future<void> deleting_;
};

}  // namespace kv::raft
