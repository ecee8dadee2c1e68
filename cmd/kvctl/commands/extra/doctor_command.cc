// doctor: looks at the whole cluster, and says what to do, the most urgent first.
#include <algorithm>
#include <ctime>
#include <memory>
#include <ostream>
#include <utility>

#include "kvctl/cluster/cause.h"
#include "kvctl/cluster/findings.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/client_options.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

Style style_of_urgency(Urgency urgency) {
  return urgency == Urgency::kNow ? Style::kBad : urgency == Urgency::kSoon ? Style::kChanged : Style::kFaint;
}

size_t answering(const ClusterSample& sample) {
  size_t count = 0;
  for (const MemberSample& member : sample.members) count += member.status || member.wants_login ? 1 : 0;
  return count;
}

// The text in lines that fit, each indented. A terminal breaks long lines within words.
std::string wrapped(std::string_view text, size_t columns, std::string_view indent) {
  std::string out;
  const size_t room = columns > indent.size() + 20 ? columns - indent.size() : 20;
  while (!text.empty()) {
    size_t end = text.size();
    if (head_within(text, room).size() < text.size()) {
      end = text.rfind(' ', room);
      if (end == text.npos || end == 0) end = std::min(text.find(' '), text.size());
    }
    out.append(indent).append(text.substr(0, end)).append("\n");
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return out;
}

void print_findings(const Context& context, const ClusterSample& sample, const std::vector<Finding>& findings) {
  const Paint paint(context.out_terminal);
  const size_t columns = context.out_terminal.is_terminal ? context.out_terminal.columns : 100;
  for (const Finding& finding : findings) {
    std::string label = urgency_name(finding.urgency);
    label.resize(6, ' ');
    // The first line begins with the label instead of blanks.
    const std::string text = wrapped(printable(finding.text), columns, "      ");
    context.out << paint(style_of_urgency(finding.urgency), label) << text.substr(label.size())
                << wrapped(printable(finding.advice), columns, "      ") << '\n';
  }
  if (std::ranges::any_of(findings, [](const Finding& finding) { return finding.what == "login"; })) {
    context.out << paint(Style::kBad, "The members were not examined.") << '\n';
    return;
  }
  const size_t up = answering(sample);
  context.out << up << " of " << sample.members.size() << (sample.members.size() == 1 ? " member" : " members")
              << (up == 1 || sample.members.size() == 1 ? " answers. " : " answer. ");
  const bool well = findings.empty() || findings.front().urgency == Urgency::kNote;
  context.out << (well ? paint(Style::kGood, "Nothing is wrong.") : paint(Style::kBad, "Something is wrong.")) << '\n';
}

void print_findings_json(const Context& context, const ClusterSample& sample, const std::vector<Finding>& findings) {
  const bool well = findings.empty() || findings.front().urgency == Urgency::kNote;
  context.out << "{\"time\":\"" << sample.time << "\",\"well\":" << (well ? "true" : "false")
              << ",\"members\":" << sample.members.size() << ",\"members_up\":" << answering(sample)
              << ",\"findings\":[";
  const char* comma = "";
  for (const Finding& finding : findings) {
    context.out << std::exchange(comma, ",") << "{\"urgency\":\"" << urgency_name(finding.urgency) << "\",\"what\":\""
                << finding.what << "\",\"text\":" << json_string(printable(finding.text))
                << ",\"advice\":" << json_string(printable(finding.advice)) << '}';
  }
  context.out << "]}\n";
}

Exit run_doctor(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("doctor takes no arguments", "Name the cluster with --endpoints.");
  const std::string& format = context.globals.write_out;
  if (format != "simple" && format != "json") {
    return bad_feature(format + " not supported as output format", "The formats are simple and json.");
  }
  const auto sampler = Sampler::create(context, {.certificates = true, .reads = true});
  if (const auto* exit = std::get_if<Exit>(&sampler)) return *exit;
  const ClusterSample sample = std::get<0>(sampler)->take();
  std::optional<std::time_t> own_end;
  if (!context.globals.cert.empty()) own_end = certificate_end(rereadable(context.globals.cert));
  std::vector<Finding> findings =
      findings_of(sample, std::time(nullptr), own_end, last_certificate_end(rereadable(context.globals.cacert)));
  // Without a majority no user can log in, so members that run may seem to be down.
  if (const std::string why = answering(sample) == 0 ? why_no_leader(context.globals).value_or("") : ""; !why.empty()) {
    std::erase_if(findings, [](const Finding& finding) { return finding.what == "unreachable"; });
    findings.insert(findings.begin(),
                    {Urgency::kNow, "no-quorum", why,
                     "Start the missing members; logins fail until then. See \"Lost majority\" in docs/runbook.md."});
  }
  if (format == "json") {
    print_findings_json(context, sample, findings);
  } else {
    print_findings(context, sample, findings);
  }
  return {findings.empty() || findings.front().urgency == Urgency::kNote ? kExitOk : kExitError};
}

}  // namespace

void add_doctor_command(Command& root, Context& context) {
  auto doctor = make_command("doctor", "", "Looks at the whole cluster, and says what to do",
                             "  kvctl doctor\n"
                             "  kvctl doctor -w json",
                             [&context](const Arguments& arguments) { return run_doctor(context, arguments); });
  doctor->description =
      "Looks at every member: whether a majority answers and has a leader, alarms, disks and quotas, members that are\n"
      "behind, clocks, versions, certificates, history and backups. Says what is wrong and what to do, the most "
      "urgent\n"
      "first: 'now' affects clients, 'soon' would with the next failure, a 'note' is worth knowing.\n\n"
      "Ends with 1 when something is wrong; notes don't count.";
  doctor->group = kClusterGroup;
  root.children.push_back(std::move(doctor));
}

}  // namespace kv::kvctl
