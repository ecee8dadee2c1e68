#include "proxy_certificate.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/x509.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <utility>

#include "base/log.h"
#include "base/system/thread.h"
#include "tls/files.h"
#include "tls/verify.h"

namespace kvd {

// A file in memory.
struct ProxyCertificate::Copy {
  const int fd = ::memfd_create("kvd-proxy", MFD_CLOEXEC);
  std::string text;

  ~Copy() {
    if (fd >= 0) ::close(fd);
  }
  std::string path() const { return "/proc/self/fd/" + std::to_string(fd); }

  static kv::Status failure() {
    return {kv::Code::kInternal, std::string("--cert: can't make a copy in memory: ") + std::strerror(errno)};
  }
  static kv::Result<std::unique_ptr<Copy>> of(std::string text) {
    auto copy = std::make_unique<Copy>();
    if (copy->fd < 0 || ::write(copy->fd, text.data(), text.size()) != static_cast<ssize_t>(text.size()) ||
        ::access(copy->path().c_str(), R_OK) != 0)
      return failure();
    copy->text = std::move(text);
    return copy;
  }
  // The path stays the same, and a reader gets all of the old text or all of the new.
  kv::Status become(const Copy& other) {
    if (::dup3(other.fd, fd, O_CLOEXEC) < 0) return failure();
    text = other.text;
    return {};
  }
};

ProxyCertificate::ProxyCertificate(std::string cert_file, std::string key_file)
    : cert_source_(std::move(cert_file)), key_source_(std::move(key_file)) {}

kv::Result<std::unique_ptr<ProxyCertificate>> ProxyCertificate::watch(const std::string& cert_file,
                                                                      const std::string& key_file) {
  std::unique_ptr<ProxyCertificate> certificate(new ProxyCertificate(cert_file, key_file));
  KV_RETURN_IF_ERROR(certificate->renew());
  certificate->thread_ = std::thread([self = certificate.get()] { self->work(); });
  return certificate;
}

ProxyCertificate::~ProxyCertificate() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  stop_.notify_all();
  if (thread_.joinable()) thread_.join();
}

std::string ProxyCertificate::cert_file() const { return cert_->path(); }
std::string ProxyCertificate::key_file() const { return key_->path(); }

kv::Status ProxyCertificate::renew() {
  auto cert_text = kv::tls::read_small_file(cert_source_);
  if (!cert_text.ok()) return cert_text.status();
  auto key_text = kv::tls::read_small_file(key_source_);
  if (!key_text.ok()) return key_text.status();
  if (cert_ && cert_->text == *cert_text && key_->text == *key_text) return {};
  auto cert = Copy::of(*std::move(cert_text));
  if (!cert.ok()) return cert.status();
  auto key = Copy::of(*std::move(key_text));
  if (!key.ok()) return key.status();

  // The copies are checked, because the files may have changed again.
  const auto chain = kv::tls::read_certificates((*cert)->path());
  if (!chain.ok()) return kv::invalid_argument("--cert: " + cert_source_ + " has no valid certificate");
  if (const std::string name = kv::tls::common_name(chain->front().get()); !name.empty())
    return kv::invalid_argument("--cert: the certificate must have no Common Name, but has \"" + name +
                                "\": all clients would be that user");
  // The two files are not renewed at the same moment. The new key of a refused certificate must not replace the old.
  const auto private_key = kv::tls::read_key((*key)->path());
  if (!private_key.ok() || X509_check_private_key(chain->front().get(), private_key->get()) != 1) {
    ERR_clear_error();
    return kv::invalid_argument("--key: " + key_source_ + " is not the key of --cert, or it has a passphrase");
  }

  if (!cert_) {
    cert_ = *std::move(cert);
    key_ = *std::move(key);
    return {};
  }
  KV_RETURN_IF_ERROR(key_->become(**key));
  KV_RETURN_IF_ERROR(cert_->become(**cert));
  kv::log_info("using the renewed certificate for new connections to members", {{"file", cert_source_}});
  return {};
}

void ProxyCertificate::work() {
  kv::name_this_thread("kvd-cert");
  kv::Status last;
  std::unique_lock lock(mutex_);
  while (!stop_.wait_for(lock, std::chrono::milliseconds(500), [this] { return stopped_; })) {
    const kv::Status renewed = renew();
    if (!renewed.ok() && renewed != last)
      kv::log_error("the renewed certificate is refused, and the previous one stays in use",
                    {{"file", cert_source_}, {"error", renewed.text()}});
    last = renewed;
  }
}

}  // namespace kvd
