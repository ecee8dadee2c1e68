// JSON as protocol buffers, by the rules of etcd's gateway (protojson, unknown fields ignored): names as in the
// .proto or in camelCase, integers as numbers or strings, enumerators by name or number, bytes as base64 of either
// alphabet, null for "not set". A duplicate field, a second member of a oneof, and a value of the wrong type or out
// of range are errors.
#pragma once

#include <google/protobuf/message.h>

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::api {

// How deep messages may be nested; the same limit as in protobuf's own parser.
constexpr int kMaxJsonDepth = 100;

// Reads one JSON object, and nothing but white space around it, into an empty message. Fails with InvalidArgument,
// which says what is wrong and where.
Status read_json(std::string_view text, google::protobuf::Message& into);
// Reads the first value of a body, as etcd's gateway does for a call that takes one message: what follows it is
// ignored, and an empty body is an empty message.
Status read_first_json(std::string_view body, google::protobuf::Message& into);

// Splits a body that arrives in pieces into the JSON values that it contains one after another. It only counts brackets
// and quotes: read_json() checks the values.
class JsonSplitter {
 public:
  void feed(std::string_view piece) { text_ += piece; }
  // The next complete value; false when there is none yet. `value` is valid until the next call of any function.
  bool next(std::string_view& value);
  // Call it when the body has ended: anything that is left is a value too. Like next().
  bool last(std::string_view& value);
  // Bytes that have not been returned yet.
  size_t buffered() const { return text_.size() - start_; }
  // Those, and the returned ones that are still in memory.
  size_t held() const { return text_.size(); }

 private:
  void drop_given();

  std::string text_;
  size_t start_ = 0;  // of the current value
  size_t at_ = 0;     // scanned so far
  size_t given_ = 0;  // returned by the last call up to here
  size_t depth_ = 0;
  bool in_string_ = false;
  bool escaped_ = false;
  bool begun_ = false;
};

}  // namespace kv::api
