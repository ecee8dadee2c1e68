#include "kvd/settings/empty_values.h"

#include <CLI/CLI.hpp>
#include <map>

#include "kvd/settings/lists.h"

namespace kvd {

void judge_empty_values(const CLI::App& app, const std::set<std::string>& emptied, Flags* flags, Parsed* parsed,
                        Problems* problems) {
  const auto is_set = [&app](const std::string& flag) { return app.get_option(flag)->count() > 0; };
  const bool names_members = is_set("--initial-cluster") || is_set("--discovery") || is_set("--discovery-srv") ||
                             is_set("--discovery-endpoints");
  const std::map<std::string, std::string*> allow_lists = {
      {"--cors", &flags->cors},
      {"--host-whitelist", &flags->host_whitelist},
      {"--cipher-suites", &flags->tls.cipher_suites},
      {"--client-cert-allowed-cn", &flags->client_tls.allowed_cn},
      {"--client-cert-allowed-hostname", &flags->client_tls.allowed_hostname},
      {"--peer-cert-allowed-cn", &flags->peer_tls.allowed_cn},
      {"--peer-cert-allowed-hostname", &flags->peer_tls.allowed_hostname}};
  for (const std::string& flag : emptied) {
    const CLI::Option* const option = app.get_option_no_throw(flag);
    if (option == nullptr) continue;
    problems->check(option->get_items_expected_max() > 0, flag + ": the value is empty; give true or false");
    if (option->count() > 0) continue;
    const bool should_name_members = flag == "--initial-cluster" || flag == "--discovery-endpoints" ||
                                     (flag == "--discovery-srv" && is_set("--discovery-srv-name"));
    if (flag == "--initial-cluster-state" || (should_name_members && !names_members))
      parsed->config.empty_cluster_flag = flag;
    if (allow_lists.contains(flag)) *allow_lists.at(flag) = kListOfNothing;
    if (flag == "--auth-token") flags->auth_token.clear();
  }
  if (flags->auth_token.empty()) parsed->warnings.emplace_back("--auth-token is empty: no password logs in");
  if (lists_nothing(flags->host_whitelist))
    parsed->warnings.emplace_back("--host-whitelist is empty: all plain HTTP requests are refused; * allows all");
}

}  // namespace kvd
