// The bytes of DNS messages (RFC 1035), as much of them as a server needs that has its own records only.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace kv::api::dns {

// The labels of a name, the first one first, in lower case.
using Name = std::vector<std::string>;

inline constexpr size_t kMaxLabelBytes = 63;
inline constexpr size_t kMaxNameBytes = 255;  // with a length before each label, and one at the end

// "web.kvd.local", with or without a dot at its end. nullopt for a name that is too long or has an empty label.
std::optional<Name> parse_name(std::string_view text);
bool ends_with(const Name& name, const Name& zone);

enum Type : uint16_t {
  kA = 1,
  kNs = 2,
  kCname = 5,
  kSoa = 6,
  kTxt = 16,
  kAaaa = 28,
  kSrv = 33,
  kOpt = 41,
  kAny = 255,
};

enum class Outcome : uint8_t {
  kOk = 0,
  kFormatError = 1,
  kServerFailure = 2,
  kNoSuchName = 3,
  kNotImplemented = 4,
  kRefused = 5
};

struct Query {
  uint16_t id = 0;
  bool recursion_desired = false;
  std::string question{};  // as it came: the answer repeats it, also in its upper and lower case
  Name name{};
  uint16_t type = 0;
  std::optional<uint16_t> edns_bytes{};  // what the client can take by UDP
  Outcome problem = Outcome::kOk;        // why it can't be answered
};

// nullopt when no answer should be sent: it is not a query.
std::optional<Query> parse_query(std::string_view bytes);

struct Record {
  Name name{};
  uint16_t type = 0;
  uint32_t ttl_s = 0;
  std::string data{};  // as on the wire
};

// The data of records.
std::string name_data(const Name& name);
std::string srv_data(uint16_t priority, uint16_t weight, uint16_t port, const Name& target);
std::string txt_data(std::string_view text);
std::string soa_data(const Name& zone, uint32_t ttl_s);

struct Answer {
  Outcome outcome = Outcome::kOk;
  std::vector<Record> answers{};
  std::vector<Record> authority{};
  std::vector<Record> additional{};
};

// At most `max_bytes`: additional records that don't fit are left out, and without the others the answer says that it
// is cut off, so that the client asks again by TCP.
std::string encode(const Query& query, const Answer& answer, size_t max_bytes);

}  // namespace kv::api::dns
