#include <algorithm>
#include <ostream>

#include "base/check.h"
#include "kvctl/print/printer.h"
#include "kvctl/print/rows.h"
#include "kvctl/print/terminal_table.h"

namespace kv::kvctl {
namespace {

class TablePrinter final : public Printer {
 public:
  TablePrinter(std::ostream& out, const Terminal& terminal) : out_(out), terminal_(terminal) {}

  bool can_print(Printed kind) const override {
    return kind == Printed::kMembers || kind == Printed::kEndpoints || kind == Printed::kSnapshots;
  }
  void get(const client::GetResponse&) override { refuse(); }
  void put(const client::PutResponse&) override { refuse(); }
  void remove(const client::RemoveResponse&) override { refuse(); }
  void txn(const client::TxnResponse&) override { refuse(); }
  void watch(const WatchAnswer&) override { refuse(); }
  void lease_grant(const client::LeaseGrantResponse&) override { refuse(); }
  void lease_revoke(int64_t, const client::LeaseRevokeResponse&) override { refuse(); }
  void lease_keep_alive(const client::LeaseKeepAliveResponse&) override { refuse(); }
  void lease_time_to_live(const client::LeaseTimeToLiveResponse&, bool) override { refuse(); }
  void lease_list(const client::LeaseListResponse&) override { refuse(); }
  void members(const client::MemberListResponse& response) override {
    const bool learners = std::ranges::any_of(response.members, &client::Member::is_learner);
    show(member_rows(response), {.droppable = {learners ? "Status" : "Is Learner", "Peer Addrs"}});
  }
  void member_add(const client::MemberAddResponse&) override { refuse(); }
  void member_change(uint64_t, std::string_view, const client::MemberListResponse&) override { refuse(); }
  void health(const std::vector<EndpointHealth>& endpoints) override { show(health_rows(endpoints)); }
  void status(const std::vector<EndpointStatus>& endpoints) override { show(status_rows(endpoints)); }
  void hash_kv(const std::vector<EndpointHash>& endpoints) override { show(hash_rows(endpoints)); }
  void snapshot_status(const SnapshotStatus& status) override { show(snapshot_rows(status)); }
  void file_hash(const FileHash& hash) override { show(file_hash_rows(hash)); }
  void alarms(const client::AlarmListResponse&) override { refuse(); }
  void moved_leader(uint64_t, uint64_t, const client::MoveLeaderResponse&) override { refuse(); }
  void downgrade(std::string_view, const client::DowngradeResponse&) override { refuse(); }

 private:
  [[noreturn]] static void refuse() { check_failed(__FILE__, __LINE__, "can_print()", "asked to print what it can't"); }

  void show(const Rows& rows, const TableLook& look = {}) {
    const std::string framed = boxed(rows);
    const bool fits = !terminal_.is_terminal || width_of(framed.substr(0, framed.find('\n'))) <= terminal_.columns;
    out_ << (fits ? framed : terminal_table(rows, terminal_, look));
  }

  std::ostream& out_;
  const Terminal terminal_;
};

}  // namespace

std::unique_ptr<Printer> make_table_printer(std::ostream& out, const Terminal& terminal) {
  return std::make_unique<TablePrinter>(out, terminal);
}

}  // namespace kv::kvctl
