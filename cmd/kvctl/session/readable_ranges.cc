#include "kvctl/session/readable_ranges.h"

#include "client/auth.h"
#include "kvctl/session/client_options.h"

namespace kv::kvctl {

std::vector<KeyRange> readable_ranges(const Context& context) {
  const auto made = client_options(context, context.globals.endpoints);
  const auto* options = std::get_if<ClientOptions>(&made);
  if (options == nullptr || options->user.empty()) return {};
  const auto auth = client::Auth::create(*options);
  if (!auth.ok()) return {};
  const auto roles = (*auth)->user_get(options->user, context.call_options());
  if (!roles.ok()) return {};
  std::vector<KeyRange> ranges;
  for (const std::string& name : roles->names) {
    const auto role = (*auth)->role_get(name, context.call_options());
    if (!role.ok()) continue;
    for (const auto& [kind, key, range_end] : role->permissions) {
      if (kind != client::Permission::Kind::kWrite) ranges.push_back({key, range_end.empty() ? key + '\0' : range_end});
    }
  }
  return ranges;
}

}  // namespace kv::kvctl
