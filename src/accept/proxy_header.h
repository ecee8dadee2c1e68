// The PROXY protocol, versions 1 and 2: a proxy of TCP begins its connection with the address of its client. It is
// specified by HAProxy, in doc/proxy-protocol.txt.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "accept/ip_address.h"

namespace kv {

struct ProxyHeader {
  static constexpr size_t kMaxBytes = 4096;  // a longer one is invalid

  enum class State : uint8_t {
    kIncomplete,  // more bytes must arrive to tell
    kAbsent,      // the connection begins with something else
    kInvalid,
    kComplete,
  };
  State state;
  size_t size = 0;                    // of a complete one
  std::optional<IpAddress> client{};  // empty: the proxy speaks for itself, or its client has no such address

  // `bytes`: all that has arrived on the connection.
  static ProxyHeader parse(std::string_view bytes);
  // Of version 2. `server`: the address that the client has dialled.
  static std::string write(const IpAddress& client, const IpAddress& server);
};

}  // namespace kv
