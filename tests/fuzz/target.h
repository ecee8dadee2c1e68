// A target of the fuzzer: code that reads untrusted bytes.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace kv::fuzz {

struct Target {
  const char* name;
  // Accepts any bytes. A broken guarantee is a failed KV_CHECK.
  void (*run)(std::string_view input);
  std::vector<std::string> seeds;  // the first inputs to mutate
  std::vector<std::string> words;  // inserted or exchanged occasionally
  // Threads begin and end between inputs. A search for leaks then finds false ones, so it runs only at the end.
  bool has_passing_threads = false;
  // For a slow target: inputs may have this length from the start. Otherwise they grow to 64 KiB, over millions of
  // runs.
  size_t max_bytes = 0;
};

const std::vector<Target>& targets();

// Reads an input as a list of choices. After its end all choices are 0.
class Choices {
 public:
  explicit Choices(std::string_view input) : left_(input) {}
  bool empty() const { return left_.empty(); }
  size_t byte() {
    if (left_.empty()) return 0;
    const auto first = static_cast<unsigned char>(left_.front());
    left_.remove_prefix(1);
    return first;
  }
  size_t below(size_t n) { return (byte() << 8 | byte()) % n; }
  std::string_view bytes(size_t n) {
    const std::string_view taken = left_.substr(0, n);
    left_.remove_prefix(taken.size());
    return taken;
  }
  std::string_view rest() { return bytes(left_.size()); }

 private:
  std::string_view left_;
};

}  // namespace kv::fuzz
