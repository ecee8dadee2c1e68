// monitor and slowlog: which calls the members answer, as they end, and those that took long.
#include <algorithm>
#include <memory>
#include <mutex>
#include <ostream>
#include <thread>
#include <utility>
#include <vector>

#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/print/top_report.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/text/text.h"
#include "kvctl/text/time_text.h"

namespace kv::kvctl {
namespace {

using client::AnsweredCall;

Exit refused(const Status& status) {
  if (status.code() != Code::kUnimplemented) return failed(status);
  return {kExitError, "this server does not tell which calls it answers", "Only kvd does."};
}

// "Put" for "/etcdserverpb.KV/Put".
std::string_view call_name(std::string_view method) {
  return method.starts_with("/v2/") ? method : method.substr(method.rfind('/') + 1);
}

std::string took_text(int64_t us) {
  if (us < 1000) return std::to_string(us) + "us";
  if (us < 10'000) return std::to_string(us / 1000) + '.' + std::to_string(us / 100 % 10) + "ms";
  if (us < 10'000'000) return std::to_string(us / 1000) + "ms";
  return std::to_string(us / 1'000'000) + 's';
}

void print_json(const AnsweredCall& call, const std::string& endpoint, std::ostream& out) {
  out << "{\"time\":\"" << utc_time(call.time) << "\",\"endpoint\":" << json_string(endpoint)
      << ",\"call\":" << json_string(call.method) << ',' << json_bytes("author", call.author)
      << ",\"address\":" << json_string(call.address);
  if (!call.key.empty()) out << ',' << json_bytes("key", call.key);
  if (!call.range_end.empty()) out << ',' << json_bytes("range_end", call.range_end);
  out << ",\"took_us\":" << call.took.count() << ",\"result\":\"" << code_name(call.code) << "\"}\n";
}

// ---- monitor ----

struct MonitorFlags {
  bool prefix = false;
  bool cluster = false;
  std::chrono::nanoseconds slower_than{0};
};

class MonitorWriter {
 public:
  MonitorWriter(const Context& context, bool several)
      : out_(context.out),
        err_(context.err),
        terminal_(context.out_terminal),
        paint_(context.out_terminal),
        json_(context.globals.write_out == "json"),
        several_(several) {}

  // False when the output can't be written any more.
  bool write(const std::string& endpoint, const std::vector<AnsweredCall>& calls, int64_t dropped, int64_t min_us) {
    const std::lock_guard lock(mutex_);
    for (const AnsweredCall& call : calls) {
      if (call.took.count() < min_us) continue;
      json_ ? print_json(call, endpoint, out_) : line(call, endpoint);
    }
    if (dropped > 0) err_ << counted(dropped, "call is", "calls are") << " not shown: there were too many.\n";
    return !out_.flush().fail();
  }

 private:
  void line(const AnsweredCall& call, const std::string& endpoint) {
    std::string text = local_time(call.time).substr(11);
    if (several_) text += ' ' + endpoint;
    text += ' ' + paint_(Style::kGood, printable(call.author)) + ' ' + std::string(call_name(call.method));
    if (!call.key.empty()) text += ' ' + paint_(Style::kKey, printable(range_text(call.key, call.range_end)));
    text += ' ' + paint_(Style::kFaint, took_text(call.took.count()));
    if (call.code != Code::kOk) text += ' ' + paint_(Style::kBad, code_name(call.code));
    out_ << text << '\n';
  }

  std::ostream& out_;
  std::ostream& err_;
  const Terminal terminal_;
  const Paint paint_;
  const bool json_;
  const bool several_;
  std::mutex mutex_{};  // guards the streams
};

Exit run_monitor(const Context& context, const MonitorFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("monitor takes at most one key", "kvctl monitor --prefix /config/");
  if (auto wrong = only_simple_or_json(context)) return *wrong;
  const Signals signals;
  const auto asked = endpoints_to_ask(context, flags.cluster);
  if (const auto* exit = std::get_if<Exit>(&asked)) return *exit;
  const auto& endpoints = std::get<0>(asked);
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  KeyRange range;
  if (!arguments.empty()) range = flags.prefix ? prefix_range(arguments[0]) : KeyRange{arguments[0], ""};
  const int64_t min_us = std::chrono::duration_cast<std::chrono::microseconds>(flags.slower_than).count();

  MonitorWriter writer(context, endpoints.size() > 1);
  std::vector<Status> ends(endpoints.size());
  std::vector<std::thread> threads;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    threads.emplace_back([&, i] {
      const auto take = [&](std::vector<AnsweredCall>&& calls, int64_t dropped) -> Status {
        if (writer.write(endpoints[i], calls, dropped, min_us)) return {};
        return {Code::kCanceled, "the output is closed"};
      };
      ends[i] = client.monitor(endpoints[i], range.key, range.end, take, signals.token());
    });
  }
  context.tell("Shows calls as they end. Ctrl-C ends.");
  for (std::thread& thread : threads) thread.join();
  if (signals.received()) return {};
  for (const Status& end : ends)
    if (!end.ok()) return refused(end);
  return {};
}

// ---- slowlog ----

struct SlowlogFlags {
  int64_t limit = 20;
  bool cluster = true;
};

// An endpoint for each member that answers: the one that it advertises, or else one that was given.
std::variant<std::vector<std::string>, Exit> answering_members(const Context& context) {
  const auto sampler = Sampler::create(context, {.metrics = false});
  if (const auto* exit = std::get_if<Exit>(&sampler)) return *exit;
  const ClusterSample sample = std::get<0>(sampler)->take();
  if (std::ranges::none_of(sample.members, [](const MemberSample& member) { return member.status.has_value(); })) {
    return context.globals.endpoints;  // their errors say why
  }
  std::vector<std::string> endpoints;
  for (const MemberSample& member : sample.members) {
    if (member.status && !member.is_login_withheld) {
      endpoints.push_back(member.endpoint);
    } else {
      context.err << printable(member_name(sample, member.id)) << ": "
                  << (member.status ? "it has no URL with TLS" : member.error) << '\n';
    }
  }
  return endpoints.empty() ? context.globals.endpoints : endpoints;
}

Exit run_slowlog(const Context& context, const SlowlogFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("slowlog takes no arguments");
  if (flags.limit < 0) return bad_args("--limit must not be negative", "0 shows all that are remembered.");
  if (auto wrong = only_simple_or_json(context)) return *wrong;
  const auto asked = flags.cluster ? answering_members(context) : context.globals.endpoints;
  if (const auto* exit = std::get_if<Exit>(&asked)) return *exit;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  std::vector<std::pair<AnsweredCall, std::string>> calls;
  int64_t threshold_ms = 0;
  size_t answered = 0;
  Status last;
  for (const std::string& endpoint : std::get<0>(asked)) {
    auto slow = std::get<0>(made)->slow_calls(endpoint, flags.limit, context.call_options());
    if (!slow.ok()) {
      last = slow.status();
      if (last.code() != Code::kUnimplemented) context.err << endpoint << ": " << last.text() << '\n';
      continue;
    }
    ++answered;
    threshold_ms = std::max(threshold_ms, slow->threshold.count());
    for (AnsweredCall& call : slow->calls) calls.emplace_back(std::move(call), endpoint);
  }
  if (answered == 0) return refused(last);
  std::ranges::stable_sort(calls, std::greater(), [](const auto& call) { return call.first.time; });
  if (flags.limit > 0 && calls.size() > static_cast<size_t>(flags.limit))
    calls.resize(static_cast<size_t>(flags.limit));
  if (context.globals.write_out == "json") {
    for (const auto& [call, endpoint] : calls) print_json(call, endpoint, context.out);
    return {};
  }
  Rows table{{"time", "endpoint", "took", "call", "key", "by", "result"}, {}};
  for (const auto& [call, endpoint] : calls) {
    table.rows.push_back({local_time(call.time), endpoint, took_text(call.took.count()),
                          std::string(call_name(call.method)), range_text(call.key, call.range_end), call.author,
                          call.code == Code::kOk ? "" : std::string(code_name(call.code))});
  }
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  if (!table.rows.empty()) {
    context.out << terminal_table(table, terminal, {.droppable = {"endpoint"}});
  } else if (threshold_ms == 0) {
    context.tell("No slow calls are remembered: kvd runs with --warning-unary-request-duration=0.");
  } else {
    context.tell("No call took longer than " + std::to_string(threshold_ms) + " ms.");
  }
  return {};
}

}  // namespace

void add_activity_commands(Command& root, Context& context) {
  auto monitor = make_command("monitor", "[options] [key]", "Shows who calls what, as it happens",
                              "  kvctl monitor\n"
                              "  kvctl monitor --cluster --prefix /config/\n"
                              "  kvctl monitor --slower-than 50ms -w json");
  monitor->description =
      "Prints each call that a member answers, when it has ended: the time, who called, the call, the key, and how\n"
      "long it took. With a key, only the calls that name it. While it runs, every call costs the member a little\n"
      "more. If authentication is on, only root may use it.";
  monitor->group = kClusterGroup;
  const auto monitor_flags = std::make_shared<MonitorFlags>();
  monitor->flags.add("prefix", monitor_flags->prefix, "show the calls that name keys which begin with <key>");
  monitor->flags.add("cluster", monitor_flags->cluster, "ask all members of the cluster");
  monitor->flags.add("slower-than", monitor_flags->slower_than, "show only calls that took at least this long");
  monitor->run = [&context, monitor_flags](const Arguments& arguments) {
    return run_monitor(context, *monitor_flags, arguments);
  };
  root.children.push_back(std::move(monitor));

  auto slowlog = make_command("slowlog", "[options]", "Lists the calls that took long",
                              "  kvctl slowlog\n"
                              "  kvctl slowlog --limit 0 -w json");
  slowlog->description =
      "Lists the newest calls that took longer than kvd's --warning-unary-request-duration (300ms if it is not\n"
      "given), the newest first. Each member remembers 256 until it stops. If authentication is on, only root may\n"
      "use it.";
  slowlog->group = kClusterGroup;
  const auto slowlog_flags = std::make_shared<SlowlogFlags>();
  slowlog->flags.add("limit", slowlog_flags->limit, "list at most this many calls (0: all)");
  slowlog->flags.add("cluster", slowlog_flags->cluster, "ask all members of the cluster, not only the endpoints");
  slowlog->run = [&context, slowlog_flags](const Arguments& arguments) {
    return run_slowlog(context, *slowlog_flags, arguments);
  };
  root.children.push_back(std::move(slowlog));
}

}  // namespace kv::kvctl
