#include "kvctl/text/json_text.h"

#include <nlohmann/json.hpp>

#include <deque>
#include <map>
#include <utility>
#include <vector>

#include "base/utf8.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

using Json = nlohmann::ordered_json;

// Builds a value from the events of nlohmann's SAX parser.
class OrderedBuilder {
 public:
  bool null() { return add(nullptr); }
  bool boolean(bool value) { return add(value); }
  bool number_integer(int64_t value) { return add(value); }
  bool number_unsigned(uint64_t value) { return add(value); }
  bool number_float(double value, const std::string&) { return add(value); }
  bool string(std::string& value) { return add(std::move(value)); }
  bool binary(Json::binary_t&) { return false; }
  bool parse_error(size_t, const std::string&, const Json::exception&) { return false; }

  bool start_array(size_t) { return open(); }
  bool end_array() { return close(std::move(open_.back().values)); }

  bool start_object(size_t) { return open(); }
  bool key(std::string& name) {
    Open& object = open_.back();
    object.next = object.places.try_emplace(std::move(name), object.values.size()).first->second;
    return true;
  }
  bool end_object() {
    Open& object = open_.back();
    std::vector<const std::string*> names(object.places.size());
    for (const auto& [name, place] : object.places) names[place] = &name;
    Json::object_t fields;
    fields.reserve(names.size());
    for (size_t i = 0; i < names.size(); ++i) fields.emplace_back(*names[i], std::move(object.values[i]));
    return close(std::move(fields));
  }

  Json take() { return std::move(open_.front().values.front()); }

 private:
  // An array or an object that has begun.
  struct Open {
    Json::array_t values;
    std::map<std::string, size_t> places;  // in `values`, by name
    size_t next = 0;                       // the place of the next value
  };

  bool open() {
    open_.emplace_back();
    return true;
  }
  bool close(Json value) {
    open_.pop_back();
    return add(std::move(value));
  }
  bool add(Json value) {
    Open& parent = open_.back();
    if (parent.next == parent.values.size()) parent.values.emplace_back();
    parent.values[parent.next++] = std::move(value);
    return true;
  }

  std::deque<Open> open_ = std::deque<Open>(1);  // the first holds the whole value
};

}  // namespace

std::string json_string(std::string_view text) {
  constexpr char kDigits[] = "0123456789abcdef";
  std::string out = "\"";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == '"' || c == '\\') {
      out += {'\\', c};
    } else if (c == '\n') {
      out += "\\n";
    } else if (c == '\t') {
      out += "\\t";
    } else if (c == '\r') {
      out += "\\r";
    } else if (byte < 0x20 || byte == 0x7f) {
      out += "\\u00";
      out += kDigits[byte >> 4];
      out += kDigits[byte & 15];
    } else {
      out += c;
    }
  }
  return out + '"';
}

std::string json_bytes(std::string_view name, std::string_view bytes) {
  if (is_utf8(bytes)) return json_string(name) + ':' + json_string(bytes);
  return json_string(std::string(name) + "_base64") + ":\"" + base64(bytes) + '"';
}

bool is_json_too_deep(std::string_view text) {
  int depth = 0;
  bool in_string = false;
  for (size_t at = 0; at < text.size() && depth <= kMaxJsonDepth; ++at) {
    const char c = text[at];
    if (c == '"') {
      in_string = !in_string;
    } else if (in_string) {
      if (c == '\\') ++at;
    } else if (c == '[' || c == '{') {
      ++depth;
    } else if (c == ']' || c == '}') {
      --depth;
    }
  }
  return depth > kMaxJsonDepth;
}

std::optional<Json> parse_in_order(std::string_view text) {
  OrderedBuilder builder;
  if (!Json::sax_parse(text, &builder)) return std::nullopt;
  return builder.take();
}

}  // namespace kv::kvctl
