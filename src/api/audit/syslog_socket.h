// Sends messages to the machine's syslog daemon, as authpriv.info of kvd (RFC 3164).
//
// libc's syslog() reports no error when no daemon listens, and waits for ever for one that has stopped reading.
#pragma once

#include <string>
#include <string_view>

namespace kv::api {

// One thread. It connects when it first sends, and again when the daemon has restarted.
class SyslogSocket {
 public:
  SyslogSocket() = default;
  ~SyslogSocket() { close(); }
  SyslogSocket(const SyslogSocket&) = delete;
  SyslogSocket& operator=(const SyslogSocket&) = delete;

  // Returns 0 or an errno. ETIMEDOUT: the daemon has taken nothing for two seconds.
  int send(std::string_view message);

 private:
  // These two close the socket after an error.
  int connect(int type);
  int write(std::string bytes);
  void close();

  int socket_ = -1;
  bool is_stream_ = false;
};

}  // namespace kv::api
