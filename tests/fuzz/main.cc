// kvd_fuzz TARGET [FOLDER...] [-option=value...]: libFuzzer with the targets of this folder, see README.md.
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "fuzz/target.h"

namespace {

namespace fs = std::filesystem;

const kv::fuzz::Target* g_target;

// libFuzzer starts itself again for some options, without the target's name.
constexpr const char* kTargetVariable = "KVD_FUZZ_TARGET";

const kv::fuzz::Target* find_target(const char* name) {
  for (const auto& one : kv::fuzz::targets())
    if (name != nullptr && std::string_view(name) == one.name) return &one;
  return nullptr;
}

// The target's seeds and words as the files that libFuzzer reads. They are removed when this process ends.
class Files {
 public:
  explicit Files(const kv::fuzz::Target& target)
      : owner_(::getpid()), folder_(fs::temp_directory_path() / ("kvd_fuzz_seeds." + std::to_string(owner_))) {
    fs::create_directories(seeds());
    for (size_t i = 0; i < target.seeds.size(); ++i)
      std::ofstream(fs::path(seeds()) / std::to_string(i), std::ios::binary) << target.seeds[i];
    std::ofstream out(words());
    for (const std::string& word : target.words) {
      out << '"';
      for (const char c : word) {
        constexpr const char* kDigits = "0123456789abcdef";
        const auto byte = static_cast<unsigned char>(c);
        out << "\\x" << kDigits[byte / 16] << kDigits[byte % 16];
      }
      out << "\"\n";
    }
  }
  ~Files() {
    std::error_code ignored;
    if (::getpid() == owner_) fs::remove_all(folder_, ignored);
  }
  std::string seeds() const { return folder_ / "seeds"; }
  std::string words() const { return folder_ / "words"; }

 private:
  const pid_t owner_;
  const fs::path folder_;
};

}  // namespace

extern "C" int LLVMFuzzerInitialize(int* argc, char*** argv) {
  static std::vector<std::string> arguments(*argv, *argv + *argc);
  g_target = arguments.size() > 1 ? find_target(arguments[1].c_str()) : nullptr;
  if (g_target != nullptr) {
    arguments.erase(arguments.begin() + 1);
    ::setenv(kTargetVariable, g_target->name, 1);
  } else {
    g_target = find_target(std::getenv(kTargetVariable));
  }
  if (g_target == nullptr) {
    std::cerr << "usage: kvd_fuzz TARGET [FOLDER...] [-option=value...]\ntargets:";
    for (const auto& target : kv::fuzz::targets()) std::cerr << ' ' << target.name;
    std::cerr << "\noptions: those of libFuzzer, e.g. -max_total_time=600; -help=1 lists them\n";
    std::exit(2);
  }
  // Logging ten thousand refusals per second helps no reader.
  kv::set_log_level(kv::LogLevel::kError);

  // Single files are inputs to run once; there is nothing to mutate then.
  bool has_files = false;
  for (size_t i = 1; i < arguments.size(); ++i) has_files |= fs::is_regular_file(arguments[i]);
  if (!has_files) {
    static const Files files(*g_target);
    arguments.push_back(files.seeds());
    if (!g_target->words.empty()) arguments.push_back("-dict=" + files.words());
    // An input that takes longer has found something. With this many edges, the entropic schedule takes a third to
    // three quarters of the CPU. These stand before the user's options, which win.
    if (g_target->max_bytes > 0)
      arguments.insert(arguments.begin() + 1, {"-max_len=" + std::to_string(g_target->max_bytes), "-len_control=0"});
    arguments.insert(arguments.begin() + 1, {"-timeout=60", "-max_len=65536", "-entropic=0"});
    if (g_target->has_passing_threads) arguments.insert(arguments.begin() + 1, "-detect_leaks=0");
  }
  static std::vector<char*> pointers;
  for (std::string& argument : arguments) pointers.push_back(argument.data());
  *argc = static_cast<int>(pointers.size());
  pointers.push_back(nullptr);
  *argv = pointers.data();
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  g_target->run({reinterpret_cast<const char*>(data), size});
  return 0;
}
