// export and import: keys to a file, and from a file or a running cluster.
#include <array>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iostream>
#include <memory>
#include <optional>
#include <ostream>
#include <utility>

#include "base/privilege/pinned_directory.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/progress.h"
#include "kvctl/text/text.h"
#include "kvctl/transfer/dump.h"
#include "kvctl/transfer/importer.h"
#include "kvctl/transfer/snapshot_file.h"

namespace kv::kvctl {
namespace {

// What the lease of a key has left; asked once for each lease.
class LeaseTimes {
 public:
  LeaseTimes(Client& client, const client::CallOptions& call) : client_(client), call_(call) {}

  Status fill(const client::KeyValue& kv, DumpEntry& entry) {
    if (kv.lease == 0) return {};
    auto known = ttl_s_.find(kv.lease);
    if (known == ttl_s_.end()) {
      const auto asked = client_.lease_time_to_live(kv.lease, false, call_);
      if (!asked.ok()) return asked.status();
      known = ttl_s_.emplace(kv.lease, std::max<int64_t>(asked->ttl.count(), 0)).first;
    }
    entry.lease = kv.lease;
    entry.ttl_s = known->second;
    return {};
  }

 private:
  Client& client_;
  const client::CallOptions call_;
  std::map<int64_t, int64_t> ttl_s_{};
};

std::optional<DumpFormat> format_named(const std::string& name) {
  if (name == "json") return DumpFormat::kJson;
  if (name == "yaml") return DumpFormat::kYaml;
  return std::nullopt;
}

std::optional<DumpFormat> format_of_file(const std::string& path) {
  if (path.ends_with(".json")) return DumpFormat::kJson;
  if (path.ends_with(".yaml") || path.ends_with(".yml")) return DumpFormat::kYaml;
  return std::nullopt;
}

// ---- export ----

struct ExportFlags {
  std::string output;
  std::string format;
  int64_t rev = 0;
};

// A file that appears under its name only when it is complete and on the disk. Only its owner may read it: values may
// be secrets.
class OutputFile final : std::streambuf {
 public:
  explicit OutputFile(std::string path) : file_(std::move(path)) {}
  Status open() { return file_.open(); }
  bool finish() {
    if (!stream.flush() || !file_.put_in_place().ok()) return false;
    (void)file_.sync_folder();  // it may not be readable
    return true;
  }
  std::ostream stream{this};

 private:
  int sync() override {
    const bool written = file_.write({pbase(), pptr()}).ok();
    setp(buffer_.data(), buffer_.data() + buffer_.size());
    return written ? 0 : -1;
  }
  int_type overflow(int_type next) override {
    if (sync() != 0) return traits_type::eof();
    return next == traits_type::eof() ? 0 : sputc(traits_type::to_char_type(next));
  }

  PartFile file_;
  std::array<char, 64 << 10> buffer_;
};

Exit run_export(const Context& context, const ExportFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("export takes at most one argument, a prefix", "Use -o to name the file.");
  const bool to_file = !flags.output.empty() && flags.output != "-";
  auto format = flags.format.empty() ? format_of_file(flags.output) : format_named(flags.format);
  if (!format && !flags.format.empty()) return bad_feature("unknown format " + flags.format, "Use json or yaml.");
  if (!format) format = format_named(context.globals.write_out).value_or(DumpFormat::kJson);
  const Signals signals;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  const auto call = context.call_options();
  const std::string prefix = arguments.empty() ? "" : arguments[0];
  const KeyRange range = prefix_range(prefix);
  KeyPages pages(client, range, flags.rev, call);
  KeyCursor keys(pages);
  // The first read returns the revision, and shows whether there is anything to export.
  auto next = keys.next();
  if (!next.ok()) return read_failed(client, range, next.status(), call);

  // It would be replaced, and not written to.
  if (to_file && is_special_file(flags.output))
    return {kExitIo, flags.output + " is not a regular file", "Leave -o out to print the keys."};
  OutputFile file(flags.output);
  if (const Status opened = to_file ? file.open() : Status(); !opened.ok()) {
    if (opened.code() == Code::kFailedPrecondition) return {kExitIo, opened.text()};
    return {kExitIo, flags.output + ".part can't be written",
            "Choose another file with -o, or leave -o out to print the keys."};
  }
  std::ostream& out = to_file ? file.stream : context.out;
  const auto writer = DumpWriter::create(*format, out);
  writer->begin(pages.revision(), prefix);
  LeaseTimes leases(client, call);
  uint64_t done = 0;
  {
    Progress progress(context.err, context.err_terminal.is_terminal, "Exporting", Progress::Unit::kKeys);
    while (*next != nullptr && out) {
      DumpEntry entry{.key = (*next)->key, .value = (*next)->value};
      if (const Status filled = leases.fill(**next, entry); !filled.ok()) return failed(filled);
      writer->add(entry);
      ++done;
      if (to_file) progress.show(done, static_cast<uint64_t>(pages.count()));
      if (signals.received()) return {kExitError, "interrupted", to_file ? "No file was created." : ""};
      next = keys.next();
      if (!next.ok()) return read_failed(client, range, next.status(), call);
    }
  }
  writer->end();
  out.flush();
  if (to_file && !file.finish()) return {kExitIo, flags.output + " could not be written"};
  if (!to_file) return {};
  context.out << "exported " << done << (done == 1 ? " key" : " keys") << " at revision " << pages.revision() << " to "
              << flags.output << '\n';
  return {};
}

// ---- import ----

struct ImportFlags {
  std::string format;
  bool dry_run = false;
  bool overwrite = false;
  bool if_absent = false;
  bool leases = false;
  bool verify = true;
  std::string prefix_from;
  std::string prefix_to;
  // For the cluster to copy from.
  std::vector<std::string> from_etcd;
  std::string cert;
  std::string key;
  std::string cacert;
  bool insecure_transport = true;
  std::string user;
  std::string password;

  void declare(Flags& flags) {
    flags.add("format", format, "format of the file: json or yaml (default: by its name or content)");
    flags.add("dry-run", dry_run, "only show what would be done");
    flags.add("overwrite", overwrite, "overwrite keys that have another value");
    flags.add("if-absent", if_absent, "skip keys that already exist");
    flags.add("leases", leases, "give keys that had a lease a new one with the remaining time");
    flags.add("prefix-from", prefix_from, "import only keys with this prefix");
    flags.add("prefix-to", prefix_to, "prefix that replaces --prefix-from (default: nothing)");
    flags.add("from-etcd", from_etcd, "copy from the running cluster at these endpoints, etcd's or kvd's");
    flags.add("verify", verify, "with --from-etcd: compare all keys at the end");
    flags.add("from-cert", cert, "client certificate for --from-etcd");
    flags.add("from-key", key, "the key of --from-cert");
    flags.add("from-cacert", cacert, "CA certificates with which to verify --from-etcd");
    flags.add("from-insecure-transport", insecure_transport,
              "don't use TLS for endpoints of --from-etcd without a scheme");
    flags.add("from-user", user, "user at --from-etcd: NAME or NAME:PASSWORD");
    flags.add("from-password", password, "password of --from-user");
  }
};

constexpr const char* kExistingHint =
    "Use --overwrite to write the new values, or --if-absent to keep the existing ones.";

Exit import_failed(const Status& status, const ImportCounts& counts) {
  Exit exit = status.code() == Code::kInvalidArgument || status.code() == Code::kAborted
                  ? Exit{kExitInvalidInput, status.text()}
                  : failed(status);
  if (status.code() == Code::kAlreadyExists) exit = {kExitError, status.text(), kExistingHint};
  if (status.code() == Code::kCanceled) exit = {kExitError, "interrupted"};
  const int64_t written = counts.created + counts.overwritten;
  if (written > 0) {
    if (!exit.hint.empty()) exit.hint += ' ';
    exit.hint +=
        std::to_string(written) +
        " keys were written before that. To continue, run the same command again: it skips keys that have their value.";
  }
  return exit;
}

void print_counts(const Context& context, const ImportCounts& counts, bool dry_run) {
  const int64_t taken = counts.all() - counts.left_out;
  context.out << (dry_run ? "would import " : "imported ") << taken << (taken == 1 ? " key: " : " keys: ")
              << counts.created << " created, " << counts.overwritten << " overwritten, " << counts.unchanged
              << " unchanged, " << counts.skipped << " skipped";
  if (counts.refused > 0)
    context.out << ", " << counts.refused << " refused (such as " << go_quote(counts.refused_key) << ')';
  if (counts.expired > 0) context.out << ", " << counts.expired << " expired meanwhile";
  if (counts.left_out > 0) context.out << "; " << counts.left_out << " without the prefix";
  context.out << '\n';
  if (counts.lease_dropped > 0) {
    context.err << counted(counts.lease_dropped, "key lost its", "keys lost their") << " lease: see --leases.\n";
  }
}

Exit refused_before(const ImportCounts& counts) {
  return {kExitError,
          std::to_string(counts.refused) + (counts.refused == 1 ? " key already exists" : " keys already exist") +
              " with another value, such as " + go_quote(counts.refused_key) + ": nothing was written",
          kExistingHint};
}

// A file is read twice, so that an invalid export, or one that would be refused, fails before anything is written. The
// standard input can be read only once.
Exit import_file(const Context& context, const ImportFlags& flags, ImportOptions options, Client& client,
                 const Signals& signals, const std::string& path) {
  const bool from_input = path == "-";
  std::error_code ignored;
  const bool is_read_once = from_input || std::filesystem::is_other(path, ignored);  // such as <(zcat FILE)
  std::optional<DumpFormat> format = format_named(flags.format);
  if (!format) format = format_of_file(path);
  const auto read = [&](const std::function<Status(DumpEntry &&)>& take) -> Status {
    std::ifstream file;
    if (!from_input) {
      const auto pinned = PinnedPath::open(path);
      if (pinned.status().code() == Code::kFailedPrecondition) return invalid_argument(pinned.status().text());
      if (pinned.ok()) file.open((*pinned)->path(), std::ios::binary);
      if (!file.is_open()) return {Code::kInvalidArgument, path + " can't be opened"};
    }
    std::istream& in = from_input ? context.in : file;
    const DumpFormat found = guess_format(in);
    return read_dump(format.value_or(found), in, [&](DumpEntry&& entry) -> Status {
      if (signals.received()) return {Code::kCanceled, "interrupted"};
      return take(std::move(entry));
    });
  };

  uint64_t total = 0;
  if (!is_read_once) {
    ImportOptions looking = options;
    looking.dry_run = true;
    Importer looker(client, looking);
    const bool asks = options.dry_run || options.existing == ImportOptions::Existing::kRefuse;
    Status looked = read([&](DumpEntry&& entry) {
      ++total;
      return asks ? looker.add(std::move(entry)) : Status();
    });
    if (looked.ok()) looked = looker.flush();
    if (!looked.ok()) return import_failed(looked, {});
    if (options.dry_run) {
      print_counts(context, looker.counts(), true);
      return {};
    }
    if (looker.counts().refused > 0) return refused_before(looker.counts());
  }
  Importer importer(client, options);
  Progress progress(context.err, context.err_terminal.is_terminal, "Importing", Progress::Unit::kKeys);
  uint64_t done = 0;
  Status imported = read([&](DumpEntry&& entry) {
    if (!is_read_once) progress.show(++done, total);
    return importer.add(std::move(entry));
  });
  if (imported.ok()) imported = importer.flush();
  progress.end();
  if (!imported.ok()) return import_failed(imported, importer.counts());
  print_counts(context, importer.counts(), options.dry_run);
  return {};
}

// Both sides are read in the order of their keys, which renaming a prefix doesn't change.
Exit verify(const Context& context, Client& source, Client& destination, const ImportOptions& options, int64_t revision,
            uint64_t total) {
  KeyPages source_pages(source, prefix_range(options.prefix_from), revision, options.call);
  KeyPages there_pages(destination, prefix_range(options.prefix_to), 0, options.call);
  KeyCursor source_keys(source_pages), there_keys(there_pages);
  Progress progress(context.err, context.err_terminal.is_terminal, "Comparing", Progress::Unit::kKeys);
  int64_t equal = 0, missing = 0, different = 0;
  std::string example;
  auto there = there_keys.next();
  for (;;) {
    if (!there.ok()) return failed(there.status());
    const auto wanted = source_keys.next();
    if (!wanted.ok()) return failed(wanted.status());
    if (*wanted == nullptr) break;
    const std::string key = options.prefix_to + (*wanted)->key.substr(options.prefix_from.size());
    while (there.ok() && *there != nullptr && (*there)->key < key) there = there_keys.next();
    if (!there.ok()) continue;
    if (*there == nullptr || (*there)->key != key) {
      if (missing++ + different == 0) example = key;
    } else if ((*there)->value != (*wanted)->value) {
      if (different++ + missing == 0) example = key;
    } else {
      ++equal;
    }
    progress.show(static_cast<uint64_t>(equal + missing + different), total);
  }
  progress.end();
  const std::string others = std::to_string(missing) + " missing, " + std::to_string(different) + " different";
  if (missing > 0 || (different > 0 && options.existing != ImportOptions::Existing::kSkip)) {
    return {
        kExitError,
        "verified: " + counted(equal, "key is", "keys are") + " equal, " + others + ", such as " + go_quote(example),
        "Another client may be writing to the destination. Run the same command again to copy what differs."};
  }
  context.out << "verified: " << equal << (equal == 1 ? " key is" : " keys are") << " equal";
  if (different > 0) context.out << ", " << counted(different, "was", "were") << " left unchanged";
  context.out << '\n';
  return {};
}

Exit import_cluster(const Context& context, const ImportFlags& flags, const ImportOptions& options, Client& client,
                    const Signals& signals) {
  Context there = context.for_other_cluster();
  there.globals.cert = flags.cert;
  there.globals.key = flags.key;
  there.globals.cacert = flags.cacert;
  there.globals.insecure_transport = flags.insecure_transport;
  there.globals.user = flags.user;
  there.globals.password = flags.password;
  if (!flags.cacert.empty()) there.globals.insecure_skip_tls_verify = false;
  auto made = there.client_for(flags.from_etcd);
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& source = *std::get<0>(made);

  KeyPages pages(source, prefix_range(options.prefix_from), 0, options.call);
  KeyCursor keys(pages);
  Importer importer(client, options);
  LeaseTimes leases(source, options.call);
  Progress progress(context.err, context.err_terminal.is_terminal, "Copying", Progress::Unit::kKeys);
  uint64_t done = 0;
  for (;;) {
    const auto next = keys.next();
    if (!next.ok()) {
      Exit exit = import_failed(next.status(), importer.counts());
      if (is_compacted(next.status()))
        exit.hint = "The source compacted its history in the meantime. To continue, run the same command again.";
      return exit;
    }
    if (*next == nullptr) break;
    DumpEntry entry{.key = (*next)->key, .value = (*next)->value};
    Status s = signals.received() ? Status(Code::kCanceled, "interrupted") : leases.fill(**next, entry);
    if (s.ok()) s = importer.add(std::move(entry));
    if (!s.ok()) return import_failed(s, importer.counts());
    progress.show(++done, static_cast<uint64_t>(pages.count()));
  }
  if (const Status s = importer.flush(); !s.ok()) return import_failed(s, importer.counts());
  progress.end();
  print_counts(context, importer.counts(), options.dry_run);
  if (options.dry_run || !flags.verify) return {};
  return verify(context, source, client, options, pages.revision(), done);
}

Exit run_import(const Context& context, const ImportFlags& flags, const Arguments& arguments) {
  const bool from_cluster = !flags.from_etcd.empty();
  if (from_cluster ? !arguments.empty() : arguments.size() != 1) {
    return bad_args("import takes one file, or --from-etcd with endpoints",
                    "'-' is the standard input: kvctl export | kvctl --endpoints OTHER import -");
  }
  if (flags.overwrite && flags.if_absent) {
    return bad_args("`--overwrite` and `--if-absent` cannot be set at the same time, choose one");
  }
  if (!flags.format.empty() && !format_named(flags.format)) {
    return bad_feature("unknown format " + flags.format, "Use json or yaml.");
  }
  using Existing = ImportOptions::Existing;
  const ImportOptions options{.existing = flags.overwrite   ? Existing::kOverwrite
                                          : flags.if_absent ? Existing::kSkip
                                                            : Existing::kRefuse,
                              .dry_run = flags.dry_run,
                              .leases = flags.leases,
                              .prefix_from = flags.prefix_from,
                              .prefix_to = flags.prefix_to,
                              .call = context.call_options()};
  const Signals signals;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  if (from_cluster) return import_cluster(context, flags, options, *std::get<0>(made), signals);
  return import_file(context, flags, options, *std::get<0>(made), signals, arguments[0]);
}

}  // namespace

void add_transfer_commands(Command& root, Context& context) {
  auto dump = std::make_unique<Command>();
  dump->name = "export";
  dump->arguments = "[options] [prefix]";
  dump->summary = "Exports keys as JSON or YAML";
  dump->description =
      "Writes all keys, or those with a prefix, as of one revision to a file or standard output. Keys and values\n"
      "that are not UTF-8 are written in base64. `kvctl import` reads both formats.\n\n"
      "The file appears only when it is complete, and only its owner can read it.";
  dump->examples =
      "  kvctl export -o keys.json\n"
      "  kvctl export /config/ -o config.yaml\n"
      "  kvctl export --format yaml | less";
  dump->group = kToolsGroup;
  const auto dump_flags = std::make_shared<ExportFlags>();
  dump->flags.add("output,o", dump_flags->output, "file to write (default: standard output)");
  dump->flags.add("format", dump_flags->format, "json or yaml (default: by the file's name, otherwise json)");
  dump->flags.add("rev", dump_flags->rev, "export the keys at this revision (0: now)");
  dump->run = [&context, dump_flags](const Arguments& arguments) {
    return run_export(context, *dump_flags, arguments);
  };
  root.children.push_back(std::move(dump));

  auto load = std::make_unique<Command>();
  load->name = "import";
  load->arguments = "[options] <file>";
  load->summary = "Imports keys from a file or from a running etcd";
  load->description =
      "Imports the keys of an export, or with --from-etcd those of a running cluster, which are compared at the\n"
      "end. A key that already exists with another value is an error, unless --overwrite or --if-absent is given;\n"
      "a file is checked for this before anything is written. Keys that already have their value are skipped, so\n"
      "the same command continues an interrupted import.\n\n"
      "History, users, roles and alarms are not copied.";
  load->examples =
      "  kvctl import keys.json\n"
      "  kvctl import config.yaml --prefix-from /config/ --prefix-to /test/config/ --dry-run\n"
      "  kvctl import --from-etcd old-1:2379,old-2:2379";
  load->group = kToolsGroup;
  const auto load_flags = std::make_shared<ImportFlags>();
  load_flags->declare(load->flags);
  load->run = [&context, load_flags](const Arguments& arguments) {
    return run_import(context, *load_flags, arguments);
  };
  root.children.push_back(std::move(load));
}

}  // namespace kv::kvctl
