#include "proxy/key_prefix.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "client/model/types.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::proxy {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

// Calls `visit` with each field of bytes in `message` and in the messages that it has, also with empty ones.
template <typename Visit>
void visit_bytes(Message& message, const Visit& visit) {
  const auto& fields = *message.GetReflection();
  for (int i = 0; i < message.GetDescriptor()->field_count(); ++i) {
    const FieldDescriptor* const field = message.GetDescriptor()->field(i);
    if (field->type() == FieldDescriptor::TYPE_BYTES) visit(message, field);
    if (field->type() != FieldDescriptor::TYPE_MESSAGE) continue;
    if (field->is_repeated()) {
      for (int n = 0; n < fields.FieldSize(message, field); ++n)
        visit_bytes(*fields.MutableRepeatedMessage(&message, field, n), visit);
    } else if (fields.HasField(message, field)) {
      visit_bytes(*fields.MutableMessage(&message, field), visit);
    }
  }
}

bool holds_key(const FieldDescriptor* field) { return field->name() == "key" || field->name() == "name"; }

void add_key_prefix(const std::string& prefix, Message& request) {
  visit_bytes(request, [&](Message& message, const FieldDescriptor* field) {
    const bool is_end = field->name() == "range_end";
    if (!is_end && !holds_key(field)) return;
    const std::string key = message.GetReflection()->GetString(message, field);
    const std::string& type = message.GetDescriptor()->name();
    const bool writes = type == "PutRequest" || type == "DeleteRangeRequest" || type == "UnlockRequest";
    // A write without a key must remain an error.
    if (key.empty() && (is_end || writes)) return;
    message.GetReflection()->SetString(
        &message, field, is_end && key == client::unbounded() ? client::prefix_end(prefix) : prefix + key);
  });
}

std::unique_ptr<Message> without_key_prefix(const std::string& prefix, const Message& response) {
  std::unique_ptr<Message> copy(response.New());
  copy->CopyFrom(response);
  remove_key_prefix(prefix, *copy);
  return copy;
}

class PrefixedStream final : public api::ServerStream {
 public:
  PrefixedStream(std::shared_ptr<api::ServerStream> client, std::string prefix)
      : client_(std::move(client)), prefix_(std::move(prefix)) {}

  const CallPtr& call() const override { return client_->call(); }
  bool write(const Message& response) override { return client_->write(*without_key_prefix(prefix_, response)); }
  bool compresses() const override { return client_->compresses(); }
  void finish(Status status) override { client_->finish(std::move(status)); }
  size_t queued_bytes() const override { return client_->queued_bytes(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override {
    client_->on_drained(below_bytes, std::move(ready));
  }
  void pause_reading() override { client_->pause_reading(); }
  void resume_reading() override { client_->resume_reading(); }

  api::ServerStream& client() const { return *client_; }

  // The callbacks own the handler, so they must be where the front end drops them.
  void hand_over_callbacks() {
    client_->on_request = [prefix = prefix_, take = std::exchange(on_request, nullptr)](api::MessagePtr request) {
      add_key_prefix(prefix, *request);
      take(std::move(request));
    };
    client_->on_half_close = std::exchange(on_half_close, nullptr);
    client_->on_cancel = std::exchange(on_cancel, nullptr);
  }

 private:
  const std::shared_ptr<api::ServerStream> client_;
  const std::string prefix_;
};

}  // namespace

void remove_key_prefix(const std::string& prefix, Message& response) {
  visit_bytes(response, [&](Message& message, const FieldDescriptor* field) {
    if (!holds_key(field)) return;
    const std::string key = message.GetReflection()->GetString(message, field);
    if (key.starts_with(prefix)) message.GetReflection()->SetString(&message, field, key.substr(prefix.size()));
  });
  // A lease may have keys elsewhere, too.
  using Lease = etcdserverpb::LeaseTimeToLiveResponse;
  if (response.GetDescriptor() == Lease::descriptor()) {
    auto& lease = static_cast<Lease&>(response);
    for (const std::string& key : std::exchange(*lease.mutable_keys(), {}))
      if (key.starts_with(prefix)) lease.add_keys(key.substr(prefix.size()));
  }
}

bool removes_prefix(const api::ServerStream& stream) { return dynamic_cast<const PrefixedStream*>(&stream) != nullptr; }

api::ServerStream& unprefixed(api::ServerStream& stream) {
  const auto* const prefixed = dynamic_cast<const PrefixedStream*>(&stream);
  return prefixed != nullptr ? prefixed->client() : stream;
}

bool is_prefixed(std::string_view path) { return !path.starts_with("/etcdserverpb.Auth/"); }

api::Row below_prefix(api::Row row, const std::string& prefix) {
  if (prefix.empty() || !is_prefixed(row.path)) return row;
  if (row.kind == api::Kind::kUnary) {
    row.unary = [prefix, serve = std::move(row.unary)](CallPtr call, api::MessagePtr request, api::UnaryDone done) {
      add_key_prefix(prefix, *request);
      serve(std::move(call), std::move(request), std::move(done));
    };
  } else {
    row.stream = [prefix, serve = std::move(row.stream)](std::shared_ptr<api::ServerStream> client) {
      const auto stream = std::make_shared<PrefixedStream>(std::move(client), prefix);
      serve(stream);
      stream->hand_over_callbacks();
    };
  }
  return row;
}

}  // namespace kv::proxy
