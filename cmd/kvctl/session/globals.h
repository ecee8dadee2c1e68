// The flags that every command has, and what is made from them: a client and a printer.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <iosfwd>
#include <memory>
#include <string>
#include <variant>
#include <vector>

#include "client/client.h"
#include "kvctl/line/exit.h"
#include "kvctl/line/flags.h"
#include "kvctl/print/printer.h"
#include "kvctl/session/password_source.h"
#include "kvctl/text/terminal.h"

namespace kv::kvctl {

struct Globals {
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  std::string write_out = "simple";
  bool hex = false;
  bool plain = false;
  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(2);
  std::chrono::nanoseconds command_timeout = std::chrono::seconds(5);
  std::chrono::nanoseconds keepalive_time = std::chrono::seconds(2);
  std::chrono::nanoseconds keepalive_timeout = std::chrono::seconds(6);
  int64_t request_bytes_max = 0;
  int64_t receive_bytes_max = 0;
  bool insecure_transport = true;
  bool insecure_skip_tls_verify = false;
  std::string cert;
  std::string key;
  std::string cacert;
  std::string user;
  std::string password;
  std::shared_ptr<PasswordSource> password_source{};  // where a context says that the password of `user` is
  std::string token;
  std::string color = "auto";
  std::string discovery_domain;
  std::string discovery_name;
  bool insecure_discovery = true;
  std::string context;  // the one that is used, once use_context() has run; empty: none
  bool debug = false;

  // Declares the flags; `flags` must not outlive this object.
  void declare(Flags& flags);

  // With --discovery-srv, gets the endpoints from DNS.
  std::variant<std::monostate, Exit> discover();

  // Sets flags that the command line did not set from KVCTL_<FLAG>, else from etcdctl's ETCDCTL_<FLAG>: endpoints from
  // KVCTL_ENDPOINTS. `variable` returns a variable's value, or null when it isn't set.
  std::variant<std::monostate, Exit> read_environment(Flags& flags, const VariableReader& variable);

  // Whether a client has to ask the user for the password.
  bool asks_for_password() const;

  // True when the command line or the environment named a format.
  bool format_given = false;
  // The flags that the command line set, and not a variable.
  std::vector<std::string> typed{};
};

// What a command works with. The streams outlive it.
struct Context {
  Globals globals{};
  std::istream& in;
  std::ostream& out;
  std::ostream& err;
  Terminal out_terminal{};
  Terminal err_terminal{};
  bool in_is_terminal = false;

  // Whether the output is for people: on a terminal, or coloured by --color=always, and no format was asked for.
  bool for_people() const { return !globals.format_given && (out_terminal.is_terminal || out_terminal.colour); }

  // Says on the standard error what a command waits for, where a person can see it.
  void tell(std::string_view text) const;
  // Whether there is a person who can answer a question.
  bool can_ask() const { return in_is_terminal && out_terminal.is_terminal && err_terminal.is_terminal; }
  // Asks a question that is answered with y or n; anything but yes is no.
  bool ask(std::string_view question) const;

  // The printer of --write-out, or the error for an unknown format; printer_for() also fails when it can't print
  // `kind`.
  std::variant<std::unique_ptr<Printer>, Exit> printer() const;
  std::variant<std::unique_ptr<Printer>, Exit> printer_for(Printed kind) const;

  // A client for the endpoints of the flags, or for others with the same flags.
  std::variant<std::unique_ptr<Client>, Exit> client() const { return client_for(globals.endpoints); }
  std::variant<std::unique_ptr<Client>, Exit> client_for(std::vector<std::string> endpoints) const;

  client::CallOptions call_options() const;

  // The same flags for a second cluster, but none of the credentials.
  Context for_other_cluster() const;
};

// What most commands need: a client for the endpoints of the flags, and the printer of --write-out.
struct Tools {
  std::unique_ptr<Client> client;
  std::unique_ptr<Printer> printer;
};
std::variant<Tools, Exit> tools_for(const Context& context, Printed kind);

// At least a millisecond, because to the client zero means "the default".
std::chrono::milliseconds to_ms(std::chrono::nanoseconds duration);

}  // namespace kv::kvctl
