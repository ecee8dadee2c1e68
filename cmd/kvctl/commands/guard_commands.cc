// Alarms, downgrades, and moving the leader.
#include <charconv>
#include <memory>
#include <ostream>
#include <utility>

#include "kvctl/cluster/findings.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

// ---- alarm ----

// The cause of an alarm, and what ends it.
std::string alarm_note(const ClusterSample& sample, const client::Alarm& alarm, bool disarmed) {
  if (alarm.type != client::AlarmType::kNoSpace) return disarmed ? "cleared" : "see kvctl doctor";
  switch (shortage_of(sample, alarm.member_id)) {
    case Shortage::kDisk: return disarmed ? "disk: returns until space is freed" : "disk: ends when space is freed";
    case Shortage::kQuota: return disarmed ? "quota: returns if a write does not fit" : "quota: see kvctl doctor";
    case Shortage::kDiskOrEarlierQuota:
    case Shortage::kUnknown: break;
  }
  return disarmed ? "cleared; returns if the disk is nearly full" : "disk or quota: see kvctl doctor";
}

// On a terminal: with names and causes.
Exit show_alarms(const Context& context, const std::vector<client::Alarm>& alarms, bool disarmed) {
  const auto sampler = Sampler::create(context, {});
  if (const auto* exit = std::get_if<Exit>(&sampler)) return *exit;
  const ClusterSample sample = std::get<0>(sampler)->take();
  Rows table{{"member", "ID", "alarm", "note"}, {}};
  for (const client::Alarm& alarm : alarms) {
    table.rows.push_back({member_name(sample, alarm.member_id), hex(alarm.member_id), alarm_name(alarm.type),
                          alarm_note(sample, alarm, disarmed)});
  }
  const auto style = [](std::string_view heading, std::string_view) {
    return heading == "ALARM" ? Style::kBad : Style::kNone;
  };
  context.out << terminal_table(table, context.out_terminal, {.droppable = {"ID"}, .style = style});
  return {};
}

Exit run_alarm(const Context& context, bool disarm, const Arguments& arguments) {
  if (!arguments.empty()) {
    return bad_args(std::string("alarm ") + (disarm ? "disarm" : "list") + " command accepts no arguments");
  }
  auto tools = tools_for(context, Printed::kAlarms);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  const auto response =
      disarm ? client->alarm_disarm({}, context.call_options()) : client->alarm_list(context.call_options());
  if (!response.ok()) return failed(response.status());
  // The user must not be asked for the password twice.
  if (context.for_people() && !response->alarms.empty() && !context.globals.asks_for_password()) {
    return show_alarms(context, response->alarms, disarm);
  }
  printer->alarms(*response);
  return {};
}

// ---- downgrade ----

Exit run_downgrade(const Context& context, client::DowngradeAction action, const Arguments& arguments) {
  using client::DowngradeAction;
  std::string version;
  if (action != DowngradeAction::kCancel) {
    if (arguments.empty()) return bad_args("TARGET_VERSION not provided");
    if (arguments.size() > 1) return bad_args("too many arguments");
    version = arguments[0];
    if (version.empty()) return bad_args("target version not provided");
  }
  auto tools = tools_for(context, Printed::kOperations);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  const auto response = client->downgrade(action, version, context.call_options());
  if (!response.ok()) return failed(response.status());
  printer->downgrade(action == DowngradeAction::kValidate ? "validate"
                     : action == DowngradeAction::kEnable ? "enable"
                                                          : "cancel",
                     *response);
  if (context.for_people() && action != DowngradeAction::kCancel) {
    context.err << "On kvd, a downgrade only changes the etcd version that the cluster reports.\n"
                   "To go back to an earlier kvd, replace the program on one member after the other.\n"
                   "To go back to etcd, see kvctl migrate --to-etcd.\n";
  }
  return {};
}

// ---- move-leader ----

// strconv.ParseUint(text, 16, 64).
std::variant<uint64_t, Exit> parse_member(const std::string& text) {
  uint64_t id = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), id, 16);
  if (error == std::errc::result_out_of_range && end == text.data() + text.size()) {
    return bad_args("strconv.ParseUint: parsing " + go_quote(text) + ": value out of range");
  }
  if (error != std::errc() || end != text.data() + text.size()) {
    return bad_args("strconv.ParseUint: parsing " + go_quote(text) + ": invalid syntax",
                    "Use the member's name or id, as `kvctl member list` shows it.");
  }
  return id;
}

// A name such as "db1" is a hexadecimal number too. It counts as an id if a member has that id.
std::variant<uint64_t, Exit> member_called(const Context& context, Client& client, const std::string& text) {
  auto id = parse_member(text);
  const auto list = client.member_list({.serializable = true}, context.call_options());
  if (!list.ok()) return std::holds_alternative<Exit>(id) ? failed(list.status()) : id;
  std::vector<uint64_t> named;
  for (const client::Member& member : list->members) {
    if (std::holds_alternative<uint64_t>(id) && member.id == std::get<uint64_t>(id)) return id;
    if (!text.empty() && member.name == text) named.push_back(member.id);
  }
  if (named.size() > 1)
    return bad_args("several members have the name " + go_quote(text), "Use the id, as `kvctl member list` shows it.");
  if (named.empty()) return id;
  return named[0];
}

Exit run_move_leader(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("move-leader command needs 1 argument");
  auto printer = context.printer_for(Printed::kOperations);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  // Only the leader can do it, so we ask the endpoint that says it is the leader.
  for (const std::string& endpoint : context.globals.endpoints) {
    auto made = context.client_for({endpoint});
    if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
    Client& client = *std::get<0>(made);
    const auto status = client.status(endpoint, context.call_options());
    if (!status.ok()) return failed(status.status());
    if (status->leader != status->header.member_id) continue;
    const auto target = member_called(context, client, arguments[0]);
    if (const auto* exit = std::get_if<Exit>(&target)) return *exit;
    const auto moved = client.move_leader(std::get<uint64_t>(target), context.call_options());
    if (!moved.ok()) return failed(moved.status());
    std::get<0>(printer)->moved_leader(status->leader, std::get<uint64_t>(target), *moved);
    return {};
  }
  return bad_args(
      "no leader endpoint given at [" + join(context.globals.endpoints, " ") + "]",
      "Add the leader's endpoint to --endpoints; `kvctl endpoint status --cluster` shows which member leads.");
}

}  // namespace

void add_guard_commands(Command& root, Context& context) {
  auto alarm = make_command("alarm", "<command>", "Lists and clears alarms",
                            "  kvctl alarm list\n"
                            "  kvctl alarm disarm",
                            {});
  alarm->group = kMaintenanceGroup;
  alarm->description =
      "A NOSPACE alarm names a member that has reached its quota, or whose disk is nearly full. The cluster refuses\n"
      "writes, unless only a disk is short and the other members are a majority. A CORRUPT alarm names a member\n"
      "whose state differs from the others'. An alarm stays until it is disarmed; that of a disk returns until\n"
      "space is freed, and then ends by itself.";
  alarm->children.push_back(
      make_command("list", "", "Lists all alarms", "  kvctl alarm list",
                   [&context](const Arguments& arguments) { return run_alarm(context, false, arguments); }));
  alarm->children.push_back(
      make_command("disarm", "", "Clears all alarms", "  kvctl alarm disarm",
                   [&context](const Arguments& arguments) { return run_alarm(context, true, arguments); }));
  root.children.push_back(std::move(alarm));

  using client::DowngradeAction;
  auto downgrade = make_command("downgrade", "<command>", "Lowers the etcd version that the cluster reports",
                                "  kvctl downgrade validate 3.5\n"
                                "  kvctl downgrade enable 3.5",
                                {});
  downgrade->group = kMaintenanceGroup;
  const auto add = [&](std::string name, std::string arguments, std::string summary, std::string examples,
                       DowngradeAction action) {
    downgrade->children.push_back(
        make_command(std::move(name), std::move(arguments), std::move(summary), std::move(examples),
                     [&context, action](const Arguments& words) { return run_downgrade(context, action, words); }));
  };
  add("validate", "<TARGET_VERSION>", "Checks whether a downgrade to a version is possible",
      "  kvctl downgrade validate 3.5", DowngradeAction::kValidate);
  add("enable", "<TARGET_VERSION>", "Starts a downgrade", "  kvctl downgrade enable 3.5", DowngradeAction::kEnable);
  add("cancel", "", "Cancels the current downgrade", "  kvctl downgrade cancel", DowngradeAction::kCancel);
  root.children.push_back(std::move(downgrade));

  auto move =
      make_command("move-leader", "<member name or id>", "Transfers leadership to another member",
                   "  kvctl --endpoints 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379 move-leader m2\n"
                   "  kvctl --endpoints 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379 move-leader c89feb932daef420",
                   [&context](const Arguments& arguments) { return run_move_leader(context, arguments); });
  move->group = kClusterGroup;
  root.children.push_back(std::move(move));
}

}  // namespace kv::kvctl
