// top: shows the state of the members, again and again.
#include <unistd.h>

#include <array>
#include <chrono>
#include <memory>
#include <optional>
#include <ostream>
#include <string_view>
#include <utility>

#include "kvctl/cluster/busy_clients.h"
#include "kvctl/cluster/busy_prefixes.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/top_report.h"
#include "kvctl/session/keyboard.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/screen_fit.h"
#include "kvctl/text/terminal_filter.h"

namespace kv::kvctl {
namespace {

using Clock = std::chrono::steady_clock;

// The screen has room for few watchers. Other output is for grep and jq.
constexpr size_t kWatchersOnScreen = 10, kWatchersPrinted = 1000;
// The summary and the members keep their room; the lists below them share the rest.
constexpr size_t kImportantParagraphs = 2;

struct TopFlags {
  std::chrono::nanoseconds interval = std::chrono::seconds(2);
  int64_t count = 0;
  bool once = false;
  bool cluster = true;
  bool prefixes = false;
  bool clients = false;
  bool leases = false;
  bool watchers = false;
};

// The whole terminal, which is redrawn again and again. At the end the previous content is restored.
class Screen {
 public:
  explicit Screen(std::ostream& out) : out_(TerminalFilter::bypass(out)) { out_ << "\x1b[?1049h\x1b[?25l"; }
  ~Screen() { out_ << "\x1b[?25h\x1b[?1049l" << std::flush; }
  Screen(const Screen&) = delete;
  Screen& operator=(const Screen&) = delete;

  void draw(std::string_view text) {
    out_ << "\x1b[H";
    for (const char c : text) {
      if (c == '\n') out_ << "\x1b[K";
      out_ << c;
    }
    out_ << "\x1b[J" << std::flush;
  }

 private:
  std::ostream out_;
};

// What the keys of the live screen have chosen.
struct TopView {
  TopOrder order = TopOrder::kName;
  bool help = false;
  bool prefixes = false;
  bool clients = false;
  bool leases = false;
  bool watchers = false;

  std::array<bool, 4> lists() const { return {prefixes, clients, leases, watchers}; }
};

// False when the key ends the command.
bool take_key(std::optional<char> key, TopView& view) {
  if (key == 'q' || key == 'Q') return false;
  if (key == '?' || key == 'h') view.help = !view.help;
  if (key == 's') view.order = next_order(view.order);
  if (key == 'p') view.prefixes = !view.prefixes;
  if (key == 'c') view.clients = !view.clients;
  if (key == 'l') view.leases = !view.leases;
  if (key == 'w') view.watchers = !view.watchers;
  return true;
}

std::string footer_text(const TopView& view) {
  if (!view.help)
    return std::string("q quits, s sorts (now by ") + order_name(view.order) +
           "), ? explains.\np prefixes, c clients, l leases, w watchers.\n";
  return R"(  role       who leads; learners have no vote
  applied    the newest entry of the log that the member has applied
  lag        how many entries it has yet to apply
  puts/s     and other rates: since the last look at the members
  watches    watches that the member serves
  db size    the files of its data; in use: what is left after compaction
  behind     revisions that a watcher has yet to be sent
  queued     what its client has yet to read

q quits, s sorts by name, puts, reads, lag or size, ? hides this,
p shows which prefixes are written to most, c which clients call most,
l which leases end next, w the watchers, the slowest first.
)";
}

Exit run_top(const Context& context, const TopFlags& flags, const VariableReader& variable,
             const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("top takes no arguments", "Use --endpoints to choose the members.");
  if (flags.interval < std::chrono::milliseconds(100) || flags.interval > std::chrono::hours(24)) {
    return bad_args("--interval " + go_duration(flags.interval) + " is out of range", "Use 100ms to 24h.");
  }
  if (flags.count < 0) return bad_args("--count must not be negative", "0 means until Ctrl-C.");
  const std::string& format = context.globals.write_out;
  if (format != "simple" && format != "json") {
    return bad_feature(format + " not supported as output format", "The formats are simple and json.");
  }
  const Signals signals;
  const auto created = Sampler::create(context, {.cluster = flags.cluster, .patient = false});
  if (const auto* exit = std::get_if<Exit>(&created)) return *exit;
  Sampler& sampler = *std::get<0>(created);

  const int64_t wanted = flags.once ? 1 : flags.count;
  const bool json = format == "json";
  const char* term = variable("TERM");
  const bool redraws =
      context.out_terminal.is_terminal && !json && wanted == 0 && term != nullptr && std::string_view(term) != "dumb";
  std::optional<Screen> screen;
  if (redraws) screen.emplace(context.out);
  std::optional<Keyboard> keyboard;
  if (redraws) keyboard.emplace();
  TopView view{
      .prefixes = flags.prefixes, .clients = flags.clients, .leases = flags.leases, .watchers = flags.watchers};
  const auto made = context.client();
  if (const auto* exit = std::get_if<Exit>(&made)) return *exit;
  Client& client = *std::get<0>(made);
  BusyPrefixes busy(client);
  std::optional<BusyClients> callers;  // only while they are shown: members pay for reporting each call

  std::optional<ClusterSample> before;
  std::string last;
  bool answered = true;
  bool goes_on = true;
  auto next = Clock::now();
  for (int64_t shown = 0; goes_on && !signals.received();) {
    ClusterSample now = sampler.take();
    if (view.prefixes) now.busy = busy.look(context.call_options());
    if (view.clients != callers.has_value()) view.clients ? (void)callers.emplace(client) : callers.reset();
    if (callers) now.clients = callers->look(now.members);
    if (view.leases) now.leases = leases_that_end_next(client, context.call_options());
    if (view.watchers)
      add_watchers(client, redraws ? kWatchersOnScreen : kWatchersPrinted, context.call_options(), now);
    answered = false;
    for (const MemberSample& member : now.members) answered = answered || member.status;
    const ClusterSample* old = before ? &*before : nullptr;
    next = std::max(next + std::chrono::duration_cast<Clock::duration>(flags.interval), Clock::now());
    if (redraws) {
      do {
        Terminal terminal = terminal_of(STDOUT_FILENO, variable);  // its size may have changed
        terminal.colour = context.out_terminal.colour;
        last = top_text(old, now, terminal, view.order);
        screen->draw(fit_to_screen(last, kImportantParagraphs, footer_text(view), terminal));
        const TopView old_view = view;
        goes_on = take_key(keyboard->next(next, signals.token()), view);
        if (view.lists() != old_view.lists()) next = Clock::now();  // a list comes and goes at once
      } while (goes_on && !signals.received() && Clock::now() < next);
      before = std::move(now);
      continue;
    }
    // The first sample has no rates, so it isn't printed.
    if (before) {
      last = json ? top_json(old, now) : top_text(old, now, context.out_terminal);
      context.out << (shown > 0 && !json ? "\n" : "") << last << std::flush;
      if (++shown == wanted || !context.out) break;
    }
    before = std::move(now);
    signals.wait(next - Clock::now());
  }
  if (redraws) {
    keyboard.reset();
    screen.reset();
    context.out << last;
  }
  if (!answered) return {kExitError, "no member answers", "Check each of them: kvctl endpoint health"};
  return {};
}

}  // namespace

void add_top_command(Command& root, Context& context, const VariableReader& variable) {
  auto top = std::make_unique<Command>();
  top->name = "top";
  top->arguments = "[options]";
  top->summary = "Shows rates, lag and sizes of the members, live";
  top->description =
      "Shows the members and updates regularly: the leader, how many entries each member is behind, its calls per\n"
      "second and sizes, and the cluster's alarms. On a terminal, the screen is redrawn, and keys sort it (? lists\n"
      "them). Into a pipe, top prints one block per interval, or with -w json one object per line. The rates come\n"
      "from the members' /metrics.";
  top->examples =
      "  kvctl top\n"
      "  kvctl top --once\n"
      "  kvctl top --once --watchers\n"
      "  kvctl top --interval 10s -n 6 -w json";
  top->group = kClusterGroup;
  const auto flags = std::make_shared<TopFlags>();
  top->flags.add("interval", flags->interval, "time between two updates");
  top->flags.add("count,n", flags->count, "exit after this many updates (0: at Ctrl-C)");
  top->flags.add("once", flags->once, "the same as --count 1");
  top->flags.add("prefixes", flags->prefixes, "also show which prefixes are written to most");
  top->flags.add("clients", flags->clients, "also show which clients call most");
  top->flags.add("leases", flags->leases, "also show which leases end next");
  top->flags.add("watchers", flags->watchers, "also list the watchers, the slowest first");
  top->flags.add("cluster", flags->cluster, "show all members of the cluster; with =false only those of --endpoints");
  top->run = [&context, flags, variable](const Arguments& arguments) {
    return run_top(context, *flags, variable, arguments);
  };
  root.children.push_back(std::move(top));
}

}  // namespace kv::kvctl
