// Undoes a batch that was written in pieces and not finished.
//
// One command can delete all keys, and its changes would not fit in memory. So a large batch writes them in pieces.
// Readers don't see the pieces (Published::freeze), and no checkpoint has them. A crash can leave some, so the first
// piece marks the state as unfinished, and the commit removes the mark. The next start rolls the pieces back, and the
// log then repeats the command. No client can cause a rollback: a command is checked before its first change.
//
// Keys need no undo log: history holds the changes to be undone, and each names the one that it replaced. Values stay
// in history, because the disk may have no room for copies. The records of /v2/keys have no history, so a piece saves
// their old values in a row of meta.
//
// A rollback takes little memory. If a crash interrupts it, the next one continues. Only the thread that applies may
// call these functions.
#pragma once

#include <rocksdb/write_batch.h>

#include <cstdint>
#include <string>

#include "base/status.h"
#include "store/files/database.h"
#include "store/nodes/node_records.h"

namespace kv::store {

// For the first piece of a batch.
Status mark_unfinished(const Database& database, rocksdb::WriteBatch* piece);

// Adds a row with the present values of the records that `piece` changes. `number` counts these rows from 0. The
// commit must delete them.
Status save_for_undo(const Database& database, const NodeRecords::Changed& records, uint32_t number,
                     rocksdb::WriteBatch* piece);
std::string undo_row(uint32_t number);

// Undoes all pieces and removes the mark. Does nothing if the state is not marked.
Status roll_back_batch(const Database& database);

}  // namespace kv::store
