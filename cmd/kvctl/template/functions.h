// The functions of templates: those of Go's text/template, and confd's, which read keys.
#pragma once

#include <absl/functional/function_ref.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "kvctl/template/parser.h"

namespace kv::kvctl {

// The longest result of a template, or of a function.
inline constexpr size_t kMaxTemplateTextBytes = 256 << 20;

// The keys that a template sees, by name.
using TemplateKeys = std::map<std::string, std::string, std::less<>>;

// Shared, because a copy for each use would make a range over a field of a large value quadratic. It may point into a
// larger value, and keeps that alive. Never null.
using TemplateValue = std::shared_ptr<const Json>;

// As {{.}} prints it.
std::string template_text(const Json& value);
// Whether {{if}} takes it for true: not false, 0, nil, or empty.
bool template_truth(const Json& value);

// The function's value, or InvalidArgument. nullopt: there is no such function. One that may take long calls
// `check_limits` between its steps, and lets its exceptions pass.
std::optional<Result<Json>> call_template_function(std::string_view name, const std::vector<TemplateValue>& arguments,
                                                   const TemplateKeys& keys, absl::FunctionRef<void()> check_limits);

}  // namespace kv::kvctl
