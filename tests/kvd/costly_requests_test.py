#!/usr/bin/env python3
"""Requests that once cost a member far more memory or time than their client. hostile_test.py has attacks in crowds.

usage: costly_requests_test.py KVD
"""
import base64
import concurrent.futures
import contextlib
import gzip
import http.client
import itertools
import json
import os
import resource
import socket
import struct
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from http2 import (CONTINUATION, DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS,
                   WINDOW_UPDATE, Connection, field, frame, head, hpack_int, indexed, literal, message, varint)
from json_stream import JsonStream
from kvd_process import Refused, b64, cluster, until
from one_member import BUDGET_MIB, KVD, LARGE, OneMember


class CostlyRequests(OneMember):
    def flags(self, directory):
        return ["--max-txn-ops=512"]  # for nested transactions of 64,000 parts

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

    def test_nor_does_a_request_whose_last_frame_never_ends(self):
        body = message(field(1, b"") * 4095)  # fifty times as large when it is parsed
        padded = 8
        for flags, payload in [(END_STREAM, body + b"x"), (END_STREAM | padded, b"\1" + body + b"\0")] * 400:
            connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
            connection.request(1, head("/etcdserverpb.KV/Txn", **GRPC), end=False)
            connection.send(frame(DATA, flags, 1, payload)[:-1])
            self.member.get("k")  # paces this client
        self.assertLess(self.peak_mib(), BUDGET_MIB)

    def test_the_end_of_a_chunked_body_may_be_cut_anywhere(self):
        for body in b"0\r\n\r\n", b"00;a\r\n\r\n", b"0\r\na:\r\n\r\n", b"1\r\nx\r\n0\r\n\r\n":
            with socket.create_connection(("127.0.0.1", self.member.client), 60) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
                for byte in body:
                    self.member.get("k")  # so that each byte is read by itself
                    connection.sendall(bytes([byte]))
                self.assertIn(b" 200 ", connection.recv(100))

    def test_the_ranges_of_a_write_have_a_limit_of_time_although_they_are_empty(self):
        for first in range(0, 1360, 20):  # long common prefixes make large blocks, on both sides of the ranges
            keys = ("am"[number % 2] + "x" * 65_000 + f"{number:04}" for number in range(first, first + 20))
            self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(key)}} for key in keys]}, timeout=60)
        empty = {"request_range": {"key": b64("b"), "range_end": b64("c"), "sort_order": "DESCEND"}}
        nested = {"request_txn": {"success": [empty] * 100}}
        with contextlib.suppress(Refused):
            self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64("k")}}] + [nested] * 150}, timeout=300)

        def takes_writes():
            with contextlib.suppress(Refused):
                return self.member.put("k", "v", timeout=60)
        until(takes_writes, seconds=300)
        self.assertLess(self.cpu_seconds("kvd-apply"), 6)

    def put_short_keys(self, count):
        """Returns the revision."""
        for first in range(0, count, 125):
            puts = [{"request_put": {"key": b64(f"k{number}")}} for number in range(first, first + 125)]
            header = self.member.call("/v3/kv/txn", {"success": puts}, timeout=60)["header"]
        return int(header["revision"])

    def test_few_writes_that_read_many_keys_are_in_the_log_at_once(self):
        before = self.put_short_keys(30_000)
        finds_no_key = field(2, field(1, field(1, b"k") + field(2, b"l") + b"\x50" + varint(10**9)))  # by min_mod_revision
        put = field(2, field(2, field(1, b"w")))
        connection = self.send_unread("/etcdserverpb.KV/Txn", [put + finds_no_key * 100] * 100)
        until(lambda: self.member.get("w", serializable=True) is not None, seconds=120, what="the first of them")
        connection.close()  # which drops those that wait

        def revision():
            with contextlib.suppress(Refused):
                return int(self.member.put("last", "", timeout=60)["header"]["revision"])
        self.assertLess(until(revision, seconds=300) - before, 50)

    def test_a_piece_of_a_range_stream_has_a_limited_number_of_keys(self):
        self.put_short_keys(50_000)
        request = json.dumps({"key": b64("k"), "range_end": b64("l")}).encode()
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v3/kv/rangestream", request, timeout=60) as lines:
            pieces = [line.count(b'"key"') for line in lines]
        self.assertEqual(sum(pieces), 50_000)
        self.assertLess(max(pieces), 10_000)

    def test_a_stream_keeps_nothing_of_a_long_response_that_was_read(self):
        for first in range(0, 60_000, 20_000):
            puts = [{"request_put": {"key": b64(f"k{number}")}} for number in range(first, first + 20_000)]
            nested = [{"request_txn": {"success": puts[at:at + 200]}} for at in range(0, len(puts), 200)]
            self.member.call("/v3/kv/txn", {"success": nested}, timeout=120)
        revision = self.member.call("/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")}, timeout=120)["header"]["revision"]
        watch = message(field(1, field(1, b"k") + field(2, b"l") + b"\x18" + varint(int(revision))))
        for _ in range(300):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=1 << 30)))
            connection.socket.settimeout(120)
            connection.send(frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), watch, end=False)
            received = 0
            while received < 900_000:
                piece = connection.socket.recv(1 << 20)
                self.assertTrue(piece)
                received += len(piece)
        self.expect_little_memory()

    def hold_on_many_connections(self, count, data):
        most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        with contextlib.ExitStack() as connections:
            for number in range(count):
                connection = connections.enter_context(socket.create_connection(("127.0.0.1", self.member.client), 60))
                with contextlib.suppress(OSError):
                    connection.sendall(data)
                if number % 20 == 0:
                    until(self.member.serves)  # paces this client
            self.expect_little_memory()

    def test_a_long_method_counts(self):
        self.hold_on_many_connections(2500, b"A" * 65_000 + b" /v2/keys HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n")

    def test_so_does_a_field_of_a_head_that_never_ends(self):
        huffman = hpack_int(65_535, 7, 0x80)
        block = b"\0" + huffman + bytes(65_535) + huffman + bytes(65_000)
        frames = [frame(CONTINUATION if at else HEADERS, 0, 1, block[at:at + 16_384]) for at in range(0, len(block), 16_384)]
        self.hold_on_many_connections(1500, PREFACE + frame(SETTINGS, 0, 0) + b"".join(frames))

    def test_a_message_that_is_almost_read_counts_whole(self):
        self.member.put("k", LARGE, timeout=60)
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=len(LARGE) - 1000)))
        connection.socket.settimeout(120)
        connection.send(frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))
        threading.Thread(target=connection.discard_answers, daemon=True).start()
        with contextlib.suppress(OSError):
            for number in range(250):
                connection.request(2 * number + 1, head("/etcdserverpb.KV/RangeStream", **GRPC), message(field(1, b"k")))
                self.member.get("k")  # paces this client
        self.expect_little_memory()

    def test_keys_are_only_as_long_as_the_budget_allows(self):
        def put(size):
            return {"key": base64.b64encode(os.urandom(size)).decode()}

        longest = BUDGET_MIB << 10
        for method, body in ("put", put(longest + 1)), ("txn", {"failure": [{"request_put": put(longest + 1)}]}):
            with self.assertRaisesRegex(Refused, f"--memory-budget allows keys of up to {longest} bytes"):
                self.member.call("/v3/kv/" + method, body, timeout=60)
        for _ in range(500):
            self.member.call("/v3/kv/put", put(longest), timeout=60)
        self.assertLess(self.peak_mib(), BUDGET_MIB)

    def test_a_message_of_a_stream_has_few_fields(self):
        unknown = field(15, b"") * 10_000
        for body in unknown, field(1, unknown), field(1, field(5, bytes(10_000))), b"\x7b" + unknown + b"\x7c":
            with contextlib.closing(Connection(self.member.client)) as connection:
                before = self.refused_watch_streams()
                connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(body), end=False)
                until(lambda: self.refused_watch_streams() > before, what="a refusal")

    def test_so_has_a_compressed_one(self):
        with contextlib.closing(Connection(self.member.client)) as connection:
            block = head("/etcdserverpb.Watch/Watch", grpc_encoding="gzip", **GRPC)
            connection.request(1, block, message(gzip.compress(field(15, b"") * 10_000), compressed=True), end=False)
            until(self.refused_watch_streams, seconds=60, what="a refusal")

    def test_compressed_messages_that_take_several_turns_all_arrive(self):
        watch = message(gzip.compress(field(1, field(1, b"k")) + field(15, bytes(60_000))), compressed=True)
        with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
            connection.request(1, head("/etcdserverpb.Watch/Watch", grpc_encoding="gzip", **GRPC), watch * 300)
            until(lambda: self.metric('grpc_server_msg_sent_total.*"Watch"') == 300, what="all watches")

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

    def test_transactions_of_many_parts_wait_as_bytes(self):
        self.member.put("k", LARGE, timeout=60)
        body = b""
        for _ in range(3):
            body = field(2, field(4, body)) * 23
        # The answers of the first ones fill the connection, so the others wait.
        connection = self.send_unread("/etcdserverpb.KV/Txn", [field(2, field(1, field(1, b"k"))) * 3] * 20 + [body] * 250)
        connection.request(1001, head("/nowhere", **GRPC))
        connection.wait_for_refusals(1)
        self.expect_little_memory()

    def send_one_by_one(self, path, body, compressed=False):
        """Makes 300 calls, each when the last has the head of its answer. Reads no more of any."""
        connection = self.send_unread(path, [])
        block = head(path, **GRPC, **({"grpc_encoding": "gzip"} if compressed else {}))
        with connection.socket.makefile("rb") as frames:
            for stream in range(1, 600, 2):
                connection.request(stream, block, message(body, compressed))
                kind = None
                while kind != 1:
                    start = frames.read(9)
                    kind = start[3]
                    frames.read(int.from_bytes(start[:3], "big"))

    def test_a_million_empty_parts_are_not_parsed(self):
        before = self.peak_mib()
        body = gzip.compress(b"\x0a\0" * 1_000_000 + field(15, bytes(400)))
        self.send_unread("/etcdserverpb.KV/Txn", [body], compressed=True).wait_for_refusals(1)
        self.assertLess(self.peak_mib() - before, 30)  # its compares take 110 when they are parsed

    def test_nor_are_they_in_a_message_that_is_longer_than_the_one_around_it(self):
        before = self.peak_mib()
        nested = field(4, field(15, bytes(3)) + b"\x0a\0" * 1_000_000)
        body = gzip.compress(b"\x12\x06" + nested)  # the operation ends within the unknown field
        self.send_unread("/etcdserverpb.KV/Txn", [body], compressed=True).wait_for_refusals(1)
        self.assertLess(self.peak_mib() - before, 30)

    def test_a_million_empty_parts_in_json_are_not_parsed(self):
        before = self.peak_mib()
        with self.assertRaisesRegex(Refused, "too many parts"):
            self.member.call("/v3/kv/txn", {"compare": [{}] * 1_000_000}, timeout=60)
        self.assertLess(self.peak_mib() - before, 30)

    def test_the_keys_of_answered_calls_count_until_the_answer_is_sent(self):
        self.send_one_by_one("/etcdserverpb.KV/Range", gzip.compress(field(1, bytes(1_400_000))), compressed=True)
        self.expect_little_memory()

    def test_so_do_those_of_streams(self):
        self.send_one_by_one("/etcdserverpb.KV/RangeStream", field(1, bytes(900_000)))
        self.expect_little_memory()

    def test_short_answers_that_are_not_read_share_blocks(self):
        before = self.peak_mib()
        path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        connection = self.send_unread(path, [])
        for stream in range(1, 100, 2):
            connection.request(stream, head(path, **GRPC), message(b"") * 6000, end=False)
        until(lambda: self.metric("grpc_server_msg_sent_total.*ServerReflectionInfo") == 300_000, what="all answers")
        self.assertLess(self.peak_mib() - before, 30)  # they have 10 MB

    def test_requests_that_end_together_are_answered_in_turns(self):
        connection = self.send_unread("/metrics", [])
        streams = range(1, 4000, 2)
        for stream in streams:
            connection.request(stream, head("/metrics", method="GET"), end=False)
        self.member.get("k")
        # Cheap bytes make the member read more at once.
        connection.send(frame(0x77, 0, 0, bytes(4000)) * 60 + b"".join(frame(0, 1, stream) for stream in streams))
        self.expect_little_memory()

    def test_a_range_stream_that_waits_keeps_no_memtable(self):
        for number in range(6):
            self.member.put(f"s{number}", LARGE[:400_000], timeout=60)
        self.member.put("s0", "old", timeout=60)
        self.member.put("s0", "new", timeout=60)
        self.member.put("w", LARGE, timeout=60)
        past = field(1, b"s") + field(2, b"t") + b"\x20" + varint(8)
        for _ in range(30):
            self.send_unread("/etcdserverpb.KV/RangeStream", [past])
            for _ in range(8):
                self.member.call("/v3/kv/put", {"key": b64("w"), "ignore_value": True}, timeout=60)
        self.expect_little_memory()

    def test_requests_that_were_reset_count_until_they_are_dropped(self):
        slow = gzip.compress(field(15, b"") * 900_000)
        block = head("/etcdserverpb.KV/Range", grpc_encoding="gzip", **GRPC)
        # These keep the thread that parses busy.
        for _ in range(20):
            self.send_unread("/etcdserverpb.KV/Range", [slow] * 2, compressed=True)
        connection = self.send_unread("/etcdserverpb.KV/Range", [])
        with contextlib.suppress(ConnectionError):
            for stream in range(1, 1200, 2):
                connection.request(stream, block, message(field(1, bytes(1_000_000))))
                connection.send(frame(3, 0, stream, bytes(4)))
        self.expect_little_memory()

    def test_a_long_trailer_is_refused(self):
        with socket.create_connection(("127.0.0.1", self.member.client), timeout=60) as connection:
            # The second request is read as a whole while the first one waits.
            connection.sendall(b"GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: h\r\n\r\n"
                               b"PUT /v2/keys/a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
                               b"0\r\nA: " + b"a" * 65_600 + b"\r\n\r\n")
            answers = connection.makefile("rb")
            self.assertIn(b"200", answers.readline())
            self.member.put("/k", "v", timeout=60)
            self.assertIn(b"a line is too long", answers.read())

    def test_unread_refusals_do_not_repeat_a_long_path(self):
        start = literal(":method", "POST") + literal(":scheme", "http")
        path, kind = literal(":path", "/" + "%" * 2100, index=True), literal("content-type", "application/grpc")
        for _ in range(80):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client, receive=4096)))
            with contextlib.suppress(ConnectionError):
                connection.send(b"".join(frame(1, 5, n, start + (path if n == 1 else indexed(62)) + kind)
                                         for n in range(1, 3600, 2)))
            self.member.get("k")  # paces this client
        self.expect_little_memory()

    def test_an_idle_connection_keeps_nothing_of_a_long_head(self):
        names = "content_type", "user_agent", "grpc_timeout", "grpc_encoding", "grpc_accept_encoding"
        for _ in range(800):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
            connection.socket.settimeout(120)
            for number, name in enumerate(names):
                block = head("/etcdserverpb.KV/Put", **{name: "a" * 63_000})
                pieces = [block[at:at + 16_000] for at in range(0, len(block), 16_000)]
                connection.send(b"".join(frame(9 if n else 1, (n == 0) | 4 * (n == 3), 2 * number + 1, piece)
                                         for n, piece in enumerate(pieces)))
            connection.wait_for_refusals(len(names))
        self.expect_little_memory()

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

    def test_answers_of_writes_are_not_compressed_on_the_thread_of_raft(self):
        self.member.put("k", LARGE, timeout=60)
        with contextlib.closing(Connection(self.member.client)) as connection:
            connection.socket.settimeout(120)
            block = head("/etcdserverpb.KV/Put", grpc_encoding="gzip", **GRPC)
            connection.request(1, block, message(field(1, b"k") + b"\x20\1"))  # prev_kv
            kind, payload = next((kind, payload) for kind, payload in connection.frames() if kind == DATA)
        self.assertEqual(payload[0], 0, "the flag of a compressed message")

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
        self.assertGreater(self.metric("\nkvd_leases"), 100_000)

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
            self.assertLess(leases, 140_000)
            with contextlib.closing(Connection(self.member.client, window=1 << 30)) as connection:
                connection.socket.settimeout(120)
                for number in range(500):
                    connection.request(2 * number + 1, head("/v2/keys/q?ttl=3600"))
                until(lambda: self.metric("\nkvd_leases") >= min(leases + 500, 131_070), what="the keys")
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
            stream = self.stream()
            stream.send({"create_request": {"key": b64("h" * 100_000)}})
            return "canceled" not in stream.result()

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

    def expect_hoarders_to_give_way(self, hoard):
        def watch():
            with JsonStream(self.member.client) as stream:
                stream.send({"create_request": {"key": b64("k" * 4096)}})  # a short one passes a full budget
                return "canceled" not in stream.result()

        while watch() and "memory for clients" not in self.member.log():
            hoard()
        until(lambda: "the host with the most watches" in self.member.log(), 60, "a closed connection")
        until(watch, what="room for another watch")

    def test_so_do_streams_that_never_finish_a_short_message(self):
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


class BetweenMembers(unittest.TestCase):
    def test_unknown_fields_of_a_request_do_not_reach_the_leader(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        members = cluster(KVD, directory, 2)
        for member in members:
            self.addCleanup(member.start().end)
        for member in members:
            until(member.serves)
        nested = b"\x7b" * 100 + b"\x7c" * 100  # groups, as deep as protobuf parses
        for member in members:
            with contextlib.closing(Connection(member.client)) as connection:
                connection.socket.settimeout(120)
                connection.request(1, head("/etcdserverpb.Lease/LeaseTimeToLive", **GRPC), message(b"\x08\5" + nested))
                connection.wait_for_refusals(1)  # or the trailers of an answer
        for member in members:
            self.assertNotIn("invalid payload", member.log())

    def test_writes_beyond_the_window_wait_and_are_all_done(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        members = cluster(KVD, directory, 2)
        for member in members:
            member.flags = [*member.flags, "--memory-budget=128MiB", "--election-timeout=5000"]  # a window of 4 MiB
            self.addCleanup(member.start().end)
        for member in members:
            until(member.serves)
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda n: members[n % 2].put(f"k{n}", LARGE[:1_000_000], timeout=60), range(32)))
        self.assertEqual(members[0].call("/v3/kv/range", {"key": b64("k0")})["header"]["revision"], "33")


class WithoutQuorum(OneMember):
    """Strangers' calls wait at the gate, and their clients leave."""

    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        self.member, other = members = cluster(KVD, directory, 2, flags=[f"--memory-budget={BUDGET_MIB}MiB"])
        for member in members:
            self.addCleanup(member.start().end)
        until(self.member.serves)
        self.member.call("/v3/auth/user/add", {"name": "root", "password": "p"}, timeout=60)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)
        other.end()

    def send_and_leave(self, frames):
        with contextlib.suppress(ConnectionError, struct.error), contextlib.closing(Connection(self.member.client, source="127.1.0.1")) as client:
            client.socket.settimeout(120)
            client.send(frames + frame(PING, 0, 0, b"the end!"))
            any(kind == PING for kind, _ in client.frames())

    @staticmethod
    def reset(stream):
        return frame(RST_STREAM, 0, stream, b"\0\0\0\x08")

    def test_the_metadata_of_streams_counts(self):
        block = head("/etcdserverpb.Watch/Watch", token="a" * 16 + ".99999999999", **GRPC)  # a token of the future
        blocks = [block + literal("x", "x" * 4000, index=True)] + [block + indexed(62) * 14] * 899
        frames = b"".join(frame(HEADERS, END_HEADERS, 2 * n + 1, one) + self.reset(2 * n + 1) for n, one in enumerate(blocks))
        for _ in range(12):
            self.send_and_leave(frames)
        self.assertLess(self.peak_mib(), BUDGET_MIB * 5 // 4)


class LongKeys(OneMember):
    def flags(self, directory):
        return ["--memory-budget=1GiB"]  # which allows keys of a megabyte

    def test_a_key_of_a_million_labels_does_not_stop_dns(self):
        self.member.put("/services/web/" + "/" * 1_000_000, "192.0.2.7:80", timeout=60)
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.settimeout(30)
            asker.sendto(b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1", ("127.0.0.1", self.dns))
            self.assertIn(socket.inet_aton("192.0.2.7"), asker.recv(512))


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
        self.member = next(m for m in self.members if status(m)["leader"] != status(m)["header"]["member_id"])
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
            return before > 78_000 and self.metric("\nkvd_leases") == before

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


if __name__ == "__main__":
    unittest.main()
