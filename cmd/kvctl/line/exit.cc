#include "kvctl/line/exit.h"

#include <algorithm>
#include <iterator>
#include <string_view>

namespace kv::kvctl {
namespace {

// A hint for errors whose text contains `error`.
struct Hint {
  std::string_view error;
  std::string_view hint;
};
constexpr std::string_view kReach =
    "Is kvd running there? Use --endpoints or KVCTL_ENDPOINTS for other endpoints: kvctl --endpoints HOST:2379 ...";
// The first match is used, so more specific texts come first.
constexpr Hint kHints[] = {
    {"wrong version number", "The port does not use TLS: write http:// before the endpoint, or no scheme."},
    {"certificate verify failed",
     "The server's certificate has expired (kvctl doctor checks that), or it isn't signed by a known CA: "
     "give its CA with --cacert FILE."},
    {"Hostname Verification Check failed",
     "The server's certificate is for other hosts: use a host name from the certificate in the endpoint."},
    {"Socket closed",
     "The server accepted the connection and closed it. If it uses TLS, write https:// before the endpoint, and give "
     "--cacert FILE (and --cert and --key if it requires a certificate)."},
    {"ertificate required", "The server requires a client certificate: give --cert FILE and --key FILE."},
    {"Endpoint read failed",
     "The server closed the connection. With TLS, it may require a client certificate (--cert FILE and --key FILE), or "
     "have refused yours as unknown, expired or revoked: its log says which."},
    {"can be reached", kReach},
    {"can't be reached", kReach},
    {"context deadline exceeded",
     "The server did not answer in time. Does the cluster have a leader? See 'kvctl endpoint status', or allow more "
     "time with --command-timeout."},
    {"no leader", "Probably no majority of the members is running: see 'kvctl endpoint health --cluster'."},
    {"required revision has been compacted", "That revision no longer exists. Leave --rev out to read the newest one."},
    {"required revision is a future revision", "'kvctl endpoint status -w json' shows the newest revision."},
    {"requested lease not found", "The lease has expired or was revoked, or its ID isn't written in hexadecimal."},
    {"key is not provided", "A key can't be empty. Use --prefix with '' for all keys."},
    {"database space exceeded",
     "A disk or the quota is full. 'kvctl doctor' says which, and prints the commands that help."},
    {"user name is empty",
     "The cluster requires a user: give --user NAME (kvctl asks for the password) or --user NAME:PASSWORD."},
    {"invalid user ID or password", "The user name or the password is wrong: try again with --user NAME:PASSWORD."},
    {"invalid auth token",
     "The token is invalid or has expired: give --user NAME:PASSWORD, or a new --auth-jwt-token."},
    {"permission denied",
     "The user lacks this permission. Root can show its permissions (kvctl user get NAME --detail) and grant more "
     "(kvctl role grant-permission)."},
    {"corrupt cluster",
     "The members' data differ, or 'kvctl migrate --cut-over' has closed this cluster: 'kvctl doctor' says which."},
    {"member not found", "'kvctl member list' shows the ids."},
    {"not leader", "Use the leader's endpoint: 'kvctl endpoint status --cluster' shows which member leads."},
    {"duplicate key given in txn request", "Each branch of a transaction can change a key only once."},
    {"request is too large",
     "The server's limit is 1.5 MiB per request, unless it was started with another --max-request-bytes."},
};

std::string_view go_code_name(Code code) { return code_name(code); }

}  // namespace

std::string error_text(const Status& status) {
  const std::string& text = status.text();
  const bool ours = text.starts_with("etcdserver: ") || text.starts_with("context ") || text.starts_with("mutex: ") ||
                    text.starts_with("election: ") || text.starts_with("semaphore: ") ||
                    text.find("can be reached") != text.npos || text.find("can't be reached") != text.npos ||
                    (status.code() == Code::kInvalidArgument && text.find("endpoint ") == 0);
  if (ours) return text;
  return "rpc error: code = " + std::string(go_code_name(status.code())) + " desc = " + text;
}

Exit failed(const Status& status, int code) {
  std::string error = error_text(status);
  // etcdctl sends its password when it connects.
  if (error.find("authentication failed") != error.npos) code = kExitBadConnection;
  const auto* hint = std::find_if(std::begin(kHints), std::end(kHints),
                                  [&](const Hint& h) { return error.find(h.error) != error.npos; });
  return {code, std::move(error), hint == std::end(kHints) ? std::string() : std::string(hint->hint)};
}

}  // namespace kv::kvctl
