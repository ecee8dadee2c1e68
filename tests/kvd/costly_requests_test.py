#!/usr/bin/env python3
"""Requests that once cost a member far more memory or time than their client. hostile_test.py has attacks in crowds.

usage: costly_requests_test.py KVD
"""
import contextlib
import gzip
import os
import re
import socket
import sys
import tempfile
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from http2 import GRPC, Connection, field, head, message
from json_stream import JsonStream
from kvd_process import Member, Refused, b64, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))
BUDGET_MIB = 128
LARGE = os.urandom(700_000).hex()


class CostlyRequests(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        self.dns = free_port()
        flags = [f"--memory-budget={BUDGET_MIB}MiB", f"--listen-dns=127.0.0.1:{self.dns}"]
        self.member = Member(KVD, "m", directory + "/m", directory + "/log", flags).start()
        self.addCleanup(self.member.end)
        until(self.member.serves)
        self.proc = Path(f"/proc/{self.member.process.pid}")

    def stream(self):
        return self.enterContext(JsonStream(self.member.client))

    def expect_little_memory(self):
        self.member.put("still", "serves", timeout=60)
        peak_mib = int(re.search(r"VmHWM:\s*(\d+)", (self.proc / "status").read_text())[1]) >> 10
        self.assertLess(peak_mib, 2 * BUDGET_MIB)

    def cpu_seconds(self):
        return sum(map(int, (self.proc / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def test_a_stream_keeps_nothing_of_a_long_message_when_the_next_has_begun(self):
        for _ in range(150):
            stream = self.stream()
            stream.send(b'{"create_request":{}' + b" " * 2_500_000 + b"}{")
            stream.result()
        self.expect_little_memory()

    def test_nor_does_a_grpc_stream_that_falls_silent(self):
        for _ in range(300):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
            connection.socket.settimeout(120)
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(15, b"x" * 1_000_000)), end=False)
            self.member.get("k")  # paces this client
        self.expect_little_memory()

    def test_a_message_of_a_stream_has_few_fields(self):
        unknown = field(15, b"") * 10_000
        for body in unknown, field(1, unknown), field(1, field(5, bytes(10_000))), b"\x7b" + unknown + b"\x7c":
            with contextlib.closing(Connection(self.member.client)) as connection:
                before = self.refused_watch_streams()
                connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(body), end=False)
                until(lambda: self.refused_watch_streams() > before, what="a refusal")

    def refused_watch_streams(self):
        return self.metric('"ResourceExhausted",grpc_method="Watch"')

    def metric(self, pattern):
        """The sum of the series that match."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/metrics", timeout=60) as page:
            return sum(map(float, re.findall(pattern + r".* (\S+)\n", page.read().decode())))

    def send_unread(self, path, bodies, compressed=False):
        """Makes a call for each body, all on one connection, and reads no answer."""
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        connection.socket.settimeout(120)
        block = head(path, **GRPC, **({"grpc_encoding": "gzip"} if compressed else {}))
        for number, body in enumerate(bodies):
            connection.request(2 * number + 1, block, message(body, compressed))
        return connection

    def test_the_answers_of_writes_count_against_the_budget(self):
        self.member.put("k", LARGE, timeout=60)
        read, write = field(2, field(1, field(1, b"k"))), field(2, field(2, field(1, b"other")))
        self.send_unread("/etcdserverpb.KV/Txn", [read * 5 + write] * 100)
        until(lambda: self.metric('grpc_server_started_total.*grpc_method="Txn"') == 100, what="all calls")
        self.expect_little_memory()

    def test_a_compressed_request_counts_with_its_inflated_size(self):
        self.member.put("k", LARGE, timeout=60)
        # The answers of the first requests fill the connection, so the others wait.
        body = gzip.compress(field(1, b"k") + field(2, b"z" * 1_000_000) + b"\x20\x02")
        self.send_unread("/etcdserverpb.KV/Range", [body] * 900, compressed=True).wait_for_refusals(700)
        self.expect_little_memory()

    def test_contenders_for_a_lock_count_against_the_budget(self):
        body = gzip.compress(field(1, b"n" * 100_000))
        for _ in range(10):
            self.send_unread("/v3lockpb.Lock/Lock", [body] * 90, compressed=True).wait_for_refusals(50)
        self.expect_little_memory()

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
        self.assertGreater(self.metric("\nkvd_leases"), 100_000)
        self.expect_little_memory()

    def test_a_stream_with_many_watches_leaves_memory_for_others(self):
        hoarder, other = self.stream(), self.stream()

        def watch(stream, key_bytes):
            stream.send({"create_request": {"key": b64("k" * key_bytes)}})
            return "canceled" not in stream.result()

        for key_bytes in 100_000, 1:
            while watch(hoarder, key_bytes):
                pass
        self.assertTrue(all(watch(other, 1000) for _ in range(100)))

    def test_steps_through_history_count_against_the_limit_of_a_transaction(self):
        for _ in range(10):
            self.member.put("k", LARGE, timeout=60)
        txn = {"success": [{"request_range": {"key": b64("k"), "revision": 1}}] * 40}
        for _ in range(2):
            txn = {"success": [{"request_txn": txn}] * 30}
        before = self.cpu_seconds()
        with self.assertRaises(Refused):
            self.member.call("/v3/kv/txn", txn, timeout=120)
        until(self.member.serves)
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

    def test_a_key_of_a_million_labels_does_not_stop_dns(self):
        self.member.put("/services/web/" + "/" * 1_000_000, "192.0.2.7:80", timeout=60)
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.settimeout(30)
            asker.sendto(b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1", ("127.0.0.1", self.dns))
            self.assertIn(socket.inet_aton("192.0.2.7"), asker.recv(512))


if __name__ == "__main__":
    unittest.main()
