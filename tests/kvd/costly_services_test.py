#!/usr/bin/env python3
"""Locks, listings, leases and watches that once cost a member far more memory or time than their client.

usage: costly_services_test.py KVD
"""
import contextlib
import gzip
import itertools
import json
import re
import signal
import socket
import struct
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from http2 import DATA, GRPC, HEADERS, WINDOW_UPDATE, Connection, field, frame, head, message, varint
from json_stream import JsonStream
from kvd_process import Refused, b64, cpu_seconds, until
from one_member import BUDGET_MIB, LARGE, OneMember


class CostlyServices(OneMember):
    def flags(self, directory):
        return ["--max-txn-ops=512"]  # for nested transactions of 64,000 parts

    def test_contenders_for_a_lock_count_against_the_budget(self):
        body = gzip.compress(field(1, b"n" * 100_000))
        for _ in range(10):
            self.send_unread("/v3lockpb.Lock/Lock", [body] * 90, compressed=True).wait_for_refusals(50)
        self.expect_little_memory()

    def test_so_do_those_with_short_names(self):
        self.send_unread("/v3lockpb.Lock/Lock", [field(1, b"n" * 1000)] * 2500)
        until(lambda: self.metric('"ResourceExhausted",grpc_method="Lock"') > 0, seconds=60, what="a refusal")

    def test_contenders_that_leave_together_let_other_calls_pass(self):
        def count(prefix):
            keys = {"key": b64(prefix), "range_end": b64(prefix + "~"), "count_only": True}
            return int(self.member.call("/v3/kv/range", keys, timeout=60).get("count", 0))

        leases = range(0x100, 0x200)
        for lease in leases:
            self.member.call("/v3/lease/grant", {"ID": lease, "TTL": 5000}, timeout=60)
            self.member.put(f"l/{lease:x}", "", timeout=60)  # as an earlier call does
        locks = self.send_unread("/v3lockpb.Lock/Lock", [field(1, b"l") + b"\x10" + varint(lease) for lease in leases])
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 2 * len(leases) - 2, seconds=60, what="a queue")
        for first in range(0, 100_000, 500):
            puts = [{"request_put": {"key": b64(f"l/0{number}")}} for number in range(first, first + 500)]
            self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        locks.close()
        lengths, deadline = set(), time.monotonic() + 180
        while 1 not in lengths:  # each of these reads waits for the writes before it
            lengths.add(count("l/1"))
            self.assertLess(time.monotonic(), deadline)
        self.assertGreater(len(lengths), 20)

    def expect_a_plain_answer_of_a_large_value(self, method, request):
        self.member.put("k", LARGE, timeout=60)
        with contextlib.closing(Connection(self.member.client)) as connection:
            connection.socket.settimeout(120)
            connection.request(1, head("/etcdserverpb.KV/" + method, grpc_encoding="gzip", **GRPC), request)
            kind, payload = next((kind, payload) for kind, payload in connection.frames() if kind == DATA)
        self.assertEqual(payload[0], 0, "the flag of a compressed message")

    def test_answers_of_writes_are_not_compressed_on_the_thread_of_raft(self):
        self.expect_a_plain_answer_of_a_large_value("Put", message(field(1, b"k") + b"\x20\1"))  # prev_kv

    def test_nor_are_long_answers_on_the_thread_that_parses(self):
        serializable = gzip.compress(field(1, b"k") + b"\x38\1")
        self.expect_a_plain_answer_of_a_large_value("Range", message(serializable, compressed=True))

    def test_failed_compares_of_v2_keep_no_values_when_they_are_replayed(self):
        self.member.put("/k", LARGE, timeout=60)
        url = f"http://127.0.0.1:{self.member.client}/v2/keys/k?prevValue=z"
        for _ in range(250):
            with self.assertRaises(urllib.error.HTTPError) as refusal:
                urllib.request.urlopen(urllib.request.Request(url, method="DELETE"), timeout=60)
            with refusal.exception:
                self.assertLess(len(refusal.exception.read()), 20_000)
        self.member.end()
        self.member.start()
        until(self.member.serves)
        self.proc = Path(f"/proc/{self.member.process.pid}")
        self.expect_little_memory()

    def test_listings_that_wait_for_their_ttls_are_sent_before_the_next_is_made(self):
        for first in range(0, 2000, 125):
            puts = [{"request_put": {"key": b64(f"/d/{n}")}} for n in range(first, first + 125)]
            self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/d", b"ttl=3600", timeout=60).close()
        before = self.peak_mib()
        with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
            connection.socket.settimeout(120)
            connection.send(frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))
            for number in range(300):
                connection.request(2 * number + 1, head("/v2/keys/d", method="GET"))
            list(itertools.islice((kind for kind, _ in connection.frames() if kind == HEADERS), 300))
        self.assertLess(self.peak_mib() - before, 70)

    def test_a_recursive_listing_counts_what_waits_at_each_level(self):
        for depth in range(1, 7):
            for number in range(40):
                self.member.put("/a" * depth + f"/z{number}", "\0" * 1_400_000, timeout=60)
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/a?recursive=true", timeout=120)
        refusal.exception.close()
        self.expect_little_memory()

    def test_a_listing_of_a_fifth_of_the_budget_is_answered(self):
        for number in range(18):
            self.member.put(f"/dir/{number}", LARGE, timeout=60)
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/dir", timeout=120) as answer:
            self.assertEqual(len(json.load(answer)["node"]["nodes"]), 18)

    def test_files_of_control_characters_count_with_the_size_of_their_json(self):
        self.member.put("/k", "\1" * 1_500_000, timeout=60)
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/k", timeout=120) as answer:
            self.assertEqual(json.load(answer)["node"]["value"], "\1" * 1_500_000)
        while self.metric("\nkvd_client_memory_bytes") < (BUDGET_MIB << 20) / 2 - (8 << 20):
            stream = self.stream()
            stream.send({"create_request": {"key": b64("h" * 100_000)}})
            if "canceled" in stream.result():
                break
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/k", timeout=120)
        with refusal.exception as answer:
            self.assertEqual(answer.code, 429)

    def test_a_listing_counts_with_the_size_of_its_json(self):
        for number in range(20):
            self.member.put(f"/dir/{number}", "\1" * 1_000_000, timeout=60)
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/dir", timeout=120)
        with refusal.exception as answer:
            self.assertEqual((answer.code, b"too much memory" in answer.read()), (429, True))
        self.expect_little_memory()

    def test_the_budget_limits_the_number_of_leases(self):
        def grant():
            try:
                return self.member.call("/v3/lease/grant", {"TTL": 3600}, timeout=60)["ID"]
            except Refused as refusal:
                return self.assertIn("too many leases", str(refusal))

        sent = 0
        while grant():
            self.assertLess(sent, 200_000)
            with contextlib.closing(self.send_unread("/etcdserverpb.Lease/LeaseGrant", [b"\x08\xff\x7f"] * 2000)):
                sent += 2001
                until(lambda: self.metric('grpc_server_handled_total.*grpc_method="LeaseGrant"') >= sent, what="answers")
        self.assertGreater(self.metric("\nkvd_leases"), 50_000)

        def v2_takes_a_ttl():
            try:
                urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/q", b"ttl=3600", timeout=60).close()
                return True
            except urllib.error.HTTPError as refusal:
                with refusal:
                    return self.assertEqual((refusal.code, b"too many leases" in refusal.read()), (429, True))

        self.assertTrue(v2_takes_a_ttl(), "/v2 has a quarter more")
        while v2_takes_a_ttl():
            leases = self.metric("\nkvd_leases")
            self.assertLess(leases, 70_000)
            with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
                connection.socket.settimeout(120)
                for number in range(500):
                    connection.request(2 * number + 1, head("/v2/keys/q?ttl=3600"))
                until(lambda: self.metric("\nkvd_leases") >= min(leases + 500, 65_535), what="the keys")
        self.expect_little_memory()

    def make_room_for_many_leases(self):
        until(lambda: "this leader now expires leases" in self.member.log(), what="a leader")
        self.member.end()
        self.member.flags[0] = "--memory-budget=256MiB"
        until(self.member.start().serves)

    def test_a_new_leader_takes_over_many_leases_beside_raft(self):
        self.make_room_for_many_leases()
        for sent in range(2000, 100_001, 2000):
            with contextlib.closing(self.send_unread("/etcdserverpb.Lease/LeaseGrant", [b"\x08\xff\x7f"] * 2000)):
                until(lambda: self.metric('grpc_server_handled_total.*grpc_method="LeaseGrant"') >= sent, what="answers")
        self.assertEqual(self.member.end(signal.SIGTERM), 0)
        self.member.start()
        until(lambda: self.member.log().count("this leader now expires leases") == 3, what="a leader")
        threads = {(thread / "comm").read_text().strip(): thread for thread in Path(f"/proc/{self.member.process.pid}").glob("task/*")}
        self.assertIn("kvd-apply", threads)
        self.assertGreater(cpu_seconds(threads["kvd-apply"]), 0)

    def test_a_stream_with_many_watches_leaves_memory_for_others(self):
        hoarder, other = self.stream(), self.stream()

        def watch(stream, key_bytes):
            stream.send({"create_request": {"key": b64("k" * key_bytes)}})
            return "canceled" not in stream.result()

        for key_bytes in 100_000, 1:
            while watch(hoarder, key_bytes):
                pass
        self.assertTrue(all(watch(other, 1000) for _ in range(100)))

    def test_many_small_streams_do_not_keep_a_larger_one_from_growing(self):
        def watch(stream, count):
            for _ in range(count):
                stream.send({"create_request": {"key": b64("k" * 500)}})
                self.assertNotIn("canceled", stream.result())

        larger = self.stream()
        watch(larger, 6000)
        while self.metric("\nkvd_client_memory_bytes") < 50 << 20:  # of 64, so that no connection has to go
            watch(self.enterContext(JsonStream(self.member.client, source="127.1.0.1")), 160)
        watch(larger, 100)

    def test_one_long_revision_neither_holds_up_a_proxys_other_client_nor_is_cut_off(self):
        for number in range(18):
            self.member.put(f"a{number}", LARGE, timeout=60)
        proxy = self.enterContext(contextlib.closing(Connection(self.member.client)))
        proxy.socket.settimeout(120)
        proxy.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
        for stream, watch in (1, field(1, b"a") + field(2, b"b") + b"\x30\1"), (3, field(1, b"other")):  # the first with prev_kv
            proxy.request(stream, head("/etcdserverpb.Watch/Watch", **GRPC, x_forwarded_for=f"10.0.0.{stream}"), message(field(1, watch)), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 2, seconds=60, what="the watches")
        self.member.call("/v3/kv/deleterange", {"key": b64("a"), "range_end": b64("b")}, timeout=60)
        frames = proxy.frames()
        next(payload for _, payload in frames if len(payload) > 10_000)
        self.member.put("other", "its event", timeout=60)
        next(payload for _, payload in frames if b"its event" in payload)
        self.assertNotIn("cancelling", self.member.log())

    def test_watches_with_long_keys_take_what_they_count(self):
        stream, before = self.stream(), self.peak_mib()
        for number in itertools.count():
            stream.send({"create_request": {"key": b64(f"{number:0>100000}")}})
            if "canceled" in stream.result():
                break
        counted_mib = 2 * number * 100_000 >> 20
        self.assertLess(self.peak_mib() - before, 1.6 * counted_mib)

    def test_a_short_list_does_not_wait_for_the_memory_of_idle_watches(self):
        self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{n}")}} for n in range(500)]})
        hoarder = self.stream()
        for key_bytes in 100_000, 1000:
            while hoarder.send({"create_request": {"key": b64("h" * key_bytes)}}) or "canceled" not in hoarder.result():
                pass
        for _ in range(90):  # streams that hold little may go beyond that
            stream = self.stream()
            stream.send({"create_request": {"key": b64("h" * 100_000)}})
            stream.result()
        began = time.monotonic()
        for _ in range(6):
            self.member.call("/v3/kv/range", {"key": b64("k"), "range_end": b64("l")}, timeout=60)
        self.assertLess(time.monotonic() - began, 25)  # each waited 5 s

    def test_watches_that_keep_the_budget_full_give_way(self):
        def watch():
            for _ in range(10):
                with contextlib.suppress(ConnectionError, StopIteration):  # the one that gives way may be the newest
                    stream = self.stream()
                    stream.send({"create_request": {"key": b64("h" * 100_000)}})
                    return "canceled" not in stream.result()
            self.fail("no watch is answered")

        while watch():
            pass
        until(lambda: "the host with the most watches" in self.member.log(), what="a closed connection")
        until(watch, what="room for another watch")
        for _ in range(60):  # twice what was freed
            until(lambda: self.metric("\nkvd_client_memory_bytes") < (BUDGET_MIB << 20) / 2 * 0.89, what="an eighth of it")
            self.assertTrue(watch(), "the budget was filled again")

    def test_a_busy_client_is_not_closed_for_the_memory_that_another_host_holds(self):
        busy = Connection(self.member.client, source="127.0.0.2")
        self.addCleanup(busy.close)
        for number in range(150):
            busy.request(2 * number + 1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"k"))), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 150, what="the watches of the busy client")
        while "the host with the most watches" not in self.member.log():  # that takes five seconds of a full budget
            with contextlib.suppress(OSError, StopIteration):
                stream = self.stream()
                stream.send({"create_request": {"key": b64("h" * 100_000)}})
                if "canceled" in stream.result():
                    until(lambda: "the host with the most watches" in self.member.log(), what="a closed connection")
        self.assertNotIn("client=127.0.0.2", self.member.log())

    def test_steps_through_history_count_against_the_limit_of_a_transaction(self):
        for _ in range(10):
            self.member.put("k", LARGE, timeout=60)
        txn = {"success": [{"request_range": {"key": b64("k"), "revision": 1}}] * 40}
        for _ in range(2):
            txn = {"success": [{"request_txn": txn}] * 30}
        before = self.cpu_seconds()
        with self.assertRaises(Refused):
            self.member.call("/v3/kv/txn", txn, timeout=120)
        until(self.member.has_applied_all)
        self.assertLess(self.cpu_seconds() - before, 15)

    def test_watches_that_wait_for_their_client_count_against_the_budget(self):
        streams = [self.stream() for _ in range(4)]
        for stream in streams:
            stream.send({"create_request": {"key": b64("k")}})
            stream.result()
        for _ in range(10):  # these events fill each stream
            self.member.put("k", LARGE, timeout=60)
        for stream in streams:
            stream.socket.settimeout(2)
            with contextlib.suppress(OSError):
                for _ in range(60):
                    stream.send({"create_request": {"key": b64(LARGE)}})
        self.expect_little_memory()

    def test_json_watchers_that_leave_keep_no_thread_busy(self):
        for _ in range(8):
            self.member.put("k", LARGE, timeout=60)
        for _ in range(15):
            streams = [JsonStream(self.member.client) for _ in range(10)]
            for stream in streams:
                stream.send({"create_request": {"key": b64("k"), "start_revision": 2}})
            for number, stream in enumerate(streams):
                with stream:
                    time.sleep(0.002 * number)  # each leaves at another step of its events

        def rests():
            before = self.cpu_seconds("api-parse")
            time.sleep(0.5)
            return self.cpu_seconds("api-parse") == before
        until(rests, seconds=60, what="an idle thread")

    def test_a_new_member_has_few_urls(self):
        request = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v2/members",
                                         json.dumps({"peerURLs": [""] * 10_000}).encode(), {"Content-Type": "application/json"})
        with self.assertRaises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(request, timeout=60)
        self.assertIn(b"at most 64 peer URLs", refused.exception.read())

    def test_the_last_fragment_of_a_revision_may_have_no_event(self):
        puts = [{"request_put": {"key": b64(key), "value": b64(value)}} for key, value in (("a", LARGE), ("b", "1"))]
        revision = self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)["header"]["revision"]
        stream = self.stream()
        stream.send({"create_request": {"key": b64("a"), "start_revision": revision, "fragment": True}})
        stream.result()
        parts = [stream.result()]
        while parts[-1].get("fragment"):
            parts.append(stream.result())
        self.assertEqual([event["kv"]["key"] for part in parts for event in part.get("events", [])], [b64("a")])

    def test_single_keys_of_a_transaction_count_against_the_budget(self):
        self.member.put("k", LARGE, timeout=60)
        with self.assertRaisesRegex(Refused, "memory"):
            self.member.call("/v3/kv/txn", {"success": [{"request_range": {"key": b64("k")}}] * 128}, timeout=120)
        self.expect_little_memory()

    def test_nested_compares_read_their_key_once(self):
        self.member.put("k", LARGE, timeout=60)
        for _ in range(30):  # so that the value has to come from the files
            self.member.put("other", LARGE, timeout=60)
        txn = {"compare": [{"key": b64("k"), "target": 3, "result": 3}] * 60}
        for _ in range(2):
            txn = {"success": [{"request_txn": txn}] * 30}
        before = self.cpu_seconds()
        self.member.call("/v3/kv/txn", txn, timeout=120)
        self.assertLess(self.cpu_seconds() - before, 2)

    def test_reflection_looks_up_no_name_of_many_dots(self):
        dots = b"." * 65_000  # a request that needs no login may have 64 KiB
        before = self.cpu_seconds()
        for asked, body in enumerate((field(3, dots), field(4, dots), field(5, field(1, dots)), field(6, dots)) * 10, 1):
            self.send_unread("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", [body])
            until(lambda: self.metric("grpc_server_msg_sent_total.*ServerReflectionInfo") == asked, what="an answer")
        self.assertLess(self.cpu_seconds() - before, 2)

    def test_a_message_of_a_json_stream_has_few_values(self):
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k"), "filters": [0] * 10_000}})
        self.assertIn(b"too many fields", next(line for line in stream.lines if line.startswith(b"{")))

    def test_chosen_lease_ids_do_not_slow_down_a_new_leader(self):
        buckets = 62_233  # that libstdc++ gives a hash table of this many
        self.make_room_for_many_leases()
        for first in range(1, 60_000, 2000):
            grants = [b"\x08\xff\x7f\x10" + varint(n * buckets) for n in range(first, first + 2000)]
            with contextlib.closing(self.send_unread("/etcdserverpb.Lease/LeaseGrant", grants)):
                until(lambda: self.metric("\nkvd_leases") == first + 1999, what="the leases")
        self.member.end()
        self.member.start()
        until(self.member.serves)
        self.member.put("k", "v", timeout=60)
        self.proc = Path(f"/proc/{self.member.process.pid}")
        self.assertLess(self.cpu_seconds(), 2)

    def test_long_answers_of_v2_are_not_made_on_the_thread_of_raft(self):
        url = f"http://127.0.0.1:{self.member.client}/v2/keys/k"
        put = urllib.request.Request(url + "?ttl=1000", b"value=" + b"\1" * 1_000_000, method="PUT")
        urllib.request.urlopen(put, timeout=60).close()
        for _ in range(30):
            with urllib.request.urlopen(url, timeout=60) as answer:
                self.assertTrue(b'"ttl":' in answer.read())
        self.assertLess(self.cpu_seconds("kvd-engine"), self.cpu_seconds("kvd-reads"))

    def test_copies_of_a_large_revision_count_against_the_budget(self):
        # Two copies fit, and three don't. Two leave a quarter of the budget, so none is cancelled to make room.
        for number in range(17):
            self.member.put(f"/big/{number}", LARGE, timeout=60)
        deleted = self.member.call("/v3/kv/deleterange", {"key": b64("/big/"), "range_end": b64("/big0")}, timeout=60)
        since_then = b"\x18" + varint(int(deleted["header"]["revision"])) + b"\x30\1"  # with previous values
        for number in range(20):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
            watch = field(1, field(1, b"/big/") + field(2, b"/big/z%d" % number) + since_then)
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(watch), end=False)
        until(lambda: self.metric('"Unavailable",grpc_method="Watch"') >= 10, what="watches that are told to resume")
        self.expect_little_memory()


class UsersAndRoles(OneMember):
    def flags(self, directory):
        return ["--unsafe-no-fsync"]

    def call(self, path, **body):
        return self.member.call("/v3/auth/" + path, body, timeout=60)

    def add_user(self, name, *roles):
        self.call("user/add", name=name, options={"no_password": True})
        for role in roles:
            self.call("user/grant", user=name, role=role)

    def permit(self, role, key):
        self.call("role/grant", name=role, perm={"permType": "READWRITE", "key": b64(key)})

    def expect_a_limit(self, add, times):
        with self.assertRaisesRegex(Refused, "too many users and roles"):
            for number in range(times):
                add(str(number))
        self.expect_little_memory()

    def test_long_names_of_roles(self):
        self.expect_a_limit(lambda number: self.call("role/add", name=number + LARGE), 100)
        self.call("role/delete", role="0" + LARGE)
        self.call("role/add", name="1st" + LARGE)

    def test_at_the_limit_a_right_can_still_be_narrowed(self):
        key = LARGE[:100_000]
        self.call("role/add", name="r")
        self.expect_a_limit(lambda number: self.permit("r", number + key), 100)
        self.call("role/grant", name="r", perm={"permType": "READ", "key": b64("0" + key)})
        self.assertEqual(self.call("role/get", role="r")["perm"][0].get("permType", "READ"), "READ")

    def test_long_names_of_users(self):
        self.expect_a_limit(lambda number: self.add_user(number + LARGE), 100)

    def test_long_permissions(self):
        self.call("role/add", name="r")
        self.expect_a_limit(lambda number: self.permit("r", number + LARGE[:1_000_000]), 100)

    def test_revocations_that_give_each_user_its_own_combination(self):
        roles = [f"r{number}" for number in range(7)]
        for role in "large", *roles:
            self.call("role/add", name=role)
            for number in range(4):
                self.permit(role, f"{role}/{number}" + "k" * (200_000 if role == "large" else 600))
        for number in range(128):
            self.add_user(str(number), "large", *roles)
        for number, (bit, role) in itertools.product(range(128), enumerate(roles)):
            if number >> bit & 1:
                self.call("user/revoke", name=str(number), role=role)
        self.expect_little_memory()


class Hoarders(OneMember):
    """They fill the clients' part of the budget. The process has room to spare, so only one rule can close them."""

    RULE = "the host with the most watches"

    def flags(self, directory):
        return [f"--memory-budget={2 * BUDGET_MIB}MiB"]

    def expect_hoarders_to_give_way(self, hoard):
        def watch():
            with JsonStream(self.member.client) as stream:
                stream.send({"create_request": {"key": b64("k" * 4096)}})  # a short one passes a full budget
                return "canceled" not in stream.result()

        while watch() and "memory for clients" not in self.member.log():
            hoard()
        until(lambda: re.search(self.RULE, self.member.log()), 60, "a closed connection")
        until(watch, what="room for another watch")

    def test_streams_that_never_finish_a_short_message_give_way(self):
        unfinished = message(bytes(70_000))[:60_000]

        def hoard():
            connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
            for number in 1, 3, 5, 7:
                connection.request(number, head("/etcdserverpb.Watch/Watch", **GRPC), unfinished, end=False)

        self.expect_hoarders_to_give_way(hoard)

    def test_so_do_the_buffers_of_connections_that_are_not_idle(self):
        # The long head makes the buffer grow, and the last byte keeps it from shrinking.
        requests = (f"GET /version HTTP/1.1\r\nHost: a\r\nx: {'a' * 63_000}\r\n\r\n"
                    "GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: a\r\n\r\nG").encode()

        def hoard():
            connection = self.enterContext(socket.create_connection(("127.0.0.1", self.member.client), timeout=60))
            connection.sendall(requests)
            connection.recv(1)

        self.expect_hoarders_to_give_way(hoard)


class HoardersAtTheBudget(Hoarders):
    """A few megabytes decide whether the process reaches its own limit first."""

    RULE = "the host (with the most watches|that holds the most)"

    def flags(self, directory):
        return []


if __name__ == "__main__":
    unittest.main()
