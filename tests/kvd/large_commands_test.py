#!/usr/bin/env python3
"""Short requests that make the store read or write much.

usage: large_commands_test.py KVD
"""
import base64
import contextlib
import http.client
import json
import os
import signal
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from http2 import DATA, GRPC, Connection, field, head, message
from kvd_process import Refused, b64, cluster, until
from one_member import BUDGET_MIB, KVD, LARGE, OneMember

EVERYTHING = {"key": b64("\0"), "range_end": b64("\0")}


def fill(member, keys, key_bytes):
    """With keys below /d that have the lease 7."""
    member.call("/v3/lease/grant", {"TTL": 3600, "ID": 7}, timeout=60)
    for first in range(0, keys, 25):
        puts = [{"request_put": {"key": b64(f"/d/{n}".ljust(key_bytes, "x")), "lease": 7}} for n in range(first, first + 25)]
        member.call("/v3/kv/txn", {"success": puts}, timeout=60)


def count(member):
    return int(member.call("/v3/kv/range", {**EVERYTHING, "count_only": True}, timeout=60).get("count", 0))


class LargeDeletions(OneMember):
    """Each deletes 120 MB of keys or directories."""
    KEYS, KEY_BYTES = 6000, 20_000

    def v2(self, method, path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, timeout=120)) as connection:
            connection.request(method, "/v2/keys" + path)
            return connection.getresponse().status

    def keys_are_gone(self):
        with contextlib.suppress(Refused):  # reads wait for the deletion
            return count(self.member) == 0

    def delete(self, path, request):
        fill(self.member, self.KEYS, self.KEY_BYTES)
        with contextlib.suppress(Refused):  # it may time out on a slow machine
            self.member.call(path, request, timeout=120)
        until(self.keys_are_gone)
        self.expect_little_memory()

    def test_of_a_range(self):
        self.delete("/v3/kv/deleterange", EVERYTHING)

    def test_of_a_lease(self):
        self.delete("/v3/lease/revoke", {"ID": 7})

    def test_a_lease_that_is_no_longer_listed_has_no_keys(self):
        """A member that leads alone serves reads of gRPC without a barrier. The end of this lease takes long to commit."""
        fill(self.member, self.KEYS // 4, self.KEY_BYTES)
        self.member.call("/v3/kv/put", {"key": b64("k"), "value": b64("leased"), "lease": 7}, timeout=60)

        def answer(method, request):
            with contextlib.closing(Connection(self.member.client)) as connection:
                connection.socket.settimeout(60)
                connection.request(1, head("/etcdserverpb." + method, **GRPC), message(request))
                return next(payload for kind, payload in connection.frames() if kind == DATA)

        with ThreadPoolExecutor() as threads:
            threads.submit(self.member.call, "/v3/lease/revoke", {"ID": 7}, timeout=120)
            deadline = time.monotonic() + 120
            while answer("Lease/LeaseLeases", b"").endswith(field(2, b"\x08\7")):  # until() pauses for too long
                self.assertLess(time.monotonic(), deadline)
            self.assertNotIn(b"leased", answer("KV/Range", field(1, b"k")))

    def bytes_read(self):
        threads = [t for t in self.proc.glob("task/*") if (t / "comm").read_text() in ("kvd-apply\n", "kvd-engine\n")]
        return sum(int((t / "io").read_text().split()[1]) for t in threads)

    def test_the_end_of_a_lease_does_not_read_a_block_for_each_key(self):
        keys = 12_800
        self.member.call("/v3/lease/grant", {"TTL": 3600, "ID": 7}, timeout=60)
        for first in range(0, keys, 128):  # with a common prefix, so hundreds share a block
            puts = [{"request_put": {"key": b64(f"{n:08}".rjust(4000, "x")), "lease": 7}} for n in range(first, first + 128)]
            self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        before = self.bytes_read()
        with contextlib.suppress(Refused):
            self.member.call("/v3/lease/revoke", {"ID": 7}, timeout=120)
        until(self.keys_are_gone)
        self.assertLess((self.bytes_read() - before) / keys, 75_000)  # a block has 128 KiB

    def test_previous_values_are_not_read_once_the_answer_is_too_large(self):
        for number in range(200):
            self.member.put(f"k{number}", LARGE, timeout=60)
        before = self.bytes_read()
        with self.assertRaises(Refused):
            self.member.call("/v3/kv/deleterange", {**EVERYTHING, "prev_kv": True}, timeout=120)
        until(self.keys_are_gone)
        self.assertLess(self.bytes_read() - before, 120 * len(LARGE))

    def test_of_directories_and_a_backup_of_them(self):
        paths = [f"/d/{n}".ljust(4000, "x") + "/a/b?dir=true" for n in range(10_000)]  # three directories each
        with ThreadPoolExecutor(8) as threads:
            self.assertEqual(set(threads.map(lambda path: self.v2("PUT", path), paths)), {201})
        before = self.peak_mib()
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v3/maintenance/snapshot", b"{}", timeout=120) as backup:
            self.assertIn(b"blob", backup.readline())
        self.assertLess(self.peak_mib(), before + 50)
        self.v2("DELETE", "/d?recursive=true")
        until(lambda: self.v2("GET", "/d") == 404)
        self.expect_little_memory()

    def test_the_keys_of_a_lease_count_against_the_budget(self):
        fill(self.member, 2 * self.KEYS, self.KEY_BYTES)
        with self.assertRaisesRegex(Refused, "memory"):
            self.member.call("/v3/lease/timetolive", {"ID": 7, "keys": True}, timeout=120)
        self.expect_little_memory()


class LargeRevision(OneMember):
    def test_the_list_of_changes_gets_past_it(self):
        self.member.put("other", "v")
        keys = [b64(f"k{i}") for i in range(55)]
        for key in keys:
            self.member.call("/v3/kv/put", {"key": key, "value": b64(LARGE)}, timeout=60)
        self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": key, "ignore_value": True}} for key in keys]}, timeout=120)
        request = {"key": b64("o"), "range_end": b64("p")}
        for _ in range(10):
            page = self.member.call("/v3/kv/changes", request, timeout=120)
            if "changes" in page:
                return
            request.update(before_revision=page["next_revision"], before_sub=page.get("next_sub", 0))
        self.fail(f"it stays at {request}")


class ManyLeases(OneMember):
    def test_the_check_of_a_users_rights_keeps_none_of_their_keys(self):
        leases = range(1, 3001)
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(self.grant_with_long_key, leases))
        for path, request in (("user/add", {"name": "root", "password": "p"}), ("user/grant", {"user": "root", "role": "root"}),
                              ("user/add", {"name": "u", "password": "p"}), ("role/add", {"name": "r"}),
                              ("role/grant", {"name": "r", "perm": {"permType": "READWRITE", **EVERYTHING, "range_end": b64("z")}}),
                              ("user/grant", {"user": "u", "role": "r"}), ("enable", {})):
            self.member.call("/v3/auth/" + path, request, timeout=60)
        token = self.member.call("/v3/auth/authenticate", {"name": "u", "password": "p"}, timeout=60)["token"]
        puts = [{"request_put": {"key": b64(f"k{lease}"), "lease": lease}} for lease in leases]
        never = {"failure": [{"request_txn": {"success": puts[n:n + 60]}} for n in range(0, len(puts), 60)]}
        request = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v3/kv/txn", json.dumps(never).encode(),
                                         {"Authorization": token})
        urllib.request.urlopen(request, timeout=60).close()
        self.assertLessEqual(self.peak_mib(), BUDGET_MIB)

    def grant_with_long_key(self, lease):
        self.member.call("/v3/lease/grant", {"TTL": 3600, "ID": lease}, timeout=60)
        self.member.call("/v3/kv/put", {"key": b64(f"{lease}".ljust(65_000, "x")), "lease": lease}, timeout=60)


class KeysOfALease(unittest.TestCase):
    def test_a_follower_lists_more_than_fits_in_a_message_between_members(self):
        members = cluster(KVD, self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-large-")), 2)
        for member in members:
            self.addCleanup(member.start().end)
        for member in members:
            until(member.serves)
        fill(members[0], 500, 10_000)
        for member in members:
            self.assertEqual(len(member.call("/v3/lease/timetolive", {"ID": 7, "keys": True}, timeout=60)["keys"]), 500)


class DeletedRows(OneMember):
    def flags(self, directory):
        return ["--memory-budget=2GiB"]  # so that RocksDB merges nothing away meanwhile

    def setUp(self):
        super().setUp()
        member, everything = self.member, {"key": b64("/a/"), "range_end": b64("/a0")}
        member.call("/v3/lease/grant", {"TTL": 3600, "ID": 7}, timeout=60)
        for first in range(0, 50_000, 125):
            puts = [{"request_put": {"key": b64(f"/a/{n}"), "lease": 7}} for n in range(first, first + 125)]
            member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        member.call("/v3/kv/deleterange", everything, timeout=60)
        revision = member.put("z", "", timeout=60)["header"]["revision"]
        member.call("/v3/kv/compaction", {"revision": revision, "physical": True}, timeout=60)
        self.ranges = [{"request_range": everything}] * 60

    def cost(self, thread, work):
        """The CPU seconds that `work` takes on that thread."""
        before = self.cpu_seconds(thread)
        with contextlib.suppress(Refused):
            work()
        return self.cpu_seconds(thread) - before

    def test_transactions_do_not_pass_them_on_a_thread_that_others_need(self):
        def txn(operations):
            return lambda: self.member.call("/v3/kv/txn", {"success": operations}, timeout=120)

        nested = [{"request_txn": {"success": self.ranges}}] * 60
        self.assertLess(self.cost("api-io-0", txn(self.ranges * 2)), 0.2)
        self.assertLess(self.cost("kvd-apply", txn(nested)), 0.2)
        self.assertLess(self.cost("kvd-apply", txn(nested + [{"request_put": {"key": b64("z")}}])), 6)

    def test_a_deep_path_passes_them_twice_and_not_at_each_level(self):
        def delete(depth):
            url = f"http://127.0.0.1:{self.member.client}/v2/keys" + "/d" * depth
            for _ in range(5):
                with self.assertRaises(urllib.error.HTTPError) as refusal:
                    urllib.request.urlopen(urllib.request.Request(url, method="DELETE"), timeout=120)
                refusal.exception.close()

        deep = "/d" * 40
        for first in range(0, 20_000, 125):
            puts = [{"request_put": {"key": b64(f"{deep}/{n}")}} for n in range(first, first + 125)]
            self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        self.member.call("/v3/kv/deleterange", {"key": b64("/d/"), "range_end": b64("/d0")}, timeout=60)
        self.assertLess(self.cost(None, lambda: delete(40)), 0.2 + 8 * self.cost(None, lambda: delete(1)))

    def test_keep_alives_pass_them_on_a_worker(self):
        member = self.member
        for name in "root", "other":
            member.call("/v3/auth/user/add", {"name": name, "password": "password"}, timeout=60)
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        member.call("/v3/auth/enable", {}, timeout=60)
        token = member.call("/v3/auth/authenticate", {"name": "other", "password": "password"}, timeout=60)["token"]

        def keep_alive():
            with contextlib.closing(Connection(member.client)) as connection:
                block = head("/etcdserverpb.Lease/LeaseKeepAlive", token=token, **GRPC)
                connection.request(1, block, message(b"\x08\7") * 300, end=False)
                until(lambda: self.metric("grpc_server_msg_sent_total.*LeaseKeepAlive") == 300, what="answers")

        self.assertLess(self.cost("api-io-0", keep_alive), self.cpu_seconds("kvd-reads"))

    def test_revocations_pass_them_once(self):
        def cost(lease):
            before = self.cpu_seconds()
            for _ in range(300):
                self.member.call("/v3/lease/revoke", {"ID": lease}, timeout=60)
                self.member.call("/v3/lease/grant", {"TTL": 3600, "ID": lease}, timeout=60)
            return self.cpu_seconds() - before

        self.member.call("/v3/lease/grant", {"TTL": 3600, "ID": 8}, timeout=60)
        self.assertLess(cost(7), 2 * cost(8) + 0.3)


class LongestKeys(OneMember):
    """Each flush of their tombstones makes a table, and RocksDB keeps its first and last key in memory."""
    KEYS = 2700  # so that the tables have two levels

    def is_answered(self, path, request):
        with contextlib.suppress(Refused):  # it may have to wait for merges
            return self.member.call(path, request, timeout=120)

    def test_the_end_of_their_lease_keeps_the_budget(self):
        self.member.call("/v3/lease/grant", {"TTL": 36000, "ID": 7}, timeout=60)
        for _ in range(0, self.KEYS, 9):
            puts = [{"request_put": {"key": base64.b64encode(os.urandom(131_000)).decode(), "lease": 7}} for _ in range(9)]
            until(lambda: self.is_answered("/v3/kv/txn", {"success": puts}), seconds=600)
        self.is_answered("/v3/lease/revoke", {"ID": 7})
        self.assertNotIn("count", until(lambda: self.is_answered("/v3/kv/range", {**EVERYTHING, "count_only": True}), seconds=600))
        self.expect_little_memory()

    @unittest.skipUnless(os.environ.get("KVD_TEST_LONG"), "it takes minutes")
    def test_so_does_the_end_of_a_lease_for_each(self):
        leases = range(1, self.KEYS + 1)
        for lease in leases:
            self.member.call("/v3/lease/grant", {"TTL": 36000, "ID": lease}, timeout=60)
            put = {"key": base64.b64encode(os.urandom(131_000)).decode(), "lease": lease}
            until(lambda: self.is_answered("/v3/kv/put", put), seconds=600)
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda lease: self.is_answered("/v3/lease/revoke", {"ID": lease}), leases))
        self.assertNotIn("count", until(lambda: self.is_answered("/v3/kv/range", {**EVERYTHING, "count_only": True}), seconds=600))
        self.expect_little_memory()


class LongHistory(OneMember):
    def test_its_compaction_takes_little_of_a_small_budget(self):
        for first in range(0, 6000, 60):  # 360,000 changes of 36,000 keys
            rows = [[{"request_put": {"key": b64(f"{row % 600}/{column}")}} for column in range(60)] for row in range(first, first + 60)]
            self.member.call("/v3/kv/txn", {"success": [{"request_txn": {"success": row}} for row in rows]}, timeout=60)
        revision = self.member.put("last", "", timeout=60)["header"]["revision"]
        self.member.end(signal.SIGTERM)  # so that no free memory is kept
        until(self.member.start().has_applied_all)
        before_mib = self.peak_mib()
        self.member.call("/v3/kv/compaction", {"revision": revision, "physical": True}, timeout=120)
        self.assertLess(self.peak_mib() - before_mib, 14)  # it takes 6 MiB, and took 19


class LongBounds(OneMember):
    def flags(self, directory):
        return ["--max-txn-ops=10000"]

    def put_keys(self, prefix, keys):
        self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"{prefix}{n:05}")}} for n in range(keys)]}, timeout=120)

    def cost_of_puts_after_deleting(self, prefix, end):
        self.put_keys(prefix, 300)
        for _ in range(2):  # the second one remembers that the range is empty
            self.member.call("/v3/kv/deleterange", {"key": b64(prefix), "range_end": b64(end)}, timeout=60)
        before = self.cpu_seconds()
        self.put_keys(prefix, 10_000)
        return self.cpu_seconds() - before

    def test_puts_do_not_pay_for_the_end_of_an_earlier_deletion(self):
        usual = self.cost_of_puts_after_deleting("a", "b")
        self.assertLess(self.cost_of_puts_after_deleting("c", "d" * 1_500_000), 2 * usual + 0.25)


class DeepPaths(OneMember):
    def status(self, method, path):
        request = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v2/keys{path}", method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.status
        except urllib.error.HTTPError as refusal:
            with refusal:
                return json.load(refusal)["errorCode"]

    def test_a_write_creates_only_so_many_bytes_of_directories(self):
        long = "/" + "x" * 4000
        self.assertEqual([self.status("PUT", path) for path in (long + "/d/k", "/d" * 48)], [201, 201])
        self.assertEqual([self.status("PUT", long + "/d/d/k"), self.status("POST", long + "/d/d")], [210, 210])

    def test_a_deeper_key_that_exists_can_be_changed_and_deleted(self):
        path = "/" + "x" * 4000 + "/d" * 40
        self.member.put(path, "v", timeout=60)
        calls = ("GET", ""), ("PUT", "?prevValue=v&value=w"), ("PUT", "?prevExist=true&value=x"), ("DELETE", "")
        self.assertEqual([self.status(method, path + query) for method, query in calls], [200] * 4)


class CopyingWrites(OneMember):
    QUOTA = 32 << 20

    def flags(self, directory):
        return [f"--quota-backend-bytes={self.QUOTA}"]

    def copy(self, times):
        before = self.answers()
        self.send_unread("/etcdserverpb.KV/Put", [field(1, b"k") + b"\x28\1"] * times)  # ignore_value
        until(lambda: self.answers() == before + times, what="all answers")

    def answers(self):
        return self.metric('grpc_server_handled_total.*grpc_method="Put"')

    def writes(self):
        return self.metric("\netcd_mvcc_put_total")

    def test_a_burst_of_them_ends_at_the_quota(self):
        self.member.put("k", LARGE, timeout=60)
        self.copy(300)
        self.assertLess(self.writes() * len(LARGE), 3 * self.QUOTA)

    def test_small_ones_all_succeed(self):
        self.member.put("k", "small", timeout=60)
        self.copy(30)
        self.assertEqual(self.writes(), 31)


class Zeros(OneMember):
    QUOTA = 32 << 20

    def flags(self, directory):
        return [f"--quota-backend-bytes={self.QUOTA}"]

    def size(self):
        return int(self.member.call("/v3/maintenance/status", {}, timeout=60)["dbSize"])

    def test_count_with_a_32nd_of_their_size_until_they_are_compacted(self):
        self.member.put("k", "\0" * (1 << 20), timeout=60)
        with self.assertRaisesRegex(Refused, "database space exceeded"):
            for _ in range(33 * (self.QUOTA >> 20)):
                last = self.member.call("/v3/kv/put", {"key": b64("k"), "ignore_value": True}, timeout=60)
        self.member.end(signal.SIGTERM)
        until(self.member.start().has_applied_all)
        revision = int(last["header"]["revision"])
        self.assertGreater(self.size(), ((revision - 1) << 20) // 32)
        self.member.call("/v3/kv/compaction", {"revision": revision, "physical": True}, timeout=60)
        self.member.call("/v3/maintenance/defragment", {}, timeout=120)
        self.assertLess(self.size(), 1 << 20)


if __name__ == "__main__":
    unittest.main()
