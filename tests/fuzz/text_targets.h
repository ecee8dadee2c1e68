#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target json_target();
Target rest_target();    // requests of /v2/keys
Target token_target();   // signed tokens
Target proxy_target();   // what proxies say about their clients
Target dns_target();     // answers of name servers
Target config_target();  // command lines, URLs in them, and files of --config-file

}  // namespace kv::fuzz
