#include "accept/accepted.h"

#include <poll.h>
#include <unistd.h>

namespace kv {

Accepted::Accepted(int socket, const sockaddr& from)
    : socket_(socket), protocol_(from.sa_family, 0), client_(IpAddress::of(from)) {
  if (client_) ticket_ = SocketGuard::Ticket(SocketGuard::global(), socket, *client_);
}

Accepted::~Accepted() {
  ticket_.end();
  if (socket_ >= 0) ::close(socket_);
}

bool Accepted::has_given_up() const {
  pollfd asked{socket_, POLLRDHUP, 0};
  return ::poll(&asked, 1, 0) == 1;
}

GuardedSocket Accepted::move_to(boost::asio::io_context& context) && {
  StreamProtocol::socket socket(context);
  boost::system::error_code error;
  socket.assign(protocol_, socket_, error);
  if (error) return {std::move(socket)};
  return {std::move(socket), std::move(*this).release()};
}

}  // namespace kv
