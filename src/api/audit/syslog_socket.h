// Sends messages to the machine's syslog daemon, as authpriv.info of kvd (RFC 3164).
//
// libc's syslog() reports no error when no daemon listens, and waits for ever for one that has stopped reading.
#pragma once

#include <string>
#include <string_view>

namespace kv::api {

// One thread. All messages have the time at which it was made, so make one for each burst.
class SyslogSocket {
 public:
  SyslogSocket();
  ~SyslogSocket();
  SyslogSocket(const SyslogSocket&) = delete;
  SyslogSocket& operator=(const SyslogSocket&) = delete;

  // Returns 0 or an errno. ETIMEDOUT: the daemon has taken nothing for two seconds.
  int send(std::string_view message);

 private:
  int connect(int type);

  int socket_ = -1;
  int error_ = 0;  // of connecting
  bool is_stream_ = false;
  std::string head_;
};

}  // namespace kv::api
