// Calls of /v2/keys, applied: the rules of node_tree.h over a batch.
#include <algorithm>

#include "base/free_memory.h"
#include "store/batch.h"
#include "store/files/errors.h"
#include "store/nodes/node_tree.h"

namespace kv::store {
namespace {

// For an answer that is not sent, but kept until its batch ends.
void free_values(kvdpb::NodeResponse& response) {
  free_memory(*response.mutable_cause());  // a failed compare quotes the stored value
  if (response.has_node()) free_memory(*response.mutable_node()->mutable_value());
  if (response.has_prev_node()) free_memory(*response.mutable_prev_node()->mutable_value());
}

}  // namespace

class BatchNodes final : public NodeWriter {
 public:
  explicit BatchNodes(Batch& batch) : batch_(batch) {}

  Result<std::optional<NodeFile>> file(const std::string& path) override {
    Record record;
    const Result<bool> found = batch_.newest(path, Values::kNeeded, &record);
    if (!found.ok()) return found.status();
    if (!*found || record.tombstone) return std::optional<NodeFile>();
    return std::optional<NodeFile>(node_file(record));
  }
  Status files(const std::string& begin, const std::string& end, VisitFile visit) override {
    return batch_.scan(KeyRange::of(begin, end), batch_.current_revision(), false, Values::kNeeded,
                       [&visit](std::string_view key, const Record& record) { return visit(key, node_file(record)); });
  }
  Result<std::optional<kvdpb::NodeDirectory>> directory(const std::string& path) override {
    return batch_.nodes_.directory(path);
  }
  Status directories(const std::string& begin, const std::string& end, VisitDirectory visit) override {
    return batch_.nodes_.directories(begin, end, visit);
  }

  int64_t next() const override { return batch_.revision_ + 1; }

  Result<int64_t> put(const std::string& path, const std::string& value, int64_t lease) override {
    Record before;
    const Result<bool> found = batch_.newest(path, Values::kIgnored, &before);
    if (!found.ok()) return found.status();
    Record record;
    record.value = value;
    record.lease = lease;
    batch_.change(path, record, *found ? &before : nullptr);
    ++batch_.counts_.puts;
    batch_.counts_.put_bytes += path.size() + value.size();
    return *found && !before.tombstone ? before.create_revision : next();
  }
  Status remove(const std::string& path) override {
    Record before;
    const Result<bool> found = batch_.newest(path, Values::kIgnored, &before);
    if (!found.ok()) return found.status();
    if (!*found || before.tombstone) return {};
    batch_.change(path, tombstone(), &before);
    ++batch_.counts_.deletes;
    return {};
  }
  void put_directory(const std::string& path, const kvdpb::NodeDirectory& directory) override {
    batch_.nodes_.put_directory(path, directory);
    batch_.nodes_changed_ = true;
  }
  Status remove_tree(const std::string& path) override {
    const std::string begin = below_begin(path), end = below_end(path);
    const Result<int64_t> deleted = batch_.delete_keys(KeyRange::of(begin, end), nullptr);
    if (!deleted.ok()) return deleted.status();
    batch_.counts_.deletes += static_cast<uint64_t>(*deleted);
    KV_RETURN_IF_ERROR(remove_directories(begin, end));
    batch_.nodes_.remove_directory(path);
    batch_.nodes_changed_ = true;
    return {};
  }
  Status grant(int64_t lease, int64_t ttl_s, const kvdpb::NodeLease& node) override {
    batch_.leases_.put({lease, std::clamp<int64_t>(ttl_s, 1, kMaxLeaseTtlS), 0, batch_.leases_.count_grant()});
    batch_.nodes_.put_lease(lease, node);
    return {};
  }
  Result<std::optional<kvdpb::NodeLease>> release(int64_t lease, const std::string& path) override {
    const std::optional<kvdpb::NodeLease> none;
    auto node = batch_.nodes_.node_of(lease);
    if (!node.ok()) return node.status();
    if (!*node || (*node)->path() != path) return none;
    const auto key = batch_.next_key_on(lease, "");
    if (!key.ok()) return key.status();
    if (*key) return none;
    batch_.leases_.remove(lease);
    batch_.nodes_.remove_lease(lease);
    return node;
  }

 private:
  // Nothing can be deleted during a scan, so each scan collects a piece.
  Status remove_directories(std::string from, const std::string& end) {
    for (bool more = true; more;) {
      std::vector<std::string> paths;
      size_t bytes = 0;
      more = false;
      KV_RETURN_IF_ERROR(directories(from, end, [&](const std::string& path, const kvdpb::NodeDirectory&) {
        paths.push_back(path);
        bytes += path.size() + Batch::kAroundChange;
        more = batch_.fills_piece(bytes);
        return !more;
      }));
      if (more) from = paths.back() + '\0';
      for (const std::string& path : paths) batch_.nodes_.remove_directory(path);
      KV_RETURN_IF_ERROR(batch_.write_piece_if_full());
      if (std::ranges::any_of(paths, [](const std::string& path) { return path.size() > kUsualKeyBytes; }))
        batch_.context_.database->wait_for_merges();
    }
    return {};
  }

  Batch& batch_;
};

Status Batch::node(const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response) {
  response->Clear();
  room_ = AnswerRoom(max_answer_bytes_);
  if (request.lease() != 0 && lease_exists(request.lease())) return lease_exists_error();
  has_node_calls_ = true;
  BatchNodes nodes(*this);
  KV_RETURN_IF_ERROR(finish(write_node(nodes, request, response)));
  // The rules always need the node's previous state, and that is a single file.
  if (!room_.take(response->ByteSizeLong())) free_values(*response);
  response->mutable_header()->set_revision(revision_);
  context_.node_counts->add(operation_of(request), response->error_code() == 0);
  // Before any reader sees the revision.
  if (response->error_code() == 0) {
    const bool removes = request.method() == kvdpb::NodeRequest::DELETE;
    // Waits do not see a refresh, so it must leave the same node in its place.
    const bool refreshes = request.refresh() && !removes && response->action() != "create" &&
                           response->node().dir() == response->prev_node().dir();
    context_.node_actions->add(revision_, {.action = refreshes ? kRefreshAction : response->action(),
                                           .path = response->node().key(),
                                           .makes_directory = !removes && response->node().dir(),
                                           .expires_at_ms = request.expires_at_ms(),
                                           .prev_expires_at_ms = response->prev_node().expires_at_ms()});
  }
  return {};
}

Status Batch::delete_node_of(int64_t lease) {
  const auto path = directory_on(lease);
  if (!path.ok()) return path.status();
  nodes_.remove_lease(lease);
  if (!*path) return {};
  return BatchNodes(*this).remove_tree(**path);
}

}  // namespace kv::store
