// Asks all members of a cluster at once how they are: for `top`, `doctor`, and the tables for people.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <variant>
#include <vector>

#include "client/client.h"
#include "kvctl/print/top_report.h"
#include "kvctl/session/globals.h"

namespace kv::kvctl {

class Sampler {
 public:
  struct Options {
    bool cluster = true;  // every member of the cluster; false: each endpoint that was given
    bool metrics = true;
    bool certificates = false;  // one more connection to each TLS endpoint
    bool reads = false;         // one linearizable read at each voter that knows a leader
    bool patient = true;        // false: a member that refuses connections is not waited for
    // False: if the first endpoint has TLS, no password or token goes to a plain URL that only a member has named.
    bool logs_in_without_tls = false;
  };

  // With the endpoints, credentials and timeouts of the flags. The context must outlive it.
  static std::variant<std::unique_ptr<Sampler>, Exit> create(const Context& context, const Options& options);

  // One sample for each member, by name, or for each endpoint in the order in which they were given. Members that can't
  // be reached are in it too, so this takes one timeout at most.
  ClusterSample take();

 private:
  // An endpoint to ask, and whose it is; 0: not known.
  struct Place {
    std::string endpoint;
    uint64_t member = 0;
  };

  Sampler(ClientOptions connection, const Options& options) : connection_(std::move(connection)), options_(options) {}

  // The client for one endpoint, or with "" for all that were given.
  Result<Client*> client_for(const std::string& endpoint);
  bool uses_tls(const std::string& endpoint) const;
  bool withholds_login(const std::string& endpoint) const;
  std::vector<Place> places() const;
  std::vector<MemberSample> ask(const std::vector<Place>& places, ClusterSample& sample);
  Result<client::MemberStatus> status_of(Client& client, const std::string& endpoint) const;
  void ask_one(const Result<Client*>& client, MemberSample& member) const;
  // Of several answers of a member, the best one, and so one sample for each member.
  std::vector<MemberSample> one_for_each(std::vector<MemberSample> answers);

  const ClientOptions connection_;
  const Options options_;
  std::vector<client::Member> known_{};
  // Where a member has answered. It may advertise another address, which can't be reached from here: one within a
  // container's network, for example.
  std::map<uint64_t, std::string> reached_at_{};
  std::map<std::string, std::unique_ptr<Client>> clients_{};
};

}  // namespace kv::kvctl
