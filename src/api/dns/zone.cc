#include "api/dns/zone.h"

#include <arpa/inet.h>
#include <strings.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <nlohmann/json.hpp>

#include "base/url.h"

namespace kv::api::dns {
namespace {

using Json = nlohmann::json;

constexpr uint32_t kTtl = 10;
// The labels in front of the zone for an address in hexadecimal: 0a000007.addr.kvd.local.
constexpr std::string_view kAddressLabel = "addr";

// The address as in an A or AAAA record; empty for a name.
std::string address_data(const std::string& host) {
  std::array<char, 16> bytes{};
  if (::inet_pton(AF_INET, host.c_str(), bytes.data()) == 1) return {bytes.data(), 4};
  if (::inet_pton(AF_INET6, host.c_str(), bytes.data()) == 1) return {bytes.data(), 16};
  return "";
}

Type type_of(const std::string& address) { return address.size() == 4 ? kA : kAaaa; }

std::string hex(std::string_view bytes) {
  constexpr char kDigits[] = "0123456789abcdef";
  std::string out;
  for (const char c : bytes) out += {kDigits[static_cast<uint8_t>(c) >> 4], kDigits[static_cast<uint8_t>(c) & 15]};
  return out;
}

bool is_host_name(const Name& name) {
  size_t bytes = 1;
  for (const std::string& label : name) bytes += 1 + label.size();
  if (bytes > kMaxNameBytes) return false;
  return std::ranges::all_of(name, [](const std::string& label) {
    return !label.empty() && label.size() <= kMaxLabelBytes && std::ranges::all_of(label, [](char c) {
      return std::isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_';
    });
  });
}

// SkyDNS reads its fields in any case, as Go does.
Json::const_iterator find_field(const Json& object, const char* field) {
  auto at = object.begin();
  while (at != object.end() && ::strcasecmp(at.key().c_str(), field) != 0) ++at;
  return at;
}

// A number in JSON may be a text, too.
int64_t number_in(const Json& object, const char* field, int64_t otherwise, int64_t most) {
  const auto found = find_field(object, field);
  if (found == object.end()) return otherwise;
  int64_t number = otherwise;
  if (found->is_number_integer()) number = found->get<int64_t>();
  if (found->is_string()) {
    const auto& text = found->get_ref<const std::string&>();
    std::from_chars(text.data(), text.data() + text.size(), number);
  }
  return std::clamp<int64_t>(number, 0, most);
}

std::string text_in(const Json& object, std::initializer_list<const char*> fields) {
  for (const bool is_exact : {true, false}) {
    for (const char* field : fields) {
      const auto found = is_exact ? object.find(field) : find_field(object, field);
      if (found != object.end() && found->is_string()) return found->get<std::string>();
    }
  }
  return "";
}

// Values are parsed again for each question, so a large one must not be parsed.
bool may_be_address(std::string_view value) {
  constexpr size_t kMaxBytes = 4 << 10;
  constexpr int kMaxListsAndObjects = 64;
  return value.size() <= kMaxBytes &&
         std::ranges::count_if(value, [](char c) { return c == '[' || c == '{'; }) <= kMaxListsAndObjects;
}

// Splits "10.0.0.7:8080", "[::1]:8080" or "web.example:80"; without a port, all is the host.
void set_address(const std::string& text, Service* service) {
  const auto url = parse_url("http://" + text);
  if (url.ok()) {
    service->host = url->host;
    service->port = url->port;
  } else {
    const bool has_brackets = text.starts_with('[') && text.ends_with(']');
    service->host = has_brackets ? text.substr(1, text.size() - 2) : text;
  }
}

// The name at which a client finds the service's address.
Name target_of(const Zone& zone, const Service& service, const std::string& address) {
  if (address.empty()) return parse_name(service.host).value_or(Name());
  // A question has no capitals. A wildcard, or a label such as _tcp, would lead to other services too.
  const auto leads_elsewhere = [](const std::string& label) {
    return is_wildcard(label) || label.starts_with('_') ||
           std::ranges::any_of(label, [](char c) { return c >= 'A' && c <= 'Z'; });
  };
  if (is_host_name(service.name) && std::ranges::none_of(service.name, leads_elsewhere)) return service.name;
  Name name = zone.domain;
  name.insert(name.begin(), {hex(address), std::string(kAddressLabel)});
  return name;
}

void add(const Zone& zone, const Query& query, const Service& service, Answer* answer) {
  const auto wants = [&query](Type type) { return query.type == type || query.type == kAny; };
  const std::string address = address_data(service.host);
  if (!address.empty() && wants(type_of(address)))
    add_once(answer->answers, {query.name, type_of(address), service.ttl_s, address});
  if (wants(kTxt) && !service.text.empty())
    add_once(answer->answers, {query.name, kTxt, service.ttl_s, txt_data(service.text)});
  if (!wants(kSrv) || service.host.empty() || service.port == 0) return;
  const Name target = target_of(zone, service, address);
  if (target.empty()) return;
  add_once(answer->answers,
           {query.name, kSrv, service.ttl_s, srv_data(service.priority, service.weight, service.port, target)});
  if (!address.empty()) add_once(answer->additional, {target, type_of(address), service.ttl_s, address});
}

Record soa(const Zone& zone) { return {zone.domain, kSoa, kTtl, soa_data(zone.domain, kTtl)}; }

}  // namespace

Result<std::vector<Zone>> Zone::parse(std::string_view text) {
  std::vector<Zone> zones;
  while (!text.empty()) {
    const std::string_view one = text.substr(0, text.find(','));
    text.remove_prefix(std::min(one.size() + 1, text.size()));
    const size_t equals = one.find('=');
    const auto domain = parse_name(one.substr(0, equals));
    if (equals == one.npos || !domain || equals + 1 == one.size())
      return invalid_argument("\"" + std::string(one) +
                              "\" is not a zone: write DOMAIN=PREFIX, as in kvd.local=/services/");
    zones.push_back({.domain = *domain, .prefix = std::string(one.substr(equals + 1))});
    if (!zones.back().prefix.ends_with('/')) zones.back().prefix += '/';
  }
  return zones;
}

const Zone* zone_of(const std::vector<Zone>& zones, const Name& name) {
  const Zone* best = nullptr;
  for (const Zone& zone : zones)
    if (ends_with(name, zone.domain) && (best == nullptr || zone.domain.size() > best->domain.size())) best = &zone;
  return best;
}

Service read_service(const Zone& zone, std::string_view key, const std::string& value) {
  Service service;
  service.name = zone.domain;
  std::string_view rest = key.substr(std::min(zone.prefix.size(), key.size()));
  rest = rest.substr(0, kMaxNameBytes);  // too long for a name either way
  while (!rest.empty()) {
    const std::string_view label = rest.substr(0, rest.find('/'));
    rest.remove_prefix(std::min(label.size() + 1, rest.size()));
    service.name.insert(service.name.begin(), std::string(label));
  }
  service.text = value;
  if (!may_be_address(value)) return service;
  const Json object = Json::parse(value, nullptr, /*allow_exceptions=*/false);
  if (object.is_object()) {
    set_address(text_in(object, {"host", "Addr", "addr", "address", "Address"}), &service);
    service.port = static_cast<uint16_t>(number_in(object, "port", service.port, UINT16_MAX));
    service.priority = static_cast<uint16_t>(number_in(object, "priority", service.priority, UINT16_MAX));
    service.weight = static_cast<uint16_t>(number_in(object, "weight", service.weight, UINT16_MAX));
    service.ttl_s = static_cast<uint32_t>(number_in(object, "ttl", service.ttl_s, INT32_MAX));
    if (find_field(object, "host") != object.end() || find_field(object, "text") != object.end())
      service.text = text_in(object, {"text"});
  } else {
    set_address(value, &service);
  }
  if (!address_data(service.host).empty()) return service;
  // A single word is a name only if it can be nothing else.
  const auto name = parse_name(service.host);
  if (!name || !is_host_name(*name) || (name->size() == 1 && service.port == 0)) service.host.clear();
  return service;
}

std::optional<Name> host_name(const Service& service) {
  return address_data(service.host).empty() ? parse_name(service.host) : std::nullopt;
}

void add_once(std::vector<Record>& records, Record record) {
  const auto same = [&record](const Record& other) {
    return other.type == record.type && other.data == record.data && other.name == record.name;
  };
  if (std::ranges::none_of(records, same)) records.push_back(std::move(record));
}

Answer answer_from(const Zone& zone, const Query& query, const etcdserverpb::RangeResponse& found,
                   std::vector<Service>* with_hosts) {
  Answer answer;
  const bool whole_zone = query.name == zone.domain;
  if (whole_zone && (query.type == kSoa || query.type == kAny)) answer.answers.push_back(soa(zone));
  if (whole_zone && (query.type == kNs || query.type == kAny)) {
    Name server = zone.domain;
    server.insert(server.begin(), "ns");
    answer.answers.push_back({zone.domain, kNs, kTtl, name_data(server)});
  }
  for (const mvccpb::KeyValue& kv : found.kvs()) {
    Service service = read_service(zone, kv.key(), kv.value());
    add(zone, query, service, &answer);
    if (with_hosts != nullptr && !service.host.empty()) with_hosts->push_back(std::move(service));
  }
  if (!answer.answers.empty()) return answer;
  // Resolvers take NXDOMAIN for all names below, too (RFC 8020).
  const bool is_above_addresses = query.name.size() == zone.domain.size() + 1 && query.name[0] == kAddressLabel;
  if (found.kvs().empty() && !whole_zone && !is_above_addresses) answer.outcome = Outcome::kNoSuchName;
  answer.authority.push_back(soa(zone));
  return answer;
}

std::optional<Answer> answer_address_name(const Zone& zone, const Query& query) {
  if (query.name.size() != zone.domain.size() + 2 || query.name[1] != kAddressLabel) return std::nullopt;
  const std::string& digits = query.name[0];
  if (digits.size() != 8 && digits.size() != 32) return std::nullopt;
  std::string address;
  for (size_t at = 0; at < digits.size(); at += 2) {
    uint8_t byte = 0;
    const auto [end, error] = std::from_chars(digits.data() + at, digits.data() + at + 2, byte, 16);
    if (error != std::errc() || end != digits.data() + at + 2) return std::nullopt;
    address += static_cast<char>(byte);
  }
  Answer answer;
  if (query.type == type_of(address) || query.type == kAny) {
    answer.answers.push_back({query.name, type_of(address), kTtl, address});
  } else {
    answer.authority.push_back(soa(zone));
  }
  return answer;
}

}  // namespace kv::api::dns
