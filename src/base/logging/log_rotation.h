// A log file that is rotated by size, with the names of spdlog: kvd.log, kvd.1.log, kvd.2.log.
//
// spdlog's own sink closes the full file first. If the next one can't be opened, it writes through a null pointer. This
// one goes on with the full file until the next one is open, and tries that once a second.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

namespace spdlog::sinks {
class sink;
}

namespace kv {

// `old_files`, at least 1, are kept. Throws spdlog_ex if the file can't be opened. The sink is thread-safe.
std::shared_ptr<spdlog::sinks::sink> make_rotating_sink(std::string path, size_t max_bytes, size_t old_files);

}  // namespace kv
