// Fills a template with keys.
#pragma once

#include <chrono>
#include <stop_token>
#include <string>

#include "kvctl/template/functions.h"
#include "kvctl/template/parser.h"

namespace kv::kvctl {

// A value can make a range very long, and other templates wait meanwhile. Both are checked before each element, and
// before each key that a pattern is tried on.
struct RenderLimits {
  std::stop_token stop{};
  std::chrono::milliseconds cpu_time = std::chrono::seconds(30);
};

// InvalidArgument: "line 3: ...".
Result<std::string> render_template(const TemplateNodes& nodes, const TemplateKeys& keys,
                                    const RenderLimits& limits = {});

}  // namespace kv::kvctl
