// gRPC 1.51 reads errno too late after connect(): it takes a mutex first. If that is the first contended mutex of the
// process, Abseil looks for the CPU's frequency in a file that most machines lack. The connection then fails with "No
// such file or directory", and so do all calls until the next attempt. Abseil looks only once, so we let it do that
// before main(). The client library needs no such help, because it tries again.
#include <absl/base/internal/sysinfo.h>

namespace {

[[maybe_unused]] const double kFrequency = absl::base_internal::NominalCPUFrequency();

}  // namespace
