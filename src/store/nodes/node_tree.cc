#include "store/nodes/node_tree.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

namespace kv::store {
namespace {

using kvdpb::Node;
using kvdpb::NodeDirectory;
using kvdpb::NodeRequest;
using kvdpb::NodeResponse;

bool is_root(std::string_view path) { return path == "/"; }

std::string join(std::string_view directory, std::string_view name) {
  std::string path(is_root(directory) ? "" : directory);
  return path.append("/").append(name);
}

bool hidden(std::string_view name) { return name.starts_with('_'); }

// False for a name that no clean path contains.
bool clean_name(std::string_view name) { return !name.empty() && name != "." && name != ".."; }

void refuse(int code, std::string cause, NodeResponse* response) {
  response->set_error_code(code);
  response->set_cause(std::move(cause));
}

// What is at a path, including its value.
struct Place {
  enum class Kind : uint8_t { kNothing, kFile, kDirectory };
  Kind kind = Kind::kNothing;
  NodeFile file;
  NodeDirectory directory;  // all 0 when it was not created by a call

  bool exists() const { return kind != Kind::kNothing; }
  bool is_file() const { return kind == Kind::kFile; }
  bool is_directory() const { return kind == Kind::kDirectory; }
  int64_t created() const { return is_file() ? file.created : directory.created_index(); }
  int64_t modified() const { return is_file() ? file.modified : directory.modified_index(); }
  int64_t lease() const { return is_file() ? file.lease : directory.lease(); }
};

Result<bool> anything_between(NodeReader& state, const std::string& begin, const std::string& end) {
  bool any = false;
  const auto stop = [&any](const auto&...) {
    any = true;
    return false;
  };
  KV_RETURN_IF_ERROR(state.files(begin, end, stop));
  if (!any) KV_RETURN_IF_ERROR(state.directories(begin, end, stop));
  return any;
}

// `missing_child`: one that is known not to exist, or empty. The deleted keys below it are not passed again.
Result<bool> anything_below(NodeReader& state, const std::string& path, std::string_view missing_child = {}) {
  if (missing_child.empty()) return anything_between(state, below_begin(path), below_end(path));
  const Result<bool> before = anything_between(state, below_begin(path), below_begin(missing_child));
  if (!before.ok() || *before) return before;
  return anything_between(state, below_end(missing_child), below_end(path));
}

Result<Place> look(NodeReader& state, const std::string& path, std::string_view missing_child = {}) {
  Place place;
  if (is_root(path)) {
    place.kind = Place::Kind::kDirectory;
    return place;
  }
  auto file = state.file(path);
  if (!file.ok()) return file.status();
  if (*file) {
    place.kind = Place::Kind::kFile;
    place.file = std::move(**file);
    return place;
  }
  auto directory = state.directory(path);
  if (!directory.ok()) return directory.status();
  if (*directory) {
    place.kind = Place::Kind::kDirectory;
    place.directory = **directory;
    return place;
  }
  const Result<bool> below = anything_below(state, path, missing_child);
  if (!below.ok()) return below.status();
  if (*below) place.kind = Place::Kind::kDirectory;
  return place;
}

void fill(const std::string& path, const Place& place, Node* node) {
  if (!is_root(path)) node->set_key(path);
  if (place.is_file()) {
    node->set_value(place.file.value);
  } else {
    node->set_dir(true);
  }
  node->set_created_index(place.created());
  node->set_modified_index(place.modified());
  node->set_lease(place.lease());
}

// Checks that everything above `path` is a directory. Otherwise says what is in the way: a file (104) or, for a node
// that must exist, nothing (100).
Status walk(NodeReader& state, const std::string& path, bool must_exist, NodeResponse* response,
            std::vector<std::string>* missing) {
  std::vector<std::string> parents;
  for (size_t slash = path.find('/', 1); slash != std::string::npos; slash = path.find('/', slash + 1))
    parents.push_back(path.substr(0, slash));
  // From the deepest up: where something exists, something exists above it too, and only files are left to look for. A
  // search at each level from the top would step over the same deleted keys each time.
  size_t there = parents.size();
  for (; there > 0; --there) {
    const auto place = look(state, parents[there - 1], there < parents.size() ? parents[there] : "");
    if (!place.ok()) return place.status();
    if (place->exists()) break;
  }
  for (size_t i = 0; i < there; ++i) {
    const auto file = state.file(parents[i]);
    if (!file.ok()) return file.status();
    if (!*file) continue;
    refuse(node_error::kNotADirectory, parents[i], response);
    return {};
  }
  if (must_exist && there < parents.size()) refuse(node_error::kKeyNotFound, parents[there], response);
  if (!must_exist && missing != nullptr)
    missing->assign(parents.begin() + static_cast<ptrdiff_t>(there), parents.end());
  return {};
}

// ---- listing ----

class Listing {
 public:
  Listing(NodeReader& state, bool recursive, size_t max_bytes)
      : state_(state), recursive_(recursive), max_bytes_(max_bytes) {}

  Status of(const std::string& directory, Node* node) {
    if (static_cast<size_t>(std::count(directory.begin(), directory.end(), '/')) >= kMaxNodeDepth) return {};
    std::map<std::string, Place> children;
    KV_RETURN_IF_ERROR(collect(directory, &children));
    for (; !children.empty() && !too_large(); children.erase(children.begin())) {
      const auto& [name, place] = *children.begin();
      const std::string path = join(directory, name);
      Node* child = node->add_nodes();
      fill(path, place, child);
      if (recursive_ && place.is_directory()) KV_RETURN_IF_ERROR(of(path, child));
    }
    return {};
  }

  bool too_large() const { return bytes_ > max_bytes_ || !has_room_; }

 private:
  // Children count when they are found: those of all levels above wait while a directory is listed.
  bool count(size_t bytes) {
    bytes_ += bytes + 64;
    has_room_ = state_.keep(bytes);
    return !too_large();
  }

  Status collect(const std::string& directory, std::map<std::string, Place>* children) {
    const size_t skip = below_begin(directory).size();
    const std::string end = below_end(directory);
    // One scan finds the next child; everything below a child that is a directory is skipped.
    std::string from = below_begin(directory);
    while (!from.empty() && !too_large()) {
      std::string next;
      KV_RETURN_IF_ERROR(state_.files(from, end, [&](std::string_view key, const NodeFile& file) {
        const std::string_view rest = key.substr(skip);
        const size_t slash = rest.find('/');
        const std::string_view name = rest.substr(0, slash);
        const bool shown = clean_name(name) && !hidden(name);
        if (slash == std::string_view::npos) {
          if (!shown) return true;
          Place& place = (*children)[std::string(name)];
          place.kind = Place::Kind::kFile;
          place.file = file;
          return count(key.size() + file.value.size());
        }
        // One key that is a node is enough to show a directory.
        if (shown && clean_below(rest.substr(slash + 1))) {
          Place& place = (*children)[std::string(name)];
          if (!place.exists()) count(skip + slash);
          if (!place.is_file()) place.kind = Place::Kind::kDirectory;
        } else if (shown) {
          return true;
        }
        next = std::string(key.substr(0, skip + slash)) + '0';  // not below_end(): for "//x" that is the root's own
        return false;
      }));
      from = std::move(next);
    }
    if (too_large()) return {};
    return state_.directories(below_begin(directory), end, [&](const std::string& path, const NodeDirectory& made) {
      const std::string_view rest = std::string_view(path).substr(skip);
      if (rest.find('/') != std::string_view::npos || hidden(rest)) return true;
      Place& place = (*children)[std::string(rest)];
      if (place.is_file()) return true;
      if (!place.exists()) count(path.size());
      place.kind = Place::Kind::kDirectory;
      place.directory = made;
      return !too_large();
    });
  }

  static bool clean_below(std::string_view rest) {
    for (;;) {
      const size_t slash = rest.find('/');
      if (!clean_name(rest.substr(0, slash))) return false;
      if (slash == std::string_view::npos) return true;
      rest.remove_prefix(slash + 1);
    }
  }

  NodeReader& state_;
  const bool recursive_;
  const size_t max_bytes_;
  size_t bytes_ = 0;
  bool has_room_ = true;
};

// ---- writing ----

// A call that writes, once it is known what is at its path.
class Writing {
 public:
  Writing(NodeWriter& state, const NodeRequest& request, NodeResponse* response)
      : state_(state), request_(request), response_(response) {}

  Status run() {
    switch (request_.method()) {
      case NodeRequest::PUT: return put();
      case NodeRequest::POST: return create_in_order();
      case NodeRequest::DELETE: return remove();
      default: return {Code::kInternal, "a read is no command"};
    }
  }

 private:
  bool conditional() const { return request_.prev_index() > 0 || !request_.prev_value().empty(); }

  Status put() {
    if (is_root(request_.path())) return refused(node_error::kRootIsReadOnly, "/");
    const auto before = look(state_, request_.path());
    if (!before.ok()) return before.status();
    if (request_.has_prev_exist() && !request_.prev_exist()) {
      if (before->exists()) return refused(node_error::kKeyExists, request_.path());
      return set("create", *before);
    }
    if (request_.has_prev_exist() || conditional()) {
      if (!before->exists()) return not_found();
      return conditional() ? compare_and_swap(*before) : update(*before);
    }
    if (before->is_directory()) return refused(node_error::kNotAFile, request_.path());
    if (request_.refresh() && !before->exists()) return not_found();
    return set("set", *before);
  }

  Status create_in_order() {
    // The parent is a directory, or becomes one.
    if (!is_root(request_.path())) {
      const auto parent = look(state_, request_.path());
      if (!parent.ok()) return parent.status();
      if (parent->is_file()) return refused(node_error::kNotADirectory, request_.path());
    }
    std::string number = std::to_string(state_.next());
    number.insert(0, kOrderDigits - number.size(), '0');
    path_ = join(request_.path(), number);
    const auto before = look(state_, path_);
    if (!before.ok()) return before.status();
    if (before->exists()) return refused(node_error::kKeyExists, path_);
    return set("create", *before);
  }

  Status update(const Place& before) {
    if (before.is_directory()) {
      if (!request_.value().empty()) return refused(node_error::kNotAFile, request_.path());
      NodeDirectory directory = before.directory;
      KV_RETURN_IF_ERROR(grant(path()));
      if (directory.created_index() == 0) directory = made_now();
      directory.set_lease(request_.lease());
      describe("update", before);
      state_.put_directory(path(), directory);
      KV_RETURN_IF_ERROR(release(before));
      Place now = before;
      now.directory = directory;
      // Only in this answer, as in etcd: what is stored is the index at which it was created.
      now.directory.set_modified_index(state_.next());
      fill(path(), now, response_->mutable_node());
      return {};
    }
    return write("update", before);
  }

  Status compare_and_swap(const Place& before) {
    if (before.is_directory()) return refused(node_error::kNotAFile, request_.path());
    if (std::string cause = differs(before); !cause.empty()) return refused(node_error::kCompareFailed, cause);
    return write("compareAndSwap", before);
  }

  // Creates a node, and the directories above it.
  Status set(const char* action, const Place& before) {
    std::vector<std::string> parents;
    KV_RETURN_IF_ERROR(walk(state_, path(), false, response_, &parents));
    if (response_->error_code() != 0) return {};
    for (const std::string& parent : parents) state_.put_directory(parent, made_now());
    if (!request_.dir()) return write(action, before);
    KV_RETURN_IF_ERROR(grant(path()));
    describe(action, before);
    if (before.is_file()) KV_RETURN_IF_ERROR(state_.remove(path()));
    Place now;
    now.kind = Place::Kind::kDirectory;
    now.directory = made_now();
    now.directory.set_lease(request_.lease());
    state_.put_directory(path(), now.directory);
    KV_RETURN_IF_ERROR(release(before));
    fill(path(), now, response_->mutable_node());
    return {};
  }

  // A file's new value.
  Status write(const char* action, const Place& before) {
    KV_RETURN_IF_ERROR(grant(path()));
    describe(action, before);
    Place now;
    now.kind = Place::Kind::kFile;
    now.file.value = request_.refresh() ? before.file.value : request_.value();
    now.file.modified = state_.next();
    now.file.lease = request_.lease();
    const Result<int64_t> created = state_.put(path(), now.file.value, now.file.lease);
    if (!created.ok()) return created.status();
    now.file.created = *created;
    KV_RETURN_IF_ERROR(release(before));
    fill(path(), now, response_->mutable_node());
    return {};
  }

  Status remove() {
    // etcd names no cause for the former.
    if (is_root(request_.path()) && conditional()) return refused(node_error::kNotAFile, "");
    if (is_root(request_.path())) return refused(node_error::kRootIsReadOnly, "/");
    const auto before = look(state_, request_.path());
    if (!before.ok()) return before.status();
    if (!before->exists()) return not_found();
    const char* action = "delete";
    if (conditional()) {
      if (before->is_directory()) return refused(node_error::kNotAFile, request_.path());
      if (std::string cause = differs(*before); !cause.empty()) return refused(node_error::kCompareFailed, cause);
      action = "compareAndDelete";
    } else if (before->is_directory()) {
      if (!request_.dir() && !request_.recursive()) return refused(node_error::kNotAFile, request_.path());
      if (!request_.recursive()) {
        const Result<bool> below = anything_below(state_, request_.path());
        if (!below.ok()) return below.status();
        if (*below) return refused(node_error::kDirectoryNotEmpty, request_.path());
      }
    }
    describe(action, *before);
    if (before->is_file()) {
      KV_RETURN_IF_ERROR(state_.remove(path()));
      KV_RETURN_IF_ERROR(release(*before));
    } else {
      KV_RETURN_IF_ERROR(state_.remove_tree(path()));
      KV_RETURN_IF_ERROR(release(*before));
    }
    Node* node = response_->mutable_node();
    node->set_key(path());
    if (before->is_directory()) node->set_dir(true);
    node->set_created_index(before->created());
    node->set_modified_index(state_.next());
    return {};
  }

  // Empty when all conditions of the request hold.
  std::string differs(const Place& before) const {
    std::string cause;
    // A short request must not get megabytes for a refusal.
    constexpr size_t kShownBytes = 16 << 10;
    const auto shown = [](const std::string& value) {
      return value.size() <= kShownBytes ? value : value.substr(0, kShownBytes) + "...";
    };
    if (!request_.prev_value().empty() && request_.prev_value() != before.file.value)
      cause = "[" + shown(request_.prev_value()) + " != " + shown(before.file.value) + "]";
    if (request_.prev_index() > 0 && request_.prev_index() != static_cast<uint64_t>(before.file.modified)) {
      if (!cause.empty()) cause += " ";
      cause += "[" + std::to_string(request_.prev_index()) + " != " + std::to_string(before.file.modified) + "]";
    }
    return cause;
  }

  const std::string& path() const { return path_.empty() ? request_.path() : path_; }

  NodeDirectory made_now() const {
    NodeDirectory directory;
    directory.set_created_index(state_.next());
    directory.set_modified_index(state_.next());
    return directory;
  }

  void describe(const char* action, const Place& before) {
    response_->set_action(action);
    if (before.exists()) fill(path(), before, response_->mutable_prev_node());
  }

  Status grant(const std::string& path) {
    if (request_.lease() == 0) return {};
    kvdpb::NodeLease node;
    node.set_path(path);
    node.set_expires_at_ms(request_.expires_at_ms());
    response_->mutable_node()->set_expires_at_ms(request_.expires_at_ms());
    return state_.grant(request_.lease(), request_.ttl_s(), node);
  }

  Status release(const Place& before) {
    if (before.lease() == 0) return {};
    const auto ended = state_.release(before.lease(), path());
    if (!ended.ok()) return ended.status();
    if (!*ended) return {};
    response_->add_revoked_leases(before.lease());
    // Its time is no longer counted.
    response_->mutable_prev_node()->set_expires_at_ms((*ended)->expires_at_ms());
    return {};
  }

  Status refused(int code, std::string cause) {
    refuse(code, std::move(cause), response_);
    return {};
  }

  // Answers that the node does not exist, or what is in the way.
  Status not_found() {
    KV_RETURN_IF_ERROR(walk(state_, request_.path(), true, response_, nullptr));
    if (response_->error_code() == 0) refuse(node_error::kKeyNotFound, request_.path(), response_);
    return {};
  }

  NodeWriter& state_;
  const NodeRequest& request_;
  NodeResponse* const response_;
  std::string path_;  // empty: the request's
};

}  // namespace

std::string below_begin(std::string_view directory) { return join(directory, ""); }

std::string below_end(std::string_view directory) {
  std::string end = below_begin(directory);
  ++end.back();  // '0' follows '/'
  return end;
}

size_t parent_bytes(const NodeRequest& request) {
  const bool must_exist =
      request.has_prev_exist() ? request.prev_exist() : request.prev_index() > 0 || !request.prev_value().empty();
  const bool posts = request.method() == NodeRequest::POST;
  if (!posts && (request.method() != NodeRequest::PUT || must_exist)) return 0;
  const std::string& path = request.path();
  size_t bytes = posts ? path.size() : 0;
  for (size_t slash = path.find('/', 1); slash != std::string::npos; slash = path.find('/', slash + 1)) bytes += slash;
  return bytes;
}

Result<bool> read_node(NodeReader& state, const NodeRequest& request, size_t max_bytes, NodeResponse* response) {
  const auto place = look(state, request.path());
  if (!place.ok()) return place.status();
  if (!place->exists()) {
    KV_RETURN_IF_ERROR(walk(state, request.path(), true, response, nullptr));
    if (response->error_code() == 0) refuse(node_error::kKeyNotFound, request.path(), response);
    return true;
  }
  response->set_action("get");
  fill(request.path(), *place, response->mutable_node());
  if (place->is_file()) return true;
  Listing listing(state, request.recursive(), max_bytes);
  KV_RETURN_IF_ERROR(listing.of(request.path(), response->mutable_node()));
  if (!listing.too_large()) return true;
  response->Clear();
  refuse(node_error::kInternal, "the listing is larger than " + std::to_string(max_bytes >> 20) + " MiB", response);
  return false;
}

Status write_node(NodeWriter& state, const NodeRequest& request, NodeResponse* response) {
  return Writing(state, request, response).run();
}

}  // namespace kv::store
