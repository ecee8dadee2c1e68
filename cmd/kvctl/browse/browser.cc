#include "kvctl/browse/browser.h"

#include <algorithm>
#include <cctype>
#include <ctime>
#include <nlohmann/json.hpp>
#include <sstream>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/session/readable_ranges.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

constexpr size_t kBelowMax = 100;  // entries of the selected folder that are shown beside it
constexpr size_t kChangesMax = 1000;
constexpr auto kTick = std::chrono::milliseconds(200);
constexpr auto kSampleEvery = std::chrono::seconds(2);

constexpr const char* kHelpText = R"(Moving
  Up, Down, PgUp, PgDn, Home, End    through the list; j and k, too
  Enter or Right                     into a folder, or to the whole value of a key
  Backspace or Left                  to the folder above
  /                                  shows only names that contain a text; Escape shows all again

The selected key
  e     edits its value in $VISUAL or $EDITOR
  d     deletes it, or all keys of a folder, after a question
  h     shows its history, as far as it is not compacted
  n     makes a new key in this folder

The cluster
  w     shows changes in this folder as they happen
  m     shows the members, live
  l     shows the leases
  r     reads everything again

Escape or q leads back to the keys; q ends the view there.)";

std::string folder_above(const std::string& folder) {
  if (folder.size() < 2) return "";
  return folder.substr(0, folder.rfind('/', folder.size() - 2) + 1);  // npos + 1 is 0
}

std::string in_small_letters(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(), [](unsigned char c) { return std::tolower(c); });
  return text;
}

// The lines of a text, each cut into pieces that fit.
void add_lines(std::string_view text, size_t columns, std::vector<std::string>& lines, bool escaped = false) {
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    const std::string shown = escaped ? std::string(line) : printable(line);
    std::string_view rest = shown;
    do {
      const size_t bytes = head_within(rest, std::max<size_t>(columns, 2)).size();  // a wide character takes two
      lines.emplace_back(rest.substr(0, bytes));
      rest.remove_prefix(bytes);
    } while (!rest.empty());
  }
}

// A JSON object or list that is one line, on several lines; any other text as it is.
std::string readable(const std::string& value) {
  if ((!value.starts_with('{') && !value.starts_with('[')) || value.find('\n') != value.npos) return value;
  if (is_json_too_deep(value)) return value;
  const auto json = parse_in_order(value);
  return json ? json->dump(2) : value;
}

std::string clock_time() {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  ::localtime_r(&now, &parts);
  char text[16];
  std::strftime(text, sizeof text, "%H:%M:%S", &parts);
  return text;
}

// Runs another command of kvctl, with the connection of `context`.
Exit run_command(Context& context, const VariableReader& variable, const Arguments& words) {
  Command root;
  root.name = "kvctl";
  add_commands(root, context, variable);
  const ReadCommandLine read = read_command_line(root, words);
  return read.error ? *read.error : read.line.command().run(read.line.arguments);
}

}  // namespace

Status Browser::open(const std::string& prefix) {
  folder_ = prefix;
  KV_RETURN_IF_ERROR(load());
  // Most keys begin with the same folders: the first choice is where they part.
  while (prefix.empty() && page_.entries.size() == 1 && page_.entries[0].is_folder) {
    folder_ = page_.entries[0].name;
    KV_RETURN_IF_ERROR(load());
  }
  follow_changes();
  return {};
}

void Browser::run() {
  using Clock = std::chrono::steady_clock;
  bool changed = false;
  for (auto next_reload = Clock::now();;) {
    draw();
    const int key = screen_.key(kTick);
    if (key != kKeyNone) message_.clear();
    if (!handle(key)) return;
    for (client::Watcher& watcher : watchers_) changed = take_changes(watcher) || changed;
    const auto now = Clock::now();
    if (!changed || view_ != View::kKeys || now < next_reload) continue;
    reload();
    changed = false;
    // A large folder that changes all the time must leave most of the time for typing.
    next_reload = now + 4 * (Clock::now() - now);
  }
}

// ---- Reading ----

Status Browser::load() {
  auto page = read_entries();
  if (page.status().code() == Code::kPermissionDenied) {
    readable_ = readable_ranges(context_);
    page = read_entries();
  }
  if (page.status().code() == Code::kDeadlineExceeded && !filter_.empty() && !filter_is_beginning_) {
    filter_is_beginning_ = true;
    page = read_entries();
  }
  if (!page.ok()) return page.status();
  show(*std::move(page));
  return {};
}

void Browser::reload() {
  if (const Status loaded = load(); !loaded.ok()) message_ = error_text(loaded);
}

Result<FolderPage> Browser::read_entries() {
  FolderQuery query{.begun = folder_ + (filter_is_beginning_ ? filter_ : ""), .limit = limit_, .within = readable_};
  query.wanted = [this, text = in_small_letters(filter_)](const std::string& name) {
    return in_small_letters(name.substr(folder_.size())).find(text) != std::string::npos;
  };
  return read_folder(client_, query, context_.call_options());
}

void Browser::show(FolderPage page) {
  const std::string before = selected() == nullptr ? "" : selected()->name;
  page_ = std::move(page);
  const auto& entries = page_.entries;
  const auto same = std::ranges::lower_bound(entries, before, {}, &FolderEntry::name);
  selected_ = static_cast<size_t>(same - entries.begin());
  if (same == entries.end() && selected_ > 0) --selected_;
  read_selected();
}

void Browser::set_filter(std::string text) {
  filter_ = std::move(text);
  filter_is_beginning_ = false;
}

void Browser::read_selected() {
  value_.reset();
  below_.clear();
  const FolderEntry* const entry = selected();
  if (entry == nullptr) return;
  if (entry->is_folder) {
    const auto below =
        read_folder(client_, {.begun = entry->name, .limit = kBelowMax, .within = readable_}, context_.call_options());
    if (below.ok()) below_ = below->entries;
    return;
  }
  const auto got = client_.get(entry->name, {.serializable = true}, context_.call_options());
  if (got.ok() && !got->kvs.empty()) value_ = got->kvs[0];
  if (!got.ok()) message_ = error_text(got.status());
}

void Browser::enter(const std::string& folder, const std::string& selected) {
  folder_ = folder;
  set_filter("");
  limit_ = kFirstEntries;
  page_ = {.entries = {{.name = selected}}};  // load() selects the same name again
  selected_ = top_ = 0;
  if (const Status loaded = load(); !loaded.ok()) {
    page_.entries.clear();
    read_selected();
    message_ = error_text(loaded);
  }
  follow_changes();
}

void Browser::follow_changes() {
  changes_.clear();
  watchers_.clear();
  const int64_t start = page_.revision == 0 ? 0 : page_.revision + 1;
  for (const KeyRange& part : folder_parts(folder_, readable_)) {
    watchers_.push_back(client_.watch(part.key, {.range_end = part.end, .start_revision = start}));
  }
}

bool Browser::take_changes(client::Watcher& watcher) {
  bool changed = false;
  for (int i = 0; i < 100; ++i) {
    const auto next = watcher.next(client::at_most(std::chrono::milliseconds(0)));
    if (!next.ok()) break;
    for (const client::Event& event : next->events) {
      changed = true;
      const bool deleted = event.type == client::EventType::kDelete;
      changes_.push_back(clock_time() + "  " + std::to_string(event.kv.mod_revision) +
                         (deleted ? "  deleted  " : "  put      ") + printable(event.kv.key) +
                         (deleted ? "" : " = " + printable(std::string_view(event.kv.value).substr(0, 200))));
      if (changes_.size() > kChangesMax) changes_.pop_front();
    }
  }
  return changed;
}

void Browser::look_at_members() {
  if (sample_ && std::chrono::steady_clock::now() < next_sample_) return;
  if (sampler_ == nullptr) {
    auto created = Sampler::create(context_, {});
    if (const auto* exit = std::get_if<Exit>(&created)) {
      message_ = exit->error;
      view_ = View::kKeys;
      return;
    }
    sampler_ = std::get<0>(std::move(created));
  }
  ClusterSample now = sampler_->take();
  Terminal plain{.is_terminal = true, .utf8 = context_.out_terminal.utf8, .columns = screen_.columns()};
  text_.clear();
  add_lines(top_text(sample_ ? &*sample_ : nullptr, now, plain), screen_.columns(), text_, true);
  sample_ = std::move(now);
  next_sample_ = std::chrono::steady_clock::now() + kSampleEvery;
}

// ---- Keys ----

bool Browser::handle(int key) {
  if (key == kKeyInterrupt) return false;
  if (view_ == View::kKeys) {
    if (key == 'q') return false;
    handle_in_keys(key);
  } else {
    handle_in_text(key);
  }
  return true;
}

void Browser::handle_in_keys(int key) {
  const FolderEntry* const entry = selected();
  switch (key) {
    case kKeyUp:
    case 'k': return move(-1);
    case kKeyDown:
    case 'j': return move(1);
    case kKeyPageUp: return move(-static_cast<std::ptrdiff_t>(body_rows()));
    case kKeyPageDown: return move(static_cast<std::ptrdiff_t>(body_rows()));
    case kKeyHome: return move(-static_cast<std::ptrdiff_t>(page_.entries.size()));
    case kKeyEnd: return move(static_cast<std::ptrdiff_t>(page_.entries.size()));
    case kKeyEnter:
    case kKeyRight:
      if (entry != nullptr && entry->is_folder) return enter(std::string(entry->name), "");
      if (value_) show_text(printable(value_->key), readable(value_->value));
      return;
    case kKeyBackspace:
    case kKeyLeft:
      if (!folder_.empty()) enter(folder_above(folder_), std::string(folder_));
      return;
    case kKeyEscape: set_filter(""); return reload();
    case '/':
      if (const auto text = prompt("Show names with: ", filter_)) {
        set_filter(*text);
        reload();
      }
      return;
    case 'r': return reload();
    case 'e':
      if (entry != nullptr && !entry->is_folder) edit(std::string(entry->name));
      return;
    case 'n': return make_key();
    case 'd': return delete_selected();
    case 'h':
      if (entry != nullptr && !entry->is_folder) {
        show_output("History of " + printable(entry->name), {"history", "--", entry->name});
      }
      return;
    case 'l': return show_output("Leases", {"lease", "list"});
    case 'w':
      text_top_ = 0;
      view_ = View::kChanges;
      return;
    case 'm':
      sample_.reset();
      text_top_ = 0;
      view_ = View::kMembers;
      return;
    case '?': return show_text("Help", kHelpText);
    default: return;
  }
}

void Browser::handle_in_text(int key) {
  const size_t page = body_rows();
  const size_t last = text_.size() > page ? text_.size() - page : 0;
  switch (key) {
    case 'q':
    case kKeyEscape:
    case kKeyBackspace:
    case kKeyLeft: view_ = View::kKeys; return reload();
    case kKeyUp:
    case 'k': text_top_ -= std::min<size_t>(text_top_, 1); return;
    case kKeyPageUp: text_top_ -= std::min(text_top_, page); return;
    case kKeyDown:
    case 'j': text_top_ = std::min(text_top_ + 1, last); return;
    case kKeyPageDown: text_top_ = std::min(text_top_ + page, last); return;
    case kKeyHome: text_top_ = 0; return;
    case kKeyEnd: text_top_ = last; return;
    default: return;
  }
}

void Browser::move(std::ptrdiff_t by) {
  if (page_.entries.empty()) return;
  const auto to = static_cast<std::ptrdiff_t>(selected_) + by;
  selected_ =
      static_cast<size_t>(std::clamp<std::ptrdiff_t>(to, 0, static_cast<std::ptrdiff_t>(page_.entries.size()) - 1));
  if (page_.complete || selected_ + 1 < page_.entries.size()) return read_selected();
  limit_ = 2 * page_.entries.size();
  if (const Status loaded = load(); !loaded.ok()) {
    limit_ = page_.entries.size();
    read_selected();
    message_ = error_text(loaded);
  }
}

void Browser::show_text(const std::string& title, std::string_view text) {
  title_ = title;
  text_.clear();
  add_lines(text, screen_.columns(), text_);
  text_top_ = 0;
  view_ = View::kText;
}

void Browser::show_output(const std::string& title, const Arguments& words) {
  std::istringstream in;
  std::ostringstream out, err;
  Context captured{
      .globals = context_.globals,
      .in = in,
      .out = out,
      .err = err,
      .out_terminal = {.is_terminal = true, .utf8 = context_.out_terminal.utf8, .columns = screen_.columns()}};
  const Exit exit = run_command(captured, variable_, words);
  title_ = title;
  text_.clear();
  add_lines(out.str(), screen_.columns(), text_, true);
  for (const std::string& text : {err.str(), exit.error, exit.hint}) {
    add_lines(text, screen_.columns(), text_);
  }
  text_top_ = 0;
  view_ = View::kText;
}

void Browser::edit(const std::string& key) {
  if (read_only_) {
    message_ = "This view is read-only.";
    return;
  }
  screen_.leave();
  const Exit exit = run_command(context_, variable_, {"edit", "--", key});
  context_.out.flush();
  reload();
  if (exit.code == kExitOk) return;
  title_ = "The value was not written";
  text_.clear();
  for (const std::string& text : {exit.error, std::string(" "), exit.hint}) add_lines(text, screen_.columns(), text_);
  text_top_ = 0;
  view_ = View::kText;
}

void Browser::make_key() {
  if (read_only_) {
    message_ = "This view is read-only.";
    return;
  }
  const auto name = prompt("New key: ", folder_);
  if (name && !name->empty()) edit(*name);
}

void Browser::delete_selected() {
  const FolderEntry* const entry = selected();
  if (entry == nullptr) return;
  if (read_only_) {
    message_ = "This view is read-only.";
    return;
  }
  const FolderEntry doomed = *entry;
  client::RemoveOptions options;
  std::string question = "Delete " + printable(doomed.name) + "? Type y: ";
  std::string wanted = "y";
  if (doomed.is_folder) {
    options.range_end = client::prefix_end(doomed.name);
    const auto counted =
        client_.get(doomed.name, {.range_end = options.range_end, .count_only = true}, context_.call_options());
    if (!counted.ok()) {
      message_ = error_text(counted.status());
      return;
    }
    wanted = std::to_string(counted->count);
    question = counted->count == 1
                   ? "Delete the 1 key below " + printable(doomed.name) + "? Type 1: "
                   : "Delete all " + wanted + " keys below " + printable(doomed.name) + "? Type their number: ";
  }
  if (prompt(question) != wanted) {
    message_ = "Nothing was deleted.";
    return;
  }
  const auto removed = client_.remove(doomed.name, options, context_.call_options());
  reload();
  message_ = removed.ok() ? "Deleted " + std::to_string(removed->deleted) + (removed->deleted == 1 ? " key." : " keys.")
                          : error_text(removed.status());
}

// ---- Drawing ----

void Browser::draw() {
  screen_.clear();
  const size_t columns = screen_.columns(), rows = screen_.rows();
  if (view_ == View::kMembers) look_at_members();
  const std::string place =
      context_.globals.context.empty() ? join(context_.globals.endpoints, ",") : context_.globals.context;
  const std::string what = view_ == View::kKeys      ? (folder_.empty() ? "(all keys)" : printable(folder_))
                           : view_ == View::kChanges ? "Changes in " + printable(folder_)
                           : view_ == View::kMembers ? "Members"
                                                     : title_;
  screen_.put(0, 0, cut_to(what + "   " + place + (read_only_ ? "   read-only" : ""), columns), Style::kHeading);
  std::string keys;
  if (view_ == View::kKeys) {
    draw_keys();
    keys = "/ filter  e edit  d delete  h history  w changes  m members  ? help  q quit";
  } else {
    if (view_ == View::kChanges) {
      text_.clear();
      // The newest first, so that the view need not scroll.
      for (auto at = changes_.rbegin(); at != changes_.rend(); ++at) text_.push_back(cut_to(*at, columns));
      if (text_.empty()) text_ = {"Nothing has changed since this folder was opened."};
    }
    draw_text(text_);
    keys = "Escape back to the keys";
  }
  if (rows > 2) screen_.put(rows - 2, 0, cut_to(message_, columns), Style::kChanged);
  if (rows > 1) screen_.put(rows - 1, 0, cut_to(keys, columns - 1), Style::kFaint);
  screen_.show();
}

void Browser::draw_keys() {
  const size_t columns = screen_.columns(), rows = body_rows();
  const size_t left = std::max<size_t>(columns * 2 / 5, std::min<size_t>(columns, 20));
  top_ = std::clamp(top_, selected_ + 1 > rows ? selected_ + 1 - rows : 0, selected_);
  for (size_t i = top_; i < page_.entries.size() && i < top_ + rows; ++i) {
    const FolderEntry& entry = page_.entries[i];
    std::string name = printable(std::string_view(entry.name).substr(folder_.size()));
    if (name.empty()) name = "(the folder's own key)";
    screen_.put(2 + i - top_, 0, cut_to(std::move(name), left - 2), entry.is_folder ? Style::kHeading : Style::kKey,
                i == selected_);
  }
  if (page_.entries.empty())
    screen_.put(2, 0, cut_to(filter_.empty() ? "no keys" : "no name matches", left), Style::kFaint);
  std::string counted = std::to_string(page_.entries.size()) + (page_.complete ? "" : " or more") +
                        (page_.entries.size() == 1 ? " entry" : " entries");
  if (!filter_.empty()) counted += (filter_is_beginning_ ? " starting \"" : " with \"") + printable(filter_) + '"';
  screen_.put(1, 0, cut_to(counted, left), Style::kFaint);
  if (columns <= left + 10) return;
  const std::vector<std::string> lines = preview(columns - left - 1);
  for (size_t i = 0; i < lines.size() && i <= rows; ++i) {
    screen_.put(1 + i, left, lines[i], i == 0 ? Style::kFaint : Style::kNone);
  }
}

std::vector<std::string> Browser::preview(size_t columns) const {
  std::vector<std::string> lines;
  if (value_) {
    std::string about = "revision " + std::to_string(value_->mod_revision) + ", version " +
                        std::to_string(value_->version) + ", " + human_bytes(value_->value.size());
    if (value_->lease != 0) about += ", lease " + hex16(value_->lease);
    lines.push_back(cut_to(std::move(about), columns));
    add_lines(readable(value_->value.substr(0, 64 << 10)), columns, lines);
  } else if (!below_.empty()) {
    lines.emplace_back("folder");
    for (const FolderEntry& entry : below_) {
      lines.push_back(cut_to(printable(std::string_view(entry.name).substr(selected()->name.size())), columns));
    }
  }
  return lines;
}

void Browser::draw_text(const std::vector<std::string>& lines) {
  for (size_t i = 0; i < body_rows() && text_top_ + i < lines.size(); ++i) screen_.put(2 + i, 0, lines[text_top_ + i]);
}

std::optional<std::string> Browser::prompt(const std::string& question, const std::string& begun) {
  std::string text = begun;
  for (;;) {
    const size_t columns = screen_.columns(), row = screen_.rows() > 1 ? screen_.rows() - 2 : 0;
    // The end is what matters when it is too long.
    const std::string line(tail_within(question + printable(text) + '_', columns - 1));
    screen_.put(row, 0, line + std::string(columns - width_of(line) - 1, ' '), Style::kHeading);
    screen_.show();
    const int key = screen_.key(std::chrono::hours(1));
    if (key == kKeyEscape || key == kKeyInterrupt) return std::nullopt;
    if (key == kKeyEnter) return text;
    if (key == kKeyBackspace && !text.empty()) {
      while (text.size() > 1 && (static_cast<unsigned char>(text.back()) & 0xc0) == 0x80) text.pop_back();
      text.pop_back();
    }
    if (key >= ' ' && key < 0x100 && key != 0x7f) text += static_cast<char>(key);
  }
}

}  // namespace kv::kvctl
