// What HTTP/1 needs beside Beast's parser.
#pragma once

#include <boost/asio/buffer.hpp>
#include <boost/beast/core/string.hpp>
#include <boost/beast/http/message.hpp>
#include <boost/optional.hpp>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <string>

namespace kv::api {

// RFC 9110, 5.6.7.
inline std::string http_date() {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  gmtime_r(&now, &parts);
  char text[40];
  const size_t size = std::strftime(text, sizeof text, "%a, %d %b %Y %H:%M:%S GMT", &parts);
  return {text, size};
}

// Beast's parser puts the received part of the body into a string, and we take it from there piece by piece.
struct PieceBody {
  using value_type = std::string;
  struct reader {
    template <bool kIsRequest, typename Fields>
    reader(boost::beast::http::header<kIsRequest, Fields>&, value_type& body) : body_(body) {}
    void init(const boost::optional<uint64_t>&, boost::system::error_code& error) { error = {}; }
    template <typename Buffers>
    size_t put(const Buffers& buffers, boost::system::error_code& error) {
      error = {};
      size_t size = 0;
      for (auto at = boost::asio::buffer_sequence_begin(buffers); at != boost::asio::buffer_sequence_end(buffers);
           ++at) {
        const boost::asio::const_buffer buffer(*at);
        body_.append(static_cast<const char*>(buffer.data()), buffer.size());
        size += buffer.size();
      }
      return size;
    }
    void finish(boost::system::error_code& error) { error = {}; }

   private:
    value_type& body_;
  };
};

// Beast treats a request whose last transfer coding is not `chunked` as one without a body, and decodes
// no other coding.
template <typename Message>
bool is_chunked(const Message& message) {
  return message.version() >= 11 && message.count(boost::beast::http::field::transfer_encoding) == 1 &&
         boost::beast::iequals(message[boost::beast::http::field::transfer_encoding], "chunked");
}

}  // namespace kv::api
