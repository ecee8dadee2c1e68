#include "kvd/settings/manual.h"

#include <CLI/CLI.hpp>

#include "kvd/settings/help.h"
#include "man/page.h"

namespace kvd {
namespace {

using kv::man::bold;
using kv::man::italic;
using kv::man::Page;
using kv::man::Roff;

void add_option(Page& page, const CLI::Option& option) {
  std::string names;
  for (const std::string& name : option.get_lnames()) {
    if (!name.starts_with("no-")) names += (names.empty() ? "--" : ", --") + name;
  }
  page.item(bold(names), meaning(option));
  if (!option.get_envname().empty()) page.paragraph("Variable: " + option.get_envname());
}

void add_options(Page& page, const CLI::App& app) {
  page.section("OPTIONS");
  page.prose(
      "A flag begins with one dash or two, and takes its value as --name=value or --name value. A flag that is true or "
      "false needs no value: --name switches it on, --name=false or --no-name off.\n\n" +
      app.get_footer());
  for (const std::string& group : app.get_groups()) {
    const auto options = app.get_options([&](const CLI::Option* option) { return option->get_group() == group; });
    if (group.empty() || options.empty()) continue;
    page.subsection(group);
    for (const CLI::Option* option : options) add_option(page, *option);
  }
}

void add_signals(Page& page) {
  page.section("SIGNALS");
  page.item(bold("SIGTERM") + ", " + bold("SIGINT"),
            "stop: calls in flight finish, leadership moves to another member, and the state is written to disk");
  page.item(bold("SIGUSR1"), "set the log level to debug");
  page.item(bold("SIGUSR2"), "set the log level back to --log-level");
}

void add_exit_status(Page& page) {
  page.section("EXIT STATUS");
  page.item(bold("0"), "stopped by a signal, or called with --help or --version");
  page.item(bold("1"),
            "an error that kvd can't recover from, described in one line on standard error: contradicting flags, a "
            "port in use, a failed disk, damaged files");
  page.item(bold("3"), "the member was removed from its cluster; it exits the same way at every later start");
}

void add_files(Page& page) {
  page.section("FILES");
  page.item(bold("kvd.data") + ", " + italic("NAME") + bold(".kvd"),
            "the data directory, unless --data-dir is given; created with mode 0700. A copy made while the member runs "
            "is not a backup: use kvctl snapshot save.");
  page.item(bold("/etc/kvd/kvd.env"), "the settings of the service: one KVD_... variable per line");
  page.item(bold("/var/lib/kvd"), "the data directory of the service");
  page.item(bold("kvd.service"), "the systemd unit; it is installed, but not enabled");
}

void add_examples(Page& page) {
  page.section("EXAMPLES");
  page.prose("A single member, to try things out:");
  page.example("kvd --data-dir /tmp/kvd-demo");
  page.prose("One of three members; the others differ only in name and addresses:");
  page.example(kMemberOfThree);
}

}  // namespace

std::string manual(const CLI::App& app) {
  Page page("kvd", 8, "System Administration");
  page.section("NAME");
  page.paragraph("kvd - a replicated key-value store that speaks etcd's API");
  page.section("SYNOPSIS");
  page.paragraph(bold("kvd") + " [options]");
  page.section("DESCRIPTION");
  page.prose(
      "kvd stores small, important data, such as the configuration of a cluster and the addresses of its services. Its "
      "three or five members agree on every change by Raft, and continue as long as a majority of them runs. It serves "
      "etcd's v3 API, by gRPC and by JSON, so that etcd's clients work unchanged; kvctl is its own client.");
  add_options(page, app);
  page.section("ENVIRONMENT");
  page.prose(
      "Every flag can be set by a variable, whose name is given with the flag: --data-dir by KVD_DATA_DIR. If that is "
      "not set, etcd's ETCD_DATA_DIR is used. A flag overrides its variable, and a variable overrides the file of "
      "--config-file. As in etcd, ETCD_ variables are ignored if there is such a file. KVD_DEFAULT_DATA_DIR counts "
      "only "
      "if nothing else sets the flag.");
  add_signals(page);
  add_exit_status(page);
  add_files(page);
  add_examples(page);
  page.section("SEE ALSO");
  page.paragraph(bold("kvctl") + "(1), " + bold("etcd") + "(1)");
  return page.text();
}

}  // namespace kvd
