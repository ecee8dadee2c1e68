// TLS of one connection, on a non-blocking socket. Used by one thread at a time.
//
// The first read does the handshake; or handshake() does, for a caller that must know when it is done. Limits: a
// client's handshake of 32 KiB with a certificate chain of 16 KiB; no renegotiation; no resumption; 64 handshake
// messages in a second after it (KeyUpdate). The owner of the socket limits how long a handshake may take.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace kv::tls {

struct Outcome {
  enum class State : uint8_t {
    kOk,
    kWantRead,   // call again when the socket is readable
    kWantWrite,  // call again when it is writable
    kClosed,     // the other side has ended the stream properly; only read() and handshake()
    kFailed,     // see Stream::failure()
  };
  State state = State::kOk;
  size_t bytes = 0;  // that were moved; above 0 exactly when kOk (except for handshake())
};

class Stream {
 public:
  virtual ~Stream() = default;

  virtual Outcome handshake() = 0;
  virtual bool ready() const = 0;  // the handshake is done
  // Reads what is available, up to `room` bytes. One call takes little more than that from the socket, even if the
  // records hold no data. So has_pending() may be true after kWantRead as well.
  virtual Outcome read(char* into, size_t room) = 0;
  // After kWantRead or kWantWrite it must be called with the same bytes again, at the same or another place.
  virtual Outcome write(const char* data, size_t size) = 0;
  // The last read() left something, possibly the end of the stream, that waiting for the socket may not
  // reveal: read again.
  virtual bool has_pending() const = 0;
  // Tells the other side that nothing more will be written. Best effort.
  virtual void end_write() = 0;

  // ---- once the handshake is done ----
  // An estimate of the memory that OpenSSL holds for this stream. It changes with read() and write().
  virtual size_t held_bytes() const = 0;
  // What ALPN chose; empty: nothing was negotiated.
  virtual std::string_view protocol() const = 0;
  // Whether the other side has shown a certificate that was verified.
  virtual bool has_certificate() const = 0;
  // The CN of the dialling client's verified certificate, when client_cert_auth is set; empty when it has none. Nothing
  // without such a certificate.
  virtual const std::optional<std::string>& user() const = 0;
  // Whether the other side's verified certificate is valid for one of these names or addresses. Also true when it has
  // shown none, or one that names no host at all (neither DNS names nor addresses) and may be a server's: then there is
  // nothing to compare.
  virtual bool is_good_for(const std::vector<std::string>& hosts) const = 0;
  // False when the other side's verified certificate is for client use only.
  virtual bool may_be_server() const = 0;

  // ---- when it failed ----
  // Why, for a log.
  virtual std::string failure() const = 0;
  // Whether the other side has said that this side's certificate is revoked.
  virtual bool was_revoked() const = 0;
  // Whether the first bytes were those of a plain HTTP/1.x request.
  virtual bool was_plain_http() const = 0;
};

}  // namespace kv::tls
