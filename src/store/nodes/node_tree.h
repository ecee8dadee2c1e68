// The key space as a tree of files and directories: the rules of etcd 2's keys API over MVCC keys (docs/rest.md).
//
// The file /a/b is the key "/a/b". A directory is a path with keys below it, or one that was created, by itself or
// as the parent of a key; a created one stays when it becomes empty. Where a path is both, it names the file. Keys
// that no clean path names ("a", "/a//b", "/a/") are not nodes: they are not shown here, but they are deleted with
// the directory above them.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "kvdpb/command.pb.h"

namespace kv::store {

// etcd 2's error codes.
namespace node_error {
inline constexpr int kKeyNotFound = 100;
inline constexpr int kCompareFailed = 101;
inline constexpr int kNotAFile = 102;
inline constexpr int kNotADirectory = 104;
inline constexpr int kKeyExists = 105;
inline constexpr int kRootIsReadOnly = 107;
inline constexpr int kDirectoryNotEmpty = 108;
inline constexpr int kInvalidForm = 210;
inline constexpr int kInternal = 300;
}  // namespace node_error

struct NodeFile {
  std::string value;
  int64_t created = 0;  // revisions
  int64_t modified = 0;
  int64_t lease = 0;
};

// What the rules read. Errors come from the disk, never from the request.
class NodeReader {
 public:
  virtual ~NodeReader() = default;

  virtual Result<std::optional<NodeFile>> file(const std::string& path) = 0;
  // The keys in [begin, end) in order, until `visit` returns false.
  using VisitFile = absl::FunctionRef<bool(std::string_view key, const NodeFile& file)>;
  virtual Status files(const std::string& begin, const std::string& end, VisitFile visit) = 0;

  // Only for directories that were created.
  virtual Result<std::optional<kvdpb::NodeDirectory>> directory(const std::string& path) = 0;
  using VisitDirectory = absl::FunctionRef<bool(const std::string& path, const kvdpb::NodeDirectory& directory)>;
  virtual Status directories(const std::string& begin, const std::string& end, VisitDirectory visit) = 0;

  // Counts bytes that an answer keeps. False: they exceed its limit, and the answer will not be sent.
  virtual bool keep(size_t /*bytes*/) { return true; }
};

// ... and what they change, all at the index next(). Nothing is changed before everything has been read.
class NodeWriter : public NodeReader {
 public:
  virtual int64_t next() const = 0;
  // Returns the file's created index.
  virtual Result<int64_t> put(const std::string& path, const std::string& value, int64_t lease) = 0;
  virtual Status remove(const std::string& path) = 0;
  virtual void put_directory(const std::string& path, const kvdpb::NodeDirectory& directory) = 0;
  // Removes the directory with all keys and directories below it.
  virtual Status remove_tree(const std::string& path) = 0;
  // Grants a lease for one node.
  virtual Status grant(int64_t lease, int64_t ttl_s, const kvdpb::NodeLease& node) = 0;
  // Ends `lease` if it was granted for this node and nothing is attached to it any more. Returns what the
  // lease was for if it ended.
  virtual Result<std::optional<kvdpb::NodeLease>> release(int64_t lease, const std::string& path) = 0;
};

// The most names in a path: each write looks at all directories above. Deeper keys that were written through
// another API are in no listing.
inline constexpr size_t kMaxNodeDepth = 48;

// Each directory above a node is stored under its whole path. These are the bytes of the paths of all directories that
// the request may create above its node.
size_t parent_bytes(const kvdpb::NodeRequest& request);
// A request with more is refused (210) before it is proposed. write_node() takes it, because a log may hold one.
inline constexpr size_t kMaxParentBytes = 8 << 10;

// The length of the name that a POST gives its node.
inline constexpr size_t kOrderDigits = 20;

// A larger listing is refused (300): the answer is a single message, built in memory.
inline constexpr size_t kMaxListingBytes = 64 << 20;

// So many nodes of one answer show their TTL.
inline constexpr size_t kMaxNodesWithTtl = 1000;

// GET. False: a listing takes more than `max_bytes`, and is refused.
Result<bool> read_node(NodeReader& state, const kvdpb::NodeRequest& request, size_t max_bytes,
                       kvdpb::NodeResponse* response);
// PUT, POST and DELETE. A call that answers with an error code has changed nothing.
Status write_node(NodeWriter& state, const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response);

// [begin, end) of the keys below a directory.
std::string below_begin(std::string_view directory);
std::string below_end(std::string_view directory);

}  // namespace kv::store
