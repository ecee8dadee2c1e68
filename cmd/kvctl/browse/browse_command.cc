// browse: the full-screen view. `kvctl` without a command runs it on a terminal.
#include <signal.h>

#include <memory>
#include <ostream>

#include "kvctl/browse/browser.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/password_prompt.h"

namespace kv::kvctl {
namespace {

Exit not_opened(const Status& status) {
  Exit exit = failed(status);
  if (status.code() == Code::kPermissionDenied) exit.hint = "Give a prefix that you may read: kvctl browse PREFIX";
  return exit;
}

Exit run_browse(Context& context, const VariableReader& variable, bool read_only, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("browse takes at most one argument, a prefix");
  if (!context.can_ask()) {
    return {kExitError, "browse needs a terminal", "For scripts: kvctl tree, kvctl get --prefix, kvctl export"};
  }
  // Asked here, because commands that run within the view can't ask.
  if (context.globals.asks_for_password()) {
    context.globals.password = ask_password("Password: ", context.out).value_or("");
  }
  // Ctrl-C in an editor is for the editor. Threads inherit this, so it comes before the client's.
  sigset_t interrupt;
  sigemptyset(&interrupt);
  sigaddset(&interrupt, SIGINT);
  ::pthread_sigmask(SIG_BLOCK, &interrupt, nullptr);
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  // An error is easier to read outside of the view.
  if (const auto first = client.get("x", {.serializable = true, .count_only = true}, context.call_options());
      !first.ok() && first.status().code() != Code::kPermissionDenied) {
    return failed(first.status());
  }
  context.out.flush();
  const auto screen = FullScreen::open(context.out_terminal.colour);
  if (screen == nullptr) return {kExitError, "this terminal can't show it", "See TERM, or kvctl tree."};
  Browser browser(context, variable, client, *screen, read_only);
  if (const Status opened = browser.open(arguments.empty() ? "" : arguments[0]); !opened.ok())
    return not_opened(opened);
  browser.run();
  return {};
}

}  // namespace

void add_browse_command(Command& root, Context& context, const VariableReader& variable) {
  auto browse = make_command("browse", "[options] [prefix]", "Shows keys, changes and members on the whole screen",
                             "  kvctl browse\n"
                             "  kvctl browse --read-only /config/");
  browse->description =
      "Shows the keys folder by folder, with their values, and leads to their history, to changes as they happen, to\n"
      "leases and members. Values can be edited and keys deleted, unless --read-only is given. Press ? for the keys "
      "to\n"
      "use. On a terminal, kvctl without a command is the same.";
  browse->group = kKeysGroup;
  const auto read_only = std::make_shared<bool>(false);
  browse->flags.add("read-only", *read_only, "change nothing, whatever key is pressed");
  browse->run = [&context, variable, read_only](const Arguments& arguments) {
    return run_browse(context, variable, *read_only, arguments);
  };
  root.children.push_back(std::move(browse));
}

}  // namespace kv::kvctl
