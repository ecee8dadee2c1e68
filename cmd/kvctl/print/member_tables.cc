#include "kvctl/print/member_tables.h"

#include <algorithm>

#include "kvctl/print/printer.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

Style style_of_member(std::string_view heading, std::string_view cell) {
  if (heading == "STATUS") return cell == "up" ? Style::kGood : cell == "down" ? Style::kBad : Style::kChanged;
  if (heading == "ROLE") return cell == "leader" ? Style::kGood : cell == "no leader" ? Style::kBad : Style::kNone;
  return Style::kNone;
}

const char* role(const MemberSample& member) {
  if (!member.status) return "";
  if (member.status->is_learner) return "learner";
  if (member.status->leader == 0) return "no leader";
  return member.status->leader == member.status->header.member_id ? "leader" : "follower";
}

std::string bytes_text(int64_t bytes) { return human_bytes(static_cast<uint64_t>(std::max<int64_t>(bytes, 0))); }

// Why members are down, and the alarms, with names in place of ids. Other errors as the member says them.
std::string notes_below(const ClusterSample& sample, const Terminal& terminal) {
  const Paint paint(terminal);
  std::string out;
  const auto note = [&](const std::string& who, const std::string& what) {
    out += paint(Style::kBad, printable(who)) + ": " + printable(what) + '\n';
  };
  for (const MemberSample& member : sample.members) {
    const std::string who = member.id == 0 ? member.endpoint : member_name(sample, member.id);
    if (!member.status) {
      note(who, member.error);
      continue;
    }
    for (const std::string& error : member.status->errors) {
      if (error.find("alarm:") == error.npos || !sample.alarms) note(who, error);
    }
  }
  if (sample.alarms) {
    for (const client::Alarm& alarm : *sample.alarms) {
      note(member_name(sample, alarm.member_id), "alarm " + alarm_name(alarm.type));
    }
  }
  return out.empty() ? out : '\n' + out;
}

}  // namespace

std::string member_table(const ClusterSample& sample, const Terminal& terminal) {
  Rows table{{"name", "status", "role", "ID", "client addrs", "peer addrs"}, {}};
  for (const client::Member& member : sample.known) {
    const auto answer = std::find_if(sample.members.begin(), sample.members.end(),
                                     [&](const MemberSample& m) { return m.id == member.id; });
    const bool up = answer != sample.members.end() && answer->status;
    const bool runs = up || (answer != sample.members.end() && answer->wants_login);
    table.rows.push_back({member.name,
                          runs                  ? "up"
                          : member.name.empty() ? "not started"
                                                : "down",
                          up                  ? role(*answer)
                          : member.is_learner ? "learner"
                                              : "",
                          hex(member.id), join(member.client_urls, ","), join(member.peer_urls, ",")});
  }
  return terminal_table(table, terminal, {.droppable = {"peer addrs"}, .style = style_of_member});
}

std::string endpoint_table(const ClusterSample& sample, const Terminal& terminal) {
  Rows table{{"endpoint", "name", "status", "role", "ID", "version", "db size", "in use", "revision", "term", "index",
              "applied"},
             {}};
  for (const MemberSample& member : sample.members) {
    const std::string name = member.id == 0 ? "" : member_name(sample, member.id);
    if (!member.status) {
      table.rows.push_back({member.endpoint, name, "down", "", "", "", "", "", "", "", "", ""});
      continue;
    }
    const client::MemberStatus& status = *member.status;
    table.rows.push_back({member.endpoint, name, "up", role(member), hex(status.header.member_id),
                          member.kvd_version.empty() ? status.version : member.kvd_version, bytes_text(status.db_size),
                          bytes_text(status.db_size_in_use), std::to_string(status.header.revision),
                          std::to_string(status.raft_term), std::to_string(status.raft_index),
                          std::to_string(status.raft_applied_index)});
  }
  return terminal_table(table, terminal,
                        {.droppable = {"in use", "index", "ID", "term", "db size", "applied", "version", "revision"},
                         .style = style_of_member}) +
         notes_below(sample, terminal);
}

}  // namespace kv::kvctl
