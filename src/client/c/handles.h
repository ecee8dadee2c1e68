// What the sources of the C interface share: handles that several of them use, and the way from C++ to C. Internal.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <exception>
#include <memory>
#include <new>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

#include "client/c/kv.h"
#include "client/client.h"

struct kv_client {
  std::unique_ptr<kv::client::Client> client;
};
struct kv_result {
  kv::client::GetResponse response;
};

namespace kv::client::c {

inline kv_code tell(const Status& status, kv_error* error) {
  const auto code = static_cast<kv_code>(status.code());
  if (error == nullptr) return code;
  error->code = code;
  const size_t size = std::min(status.text().size(), sizeof error->text - 1);
  std::memcpy(error->text, status.text().data(), size);
  error->text[size] = '\0';
  return code;
}

inline Status missing(const char* what) { return Status(Code::kInvalidArgument, std::string(what) + " is NULL"); }

// Runs `call` and turns exceptions into errors: C can't catch them.
template <typename Call>
kv_code guarded(kv_error* error, Call&& call) {
  try {
    return tell(call(), error);
  } catch (const std::bad_alloc&) {
    return tell(Status(Code::kResourceExhausted, "out of memory"), error);
  } catch (const std::exception& e) {
    return tell(Status(Code::kInternal, e.what()), error);
  } catch (...) {
    return tell(Status(Code::kInternal, "unknown exception"), error);
  }
}

template <typename T>
void set(T* to, T value) {
  if (to != nullptr) *to = value;
}

inline std::string_view bytes(const char* data, size_t size) { return {data, data != nullptr ? size : 0}; }

inline Wait within(int64_t timeout_ms, std::stop_token stop = {}) {
  if (timeout_ms < 0) return {.stop = std::move(stop)};
  return at_most(std::chrono::milliseconds(timeout_ms), std::move(stop));
}

}  // namespace kv::client::c
