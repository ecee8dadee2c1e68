#include "api/net/grpc_call.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <string>

#include "api/net/grpc_stream_call.h"
#include "api/net/grpc_unary_call.h"
#include "api/net/io/block_pool.h"
#include "api/net/io/parse_thread.h"
#include "base/check.h"
#include "base/system/urgent_work.h"

namespace kv::api {
namespace {

constexpr std::array<std::string_view, kCodes> kCodeTexts = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                                             "9", "10", "11", "12", "13", "14", "15", "16"};
std::string_view text_of(Code code) { return kCodeTexts[static_cast<size_t>(code)]; }

constexpr HeaderField kStatusOk{":status", "200", true};
constexpr HeaderField kContentType{"content-type", "application/grpc", true};
constexpr HeaderField kEncodingGzip{"grpc-encoding", "gzip", true};
constexpr HeaderField kGrpcOk{"grpc-status", "0", true};

using Metadata = std::vector<std::pair<std::string, std::string>>;

// The fields of a head or of trailers, to be passed to the session. Keeps the values that had to be encoded.
class Fields {
 public:
  void add(HeaderField field) { fields_.push_back(field); }
  void add_encoded(std::string_view name, std::string value) {
    encoded_.push_back(std::make_unique<std::string>(std::move(value)));
    fields_.push_back({name, *encoded_.back()});
  }
  void add_metadata(const Metadata& metadata) {
    for (const auto& [key, value] : metadata) {
      if (key.ends_with("-bin")) {
        add_encoded(key, base64_encode(value));
      } else {
        fields_.push_back({key, value});
      }
    }
  }
  std::span<const HeaderField> get() const { return fields_; }

 private:
  std::vector<HeaderField> fields_;
  std::vector<std::unique_ptr<std::string>> encoded_;
};

void add_status(Fields& fields, const Status& status) {
  fields.add({"grpc-status", text_of(status.code()), true});
  if (!status.text().empty()) fields.add_encoded("grpc-message", percent_encode(status.text()));
}

// Takes the metadata of `head` into `context`.
Status fill_context(CallContext& context, RequestHead& head, Http2Session& session, const ServerCore& core) {
  context.peer = core.options.trusted_proxies.client_of(session.peer(), head.headers);
  context.connection = session.connection();
  context.client = session.client();
  // Only here: in the JSON gateway, a certificate does not identify the user (CVE-2018-16886).
  context.certificate_user = session.certificate_user();
  context.metadata = std::move(head.headers);
  head.headers.clear();
  std::string authorization;
  size_t parts_bytes = 0;
  for (size_t i = 0; i < context.metadata.size(); ++i) {
    auto& [key, value] = context.metadata[i];
    if (key.ends_with("-bin")) {
      // Several values of one key may arrive joined by commas.
      std::string_view rest = value;
      Metadata more;
      while (true) {
        const size_t comma = rest.find(',');
        std::optional<std::string> bytes = base64_decode(rest.substr(0, comma));
        if (!bytes) return {Code::kInternal, "malformed binary metadata in header \"" + key + "\""};
        // Each further value is a field with a copy of the key, for which the client has sent only a comma.
        constexpr size_t kMaxPartsBytes = 2 << 10;
        if (!more.empty()) parts_bytes += sizeof(Metadata::value_type) + key.size();
        if (parts_bytes > kMaxPartsBytes)
          return {Code::kResourceExhausted, "grpc: received binary metadata with too many values"};
        more.emplace_back(key, std::move(*bytes));
        if (comma == std::string_view::npos) break;
        rest.remove_prefix(comma + 1);
      }
      value = std::move(more.front().second);
      const auto place = context.metadata.begin() + static_cast<ptrdiff_t>(i) + 1;
      context.metadata.insert(place, std::make_move_iterator(more.begin() + 1), std::make_move_iterator(more.end()));
      i += more.size() - 1;
    } else if (key == "token") {
      context.token = value;
    } else if (key == "authorization") {
      // As in etcd: used when there is no `token`.
      authorization = value;
    } else if (key == "grpcgateway-accept") {
      // A separate grpc-gateway calls for its own clients. As in etcd, they don't get the rights of its certificate.
      context.certificate_user.reset();
    } else if (key == "hasleader") {
      context.has_leader = value == "true";
    } else if (key == "if-ready") {
      if (value == "true" && !core.options.is_ready()) return {Code::kUnavailable, "kvd: the member is starting"};
    } else if (key == "at-revision") {
      const auto [end, wrong] = std::from_chars(value.data(), value.data() + value.size(), context.at_revision);
      if (wrong != std::errc() || end != value.data() + value.size() || context.at_revision < -1)
        return {Code::kInvalidArgument, "metadata at-revision must be a revision, or -1"};
    }
  }
  if (context.token.empty()) context.token = std::move(authorization);
  if (!head.timeout.empty()) {
    const std::optional<int64_t> timeout_ms = parse_timeout_ms(head.timeout);
    if (!timeout_ms) return {Code::kInternal, "malformed grpc-timeout: \"" + head.timeout + "\""};
    context.deadline_ms = session.thread().now_ms() + *timeout_ms;
  }
  return {};
}

Status unknown_method(const ServerCore& core, const std::string& path) {
  const size_t slash = path.rfind('/');
  if (!path.starts_with('/') || slash == 0) {
    return {Code::kUnimplemented, "malformed method name: \"" + path + "\""};
  }
  const std::string service = path.substr(1, slash - 1);
  if (!core.has_service(path)) return {Code::kUnimplemented, "unknown service " + service};
  return {Code::kUnimplemented, "unknown method " + path.substr(slash + 1) + " for service " + service};
}

// protobuf keeps fields that it does not know, in up to thirty times the memory of their bytes. They would also travel
// to other members, nested more deeply than those parse.
MessagePtr without_unknown_fields(MessagePtr message, size_t wire_bytes) {
  constexpr size_t kHarmlessBytes = 256;  // thousands of requests may wait
  const google::protobuf::Descriptor& type = *message->GetDescriptor();
  bool flat = true;
  for (int i = 0; i < type.field_count() && flat; ++i) flat = type.field(i)->message_type() == nullptr;
  // The others are transactions, for whose depth the log has room, and watches, which stay at this member.
  if (flat ? !message->GetReflection()->GetUnknownFields(*message).empty() : wire_bytes > kHarmlessBytes)
    message->DiscardUnknownFields();
  // A field that was sent twice keeps the space of its longer value, too.
  if (wire_bytes <= kHarmlessBytes || message->ByteSizeLong() + kHarmlessBytes >= wire_bytes) return message;
  // It keeps the space that they had, so it is parsed again. A copy could double a hundred megabytes.
  const std::string bytes = message->SerializeAsString();
  message.reset(message->New());
  KV_CHECK(message->ParseFromString(bytes), "a message that was parsed can be parsed again");
  return message;
}

}  // namespace

bool is_grpc(std::string_view content_type) {
  constexpr std::string_view kBase = "application/grpc";
  if (!content_type.starts_with(kBase)) return false;
  return content_type.size() == kBase.size() || content_type[kBase.size()] == '+' || content_type[kBase.size()] == ';';
}

Result<Http2Stream*> open_grpc_call(const std::shared_ptr<ServerCore>& core, Http2Session& session, RequestHead& head) {
  if (head.method != "POST") {
    return Status(Code::kInternal, "gRPC requests must use POST, not " + head.method);
  }
  const Method* const method = core->find_method(head.path);
  if (method == nullptr) return unknown_method(*core, head.path);
  const bool gzip_in = head.encoding == "gzip";
  if (!gzip_in && !head.encoding.empty() && head.encoding != "identity") {
    return Status(Code::kUnimplemented,
                  "grpc: Decompressor is not installed for grpc-encoding \"" + head.encoding + "\"");
  }
  // As in etcd's server: a client that compresses gets compressed answers.
  const bool gzip_out =
      gzip_in && (head.accept_encoding.empty() || head.accept_encoding.find("gzip") != std::string::npos);
  const GrpcCall::Origin origin{
      .thread = session.thread(),
      .method = *method,
      .max_request_bytes = std::min(core->options.max_request_bytes, method->row->max_request_bytes),
      .max_response_bytes = core->options.max_response_bytes,
      .request_timeout_ms = core->options.body_timeout_ms,
      .gzip_in = gzip_in,
      .gzip_out = gzip_out};
  if (method->row->kind == Kind::kUnary) {
    auto call = std::allocate_shared<GrpcUnaryCall>(PoolAllocator<GrpcUnaryCall>(), origin, core->parser);
    KV_RETURN_IF_ERROR(fill_context(*call, head, session, *core));
    call->trace(*call);
    call->memory = &core->memory;
    call->keep(call);
    return call.get();
  }
  auto call = std::make_shared<GrpcStreamCall>(origin, method->row->short_queue ? nullptr : session.stream_room(),
                                               session.work_line());
  KV_RETURN_IF_ERROR(fill_context(call->context(), head, session, *core));
  call->trace(call->context());
  call->context().memory = &core->memory;
  call->keep(call);
  return call.get();
}

GrpcCall::GrpcCall(const Origin& origin)
    : thread_(origin.thread.shared_from_this()),
      method_(origin.method),
      reader_(origin.max_request_bytes),
      max_request_bytes_(origin.max_request_bytes),
      max_response_bytes_(origin.max_response_bytes),
      gzip_in_(origin.gzip_in),
      gzip_out_(origin.gzip_out) {}

// A megabyte takes some 30 ms, and the other clients of this thread wait meanwhile.
size_t GrpcCall::most_gzip_bytes() const {
  if (UrgentWork::on_this_thread()) return 0;
  if (thread_->is_current() && thread_->is_overdue()) return 4 << 10;
  return thread_->is_current() || ParseThread::is_current() ? 64 << 10 : 4 << 20;
}

Result<MessagePtr> GrpcCall::parse(const FrameReader::Frame& frame, size_t max_inflated, size_t max_fields,
                                   const MemoryBudget* budget) const {
  MessagePtr message(method_.row->request_prototype->New());
  std::string inflated;
  std::string_view bytes = frame.payload;
  if (frame.compressed) {
    if (!gzip_in_) {
      return Status(Code::kInternal, "grpc: compressed flag set with identity or empty encoding");
    }
    Result<std::string> result = gunzip(bytes, std::min(max_request_bytes_, max_inflated));
    if (!result.ok()) return result.status();
    inflated = *std::move(result);
    bytes = inflated;
  }
  const google::protobuf::Descriptor& type = *message->GetDescriptor();
  const auto invalid = [&type] {
    return Status(Code::kInternal, "grpc: error unmarshalling request: not a valid " + type.full_name());
  };
  if (bytes.size() > max_fields) {
    const std::optional<size_t> fields = count_fields(type, bytes, max_fields);
    if (!fields) return invalid();
    if (*fields > max_fields)
      return Status(Code::kResourceExhausted, "grpc: a message of a stream has too many fields");
  }
  if (budget != nullptr && bytes.size() > ParseThread::kFromBytes) {
    const std::optional<size_t> needed = parsed_bytes(type, bytes);
    if (!needed) return invalid();
    KV_RETURN_IF_ERROR(room_to_parse(budget, *needed));
  }
  if (!message->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return invalid();
  method_.received->add();
  method_.received_bytes->add(bytes.size());
  return without_unknown_fields(std::move(message), bytes.size());
}

void GrpcCall::send_headers(const CallContext& context) {
  if (context.response_headers.empty()) {
    static constexpr std::array kPlain{kStatusOk, kContentType};
    static constexpr std::array kGzip{kStatusOk, kContentType, kEncodingGzip};
    if (gzip_out_) return session()->respond(*this, kGzip);
    return session()->respond(*this, kPlain);
  }
  Fields fields;
  fields.add(kStatusOk);
  fields.add(kContentType);
  if (gzip_out_) fields.add(kEncodingGzip);
  fields.add_metadata(context.response_headers);
  session()->respond(*this, fields.get());
}

void GrpcCall::send_trailers_only(const CallContext& context, const Status& status) {
  Fields fields;
  fields.add(kStatusOk);
  fields.add(kContentType);
  add_status(fields, status);
  fields.add_metadata(context.response_headers);
  fields.add_metadata(context.response_trailers);
  session()->respond_without_body(*this, fields.get());
}

void GrpcCall::submit_end(const CallContext& context, const Status& status) {
  if (status.ok() && context.response_trailers.empty()) {
    static constexpr std::array kOk{kGrpcOk};
    return session()->submit_trailers(*this, kOk);
  }
  Fields fields;
  add_status(fields, status);
  fields.add_metadata(context.response_trailers);
  session()->submit_trailers(*this, fields.get());
}

void GrpcCall::arm_deadline(const CallContext& context) {
  if (context.deadline_ms != CallContext::kNoDeadline) thread_->timers().set(*this, context.deadline_ms);
}

void GrpcCall::count_sent(const FrameBytes& frame) const {
  method_.sent->add();
  method_.sent_bytes->add(frame.size() - kFrameHeaderBytes);
}

void GrpcCall::trace(const CallContext& context) {
  Tracer* const tracer = Tracer::running();
  if (tracer == nullptr) return;
  const auto parent = std::ranges::find(context.metadata, "traceparent", &std::pair<std::string, std::string>::first);
  span_ = tracer->begin(method_.row->path, parent == context.metadata.end() ? "" : parent->second);
}

void GrpcCall::count(const CallContext& context, Code code) {
  if (std::exchange(counted_, true)) return;
  if (Tracer* const tracer = span_ ? Tracer::running() : nullptr) tracer->end(std::move(span_), code);
  method_.handled[static_cast<size_t>(code)]->add();
  timer_.end(method_, context, code);
}

}  // namespace kv::api
