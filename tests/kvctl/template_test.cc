// Templates: the syntax of Go's text/template, and confd's functions.
#include <gtest/gtest.h>

#include "kvctl/template/renderer.h"

namespace kv::kvctl {
namespace {

const TemplateKeys kKeys = {{"/config/limit", "40"},
                            {"/config/empty", ""},
                            {"/services/web/a", R"({"addr":"10.0.0.1:80","tags":["x","y"]})"},
                            {"/services/web/b", R"({"addr":"10.0.0.2:80","tags":[]})"},
                            {"/services/db/a/port", "5432"},
                            {std::string("/config/limit\0/other", 20), "x"},
                            {"/bytes", "\xff"}};

std::string rendered(std::string_view text) {
  const auto nodes = parse_template(text);
  if (!nodes.ok()) return nodes.status().text();
  const auto out = render_template(*nodes, kKeys);
  return out.ok() ? *out : out.status().text();
}

TEST(Template, Text_stays_and_dashes_trim_it) {
  EXPECT_EQ(rendered("a {{/* no {{ value */}} b"), "a  b");
  EXPECT_EQ(rendered("a \n {{- 1 -}} \n b"), "a1b");
  EXPECT_EQ(rendered("{{-3}}"), "-3");
  EXPECT_EQ(rendered("{{\"}}\"}} {{`\\n`}} {{\"\\t\"}}|"), "}} \\n \t|");
}

TEST(Template, A_range_over_a_field_of_a_large_value_is_not_quadratic) {
  std::string value = R"({"Addr":"a","Ports":[0)";
  for (int i = 1; i < 50'000; ++i) value += ",0";
  const auto nodes = parse_template(
      R"({{$d := json (getv "/k")}}{{range $i, $port := $d.Ports}}{{$d.Addr}}{{index $d "Ports" $i}}{{end}})");
  ASSERT_TRUE(nodes.ok());
  const auto out = render_template(*nodes, {{"/k", value + "]}"}});
  ASSERT_TRUE(out.ok()) << out.status().text();
  EXPECT_EQ(out->size(), 100'000U);
}

TEST(Template, An_endless_one_ends_at_its_limit_or_when_it_is_stopped) {
  const auto nodes = parse_template("{{range seq 1 99999}}{{range seq 1 99999}}{{end}}{{end}}");
  ASSERT_TRUE(nodes.ok());
  EXPECT_EQ(render_template(*nodes, {}, {.cpu_time = std::chrono::milliseconds(10)}).status().text(),
            "line 1: this takes too long: is a value or a key very large?");
  std::stop_source source;
  source.request_stop();
  EXPECT_EQ(render_template(*nodes, {}, {.stop = source.get_token()}).status().text(), "line 1: interrupted");
}

TEST(Template, Patterns_are_those_of_confd) {
  const TemplateKeys keys = {{"/a1", "1"}, {"/a2", "2"},     {"/a/3", "3"}, {"/a*", "4"},
                             {"/[a", "5"}, {"/\xff\n", "6"}, {"/a.", "7"}};
  const std::pair<std::string, std::string> cases[] = {
      {"/a?", "[4 7 1 2]"}, {"/a[1-2]", "[1 2]"}, {"/a[^1]", "[4 7 2]"}, {"/a[!1-2.]", "[4]"},
      {R"(/a\*)", "[4]"},   {"/[a", "[5]"},       {"/*/*", "[3]"},       {"/a.", "[7]"},
      {"/a[2-1]", "[]"},    {"/[^a[]*", "[6]"},   {"/a[^x]3", "[]"},     {"/\xff*", "[6]"}};
  for (const auto& [pattern, expected] : cases)
    EXPECT_EQ(*render_template(*parse_template("{{getvs `" + pattern + "`}}"), keys), expected) << pattern;
}

TEST(Template, Names_of_keys_make_no_pattern_slow) {
  TemplateKeys keys = {{"/s/*" + std::string(3900, '[') + "b/x", ""}};
  for (int i = 0; i < 10; ++i) keys.emplace("/s/" + std::to_string(i) + std::string(3990, '[') + "/x", "v");
  const auto nodes = parse_template(R"({{range lsdir "/s"}}{{range getvs (printf "/s/%s/*" .)}}{{.}}{{end}}{{end}})");
  ASSERT_TRUE(nodes.ok());
  const auto out = render_template(*nodes, keys);
  ASSERT_TRUE(out.ok()) << out.status().text();
  EXPECT_EQ(*out, std::string(10, 'v'));
  EXPECT_FALSE(render_template(*parse_template(R"({{getvs "/s/*/*"}})"), keys, {.cpu_time = {}}).ok());
}

TEST(Template, A_range_outlives_the_variable_that_it_came_from) {
  EXPECT_EQ(rendered(R"({{$l := seq 1 3}}{{range $l}}{{$l = "x"}}{{.}}{{end}}{{$l}})"), "123x");
}

TEST(Template, Reads_keys) {
  EXPECT_EQ(rendered("{{getv \"/config/limit\"}}"), "40");
  EXPECT_EQ(rendered("{{getv \"/config/none\" \"7\"}}"), "7");
  EXPECT_EQ(rendered("\n{{getv \"/config/none\"}}"),
            "line 2: getv: there is no key \"/config/none\"; a second argument would be its default");
  EXPECT_EQ(rendered("{{exists \"/config/limit\"}} {{exists \"/config\"}}"), "true false");
  EXPECT_EQ(rendered("{{ls \"/services/web\"}} {{lsdir \"/services\"}}"), "[a b] [db web]");
  EXPECT_EQ(rendered("{{range gets \"/services/web/*\"}}{{base .Key}}={{(json .Value).addr}};{{end}}"),
            "a=10.0.0.1:80;b=10.0.0.2:80;");
  EXPECT_EQ(rendered("{{len (getvs \"/services/*/*\")}}"), "2");
  EXPECT_EQ(rendered("{{getvs \"/config/l*\"}}"), "[40]") << "a key does not end at a zero byte";
}

TEST(Template, Decides_and_repeats) {
  EXPECT_EQ(rendered("{{if getv \"/config/empty\"}}a{{else if eq (getv \"/config/limit\") \"40\"}}b{{else}}c{{end}}d"),
            "bd");
  EXPECT_EQ(rendered("{{range $i, $x := split \"a,b,c\" \",\"}}{{if $i}}, {{end}}{{$x}}{{end}}"), "a, b, c");
  EXPECT_EQ(rendered("{{range $k, $v := json `{\"b\":1,\"a\":2}`}}{{$k}}{{$v}}{{end}}"), "b1a2");
  EXPECT_EQ(rendered("{{range seq 1 9}}{{if eq . 2}}{{continue}}{{end}}{{if gt . 4}}{{break}}{{end}}{{.}}{{end}}"),
            "134");
  EXPECT_EQ(rendered("{{range getvs \"/none/*\"}}x{{else}}nothing{{end}}"), "nothing");
  EXPECT_EQ(rendered("{{toJson (json `{\"b\":1,\"a\":[null,true,-1,1.5,{},[]],\"b\":{\"c\":\"d\"},\"e\":2}`)}}"),
            R"({"b":{"c":"d"},"a":[null,true,-1,1.5,{},[]],"e":2})");
  EXPECT_EQ(rendered("{{with json `{\"a\":{\"b\":\"c\"}}`}}{{.a.b}}{{end}}"), "c");
  EXPECT_EQ(rendered("{{$n := 1}}{{range seq 1 3}}{{$n = add $n .}}{{end}}{{$n}}"), "7");
  EXPECT_EQ(rendered("{{or \"\" \"a\"}}{{and 1 0}}{{not 0}}"), "a0true");
}

TEST(Template, Changes_texts) {
  EXPECT_EQ(rendered("{{\"/a/b\" | dir | toUpper}}"), "/A");
  EXPECT_EQ(rendered("{{join (reverse (split \"1.2.3\" \".\")) \"-\"}}"), "3-2-1");
  EXPECT_EQ(rendered("{{printf \"%s:%05d %q\" \"a\" 42 \"b\"}}"), "a:00042 \"b\"");
  EXPECT_EQ(rendered("{{replace \"aaa\" \"a\" \"b\" 2}} {{trimSuffix \"a.conf\" \".conf\"}}"), "bba a");
  EXPECT_EQ(rendered("{{replace `abab` `ab` `aab`}} {{replace `a` `` `b`}} {{replace `a` `a` `b` 0}}"), "aabaab a a");
  EXPECT_EQ(rendered("{{matches `10.0.0.1:80` `[0-9.:]+`}} {{matches \"1:80\\nroot /\" `[0-9.:]+`}}"), "true false");
  EXPECT_EQ(rendered("{{index (json `[1,{\"a\":2}]`) 1 \"a\"}} {{div 7 2}} {{1.5}}"), "2 3 1.5");
}

TEST(Template, Bears_any_value) {
  EXPECT_EQ(rendered("{{toJson (getv \"/bytes\")}}"), "\"\xEF\xBF\xBD\"");
  EXPECT_EQ(rendered("{{div -9223372036854775808 -1}} {{mod -9223372036854775808 -1}}"), "-9223372036854775808 0");
  EXPECT_EQ(rendered("{{seq 9223372036854775806 9223372036854775807}}"), "[9223372036854775806 9223372036854775807]");
  EXPECT_EQ(rendered("{{seq -9223372036854775808 9223372036854775807}}"), "line 1: seq: too many numbers");
}

TEST(Template, Says_where_a_mistake_is) {
  EXPECT_EQ(rendered("a\n{{if 1}}"), "line 2: {{if}} of line 2 has no {{end}}");
  EXPECT_EQ(rendered("{{end}}"), "line 1: {{end}} without a beginning");
  EXPECT_EQ(rendered("{{nothing 1}}"), "line 1: there is no function nothing");
  EXPECT_EQ(rendered("{{$x}}"), "line 1: $x is not declared");
  EXPECT_EQ(rendered("{{(json `{}`).a}}"), "line 1: there is no such value");
  EXPECT_EQ(rendered("{{template \"x\"}}"), "line 1: {{template}} is not supported");
  EXPECT_EQ(rendered("{{1"), "line 1: an action is not closed");
  EXPECT_EQ(rendered("{{\"a\" 1}}"), "line 1: an argument for something that is not a function");
  EXPECT_EQ(rendered("{{div 1 0}}"), "line 1: div: division by zero");
  EXPECT_EQ(rendered(std::string(5000, '(')), std::string(5000, '('));
  EXPECT_EQ(rendered("{{" + std::string(5000, '(')), "line 1: too many parentheses");
}

}  // namespace
}  // namespace kv::kvctl
