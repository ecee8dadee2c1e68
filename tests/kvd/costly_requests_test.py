#!/usr/bin/env python3
"""Requests that once cost a member far more memory or time than their client. hostile_test.py has attacks in crowds.

usage: costly_requests_test.py KVD
"""
import base64
import concurrent.futures
import contextlib
import gzip
import http.client
import json
import os
import re
import resource
import signal
import socket
import struct
import tempfile
import threading
import unittest
import urllib.error
import urllib.request

from http2 import (ACK, CONTINUATION, DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS,
                   WINDOW_UPDATE, Connection, field, frame, head, hpack_int, indexed, literal, message, varint)
from kvd_process import Refused, b64, cluster, until
from one_member import BUDGET_MIB, KVD, LARGE, OneMember


class Connections(OneMember):
    def test_tcp_probes_a_quiet_one_before_a_firewall_forgets_it(self):
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k")}})
        stream.result()

        def timers():
            # An established socket of the member, whose timer of kind 2 runs.
            return re.findall(rf":{self.member.client:04X} \S+:\S+ 01 \S+ 02:(\S+)", (self.proc / "net/tcp").read_text())

        self.assertLessEqual(int(until(timers)[0], 16) / os.sysconf("SC_CLK_TCK"), 30)

    def test_uploads_take_no_turns_when_one_that_waits_blocks_the_others(self):
        """Like HAProxy, this client sends nothing before the last of its requests has a window."""
        connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
        connection.socket.settimeout(120)
        streams = range(1, 200, 2)  # by turns alone, they would not all be admitted before they time out
        for stream in streams:
            connection.request(stream, head("/etcdserverpb.KV/Put", **GRPC), message(bytes(1_400_000))[:100], end=False)
        with connection.socket.makefile("rb") as frames:
            while True:
                size, kind, stream = struct.unpack(">3sBxI", frames.read(9))
                payload = frames.read(int.from_bytes(size, "big"))
                self.assertNotIn(kind, (HEADERS, RST_STREAM))
                if kind == PING:
                    connection.send(frame(PING, ACK, 0, payload))
                if (kind, stream) == (WINDOW_UPDATE, streams[-1]):
                    break

    def test_a_get_waits_only_for_a_short_round_of_many_busy_watches(self):
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        connection.socket.settimeout(120)
        self.member.put("short", "its value")
        for stream in range(1, 400, 2):
            connection.request(stream, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"k"))), end=False)
        sent = 'grpc_server_msg_sent_total{grpc_method="Watch"'
        until(lambda: self.metric(sent) >= 200)
        self.member.put("k", "v" * 70_000)
        until(lambda: self.metric(sent) >= 400)
        connection.request(401, head("/etcdserverpb.KV/Range", **GRPC), message(field(1, b"short")))
        until(lambda: self.metric('"OK",grpc_method="Range"'))
        connection.send(frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 20)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
        before = 0
        for _, payload in connection.frames():
            if b"its value" in payload:
                break
            before += len(payload)
        self.assertLess(before, 6_000_000)

    def test_a_flow_of_short_answers_does_not_starve_a_long_one(self):
        self.member.put("short", "s" * 30_000)
        self.member.put("long", "#" * 200_000)
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=1 << 30)))
        connection.socket.settimeout(120)
        streams = iter(range(1, 1 << 30, 2))

        def get(key):
            serializable = b"\x38\x01"
            connection.request(next(streams), head("/etcdserverpb.KV/Range", **GRPC), message(field(1, key) + serializable))

        for key in [b"short"] * 16 + [b"long"]:
            get(key)
        # The connection's window is the bottleneck. Each short answer that begins is replaced.
        of_long = of_all = 0
        for kind, payload in connection.frames():
            if kind != DATA or not payload:
                continue
            of_long, of_all = of_long + payload.count(b"#"), of_all + len(payload)
            self.assertLess(of_all, 20_000_000)
            if of_long >= 200_000:
                break
            if b"short" in payload:
                get(b"short")
            connection.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", len(payload))))


class BehindUnreadLists(OneMember):
    """A client's short calls share their connection with lists that its slow link has not taken yet."""

    def ask_for_lists(self, **fields):
        self.connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        self.connection.socket.settimeout(60)
        for stream in range(1, 100, 2):
            self.connection.request(stream, head("/etcdserverpb.KV/Range", **GRPC, **fields), message(field(1, b"l") + field(2, b"m")))
        made = []

        def no_more_are_made():
            made.append(self.metric('"OK",grpc_method="Range"'))
            return made[-1] > 2 and made.count(made[-1]) > 20

        until(no_more_are_made)
        self.assertLess(made[-1], 50)

    def answer(self, block, body):
        self.connection.request(101, block, message(body))
        self.connection.send(frame(WINDOW_UPDATE, 0, 101, struct.pack(">I", 1000)))
        for kind, payload in self.connection.frames():
            self.assertNotEqual(kind, RST_STREAM)
            if kind == DATA:
                return payload

    def test_a_get_passes(self):
        self.member.put("large", LARGE)
        self.member.put("short", "its value")
        self.ask_for_lists()
        self.assertIn(b"its value", self.answer(head("/etcdserverpb.KV/Range", **GRPC), field(1, b"short")))

    def test_so_does_a_get_in_the_past(self):
        self.member.put("short", "its value")
        self.member.put("large", LARGE)
        self.ask_for_lists()
        revision_2 = b"\x20\x02"
        self.assertIn(b"its value", self.answer(head("/etcdserverpb.KV/Range", **GRPC), field(1, b"short") + revision_2))

    def test_so_does_a_count(self):
        self.member.put("large", LARGE)
        self.ask_for_lists()
        count_at_revision_2 = field(1, b"l") + field(2, b"m") + b"\x20\x02\x48\x01"
        answer = self.answer(head("/etcdserverpb.KV/Range", **GRPC), count_at_revision_2)
        self.assertTrue(answer.endswith(b"\x20\x01"), answer)

    def test_a_keep_alive_passes_whose_rights_take_long_to_check(self):
        call = self.member.call
        self.member.put("large", LARGE)
        call("/v3/lease/grant", {"ID": 7, "TTL": 600})
        for batch in range(40):
            call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{batch}-{n}"), "lease": 7}} for n in range(100)]}, 60)
        for name in ("root", "app"):
            call("/v3/auth/user/add", {"name": name, "password": name}, 60)
            call("/v3/auth/role/add", {"name": name})
            call("/v3/auth/user/grant", {"user": name, "role": name})
        call("/v3/auth/role/grant", {"name": "app", "perm": {"permType": "READWRITE", "key": b64("k"), "range_end": b64("m")}})
        call("/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")}, 60)
        call("/v3/auth/enable", {})
        token = call("/v3/auth/authenticate", {"name": "app", "password": "app"}, 60)["token"]
        self.ask_for_lists(token=token)
        answer = self.answer(head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC, token=token), b"\x08\x07")
        self.assertTrue(answer.endswith(b"\x18" + varint(600)), answer)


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

    def test_chunks_of_one_byte_do_not_move_the_bytes_behind_them(self):
        before = self.cpu_seconds()
        with socket.create_connection(("127.0.0.1", self.member.client), 120) as connection:
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
                               + b"1\r\nx\r\n" * 1_500_000 + b"0\r\n\r\n")
            self.assertIn(b" 200 ", connection.recv(100))
        self.assertLess(self.cpu_seconds() - before, 1)  # it takes 0.1 s, and took 4 s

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

    def test_a_health_check_does_not_wait_for_such_a_write(self):
        self.put_short_keys(30_000)
        finds_no_key = field(2, field(1, field(1, b"k") + field(2, b"l") + b"\x50" + varint(10**9)))

        def index(name):
            return int(self.member.call("/v3/maintenance/status", {}, timeout=60)[name])

        def passes():
            until(lambda: index("raftAppliedIndex") == index("raftIndex") and self.member.serves())
            before = index("raftIndex")
            self.send_unread("/etcdserverpb.KV/Txn", [field(2, field(2, field(1, b"w"))) + finds_no_key * 200])
            until(lambda: index("raftIndex") > before)
            return self.member.serves() and index("raftAppliedIndex") == before
        self.assertTrue(any(passes() for _ in range(10)))

    def expect_the_last_upload_to_pass(self, fields_of):
        proxy = self.enterContext(contextlib.closing(Connection(self.member.client)))
        proxy.socket.settimeout(120)
        for stream in range(1, 403, 2):
            proxy.request(stream, head("/etcdserverpb.KV/Put", **GRPC, **fields_of(stream)), message(bytes(60_000))[:100], end=False)
        with proxy.socket.makefile("rb") as frames:
            kind = stream = None
            while kind != WINDOW_UPDATE or stream < 399:
                size, kind, stream = struct.unpack(">3sBxI", frames.read(9))
                frames.read(int.from_bytes(size, "big"))
        self.assertEqual(stream, 401, "it gets its window before the other client's last upload")

    def test_the_upload_of_a_proxys_client_does_not_wait_for_those_of_another(self):
        self.expect_the_last_upload_to_pass(lambda stream: {"x_forwarded_for": "192.0.2.1" if stream < 401 else "192.0.2.2"})

    def test_nor_for_those_of_a_host_with_many_tokens(self):
        self.expect_the_last_upload_to_pass(
            lambda stream: {"x_forwarded_for": "192.0.2.1" if stream < 401 else "192.0.2.2", "token": f"t{stream}"})

    def test_nor_for_those_of_a_user_with_dozens_of_addresses(self):
        self.expect_the_last_upload_to_pass(
            lambda stream: {"x_forwarded_for": f"192.0.2.{stream % 128}" if stream < 401 else "198.51.100.1", "token": f"t{stream}"})

    def test_reading_transactions_that_end_together_take_turns_with_other_clients(self):
        """Each takes about a millisecond to compress. Only a new turn lets the metrics through."""
        self.member.put("k", os.urandom(30_000).hex())
        greedy = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        greedy.socket.settimeout(120)
        streams, txn = range(1, 400, 2), field(2, field(1, field(1, b"k") + b"\x38\1"))
        for stream in streams:
            greedy.request(stream, head("/etcdserverpb.KV/Txn", **GRPC, grpc_encoding="gzip"), message(txn), end=False)
        until(lambda: self.metric('grpc_server_started_total{grpc_method="Txn"') == len(streams))
        other = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 120)))
        other.request("GET", "/version")
        other.getresponse().read()
        self.member.process.send_signal(signal.SIGSTOP)  # so that both arrive in one turn
        greedy.send(b"".join(frame(DATA, END_STREAM, stream) for stream in streams))
        other.request("GET", "/metrics")
        self.member.process.send_signal(signal.SIGCONT)
        done = re.search(rb'grpc_server_handled_total{grpc_code="OK",grpc_method="Txn".* (\d+)\n', other.getresponse().read())
        self.assertLess(int(done[1]) if done else 0, len(streams) // 2)

    def test_a_stream_takes_thousands_of_compressed_messages(self):
        watch = message(gzip.compress(field(1, field(1, b"k"))), compressed=True)
        connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
        connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC, grpc_encoding="gzip"), watch * 6000, end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 6000 or self.refused_watch_streams())
        self.assertEqual(self.refused_watch_streams(), 0)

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

    def test_ascending_long_keys_do_not_keep_a_table_each(self):
        def put(number):
            try:
                return self.member.put(f"{number:08}".ljust(BUDGET_MIB << 10, "k"), "v" * 1_300_000, timeout=60)
            except Refused as refusal:
                return self.assertIn("too many long keys", str(refusal))

        for number in range(40):
            put(number)
        with contextlib.closing(Connection(self.member.client, window=0)) as backups:  # each keeps those keys once more
            for stream in 1, 3:
                backups.request(stream, head("/etcdserverpb.Maintenance/Snapshot", **GRPC), message(b""))
            until(lambda: self.metric('"ResourceExhausted",grpc_method="Snapshot"') == 1, what="a refusal of the second backup")
        for number in range(40, 200):
            until(lambda: put(number), seconds=120, what="room for long keys")
        self.expect_little_memory()

    def test_long_keys_in_tables_that_can_not_be_joined_cause_a_defragmentation(self):
        def restart(*flags):
            self.member.end(signal.SIGTERM)  # which flushes a table to level 0
            self.member.flags += flags
            until(self.member.start().serves)

        restart("--memory-budget=2GiB")
        for table in "123":
            for first_or_last in "az":
                self.member.put((first_or_last + table).ljust(1_500_000, "k"), "", timeout=60)
            restart()
        self.assertNotIn("defragmentation", self.member.log())
        restart(f"--memory-budget={BUDGET_MIB}MiB")
        until(lambda: "defragmentation finished" in self.member.log(), seconds=120)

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

    def test_a_burst_of_compressed_requests_takes_turns(self):
        body = message(gzip.compress(field(1, b"k") + field(2, b"z" * 100_000)), compressed=True)
        connection = self.enterContext(contextlib.closing(Connection(self.member.client)))
        connection.socket.settimeout(120)
        threading.Thread(target=connection.discard_answers, daemon=True).start()
        connection.send(frame(WINDOW_UPDATE, 0, 0, (1 << 20).to_bytes(4, "big")))
        for stream in range(1, 2000, 2):
            connection.request(stream, head("/etcdserverpb.KV/Put", grpc_encoding="gzip", **GRPC), body)
        until(lambda: self.metric('grpc_server_handled_total.*grpc_method="Put"') == 1000, what="all answers")
        self.assertEqual(self.metric("\netcd_mvcc_put_total"), 1000)
        self.assertLess(self.peak_mib(), BUDGET_MIB)

    def test_compressed_calls_that_never_end_do_not_keep_their_turns(self):
        body = gzip.compress(field(1, b"k") + field(2, b"z" * 1_000_000))
        self.send_unread("/etcdserverpb.KV/Range", [body] * 6, compressed=True)
        until(lambda: self.metric('grpc_server_handled_total.*grpc_method="Range"') >= 6, what="all answers")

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

    def test_an_unread_answer_of_a_wait_takes_no_cpu(self):
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        connection.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, head("/v2/keys/k?wait=true", "GET")))
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 1, what="the wait")
        for value in "\1" * 800_000, "next":
            self.member.put("/k", value, timeout=60)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 0, seconds=30, what="the end of its watch")
        self.assertLess(self.cpu_seconds("kvd-watch"), 1)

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
        self.assertLessEqual(self.peak_mib(), BUDGET_MIB)


class LongKeys(OneMember):
    def flags(self, directory):
        return ["--memory-budget=1GiB"]  # which allows keys of a megabyte

    def test_a_key_of_a_million_labels_does_not_stop_dns(self):
        self.member.put("/services/web/" + "/" * 1_000_000, "192.0.2.7:80", timeout=60)
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.settimeout(30)
            asker.sendto(b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1", ("127.0.0.1", self.dns))
            self.assertIn(socket.inet_aton("192.0.2.7"), asker.recv(512))


if __name__ == "__main__":
    unittest.main()
