// Notifies systemd, or another manager with the same protocol (sd_notify(3)): units with Type=notify wait for it. Does
// nothing when no manager has asked for it (NOTIFY_SOCKET).
#pragma once

#include <csignal>
#include <cstdint>
#include <string>

namespace kvd {

// "READY=1", "STOPPING=1", "WATCHDOG=1".
void tell_service_manager(const std::string& state);

// How often WATCHDOG=1 must be sent: half of the manager's timeout (WatchdogSec). 0: never.
int64_t watchdog_interval_ms();

// Sends READY=1, feeds the watchdog until one of the blocked signals in `stops` arrives, and sends STOPPING=1.
void be_ready_until(const sigset_t& stops);

}  // namespace kvd
