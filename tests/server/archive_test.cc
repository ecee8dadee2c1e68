// Where scheduled backups are kept: names, schedules, signatures, and the directory.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <thread>

#include "archive/place.h"
#include "archive/s3_signature.h"
#include "archive/schedule.h"
#include "archive/timeline.h"
#include "archive/web_client.h"
#include "fixture.h"

namespace kv::archive {
namespace {

TEST(Archive, A_name_is_read_as_it_was_written) {
  const Name name{0xcdf818194e3a8c32, 1'766'336'714'000, 1204};
  EXPECT_EQ(name.text(), "kvd-cdf818194e3a8c32-20251221T170514Z-r1204.backup");
  const auto read = Name::parse(name.text());
  ASSERT_TRUE(read);
  EXPECT_EQ(read->cluster_id, name.cluster_id);
  EXPECT_EQ(read->time_ms, name.time_ms);
  EXPECT_EQ(read->revision, name.revision);
  for (const char* other :
       {"", "kvd.db", "kvd-cdf818194e3a8c32-20251221T170514Z-r4.backup.part",
        "kvd-cdf818194e3a8c3x-20251221T170514Z-r4.backup", "kvd-cdf818194e3a8c32-20251341T170514Z-r4.backup",
        "kvd-cdf818194e3a8c32-20251221T170514Z-r.backup", "kvd-cdf818194e3a8c32-20251221T170514Z.backup"}) {
    EXPECT_FALSE(Name::parse(other)) << other;
  }
}

TEST(Archive, A_name_says_which_entries_of_which_timeline_a_file_has) {
  const std::string start = "kvd-cdf818194e3a8c32-20251221T170514Z-r4";
  const auto log = Name::parse(start + "-t000000ab-i7-19-0000cdef.log");
  ASSERT_TRUE(log);
  EXPECT_EQ(std::tuple(log->timeline, log->first_index, log->index, log->fingerprint),
            std::tuple(0xabu, 7u, 19u, 0xcdefu));
  for (const char* end : {".log", "-t000000ab-i20-19-0000cdef.log", "-t000000ab-i0-19-0000cdef.log",
                          "-t000000ab-i7-19-0000cdef.backup", "-t00000000-i19-0000cdef.backup", "-t"})
    EXPECT_FALSE(Name::parse(start + end)) << end;
}

TEST(Archive, The_log_is_kept_from_the_oldest_backup_on_and_its_gaps_are_seen) {
  const auto file = [](uint64_t first, uint64_t last, uint32_t timeline = 1) {
    return Stored{{.time_ms = static_cast<int64_t>(last), .timeline = timeline, .first_index = first, .index = last}};
  };
  const auto all = timelines_of({file(0, 50), file(0, 10), file(0, 20), file(11, 15), file(13, 14), file(14, 21),
                                 file(22, 30), file(32, 60), file(31, 31, 2)});
  ASSERT_EQ(all.size(), 2u);
  std::vector<uint64_t> ends;
  for (const auto& span : all[0].spans()) ends.insert(ends.end(), {span.from.index, span.to.index});
  EXPECT_THAT(ends, testing::ElementsAre(10, 30, 50, 60));
  const auto expired = [&](size_t keep, int64_t latest_ms) {
    std::vector<uint64_t> indexes;
    for (const Name& name : all[0].expired(keep, latest_ms)) indexes.push_back(name.index);
    return indexes;
  };
  EXPECT_THAT(expired(2, 100), testing::ElementsAre(10, 15, 14));
  EXPECT_THAT(expired(1, 40), testing::ElementsAre(10, 15, 14));
  EXPECT_THAT(expired(0, 100), testing::IsEmpty());
  EXPECT_THAT(expired(4, 100), testing::IsEmpty());
}

// A file of the log follows each backup. Their times are given in minutes.
Timeline timeline_at(std::initializer_list<int64_t> minutes) {
  Timeline timeline;
  uint64_t index = 0;
  for (const int64_t minute : minutes) {
    index += 10;
    timeline.backups.push_back({{.time_ms = minute * 60'000, .index = index}});
    timeline.log.push_back({{.time_ms = minute * 60'000, .first_index = index - 5, .index = index + 4}});
  }
  return timeline;
}

TEST(Archive, A_leader_whose_clock_is_behind_keeps_the_log_of_earlier_backups) {
  EXPECT_TRUE(timeline_at({60, 70, 80, 1}).expired(4, 2 * 60'000).empty());
}

TEST(Archive, A_schedule_says_how_often_and_how_many) {
  const auto hours = [](const std::string& text) -> Result<int64_t> {
    if (text == "1h") return 3'600'000;
    return invalid_argument("no duration");
  };
  const auto both = Schedule::parse("every 1h keep 48", hours);
  ASSERT_TRUE(both.ok());
  EXPECT_EQ(both->interval_ms, 3'600'000);
  EXPECT_EQ(both->keep, 48u);
  EXPECT_EQ(Schedule::parse(" every  1h ", hours).value().keep, 0u);
  for (const char* wrong : {"", "1h", "every", "every day", "every 1h keep", "every 1h keep 0", "every 1h keep 4 x"})
    EXPECT_FALSE(Schedule::parse(wrong, hours).ok()) << wrong;
}

// Amazon's own examples: https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
TEST(Archive, Requests_are_signed_as_Amazon_describes) {
  const S3Credentials credentials{"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
  constexpr int64_t kThen = 1'369'353'600;
  S3Request request{
      .method = "GET", .host = "examplebucket.s3.amazonaws.com", .path = "/", .query = {{"lifecycle", ""}}};
  EXPECT_THAT(sign_s3(request, credentials, "us-east-1", kThen)["authorization"],
              testing::EndsWith("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
  request.query = {{"prefix", "J"}, {"max-keys", "2"}};
  EXPECT_THAT(sign_s3(request, credentials, "us-east-1", kThen)["authorization"],
              testing::EndsWith("34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"));
  request.path = "/a b/ü";
  EXPECT_EQ(s3_target(request), "/a%20b/%C3%BC?max-keys=2&prefix=J");
}

// Asks a server that answers with `first`, and then with `again` until the client has gone or it was sent 3,000 times.
Result<WebAnswer> ask_server_that_sends(const std::string& first, const std::string& again,
                                        std::chrono::milliseconds pause, std::chrono::seconds patience) {
  const int listener = ::socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  EXPECT_EQ(::bind(listener, reinterpret_cast<sockaddr*>(&address), size), 0);
  EXPECT_EQ(::getsockname(listener, reinterpret_cast<sockaddr*>(&address), &size), 0);
  EXPECT_EQ(::listen(listener, 1), 0);
  std::thread server([&] {
    const int client = ::accept(listener, nullptr, nullptr);
    std::string_view next = first;
    for (int i = 0; i <= 3000 && ::send(client, next.data(), next.size(), MSG_NOSIGNAL) > 0; ++i) {
      next = again;
      std::this_thread::sleep_for(pause);
    }
    ::close(client);
  });
  const Url url = parse_url("http://127.0.0.1:" + std::to_string(ntohs(address.sin_port))).value();
  auto answer = ask_web(url, {.method = "GET", .target = "/", .least_bytes_per_s = 1000}, nullptr, patience);
  ::shutdown(listener, SHUT_RDWR);
  server.join();
  ::close(listener);
  return answer;
}

TEST(Archive, An_answer_that_trickles_is_given_up) {
  const auto answer = ask_server_that_sends("HTTP/1.1 200 OK\r\nContent-Length: 3000\r\n\r\n", " ",
                                            std::chrono::milliseconds(20), std::chrono::seconds(1));
  EXPECT_THAT(answer.status().text(), testing::HasSubstr("timeout"));
}

TEST(Archive, An_endless_head_and_a_long_trailer_are_refused) {
  const std::string ok = "HTTP/1.1 200 OK\r\n";
  const std::string trailer = "Transfer-Encoding: chunked\r\n\r\n0\r\nX: " + std::string(70'000, 'a') + "\r\n\r\n";
  for (const std::string& first : {ok + "X", ok + trailer}) {
    const auto answer = ask_server_that_sends(first, ": " + std::string(1000, 'a') + "\r\nX",
                                              std::chrono::milliseconds(5), std::chrono::seconds(60));
    EXPECT_THAT(answer.status().text(), testing::HasSubstr("too long"));
  }
}

TEST(Archive, A_directory_holds_whole_backups_alone) {
  const server::TempDirectory directory;
  const auto place = Place::at(directory.path() + "/backups").value();
  EXPECT_TRUE(place->list().value().empty());
  const Name first{1, 1000}, second{1, 2000};
  int pieces = 2;
  ASSERT_TRUE(place
                  ->write(second, 2,
                          [&](std::string* bytes) -> Status {
                            *bytes = pieces-- > 0 ? "x" : "";
                            return {};
                          })
                  .ok());
  const Status broken = place->write(first, 2, [&](std::string*) -> Status { return {Code::kCanceled, "stop"}; });
  EXPECT_EQ(broken.code(), Code::kCanceled);
  const auto stored = place->list().value();
  ASSERT_EQ(stored.size(), 1u);
  EXPECT_EQ(stored[0].name.time_ms, 2000);
  EXPECT_EQ(stored[0].bytes, 2u);
  EXPECT_EQ(place->read_checked(second, [](std::string_view) { return Status(); }).code(), Code::kDataLoss);
  EXPECT_TRUE(place->remove(second).ok());
  EXPECT_EQ(place->read(second, [](std::string_view) { return Status(); }).code(), Code::kNotFound);
}

}  // namespace
}  // namespace kv::archive
