#include "kvctl/print/top_report.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <initializer_list>
#include <limits>
#include <map>
#include <sstream>
#include <utility>

#include "kvctl/print/printer.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_object.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

// The newer name first, then etcd's older one.
constexpr std::initializer_list<const char*> kPuts = {"etcd_mvcc_put_total", "etcd_debugging_mvcc_put_total"};
constexpr std::initializer_list<const char*> kReads = {"etcd_mvcc_range_total", "etcd_debugging_mvcc_range_total"};
constexpr std::initializer_list<const char*> kTxns = {"etcd_mvcc_txn_total", "etcd_debugging_mvcc_txn_total"};
constexpr std::initializer_list<const char*> kEvents = {"etcd_debugging_mvcc_events_total"};
constexpr std::initializer_list<const char*> kWatches = {"etcd_debugging_mvcc_watcher_total"};
constexpr std::initializer_list<const char*> kClients = {"kvd_client_connections"};
constexpr std::initializer_list<const char*> kLeases = {"kvd_leases"};

std::optional<double> value_of(const MemberSample& sample, std::initializer_list<const char*> names) {
  for (const char* name : names) {
    const auto found = sample.metrics.find(name);
    if (found != sample.metrics.end()) return found->second;
  }
  return std::nullopt;
}

std::string per_s(std::optional<double> rate) {
  if (!rate) return "-";
  char text[32];
  std::snprintf(text, sizeof text, *rate < 9.95 && *rate > 0 ? "%.1f" : "%.0f", *rate);
  return text;
}

std::string whole(std::optional<double> value) { return value ? std::to_string(std::llround(*value)) : "-"; }

const MemberSample* sample_of(const ClusterSample* cluster, const std::string& endpoint) {
  if (cluster == nullptr) return nullptr;
  for (const MemberSample& sample : cluster->members) {
    if (sample.endpoint == endpoint) return &sample;
  }
  return nullptr;
}

// A list below the members: a table, or the reason why it is missing.
template <typename Item, typename Cells>
std::string list_text(const Result<std::vector<Item>>& items, const std::string& what, Rows table, Cells cells,
                      const Terminal& terminal, const TableLook& look = {}) {
  if (!items.ok()) return "\ncan't list the " + what + ": " + printable(items.status().text()) + '\n';
  if (items->empty()) return "\nno " + what + '\n';
  for (const Item& item : *items) table.rows.push_back(cells(item));
  return '\n' + terminal_table(table, terminal, look);
}

std::string clients_text(const Result<std::vector<BusyClient>>& clients, const Terminal& terminal) {
  const auto cells = [](const BusyClient& c) -> std::vector<std::string> {
    return {c.address, c.author, per_s(c.calls_per_s), c.mostly};
  };
  return list_text(clients, "clients that call", {{"busiest clients", "who", "calls/s", "mostly"}, {}}, cells,
                   terminal);
}

std::string leases_text(const Result<std::vector<ListedLease>>& leases, const Terminal& terminal) {
  const auto cells = [](const ListedLease& lease) -> std::vector<std::string> {
    return {hex(static_cast<uint64_t>(lease.id)), go_duration(lease.left), go_duration(lease.ttl),
            lease.keys ? std::to_string(*lease.keys) : "-", lease.first_key};
  };
  return list_text(leases, "leases", {{"lease", "left", "ttl", "keys", "first key"}, {}}, cells, terminal);
}

std::string watchers_text(const ClusterSample& now, const Terminal& terminal) {
  const auto cells = [](const ListedWatcher& listed) -> std::vector<std::string> {
    const client::ServedWatch& w = listed.watch;
    return {range_text(w.key, w.range_end),
            w.address,
            w.author,
            listed.member,
            std::to_string(w.start_revision),
            std::to_string(w.revision),
            std::to_string(w.behind),
            human_bytes(static_cast<uint64_t>(w.queued_bytes))};
  };
  const Rows table{{"watched keys", "client", "who", "member", "start", "revision", "behind", "queued"}, {}};
  std::string text =
      list_text(*now.watchers, "watchers", table, cells, terminal, {.droppable = {"start", "revision", "member"}});
  if (now.unlisted_watchers > 0) text += "... and " + std::to_string(now.unlisted_watchers) + " more\n";
  return text;
}

std::string role_of(const client::MemberStatus& status) {
  if (status.is_learner) return "learner";
  if (status.leader == 0) return "no leader";
  return status.leader == status.header.member_id ? "leader" : "follower";
}

// A summary of what the members report.
struct Summary {
  uint64_t cluster_id = 0, leader = 0, term = 0, index = 0;
  int64_t revision = 0;
  std::optional<double> revisions_per_s{};
};
Summary summary_of(const ClusterSample* before, const ClusterSample& now) {
  Summary summary;
  for (const MemberSample& sample : now.members) {
    if (!sample.status) continue;
    const client::MemberStatus& status = *sample.status;
    summary.cluster_id = status.header.cluster_id;
    if (status.leader != 0 && status.raft_term >= summary.term) summary.leader = status.leader;
    summary.term = std::max(summary.term, status.raft_term);
    summary.index = std::max(summary.index, status.raft_index);
    if (status.header.revision < summary.revision) continue;
    summary.revision = status.header.revision;
    const MemberSample* old = sample_of(before, sample.endpoint);
    if (old == nullptr || !old->status || status.header.revision < old->status->header.revision) continue;
    summary.revisions_per_s = static_cast<double>(status.header.revision - old->status->header.revision) /
                              std::chrono::duration<double>(sample.taken - old->taken).count();
  }
  return summary;
}

// By what a member is sorted; those that say nothing come last.
double rank_of(const ClusterSample* before, const MemberSample& sample, TopOrder order) {
  if (!sample.status) return -std::numeric_limits<double>::infinity();
  const MemberSample* old = sample_of(before, sample.endpoint);
  switch (order) {
    case TopOrder::kName: return 0;
    case TopOrder::kPuts: return rate_of(old, sample, kPuts).value_or(-1);
    case TopOrder::kReads: return rate_of(old, sample, kReads).value_or(-1);
    case TopOrder::kLag: return -static_cast<double>(sample.status->raft_applied_index);
    case TopOrder::kSize: return static_cast<double>(sample.status->db_size);
  }
  return 0;
}

std::vector<const MemberSample*> in_order(const ClusterSample* before, const ClusterSample& now, TopOrder order) {
  std::vector<const MemberSample*> members;
  for (const MemberSample& sample : now.members) members.push_back(&sample);
  if (order == TopOrder::kName) return members;
  std::stable_sort(members.begin(), members.end(), [&](const MemberSample* a, const MemberSample* b) {
    return rank_of(before, *a, order) > rank_of(before, *b, order);
  });
  return members;
}

// ---- JSON. Unlike etcdctl's, it has zeros and empty lists too; only what is not known is left out.

std::string shown_json(std::string_view text) { return json_string(printable(text)); }

void add_known(JsonObject& object, std::string_view name, std::optional<double> value) {
  if (!value) return;
  char text[48];
  std::snprintf(text, sizeof text, "%.*f", *value == std::floor(*value) ? 0 : 3, *value);
  object.raw(name, text);
}

template <typename Item, typename ToJson>
void add_list(JsonObject& object, const std::string& name, const std::optional<Result<std::vector<Item>>>& items,
              ToJson to_json) {
  if (!items) return;
  if (!items->ok()) return object.raw(name + "_error", shown_json(items->status().text()));
  object.raw(name, JsonObject::array(**items, to_json));
}

std::string top_alarm_json(const client::Alarm& alarm) {
  JsonObject o;
  o.raw("member", shown_json(hex(alarm.member_id)));
  o.raw("alarm", shown_json(alarm_name(alarm.type)));
  return o.done();
}

std::string top_prefix_json(const BusyPrefix& prefix) {
  JsonObject o;
  o.raw("prefix", shown_json(prefix.name));
  add_known(o, "writes_per_s", prefix.writes_per_s);
  return o.done();
}

std::string top_client_json(const BusyClient& client) {
  JsonObject o;
  o.raw("address", shown_json(client.address));
  o.raw("who", shown_json(client.author));
  o.raw("mostly", shown_json(client.mostly));
  add_known(o, "calls_per_s", client.calls_per_s);
  return o.done();
}

std::string top_lease_json(const ListedLease& lease) {
  JsonObject o;
  o.raw("id", shown_json(hex(static_cast<uint64_t>(lease.id))));
  o.raw("left_s", std::to_string(lease.left.count()));
  o.raw("ttl_s", std::to_string(lease.ttl.count()));
  if (lease.keys) {
    o.raw("keys", std::to_string(*lease.keys));
    o.raw("first_key", shown_json(lease.first_key));
  }
  return o.done();
}

std::string top_watcher_json(const ListedWatcher& listed) {
  const client::ServedWatch& watch = listed.watch;
  JsonObject o;
  o.raw("key", shown_json(watch.key));
  o.raw("range_end", shown_json(watch.range_end));
  o.raw("address", shown_json(watch.address));
  o.raw("who", shown_json(watch.author));
  o.raw("member", shown_json(listed.member));
  o.raw("watch_id", std::to_string(watch.watch_id));
  o.raw("start_revision", std::to_string(watch.start_revision));
  o.raw("revision", std::to_string(watch.revision));
  o.raw("behind", std::to_string(watch.behind));
  o.raw("queued_bytes", std::to_string(watch.queued_bytes));
  return o.done();
}

std::string top_member_json(const ClusterSample& now, const Summary& summary, const MemberSample* old,
                            const MemberSample& sample) {
  JsonObject o;
  o.raw("endpoint", shown_json(sample.endpoint));
  if (!sample.status) {
    o.raw("error", shown_json(sample.error));
    return o.done();
  }
  const client::MemberStatus& status = *sample.status;
  o.raw("id", shown_json(hex(status.header.member_id)));
  o.raw("name", shown_json(member_name(now, status.header.member_id)));
  o.raw("role", shown_json(role_of(status)));
  o.raw("term", std::to_string(status.raft_term));
  o.raw("index", std::to_string(status.raft_index));
  o.raw("applied", std::to_string(status.raft_applied_index));
  o.raw("lag", std::to_string(summary.index - std::min(summary.index, status.raft_applied_index)));
  o.raw("db_size", std::to_string(status.db_size));
  o.raw("db_size_in_use", std::to_string(status.db_size_in_use));
  add_known(o, "puts_per_s", rate_of(old, sample, kPuts));
  add_known(o, "reads_per_s", rate_of(old, sample, kReads));
  add_known(o, "txns_per_s", rate_of(old, sample, kTxns));
  add_known(o, "events_per_s", rate_of(old, sample, kEvents));
  add_known(o, "watches", value_of(sample, kWatches));
  add_known(o, "clients", value_of(sample, kClients));
  add_known(o, "leases", value_of(sample, kLeases));
  if (!sample.metrics_error.empty()) o.raw("metrics_error", shown_json(sample.metrics_error));
  o.list("errors", status.errors, shown_json);
  return o.done();
}

}  // namespace

std::string range_text(const std::string& key, const std::string& range_end) {
  if (range_end.empty()) return key;
  if (range_end == client::unbounded()) return key == client::unbounded() ? "all keys" : key + " and all after it";
  return range_end == client::prefix_end(key) ? key + "*" : key + " to " + range_end;
}

std::string member_name(const ClusterSample& sample, uint64_t id) {
  for (const client::Member& member : sample.known) {
    if (member.id == id && !member.name.empty()) return member.name;
  }
  return hex(id);
}

std::optional<double> rate_of(const MemberSample* before, const MemberSample& now,
                              std::initializer_list<const char*> names) {
  if (before == nullptr) return std::nullopt;
  const auto old = value_of(*before, names), value = value_of(now, names);
  const double seconds = std::chrono::duration<double>(now.taken - before->taken).count();
  if (!old || !value || *value < *old || seconds <= 0) return std::nullopt;
  return (*value - *old) / seconds;
}

TopOrder next_order(TopOrder order) {
  return order == TopOrder::kSize ? TopOrder::kName : static_cast<TopOrder>(static_cast<int>(order) + 1);
}

const char* order_name(TopOrder order) {
  switch (order) {
    case TopOrder::kName: return "name";
    case TopOrder::kPuts: return "puts";
    case TopOrder::kReads: return "reads";
    case TopOrder::kLag: return "lag";
    case TopOrder::kSize: return "size";
  }
  return "";
}

std::string top_text(const ClusterSample* before, const ClusterSample& now, const Terminal& terminal, TopOrder order) {
  const Paint paint(terminal);
  const Summary summary = summary_of(before, now);
  std::ostringstream out;
  out << now.time << "  " << now.members.size() << (now.members.size() == 1 ? " endpoint, " : " endpoints, ");
  if (summary.leader == 0) {
    out << paint(Style::kBad, "no leader");
  } else {
    out << "leader " << printable(member_name(now, summary.leader)) << " in term " << summary.term;
  }
  out << '\n' << "revision " << summary.revision;
  if (summary.revisions_per_s) out << ", " << per_s(summary.revisions_per_s) << " per second";
  out << ", ";
  double leases = 0;
  for (const MemberSample& member : now.members) leases = std::max(leases, value_of(member, kLeases).value_or(0));
  if (leases > 0) out << whole(leases) << (leases == 1 ? " lease, " : " leases, ");
  if (!now.alarms) {
    out << "alarms unknown";
  } else if (now.alarms->empty()) {
    out << paint(Style::kGood, "no alarms");
  } else {
    const char* comma = "";
    for (const client::Alarm& alarm : *now.alarms) {
      out << std::exchange(comma, ", ")
          << paint(Style::kBad, alarm_name(alarm.type) + " at " + printable(member_name(now, alarm.member_id)));
    }
  }
  out << "\n\n";

  Rows table{{"member", "role", "term", "applied", "lag", "puts/s", "reads/s", "txns/s", "events/s", "watches",
              "clients", "db size", "in use"},
             {}};
  std::vector<std::pair<std::string, std::string>> notes;  // endpoint, text
  for (const MemberSample* const member : in_order(before, now, order)) {
    const MemberSample& sample = *member;
    if (!sample.status) {
      const std::string name = sample.id == 0 ? sample.endpoint : member_name(now, sample.id);
      table.rows.push_back({name,
                            sample.endpoint.empty() ? "not started"
                            : sample.wants_login    ? "no login"
                                                    : "unreachable",
                            "", "", "", "", "", "", "", "", "", "", ""});
      notes.emplace_back(sample.endpoint.empty() ? name : sample.endpoint, sample.error);
      continue;
    }
    const client::MemberStatus& status = *sample.status;
    const MemberSample* old = sample_of(before, sample.endpoint);
    const bool named = std::any_of(now.known.begin(), now.known.end(), [&](const client::Member& m) {
      return m.id == status.header.member_id && !m.name.empty();
    });
    table.rows.push_back({named ? member_name(now, status.header.member_id) : sample.endpoint, role_of(status),
                          std::to_string(status.raft_term), std::to_string(status.raft_applied_index),
                          std::to_string(summary.index - std::min(summary.index, status.raft_applied_index)),
                          per_s(rate_of(old, sample, kPuts)), per_s(rate_of(old, sample, kReads)),
                          per_s(rate_of(old, sample, kTxns)), per_s(rate_of(old, sample, kEvents)),
                          whole(value_of(sample, kWatches)), whole(value_of(sample, kClients)),
                          human_bytes(static_cast<uint64_t>(std::max<int64_t>(status.db_size, 0))),
                          human_bytes(static_cast<uint64_t>(std::max<int64_t>(status.db_size_in_use, 0)))});
    for (const std::string& error : status.errors) notes.emplace_back(sample.endpoint, error);
    if (!sample.metrics_error.empty()) {
      notes.emplace_back(sample.endpoint, "no rates: can't read its /metrics: " + sample.metrics_error);
    }
  }
  Terminal wide = terminal;
  if (!wide.is_terminal) wide.columns = SIZE_MAX;
  out << terminal_table(table, wide,
                        {.droppable = {"in use", "txns/s", "applied", "events/s", "term", "clients", "watches"},
                         .style = [](std::string_view heading, std::string_view cell) {
                           if (heading != "ROLE") return Style::kNone;
                           return cell == "leader"                               ? Style::kGood
                                  : cell == "unreachable" || cell == "no leader" ? Style::kBad
                                                                                 : Style::kNone;
                         }});
  if (!notes.empty()) out << '\n';
  for (const auto& [endpoint, text] : notes) out << printable(endpoint) << ": " << printable(text) << '\n';
  if (!now.busy.empty()) {
    Rows busy{{"busiest prefixes", "writes/s"}, {}};
    for (const BusyPrefix& prefix : now.busy) busy.rows.push_back({prefix.name, per_s(prefix.writes_per_s)});
    out << '\n' << terminal_table(busy, wide);
  }
  if (now.clients) out << clients_text(*now.clients, wide);
  if (now.leases) out << leases_text(*now.leases, wide);
  if (now.watchers) out << watchers_text(now, wide);
  return out.str();
}

std::string top_json(const ClusterSample* before, const ClusterSample& now) {
  const Summary summary = summary_of(before, now);
  JsonObject o;
  o.raw("time", shown_json(now.time));
  o.raw("cluster_id", shown_json(hex(summary.cluster_id)));
  o.raw("leader", shown_json(hex(summary.leader)));
  o.raw("term", std::to_string(summary.term));
  o.raw("revision", std::to_string(summary.revision));
  add_known(o, "revisions_per_s", summary.revisions_per_s);
  if (now.alarms) o.raw("alarms", JsonObject::array(*now.alarms, top_alarm_json));
  o.list("busiest_prefixes", now.busy, top_prefix_json);
  add_list(o, "busiest_clients", now.clients, top_client_json);
  add_list(o, "leases", now.leases, top_lease_json);
  add_list(o, "watchers", now.watchers, top_watcher_json);
  o.number("unlisted_watchers", now.unlisted_watchers);
  o.raw("members", JsonObject::array(now.members, [&](const MemberSample& sample) {
          return top_member_json(now, summary, sample_of(before, sample.endpoint), sample);
        }));
  return o.done() + '\n';
}

}  // namespace kv::kvctl
