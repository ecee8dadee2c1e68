// Keys and values in the JSON of kvctl's own commands: UTF-8 as text, and all other bytes in base64 under another name.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include <optional>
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

// Parses `text`, which is not too deep. Fields keep their order, and the last value of a repeated name counts. Unlike
// ordered_json::parse(), it takes linear time for an object with many fields. Empty: it is not valid JSON.
std::optional<nlohmann::ordered_json> parse_in_order(std::string_view text);

}  // namespace kv::kvctl
