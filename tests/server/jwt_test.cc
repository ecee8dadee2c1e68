// Signed tokens: their algorithms and options, and the limit on the time for verifying them.
#include "server/auth/jwt.h"

#include <gtest/gtest.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include <cstdio>

#include "base/system/files.h"
#include "base/system/network.h"
#include "fixture.h"
#include "server/auth/signed_tokens.h"
#include "server/call/errors.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

class JwtTest : public testing::Test {
 protected:
  static constexpr int64_t kNow = 1'800'000'000;

  std::string file(const std::string& name) { return directory_.path() + "/" + name; }
  void write(const std::string& name, const std::string& bytes) {
    FILE* f = std::fopen(file(name).c_str(), "w");
    ASSERT_EQ(std::fwrite(bytes.data(), 1, bytes.size(), f), bytes.size());
    std::fclose(f);
  }
  void write_keys(const std::string& name, EVP_PKEY* key) {
    ASSERT_NE(key, nullptr);
    FILE* f = std::fopen(file(name + ".key").c_str(), "w");
    EXPECT_EQ(PEM_write_PrivateKey(f, key, nullptr, nullptr, 0, nullptr, nullptr), 1);
    std::fclose(f);
    f = std::fopen(file(name + ".pub").c_str(), "w");
    EXPECT_EQ(PEM_write_PUBKEY(f, key), 1);
    std::fclose(f);
    EVP_PKEY_free(key);
  }
  std::unique_ptr<Jwt> make(const std::string& options) {
    auto made = Jwt::make(options);
    EXPECT_TRUE(made.ok()) << made.status().to_string();
    return made.ok() ? *std::move(made) : nullptr;
  }
  // The options of every supported algorithm, with keys.
  std::vector<std::pair<std::string, std::string>> all() {
    write_keys("rsa", EVP_RSA_gen(2048));
    write_keys("p256", EVP_EC_gen("P-256"));
    write_keys("p384", EVP_EC_gen("P-384"));
    write_keys("p521", EVP_EC_gen("P-521"));
    write_keys("ed", EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
    write("hmac.key", "a shared secret of some length..");
    std::vector<std::pair<std::string, std::string>> out;
    for (const char* a : {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}) out.emplace_back(a, "rsa");
    out.emplace_back("ES256", "p256");
    out.emplace_back("ES384", "p384");
    out.emplace_back("ES512", "p521");
    out.emplace_back("EdDSA", "ed");
    for (const char* a : {"HS256", "HS384", "HS512"}) out.emplace_back(a, "hmac");
    return out;
  }
  std::string options(const std::string& algorithm, const std::string& key) {
    return "sign-method=" + algorithm + ",priv-key=" + file(key + ".key");
  }

  TempDirectory directory_;
};

std::optional<store::Identity> check(const Jwt& jwt, std::string_view token, int64_t now_s) {
  const auto claims = jwt.verify(token);
  return claims && claims->hold_at(now_s) ? std::optional(claims->identity) : std::nullopt;
}

TEST_F(JwtTest, Every_algorithm_signs_what_it_checks_and_checks_nothing_else) {
  std::vector<std::unique_ptr<Jwt>> all_jwts;
  std::vector<std::string> tokens;
  for (const auto& [algorithm, key] : all()) {
    all_jwts.push_back(make(options(algorithm, key) + ",ttl=0.5m30000ms"));
    ASSERT_TRUE(all_jwts.back());
    tokens.push_back(all_jwts.back()->sign({"alice", 7}, kNow).value());
  }
  for (size_t i = 0; i < all_jwts.size(); ++i) {
    for (size_t j = 0; j < tokens.size(); ++j) {
      const auto found = check(*all_jwts[i], tokens[j], kNow);
      EXPECT_EQ(found.has_value(), i == j) << i << " checks " << j;
      if (found) {
        EXPECT_EQ(*found, (store::Identity{"alice", 7}));
      }
    }
    EXPECT_TRUE(check(*all_jwts[i], tokens[i], kNow + 59));
    EXPECT_FALSE(check(*all_jwts[i], tokens[i], kNow + 60));
    // Any changed letter.
    for (size_t at = 0; at < tokens[i].size(); at += 7) {
      std::string changed = tokens[i];
      changed[at] = changed[at] == 'A' ? 'B' : 'A';
      EXPECT_FALSE(check(*all_jwts[i], changed, kNow)) << "letter " << at;
    }
  }
}

TEST_F(JwtTest, A_token_without_signature_or_with_another_algorithm_is_none) {
  write_keys("rsa", EVP_RSA_gen(2048));
  const auto rs = make("sign-method=RS256,priv-key=" + file("rsa.key") + ",pub-key=" + file("rsa.pub"));
  // {"alg":"none","typ":"JWT"} {"exp":1900000000,"revision":7,"username":"root"}
  const std::string none = "eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0";
  const std::string claims = "eyJleHAiOjE5MDAwMDAwMDAsInJldmlzaW9uIjo3LCJ1c2VybmFtZSI6InJvb3QifQ";
  EXPECT_FALSE(check(*rs, none + "." + claims + ".", kNow));
  EXPECT_FALSE(check(*rs, none + "." + claims, kNow));
  // The public key used as a shared secret: the classic confusion.
  FILE* f = std::fopen(file("rsa.pub").c_str(), "r");
  char pem[4096];
  const size_t n = std::fread(pem, 1, sizeof pem, f);
  std::fclose(f);
  write("confused.key", std::string(pem, n));
  const auto hs = make("sign-method=HS256,priv-key=" + file("confused.key"));
  const std::string confused = hs->sign({"root", 7}, kNow).value();
  EXPECT_TRUE(check(*hs, confused, kNow));
  EXPECT_FALSE(check(*rs, confused, kNow));
  for (const std::string& bad : {std::string(), std::string("."), std::string(".."), std::string("a.b.c"), none})
    EXPECT_FALSE(check(*rs, bad, kNow));
}

class SignedTokensTest : public JwtTest {
 protected:
  struct HandClock final : Clock {
    int64_t monotonic_ms() const override { return ms; }
    int64_t wall_ms() const override { return ms; }
    int64_t ms = 0;
  };

  SignedTokensTest() {
    write_keys("p384", EVP_EC_gen("P-384"));
    jwt_ = make(options("ES384", "p384"));
    const std::string good = sign();
    false_ = "AAAA" + good.substr(4);
  }
  std::string sign() { return jwt_->sign({"alice", 7}, kNow).value(); }
  // Sends false tokens until one is not verified. Returns how many were.
  int flood(const std::string& peer) {
    const int before = verified_;
    for (int sent = 0; verified_ == before + sent && sent < 5000; ++sent) EXPECT_FALSE(tokens_.find(false_, peer));
    return verified_ - before;
  }

  HandClock clock_;
  std::unique_ptr<Jwt> jwt_;
  std::string false_;
  int verified_ = 0;
  SignedTokens tokens_{[this](std::string_view token) {
                         ++verified_;
                         return jwt_->verify(token);
                       },
                       clock_};
};

TEST_F(SignedTokensTest, A_network_without_time_keeps_its_known_tokens_and_earns_new_time) {
  const std::string used = sign(), issued = sign(), unknown = sign();
  ASSERT_TRUE(tokens_.find(used, "192.0.2.1:1"));
  ASSERT_LT(flood("192.0.2.1:1"), 5000);
  tokens_.issued(issued);
  const int before = verified_;
  EXPECT_EQ(tokens_.find(used, "192.0.2.1:2")->identity, (store::Identity{"alice", 7}));
  EXPECT_TRUE(tokens_.find(issued, "192.0.2.1:2"));
  EXPECT_FALSE(tokens_.find(unknown, "192.0.2.1:2"));
  EXPECT_EQ(verified_, before);
  EXPECT_TRUE(tokens_.find(sign(), "192.0.2.2:1")) << "another network";
  clock_.ms += 10'000;
  EXPECT_TRUE(tokens_.find(unknown, "192.0.2.1:2"));
}

TEST_F(SignedTokensTest, Expired_tokens_take_a_network_s_time_like_false_ones) {
  clock_.ms = (kNow + 365 * 86'400) * 1000;
  int sent = 0;
  while (sent < 5000 && tokens_.find(sign(), "192.0.2.1:1")) ++sent;
  EXPECT_LT(sent, 5000);
}

TEST_F(SignedTokensTest, Many_networks_share_one_limit_and_lock_no_other_out) {
  flood("192.0.2.1:1");
  for (int host = 2; host < 20; ++host) EXPECT_EQ(flood("192.0.2." + std::to_string(host) + ":1"), 1);
  EXPECT_TRUE(tokens_.find(sign(), "198.51.100.1:1"));
}

TEST_F(JwtTest, A_token_of_another_cluster_is_refused) {
  write("shared.key", std::string(64, 'k'));
  const auto of = [&](uint64_t cluster) {
    return Jwt::make("sign-method=HS256,priv-key=" + file("shared.key"), cluster).value();
  };
  const std::string token = of(1)->sign({"alice", 7}, kNow).value();
  EXPECT_TRUE(check(*of(1), token, kNow));
  EXPECT_FALSE(check(*of(2), token, kNow));
  EXPECT_TRUE(check(*of(2), of(0)->sign({"alice", 7}, kNow).value(), kNow)) << "etcd's tokens name no cluster";
}

TEST_F(JwtTest, With_the_public_key_alone_tokens_are_checked_and_not_made) {
  write_keys("p256", EVP_EC_gen("P-256"));
  const auto both = make("sign-method=ES256,priv-key=" + file("p256.key"));
  const auto checker = make("sign-method=ES256,pub-key=" + file("p256.pub"));
  EXPECT_TRUE(check(*checker, both->sign({"alice", 1}, kNow).value(), kNow));
  EXPECT_EQ(checker->sign({"alice", 1}, kNow).status().text(), "auth: token signing attempted with verify-only key");
}

TEST_F(JwtTest, A_key_with_a_wrong_private_number_is_refused) {
  write_keys("p256", EVP_EC_gen("P-256"));
  std::string pem;
  ASSERT_TRUE(read_file(file("p256.key"), &pem).ok());
  char& letter = pem[pem.find('\n') + 56];  // the number's bytes are the 37th to the 68th
  letter = letter == 'A' ? 'B' : 'A';
  write("p256.key", pem);
  EXPECT_NE(Jwt::make(options("ES256", "p256")).status().text().find("is damaged"), std::string::npos);
}

TEST_F(JwtTest, Options_that_make_no_sense_are_refused) {
  write_keys("rsa", EVP_RSA_gen(2048));
  write_keys("other", EVP_RSA_gen(2048));
  write("empty.key", "");
  write("zeroed.key", std::string(32, '\0'));
  write("blank.key", "\n");
  for (const std::string& bad :
       {std::string(), std::string("sign-method=none"), std::string("sign-method=RS256"),
        std::string("sign-method=HS256"), "sign-method=HS256,priv-key=" + file("empty.key"),
        "sign-method=HS256,priv-key=" + file("zeroed.key"), "sign-method=HS256,priv-key=" + file("blank.key"),
        std::string("sign-method=HS256,priv-key=/dev/zero"), "sign-method=HS256,priv-key=" + file(""),
        "sign-method=HS256,pub-key=" + file("rsa.pub"), "sign-method=RS256,priv-key=" + file("nothing"),
        "sign-method=ES256,priv-key=" + file("rsa.key"), "sign-method=RS256,priv-key=" + file("rsa.pub"),
        "sign-method=RS256,priv-key=" + file("rsa.key") + ",pub-key=" + file("other.pub"),
        "sign-method=RS256,priv-key=" + file("rsa.key") + ",ttl=x",
        "sign-method=RS256,priv-key=" + file("rsa.key") + ",ttl=0s",
        "sign-method=RS256,priv-key=" + file("rsa.key") + ",more=1",
        "sign-method=RS256,sign-method=RS256,priv-key=" + file("rsa.key")}) {
    EXPECT_EQ(Jwt::make(bad).status().code(), Code::kInvalidArgument) << bad;
  }
}

}  // namespace
}  // namespace kv::server
