#include "kvd/settings/unknown_flag.h"

#include <CLI/CLI.hpp>
#include <algorithm>

#include "spelling/edit_distance.h"

namespace kvd {

std::string flag_meant(const CLI::App& app, const std::string& wrong) {
  std::string best;
  size_t best_distance = std::max<size_t>(2, wrong.size() / 3) + 1;
  for (const CLI::Option* option : app.get_options()) {
    for (const std::string& name : option->get_lnames()) {
      // The difference in length is a lower bound, and spares comparing a long line of a damaged file with each flag.
      const size_t least = std::max(wrong.size(), name.size()) - std::min(wrong.size(), name.size());
      if (least >= best_distance || name.starts_with("no-")) continue;
      const size_t d = kv::edit_distance(wrong, name);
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
