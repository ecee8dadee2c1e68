// Contexts: where they are kept, and what they change for other commands.
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <sstream>

#include "harness/files.h"
#include "kvctl/commands/commands.h"

namespace kv::kvctl {
namespace {

class ConfigTest : public ::testing::Test {
 protected:
  struct Answer {
    int code = 0;
    std::string out, err;
  };

  Answer kvctl(std::vector<std::string> args) {
    std::istringstream in;
    std::ostringstream out, err;
    Context context{.in = in, .out = out, .err = err};
    const int code = run_kvctl(args, context, [&](const char* name) -> const char* {
      const auto at = variables.find(name);
      return at == variables.end() ? nullptr : at->second.c_str();
    });
    return {code, out.str(), err.str()};
  }
  // Ports below 10 refuse connections, and the error names the endpoint.
  std::string asked() {
    const Answer answer = kvctl({"get", "k"});
    EXPECT_EQ(answer.code, kExitError) << answer.err;
    return answer.err;
  }
  std::string file(const std::string& name, const std::string& text) {
    const std::string path = home.path() / name;
    std::ofstream(path) << text;
    return path;
  }
  std::string config_path() { return home.path() / "kvctl/config"; }
  std::string config_text() {
    std::ifstream in(config_path());
    return {std::istreambuf_iterator<char>(in), {}};
  }

  harness::TempDir home;
  std::map<std::string, std::string> variables{{"XDG_CONFIG_HOME", home.path()}, {"KVCTL_DIAL_TIMEOUT", "50ms"}};
};

TEST_F(ConfigTest, The_current_context_names_the_endpoints) {
  EXPECT_EQ(kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1,127.0.0.1:2"}).out, "made context \"prod\"\n");
  EXPECT_EQ(kvctl({"config", "set", "test", "--endpoints", "127.0.0.1:3"}).code, 0);
  EXPECT_EQ(kvctl({"config", "show"}).code, kExitError) << "no context is used before one is chosen";
  EXPECT_EQ(kvctl({"config", "use", "prod"}).out, "using \"prod\": 127.0.0.1:1,127.0.0.1:2\n");
  EXPECT_NE(asked().find("127.0.0.1:2 "), std::string::npos);
  EXPECT_EQ(kvctl({"config", "list"}).out,
            "NAME  CURRENT  ENDPOINTS                USER\n"
            "prod  yes      127.0.0.1:1,127.0.0.1:2\n"
            "test           127.0.0.1:3\n");
  EXPECT_EQ(kvctl({"config", "use", "--none"}).code, 0);
  EXPECT_EQ(kvctl({"config", "show"}).code, kExitError);
}

TEST_F(ConfigTest, An_empty_context_does_not_set_the_endpoints_of_a_variable_aside) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1"});
  kvctl({"config", "use", "prod"});
  variables["ETCDCTL_ENDPOINTS"] = "127.0.0.1:3";
  EXPECT_NE(kvctl({"get", "k", "--context", ""}).err.find("127.0.0.1:3 "), std::string::npos);
}

TEST_F(ConfigTest, Flag_and_variable_choose_a_context) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1"});
  kvctl({"config", "set", "test", "--endpoints", "127.0.0.1:3"});
  kvctl({"config", "use", "prod"});
  EXPECT_NE(kvctl({"get", "k", "--context", "test"}).err.find("127.0.0.1:3 "), std::string::npos);
  variables["KVCTL_CONTEXT"] = "test";
  EXPECT_NE(asked().find("127.0.0.1:3 "), std::string::npos);
  const Answer none = kvctl({"get", "k", "--context", "other"});
  EXPECT_EQ(none.code, kExitBadArgs);
  EXPECT_NE(none.err.find("There are: prod, test."), std::string::npos) << none.err;
}

TEST_F(ConfigTest, Other_endpoints_do_not_get_the_certificates_of_the_current_context) {
  const std::string ca = file("ca.pem", "");
  EXPECT_EQ(kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1", "--cacert", ca}).code, 0);
  kvctl({"config", "use", "prod"});
  std::filesystem::remove(ca);
  EXPECT_NE(kvctl({"get", "k"}).err.find("ca.pem"), std::string::npos) << "it is missed, so it would be used";
  const Answer flag = kvctl({"get", "k", "--endpoints", "127.0.0.1:2"});
  EXPECT_NE(flag.err.find("127.0.0.1:2 can't be reached (Connection refused)"), std::string::npos) << flag.err;
  variables["ETCDCTL_ENDPOINTS"] = "127.0.0.1:2";
  EXPECT_NE(asked().find("127.0.0.1:2 can't be reached (Connection refused)"), std::string::npos);
}

TEST_F(ConfigTest, A_flag_overrides_one_setting_of_a_named_context) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1", "--command-timeout", "soon"});
  EXPECT_EQ(config_text(), "") << "a value that can't be read is not stored";
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1", "--dial-timeout", "10ms"});
  const Answer answer = kvctl({"get", "k", "--context", "prod", "--endpoints", "127.0.0.1:2"});
  EXPECT_NE(answer.err.find("127.0.0.1:2 "), std::string::npos) << answer.err;
}

TEST_F(ConfigTest, Passwords_are_refused_and_found_where_the_context_says) {
  for (const std::vector<std::string>& secret :
       {std::vector<std::string>{"--user", "alice:secret"}, {"--password", "secret"}, {"--auth-jwt-token", "secret"}}) {
    std::vector<std::string> args{"config", "set", "prod", "--endpoints", "127.0.0.1:1"};
    args.insert(args.end(), secret.begin(), secret.end());
    EXPECT_EQ(kvctl(args).code, kExitBadArgs) << secret[0];
  }
  EXPECT_EQ(config_text(), "");
  EXPECT_EQ(kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1", "--user", "alice", "--password-file",
                   file("password", "hers\n")})
                .code,
            0);
  kvctl({"config", "use", "prod"});
  EXPECT_NE(asked().find("can't be reached"), std::string::npos) << "with a password it goes on to the endpoint";
  // Another user has another password.
  EXPECT_NE(kvctl({"get", "k", "--user", "bob"}).err.find("no password for user \"bob\""), std::string::npos);
  EXPECT_EQ(kvctl({"config", "set", "prod", "--password-file", "", "--password-command", "exit 3"}).code, 0);
  EXPECT_NE(kvctl({"get", "k"}).err.find("the password command 'exit 3' failed"), std::string::npos);
}

TEST_F(ConfigTest, The_file_is_its_owners_alone_and_may_be_edited) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1", "--user", "alice"});
  struct stat about {};
  ASSERT_EQ(::stat(config_path().c_str(), &about), 0);
  EXPECT_EQ(about.st_mode & 0777, 0600U);
  EXPECT_EQ(config_text(), "contexts:\n  prod:\n    endpoints: 127.0.0.1:1\n    user: alice\n");
  EXPECT_EQ(kvctl({"config", "show", "prod"}).out, "name: prod\nendpoints: 127.0.0.1:1\nuser: alice\n");

  const auto refused = [&](const std::string& text, const std::string& why) {
    std::ofstream(config_path()) << text;
    const Answer answer = kvctl({"get", "k"});
    EXPECT_EQ(answer.code, kExitBadArgs) << text;
    EXPECT_NE(answer.err.find(why), std::string::npos) << answer.err;
    EXPECT_EQ(kvctl({"version"}).code, 0) << "what needs no cluster goes on";
  };
  refused("current: prod\ncontexts: {prod: {endpoints: a, password: x}}\n", "passwords don't belong in this file");
  refused("current: prod\ncontexts: {prod: {endpoint: a}}\n", "unknown setting \"endpoint\"");
  refused("current: prod\ncontexts: {}\n", "there is no context \"prod\"");
  refused("current: [", "line 1");
  ::chmod(config_path().c_str(), 0620);
  refused("", "other users may write it");
}

TEST_F(ConfigTest, Deleting_the_current_context_leaves_none) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1"});
  kvctl({"config", "use", "prod"});
  EXPECT_EQ(kvctl({"config", "delete", "prod"}).out, "deleted context \"prod\", which was the current one\n");
  EXPECT_EQ(kvctl({"config", "delete", "prod"}).code, kExitBadArgs);
  EXPECT_EQ(kvctl({"config", "show"}).code, kExitError);
}

TEST_F(ConfigTest, Tab_completes_the_names) {
  kvctl({"config", "set", "prod", "--endpoints", "127.0.0.1:1"});
  kvctl({"config", "set", "test", "--endpoints", "127.0.0.1:3"});
  EXPECT_EQ(kvctl({"__complete", "config", "use", ""}).out, "prod\t127.0.0.1:1\ntest\t127.0.0.1:3\n");
  EXPECT_EQ(kvctl({"__complete", "get", "--context", "t"}).out, "test\t127.0.0.1:3\n");
}

}  // namespace
}  // namespace kv::kvctl
