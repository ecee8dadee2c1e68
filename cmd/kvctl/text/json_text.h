// Keys and values in the JSON of kvctl's own commands: UTF-8 as text, and all other bytes in base64 under another name.
#pragma once

#include <string>
#include <string_view>

namespace kv::kvctl {

// `text`, which is UTF-8, as a JSON string with its quotes; only what must be escaped is escaped.
std::string json_string(std::string_view text);

// "name":"text", or "name_base64":"..." for bytes that are not valid UTF-8.
std::string json_bytes(std::string_view name, std::string_view bytes);

// Copying or printing parsed JSON takes stack for each level, so a stored value is checked before it is parsed.
constexpr int kMaxJsonDepth = 100;
bool is_json_too_deep(std::string_view text);

}  // namespace kv::kvctl
