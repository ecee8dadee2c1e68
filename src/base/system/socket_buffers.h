// What Linux keeps for TCP sockets, and how to take it back. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

namespace kv {

// What the kernel takes for a socket without any data, about.
inline constexpr size_t kEmptySocketBytes = 4 << 10;
// The same for a closed one whose end is not acknowledged yet.
inline constexpr size_t kOrphanBytes = 8 << 10;

// Even idle sockets take the kernel's memory. This many take a sixteenth of the machine or container.
size_t connections_within_memory();

// The memory of its queues in both directions; 0 if that can't be read.
size_t buffered_bytes(int socket);

// Whether the kernel would keep data after close(), until the peer has read it. Unread input prevents that, since
// close() then resets the connection.
bool would_keep_output(int socket);

// Whether input waits. The part behind a gap in the sequence numbers can't be read, and close() does not free it.
bool has_buffered_input(int socket);

// Bytes since the connection began.
struct Traffic {
  uint64_t acknowledged = 0;  // by the peer
  uint64_t received = 0;      // in order

  uint64_t both() const { return acknowledged + received; }
};
Traffic traffic_of(int socket);

// The output that the peer has yet to acknowledge, without what the kernel adds to it.
size_t output_bytes(int socket);

// While the kernel retransmits: how long ago the peer last acknowledged anything. Otherwise 0, also for a peer that
// does not read.
int64_t unacknowledged_ms(int socket);

// The socket takes no more output while `bytes` of it wait to be sent. 0: the system's default. The data in flight is
// not limited, so a distant reader is as fast as before.
void limit_unsent(int socket, unsigned bytes);

// The kernel ends the connection when the peer has taken no output for this long.
void limit_stall(int socket, unsigned ms);

// Resets the connection and frees its queues. The descriptor stays open, and its owner sees an error at its next use.
void reset_connection(int socket);

struct MachineTcp {
  size_t buffered_bytes;  // at most, of all processes and network namespaces
  size_t closed_bytes;    // about, of sockets that were closed: they wait for their peer, or are in TIME_WAIT
};
// nullopt if it can't be read. It keeps one file open.
std::optional<MachineTcp> machine_tcp();

}  // namespace kv
