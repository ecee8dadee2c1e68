#!/usr/bin/env python3
"""Thousands of clients, each from its own network, ask for much and read nothing. The process stays at its budget.

usage: budget_test.py KVD

KVD_TEST_LONG=1 runs all kinds of requests.
"""
import collections
import concurrent.futures
import contextlib
import gzip
import itertools
import json
import math
import multiprocessing
import os
import resource
import select
import socket
import struct
import threading
import time
import unittest
import urllib.error
import urllib.request

from certificates import Authority
from http2 import (ACK, CONTINUATION, DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, PREFACE, RST_STREAM, SETTINGS, WINDOW_UPDATE,
                   Connection, field, frame, head, indexed, literal, message, varint)
from kvd_process import Refused, Unreachable, b64, free_port, until
from one_member import BUDGET_MIB, LARGE, OneMember

LONG = bool(os.environ.get("KVD_TEST_LONG"))
CLIENTS = 3000
RANGE = "/etcdserverpb.KV/Range"


def http1(path, body=b"", times=3):
    lines = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n"
    return (lines.encode() + body) * times


def http2(block, body, times, end=True):
    """With a window of 0."""
    start = PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 0)) + frame(SETTINGS, ACK, 0)
    return start + b"".join(frame(HEADERS, END_HEADERS, stream, block) + frame(DATA, END_STREAM if end else 0, stream, body)
                            for stream in range(1, 2 * times, 2))


def grpc(path, request, times, end=True):
    return http2(head(path, **GRPC), message(request), times, end)


BIG = json.dumps({"key": b64("/big")}).encode()
ALL = field(1, b"/") + field(2, b"0")
IN_EVERY_RUN = {
    "a_large_value_in_json": http2(head("/v3/kv/range"), BIG, 8),
    "writes_that_return_a_stored_value": grpc("/etcdserverpb.KV/Put", field(1, b"/mid") + b"\x20\1\x28\1", 20),
}
IN_LONG_RUNS = {
    "a_large_value": grpc(RANGE, field(1, b"/big"), 8),
    "a_large_value_over_http1": http1("/v3/kv/range", BIG),
    "a_large_value_of_v2": http2(head("/v2/keys/big", "GET"), b"", 8),
    "a_value_of_escapes": http1("/v2/keys/escapes"),
    "medium_values": grpc(RANGE, field(1, b"/mid"), 20),
    "a_range": grpc(RANGE, ALL, 8),
    "a_listing": http1("/v2/keys/?recursive=true"),
    "metrics": http1("/metrics", times=30),
    "history": grpc("/etcdserverpb.Watch/Watch", field(1, ALL + b"\x18\1"), 2, end=False),
    "history_in_json": http1("/v3/watch", json.dumps({"create_request": {"key": b64("/"), "range_end": b64("0"), "start_revision": 1}}).encode(), 1),
    "a_streamed_range": grpc("/etcdserverpb.KV/RangeStream", ALL, 2),
    "backups": grpc("/etcdserverpb.Maintenance/Snapshot", b"", 1),
}


def watches_of_history(end, revision):
    """With previous values, in each of the front ends."""
    create = json.dumps({"create_request": {"key": b64("/"), "range_end": b64(end), "start_revision": revision, "prev_kv": True}})
    websocket = (b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
                 b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    in_grpc = field(1, b"/") + field(2, end.encode()) + b"\x18" + varint(revision) + b"\x30\1"
    return {"grpc": grpc("/etcdserverpb.Watch/Watch", field(1, in_grpc), 1, end=False),
            "json": http1("/v3/watch", create.encode(), 1),
            "websocket": websocket + struct.pack(">BBHI", 0x81, 0x80 | 126, len(create), 0) + create.encode(),
            "v2": http1(f"/v2/keys/?wait=true&recursive=true&stream=true&waitIndex={revision}", times=1)}


# An answer of many megabytes that has begun is finished, and on an overloaded machine that can pass the budget.
WITH_LONG_ANSWERS_MIB = BUDGET_MIB * 17 // 16


class Crowd(OneMember):
    MOST_MIB = BUDGET_MIB

    @classmethod
    def setUpClass(cls):
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    def connect(self, number, port=None):
        client = self.enterContext(socket.socket())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)  # so the kernel takes little
        client.bind((f"127.{1 + number // 256}.{number % 256}.1", 0))
        client.settimeout(120)
        client.connect(("127.0.0.1", port or self.member.client))
        return client

    def put_large_values(self):
        for key, value in ("/big", LARGE), ("/mid", LARGE[:200_000]), ("/escapes", "\1" * 650_000):
            self.member.put(key, value, timeout=60)

    def crowd_sends(self, requests):
        self.put_large_values()
        for first in range(0, CLIENTS, 200):
            for client in [self.connect(number) for number in range(first, first + 200)]:
                with contextlib.suppress(ConnectionError):
                    client.sendall(requests)
            self.version()  # paces the crowd
        self.expect_the_budget()

    def expect_the_budget(self):
        self.assertTrue(self.member.running())
        print(self.id().rpartition(".")[2], self.peak_mib(), "MiB")
        self.assertLessEqual(self.peak_mib(), self.MOST_MIB)

    def version(self):
        source = ("127.0.0.2", 0)  # 127.0.0.1 would pass the crowd
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.member.client), 120, source) as client:
            client.sendall(http1("/version", times=1))
            client.recv(1)


class Budget(Crowd):
    def test_a_revision_that_fits_still_reaches_its_watcher(self):
        for number in range(32):
            self.member.put(f"/{number}", LARGE, timeout=60)
        watcher = self.enterContext(contextlib.closing(Connection(self.member.client, window=2**30)))
        watcher.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
        watcher.socket.settimeout(120)
        with_previous_values = ALL + b"\x30\1"
        watcher.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, with_previous_values)), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 1, what="the watch")
        self.member.call("/v3/kv/deleterange", {"key": b64("/"), "range_end": b64("0")}, timeout=60)
        missing = 32 * len(LARGE)
        for kind, payload in watcher.frames():
            self.assertFalse(kind == RST_STREAM or kind == HEADERS and missing < 32 * len(LARGE), payload)
            missing -= len(payload) if kind == DATA else 0
            if missing <= 0:
                break

    def delete_at_once(self, values):
        for number, value in enumerate(values):
            self.member.put(f"/{number:03}", value, timeout=60)
        return int(self.member.call("/v3/kv/deleterange", {"key": b64("/"), "range_end": b64("0")}, timeout=60)["header"]["revision"])

    def crowd_watches_a_large_revision(self, front_end):
        self.MOST_MIB = WITH_LONG_ANSWERS_MIB
        revision = self.delete_at_once(["\1" * 1_000_000] * 20)  # six times as long in /v2
        clients = [self.connect(number) for number in range(24)]
        for number, client in enumerate(clients):
            client.sendall(watches_of_history(f"/z{number}", revision)[front_end])
        for client in clients:
            with contextlib.suppress(ConnectionError):
                client.recv(1)
        until(self.has_little_to_do, seconds=120, what="the end of the work")
        self.expect_the_budget()

    def has_little_to_do(self):
        before = self.cpu_seconds()
        time.sleep(0.5)
        return self.cpu_seconds() - before < 0.1

    def test_a_stream_of_v2_gets_a_revision_that_is_longer_than_the_budget(self):
        revision = self.delete_at_once(["\1" * 500_000] * 50)
        url = f"http://127.0.0.1:{self.member.client}/v2/keys/?wait=true&recursive=true&waitIndex={revision}"
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Accept": "text/event-stream"}), timeout=120) as events:
            keys, last_id = [], None
            while last_id != revision:
                name, _, value = events.readline().partition(b": ")
                self.assertTrue(name, "the stream has ended")
                if name == b"id":
                    self.assertIn(last_id := int(value), (revision - 1, revision))
                if name == b"data":
                    keys.append(json.loads(value)["prevNode"]["key"])
            while (line := events.readline()) != b"\n":  # the rest of the event with that id, if it is one
                keys += [json.loads(line[6:])["prevNode"]["key"]] if line.startswith(b"data: ") else []
        self.assertEqual(keys, [f"/{number:03}" for number in range(50)])
        self.expect_the_budget()

    def test_a_wait_of_v2_for_one_answer_gets_past_such_a_revision(self):
        def wait(path, index):
            """As a client of /v2 does, which asks again after an empty answer."""
            def ask():
                url = f"http://127.0.0.1:{self.member.client}/v2/keys{path}?wait=true&recursive=true&waitIndex={index}"
                try:
                    return urllib.request.urlopen(url, timeout=120).read()
                except urllib.error.HTTPError as error:
                    return error.read()

            return json.loads(until(ask, seconds=120, what="an answer"))

        oldest = int(self.member.put("/app-b/~last", "")["header"]["revision"])
        for number in range(30):
            self.member.put(f"/app-b/{number}", LARGE, timeout=60)
        removal = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v2/keys/app-b?recursive=true", method="DELETE")
        revision = json.load(urllib.request.urlopen(removal, timeout=60))["node"]["modifiedIndex"]
        self.member.put("/app/conf", "new")
        self.assertEqual(wait("/app", revision)["node"]["value"], "new")
        self.assertEqual(wait("/app-b", revision)["node"], {"key": "/app-b", "dir": True, "createdIndex": oldest, "modifiedIndex": revision})
        self.assertEqual(wait("/", self.delete_at_once([LARGE] * 30))["errorCode"], 401)
        self.expect_the_budget()

    def test_it_keeps_no_change_while_the_rest_of_its_revision_can_not_matter(self):
        for number in range(30):
            self.member.put(f"/{number}", LARGE, timeout=60)
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v2/keys/?wait=true&recursive=true", timeout=120) as wait:
            revision = self.delete_at_once([])
            self.assertEqual(json.load(wait)["node"]["modifiedIndex"], revision - 1)
        self.assertLess(until(lambda: self.metric("\netcd_debugging_mvcc_events_total"), what="the count"), 15)

    def test_a_stream_of_v2_says_so_when_the_rest_of_its_revision_is_compacted(self):
        revision = self.delete_at_once(["\1" * 500_000] * 20)
        url = f"http://127.0.0.1:{self.member.client}/v2/keys/?wait=true&recursive=true&stream=true&waitIndex={revision}"
        with urllib.request.urlopen(url, timeout=120) as lines:
            lines.readline()
            self.member.put("/next", "")
            self.member.call("/v3/kv/compaction", {"revision": revision + 1, "physical": True}, timeout=60)
            self.assertEqual(json.loads(lines.readlines()[-1]).get("errorCode"), 401)

    def crowd_reads_fragments_of_hidden_keys(self, stream):
        for key in "/a", *(f"/b/_{number}" for number in range(20)):
            self.member.put(key, LARGE, timeout=60)
        revision = self.delete_at_once([])
        path = f"/v2/keys/?wait=true&recursive=true&stream={stream}&waitIndex={revision}"
        self.connect(0).sendall(http2(head(path, "GET"), b"", 200))
        until(self.has_little_to_do, seconds=120, what="the end of the work")
        self.expect_the_budget()

    def test_a_stream_of_v2_keeps_nothing_while_it_reads_fragments_of_hidden_keys(self):
        self.crowd_reads_fragments_of_hidden_keys(stream="true")

    def test_what_a_wait_for_one_answer_keeps_meanwhile_counts(self):
        self.crowd_reads_fragments_of_hidden_keys(stream="false")

    def test_the_reads_of_v2_waits_end_with_their_clients(self):
        self.member.put("/big", "\1" * 1_400_000, timeout=60)
        for _ in range(200):  # a read of the first revision then takes milliseconds
            self.member.call("/v3/kv/put", {"key": b64("/big"), "ignore_value": True}, timeout=60)
        waits = http2(head("/v2/keys/big?wait=true&waitIndex=2", "GET"), b"", 1800)
        for number in range(100):
            with contextlib.suppress(ConnectionError), self.connect(number) as client:
                client.sendall(waits)
                time.sleep(0.1)  # for the waits to begin
        self.expect_the_budget()

    def test_lines_of_json_count_while_they_wait_behind_a_long_one(self):
        reader = self.enterContext(contextlib.closing(Connection(self.member.client, window=2**30)))
        reader.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
        for stream in range(1, 200, 2):
            reader.request(stream, head("/v3/watch"), json.dumps({"create_request": {"key": b64("/k")}}).encode(), end=False)
        reader.socket.settimeout(None)
        threading.Thread(target=reader.discard_answers, daemon=True).start()
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 100, what="the watches")
        slow_to_parse = http1("/v3/kv/txn", b'{"success":[' + b"{}," * 130_000 + b'{}],"x":', times=1)
        ended = threading.Event()

        def keep_the_parse_thread_busy(network):
            while not ended.is_set():
                with contextlib.suppress(OSError), socket.create_connection(address, 120, (f"127.1.{network}.1", 0)) as client:
                    client.sendall(slow_to_parse)
                    client.recv(1)

        address = ("127.0.0.1", self.member.client)
        with concurrent.futures.ThreadPoolExecutor(12) as threads, contextlib.ExitStack() as stack:
            stack.callback(ended.set)
            threads.map(keep_the_parse_thread_busy, range(12))
            for size in [270_000] + [250_000] * 24:  # only the first is converted on the parse thread
                with contextlib.suppress(Refused, Unreachable):
                    self.member.put("/k", "v" * size, timeout=60)
                time.sleep(0.1)  # for the watchers to get it
        until(self.has_little_to_do, seconds=120, what="the end of the work")
        self.expect_the_budget()

    @unittest.skipUnless(LONG, "it has no allowance for an overloaded machine")
    def test_unread_refreshes_of_a_value_of_escapes(self):
        self.member.put("/big", "\1" * 1_400_000, timeout=60)
        for number in range(12):  # fills the buffers of the store
            self.member.put(f"/{number}", LARGE, timeout=60)
        refreshes = b"PUT /v2/keys/big?refresh=true&ttl=600 HTTP/1.1\r\nHost: x\r\n\r\n" * 20
        for number in range(100):
            with contextlib.suppress(ConnectionError):
                self.connect(number).sendall(refreshes)
        until(self.has_little_to_do, seconds=300, what="the end of the work")
        self.assertLessEqual(self.peak_mib(), BUDGET_MIB)

    def test_sorted_range_streams_draw_their_one_piece(self):
        for number in range(11):
            self.member.put(f"/s{number}", LARGE, timeout=60)
        request = http1("/v3/kv/rangestream", json.dumps({"key": b64("/s"), "range_end": b64("/t"), "sort_target": "MOD"}).encode(), 1)

        def ask(number):
            with contextlib.suppress(ConnectionError), self.connect(number) as client:
                client.sendall(request)
                client.recv(1)

        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(ask, range(64)))
        self.expect_the_budget()

    def test_range_streams_count_the_long_key_at_which_they_wait(self):
        for key in *(f"/a{number}" for number in range(9)), "/b" + "x" * 130_000, "/c":
            self.member.put(key, "")
        for _ in range(8):
            reader = self.enterContext(contextlib.closing(Connection(self.member.client, window=2**30)))
            reader.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
            reader.socket.settimeout(None)
            threading.Thread(target=reader.discard_answers, daemon=True).start()
            with contextlib.suppress(ConnectionError):
                for stream in range(1, 1000, 2):
                    reader.request(stream, head("/etcdserverpb.KV/RangeStream", **GRPC), message(ALL))
        until(self.has_little_to_do, seconds=120, what="the end of the work")
        self.expect_the_budget()


class HealthCalls(Connection):
    CHECK, WATCH = (head(f"/grpc.health.v1.Health/{name}", **GRPC) for name in ("Check", "Watch"))

    def __init__(self, port):
        super().__init__(port, window=2**30)
        self.socket.settimeout(120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
        self.streams, self.answers = itertools.count(1, 2), self.socket.makefile("rb")

    def begin(self, block):
        self.request(stream := next(self.streams), block, end=False)
        return stream

    def end(self, streams):
        """Returns when the member has seen all that was sent."""
        self.send(b"".join(frame(DATA, END_STREAM, stream, message(b"")) for stream in streams))
        self.request(last := next(self.streams), head("/version", "GET"))
        answered = 0
        while answered != last:
            size, answered = struct.unpack(">3s2xI", self.answers.read(9))
            self.answers.read(int.from_bytes(size, "big"))

    def close(self):
        self.answers.close()
        super().close()


class Holes(Crowd):
    """A few header values keep the allocator's pages from being freed, in one size class after another."""

    SIZES = 896, 448, 640, 320, 224, 384, 768, 1792, 1280, 192, 160, 256, 512, 112, 128, 96, 1536, 80
    THREADS = 4  # each has pages of its own

    def flags(self, directory):
        return [f"--io-threads={self.THREADS}"]

    @staticmethod
    def leave_holes(connections, size):
        value, slab_bytes = indexed(62), math.lcm(size, 4096)
        others = value * (slab_bytes // size - 1)
        slabs = (1 << 20) // (2 * slab_bytes + 66 * len(others) + 9500)
        pairs = {}
        for one in connections:
            one.end([one.begin(one.CHECK + literal("x", "v" * (size - 1), index=True))])
            pairs[one] = [(one.begin(one.CHECK + others), one.begin(one.CHECK + value)) for _ in range(slabs)]
            one.end([])
        for one in connections:
            one.end(single for _, single in pairs[one])
            one.begin(one.WATCH + value * slabs)  # its values get the places that have just become free
            one.end([])
        for one in connections:
            one.end(many for many, _ in pairs[one])

    def test_their_client_gives_way(self):
        connections = [self.enterContext(contextlib.closing(HealthCalls(self.member.client))) for _ in range(12 * self.THREADS)]
        with contextlib.suppress(ConnectionError, struct.error):
            for size, thread in itertools.product(self.SIZES, range(self.THREADS)):
                self.leave_holes(connections[thread::self.THREADS], size)
        self.expect_the_budget()

    def test_kept_blocks_hold_no_pages_after_their_client_has_left(self):
        before = self.memory_mib("VmRSS")
        for size in 224, 448, 896, 640, 320:
            in_a_slab = math.lcm(size, 4096) // size
            # nghttp2 takes the first from the pool. The member's copies of the others are of the same size class.
            block = (HealthCalls.CHECK + literal("x", "p" * ((size - 16) // 64 * 64 - 60), index=True) +
                     literal("y" * (size - 1), "v" * (size - 1)) * (in_a_slab // 2))
            pieces = [block[at:at + 16_000] for at in range(0, len(block), 16_000)]
            with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError, struct.error):
                for _ in range(100):
                    one = stack.enter_context(contextlib.closing(HealthCalls(self.member.client)))
                    for stream in itertools.islice(one.streams, 4):
                        one.send(b"".join(frame(CONTINUATION if n else HEADERS, END_HEADERS * (n == len(pieces) - 1), stream, piece)
                                          for n, piece in enumerate(pieces)))
                    one.end([])
        others = [self.enterContext(contextlib.closing(HealthCalls(self.member.client))) for _ in range(2 * self.THREADS)]

        def pages_are_free():
            for one in others * 10:  # the allocator's own cache shrinks only while its thread allocates
                one.end([one.begin(one.CHECK + literal("z", "v" * 15_000))])
            return self.memory_mib("VmRSS") < before + 24

        until(pages_are_free, seconds=60, what="the pages are free")


class HolesInAContainer(Holes):
    """The member has no --memory-budget, but sees the limit of a cgroup."""
    MOST_MIB = 170
    test_kept_blocks_hold_no_pages_after_their_client_has_left = None

    def flags(self, directory):
        return [*super().flags(directory), "--memory-budget=0"]

    def program(self, directory):
        return self.in_container(directory, self.MOST_MIB)

    def test_keys_are_limited_too(self):
        self.member.put("k" * 100_000, "v", timeout=60)
        with self.assertRaisesRegex(Refused, "key"):
            self.member.put("k" * 200_000, "v", timeout=60)


class Mixed(Crowd):
    """Leases, backups and the port for metrics take memory that no connection of the clients' port counts."""

    MOST_MIB = WITH_LONG_ANSWERS_MIB

    def flags(self, directory):
        self.metrics_port = free_port()
        return [f"--listen-metrics-urls=http://127.0.0.1:{self.metrics_port}", "--unsafe-no-fsync"]

    def grant_leases(self, count):
        client = self.enterContext(contextlib.closing(HealthCalls(self.member.client)))
        grant = head("/etcdserverpb.Lease/LeaseGrant", **GRPC)
        for granted in range(1000, count + 1, 1000):
            client.send(b"".join(frame(HEADERS, END_HEADERS, stream, grant) + frame(DATA, END_STREAM, stream, message(b"\x08" + varint(3600)))
                                 for stream in itertools.islice(client.streams, 1000)))
            client.end([])
            until(lambda: self.metric("\nkvd_leases") == granted, what="the leases")

    def test_all_of_them_beside_long_answers_and_puts(self):
        self.grant_leases(52_000)
        for number in range(10):
            self.member.put(f"/{number}", LARGE, timeout=60)
        for number in range(4):
            self.connect(number).sendall(IN_LONG_RUNS["backups"])
        put = http1("/v3/kv/put", json.dumps({"key": b64("p"), "value": b64(LARGE)}).encode(), 1)

        def ask(number):
            with contextlib.suppress(ConnectionError):
                self.connect(number, self.metrics_port).sendall(IN_LONG_RUNS["metrics"])
            with contextlib.suppress(ConnectionError):
                self.connect(number).sendall(grpc(RANGE, ALL, 1))
            with contextlib.suppress(ConnectionError), self.connect(number) as client:
                client.sendall(put)
                client.recv(1)

        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(ask, range(4, 200)))
        self.expect_the_budget()


class Siege(Crowd):
    """The crowd keeps coming, faster than it is served."""

    SECONDS = 120 if LONG else 15

    def flags(self, directory):
        return ["--io-threads=2"]

    def attack(self, kinds, first_network):
        kept = collections.deque()
        for number, requests in enumerate(itertools.cycle(kinds)):
            with contextlib.suppress(OSError):
                kept.append(client := self.connect(first_network + number % (2 * CLIENTS)))
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.sendall(requests)
            if len(kept) > 2 * CLIENTS:
                kept.popleft().close()

    def begin(self, kinds):
        self.put_large_values()
        for first_network in 0, 2 * CLIENTS:
            attacker = multiprocessing.get_context("fork").Process(target=self.attack, args=(kinds, first_network), daemon=True)
            attacker.start()
            self.addCleanup(attacker.kill)
            self.addCleanup(lambda attacker=attacker: self.assertTrue(attacker.is_alive()))

    def probe(self, path):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}{path}", timeout=120) as answer:
            answer.read()

    def test_all_kinds_at_once_keep_the_budget(self):
        self.begin([*IN_EVERY_RUN.values(), *IN_LONG_RUNS.values(), *watches_of_history("0", 1).values()])
        time.sleep(self.SECONDS)
        self.expect_the_budget()

    def test_probes_pass_a_line_of_thousands(self):
        self.begin([IN_LONG_RUNS["metrics"]])
        until(lambda: len(os.listdir(self.proc / "fd")) > CLIENTS, what="the line")
        before = self.cpu_seconds()  # unlike the clock, this does not depend on the machine's load
        for path in ["/livez", "/readyz", "/health?exclude=NOSPACE"] * 4:
            self.probe(path)
        self.assertLess(self.cpu_seconds() - before, 30)

    def check_over_http2(self, source):
        with contextlib.closing(Connection(self.member.client, source=source)) as prober:
            prober.socket.settimeout(300)
            for stream, block, body in (1, HealthCalls.CHECK, b""), (3, head(RANGE, **GRPC), field(1, b"health")):
                prober.request(stream, block, message(body))
            list(itertools.islice((kind for kind, _ in prober.frames() if kind == DATA), 2))

    def test_so_do_those_over_http2_from_this_machine_and_from_regulars(self):
        regular = "127.200.0.1"
        for _ in range(100):  # a host counts after four seconds
            self.check_over_http2(regular)
            time.sleep(0.1)
        self.begin([IN_LONG_RUNS["metrics"]])
        until(lambda: len(os.listdir(self.proc / "fd")) > CLIENTS, what="the line")
        before = self.cpu_seconds()
        for source in [regular, "127.0.0.1"] * 6:
            self.check_over_http2(source)
        self.assertLess(self.cpu_seconds() - before, 30)


class ObserversThatAreClosed(Crowd):
    def flags(self, directory):
        return ["--io-threads=4"]

    def test_their_reads_do_not_wait_behind_the_crowd(self):
        block = head("/v3electionpb.Election/Observe", grpc_encoding="gzip", **GRPC)
        calls = http2(block, message(gzip.compress(field(1, b"n" * 65_000)), compressed=True), 8)
        clients = [self.connect(number) for number in range(2200)]
        for part in calls[:len(PREFACE)], calls[len(PREFACE):]:  # all are admitted, and then send at once
            for client in clients:
                with contextlib.suppress(ConnectionError):
                    client.sendall(part)
            self.version()

        def is_calm():
            before = self.cpu_seconds()
            time.sleep(1)
            return self.cpu_seconds() - before < 0.1

        until(is_calm)
        self.expect_the_budget()


class WatchersThatLeave(Crowd):
    def flags(self, directory):
        return ["--io-threads=8"]

    def test_their_requests_do_not_pile_up_at_the_thread_of_watches(self):
        progress_requests = http2(head("/etcdserverpb.Watch/Watch", **GRPC), message(field(3, b"")) * 70, 100, end=False)
        kept = collections.deque()
        for number in range(4000):
            with contextlib.suppress(ConnectionError):
                kept.append(client := self.connect(number))
                client.sendall(progress_requests)
            if len(kept) > 200:
                kept.popleft().close()
            if number % 20 == 0:
                self.version()  # paces the crowd
        self.expect_the_budget()


class WritesOfClosedConnections(Crowd):
    def flags(self, directory):
        return ["--io-threads=8"]

    def test_they_do_not_pile_up_while_they_wait_for_their_turn(self):
        self.member.put("/big", LARGE, timeout=60)
        copies = http2(head("/v3/kv/put"), json.dumps({"key": b64("/big"), "ignore_value": True}).encode(), 100)
        for number in range(6000):
            with contextlib.suppress(ConnectionError):
                self.connect(number).sendall(copies)
            if number % 50 == 0:
                self.version()  # paces the crowd
        self.expect_the_budget()


class IdleCrowd(Crowd):
    def test_a_newcomer_is_not_taken_for_the_heaviest_of_them(self):
        def open_stream(client, number, padding):
            block = head("/etcdserverpb.Watch/Watch", **GRPC, padding="x" * padding)
            with contextlib.suppress(ConnectionError):
                client.sendall(frame(HEADERS, END_HEADERS, 2 * number + 1, block))

        def join(number):
            client = self.connect(number)
            client.sendall(PREFACE + frame(SETTINGS, 0, 0) + frame(SETTINGS, ACK, 0))
            client.recv(1)
            closed.register(client, select.POLLRDHUP)
            return client

        closed, streams = select.poll(), itertools.count()
        crowd = [join(number) for number in range(2000)]
        newcomer = join(len(crowd))
        open_stream(newcomer, 0, padding=15_000)

        def crowd_grows_until_some_are_closed():
            number = next(streams)
            for client in crowd:
                open_stream(client, number, padding=1000)
            self.version()
            return len(closed.poll(100)) > 1

        until(crowd_grows_until_some_are_closed)
        self.assertNotIn(newcomer.fileno(), dict(closed.poll(0)))


class WithTls(Crowd):
    def flags(self, directory):
        self.tls_port = free_port()
        certificate, key = Authority(directory, "ca").issue("server")
        urls = f"http://127.0.0.1:{self.client_port},https://127.0.0.1:{self.tls_port}"
        return [f"--listen-client-urls={urls}", f"--cert-file={certificate}", f"--key-file={key}"]

    def test_handshakes_give_their_memory_back_when_clients_need_it(self):
        claims_a_long_hello = b"\x16\3\3\0\5" + b"\1\1\xff\xff\3"
        for number in range(CLIENTS, CLIENTS + 400):
            self.connect(number, self.tls_port).sendall(claims_a_long_hello)
        self.crowd_sends(IN_EVERY_RUN["a_large_value_in_json"])


for name, requests in (IN_EVERY_RUN | (IN_LONG_RUNS if LONG else {})).items():
    setattr(Budget, f"test_{name}", lambda self, requests=requests: self.crowd_sends(requests))
for name in "grpc", "json", "websocket", "v2":
    setattr(Budget, f"test_a_large_revision_in_{name}", lambda self, name=name: self.crowd_watches_a_large_revision(name))

if __name__ == "__main__":
    unittest.main()
