// Protocol buffers as JSON, in the format of etcd's gateway (protojson with proto names): fields under their names in
// the .proto and in its order, 64-bit integers as strings, bytes as standard base64 with padding, enumerators by name,
// and nothing for a field that has its default, except a member of a oneof, which is there when it is set.
#pragma once

#include <google/protobuf/message.h>

#include <optional>
#include <string>
#include <string_view>

namespace kv::api {

void append_json(const google::protobuf::Message& message, std::string& out);

// A long list of messages that is still encoded, such as the events of a response. Its elements are decoded one at a
// time, so converting it takes little more memory than its JSON.
class EncodedList {
 public:
  // Empty unless `bytes` has one repeated message field of `outer`'s type, and nothing else. Both must outlive the
  // list.
  static std::optional<EncodedList> of(const google::protobuf::Message& outer, std::string_view bytes);

  // Enough for elements that are mostly bytes. A watch event with prev_kv has the most other fields.
  size_t expected_json_bytes() const;
  // Appends "name":[...]. False: an element can't be decoded.
  [[nodiscard]] bool append_json(std::string& out) const;

 private:
  EncodedList() = default;

  const google::protobuf::FieldDescriptor* field_ = nullptr;
  const google::protobuf::Message* element_ = nullptr;  // a prototype
  std::string_view bytes_;
  size_t size_ = 0;
};

// Includes the quotes. Invalid UTF-8 becomes U+FFFD.
void append_json_string(std::string_view text, std::string& out);

// True when the codec knows all types of fields that the message can hold: no maps, floating points, groups or
// Google's well-known types, which no call of etcd's uses.
bool json_can_carry(const google::protobuf::Descriptor& type);

}  // namespace kv::api
