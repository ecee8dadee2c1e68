// Where etcd's discovery service is: the flags --discovery-*.
#pragma once

#include <string>
#include <vector>

namespace kvd {

struct DiscoveryService {
  std::vector<std::string> endpoints;  // empty: there is none
  std::string token;
  std::string cacert, cert, key;
  bool insecure_transport = true;
  bool insecure_skip_tls_verify = false;
  std::string user, password;
};

}  // namespace kvd
