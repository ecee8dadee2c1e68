// How many file descriptors this process may have. A connection takes one, and so does each of RocksDB's open files:
// when they run out, the next table can't be opened, and the member stops.
#pragma once

#include <cstddef>

namespace kv {

// Opens /dev/null for each of the descriptors 0 to 2 that is closed, as Go programs do. Otherwise a file of the
// database or a client's socket would get that number, and with it the program's output. Call it first in main().
// False: /dev/null can't be opened.
[[nodiscard]] bool reserve_standard_descriptors();

// Raises the soft limit (1,024 in many shells and containers) to the hard one, as Go programs do by themselves, and
// returns the limit then in force.
size_t raise_file_limit();
size_t file_limit();

// How many descriptors stay free for files and for connections between members, whatever clients do: a third of the
// limit, at most 2,048.
size_t files_kept_from_clients();

// How many may be taken by connections that wait to be admitted (accept/acceptor.h): on all client ports together, and
// as many on all peer ports. A sixteenth of the limit.
size_t files_for_waiting();

// How many may be taken by closed connections whose output still waits (accept/socket_guard.h): a 64th of the limit, at
// most 4,096.
size_t files_for_closed();

}  // namespace kv
