#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "archive/place.h"

namespace kv::archive {

// Creates the directory when the first backup is written.
std::unique_ptr<Place> make_directory_place(std::string path, Links links, std::chrono::milliseconds patience);

}  // namespace kv::archive
