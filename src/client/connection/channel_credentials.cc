#include "client/connection/channel_credentials.h"

#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>

#include <filesystem>
#include <fstream>
#include <functional>
#include <string_view>
#include <utility>

#include "tls/server_check.h"

namespace kv::client {
namespace {

// How often the files of certificates are looked at. A connection that fails with an old certificate is tried again for
// longer than this.
constexpr unsigned kLookAtFilesS = 1;

Status check_readable(const std::string& path, std::string_view what) {
  if (std::error_code ignored; std::filesystem::is_fifo(path, ignored))
    return Status(Code::kInvalidArgument, "the " + std::string(what) + " can't come from a pipe: \"" + path + "\"");
  std::ifstream in(path, std::ios::binary);
  if (in.is_open() && in.peek() != std::ifstream::traits_type::eof()) return {};
  return Status(Code::kInvalidArgument, "can't read the " + std::string(what) + " from \"" + path + "\"");
}

// "host", "host:port", "[address]:port" or an address of IPv6, which may have a zone.
std::string host_in(std::string_view target) {
  if (target.starts_with('[')) {
    target = target.substr(1, target.find(']') - 1);
  } else if (const size_t colon = target.find(':'); colon == target.rfind(':')) {
    target = target.substr(0, colon);
  }
  return std::string(target.substr(0, target.find('%')));
}

// Judges a server as etcd's clients do. gRPC's own rules differ: it tries only one of two CAs with one name, accepts no
// "*.lan", and takes a CN for a host name.
class ServerVerifier final : public grpc::experimental::ExternalCertificateVerifier {
 public:
  // Without a `ca_file`, gRPC has checked the chain against the system's CAs.
  explicit ServerVerifier(std::string ca_file) : ca_file_(std::move(ca_file)) {}

  bool Verify(grpc::experimental::TlsCustomVerificationCheckRequest* request, std::function<void(grpc::Status)>,
              grpc::Status* status) override {
    const auto view = [](grpc::string_ref text) { return std::string_view(text.data(), text.size()); };
    const std::string_view chain = view(request->peer_cert_full_chain());
    Status verdict = ca_file_.empty() ? Status() : tls::check_server_chain(chain, ca_file_);
    if (verdict.ok()) verdict = tls::check_server_host(chain, host_in(view(request->target_name())));
    *status = verdict.ok() ? grpc::Status::OK : grpc::Status(grpc::StatusCode::UNAUTHENTICATED, verdict.text());
    return true;  // the answer is there
  }
  void Cancel(grpc::experimental::TlsCustomVerificationCheckRequest*) override {}

 private:
  const std::string ca_file_;
};

}  // namespace

Result<Certificates> read_certificates(const TlsOptions& tls) {
  if (tls.cert_file.empty() != tls.key_file.empty()) {
    return Status(Code::kInvalidArgument, "a certificate and its key go together: give both or neither");
  }
  for (const auto& [path, what] : {std::pair<const std::string&, const char*>(tls.ca_file, "CA certificates"),
                                   {tls.cert_file, "client certificate"},
                                   {tls.key_file, "client key"}}) {
    if (!path.empty()) KV_RETURN_IF_ERROR(check_readable(path, what));
  }
  if (tls.ca_file.empty() && tls.cert_file.empty()) return Certificates();
  return Certificates(std::make_shared<grpc::experimental::FileWatcherCertificateProvider>(tls.key_file, tls.cert_file,
                                                                                           tls.ca_file, kLookAtFilesS));
}

std::shared_ptr<grpc::ChannelCredentials> tls_credentials(const TlsOptions& tls, const Certificates& certificates) {
  using grpc::experimental::ExternalCertificateVerifier;
  grpc::experimental::TlsChannelCredentialsOptions options;
  if (certificates != nullptr) options.set_certificate_provider(certificates);
  if (!tls.cert_file.empty()) options.watch_identity_key_cert_pairs();
  options.set_check_call_host(false);
  if (tls.insecure_skip_verify) {
    options.set_verify_server_certs(false);
    options.set_certificate_verifier(std::make_shared<grpc::experimental::NoOpCertificateVerifier>());
    return grpc::experimental::TlsCredentials(options);
  }
  if (!tls.ca_file.empty()) {
    options.watch_root_certs();              // or gRPC would load the system's CAs
    options.set_verify_server_certs(false);  // ServerVerifier does
  }
  options.set_certificate_verifier(ExternalCertificateVerifier::Create<ServerVerifier>(tls.ca_file));
  return grpc::experimental::TlsCredentials(options);
}

}  // namespace kv::client
