#include "base/system/dns_service.h"

#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>

#include <algorithm>
#include <cctype>
#include <memory>
#include <set>

#include "base/url.h"

namespace kv {
namespace {

constexpr size_t kMaxAnswerBytes = 65535;

// A name in DNS may have any bytes. With a slash or a hash in it, a URL would name a different host.
bool is_of_host_name(unsigned char c) { return std::isalnum(c) || c == '.' || c == '-' || c == '_'; }

std::set<std::string> addresses_of_host(const std::string& host) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(host.c_str(), nullptr, &hints, &found) != 0) return {};
  const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> list(found, &freeaddrinfo);
  std::set<std::string> addresses;
  for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
    char text[NI_MAXHOST];
    if (::getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) == 0)
      addresses.insert(text);
  }
  return addresses;
}

}  // namespace

bool is_same_host(const std::string& one, const std::string& other) {
  if (one == other) return true;
  const std::set<std::string> addresses = addresses_of_host(one);
  return !addresses.empty() && std::ranges::any_of(addresses_of_host(other), [&](const std::string& address) {
    return addresses.contains(address);
  });
}

bool is_same_url(const std::string& one, const std::string& other) {
  if (one == other) return true;
  const auto a = parse_url(one), b = parse_url(other);
  if (!a.ok() || !b.ok() || a->scheme != b->scheme || a->port != b->port) return false;
  if (a->host == b->host) return true;
  std::set<std::string> first = addresses_of_host(a->host);
  if (first.empty()) return false;
  std::set<std::string> second = addresses_of_host(b->host);
  // A family of addresses counts only if both have it.
  const auto is_v6 = [](const std::string& address) { return address.find(':') != address.npos; };
  for (const bool v6 : {false, true}) {
    const auto is_of_family = [&](const std::string& address) { return is_v6(address) == v6; };
    if (std::ranges::any_of(first, is_of_family) && std::ranges::any_of(second, is_of_family)) continue;
    std::erase_if(first, is_of_family);
    std::erase_if(second, is_of_family);
  }
  return !first.empty() && first == second;
}

Result<std::vector<SrvRecord>> srv_records(std::span<const unsigned char> answer) {
  const Status bad(Code::kInvalidArgument, "no DNS answer");
  ns_msg message;
  if (ns_initparse(answer.data(), static_cast<int>(answer.size()), &message) != 0) return bad;
  std::vector<SrvRecord> records;
  for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
    ns_rr record;
    if (ns_parserr(&message, ns_s_an, i, &record) != 0) return bad;
    if (ns_rr_type(record) != ns_t_srv) continue;
    const unsigned char* data = ns_rr_rdata(record);
    char host[NS_MAXDNAME];
    if (ns_rr_rdlen(record) < 7 ||
        dn_expand(ns_msg_base(message), ns_msg_end(message), data + 6, host, sizeof host) < 0) {
      return bad;
    }
    if (!std::ranges::all_of(std::string_view(host), is_of_host_name)) continue;
    const auto number = [&](size_t at) { return static_cast<uint16_t>(data[at] << 8 | data[at + 1]); };
    if (host[0] == '\0' || std::string_view(host) == "." || number(4) == 0) continue;  // "no such service"
    records.push_back({.priority = number(0), .weight = number(2), .port = number(4), .host = host});
  }
  std::stable_sort(records.begin(), records.end(), [](const SrvRecord& a, const SrvRecord& b) {
    return a.priority != b.priority ? a.priority < b.priority : a.weight > b.weight;
  });
  return records;
}

bool is_in_domain(std::string_view host, std::string_view domain) {
  const auto dotted = [](std::string_view name) {
    std::string out = ".";
    for (const char c : name) out += static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    return out.ends_with('.') ? out : out + '.';
  };
  return dotted(host).ends_with(dotted(domain));
}

std::vector<SrvRecord> look_up_srv(const std::string& name) {
  struct __res_state state {};
  if (res_ninit(&state) != 0) return {};
  std::vector<unsigned char> answer(kMaxAnswerBytes);
  const int length =
      res_nsearch(&state, name.c_str(), ns_c_in, ns_t_srv, answer.data(), static_cast<int>(answer.size()));
  res_nclose(&state);
  if (length <= 0) return {};
  const size_t bytes = std::min(static_cast<size_t>(length), answer.size());
  auto records = srv_records(std::span(answer).first(bytes));
  return records.ok() ? *std::move(records) : std::vector<SrvRecord>();
}

}  // namespace kv
