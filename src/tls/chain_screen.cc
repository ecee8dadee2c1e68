#include "tls/chain_screen.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>

namespace kv::tls {
namespace {

using namespace std::string_view_literals;

constexpr int kMaxCertificates = 16;
constexpr int kMaxElements = 100 * kMaxCertificates;             // of DER, without the contents of extensions
constexpr size_t kDecodedFactor = 8, kDecodedElementBytes = 56;  // measured

constexpr uint8_t kBitString = 0x03, kObjectId = 0x06, kSequence = 0x30, kSet = 0x31, kVersion = 0xa0;
constexpr uint8_t kConstructed = 0x20, kLongTag = 0x1f;

constexpr std::string_view kRsa = "\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01"sv;
constexpr std::string_view kRsaPss = "\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a"sv;
constexpr std::string_view kEllipticCurve = "\x2a\x86\x48\xce\x3d\x02\x01"sv;
constexpr std::string_view kEd25519 = "\x2b\x65\x70"sv, kEd448 = "\x2b\x65\x71"sv;

struct Element {
  uint8_t tag;
  std::string_view content;
};

// After an error everything that it reads is empty, and failed() is true.
class Cursor {
 public:
  explicit Cursor(std::string_view bytes) : left_(bytes) {}
  bool empty() const { return left_.empty(); }
  bool failed() const { return failed_; }

  // A vector of TLS, whose length takes `width` bytes.
  std::string_view vector(size_t width) { return take(number(width)); }

  // Long tags and indefinite lengths are errors: DER has none in a certificate.
  Element element() {
    const auto tag = static_cast<uint8_t>(number(1));
    const size_t length = number(1);
    if ((tag & kLongTag) == kLongTag || length == 0x80 || length > 0x83) return {0, take(SIZE_MAX)};
    return {tag, take(length < 0x80 ? length : number(length - 0x80))};
  }

 private:
  std::string_view take(size_t bytes) {
    failed_ |= bytes > left_.size();
    const std::string_view taken = failed_ ? std::string_view() : left_.substr(0, bytes);
    left_.remove_prefix(failed_ ? left_.size() : bytes);
    return taken;
  }
  size_t number(size_t width) {
    size_t value = 0;
    for (const char byte : take(width)) value = value << 8 | static_cast<uint8_t>(byte);
    return value;
  }

  std::string_view left_;
  bool failed_ = false;
};

// Subtracts the number of elements from `left`, and stops below 0. False: this is not DER.
bool count_elements(std::string_view bytes, int* left) {
  Cursor in(bytes);
  while (!in.empty() && --*left >= 0) {
    const Element element = in.element();
    // OpenSSL reads a list even if its tag says that it has no parts.
    if (element.tag == kSequence - kConstructed || element.tag == kSet - kConstructed) return false;
    if ((element.tag & kConstructed) != 0 && !count_elements(element.content, left)) return false;
  }
  return !in.failed();
}

// RFC 5280, 4.1.
bool has_usual_key(std::string_view certificate) {
  Cursor fields(Cursor(Cursor(certificate).element().content).element().content);
  if (fields.element().tag == kVersion) fields.element();          // the serial number
  for (int skipped = 0; skipped < 4; ++skipped) fields.element();  // signature, issuer, validity, subject
  Cursor key_info(fields.element().content);
  const Element identifier = key_info.element(), key = key_info.element();
  Cursor algorithm(identifier.content);
  const auto [tag, name] = algorithm.element();
  if (identifier.tag != kSequence || tag != kObjectId || key.tag != kBitString) return false;
  if (name == kEllipticCurve) return algorithm.element().tag == kObjectId && key.content.starts_with("\0\4"sv);
  return name == kRsa || name == kRsaPss || name == kEd25519 || name == kEd448;
}

}  // namespace

ScreenedChain screen_chain(std::string_view message, bool is_tls_13) {
  constexpr const char* kMalformed = "the certificate chain is malformed";
  Cursor body(message);
  if (is_tls_13) body.vector(1);  // the request's context
  Cursor list(body.vector(3));
  int elements_left = kMaxElements;
  for (int count = 1; !list.empty(); ++count) {
    const std::string_view certificate = list.vector(3);
    if (is_tls_13) list.vector(2);  // its extensions
    if (list.failed() || !count_elements(certificate, &elements_left)) return {kMalformed};
    if (count > kMaxCertificates || elements_left < 0) return {"the certificate chain has too many parts"};
    if (!has_usual_key(certificate))
      return {"a certificate's key is not RSA, EdDSA, or an uncompressed point on a named curve"};
  }
  if (body.failed()) return {kMalformed};
  const auto elements = static_cast<size_t>(kMaxElements - elements_left);
  return {.decoded_bytes = std::max(kDecodedFactor * message.size(), kDecodedElementBytes * elements)};
}

}  // namespace kv::tls
