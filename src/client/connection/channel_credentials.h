// How a connection proves who both sides are. The files of certificates are read again when they change. Internal.
#pragma once

#include <grpcpp/grpcpp.h>
#include <grpcpp/security/tls_certificate_provider.h>

#include <memory>
#include <string>

#include "base/status.h"
#include "client/connection/options.h"

namespace kv::client {

using Certificates = std::shared_ptr<grpc::experimental::CertificateProviderInterface>;

// The certificates that the options name; null if they name none. Fails if a file can't be read.
Result<Certificates> read_certificates(const TlsOptions& tls);

// The server's certificate must be valid for the channel's target, or for the name that overrides it.
std::shared_ptr<grpc::ChannelCredentials> tls_credentials(const TlsOptions& tls, const Certificates& certificates);

}  // namespace kv::client
