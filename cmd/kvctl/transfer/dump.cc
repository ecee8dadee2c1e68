#include "kvctl/transfer/dump.h"

#include <cctype>
#include <istream>

#include "kvctl/transfer/dump_codecs.h"

namespace kv::kvctl {

std::unique_ptr<DumpWriter> DumpWriter::create(DumpFormat format, std::ostream& out) {
  return format == DumpFormat::kJson ? make_json_dump_writer(out) : make_yaml_dump_writer(out);
}

Status read_dump(DumpFormat format, std::istream& in, const std::function<Status(DumpEntry&&)>& take) {
  const Status unreadable(Code::kInternal, "the input can't be read");
  if (in.bad()) return unreadable;
  DumpBuilder builder(take);
  try {
    const Status status = format == DumpFormat::kJson ? read_json_dump(in, builder) : read_yaml_dump(in, builder);
    return in.bad() ? unreadable : status;
  } catch (const std::ios_base::failure&) {  // the parsers use the stream's buffer, which throws
    return unreadable;
  }
}

DumpFormat guess_format(std::istream& in) {
  int next = in.peek();
  while (next != std::istream::traits_type::eof() && std::isspace(next) != 0) {
    in.get();
    next = in.peek();
  }
  return next == '{' || next == '[' ? DumpFormat::kJson : DumpFormat::kYaml;
}

}  // namespace kv::kvctl
