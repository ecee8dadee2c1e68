// How a long-running program connects: with what its deployment gives it. Everything but the endpoints is optional.
//
//   KV_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
//   KV_CA=ca.pem KV_CERT=mail.pem KV_KEY=mail-key.pem     certificates; renewed files are read again
//   KV_USER=mail KV_PASSWORD_FILE=/run/secrets/kv         the file is read at each login
#pragma once

#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>

#include <kv/client/client.h>

inline std::string setting(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

inline kv::ClientOptions from_environment() {
  kv::ClientOptions options;
  options.endpoints.clear();
  std::istringstream list(setting("KV_ENDPOINTS"));
  for (std::string endpoint; std::getline(list, endpoint, ',');) options.endpoints.push_back(endpoint);

  options.tls = {.ca_file = setting("KV_CA"), .cert_file = setting("KV_CERT"), .key_file = setting("KV_KEY")};
  if (const std::string user = setting("KV_USER"); !user.empty()) {
    options.credentials = [user]() -> kv::Result<kv::client::Credentials> {
      std::ifstream file(setting("KV_PASSWORD_FILE"));
      std::string password;
      if (!std::getline(file, password)) return kv::Status(kv::Code::kInvalidArgument, "can't read KV_PASSWORD_FILE");
      return kv::client::Credentials{user, password};
    };
  }
  return options;
}
