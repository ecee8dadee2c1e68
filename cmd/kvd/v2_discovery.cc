#include "v2_discovery.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <nlohmann/json.hpp>
#include <string_view>
#include <utility>

#include "archive/web_client.h"
#include "base/log.h"
#include "base/url.h"
#include "server/members/identity.h"

namespace kvd {
namespace {

constexpr std::chrono::seconds kRegistryPatience{5};
constexpr size_t kMaxRegistryBytes = 1 << 20;

struct Registration {
  uint64_t index = 0;
  std::string id;
  std::string urls;  // as in --initial-cluster
};

// The directory at the discovery service. Errors that may pass are Unavailable.
class V2Registry {
 public:
  static kv::Result<V2Registry> at(const std::string& url) {
    const kv::Status wrong = kv::invalid_argument("the URL must look like https://HOST/PATH or http://HOST:PORT/PATH");
    const size_t scheme_end = url.find("://");
    if (scheme_end == std::string::npos || url.find_first_of("@?# ") != std::string::npos) return wrong;
    const size_t slash = url.find('/', scheme_end + 3);
    if (slash == std::string::npos) return wrong;
    std::string origin = url.substr(0, slash), path = url.substr(slash);
    if (origin.ends_with(']') || origin.rfind(':') == scheme_end) origin += url.starts_with("https:") ? ":443" : ":80";
    const auto server = kv::parse_url(origin);
    if (!server.ok()) return wrong;
    while (path.ends_with('/')) path.pop_back();
    return V2Registry(*server, std::move(path));
  }

  kv::Result<size_t> size() const {
    const auto body = ask("GET", "/_config/size");
    if (!body.ok() && body.status().code() != kv::Code::kNotFound) return body.status();
    try {
      const auto answer = nlohmann::json::parse(body.ok() ? *body : "");
      const auto text = answer.at("node").at("value").get<std::string>();
      const char* const end = text.data() + text.size();
      size_t number = 0;
      if (std::from_chars(text.data(), end, number).ptr == end && number > 0) return number;
    } catch (const nlohmann::json::exception&) {
      // The error below says it.
    }
    return kv::invalid_argument("the key _config/size below the URL must hold the number of members");
  }

  // The `most` earliest, in the order of their arrival.
  kv::Result<std::vector<Registration>> first(size_t most) const {
    const auto body = ask("GET", "");
    if (!body.ok()) return body.status();
    std::vector<Registration> all;
    try {
      const auto answer = nlohmann::json::parse(*body);
      const nlohmann::json& directory = answer.at("node");
      if (!directory.contains("nodes")) return all;
      for (const nlohmann::json& node : directory.at("nodes")) {
        const auto key = node.at("key").get<std::string>();
        if (key.ends_with("/_config")) continue;
        all.push_back({.index = node.at("createdIndex").get<uint64_t>(),
                       .id = key.substr(key.rfind('/') + 1),
                       .urls = node.at("value").get<std::string>()});
      }
    } catch (const nlohmann::json::exception&) {
      return kv::invalid_argument("the answer is not a list of members");
    }
    std::ranges::sort(all, {}, &Registration::index);
    all.resize(std::min(all.size(), most));
    return all;
  }

  kv::Status add(const std::string& id, const std::string& urls) const {
    constexpr std::string_view kDigits = "0123456789ABCDEF";
    std::string form = "value=";
    for (const unsigned char c : urls) form += {'%', kDigits[c >> 4], kDigits[c & 15]};
    return ask("PUT", "/" + id + "?prevExist=false", form).status();
  }

 private:
  V2Registry(kv::Url server, std::string path) : server_(std::move(server)), path_(std::move(path)) {}

  kv::Result<std::string> ask(const char* method, const std::string& below, std::string_view form = "") const {
    std::string body;
    const auto append = [&body](std::string_view piece) {
      body += piece;
      return body.size() > kMaxRegistryBytes ? kv::invalid_argument("the answer is too long") : kv::Status();
    };
    const kv::archive::TakeBody take = append;
    kv::archive::WebRequest request{.method = method,
                                    .target = path_ + below,
                                    .body = form,
                                    .deadline = std::chrono::steady_clock::now() + kRegistryPatience};
    if (!form.empty()) request.headers["Content-Type"] = "application/x-www-form-urlencoded";
    const auto answer = kv::archive::ask_web(server_, request, &take);
    if (!answer.ok()) return answer.status();
    const int status = answer->status;
    if (status == 200 || status == 201) return body;
    // 412: an earlier attempt has registered this member, and the list did not show it yet.
    const bool may_pass = status >= 500 || status == 408 || status == 412 || status == 429;
    const kv::Code lasting = status == 404 ? kv::Code::kNotFound : kv::Code::kInvalidArgument;
    return kv::Status(may_pass ? kv::Code::kUnavailable : lasting,
                      server_.authority() + " answers with HTTP status " + std::to_string(status));
  }

  kv::Url server_;
  std::string path_;
};

// Unavailable while members are missing.
kv::Result<Discovered> try_v2_discovery(const std::string& url, const kv::server::MemberOptions* self) {
  const auto registry = V2Registry::at(url);
  if (!registry.ok()) return registry.status();
  const auto size = registry->size();
  if (!size.ok()) return size.status();
  auto first = registry->first(*size);
  if (!first.ok()) return first.status();

  const std::string id = self ? kv::hex_id(kv::server::member_id(self->initial_advertise_peer_urls, url)) : "";
  const auto has_self = [&] { return std::ranges::find(*first, id, &Registration::id) != first->end(); };
  if (self && !has_self() && first->size() < *size) {
    for (const Registration& other : *first) {
      if (other.urls.starts_with(self->name + "="))
        return kv::invalid_argument("another member has registered with the same --name: " + other.urls);
    }
    std::string own;
    for (const std::string& peer : self->initial_advertise_peer_urls)
      own += (own.empty() ? "" : ",") + self->name + "=" + peer;
    KV_RETURN_IF_ERROR(registry->add(id, own));
    // Another member may have taken the last place meanwhile.
    first = registry->first(*size);
    if (!first.ok()) return first.status();
  }
  if (first->size() < *size) {
    return kv::Status(kv::Code::kUnavailable,
                      std::to_string(first->size()) + " of " + std::to_string(*size) + " members have registered");
  }
  std::string all;
  for (const Registration& member : *first) all += (all.empty() ? "" : ",") + member.urls;
  auto members = kv::server::parse_initial_cluster(all);
  if (!members.ok()) return members.status();
  if (members->size() != *size) return kv::invalid_argument("each member needs a name of its own: " + all);
  return Discovered{.members = *std::move(members), .has_self = has_self()};
}

}  // namespace

kv::Result<Discovered> ask_v2_discovery(const std::string& url, const kv::server::MemberOptions* self,
                                        const std::function<bool()>& pause) {
  std::string told;
  do {
    auto found = try_v2_discovery(url, self);
    if (found.ok()) return found;
    const kv::Status status = found.status();
    if (status.code() != kv::Code::kUnavailable) return kv::invalid_argument("--discovery: " + status.text());
    if (std::exchange(told, status.text()) != status.text())
      kv::log_info("waiting for the discovery service", {{"why", told}});
  } while (pause());
  return kv::Status(kv::Code::kCanceled, "stopped while waiting for the discovery service");
}

}  // namespace kvd
