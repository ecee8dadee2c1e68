#include "kvctl/transfer/user_follower.h"

#include <unistd.h>

#include <filesystem>

#include "base/privilege/scratch_directory.h"
#include "kvctl/transfer/snapshot_file.h"

namespace kv::kvctl {
namespace {

using std::chrono::steady_clock;

constexpr std::chrono::seconds kLookAtUsersEvery{1};
constexpr int kPasses = 4;

// Only a backup has the hashes of passwords.
Result<server::EtcdUsers> fetch_users(Client& cluster, const std::string& path, const std::stop_token& stop) {
  SnapshotFile file(path);
  KV_RETURN_IF_ERROR(file.open());
  client::CallOptions call;
  call.metadata.emplace_back("kvd-backup-format", "0");  // etcd's, also from kvd
  KV_RETURN_IF_ERROR(
      cluster.snapshot([&](const client::SnapshotPart& part) { return file.add(part.bytes); }, call, stop));
  KV_RETURN_IF_ERROR(file.finish());
  return server::read_etcd_users(path);
}

Result<server::EtcdUsers> users_of(Client& cluster, const std::string& folder, const std::stop_token& stop) {
  const auto scratch = ScratchDirectory::make(folder, std::nullopt);
  if (!scratch.ok()) return scratch.status();
  auto users = fetch_users(cluster, (*scratch)->path() + "/backup.db", stop);
  if (!users.ok()) return (*scratch)->with_name(users.status());
  return users;
}

bool has_no_users_or_roles(client::Auth& cluster, const client::CallOptions& call) {
  const auto users = cluster.user_list(call), roles = cluster.role_list(call);
  return users.ok() && users->names.empty() && roles.ok() && roles->names.empty();
}

}  // namespace

Status UserFollower::follow() {
  if (copied_ && steady_clock::now() - looked_ < kLookAtUsersEvery) return {};
  const auto now = users_version(from_.auth, call_);
  if (!now.ok()) return now.status();
  if (!copied_ || copied_->source != *now) KV_RETURN_IF_ERROR(match());
  looked_ = steady_clock::now();
  return {};
}

// Equal auth revisions don't prove equal users: the destination counts its own changes, and `auth enable` is not
// counted. So each run copies the users.
Status UserFollower::match() {
  const auto there = users_version(from_.auth, call_);
  if (!there.ok()) return there.status();
  std::optional<server::EtcdUsers> wanted;
  // Another run may be changing the destination too. Only a pass during which nothing changes there shows equal users.
  for (int pass = 0; pass < kPasses; ++pass) {
    const auto before = users_version(to_.auth, call_);
    if (!before.ok()) return before.status();
    const bool has_none = has_no_users_or_roles(from_.auth, call_) && has_no_users_or_roles(to_.auth, call_);
    const Status copied = has_none ? Status() : copy(*there, *before, wanted);
    const auto after = users_version(to_.auth, call_);
    if (!after.ok()) return after.status();
    if (*after != *before) continue;
    KV_RETURN_IF_ERROR(copied);
    copied_ = {.source = *there, .destination = *after};
    return {};
  }
  return {Code::kAborted, "the users of the destination keep changing while they are copied"};
}

Status UserFollower::check() {
  const auto there = users_version(from_.auth, call_), here = users_version(to_.auth, call_);
  if (!there.ok()) return there.status();
  if (!here.ok()) return here.status();
  const bool one_is_open = *there && *here && (*there)->enabled != (*here)->enabled;
  if (*there == copied_->source && *here == copied_->destination && !one_is_open) return {};
  return users_changed();
}

// `there`, `here`: the versions of both clusters a moment ago. `wanted`: the source's users, if they have been read.
Status UserFollower::copy(const UsersVersion& there, const UsersVersion& here,
                          std::optional<server::EtcdUsers>& wanted) {
  if (!wanted) {
    auto read = users_of(from_.client, folder_, call_.stop);
    if (!read.ok()) return read.status();
    wanted = *std::move(read);
  }
  const auto present = users_of(to_.client, folder_, call_.stop);
  if (!present.ok()) return present.status();
  if (!is_current(*wanted, there) || !is_current(*present, here))
    return {Code::kAborted, "a member that lags behind has sent the backup with the users"};
  return copy_users(*wanted, *present, to_etcd_, to_.auth, destination_.change_call());
}

}  // namespace kv::kvctl
