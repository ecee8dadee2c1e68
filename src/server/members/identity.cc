#include "server/members/identity.h"

#include <openssl/sha.h>

#include <algorithm>

namespace kv::server {
namespace {

uint64_t first_eight_bytes_of_sha1(std::string_view bytes) {
  unsigned char digest[SHA_DIGEST_LENGTH];
  SHA1(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(), digest);
  uint64_t id = 0;
  for (int i = 0; i < 8; ++i) id = id << 8 | digest[i];
  return id;
}

// The parts between commas, without surrounding blanks. Empty parts are left out.
std::vector<std::string_view> split_list(std::string_view text) {
  std::vector<std::string_view> parts;
  while (!text.empty()) {
    const size_t comma = text.find(',');
    std::string_view part = text.substr(0, comma);
    text = comma == std::string_view::npos ? std::string_view() : text.substr(comma + 1);
    while (!part.empty() && part.front() == ' ') part.remove_prefix(1);
    while (!part.empty() && part.back() == ' ') part.remove_suffix(1);
    if (!part.empty()) parts.push_back(part);
  }
  return parts;
}

// "http://a:1/" is the same URL as "http://a:1". Members compare URLs as texts, and clients append paths to them.
std::string without_slash(std::string_view url) {
  return std::string(url.substr(0, url.size() - (url.ends_with('/') && !socket_path(url) ? 1 : 0)));
}

}  // namespace

Result<std::vector<std::string>> parse_url_list(std::string_view text) {
  std::vector<std::string> urls;
  for (const std::string_view part : split_list(text)) {
    KV_RETURN_IF_ERROR(check_url(part));
    urls.push_back(without_slash(part));
  }
  if (urls.empty()) return invalid_argument("a list of URLs is empty");
  return urls;
}

Result<std::map<std::string, std::vector<std::string>>> parse_initial_cluster(std::string_view text) {
  std::map<std::string, std::vector<std::string>> members;
  for (const std::string_view part : split_list(text)) {
    const size_t equals = part.find('=');
    if (equals == std::string_view::npos) return invalid_argument("\"" + std::string(part) + "\" is not NAME=URL");
    const std::string_view url = part.substr(equals + 1);
    KV_RETURN_IF_ERROR(check_url(url));
    members[std::string(equals == 0 ? part : part.substr(0, equals))].push_back(without_slash(url));
  }
  if (members.empty()) return invalid_argument("the list of members is empty");
  std::vector<std::string> all;
  for (const auto& [name, urls] : members) all.insert(all.end(), urls.begin(), urls.end());
  std::sort(all.begin(), all.end());
  if (const auto twice = std::adjacent_find(all.begin(), all.end()); twice != all.end())
    return invalid_argument("peer URL " + *twice + " is given twice");
  return members;
}

uint64_t member_id(std::vector<std::string> peer_urls, std::string_view cluster_token) {
  std::sort(peer_urls.begin(), peer_urls.end());
  std::string bytes;
  for (const std::string& url : peer_urls) bytes += url;
  bytes += cluster_token;
  const uint64_t id = first_eight_bytes_of_sha1(bytes);
  return id != 0 ? id : 1;
}

uint64_t cluster_id(std::vector<uint64_t> member_ids) {
  std::sort(member_ids.begin(), member_ids.end());
  std::string bytes;
  for (const uint64_t id : member_ids) {
    for (int shift = 56; shift >= 0; shift -= 8) bytes += static_cast<char>(id >> shift);
  }
  return first_eight_bytes_of_sha1(bytes);
}

}  // namespace kv::server
