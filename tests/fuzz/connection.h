// A connection of the real server whose socket is in memory: the server detects the protocol, runs sessions, and writes
// answers as it does for clients.
//
// Its calls answer with as many bytes as a number in the request says: Range (limit) at once, Put (lease) from another
// thread, Watch (start_revision) in several messages. A watch's cancel_request ends its stream.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace kv::fuzz {

// Sends the pieces one by one, closes, and returns when the server has released the connection and all its memory. An
// empty piece is a pause, in which answers from other threads arrive. For one thread.
//
// `slowness` is how badly the client reads, from 0 to 255. Above 0, that many writes would block, and others are short.
void talk(std::vector<std::string> pieces, size_t slowness);

}  // namespace kv::fuzz
