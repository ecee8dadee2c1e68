#!/usr/bin/env python3
"""Calls that once cost a member with users far more memory or time than their client.

usage: costly_users_test.py KVD
"""
import base64
import contextlib
import gzip
import http.client
import itertools
import json
import re
import select
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request

from http2 import DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, Connection, field, frame, head, message
from json_stream import JsonStream
from kvd_process import b64, cluster, until
from one_member import BUDGET_MIB, KVD, OneMember


class WithUsers(OneMember):
    def call_as(self, token, path, body):
        url = f"http://127.0.0.1:{self.member.client}{path}"
        request = urllib.request.Request(url, json.dumps(body).encode(), {"Authorization": token})
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as refusal:
            with refusal:
                return json.load(refusal)["message"]

    def log_in(self):
        """The tokens of root, and of a guest who has no role."""
        users = "root", "guest"
        for name in users:
            self.member.call("/v3/auth/user/add", {"name": name, "password": "p"})
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        self.member.call("/v3/auth/enable", {})
        return (self.member.call("/v3/auth/authenticate", {"name": n, "password": "p"})["token"] for n in users)

    def give_guest_the_keys_of_k(self, root):
        permission = {"permType": "READWRITE", "key": b64("k"), "range_end": b64("l")}
        self.call_as(root, "/v3/auth/role/add", {"name": "k"})
        self.call_as(root, "/v3/auth/role/grant", {"name": "k", "perm": permission})
        self.call_as(root, "/v3/auth/user/grant", {"user": "guest", "role": "k"})


class Watches(WithUsers):
    def test_a_user_gets_those_of_long_keys_while_half_of_the_budget_is_used(self):
        root, _ = self.log_in()
        stream = self.enterContext(JsonStream(self.member.client, token=root))
        for _ in range(200):  # 40 MB of 64 MiB
            stream.send({"create_request": {"key": b64("k" * 100_000)}})
            self.assertNotIn("canceled", stream.result())

    def test_a_user_with_many_addresses_gives_way_before_another(self):
        def watch(token, streams, source):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client, source=source)))
            connection.socket.settimeout(120)
            closed.register(connection.socket, select.POLLRDHUP)
            block, create = head("/etcdserverpb.Watch/Watch", **GRPC, token=token), message(field(1, field(1, b"k")))
            with contextlib.suppress(ConnectionError):
                connection.send(b"".join(frame(HEADERS, END_HEADERS, stream, block) + frame(DATA, 0, stream, create)
                                         for stream in range(1, 2 * streams, 2)))
            return connection.socket.fileno()

        def crowd_grows_until_some_are_closed():
            number = next(networks)
            watch(guest, 100, f"127.{1 + number // 256}.{number % 256}.1")
            return len(closed.poll(0)) > 10

        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        closed, networks = select.poll(), itertools.count()
        other = watch(root, 200, "127.0.200.1")
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 200, what="the watches")
        until(crowd_grows_until_some_are_closed)
        self.assertNotIn(other, dict(closed.poll(0)))


class SlowWrites(WithUsers):
    MOD, VALUE = b"\2", b"\3"  # targets of a compare

    def flags(self, directory):
        return ["--memory-budget=1GiB", "--election-timeout=50000"]

    def test_another_user_waits_for_only_a_few_of_them(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        for number in range(40):
            self.call_as(guest, "/v3/kv/put", {"key": b64(f"k{number}"), "value": b64("v" * 1_000_000)})
        # It has few keys, so it seems light. But it sorts 40 MB of values, eight times.
        first_key_by_value = field(2, field(1, field(1, b"k") + field(2, b"l") + b"\x18\1\x28\1\x30\4\x40\1"))
        txn = message(first_key_by_value * 8 + field(2, field(2, field(1, b"k"))))
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        for number in range(200):
            connection.request(2 * number + 1, head("/etcdserverpb.KV/Txn", **GRPC, token=guest), txn)
        connection.request(401, head("/etcdserverpb.KV/Put", **GRPC, token=root), message(field(1, b"other")))
        found = until(lambda: self.call_as(root, "/v3/kv/range", {"key": b64("other"), "serializable": True}).get("kvs"))
        self.assertLess(int(found[0]["mod_revision"]) - 42, 100)  # about 8

        def applied():
            found = self.call_as(root, "/v3/kv/range", {"key": b64("k"), "serializable": True})
            return int(found["header"]["revision"]) - 42

        until(lambda: applied() >= 32, what="the window could have grown")
        connection.close()  # drops those that are not in the log yet
        before = applied()
        after = int(self.call_as(root, "/v3/kv/put", {"key": b64("other")})["header"]["revision"]) - 43
        self.assertLess(after - before, 50)

    def compares_before_another_write(self, put, target=VALUE, keys=40, value_bytes=1_000_000):
        """The guest widens its window with compares of an empty range, and then compares those keys a hundred times."""
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        self.call_as(guest, "/v3/kv/put", {"key": b64("k")})
        puts = [{"request_put": {"key": b64(f"ka{number}"), "value": b64("v" * value_bytes)}} for number in range(keys)]
        for first in range(0, keys, together := min(128, 1_000_000 // value_bytes)):
            self.call_as(guest, "/v3/kv/txn", {"success": puts[first:first + together]})
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        streams = itertools.count(1, 2)

        def revision():
            return int(self.call_as(root, "/v3/kv/range", {"key": b64("k"), "serializable": True})["header"]["revision"])

        def compare(prefix, times):
            all_differ = field(1, b"\x08\3\x10" + target + field(3, prefix) + field(7, b"x") + field(64, prefix + b"~"))
            block = head("/etcdserverpb.KV/Txn", **GRPC, token=guest)
            txn = message(all_differ + field(2, field(2, put)) + field(3, field(2, put)))
            connection.send(b"".join(frame(HEADERS, END_HEADERS, stream, block) + frame(DATA, END_STREAM, stream, txn)
                                     for stream in itertools.islice(streams, times)))

        for _ in range(4):
            first = revision() + 128
            compare(b"kz", 128)
            until(lambda: revision() == first, what="the quick ones")
        compare(b"ka", 100)
        connection.request(next(streams), head("/etcdserverpb.KV/Put", **GRPC, token=root), message(field(1, b"other")))
        found = until(lambda: self.call_as(root, "/v3/kv/range", {"key": b64("other"), "serializable": True}).get("kvs"))
        return int(found[0]["mod_revision"]) - 1 - first

    def test_compares_of_many_values_go_one_at_a_time(self):
        self.assertLess(self.compares_before_another_write(field(1, b"k")), 50)

    def test_so_do_those_that_copy_a_value(self):
        self.assertLess(self.compares_before_another_write(field(1, b"k") + b"\x28\1"), 50)

    def test_few_compare_the_revisions_of_thousands_of_keys(self):
        self.assertLess(self.compares_before_another_write(field(1, b"k"), self.MOD, keys=6000, value_bytes=3900), 50)

    def test_or_of_a_range_that_seems_short(self):
        self.assertLess(self.compares_before_another_write(field(1, b"k"), self.MOD, keys=1000, value_bytes=3900), 50)

    def test_only_root_compares_very_many_values_in_a_write(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        keys = [b64(f"k{number:03}") for number in range(513)]
        for first in range(0, len(keys), 128):
            self.call_as(guest, "/v3/kv/txn", {"success": [{"request_put": {"key": key}} for key in keys[first:first + 128]]})
        put = {"request_put": {"key": keys[0]}}

        def of(target, key, end=""):
            return {"target": target, "key": key, "range_end": end}

        def answer(token, compares, success=(put,)):
            told = self.call_as(token, "/v3/kv/txn", {"compare": compares, "success": list(success)})
            return told if isinstance(told, str) else "done"

        refusal, end = "etcdserver: request is too large: only root may compare the values of more than 512 keys in a write", b64("l")
        nested = [{"request_txn": {"compare": [of("VALUE", key) for key in keys[first:first + 57]]}} for first in range(0, 513, 57)]
        self.assertEqual(answer(guest, [of("VALUE", keys[0], end)]), refusal)
        self.assertEqual(answer(guest, [of("VALUE", keys[0], keys[1]), of("MOD", keys[0], end)]), refusal)
        self.assertEqual(answer(guest, [], [put, *nested]), refusal)
        self.assertEqual(answer(guest, [of("VALUE", b64("a"), end)]), "etcdserver: permission denied")
        self.assertEqual(answer(guest, [of("VALUE", keys[1], end)]), "done")
        self.assertEqual(answer(guest, [of("MOD", keys[0], end)]), "done")
        self.assertEqual(answer(guest, [of("VALUE", keys[0], end)], success=[]), "done")
        self.assertEqual(answer(root, [of("VALUE", keys[0], end)]), "done")


class Leases(WithUsers):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        self.members = cluster(KVD, directory, 2, flags=[f"--memory-budget={BUDGET_MIB}MiB", "--election-timeout=5000"])
        for member in self.members:
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in self.members))
        self.member = self.members[0]

    def test_a_listing_asks_the_leader_once_for_all_ttls(self):
        def status(member):
            return member.call("/v3/maintenance/status", {}, timeout=60)
        self.member = next(m for m in self.members if status(m).get("leader") != status(m)["header"]["member_id"])
        url = f"http://127.0.0.1:{self.member.client}/v2/keys/d"
        for number in range(300):
            put = urllib.request.Request(f"{url}/{number}?ttl={(number + 1) * 1000}", method="PUT")
            urllib.request.urlopen(put, timeout=60).close()
        before = self.metric("\netcd_network_peer_sent_bytes_total")
        with urllib.request.urlopen(url, timeout=60) as answer:
            nodes = json.load(answer)["node"]["nodes"]
        self.assertLess(self.metric("\netcd_network_peer_sent_bytes_total") - before, 300 * 30)
        self.assertEqual({node["key"]: (node["ttl"] - 1) // 1000 for node in nodes}, {f"/d/{n}": n for n in range(300)})

    def test_one_user_does_not_get_all_leases(self):
        root, guest = self.log_in()
        self.call_as(root, "/v3/auth/user/add", {"name": "other", "password": "p"})
        other = self.member.call("/v3/auth/authenticate", {"name": "other", "password": "p"}, timeout=60)["token"]
        grant, sent = head("/etcdserverpb.Lease/LeaseGrant", **GRPC, token=guest), 0
        self.call_as(root, "/v3/auth/role/add", {"name": "v2"})
        permission = {"permType": "READWRITE", "key": b64("/"), "range_end": b64("0")}
        self.call_as(root, "/v3/auth/role/grant", {"name": "v2", "perm": permission})
        self.call_as(root, "/v3/auth/user/grant", {"user": "guest", "role": "v2"})

        def put_with_ttl(path, form):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 60)) as connection:
                connection.request("PUT", f"/v2/keys/{path}?ttl=3600&{form}", headers={"Authorization": guest})
                return connection.getresponse().status

        self.assertEqual((put_with_ttl("file", "value=1"), put_with_ttl("dir", "dir=true")), (201, 201))

        def is_refused_for_good():
            nonlocal sent
            before = self.metric("\nkvd_leases")
            with contextlib.closing(Connection(self.member.client, window=0)) as connection:
                connection.socket.settimeout(120)
                for number in range(2000):
                    connection.request(2 * number + 1, grant, message(b"\x08\xff\x7f"))
                sent += 2000
                until(lambda: self.metric('grpc_server_handled_total.*grpc_method="LeaseGrant"') >= sent, what="answers")
            return before > 39_000 and self.metric("\nkvd_leases") == before

        until(is_refused_for_good, seconds=600, what="the guest has its share")
        self.assertIn("too many leases", self.call_as(guest, "/v3/lease/grant", {"TTL": 60}))
        self.assertEqual(put_with_ttl("new", "value=1"), 429)
        for refresh in ("file", "value=2"), ("file", "refresh=true"), ("dir", "dir=true&prevExist=true"):
            self.assertEqual(put_with_ttl(*refresh), 200, refresh)
        for token in other, root:
            self.assertIn("ID", self.call_as(token, "/v3/lease/grant", {"TTL": 60}))
        self.member = self.members[1]
        self.assertEqual(put_with_ttl("file", "value=3"), 200)  # so this member has applied all grants
        self.assertIn("too many leases", self.call_as(guest, "/v3/lease/grant", {"TTL": 60}))


class DeletedKeys(WithUsers):
    def flags(self, directory):
        budget = "--memory-budget=4GiB"  # a flush would merge them away
        return ["--bcrypt-cost=4", budget, "--io-threads=1", "--max-user-key-bytes=65536"]

    def test_long_ones_on_a_lease_make_its_keep_alives_hold_up_no_other_client(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        self.call_as(guest, "/v3/lease/grant", {"ID": 7, "TTL": 5000})
        for number in range(600):
            self.call_as(guest, "/v3/kv/put", {"key": b64("k" * 64_800 + str(number)), "lease": 7})
        self.assertEqual(self.call_as(guest, "/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")})["deleted"], "600")
        before = self.cpu_seconds("api-io-0")
        connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
        for stream in range(1, 10, 2):
            connection.request(stream, head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC, token=guest), message(b"\x08\7") * 200)
        until(lambda: self.metric('"OK",grpc_method="LeaseKeepAlive"') == 5, seconds=180, what="all answers")
        self.assertLess(self.cpu_seconds("api-io-0") - before, 1.5)


class DeniedWrites(WithUsers):
    def flags(self, directory):
        return ["--bcrypt-cost=4", f"--quota-backend-bytes={4 << 20}"]

    def test_only_root_writes_very_long_keys(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        self.assertIn("header", self.call_as(guest, "/v3/kv/put", {"key": b64("k" * 4096)}))
        long = {"key": b64("k" * 4097)}
        for method, body in ("put", long), ("txn", {"success": [{"request_txn": {"failure": [{"request_put": long}]}}]}):
            self.assertIn("only root may write a key of more than 4096 bytes", self.call_as(guest, "/v3/kv/" + method, body))
        self.assertIn("header", self.call_as(root, "/v3/kv/put", long))
        self.assertEqual(self.call_as(guest, "/v3/kv/deleterange", long)["deleted"], "1")

    def test_the_name_that_a_post_adds_counts_too(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        self.call_as(root, "/v3/auth/role/grant", {"name": "k", "perm": {"permType": "READWRITE", "key": b64("/"), "range_end": b64("0")}})

        def post(key_bytes):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 60)) as connection:
                connection.request("POST", "/v2/keys/" + "d" * (key_bytes - 22), headers={"Authorization": guest})
                return json.load(connection.getresponse())

        self.assertEqual(len(post(4096)["node"]["key"]), 4096)
        self.assertIn("only root may write a key of more than 4096 bytes", str(post(4097)))

    def test_only_root_nests_very_many_ranges(self):
        root, guest = self.log_in()
        self.give_guest_the_keys_of_k(root)
        keys = {"key": b64("k1"), "range_end": b64("k2")}
        deletion = {"request_delete_range": keys}
        for inner in {"success": [deletion] * 16}, {"compare": [keys] * 16}:
            most = {"success": [deletion] + [{"request_txn": inner}] * 16}
            self.assertIn("header", self.call_as(guest, "/v3/kv/txn", most))
            more = {"success": [deletion] + [{"request_txn": inner}] * 17}
            self.assertIn("only root may compare or delete more than 256 ranges", self.call_as(guest, "/v3/kv/txn", more))
            self.assertIn("header", self.call_as(root, "/v3/kv/txn", more))

    def test_they_reach_no_log_and_raise_no_alarm(self):
        root, guest = self.log_in()
        before = self.call_as(root, "/v3/maintenance/status", {})["raftIndex"]
        keys = iter(range(30**3))

        def txn(depth):
            return {"success": [{"request_txn": txn(depth - 1)} if depth else {"request_put": {"key": b64(str(next(keys)))}}
                                for _ in range(30)]}

        for method, body in ("put", {"key": b64("k")}), ("deleterange", {"key": b64("k")}), ("txn", txn(2)):
            self.assertEqual(self.call_as(guest, "/v3/kv/" + method, body), "etcdserver: permission denied")
        self.assertEqual(self.call_as(root, "/v3/maintenance/status", {})["raftIndex"], before)
        self.assertIn("header", self.call_as(root, "/v3/kv/put", {"key": b64("k")}))


class CostlyTokens(OneMember):
    def flags(self, directory):
        key = directory + "/key"
        subprocess.run(["openssl", "ecparam", "-genkey", "-noout", "-name", "secp521r1", "-out", key], check=True)
        return [f"--auth-token=jwt,sign-method=ES512,priv-key={key}"]

    def setUp(self):
        super().setUp()
        self.member.call("/v3/auth/user/add", {"name": "root", "password": "password"}, timeout=60)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)

    def test_the_thread_of_all_watches_verifies_no_token(self):
        token = "e30.e30." + base64.urlsafe_b64encode(b"\1" * 132).decode()
        with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
            connection.socket.settimeout(120)
            for number in range(900):
                connection.request(2 * number + 1, head("/etcdserverpb.Watch/Watch", token=token, **GRPC),
                                   message(field(1, b"")), end=False)
            until(lambda: self.metric('grpc_server_msg_sent_total.*"Watch"') == 900, what="refusals")
        self.assertLess(self.cpu_seconds("kvd-watch"), self.cpu_seconds() / 3)

    def test_a_false_token_is_not_parsed_and_is_verified_once_for_a_stream(self):
        for header in b'{"alg":"ES512"}', b'{"alg":' + b"[" * 5000 + b"]" * 5000 + b"}":
            token = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in (header, b"{}", b"\1" * 132))
            before, answered = self.cpu_seconds(), self.metric('grpc_server_msg_sent_total.*"Watch"')
            with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
                connection.request(1, head("/etcdserverpb.Watch/Watch", token=token, **GRPC), message(field(1, b"")) * 3000, end=False)
                until(lambda: self.metric('grpc_server_msg_sent_total.*"Watch"') == answered + 3000, what="refusals")
            self.assertLess(self.cpu_seconds() - before, 0.7)


class WaitingWrites(unittest.TestCase):
    def test_the_transactions_of_one_caller_leave_room_for_the_puts_of_others(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        member, other = (one.start() for one in cluster(KVD, directory, 2, flags=["--memory-budget=4GiB"]))
        self.addCleanup(member.end)
        self.addCleanup(other.end)
        until(member.serves)
        other.end()  # so writes wait
        deletion = field(2, field(3, field(1, b"k") + field(2, b"l" * 1_400_000)))
        block, body = head("/etcdserverpb.KV/Txn", **GRPC, grpc_encoding="gzip"), message(gzip.compress(deletion), True)
        crowd = [self.enterContext(contextlib.closing(Connection(member.client, window=0, source="127.66.0.1"))) for _ in range(25)]
        for client in crowd:
            for number in range(8):
                client.request(2 * number + 1, block, body)

        def ended():
            with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as page:
                return sum(map(float, re.findall(r'\ngrpc_server_handled_total.*"Txn".* (\S+)', page.read().decode())))

        until(lambda: ended() >= 5, what="refusals")
        body = json.dumps({"key": b64("k"), "value": b64("v" * 1_400_000)}).encode()
        put = urllib.request.Request(f"http://127.0.0.1:{member.client}/v3/kv/put", body, {"Grpc-Timeout": "1S"})
        with self.assertRaises(urllib.error.HTTPError) as failure:
            urllib.request.urlopen(put, timeout=60)
        with failure.exception as answer:
            self.assertNotIn(b"too many requests", answer.read())


if __name__ == "__main__":
    unittest.main()
