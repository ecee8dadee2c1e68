// Units and templates write "--flag=$VARIABLE", and that may be unset. Most flags then keep their default. But the
// default of a flag that restricts, or that names the cluster, is not harmless.
#pragma once

#include <set>
#include <string>

#include "kvd/settings/config.h"
#include "kvd/settings/flags.h"
#include "kvd/settings/problems.h"

namespace CLI {
class App;
}

namespace kvd {

// `emptied`: the flags, with their dashes, whose last value on the command line or in the file was empty. `app` has all
// other settings, and has put them into `flags`. As in etcd, an empty restriction allows nothing.
void judge_empty_values(const CLI::App& app, const std::set<std::string>& emptied, Flags* flags, Parsed* parsed,
                        Problems* problems);

}  // namespace kvd
