// What lives on an I/O thread (io_thread.h) and is told when a turn ends.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "accept/by_origin.h"
#include "api/net/io/turn_debt.h"

namespace kv::api {

class TurnMember : public std::enable_shared_from_this<TurnMember> {
 public:
  virtual ~TurnMember() = default;
  // Called at the end of a turn in which mark_dirty() was called: write. On the thread. When the turn has no time left,
  // the member is lined up instead.
  virtual void end_of_turn() = 0;
  // Called once after line_up(): write, and do some more. On the thread.
  virtual void go_on() = 0;
  // Asio is far behind: act on input that it has yet to report. On the thread.
  virtual void look_for_input() {}
  // The thread stops, or another connection needs this one's place: close, and wait for nothing. On the thread.
  virtual void abandon() = 0;
  // Since when it has been idle, by IoThread::now_ms(); nullopt while it is in use. On the thread.
  virtual std::optional<int64_t> idle_since_ms() const { return std::nullopt; }
  // The user that a call on it has proved, as in ClientRecord. On the thread.
  virtual uint64_t user() const { return 0; }
  bool has_user() const { return user() != 0; }
  // Whether a login on it waits for the comparison of its password. On the thread.
  virtual bool logs_in() const { return false; }
  // As in ClientRecord. It then waits in the users' line, and gains nothing else. On the thread.
  virtual bool is_vouched() const { return false; }
  // Whether it comes from one of --priority-clients. Never changes.
  virtual bool has_priority() const { return false; }
  // Whether all that it has to do is a health check (wire/probe.h). That writes without a turn. On the thread.
  virtual bool is_probing() const { return false; }
  // Where it comes from. Never changes.
  virtual const Origin& origin() const = 0;
  // What its turns are charged to. Null: it never counts as light. Never changes.
  virtual TurnDebt* debt() const { return nullptr; }

 protected:
  bool in_line() const { return line_ != nullptr; }

 private:
  friend class IoThread;
  using Line = ByOrigin<std::shared_ptr<TurnMember>>;
  bool dirty_ = false;
  bool released_ = false;
  Line* line_ = nullptr;  // in which it waits, at place_
  Line::Place place_;
  Origin origin_in_line_;
};

}  // namespace kv::api
