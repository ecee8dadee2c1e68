#!/usr/bin/env python3
"""Many kinds of hostile clients at once: the member's memory stays limited, and it continues to serve
its regular clients.

usage: hostile_test.py KVD [ATTACK...]

Each of these attacks once made a member slow, made it use too much memory, or crashed it. KVD_TEST_LONG=1
runs for ten minutes.
"""
import http.client
import json
import multiprocessing
import os
import shutil
import socket
import sys
import tempfile
import time
import unittest
import zlib

import http2
from http2 import GRPC, Connection, field, frame, head, indexed, literal, message, varint
from kvd_process import Member, Refused, Unreachable, b64, until

KVD = os.path.abspath(sys.argv[1])
SECONDS = 600 if os.environ.get("KVD_TEST_LONG") else 15
MIB = 1 << 20
BUDGET = 256 * MIB
PATIENCE = 20  # seconds for an honest call, on a machine where all the attackers run too
WATCH, HEALTH = "/etcdserverpb.Watch/Watch", "/grpc.health.v1.Health/Watch"
ALL_BIG = field(1, b"big") + field(2, b"bih")


def gzipped(data):
    packer = zlib.compressobj(9, zlib.DEFLATED, 31)
    return packer.compress(data) + packer.flush()


def rounds(port, count, connect):
    """Keeps `count` connections that `connect` made, and replaces the oldest, until the process is ended."""
    kept = []
    while True:
        try:
            kept.append(connect(port))
        except OSError:
            time.sleep(0.02)
        if len(kept) > count:
            kept.pop(0).close()


def large_heads(port):
    """Open streams whose 60 KB of header fields are one byte each on the wire."""
    def connect(port):
        connection = Connection(port)
        base = head(HEALTH, **GRPC)
        connection.request(1, base + literal("x", "v" * 3990, index=True) + indexed(62) * 14, end=False)
        for number in range(1, 40):
            connection.request(1 + 2 * number, base + indexed(62) * 15, end=False)
        return connection
    rounds(port, 20, connect)


def inflated_messages(port):
    """A few bytes of a stream, or of a transaction, that inflate to 1.5 MB."""
    stream = message(gzipped(field(31, b"\0" * 1_500_000)), True)
    txn = message(gzipped(field(2, b"") * 750_000), True)

    def connect(port):
        connection = Connection(port)
        connection.request(1, head(WATCH, grpc_encoding="gzip", **GRPC), stream * 8, end=False)
        for number in range(1, 9):
            connection.request(1 + 2 * number, head("/etcdserverpb.KV/Txn", grpc_encoding="gzip", **GRPC), txn)
        time.sleep(0.05)
        return connection
    rounds(port, 4, connect)


def resets(port):
    """Long answers that are requested and immediately reset."""
    def connect(port):
        connection = Connection(port)
        ask = head("/metrics", "GET")
        for number in range(300):
            connection.request(1 + 2 * number, ask)
            connection.send(frame(http2.RST_STREAM, 0, 1 + 2 * number, b"\0\0\0\x08"))
        return connection
    rounds(port, 2, connect)


def untaken_answers(port):
    """Answers of 8 MB, backups and histories to clients that read nothing."""
    def connect(port):
        connection = Connection(port, window=(1 << 31) - 1, receive=2048)
        for number in range(10):
            connection.request(1 + 8 * number, head("/etcdserverpb.KV/Range", **GRPC), message(ALL_BIG))
            connection.request(3 + 8 * number, head("/etcdserverpb.Maintenance/Snapshot", **GRPC), message(b""))
            connection.request(5 + 8 * number, head(WATCH, **GRPC),
                               message(field(1, ALL_BIG + varint(3 << 3) + varint(2))), end=False)
            connection.request(7 + 8 * number, head("/v3/kv/range"), b'{"key":"Ymln","range_end":"Ymlo"}')
        return connection
    rounds(port, 10, connect)


def endless_lines(port):
    """HTTP/1.1 bodies with endless chunk headers or trailers; requests with empty header fields."""
    def connect(port):
        ask = b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        for begin, more in ((ask + b"5;", b"a"), (ask + b"0\r\n", b"a"), (b"GET / HTTP/1.1\r\nHost: x\r\n", b"a:\r\n")):
            with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
                try:
                    connection.sendall(begin)
                    for _ in range(16):
                        connection.sendall(more * (65536 // len(more)))
                except OSError:
                    pass  # refused
        return socket.create_connection(("127.0.0.1", port), timeout=5)
    rounds(port, 20, connect)


def unfinished_bodies(port):
    """Requests of 1 MB without their last byte."""
    def connect(port):
        connection = Connection(port)
        connection.request(1, head("/etcdserverpb.KV/Put", **GRPC), message(b"x" * MIB)[:60000], end=False)
        plain = socket.create_connection(("127.0.0.1", port), timeout=5)
        plain.sendall(b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 1048576\r\n\r\n" + b" " * (MIB - 1))
        connection.close()
        return plain
    rounds(port, 200, connect)


def many_watches(port):
    """Watches of different ranges that all contain the large keys, and health watches."""
    def connect(port):
        connection = Connection(port)
        connection.request(1, head(WATCH, **GRPC), b"".join(
            message(field(1, field(1, b"big") + field(2, b"bih%04d" % number))) for number in range(500)), end=False)
        for number in range(1, 500):
            connection.request(1 + 2 * number, head(HEALTH, **GRPC), message(b""))
        return connection
    rounds(port, 10, connect)


def idle_connections(port):
    rounds(port, 1000, lambda port: socket.create_connection(("127.0.0.1", port), timeout=5))


ATTACKS = (large_heads, inflated_messages, resets, untaken_answers, endless_lines, unfinished_bodies, many_watches,
           idle_connections)
CHOSEN = [attack for attack in ATTACKS if not sys.argv[2:] or attack.__name__ in sys.argv[2:]]


def peak_bytes(pid):
    with open(f"/proc/{pid}/status") as status:
        return next(int(line.split()[1]) * 1024 for line in status if line.startswith("VmHWM"))


class Honest(http.client.HTTPConnection):
    """A client that keeps its connection, as etcd's clients do. New connections wait in a queue with the attackers'."""

    def __init__(self, port):
        super().__init__("127.0.0.1", port, timeout=PATIENCE)

    def call(self, path, body=None):
        self.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
        answer = self.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise AssertionError(f"{path}: {answer.status} {text}")
        return json.loads(text)


class Hostile(unittest.TestCase):
    def test_all_at_once_leave_the_member_its_memory_and_the_others_their_service(self):
        directory = tempfile.mkdtemp(prefix="kvd-hostile-")
        self.addCleanup(shutil.rmtree, directory)
        member = Member(KVD, "m0", directory + "/data", directory + "/log", [f"--memory-budget={BUDGET}"])
        self.addCleanup(member.end)
        member.start()
        until(member.serves)
        for number in range(8):
            member.put(f"big{number}", os.urandom(MIB // 2).hex())

        client = Honest(member.client)
        self.addCleanup(client.close)
        self.assertEqual(client.call("/health")["health"], "true")
        attackers = [multiprocessing.Process(target=attack, args=(member.client,), daemon=True) for attack in CHOSEN]
        for attacker in attackers:
            attacker.start()
            self.addCleanup(attacker.kill)
        slowest, calls, end = 0, 0, time.monotonic() + SECONDS
        while time.monotonic() < end:
            begin = time.monotonic()
            value = b64(str(calls))
            client.call("/v3/kv/put", {"key": b64("honest"), "value": value})
            self.assertEqual(client.call("/v3/kv/range", {"key": b64("honest")})["kvs"][0]["value"], value)
            self.assertEqual(client.call("/health"), {"health": "true", "reason": ""})
            slowest = max(slowest, time.monotonic() - begin)
            calls += 1
        for attack, attacker in zip(CHOSEN, attackers):
            self.assertTrue(attacker.is_alive(), f"{attack.__name__} went on until the end")
            attacker.kill()
        self.assertTrue(member.running(), member.log()[-2000:])
        most = peak_bytes(member.process.pid)
        print(f"{calls} rounds of honest calls, the slowest in {slowest:.2f} s; {most // MIB} MiB at most")
        self.assertLess(most, BUDGET)
        # The attackers' memory is released, and long answers are available again.
        def has_all():
            try:
                return len(member.call("/v3/kv/range", {"key": "Ymln", "range_end": "Ymlo"})["kvs"]) == 8
            except (Refused, Unreachable):
                return False
        until(has_all)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1], warnings="ignore")
