#include "kvctl/session/globals.h"

#include <algorithm>
#include <cctype>
#include <istream>
#include <ostream>
#include <utility>

#include "kvctl/session/client_options.h"
#include "kvctl/session/dns_discovery.h"

namespace kv::kvctl {
void Globals::declare(Flags& flags) {
  flags.add("endpoints", endpoints, "endpoints to use; if one fails, the next is tried");
  flags.add("write-out,w", write_out, "output format: simple, fields, json, protobuf or table");
  flags.add("hex", hex, "print bytes as hexadecimal escapes");
  flags.add("plain", plain, "with -w json: print text as text, not in base64; the default at a shell's prompt");
  flags.add("dial-timeout", dial_timeout, "timeout for connecting to an endpoint");
  flags.add("command-timeout", command_timeout, "timeout for the whole command");
  flags.add("keepalive-time", keepalive_time, "ping an idle connection this often (at least 10s)");
  flags.add("keepalive-timeout", keepalive_timeout, "close a connection if a ping isn't answered for this long");
  flags.add("max-request-bytes", request_bytes_max, "maximum size of a request (0: 2 MiB)");
  flags.add("max-recv-bytes", receive_bytes_max, "maximum size of an answer (0: 2 GiB)");
  flags.add("insecure-transport", insecure_transport, "don't use TLS for endpoints without a scheme");
  flags.add("insecure-skip-tls-verify", insecure_skip_tls_verify, "accept any server certificate: only for tests");
  flags.add("cacert", cacert, "CA certificates with which to verify servers");
  flags.add("cert", cert, "client certificate");
  flags.add("key", key, "the key of --cert");
  flags.add("user", user, "user: NAME or NAME:PASSWORD");
  flags.add("password", password, "password of --user");
  flags.add("auth-jwt-token", token, "token to use instead of --user");
  flags.add("color", color, "colours: auto (on a terminal, unless NO_COLOR is set), always or never");
  flags.add("discovery-srv,d", discovery_domain, "domain whose SRV records name the endpoints");
  flags.add("discovery-srv-name", discovery_name, "service name in those records: _etcd-client-ssl-NAME._tcp.DOMAIN");
  flags.add("insecure-discovery", insecure_discovery,
            "also accept endpoints from DNS without TLS, or in other domains");
  flags.add("context", context, "cluster to use, by its name: see 'kvctl config'");
  flags.add("debug", debug, "print gRPC's debug log to standard error");
}

std::variant<std::monostate, Exit> Globals::read_environment(Flags& flags, const VariableReader& variable) {
  // A context that was typed says which cluster is meant; variables may be set for the whole shell.
  const bool context_typed = flags.changed("context") && !context.empty();
  for (const Flag& flag : flags.all()) {
    if (flags.changed(flag.name)) {
      typed.push_back(flag.name);
      continue;
    }
    if (context_typed && (flag.name == "endpoints" || flag.name == "discovery-srv")) continue;
    std::string name = flag.name;
    std::transform(name.begin(), name.end(), name.begin(),
                   [](unsigned char c) { return static_cast<char>(c == '-' ? '_' : std::toupper(c)); });
    for (const std::string prefix : {"KVCTL_", "ETCDCTL_"}) {
      const char* text = variable((prefix + name).c_str());
      if (text == nullptr || *text == '\0') continue;
      if (const auto error = flags.set(flag, text)) {
        return Exit{kExitError, *error, "The value comes from the variable " + prefix + name + "."};
      }
      break;
    }
  }
  format_given = flags.changed("write-out");
  return {};
}

bool Globals::asks_for_password() const {
  return !user.empty() && user.find(':') == user.npos && password.empty() && token.empty() &&
         password_source == nullptr;
}

std::variant<std::monostate, Exit> Globals::discover() {
  if (discovery_domain.empty()) return {};
  auto found = discover_endpoints(discovery_domain, discovery_name, !insecure_discovery);
  if (!found.ok()) {
    return bad_args(found.status().text(), "Check the DNS records: dig SRV " +
                                               srv_name(true, discovery_name, discovery_domain) +
                                               "; or give the endpoints with --endpoints.");
  }
  endpoints = *std::move(found);
  return {};
}

void Context::tell(std::string_view text) const {
  if (err_terminal.is_terminal) err << Paint(err_terminal)(Style::kFaint, text) << '\n' << std::flush;
}

bool Context::ask(std::string_view question) const {
  err << question << " [y/N] " << std::flush;
  std::string answer;
  std::getline(in, answer);
  return answer == "y" || answer == "Y" || answer == "yes";
}

std::variant<std::unique_ptr<Printer>, Exit> Context::printer() const {
  if (for_people()) return make_terminal_printer(globals.hex, out, err, out_terminal);
  if (globals.write_out == "json") return make_json_printer(globals.hex, out, globals.plain);
  if (globals.write_out == "table") return make_table_printer(out, out_terminal);
  auto made = make_printer(globals.write_out, globals.hex, out, err);
  if (made) return made;
  return bad_feature("unsupported output format", "The formats are simple, fields, json, protobuf and table.");
}

std::variant<std::unique_ptr<Printer>, Exit> Context::printer_for(Printed kind) const {
  auto made = printer();
  if (std::holds_alternative<Exit>(made) || std::get<0>(made)->can_print(kind)) return made;
  return bad_feature(globals.write_out + " not supported as output format",
                     kind == Printed::kSnapshots ? "The formats for backups are simple, fields, json and table."
                     : kind == Printed::kOperations || kind == Printed::kMemberChanges
                         ? "The formats are simple, json and protobuf."
                     : kind == Printed::kEndpoints ? "The formats for endpoints are simple, fields, json and table."
                     : kind == Printed::kLeaseRevocation ? "The formats are simple, fields and json."
                                                         : "The formats are simple, fields, json and protobuf.");
}

std::variant<std::unique_ptr<Client>, Exit> Context::client_for(std::vector<std::string> endpoints) const {
  auto options = client_options(*this, std::move(endpoints));
  if (auto* exit = std::get_if<Exit>(&options)) return std::move(*exit);
  auto made = Client::create(std::get<ClientOptions>(std::move(options)));
  if (!made.ok()) return bad_args(made.status().text());
  return std::move(made).value();
}

Context Context::for_other_cluster() const {
  Context there{.globals = globals, .in = in, .out = out, .err = err};
  Globals& other = there.globals;
  other.cert = other.key = other.cacert = other.user = other.password = other.token = "";
  other.password_source = nullptr;
  other.typed.clear();
  return there;
}

client::CallOptions Context::call_options() const { return {.timeout = to_ms(globals.command_timeout)}; }

std::variant<Tools, Exit> tools_for(const Context& context, Printed kind) {
  auto printer = context.printer_for(kind);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  auto client = context.client();
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  return Tools{std::get<0>(std::move(client)), std::get<0>(std::move(printer))};
}

std::chrono::milliseconds to_ms(std::chrono::nanoseconds duration) {
  return std::max(std::chrono::ceil<std::chrono::milliseconds>(duration), std::chrono::milliseconds(1));
}

}  // namespace kv::kvctl
