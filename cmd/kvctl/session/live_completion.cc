#include "kvctl/session/live_completion.h"

#include <algorithm>
#include <utility>

#include "base/utf8.h"
#include "kvctl/session/contexts.h"
#include "kvctl/session/key_folder.h"

namespace kv::kvctl {
namespace {

constexpr size_t kCandidatesMax = 500, kFurtherCandidates = 10;
constexpr auto kTabTimeout = std::chrono::milliseconds(500);

// A key that begins with a dash would be taken for a flag, such as --endpoints.
bool can_be_typed(const std::string& key) {
  const auto is_c1_control = [](unsigned char lead, unsigned char next) { return lead == 0xc2 && next < 0xa0; };
  return !key.empty() && key[0] != '-' && is_utf8(key) && std::ranges::adjacent_find(key, is_c1_control) == key.end() &&
         std::none_of(key.begin(), key.end(), [](unsigned char c) { return c < 0x20 || c == 0x7f; });
}

std::vector<Candidate> context_candidates(const VariableReader& variable, const std::string& begun) {
  const std::string path = contexts_path(variable);
  if (path.empty()) return {};
  const auto contexts = read_contexts(path);
  std::vector<Candidate> candidates;
  if (!contexts.ok()) return candidates;
  for (const NamedContext& context : contexts->all) {
    if (context.name.starts_with(begun)) candidates.push_back({context.name, context.where()});
  }
  return candidates;
}

// Of candidates that are sorted.
std::string common_beginning(const std::vector<Candidate>& candidates) {
  const std::string& first = candidates.front().word;
  return {first.begin(), std::ranges::mismatch(first, candidates.back().word).in1};
}

}  // namespace

std::vector<Candidate> key_candidates(Client& client, const std::string& begun, const client::CallOptions& call) {
  const auto deadline = std::chrono::steady_clock::now() + call.timeout;
  std::vector<Candidate> candidates;
  for (FolderQuery query{.begun = begun, .limit = kCandidatesMax};;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    const auto folder = read_folder(client, query, {.timeout = left});
    if (!folder.ok()) return {};
    const size_t before = candidates.size();
    for (const FolderEntry& entry : folder->entries) {
      if (can_be_typed(entry.name)) candidates.push_back({entry.name});
    }
    if (folder->complete || candidates.size() == before) return candidates;
    // A shell inserts what all candidates begin with. So some keys that begin otherwise must be among them.
    const std::string common = common_beginning(candidates);
    if (common == begun) return candidates;
    query.within = {{client::prefix_end(common), client::unbounded()}};
    query.limit = kFurtherCandidates;
  }
}

std::vector<Candidate> complete_live(Command& root, Context& context, const VariableReader& variable,
                                     const std::vector<std::string>& words) {
  const Asked asked = asked_for(root, words);
  if (asked == Asked::kNothing) return {};
  const std::string begun = words.empty() ? "" : words.back();
  if (asked == Asked::kContext) return context_candidates(variable, begun);

  // The words before may name endpoints and certificates. An error in them is for the command itself to report.
  (void)read_command_line(root, {words.begin(), words.end() - (words.empty() ? 0 : 1)});
  Globals& globals = context.globals;
  if (std::holds_alternative<Exit>(globals.read_environment(root.flags, variable))) return {};
  if (std::holds_alternative<Exit>(use_context(globals, root.flags, variable))) return {};
  if (!globals.discovery_domain.empty()) return {};  // DNS may take long
  if (globals.asks_for_password()) return {};
  if (globals.password_source != nullptr) globals.password_source = globals.password_source->without_questions();
  globals.dial_timeout = std::min<std::chrono::nanoseconds>(globals.dial_timeout, kTabTimeout);
  globals.command_timeout = std::min<std::chrono::nanoseconds>(globals.command_timeout, kTabTimeout);
  const auto client = context.client();
  if (std::holds_alternative<Exit>(client)) return {};
  return key_candidates(*std::get<0>(client), begun, context.call_options());
}

}  // namespace kv::kvctl
