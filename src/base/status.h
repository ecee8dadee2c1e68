// Status: the result of a call that can fail; Result<T>: a value or a Status.
//
// The codes are gRPC's, because those are the codes on the wire, and a translation table would be one more source of
// errors. Texts that clients compare are exactly etcd's (docs/api.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>

#include "base/check.h"

namespace kv {

enum class Code : uint8_t {
  kOk = 0,
  kCanceled = 1,
  kUnknown = 2,
  kInvalidArgument = 3,
  kDeadlineExceeded = 4,
  kNotFound = 5,
  kAlreadyExists = 6,
  kPermissionDenied = 7,
  kResourceExhausted = 8,
  kFailedPrecondition = 9,
  kAborted = 10,
  kOutOfRange = 11,
  kUnimplemented = 12,
  kInternal = 13,
  kUnavailable = 14,
  kDataLoss = 15,
  kUnauthenticated = 16,
};

std::string_view code_name(Code code);

// A code and a text for people. Cheap to move; an ok Status allocates nothing.
class [[nodiscard]] Status {
 public:
  Status() = default;
  Status(Code code, std::string text) : code_(code), text_(std::move(text)) {}

  static Status ok_status() { return {}; }

  bool ok() const { return code_ == Code::kOk; }
  Code code() const { return code_; }
  const std::string& text() const { return text_; }
  // "Code: text", for logs.
  std::string to_string() const;

  bool operator==(const Status&) const = default;
  bool operator==(Code code) const { return code_ == code; }

 private:
  Code code_ = Code::kOk;
  std::string text_;
};

// A T, or the Status that says why there is no value. Never holds an ok Status.
template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : state_(std::move(value)) {}  // NOLINT: a value is a result
  Result(Status status) : state_(std::move(status)) {  // NOLINT: so is an error
    KV_CHECK(!std::get<Status>(state_).ok(), "a Result without a value needs an error");
  }

  bool ok() const { return std::holds_alternative<T>(state_); }
  // As ok(). A Result<bool> doesn't have it: a reader would take it for the value.
  explicit operator bool() const requires(!std::is_same_v<T, bool>) { return ok(); }
  Status status() const { return ok() ? Status() : std::get<Status>(state_); }

  T& value() & {
    KV_CHECK(ok(), status().to_string());
    return std::get<T>(state_);
  }
  const T& value() const& {
    KV_CHECK(ok(), status().to_string());
    return std::get<T>(state_);
  }
  // By value, so that `for (auto& kv : client.get("a").value().kvs)` doesn't read what is destroyed already. With ->
  // on a temporary it does: name the result first.
  T value() && {
    KV_CHECK(ok(), status().to_string());
    return std::get<T>(std::move(state_));
  }
  T value_or(T otherwise) const& { return ok() ? value() : otherwise; }
  T value_or(T otherwise) && { return ok() ? std::move(*this).value() : std::move(otherwise); }
  T& operator*() & { return value(); }
  const T& operator*() const& { return value(); }
  T operator*() && { return std::move(*this).value(); }
  T* operator->() { return &value(); }
  const T* operator->() const { return &value(); }

 private:
  std::variant<T, Status> state_;
};

inline Status invalid_argument(std::string text) { return {Code::kInvalidArgument, std::move(text)}; }

// Returns from the calling function when `expr` is not ok.
#define KV_RETURN_IF_ERROR(expr)                     \
  do {                                               \
    if (::kv::Status kv_status_ = (expr); !kv_status_.ok()) return kv_status_; \
  } while (false)

}  // namespace kv
