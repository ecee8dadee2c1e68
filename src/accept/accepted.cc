#include "accept/accepted.h"

#include <poll.h>
#include <unistd.h>

namespace kv {

Accepted::~Accepted() {
  if (socket_ >= 0) ::close(socket_);
}

bool Accepted::has_given_up() const {
  pollfd asked{socket_, POLLRDHUP, 0};
  return ::poll(&asked, 1, 0) == 1;
}

StreamProtocol::socket Accepted::move_to(boost::asio::io_context& context) && {
  StreamProtocol::socket socket(context);
  boost::system::error_code error;
  socket.assign(protocol_, socket_, error);
  if (!error) socket_ = -1;
  return socket;
}

}  // namespace kv
