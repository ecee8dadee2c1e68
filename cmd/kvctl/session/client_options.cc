#include "kvctl/session/client_options.h"

#include <sys/mman.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <mutex>
#include <utility>

#include "kvctl/session/password_prompt.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/text.h"

namespace kv::kvctl {

std::string rereadable(const std::string& path) {
  static std::mutex mutex;
  static std::map<std::string, std::string> copies;
  std::error_code ignored;
  if (!std::filesystem::is_fifo(path, ignored)) return path;
  const std::lock_guard lock(mutex);
  std::string& copy = copies[path];
  if (!copy.empty()) return copy;
  const int file = ::memfd_create("pem", MFD_CLOEXEC);  // open until the process ends
  if (file < 0) return path;
  copy = "/proc/self/fd/" + std::to_string(file);
  std::ofstream(copy) << std::ifstream(path).rdbuf();
  return copy;
}

client::TlsOptions tls_options(const Globals& globals) {
  client::TlsOptions tls;
  tls.ca_file = rereadable(globals.cacert);
  tls.cert_file = rereadable(globals.cert);
  tls.key_file = rereadable(globals.key);
  tls.always = !globals.insecure_transport;
  tls.insecure_skip_verify = globals.insecure_skip_tls_verify;
  return tls;
}

std::variant<ClientOptions, Exit> client_options(const Context& context, std::vector<std::string> endpoints) {
  const Globals& globals = context.globals;
  ClientOptions options;
  options.endpoints = std::move(endpoints);
  for (auto& endpoint : options.endpoints) endpoint = std::string(trimmed(endpoint));
  // Scripts join endpoints with a comma after each.
  std::erase(options.endpoints, "");
  if (options.endpoints.empty()) {
    return bad_args("no available endpoints", "Give at least one with --endpoints.");
  }
  // An unset variable must not turn TLS off.
  for (const auto& [flag, file] :
       {std::pair("cert", &globals.cert), {"key", &globals.key}, {"cacert", &globals.cacert}}) {
    if (file->empty() && std::ranges::count(globals.typed, flag) > 0)
      return bad_args("empty string is passed to --" + std::string(flag) + " option");
  }
  options.order = client::EndpointOrder::kAsGiven;
  options.dial_timeout = to_ms(globals.dial_timeout);
  options.call_timeout = to_ms(globals.command_timeout);
  options.keepalive_time = std::chrono::ceil<std::chrono::milliseconds>(globals.keepalive_time);
  options.keepalive_timeout = to_ms(globals.keepalive_timeout);
  if (globals.request_bytes_max > 0) options.send_bytes_max = static_cast<size_t>(globals.request_bytes_max);
  if (globals.receive_bytes_max > 0) options.receive_bytes_max = static_cast<size_t>(globals.receive_bytes_max);
  options.tls = tls_options(globals);
  options.token = globals.token;
  if (!globals.token.empty()) return options;
  options.user = globals.user;
  options.password = globals.password;
  const size_t colon = globals.user.find(':');
  if (globals.password.empty() && colon != globals.user.npos) {
    options.user = globals.user.substr(0, colon);
    options.password = globals.user.substr(colon + 1);
  }
  if (!options.user.empty() && options.password.empty() && globals.password_source != nullptr) {
    auto stored = globals.password_source->get();
    if (!stored.ok()) {
      return bad_args(stored.status().text(), "The context " + go_quote(globals.context) + " says that it is there.");
    }
    options.password = *std::move(stored);
  }
  if (!options.user.empty() && options.password.empty()) {
    const auto asked = ask_password("Password: ", context.out);
    if (!asked) {
      return bad_args("no password for user " + go_quote(options.user),
                      "Give it with --password, --user name:password or KVCTL_PASSWORD.");
    }
    options.password = *asked;
  }
  return options;
}

}  // namespace kv::kvctl
