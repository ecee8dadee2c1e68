// Which log entries may take long to apply, whatever their size: deleting a range or a lease with its keys; a write
// of /v2/keys; a transaction that compares or reads ranges; a user's put with a lease. Where the engine applies on its
// own thread (docs/design.md, "The engine and its stages"), these entries go to another thread, so that heartbeats and
// elections go on.
#pragma once

#include <string_view>

namespace kv::server {

// `batch`: a serialized kvdpb::Batch. Looks at tags and lengths only, some 50 ns a command. False when it does not
// parse: the applier reports what is wrong.
bool may_take_long(std::string_view batch);
// The same for one serialized kvdpb::Command.
bool command_may_take_long(std::string_view command);

}  // namespace kv::server
