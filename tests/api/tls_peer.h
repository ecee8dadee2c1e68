// A client that speaks TLS through OpenSSL and sends arbitrary bytes inside it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace kv::test {

struct TlsPeerOptions {
  std::string cert_file{};  // the client's certificate; empty: none
  std::string key_file{};
  std::vector<std::string> protocols{};  // offered through ALPN
  int receive_buffer = 0;
};

// On 127.0.0.1; accepts any server certificate.
class TlsPeer {
 public:
  explicit TlsPeer(uint16_t port, const TlsPeerOptions& options = {});
  ~TlsPeer();
  TlsPeer(const TlsPeer&) = delete;
  TlsPeer& operator=(const TlsPeer&) = delete;

  bool shaken() const;           // the handshake succeeded on this side
  std::string protocol() const;  // what ALPN chose
  bool send(std::string_view bytes);
  void send_raw(std::string_view bytes);  // outside TLS: a part of a record
  // The received bytes; empty at the end, for whatever reason, or when nothing arrives for kPatienceMs.
  std::string receive();
  std::string receive_until(std::string_view text);
  // Why the last of these calls failed, in OpenSSL's words.
  std::string failure() const;
  // Sends an HTTP/1.1 request and returns the whole answer.
  std::string ask(std::string_view request);

 private:
  struct State;
  const std::unique_ptr<State> state_;
};

}  // namespace kv::test
