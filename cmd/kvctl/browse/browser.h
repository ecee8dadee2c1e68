// The full-screen view of a cluster: its keys, folder by folder, and what other commands tell about them.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "client/client.h"
#include "kvctl/browse/full_screen.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/line/command_line.h"
#include "kvctl/session/globals.h"
#include "kvctl/session/key_folder.h"

namespace kv::kvctl {

class Browser {
 public:
  // All outlive it. `prefix` is the folder to begin with; empty: the first with more than one entry.
  Browser(Context& context, const VariableReader& variable, Client& client, FullScreen& screen, bool read_only)
      : context_(context), variable_(variable), client_(client), screen_(screen), read_only_(read_only) {}

  // Reads the first folder. An error means that there is nothing to show.
  Status open(const std::string& prefix);
  // Until the user quits.
  void run();

 private:
  enum class View : unsigned char { kKeys, kText, kChanges, kMembers };
  static constexpr size_t kFirstEntries = 5000;

  // Reading.
  Status load();
  void reload();  // shows an error instead of returning it
  Result<FolderPage> read_entries();
  void show(FolderPage page);
  void set_filter(std::string text);
  void read_selected();
  void enter(const std::string& folder, const std::string& selected);
  void follow_changes();
  bool take_changes(client::Watcher& watcher);  // false: there were none
  void look_at_members();

  // Keys.
  bool handle(int key);  // false: quit
  void handle_in_keys(int key);
  void handle_in_text(int key);
  void move(std::ptrdiff_t by);
  void show_text(const std::string& title, std::string_view text);
  void show_output(const std::string& title, const Arguments& words);
  void edit(const std::string& key);
  void make_key();
  void delete_selected();

  // Drawing.
  void draw();
  void draw_keys();
  void draw_text(const std::vector<std::string>& lines);
  std::vector<std::string> preview(size_t columns) const;
  size_t body_rows() const { return screen_.rows() > 4 ? screen_.rows() - 4 : 1; }
  // Asks in the last line but one; nullopt after Escape.
  std::optional<std::string> prompt(const std::string& question, const std::string& begun = "");

  const FolderEntry* selected() const { return selected_ < page_.entries.size() ? &page_.entries[selected_] : nullptr; }

  Context& context_;
  const VariableReader& variable_;
  Client& client_;
  FullScreen& screen_;
  const bool read_only_;

  View view_ = View::kKeys;
  std::string message_{};  // of the last key; cleared by the next

  std::vector<KeyRange> readable_{};  // empty until a read is refused

  std::string folder_{};
  FolderPage page_{};             // what matches the filter
  size_t limit_ = kFirstEntries;  // grows when the end of the list is reached
  std::string filter_{};
  bool filter_is_beginning_ = false;  // the folder is too large to search all names
  size_t selected_ = 0;
  size_t top_ = 0;                           // the first row on the screen
  std::optional<client::KeyValue> value_{};  // of the selected key
  std::vector<FolderEntry> below_{};         // in the selected folder

  std::string title_{};
  std::vector<std::string> text_{};
  size_t text_top_ = 0;

  std::vector<client::Watcher> watchers_{};  // of the readable parts of the folder
  std::deque<std::string> changes_{};

  std::unique_ptr<Sampler> sampler_{};
  std::optional<ClusterSample> sample_{};
  std::chrono::steady_clock::time_point next_sample_{};
};

}  // namespace kv::kvctl
