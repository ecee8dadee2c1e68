#include "kvctl/template/renderer.h"

#include <algorithm>
#include <stdexcept>
#include <utility>
#include <vector>

#include "base/stopwatch.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

// Caught by render_template().
struct RenderError : std::runtime_error {
  using std::runtime_error::runtime_error;
};

enum class Flow : unsigned char { kGoesOn, kBreak, kContinue };

TemplateValue make_value(Json json = {}) { return std::make_shared<const Json>(std::move(json)); }

class Renderer {
 public:
  Renderer(const TemplateKeys& keys, const RenderLimits& limits) : keys_(keys), limits_(limits) {}

  std::string all(const TemplateNodes& nodes) {
    variables_.emplace_back("", make_value());  // $ is what . is at the beginning
    run(nodes, make_value());
    return std::move(out_);
  }

 private:
  [[noreturn]] static void fail(size_t line, const std::string& what) {
    throw RenderError("line " + std::to_string(line) + ": " + what);
  }

  Flow run(const TemplateNodes& nodes, const TemplateValue& dot) {
    const size_t known = variables_.size();
    Flow flow = Flow::kGoesOn;
    for (auto node = nodes.begin(); node != nodes.end() && flow == Flow::kGoesOn; ++node) flow = step(*node, dot);
    variables_.resize(known);
    return flow;
  }

  Flow step(const TemplateNode& node, const TemplateValue& dot) {
    using Kind = TemplateNode::Kind;
    switch (node.kind) {
      case Kind::kText: write(node.line, node.text); break;
      case Kind::kOutput: write_value(node, *value_of(node.value, dot)); break;
      case Kind::kAssign: assign(node, node.variables[0], value_of(node.value, dot)); break;
      case Kind::kBreak: return Flow::kBreak;
      case Kind::kContinue: return Flow::kContinue;
      case Kind::kRange: range(node, dot); break;
      case Kind::kIf:
      case Kind::kWith: {
        const size_t known = variables_.size();
        const TemplateValue value = value_of(node.value, dot);
        if (!node.variables.empty()) assign(node, node.variables[0], value);
        const bool holds = template_truth(*value);
        const TemplateValue& inner = node.kind == Kind::kWith && holds ? value : dot;
        const Flow flow = run(holds ? node.body : node.otherwise, inner);
        variables_.resize(known);
        return flow;
      }
    }
    return Flow::kGoesOn;
  }

  void range(const TemplateNode& node, const TemplateValue& dot) {
    const TemplateValue whole = value_of(node.value, dot);
    const Json& list = *whole;
    if (!list.is_structured() && !list.is_null()) fail(node.line, "range needs a list or a map");
    if (list.empty()) {
      run(node.otherwise, dot);
      return;
    }
    int64_t number = 0;
    for (auto at = list.begin(); at != list.end(); ++at, ++number) {
      check_limits(node.line);
      const size_t known = variables_.size();
      const TemplateValue element(whole, &at.value());
      if (!node.variables.empty()) declare(node.variables.back(), element);
      if (node.variables.size() == 2)
        declare(node.variables[0], make_value(list.is_object() ? Json(at.key()) : Json(number)));
      const Flow flow = run(node.body, element);
      variables_.resize(known);
      if (flow == Flow::kBreak) return;
    }
  }

  void check_limits(size_t line) const {
    if (limits_.stop.stop_requested()) fail(line, "interrupted");
    if (thread_cpu_time() - began_ > limits_.cpu_time)
      fail(line, "this takes too long: is a value or a key very large?");
  }

  void write(size_t line, const std::string& text) {
    out_ += text;
    if (out_.size() > kMaxTemplateTextBytes) fail(line, "the result is too large");
  }
  // Nothing in place of a value would be a broken file.
  void write_value(const TemplateNode& node, const Json& value) {
    if (value.is_null()) fail(node.line, "there is no such value");
    write(node.line, template_text(value));
  }

  void declare(const std::string& name, TemplateValue value) { variables_.emplace_back(name, std::move(value)); }
  void assign(const TemplateNode& node, const std::string& name, TemplateValue value) {
    if (node.declares) return declare(name, std::move(value));
    TemplateValue* const known = find(name);
    if (known == nullptr) fail(node.line, "$" + name + " is not declared: write $" + name + " :=");
    *known = std::move(value);
  }
  TemplateValue* find(const std::string& name) {
    const auto found =
        std::find_if(variables_.rbegin(), variables_.rend(), [&](const auto& v) { return v.first == name; });
    return found == variables_.rend() ? nullptr : &found->second;
  }

  TemplateValue value_of(const Expression& expression, const TemplateValue& dot) {
    TemplateValue value;
    switch (expression.kind) {
      case Expression::Kind::kLiteral: value = make_value(expression.literal); break;
      case Expression::Kind::kDot: value = dot; break;
      case Expression::Kind::kVariable: {
        const TemplateValue* const known = find(expression.name);
        if (known == nullptr) fail(expression.line, "$" + expression.name + " is not declared");
        value = *known;
        break;
      }
      case Expression::Kind::kCall: value = call(expression, dot); break;
    }
    for (const std::string& field : expression.fields) {
      if (!value->is_object() && !value->is_null())
        fail(expression.line, "there is no field " + field + " in a text or list");
      const auto found = value->find(field);
      value = found == value->end() ? make_value() : TemplateValue(value, &*found);
    }
    return value;
  }

  TemplateValue call(const Expression& expression, const TemplateValue& dot) {
    // Parentheses.
    if (expression.name.empty()) return value_of(expression.arguments[0], dot);
    // These stop at the first argument that decides.
    if (expression.name == "and" || expression.name == "or") {
      TemplateValue value = make_value();
      for (const Expression& argument : expression.arguments) {
        value = value_of(argument, dot);
        if (template_truth(*value) == (expression.name == "or")) break;
      }
      return value;
    }
    std::vector<TemplateValue> arguments;
    for (const Expression& argument : expression.arguments) arguments.push_back(value_of(argument, dot));
    auto value = call_template_function(expression.name, arguments, keys_, [&] { check_limits(expression.line); });
    if (!value) fail(expression.line, "there is no function " + expression.name);
    if (!value->ok()) fail(expression.line, value->status().text());
    return make_value(*std::move(*value));
  }

  const TemplateKeys& keys_;
  const RenderLimits& limits_;
  const std::chrono::nanoseconds began_ = thread_cpu_time();
  std::string out_;
  std::vector<std::pair<std::string, TemplateValue>> variables_;
};

}  // namespace

Result<std::string> render_template(const TemplateNodes& nodes, const TemplateKeys& keys, const RenderLimits& limits) {
  try {
    return Renderer(keys, limits).all(nodes);
  } catch (const RenderError& error) {
    return invalid_argument(error.what());
  }
}

}  // namespace kv::kvctl
