// Counters, gauges and histograms. An update is one relaxed atomic addition. The text that Prometheus reads is only
// made on request.
//
// Metrics are created once, at start, and are never destroyed: keep the reference.
//   static Counter& puts = Metrics::global().counter("etcd_debugging_mvcc_put_total", "Puts seen");
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/pace.h"
#include "base/stripes.h"

namespace kv {

// Each thread adds to a cell of its own (stripes.h). A counter's 128 bytes are never released.
class Counter {
 public:
  Counter();
  Counter(const Counter&) = delete;
  Counter& operator=(const Counter&) = delete;

  void add(uint64_t n = 1) { cells_[this_threads_stripe() * kColumns].fetch_add(n, std::memory_order_relaxed); }
  uint64_t value() const;

 private:
  // Counters are the columns of a table that has a row for each stripe.
  static constexpr size_t kColumns = 512;
  std::atomic<uint64_t>* cells_;
};

class Gauge {
 public:
  void set(double v) { value_.store(v, std::memory_order_relaxed); }
  void add(double v) { value_.fetch_add(v, std::memory_order_relaxed); }
  double value() const { return value_.load(std::memory_order_relaxed); }

 private:
  std::atomic<double> value_{0};
};

// Buckets have inclusive upper bounds, ascending; a last bucket takes the rest.
class Histogram {
 public:
  explicit Histogram(std::vector<double> bounds);
  void observe(double v);
  uint64_t count() const;

  const std::vector<double> bounds;
  std::vector<Counter> buckets;  // bounds.size() + 1, each its own count, not cumulative
  Counter sum_micro;             // the sum in millionths of the unit

  // `count` bounds, the first `start`, each `factor` times the one before. etcd's disk histograms: 0.001, 2, 14.
  static std::vector<double> exponential(double start, double factor, int count);
};

using MetricLabels = std::map<std::string, std::string>;

// One value of a metric whose values are collected when the metrics are read.
struct Sample {
  MetricLabels labels;
  double value = 0;
};

enum class SampleType : uint8_t { kCounter, kGauge };

class Metrics {
 public:
  Metrics();
  ~Metrics();
  Metrics(const Metrics&) = delete;
  Metrics& operator=(const Metrics&) = delete;

  static Metrics& global();

  // The metric with that name and those labels; created at the first call. Any thread.
  Counter& counter(const std::string& name, const std::string& help, MetricLabels labels = {});
  Gauge& gauge(const std::string& name, const std::string& help, MetricLabels labels = {});
  Histogram& histogram(const std::string& name, const std::string& help, std::vector<double> bounds,
                       MetricLabels labels = {});

  // A metric whose values are collected when the metrics are read. `read` is called on any thread, and never again once
  // the returned handle is destroyed; destroying it waits for a call in progress. `read` must not destroy a
  // handle. Of several under one name the newest is used.
  [[nodiscard]] std::shared_ptr<void> collect(const std::string& name, const std::string& help, SampleType type,
                                              std::function<std::vector<Sample>()> read);
  // The same for a single gauge without labels.
  [[nodiscard]] std::shared_ptr<void> gauge_callback(const std::string& name, const std::string& help,
                                                     std::function<double()> read);

  // Everything in Prometheus's text format. That takes milliseconds, during which metrics can be found and created.
  std::string render() const;

 private:
  struct Families;
  mutable std::mutex reading_mutex_;  // held while callbacks may run; taken before mutex_
  mutable std::mutex mutex_;          // guards families_. Raft's thread takes it too, so it is held only briefly.
  std::unique_ptr<Families> families_;
};

// The answer to /metrics, for which any client may ask a thousand times at once. All readers together get a fifth of a
// core to render it, and 0.1 s at once. Beyond that they get the last text again. Any thread.
class MetricsPage {
 public:
  explicit MetricsPage(const Metrics& metrics) : metrics_(metrics) {}

  static MetricsPage& global();  // of Metrics::global()

  std::string text(Pace::Time now = std::chrono::steady_clock::now());

 private:
  const Metrics& metrics_;
  std::mutex mutex_;                                  // guards all below
  Pace pace_{std::chrono::microseconds(5), 100'000};  // a unit is a microsecond of CPU time
  Pace::Time reused_until_{};
  std::string text_;
};

}  // namespace kv
