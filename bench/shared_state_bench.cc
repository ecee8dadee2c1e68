// What all I/O threads write for every call, in one place and striped (base/stripes.h), by one thread and by one
// on each core. State scales if the CPU time of an operation stays the same.
#include <benchmark/benchmark.h>

#include "base/metrics.h"
#include "base/stripes.h"

namespace kv {
namespace {

void one_atomic(benchmark::State& state) {
  static std::atomic<uint64_t> counter;
  for (auto _ : state) counter.fetch_add(1, std::memory_order_relaxed);
}
BENCHMARK(one_atomic)->Threads(1)->ThreadPerCpu();

void striped_counter(benchmark::State& state) {
  static Counter counter;
  for (auto _ : state) counter.add();
}
BENCHMARK(striped_counter)->Threads(1)->ThreadPerCpu();

void one_locked_pointer(benchmark::State& state) {
  static std::mutex mutex;
  static const auto pointer = std::make_shared<int>();
  const auto get = [] {
    const std::lock_guard lock(mutex);
    return pointer;
  };
  for (auto _ : state) benchmark::DoNotOptimize(get());
}
BENCHMARK(one_locked_pointer)->Threads(1)->ThreadPerCpu();

void striped_pointer(benchmark::State& state) {
  static const ReadMostly<int> pointer(std::make_shared<int>());
  for (auto _ : state) benchmark::DoNotOptimize(pointer.get());
}
BENCHMARK(striped_pointer)->Threads(1)->ThreadPerCpu();

}  // namespace
}  // namespace kv

BENCHMARK_MAIN();
