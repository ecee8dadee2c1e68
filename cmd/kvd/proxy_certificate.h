// The certificate that `kvd grpc-proxy` shows to members. It must have no Common Name: members take that name for a
// user, and would give that user's rights to every client of the proxy.
//
// TLS reads its files again when they are renewed. So it gets copies in memory, and the copies are replaced only by a
// certificate that has passed the check.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "base/status.h"

namespace kvd {

class ProxyCertificate {
 public:
  // Fails if a file can't be read, or the certificate has a name.
  static kv::Result<std::unique_ptr<ProxyCertificate>> watch(const std::string& cert_file, const std::string& key_file);
  ~ProxyCertificate();

  // The paths of the copies. They are valid while this object lives.
  std::string cert_file() const;
  std::string key_file() const;

 private:
  struct Copy;
  ProxyCertificate(std::string cert_file, std::string key_file);
  kv::Status renew();
  void work();

  const std::string cert_source_, key_source_;
  std::unique_ptr<Copy> cert_, key_;
  std::mutex mutex_;
  std::condition_variable stop_;
  bool stopped_ = false;  // guarded by mutex_
  std::thread thread_;
};

}  // namespace kvd
