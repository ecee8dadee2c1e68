#include <arpa/inet.h>

#include <algorithm>
#include <cctype>
#include <chrono>
#include <memory>
#include <optional>
#include <ostream>
#include <utility>

#include "base/url.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/line/requests.h"
#include "kvctl/print/member_tables.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/text.h"

namespace kv::kvctl {
namespace {

// The one argument that is a member's id.
std::variant<uint64_t, Exit> member_id(const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("member ID is not provided", "`kvctl member list` shows the ids.");
  const auto id = go_parse_hex(arguments[0]);
  if (!id.ok()) return bad_args("bad member ID arg (" + id.error + "), expecting ID in Hex");
  return id.value;
}

// The URLs of --peer-urls, checked as etcd's client checks them before it sends a request.
std::variant<Arguments, Exit> peer_urls(const std::string& list) {
  if (list.empty()) return bad_args("member peer urls not provided", "Use --peer-urls=http://HOST:PORT.");
  Arguments urls;
  for (size_t from = 0; from <= list.size();) {
    const size_t comma = std::min(list.find(',', from), list.size());
    const std::string url(trimmed(std::string_view(list).substr(from, comma - from)));
    from = comma + 1;
    if (socket_path(url)) {
      urls.push_back(url);
      continue;
    }
    const size_t scheme = url.find("://");
    const std::string kind = scheme == std::string::npos ? "" : url.substr(0, scheme);
    if (kind != "http" && kind != "https") {
      return Exit{kExitError, "URL scheme must be http, https, unix, or unixs: " + url, ""};
    }
    const std::string host = url.substr(scheme + 3, url.find('/', scheme + 3) - scheme - 3);
    if (!parse_url(kind + "://" + host).ok()) {
      return Exit{kExitError, "URL address does not have the form \"host:port\": " + url, ""};
    }
    if (scheme + 3 + host.size() != url.size()) return Exit{kExitError, "URL must not contain a path: " + url, ""};
    urls.push_back(url);
  }
  return urls;
}

// Prints a command that starts the new member.
void tell_how_to_start(const Context& context, const std::string& name, const client::MemberAddResponse& added) {
  Arguments cluster;
  std::string scheme = "http";
  for (const client::Member& member : added.members) {
    const bool is_new = member.id == added.member.id;
    if (!member.client_urls.empty()) scheme = member.client_urls[0].substr(0, member.client_urls[0].find(':'));
    // Another one that has not started yet has no name, and is not needed here.
    if (!is_new && member.name.empty()) continue;
    for (const std::string& url : member.peer_urls) cluster.push_back((is_new ? name : member.name) + '=' + url);
  }
  const std::string peers = join(added.member.peer_urls, ",");
  auto own = parse_url(added.member.peer_urls.empty() ? "" : added.member.peer_urls[0]);
  if (!own.ok()) return;
  const bool secure = scheme == "https" || own->secure();
  --own->port;  // 2379 beside 2380
  const std::string clients = scheme + "://" + own->authority();
  // kvd serves clients on addresses, not on names.
  in6_addr address{};
  const bool named = own->host != "localhost" && ::inet_pton(AF_INET, own->host.c_str(), &address) != 1 &&
                     ::inet_pton(AF_INET6, own->host.c_str(), &address) != 1;
  const std::string served = named ? scheme + "://0.0.0.0:" + std::to_string(own->port) : clients;
  context.out << "\nStart it on its machine, with an empty data directory"
              << (secure ? " and the TLS flags of the other members:\n\n" : ":\n\n") << "  kvd --name "
              << for_shell(name) << " --data-dir " << for_shell(name + ".kvd")
              << " --initial-cluster-state existing \\\n    --initial-cluster " << for_shell(join(cluster, ","))
              << " \\\n    --listen-peer-urls " << peers << " --initial-advertise-peer-urls " << peers
              << " \\\n    --listen-client-urls " << served << " --advertise-client-urls " << clients << '\n';
}

Exit run_add(const Context& context, const std::string& url_list, bool learner, const Arguments& arguments) {
  if (arguments.empty()) return bad_args("member name not provided");
  if (arguments.size() > 1) {
    std::string error = "too many arguments";
    for (const std::string& argument : arguments) {
      std::string lower = argument.substr(0, 4);
      std::transform(lower.begin(), lower.end(), lower.begin(), [](unsigned char c) { return std::tolower(c); });
      if (lower == "http") error += ", did you mean --peer-urls=" + argument;
    }
    return bad_args(std::move(error));
  }
  auto urls = peer_urls(url_list);
  if (auto* exit = std::get_if<Exit>(&urls)) return std::move(*exit);
  auto tools = tools_for(context, Printed::kMemberChanges);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  const auto response = client->member_add(std::get<0>(urls), learner, context.call_options());
  if (!response.ok()) return failed(response.status());
  printer->member_add(*response);
  if (!printer->tells_environment()) return {};
  Arguments cluster;
  for (const auto& member : response->members) {
    for (const std::string& url : member.peer_urls)
      cluster.push_back((member.id == response->member.id ? arguments[0] : member.name) + '=' + url);
  }
  context.out << "\nETCD_NAME=" << go_quote(arguments[0]) << "\nETCD_INITIAL_CLUSTER=" << go_quote(join(cluster, ","))
              << "\nETCD_INITIAL_ADVERTISE_PEER_URLS=" << go_quote(url_list)
              << "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n";
  if (context.for_people()) tell_how_to_start(context, arguments[0], *response);
  return {};
}

// `change` sends the request; `done` is the simple format's text for success.
template <typename Change>
Exit run_change(const Context& context, uint64_t id, std::string_view done, Change change) {
  auto tools = tools_for(context, Printed::kMemberChanges);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  const auto response = change(*client);
  if (!response.ok()) return failed(response.status());
  printer->member_change(id, done, *response);
  return {};
}

constexpr auto kPromoteAgain = std::chrono::milliseconds(300);

Exit run_remove(const Context& context, const Arguments& arguments) {
  const auto id = member_id(arguments);
  if (const auto* exit = std::get_if<Exit>(&id)) return *exit;
  return run_change(context, std::get<0>(id), "removed from",
                    [&](Client& client) { return client.member_remove(std::get<0>(id), context.call_options()); });
}

Exit run_promote(const Context& context, bool waits, const Arguments& arguments) {
  const auto id = member_id(arguments);
  if (const auto* exit = std::get_if<Exit>(&id)) return *exit;
  std::optional<Signals> signals;  // otherwise Ctrl-C ends the command at once
  if (waits) signals.emplace();
  return run_change(context, std::get<0>(id), "promoted in", [&](Client& client) {
    bool told = false;
    for (;;) {
      auto done = client.member_promote(std::get<0>(id), context.call_options());
      const bool behind = !done.ok() && done.status().text().find("in sync with leader") != std::string::npos;
      if (!waits || !behind || signals->received()) return done;
      if (!std::exchange(told, true)) context.tell("Waiting until the learner has caught up. Ctrl-C ends this.");
      signals->wait(kPromoteAgain);
    }
  });
}

Exit run_update(const Context& context, const std::string& url_list, const Arguments& arguments) {
  const auto id = member_id(arguments);
  if (const auto* exit = std::get_if<Exit>(&id)) return *exit;
  auto urls = peer_urls(url_list);
  if (auto* exit = std::get_if<Exit>(&urls)) return std::move(*exit);
  return run_change(context, std::get<0>(id), "updated in", [&](Client& client) {
    return client.member_update(std::get<0>(id), std::get<0>(urls), context.call_options());
  });
}

// On a terminal: who is up, and who leads.
Exit show_members(const Context& context) {
  const auto sampler = Sampler::create(context, {.metrics = false});
  if (const auto* exit = std::get_if<Exit>(&sampler)) return *exit;
  const ClusterSample sample = std::get<0>(sampler)->take();
  if (sample.known.empty()) {
    return {kExitError, "no member answers: " + (sample.members.empty() ? "" : sample.members[0].error),
            "See what each says: kvctl doctor"};
  }
  context.out << member_table(sample, context.out_terminal);
  return {};
}

Exit run_list(const Context& context, const std::string& consistency) {
  const auto serializable = is_serializable(consistency);
  if (const auto* exit = std::get_if<Exit>(&serializable)) return *exit;
  if (context.for_people()) return show_members(context);
  auto printer = context.printer_for(Printed::kMembers);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  auto client = context.client();
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  const auto response =
      std::get<0>(client)->member_list({.serializable = std::get<bool>(serializable)}, context.call_options());
  if (!response.ok()) return failed(response.status());
  std::get<0>(printer)->members(*response);
  return {};
}

}  // namespace

void add_member_commands(Command& root, Context& context) {
  auto member = std::make_unique<Command>();
  member->name = "member";
  member->arguments = "<command>";
  member->summary = "Lists and changes the members of the cluster";
  member->examples =
      "  kvctl member list\n"
      "  kvctl member add m4 --peer-urls http://10.0.0.4:2380 --learner";
  member->group = kClusterGroup;

  auto add = std::make_unique<Command>();
  add->name = "add";
  add->arguments = "<memberName> [options]";
  add->summary = "Adds a member into the cluster";
  add->description =
      "Adds a member into the cluster.\n\n"
      "The simple format also prints the variables with which to start the new member.";
  add->examples =
      "  kvctl member add m4 --peer-urls http://10.0.0.4:2380\n"
      "  kvctl member add m4 --peer-urls http://10.0.0.4:2380 --learner";
  auto urls = std::make_shared<std::string>();
  auto learner = std::make_shared<bool>(false);
  add->flags.add("peer-urls", *urls, "comma separated peer URLs for the new member.");
  add->flags.add("learner", *learner, "indicates if the new member is raft learner");
  add->run = [&context, urls, learner](const Arguments& arguments) {
    return run_add(context, *urls, *learner, arguments);
  };
  member->children.push_back(std::move(add));

  auto remove = std::make_unique<Command>();
  remove->name = "remove";
  remove->arguments = "<memberID>";
  remove->summary = "Removes a member from the cluster";
  remove->examples = "  kvctl member remove 8211f1d0f64f3269";
  remove->run = [&context](const Arguments& arguments) { return run_remove(context, arguments); };
  member->children.push_back(std::move(remove));

  auto update = std::make_unique<Command>();
  update->name = "update";
  update->arguments = "<memberID> [options]";
  update->summary = "Updates a member in the cluster";
  update->examples = "  kvctl member update 8211f1d0f64f3269 --peer-urls http://10.0.0.14:2380";
  auto new_urls = std::make_shared<std::string>();
  update->flags.add("peer-urls", *new_urls, "comma separated peer URLs for the updated member.");
  update->run = [&context, new_urls](const Arguments& arguments) { return run_update(context, *new_urls, arguments); };
  member->children.push_back(std::move(update));

  auto list = std::make_unique<Command>();
  list->name = "list";
  list->summary = "Lists all members in the cluster";
  list->description =
      "Lists all members in the cluster.\n\n"
      "The columns of the simple format are ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.";
  list->examples =
      "  kvctl member list\n"
      "  kvctl member list --consistency s          the asked member's own list, which needs no leader";
  auto consistency = std::make_shared<std::string>("l");
  list->flags.add("consistency", *consistency, "Linearizable(l) or Serializable(s)");
  list->run = [&context, consistency](const std::vector<std::string>&) { return run_list(context, *consistency); };
  member->children.push_back(std::move(list));

  auto promote = std::make_unique<Command>();
  promote->name = "promote";
  promote->arguments = "<memberID>";
  promote->summary = "Promotes a non-voting member in the cluster";
  promote->description = "Promotes a non-voting learner member to a voting one in the cluster.";
  promote->examples =
      "  kvctl member promote 8211f1d0f64f3269\n"
      "  kvctl member promote --wait 8211f1d0f64f3269";
  const auto waits = std::make_shared<bool>(false);
  promote->flags.add("wait", *waits, "wait until the member has caught up with the leader");
  promote->run = [&context, waits](const Arguments& arguments) { return run_promote(context, *waits, arguments); };
  member->children.push_back(std::move(promote));

  root.children.push_back(std::move(member));
}

}  // namespace kv::kvctl
