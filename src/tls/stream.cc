#include "tls/stream.h"

#include <openssl/err.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/clock.h"
#include "tls/chain_screen.h"
#include "tls/files.h"
#include "tls/stream_factory.h"
#include "tls/verify.h"

namespace kv::tls {
namespace {

// Handshake messages after the handshake: KeyUpdate, attempts to renegotiate. Each costs us key derivations and the
// other side a few bytes; an honest one sends one in a hundred gigabytes.
constexpr int kMaxLateMessages = 64;  // in a second

constexpr int kMaxBytes = 1 << 30;  // of one SSL_read or SSL_write, whose sizes are ints

// OpenSSL reads until it has data for us, and skips records that have none. These limits make it return.
// The bytes of a handshake. A server's may hold a longer chain, and the names of all its CAs.
constexpr size_t kMaxClientHandshakeBytes = 32 << 10;
constexpr size_t kMaxServerHandshakeBytes = 160 << 10;
// One read() takes as much from the socket as it has room for, up to this, and one record more.
constexpr size_t kMaxBytesPerRead = 256 << 10;
constexpr size_t kRecordBytes = 17 << 10;
constexpr size_t kNoPause = SIZE_MAX;

constexpr size_t kStateBytes = 13 << 10;  // of an idle stream; measured
// An unfinished handshake message after the handshake: its buffers, and up to 128 KiB that its header claims.
constexpr size_t kLateMessageBytes = 176 << 10;

// What the BIO works on, and the state that it keeps.
struct Wire {
  int fd;
  const SSL* ssl = nullptr;
  std::array<char, 8> first{};  // the first bytes received, to detect a stranger's protocol
  size_t first_size = 0;
  int error = 0;  // errno of the last failure
  bool ready = false;
  const char* cut = nullptr;            // why nothing more is read
  const char* refused_chain = nullptr;  // why
  size_t handshake_bytes_left = 0;
  size_t bytes_until_pause = kNoPause;  // 0: the socket is treated as empty
  size_t kept_bytes = 0;                // of what the other side has sent in its handshake
  int late_messages = 0;
  int64_t second_began_ms = 0;
};

// OpenSSL's own socket BIO writes without MSG_NOSIGNAL, and would end a process that does not ignore SIGPIPE.
int bio_write(BIO* bio, const char* data, int size) {
  auto& wire = *static_cast<Wire*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  ssize_t n = 0;
  do n = ::send(wire.fd, data, static_cast<size_t>(size), MSG_NOSIGNAL);
  while (n < 0 && errno == EINTR);
  if (n >= 0) return static_cast<int>(n);
  if (errno == EAGAIN || errno == EWOULDBLOCK) BIO_set_retry_write(bio);
  wire.error = errno;
  return -1;
}

int bio_read(BIO* bio, char* into, int room) {
  auto& wire = *static_cast<Wire*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  wire.ready = wire.ready || SSL_is_init_finished(wire.ssl) == 1;
  if (!wire.ready && wire.handshake_bytes_left == 0) wire.cut = "the handshake is too long";
  if (wire.cut != nullptr) {
    wire.error = EPROTO;
    return -1;
  }
  if (wire.bytes_until_pause == 0) {
    BIO_set_retry_read(bio);
    return -1;
  }
  ssize_t n = 0;
  do n = ::recv(wire.fd, into, static_cast<size_t>(room), 0);
  while (n < 0 && errno == EINTR);
  if (n > 0) {
    const size_t more = std::min(static_cast<size_t>(n), wire.first.size() - wire.first_size);
    std::memcpy(wire.first.data() + wire.first_size, into, more);
    wire.first_size += more;
    wire.handshake_bytes_left -= std::min(wire.handshake_bytes_left, static_cast<size_t>(n));
    wire.bytes_until_pause -= std::min(wire.bytes_until_pause, static_cast<size_t>(n));
    return static_cast<int>(n);
  }
  if (n == 0) {
    BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
    wire.error = 0;
    return 0;
  }
  if (errno == EAGAIN || errno == EWOULDBLOCK) BIO_set_retry_read(bio);
  wire.error = errno;
  return -1;
}

long bio_control(BIO* bio, int command, long, void*) {
  if (command == BIO_CTRL_FLUSH) return 1;
  if (command == BIO_CTRL_EOF) return BIO_test_flags(bio, BIO_FLAGS_IN_EOF) != 0 ? 1 : 0;
  return 0;
}

// `message` is OpenSSL's own buffer, which it decodes next. No callback can fail the handshake before that. So a
// refused message is overwritten, and OpenSSL stops at its first length.
void on_chain(Wire& wire, const SSL* ssl, char* message, size_t size) {
  if (size < SSL3_HM_HEADER_LENGTH) return;
  char* const body = message + SSL3_HM_HEADER_LENGTH;
  const size_t body_bytes = size - SSL3_HM_HEADER_LENGTH;
  const ScreenedChain chain = screen_chain({body, body_bytes}, SSL_version(ssl) >= TLS1_3_VERSION);
  wire.kept_bytes += chain.decoded_bytes;
  wire.refused_chain = chain.refusal;
  if (wire.refused_chain != nullptr) std::memset(body, 0xff, body_bytes);
}

// OpenSSL continues to read until it has bytes for us, and so would process a flood of them in one call.
void count_late_message(Wire& wire, const SSL* ssl, int what) {
  if (!wire.ready && SSL_is_init_finished(ssl) == 0) return;
  // Only TLS 1.2 shows the type in the header. OpenSSL would refuse too, but only after it has kept up to 128 KiB.
  if (what == SSL3_RT_HEADER && SSL_is_server(ssl) == 1) wire.cut = "the client tried to renegotiate";
  const int64_t now_ms = Clock::system().monotonic_ms();
  if (now_ms - wire.second_began_ms >= 1000) {
    wire.second_began_ms = now_ms;
    wire.late_messages = 0;
  }
  if (++wire.late_messages > kMaxLateMessages) wire.cut = "too many handshake messages after the handshake";
}

// OpenSSL calls this with each record's header and each whole message, before it acts on them.
void on_message(int writing, int, int what, const void* bytes, size_t size, SSL* ssl, void* arg) {
  auto& wire = *static_cast<Wire*>(arg);
  if (writing != 0 || size == 0) return;
  const unsigned char type = *static_cast<const unsigned char*>(bytes);
  if (what == SSL3_RT_HANDSHAKE && type == SSL3_MT_CERTIFICATE)
    on_chain(wire, ssl, static_cast<char*>(const_cast<void*>(bytes)), size);
  if ((what == SSL3_RT_HEADER || what == SSL3_RT_INNER_CONTENT_TYPE) && type == SSL3_RT_HANDSHAKE)
    count_late_message(wire, ssl, what);
}

BIO_METHOD* wire_method() {
  static BIO_METHOD* const method = [] {
    BIO_METHOD* const made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "kvd socket");
    BIO_meth_set_write(made, bio_write);
    BIO_meth_set_read(made, bio_read);
    BIO_meth_set_ctrl(made, bio_control);
    return made;
  }();
  return method;
}

class SslStream final : public Stream {
 public:
  SslStream(SSL_CTX* context, std::shared_ptr<const void> kept, int fd, const StreamRole& role)
      : kept_(std::move(kept)), wire_{.fd = fd}, ssl_(SSL_new(context)), names_user_(role.names_user) {
    BIO* const bio = ssl_ ? BIO_new(wire_method()) : nullptr;
    if (bio == nullptr) {
      ssl_.reset();
      fail("no memory");
      return;
    }
    wire_.ssl = ssl_.get();
    wire_.handshake_bytes_left = role.dialled ? kMaxServerHandshakeBytes : kMaxClientHandshakeBytes;
    BIO_set_data(bio, &wire_);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl_.get(), bio, bio);
    SSL_set_msg_callback(ssl_.get(), on_message);
    SSL_set_msg_callback_arg(ssl_.get(), &wire_);
    SSL_set_app_data(ssl_.get(), &hello_bytes_);
    if (role.dialled) {
      expect(role.host);
    } else {
      SSL_set_accept_state(ssl_.get());
    }
  }

  Outcome handshake() override {
    if (failed_) return {Outcome::State::kFailed};
    if (ready()) return {};
    ERR_clear_error();
    const int result = SSL_do_handshake(ssl_.get());
    return result == 1 ? Outcome{} : why_not(result);
  }

  bool ready() const override {
    // OpenSSL forgets that it was once the stream has failed.
    if (!wire_.ready) wire_.ready = ssl_ && SSL_is_init_finished(ssl_.get()) == 1;
    return wire_.ready;
  }

  Outcome read(char* into, size_t room) override {
    if (failed_) return {ended_ ? Outcome::State::kClosed : Outcome::State::kFailed};
    (void)ready();
    wire_.bytes_until_pause = std::min(room, kMaxBytesPerRead) + kRecordBytes;
    const Outcome outcome = read_records(into, room);
    if (ready()) kept_.reset();
    if (std::exchange(wire_.bytes_until_pause, kNoPause) == 0 && !failed_ &&
        outcome.state != Outcome::State::kWantWrite)
      more_ = true;
    return outcome;
  }

  Outcome write(const char* data, size_t size) override {
    if (failed_) return {Outcome::State::kFailed};
    size_t done = 0;
    while (done < size) {
      ERR_clear_error();
      const int n = SSL_write(ssl_.get(), data + done, static_cast<int>(std::min<size_t>(size - done, kMaxBytes)));
      writing_ = n <= 0;
      if (n <= 0) {
        const Outcome outcome = why_not(n);
        if (done == 0) return outcome;
        break;
      }
      done += static_cast<size_t>(n);
    }
    return {Outcome::State::kOk, done};
  }

  // SSL_has_pending() would also count an incomplete record, which needs more bytes from the socket.
  bool has_pending() const override { return more_; }

  void end_write() override {
    if (failed_ || !ready()) return;
    ERR_clear_error();
    SSL_shutdown(ssl_.get());
    ERR_clear_error();
  }

  size_t held_bytes() const override {
    if (!ssl_) return 0;
    // OpenSSL keeps a buffer only while a record is under way (SSL_MODE_RELEASE_BUFFERS). "RB": it waits for a body.
    const bool reading = SSL_has_pending(ssl_.get()) == 1 || std::strcmp(SSL_rstate_string(ssl_.get()), "RB") == 0;
    const bool late = wire_.ready && SSL_in_init(ssl_.get()) == 1;
    return kStateBytes + hello_bytes_ + wire_.kept_bytes + (late ? kLateMessageBytes : 0) +
           (reading ? kRecordBytes : 0) + (writing_ ? kRecordBytes : 0);
  }

  std::string_view protocol() const override {
    if (!ssl_) return {};
    const unsigned char* name = nullptr;
    unsigned size = 0;
    SSL_get0_alpn_selected(ssl_.get(), &name, &size);
    return {reinterpret_cast<const char*>(name), size};
  }

  bool has_certificate() const override { return verified_certificate() != nullptr; }

  const std::optional<std::string>& user() const override {
    if (!user_known_ && names_user_ && ready()) {
      X509* const shown = verified_certificate();
      if (shown != nullptr) user_ = common_name(shown);
      user_known_ = true;
    }
    return user_;
  }

  bool is_good_for(const std::vector<std::string>& hosts) const override {
    X509* const shown = verified_certificate();
    if (shown == nullptr) return true;
    if (!names_hosts(shown)) return may_serve(shown);
    return std::any_of(hosts.begin(), hosts.end(),
                       [shown](const std::string& host) { return is_for_host(shown, host); });
  }

  bool may_be_server() const override {
    X509* const shown = verified_certificate();
    return shown == nullptr || may_serve(shown);
  }

  std::string failure() const override { return failure_; }
  bool was_revoked() const override { return was_revoked_; }

  bool was_plain_http() const override {
    const std::string_view said(wire_.first.data(), wire_.first_size);
    for (const std::string_view method : {"GET ", "HEAD ", "POST ", "PUT ", "DELETE ", "OPTIONS ", "PATCH "}) {
      if (said.starts_with(method.substr(0, wire_.first.size()))) return true;
    }
    return false;
  }

 private:
  Outcome read_records(char* into, size_t room) {
    more_ = false;
    size_t have = 0;
    while (have < room) {
      ERR_clear_error();
      const int n = SSL_read(ssl_.get(), into + have, static_cast<int>(std::min<size_t>(room - have, kMaxBytes)));
      if (n > 0) {
        have += static_cast<size_t>(n);
        continue;
      }
      const Outcome outcome = why_not(n);
      if (have == 0) return outcome;
      // However the stream ended, the next read reports it; the socket may not become readable again.
      more_ = outcome.state != Outcome::State::kWantRead;
      return {Outcome::State::kOk, have};
    }
    more_ = SSL_has_pending(ssl_.get()) == 1;
    return {Outcome::State::kOk, have};
  }

  // The host that we dial, for which the server's certificate must be valid.
  void expect(std::string host) {
    // Certificates don't name the root. But OpenSSL would not check an empty name at all.
    if (host.size() > 1 && host.ends_with('.')) host.pop_back();
    SSL_set_connect_state(ssl_.get());
    // For an address too: a CN with a dot must not count as a host for the name constraints of a CA.
    SSL_set_hostflags(ssl_.get(), X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    X509_VERIFY_PARAM* const wanted = SSL_get0_param(ssl_.get());
    if (X509_VERIFY_PARAM_set1_ip_asc(wanted, host.c_str()) == 1) return;
    ERR_clear_error();
    // Without a name to compare, any certificate would be accepted; so none is.
    if (host.empty() || SSL_set1_host(ssl_.get(), host.c_str()) != 1 ||
        SSL_set_tlsext_host_name(ssl_.get(), host.c_str()) != 1) {
      fail("\"" + host + "\" is not a valid host name");
    }
  }

  X509* verified_certificate() const {
    if (!ready() || (SSL_get_verify_mode(ssl_.get()) & SSL_VERIFY_PEER) == 0) return nullptr;
    return SSL_get_verify_result(ssl_.get()) == X509_V_OK ? SSL_get0_peer_certificate(ssl_.get()) : nullptr;
  }

  Outcome fail(std::string why) {
    failed_ = true;
    failure_ = std::move(why);
    ERR_clear_error();
    return {Outcome::State::kFailed};
  }

  const char* how_closed() const { return ready() ? "closed by the other side" : "closed during the handshake"; }

  Outcome why_not(int result) {
    switch (SSL_get_error(ssl_.get(), result)) {
      case SSL_ERROR_WANT_READ: return {Outcome::State::kWantRead};
      case SSL_ERROR_WANT_WRITE: return {Outcome::State::kWantWrite};
      case SSL_ERROR_ZERO_RETURN: return {Outcome::State::kClosed};
      case SSL_ERROR_SYSCALL:
        if (wire_.cut != nullptr) return fail(wire_.cut);
        return fail(wire_.error != 0 ? std::strerror(wire_.error) : how_closed());
      default: break;
    }
    if (wire_.refused_chain != nullptr) return fail(wire_.refused_chain);
    if (ERR_GET_REASON(ERR_peek_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING) {
      // Many clients end without close_notify. The protocol inside (HTTP's lengths, frames) shows whether the
      // data was complete.
      ended_ = ready();
      fail(how_closed());
      return {ended_ ? Outcome::State::kClosed : Outcome::State::kFailed};
    }
    was_revoked_ = ERR_GET_REASON(ERR_peek_error()) == SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED;
    const long verified = SSL_get_verify_result(ssl_.get());
    const bool refused_it = verified != X509_V_OK && (SSL_get_verify_mode(ssl_.get()) & SSL_VERIFY_PEER) != 0;
    std::string why = openssl_error();
    if (refused_it && !ready()) {
      why += std::string(": ") + (verified == X509_V_ERR_APPLICATION_VERIFICATION
                                      ? "the certificate has none of the allowed names"
                                      : X509_verify_cert_error_string(verified));
    }
    return fail(std::move(why));
  }

  std::shared_ptr<const void> kept_;
  size_t hello_bytes_ = 0;  // that OpenSSL keeps of the lists of a ClientHello; set in context.cc
  mutable Wire wire_;
  SslPtr ssl_;
  const bool names_user_;
  bool more_ = false;
  bool writing_ = false;  // a record waits for the socket
  bool failed_ = false;   // nothing more is read or written
  bool ended_ = false;    // ... because the other side ended without close_notify
  bool was_revoked_ = false;
  std::string failure_;
  mutable bool user_known_ = false;
  mutable std::optional<std::string> user_;
};

}  // namespace

std::unique_ptr<Stream> make_stream(SSL_CTX* context, std::shared_ptr<const void> kept, int fd,
                                    const StreamRole& role) {
  return std::make_unique<SslStream>(context, std::move(kept), fd, role);
}

}  // namespace kv::tls
