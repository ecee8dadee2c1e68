#include "fuzz/file_targets.h"
#include "fuzz/http_targets.h"
#include "fuzz/link_target.h"
#include "fuzz/log_target.h"
#include "fuzz/member_target.h"
#include "fuzz/peer_targets.h"
#include "fuzz/target.h"
#include "fuzz/text_targets.h"

namespace kv::fuzz {

const std::vector<Target>& targets() {
  static const std::vector<Target> all = {
      http1_target(),    http2_target(),  json_target(),   rest_target(),  token_target(), config_target(),
      dns_target(),      peer_target(),   backup_target(), log_target(),   bolt_target(),  snapshot_target(),
      etcd_log_target(), member_target(), rights_target(), proxy_target(), link_target()};
  return all;
}

}  // namespace kv::fuzz
