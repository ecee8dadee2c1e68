// Lets the kernel choose between two sockets that listen on one port, by the client's address. Each socket has its own
// queue, so a flood that overflows the first can't drop or delay the connections of the second. See
// SO_ATTACH_REUSEPORT_CBPF in socket(7).
#pragma once

#include "accept/address_list.h"

namespace kv {

// `first` listens with SO_REUSEPORT. The next socket that joins it gets the connections of `hosts`, and no others.
// False: errno says why. The kernel limits the length of the list.
bool steer_to_second_socket(int first, const AddressList& hosts);

}  // namespace kv
