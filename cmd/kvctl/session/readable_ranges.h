// The keys that a user with limited rights may read.
#pragma once

#include <vector>

#include "kvctl/session/globals.h"
#include "kvctl/session/key_pages.h"

namespace kv::kvctl {

// By the roles of --user. Empty when they can't be read, or when the user's name is not known, as with a certificate.
std::vector<KeyRange> readable_ranges(const Context& context);

}  // namespace kv::kvctl
