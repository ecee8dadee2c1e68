// Files and directories that must survive a crash. A name is on disk only once its directory is synced (ALICE, OSDI
// 2014): creating, renaming or removing one needs a sync of the directory as well.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace kv {

// Writes all bytes at the file's position, and returns false with errno set if that fails. After each mebibyte it waits
// until the disk has taken the one before. Otherwise the final sync of a long file would fill the disk's queue, and the
// raft log's syncs would wait behind all of it. The file still needs that sync. After a failure, that sync may succeed
// although bytes were lost.
[[nodiscard]] bool write_paced(int fd, std::string_view bytes);

// Errors of all further functions: Internal, with the path and the system's message; NotFound when the path does not
// exist.

// Makes such an error. `what` is a verb such as "listing", and `error` an errno.
Status path_error(const char* what, const std::string& path, int error);

// Syncs a file's contents, or the names in a directory.
Status sync_path(const std::string& path);
// Syncs the directory, everything in it, and its parent directory.
Status sync_tree(const std::string& path);
// rename(2), durable: the directories of both names are synced. Replaces a file, but not a directory that is not empty.
Status rename_durably(const std::string& from, const std::string& to);
// Removes `path` with everything in it; ok when it does not exist. Durable.
Status remove_durably(const std::string& path);
// Creates or replaces the file, so that after a crash it has either all the old bytes or all the new ones.
Status write_file_durably(const std::string& path, std::string_view bytes);
Status read_file(const std::string& path, std::string* bytes);
// At most `size` bytes from `offset` on; fewer only where the file ends.
Status read_file_part(const std::string& path, uint64_t offset, size_t size, std::string* bytes);
// Appends to the file, and creates it if it does not exist. Not synced.
Status append_to_file(const std::string& path, std::string_view bytes);
// Creates the directory and its parents, for this user alone (CVE-2020-15113). Ok when it exists.
Status make_private_directory(const std::string& path);
// The names in a directory, sorted, without "." and "..".
Status list_directory(const std::string& path, std::vector<std::string>* names);
// Gives `path`, with everything in it, to the owner and group of `directory` when this process is root and that is
// another user. So a service can use what root creates for it.
Status give_to_owner_of(const std::string& directory, const std::string& path);
// Drops the clean pages of the file from the kernel's cache, so that the next read shows what the disk has.
void drop_from_cache(const std::string& path);
// XXH3 over the whole file, as checksum() computes it.
Status checksum_file(const std::string& path, uint64_t* sum);

}  // namespace kv
