#include "archive/s3_place.h"

#include <absl/strings/str_replace.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <ctime>
#include <map>
#include <thread>
#include <tuple>
#include <utility>

#include "archive/web_client.h"

namespace kv::archive {
namespace {

// A larger backup is sent in parts, each of which can be signed and repeated. S3 takes at most 10,000 of them.
constexpr size_t kPartBytes = 16 << 20;
constexpr uint64_t kMaxParts = 10'000;
constexpr int kMaxPages = 1000;  // of a listing; each has up to 1,000 names
constexpr size_t kMaxNames = 1'000'000;
constexpr size_t kMaxErrorBytes = 500;
constexpr size_t kLeastBytesPerSecond = 1 << 10;
constexpr int kTries = 4;
constexpr std::chrono::seconds kPatience{30};
constexpr std::chrono::minutes kJoinTime{15};
constexpr std::chrono::milliseconds kPause{250};

// The text within the first <name> at or after `from`, and where it ends. Answers of S3 hold no attributes there.
std::string between(const std::string& xml, const std::string& name, size_t* from) {
  const size_t begin = xml.find("<" + name + ">", *from);
  if (begin == xml.npos) {
    *from = xml.npos;
    return "";
  }
  const size_t text = begin + name.size() + 2;
  const size_t end = xml.find("</" + name + ">", text);
  *from = end;
  return end == xml.npos ? "" : xml.substr(text, end - text);
}

// The same from the beginning, as plain text.
std::string first(const std::string& xml, const std::string& name) {
  size_t from = 0;
  return absl::StrReplaceAll(between(xml, name, &from), {{"&amp;", "&"},
                                                         {"&lt;", "<"},
                                                         {"&gt;", ">"},
                                                         {"&quot;", "\""},
                                                         {"&#34;", "\""},
                                                         {"&apos;", "'"},
                                                         {"&#39;", "'"}});
}

// For a server's text, which may be shown on a terminal.
std::string shortened(std::string text) {
  std::ranges::replace_if(
      text, [](unsigned char c) { return c < ' ' || c >= 0x7f; }, '?');
  return text.size() > kMaxErrorBytes ? text.substr(0, kMaxErrorBytes) + "..." : text;
}

std::string variable(const char* name, const char* otherwise = "") {
  const char* const value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : otherwise;
}

// The usual ports may be left out.
std::string with_port(std::string url) {
  const size_t host = url.find("://"), bracket = url.find(']');
  if (host == url.npos) return url;
  if (url.ends_with('/')) url.pop_back();
  const bool has_port = url.find(':', bracket == url.npos ? host + 1 : bracket) != url.npos;
  return has_port ? url : url + (url.starts_with("https:") ? ":443" : ":80");
}

class S3Place final : public Place {
 public:
  S3Place(Url server, std::string region, S3Credentials credentials, std::string bucket, std::string prefix)
      : server_(std::move(server)),
        region_(std::move(region)),
        credentials_(std::move(credentials)),
        bucket_(std::move(bucket)),
        prefix_(std::move(prefix)) {}

  Result<std::vector<Stored>> list() override {
    std::vector<Stored> found;
    std::map<std::string, std::string> query = {{"list-type", "2"}, {"prefix", prefix_ + "kvd-"}};
    for (int page = 0;; ++page) {
      if (page == kMaxPages) return Status(Code::kResourceExhausted, place() + ": the listing does not end");
      const auto answer = ask("GET", "", query, {});
      if (!answer.ok()) return answer.status();
      // A restore would take a part of the listing for all that there is.
      const std::string next = first(answer->body, "NextContinuationToken");
      if (answer->body.find("</ListBucketResult>") == std::string::npos ||
          (next.empty() && first(answer->body, "IsTruncated") == "true"))
        return Status(Code::kUnavailable, place() + ": the server's listing is incomplete");
      for (size_t at = 0;;) {
        const std::string entry = between(answer->body, "Contents", &at);
        if (at == std::string::npos) break;
        const std::string key = first(entry, "Key");
        if (!key.starts_with(prefix_)) continue;
        const auto name = Name::parse(key.substr(prefix_.size()));
        if (name) found.push_back({*name, std::strtoull(first(entry, "Size").c_str(), nullptr, 10)});
      }
      if (found.size() > kMaxNames) return Status(Code::kResourceExhausted, place() + ": the listing is too long");
      if (next.empty()) break;
      query["continuation-token"] = next;
    }
    const auto order = [](const Stored& stored) {
      const Name& name = stored.name;
      return std::tuple(name.time_ms, name.cluster_id, name.revision, name.timeline, name.first_index, name.index,
                        name.fingerprint);
    };
    std::ranges::sort(found, {}, order);
    // A backup that is listed twice must not count twice among those that are kept.
    const auto same = [&order](const Stored& a, const Stored& b) { return order(a) == order(b); };
    found.erase(std::unique(found.begin(), found.end(), same), found.end());
    return found;
  }

  Status write(const Name& name, uint64_t size_bytes, Give give) override {
    const uint64_t part_bytes = std::max<uint64_t>(kPartBytes, size_bytes / (kMaxParts - 1));
    std::string part, rest;
    KV_RETURN_IF_ERROR(fill(part_bytes, give, &rest, &part));
    if (rest.empty() && part.size() < part_bytes) return ask("PUT", name.text(), {}, part).status();

    const auto begun = ask("POST", name.text(), {{"uploads", ""}}, {});
    if (!begun.ok()) return begun.status();
    const std::string upload = first(begun->body, "UploadId");
    Status sent = send_parts(name, upload, part_bytes, give, std::move(rest), std::move(part));
    // Otherwise the parts would stay, and cost money.
    if (!sent.ok()) (void)ask_once("DELETE", name.text(), {{"uploadId", upload}}, {}, nullptr, 0, /*last=*/true);
    return sent;
  }

  Status read(const Name& name, Take take) override {
    // An answer that breaks off is continued where it ended.
    uint64_t got = 0;
    Status refused;
    const auto pass_on = [&](std::string_view bytes) {
      refused = take(bytes);
      got += bytes.size();
      return refused;
    };
    const TakeBody body = pass_on;  // refers to it
    for (int tries = 0;; ++tries) {
      const uint64_t before = got;
      const auto answer = ask_once("GET", name.text(), {}, {}, &body, got);
      if (!refused.ok()) return refused;
      if (answer.ok()) return {};
      // A few bytes are no progress: a server could hold the reader for ever with them.
      if (got - before >= 2 * kLeastBytesPerSecond * static_cast<uint64_t>(kPatience.count())) tries = 0;
      if (answer.status().code() != Code::kUnavailable || tries >= kTries || cancelled_) return answer.status();
      std::this_thread::sleep_for(tries * kPause);
    }
  }

  Status remove(const Name& name) override { return ask("DELETE", name.text(), {}, {}).status(); }

  size_t max_files() const override { return kMaxNames; }

  void cancel() override { cancelled_ = true; }

 private:
  using Query = std::map<std::string, std::string>;

  // Moves the next `bytes` into `part`, fewer only at the end; `rest` keeps what was too much.
  static Status fill(uint64_t bytes, Give give, std::string* rest, std::string* part) {
    *part = std::exchange(*rest, {});
    while (part->size() < bytes) {
      std::string more;
      KV_RETURN_IF_ERROR(give(&more));
      if (more.empty()) return {};
      *part += more;
    }
    *rest = part->substr(bytes);
    part->resize(bytes);
    return {};
  }

  Status send_parts(const Name& name, const std::string& upload, uint64_t part_bytes, Give give, std::string rest,
                    std::string part) {
    std::string list = "<CompleteMultipartUpload>";
    for (int number = 1; !part.empty(); ++number) {
      const auto sent = ask("PUT", name.text(), {{"partNumber", std::to_string(number)}, {"uploadId", upload}}, part);
      if (!sent.ok()) return sent.status();
      const auto tag = sent->headers.find("etag");
      if (tag == sent->headers.end()) return {Code::kInternal, place() + ": a part was answered without ETag"};
      list += "<Part><PartNumber>" + std::to_string(number) + "</PartNumber><ETag>" + tag->second + "</ETag></Part>";
      KV_RETURN_IF_ERROR(fill(part_bytes, give, &rest, &part));
    }
    list += "</CompleteMultipartUpload>";
    const auto done = ask("POST", name.text(), {{"uploadId", upload}}, list);
    if (!done.ok()) return done.status();
    // The status is sent before the parts are joined, so an error may follow in the body.
    return done->body.find("<Error>") == std::string::npos ? Status() : error_in(*done);
  }

  // Repeats what may work later.
  Result<WebAnswer> ask(const std::string& method, const std::string& name, const Query& query,
                        std::string_view body) const {
    for (int tries = 1;; ++tries) {
      auto answer = ask_once(method, name, query, body, nullptr, 0);
      if (answer.ok() || answer.status().code() != Code::kUnavailable || tries == kTries || cancelled_) return answer;
      std::this_thread::sleep_for(tries * kPause);
    }
  }

  // `last`: also after cancel(), but only for a moment.
  Result<WebAnswer> ask_once(const std::string& method, const std::string& name, const Query& query,
                             std::string_view body, const TakeBody* take, uint64_t offset, bool last = false) const {
    constexpr std::chrono::seconds kLastPatience{3};
    S3Request request{.method = method,
                      .host = host_header(server_),
                      .path = "/" + bucket_ + (name.empty() ? "" : "/" + prefix_ + name),
                      .query = query,
                      .body = body};
    WebRequest web{.method = method, .target = s3_target(request), .headers = {}, .body = body};
    web.headers = sign_s3(request, credentials_, region_, std::time(nullptr));
    web.from_byte = offset;
    // While S3 joins the parts of an upload, it sends a blank now and then. That may take minutes.
    if (method == "POST" && query.contains("uploadId")) {
      web.deadline = std::chrono::steady_clock::now() + kJoinTime;
    } else {
      web.least_bytes_per_s = kLeastBytesPerSecond;
    }
    if (last) web.deadline = std::chrono::steady_clock::now() + kLastPatience;
    auto answer = ask_web(server_, web, take, kPatience, last ? nullptr : &cancelled_);
    if (!answer.ok()) return answer;
    if (answer->status / 100 != 2) return error_in(*answer);
    return answer;
  }

  std::string place() const { return "s3://" + bucket_ + "/" + prefix_; }

  Status error_in(const WebAnswer& answer) const {
    const std::string code = shortened(first(answer.body, "Code")), message = shortened(first(answer.body, "Message"));
    const Code kind = answer.status == 404                           ? Code::kNotFound
                      : answer.status == 403                         ? Code::kPermissionDenied
                      : answer.status >= 500 || answer.status == 429 ? Code::kUnavailable
                                                                     : Code::kInternal;
    return {kind, place() + ": " + (code.empty() ? "HTTP status " + std::to_string(answer.status) : code) +
                      (message.empty() ? "" : ": " + message)};
  }

  const Url server_;
  const std::string region_;
  const S3Credentials credentials_;
  const std::string bucket_;
  const std::string prefix_;  // empty, or ends with '/'
  std::atomic<bool> cancelled_{false};
};

}  // namespace

S3Environment read_s3_environment() {
  return {.credentials = {.key_id = variable("AWS_ACCESS_KEY_ID"),
                          .secret = variable("AWS_SECRET_ACCESS_KEY"),
                          .session_token = variable("AWS_SESSION_TOKEN")},
          .region = variable("AWS_REGION", variable("AWS_DEFAULT_REGION", "us-east-1").c_str()),
          .endpoint = variable("AWS_ENDPOINT_URL_S3", variable("AWS_ENDPOINT_URL").c_str())};
}

Result<std::unique_ptr<Place>> make_s3_place(const std::string& where, const S3Environment& environment) {
  std::string rest = where.substr(std::string_view("s3://").size());
  std::string region = environment.region, endpoint = environment.endpoint;
  if (const size_t question = rest.find('?'); question != rest.npos) {
    std::string options = rest.substr(question + 1);
    rest.resize(question);
    while (!options.empty()) {
      const size_t end = options.find('&');
      const std::string option = options.substr(0, end);
      options = end == options.npos ? "" : options.substr(end + 1);
      if (option.starts_with("region=")) {
        region = option.substr(7);
      } else if (option.starts_with("endpoint=")) {
        endpoint = option.substr(9);
      } else {
        return invalid_argument("\"" + where + "\": after the question mark, only region= and endpoint= are known");
      }
    }
  }
  const std::string bucket = rest.substr(0, rest.find('/'));
  std::string prefix = bucket.size() < rest.size() ? rest.substr(bucket.size() + 1) : "";
  if (bucket.empty()) return invalid_argument("\"" + where + "\" names no bucket: write s3://BUCKET/PREFIX");
  if (!prefix.empty() && !prefix.ends_with('/')) prefix += '/';
  if (endpoint.empty()) endpoint = "https://s3." + region + ".amazonaws.com:443";
  auto server = parse_url(with_port(endpoint));
  if (!server.ok()) return invalid_argument("the endpoint of " + where + ": " + server.status().text());
  if (environment.credentials.key_id.empty() || environment.credentials.secret.empty()) {
    return invalid_argument("backups to S3 need AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment");
  }
  return std::unique_ptr<Place>(std::make_unique<S3Place>(*std::move(server), std::move(region),
                                                          environment.credentials, bucket, std::move(prefix)));
}

}  // namespace kv::archive
