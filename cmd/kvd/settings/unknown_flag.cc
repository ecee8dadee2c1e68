#include "kvd/settings/unknown_flag.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <numeric>
#include <vector>

namespace kvd {
namespace {

size_t edit_distance(const std::string& a, const std::string& b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 1; i <= a.size(); ++i) {
    size_t diagonal = row[0]++;
    for (size_t j = 1; j <= b.size(); ++j) {
      const size_t replaced = diagonal + (a[i - 1] != b[j - 1]);
      diagonal = row[j];
      row[j] = std::min({row[j] + 1, row[j - 1] + 1, replaced});
    }
  }
  return row[b.size()];
}

}  // namespace

std::string flag_meant(const CLI::App& app, const std::string& wrong) {
  std::string best;
  size_t best_distance = std::max<size_t>(2, wrong.size() / 3) + 1;
  for (const CLI::Option* option : app.get_options()) {
    for (const std::string& name : option->get_lnames()) {
      // The difference in length is a lower bound, and spares comparing a long line of a damaged file with each flag.
      const size_t least = std::max(wrong.size(), name.size()) - std::min(wrong.size(), name.size());
      if (least >= best_distance || name.starts_with("no-")) continue;
      const size_t d = edit_distance(wrong, name);
      if (d >= best_distance) continue;
      best = name;
      best_distance = d;
    }
  }
  return best;
}

std::string unknown_flag(const CLI::App& app, const std::string& given) {
  std::string name = given.substr(0, given.find('='));
  name.erase(0, std::min(name.find_first_not_of('-'), name.size()));
  const std::string meant = flag_meant(app, name);
  return "unknown flag --" + name + (meant.empty() ? "; kvd --help lists them all" : "; did you mean --" + meant + "?");
}

}  // namespace kvd
