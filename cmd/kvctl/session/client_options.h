// Converts the global flags to a client's options.
#pragma once

#include <string>
#include <variant>
#include <vector>

#include "client/client.h"
#include "kvctl/line/exit.h"
#include "kvctl/session/globals.h"

namespace kv::kvctl {

// --user without a password asks for it at the terminal, as etcdctl does.
std::variant<ClientOptions, Exit> client_options(const Context& context, std::vector<std::string> endpoints);

// The part of them that is about TLS.
client::TlsOptions tls_options(const Globals& globals);

// Each connection reads the files of TLS again. For a pipe, as in `--cacert <(command)`, this returns the path of a
// copy in memory. Any thread.
std::string rereadable(const std::string& path);

}  // namespace kv::kvctl
