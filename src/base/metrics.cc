#include "base/metrics.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <string_view>

#include "base/check.h"
#include "base/stopwatch.h"

namespace kv {
namespace {

enum class Type : uint8_t { kNone, kCounter, kGauge, kHistogram };

struct Series {
  Type type = Type::kNone;
  std::string help;
  std::map<MetricLabels, std::unique_ptr<Counter>> counters;
  std::map<MetricLabels, std::unique_ptr<Gauge>> gauges;
  std::map<MetricLabels, std::unique_ptr<Histogram>> histograms;
  std::vector<std::shared_ptr<const std::function<std::vector<Sample>()>>> callbacks;  // oldest first
};

template <typename Map>
std::vector<const typename Map::value_type*> entries_of(const Map& map) {
  std::vector<const typename Map::value_type*> entries;
  entries.reserve(map.size());
  for (const auto& entry : map) entries.push_back(&entry);
  return entries;
}

// ---- Prometheus's text format, version 0.0.4 ----

std::string_view name_of(Type type) {
  return type == Type::kCounter ? "counter" : type == Type::kGauge ? "gauge" : "histogram";
}

// A quote ends a label's value, and is an ordinary character in a help text.
void append_escaped(std::string_view text, bool quoted, std::string& out) {
  for (const char c : text) {
    if (c == '\n') {
      out += "\\n";
      continue;
    }
    if (c == '\\' || (c == '"' && quoted)) out += '\\';
    out += c;
  }
}

void append_number(double value, std::string& out) {
  if (std::isnan(value)) {
    out += "NaN";
  } else if (std::isinf(value)) {
    out += value > 0 ? "+Inf" : "-Inf";
  } else {
    char text[32];
    constexpr double kExact = 1e15;  // whole numbers up to here are written without an exponent
    const bool whole = std::abs(value) < kExact && value == std::floor(value);
    const auto end = whole ? std::to_chars(text, text + sizeof text, static_cast<int64_t>(value)).ptr
                           : std::to_chars(text, text + sizeof text, value).ptr;
    out.append(text, end);
  }
}

// One line; `bound` is a bucket's upper bound.
void append_sample(std::string_view name, std::string_view suffix, const MetricLabels& labels, double value,
                   std::string& out, const double* bound = nullptr) {
  out.append(name).append(suffix);
  char before = '{';
  for (const auto& [label, text] : labels) {
    out.append(1, before).append(label).append("=\"");
    append_escaped(text, /*quoted=*/true, out);
    out += '"';
    before = ',';
  }
  if (bound != nullptr) {
    out.append(1, before).append("le=\"");
    append_number(*bound, out);
    out += '"';
    before = ',';
  }
  out += before == ',' ? "} " : " ";
  append_number(value, out);
  out += '\n';
}

void append_histogram(std::string_view name, const MetricLabels& labels, const Histogram& histogram, std::string& out) {
  uint64_t cumulative = 0;
  for (size_t i = 0; i < histogram.buckets.size(); ++i) {
    cumulative += histogram.buckets[i].value();
    const double bound = i < histogram.bounds.size() ? histogram.bounds[i] : INFINITY;
    append_sample(name, "_bucket", labels, static_cast<double>(cumulative), out, &bound);
  }
  const auto sum = static_cast<double>(histogram.sum_micro.value()) / 1e6;
  append_sample(name, "_sum", labels, sum, out);
  append_sample(name, "_count", labels, static_cast<double>(cumulative), out);
}

}  // namespace

Counter::Counter() {
  struct alignas(kCacheLineBytes) Table {
    std::atomic<uint64_t> cells[kStripes * kColumns];
    Table* older;  // keeps all tables reachable
  };
  static std::mutex mutex;  // guards both below
  static Table* newest = nullptr;
  static size_t counters = 0;
  const std::lock_guard lock(mutex);
  if (counters % kColumns == 0) newest = new Table{.older = newest};
  cells_ = &newest->cells[counters++ % kColumns];
}

uint64_t Counter::value() const {
  uint64_t sum = 0;
  for (size_t row = 0; row < kStripes; ++row) sum += cells_[row * kColumns].load(std::memory_order_relaxed);
  return sum;
}

Histogram::Histogram(std::vector<double> b) : bounds(std::move(b)), buckets(bounds.size() + 1) {}

void Histogram::observe(double v) {
  const auto place = std::lower_bound(bounds.begin(), bounds.end(), v) - bounds.begin();
  buckets[static_cast<size_t>(place)].add();
  if (v > 0) sum_micro.add(static_cast<uint64_t>(v * 1e6));
}

uint64_t Histogram::count() const {
  uint64_t sum = 0;
  for (const auto& bucket : buckets) sum += bucket.value();
  return sum;
}

std::vector<double> Histogram::exponential(double start, double factor, int count) {
  std::vector<double> bounds;
  for (int i = 0; i < count; ++i, start *= factor) bounds.push_back(start);
  return bounds;
}

struct Metrics::Families {
  std::map<std::string, Series> by_name;

  Series& series(const std::string& name, const std::string& help, Type type) {
    Series& found = by_name[name];
    if (found.type == Type::kNone) {
      found.type = type;
      found.help = help;
    }
    KV_CHECK(found.type == type, "metric " + name + " is of two types");
    return found;
  }
};

Metrics::Metrics() : families_(std::make_unique<Families>()) {}
Metrics::~Metrics() = default;

Metrics& Metrics::global() {
  static Metrics metrics;
  return metrics;
}

Counter& Metrics::counter(const std::string& name, const std::string& help, MetricLabels labels) {
  const std::lock_guard lock(mutex_);
  auto& made = families_->series(name, help, Type::kCounter).counters[std::move(labels)];
  if (!made) made = std::make_unique<Counter>();
  return *made;
}

Gauge& Metrics::gauge(const std::string& name, const std::string& help, MetricLabels labels) {
  const std::lock_guard lock(mutex_);
  auto& made = families_->series(name, help, Type::kGauge).gauges[std::move(labels)];
  if (!made) made = std::make_unique<Gauge>();
  return *made;
}

Histogram& Metrics::histogram(const std::string& name, const std::string& help, std::vector<double> bounds,
                              MetricLabels labels) {
  const std::lock_guard lock(mutex_);
  auto& made = families_->series(name, help, Type::kHistogram).histograms[std::move(labels)];
  if (!made) made = std::make_unique<Histogram>(std::move(bounds));
  return *made;
}

std::shared_ptr<void> Metrics::collect(const std::string& name, const std::string& help, SampleType type,
                                       std::function<std::vector<Sample>()> read) {
  const auto callback = std::make_shared<const std::function<std::vector<Sample>()>>(std::move(read));
  const std::lock_guard lock(mutex_);
  Series& series = families_->series(name, help, type == SampleType::kCounter ? Type::kCounter : Type::kGauge);
  series.callbacks.push_back(callback);
  // Only the destruction of the handle matters, not what it points to.
  return {nullptr, [this, &series, callback](void*) {
            const std::lock_guard no_reading(reading_mutex_);
            const std::lock_guard end(mutex_);
            std::erase(series.callbacks, callback);
          }};
}

std::shared_ptr<void> Metrics::gauge_callback(const std::string& name, const std::string& help,
                                              std::function<double()> read) {
  return collect(name, help, SampleType::kGauge,
                 [read = std::move(read)] { return std::vector<Sample>{{.labels = {}, .value = read()}}; });
}

// An entry of these maps never changes or moves. So only the lists of entries are made under the lock.
std::string Metrics::render() const {
  std::string text;
  const std::lock_guard reading(reading_mutex_);
  std::unique_lock lock(mutex_);
  const auto families = entries_of(families_->by_name);
  lock.unlock();
  for (const auto* const family : families) {
    const auto& [name, series] = *family;
    lock.lock();
    const auto counters = entries_of(series.counters);
    const auto gauges = entries_of(series.gauges);
    const auto histograms = entries_of(series.histograms);
    const auto callback = series.callbacks.empty() ? nullptr : series.callbacks.back();
    lock.unlock();
    std::string samples;
    for (const auto* const one : counters)
      append_sample(name, "", one->first, static_cast<double>(one->second->value()), samples);
    for (const auto* const one : gauges) append_sample(name, "", one->first, one->second->value(), samples);
    for (const auto* const one : histograms) append_histogram(name, one->first, *one->second, samples);
    if (callback) {
      for (const Sample& sample : (*callback)()) append_sample(name, "", sample.labels, sample.value, samples);
    }
    if (samples.empty()) continue;
    text.append("# HELP ").append(name).append(" ");
    append_escaped(series.help, /*quoted=*/false, text);
    text.append("\n# TYPE ").append(name).append(" ").append(name_of(series.type)).append("\n").append(samples);
  }
  return text;
}

MetricsPage& MetricsPage::global() {
  static MetricsPage page(Metrics::global());
  return page;
}

std::string MetricsPage::text(Pace::Time now) {
  const std::lock_guard lock(mutex_);
  if (text_.empty() || now >= reused_until_) {
    const auto before = thread_cpu_time();
    text_ = metrics_.render();
    reused_until_ = now + pace_.done(now, (thread_cpu_time() - before) / std::chrono::microseconds(1));
  }
  return text_;
}

}  // namespace kv
