"""Hostile clients. Each attack takes a `Victim`, and goes on until its process is ended.

They repeat the ways in which members were once made slow, filled or crashed. `prepare` writes the data that they need.
"""
import contextlib
import dataclasses
import gzip
import itertools
import json
import os
import socket
import ssl
import struct
import time

from http2 import GRPC, RST_STREAM, WINDOW_UPDATE, Connection, field, frame, head, indexed, literal, many_calls, message, varint
from kvd_process import b64

MIB = 1 << 20
WIDE_WINDOW = 1 << 30
RANGE, PUT, TXN = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn"
WATCH, HEALTH, SNAPSHOT = "/etcdserverpb.Watch/Watch", "/grpc.health.v1.Health/Watch", "/etcdserverpb.Maintenance/Snapshot"

# All keys that the attacks use are below "/", and those of this range have a megabyte each.
LARGE_KEYS = 60
ALL_LARGE, EIGHT_LARGE = field(1, b"/large/") + field(2, b"/large0"), field(1, b"/large/") + field(2, b"/large/08")
EIGHT_LARGE_IN_JSON = {"key": b64("/large/"), "range_end": b64("/large/08")}
OLD_EVENTS = "/v2/keys/old?wait=true&stream=true&recursive=true&waitIndex=1"
CROWDED_LEASE, REVOKED_LEASE = 1, (1 << 63) - 1  # the deleted rows of the latter follow those of all other leases


@dataclasses.dataclass
class Victim:
    port: int
    tls_port: int
    source: str = "127.0.0.1"  # the attacker's address
    token: str = ""

    def socket(self, port=None, receive=None):
        with contextlib.ExitStack() as stack:
            plain = stack.enter_context(socket.socket())
            if receive:
                plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive)
            plain.settimeout(5)
            plain.bind((self.source, 0))
            plain.connect(("127.0.0.1", port or self.port))
            stack.pop_all()
        return plain

    def http2(self, window=65535, receive=None):
        return Connection(self.port, window, receive, self.source)

    def reader(self):
        """A connection of HTTP/2 that lets any answer come."""
        connection = self.http2(WIDE_WINDOW)
        connection.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WIDE_WINDOW)))
        return connection

    def grpc(self, path, **fields):
        return head(path, **GRPC, **fields, **({"token": self.token} if self.token else {}))

    def head(self, path, method="POST"):
        return head(path, method, **({"authorization": self.token} if self.token else {}))

    def http1(self, method, path, *lines):
        login = [f"Authorization: {self.token}"] if self.token else []
        return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: x", *login, *lines, "", ""]).encode()


def prepare(member):
    """The member must not ask for a login yet."""
    for number in range(LARGE_KEYS):
        member.put(f"/large/{number:02}", os.urandom(MIB // 2).hex(), timeout=60)
    member.put("/medium", "v" * 100_000, timeout=60)
    for lease, folder in (CROWDED_LEASE, "/leased"), (REVOKED_LEASE, "/old"):
        member.call("/v3/lease/grant", {"ID": lease, "TTL": 36000}, timeout=60)
        for part in range(10):
            puts = [[{"request_put": {"key": b64(f"{folder}/{part}-{row}-{column}"), "lease": lease}} for column in range(63)]
                    for row in range(63)]
            member.call("/v3/kv/txn", {"success": [{"request_txn": {"success": row}} for row in puts]}, timeout=60)
    member.call("/v3/lease/revoke", {"ID": REVOKED_LEASE}, timeout=60)
    for _ in range(50):
        with contextlib.closing(Victim(member.client, 0).reader()) as connection:
            connection.socket.settimeout(60)
            connection.send(many_calls("/etcdserverpb.Lease/LeaseGrant", message(b"\x08" + varint(36000)), 1000))
            connection.wait_for_ends(1000)


def rounds(count, connect):
    """Keeps `count` connections that `connect` made, and replaces the oldest."""
    kept = []
    while True:
        try:
            kept.append(connect())
        except (OSError, struct.error):  # the member has closed it, or takes long
            time.sleep(0.02)
        if len(kept) > count:
            kept.pop(0).close()


def streams():
    return itertools.count(1, 2)


def large_heads(victim):
    """Open streams whose 60 KB of header fields are one byte each on the wire."""
    def connect():
        connection, stream, base = victim.http2(), streams(), victim.grpc(HEALTH)
        connection.request(next(stream), base + literal("x", "v" * 3990, index=True) + indexed(62) * 14, end=False)
        for _ in range(39):
            connection.request(next(stream), base + indexed(62) * 15, end=False)
        return connection
    rounds(20, connect)


def commas(victim):
    """Binary metadata with a long name and 32,000 parts."""
    block = victim.grpc(RANGE) + literal("a" * 32_000 + "-bin", "," * 32_000)

    def connect():
        connection = victim.http2()
        for stream in range(1, 60, 2):
            connection.request(stream, block, end=False)
        return connection
    rounds(4, connect)


def inflated_messages(victim):
    """A few bytes of a stream, or of a transaction, that inflate to 1.5 MB."""
    request = message(gzip.compress(field(31, b"\0" * 1_500_000)), True)
    txn = message(gzip.compress(field(2, b"") * 750_000), True)

    def connect():
        connection, stream = victim.http2(), streams()
        connection.request(next(stream), victim.grpc(WATCH, grpc_encoding="gzip"), request * 8, end=False)
        for _ in range(8):
            connection.request(next(stream), victim.grpc(TXN, grpc_encoding="gzip"), txn)
        time.sleep(0.05)
        return connection
    rounds(4, connect)


def unended_requests(victim):
    """Whole transactions, which take 35 MB when they are parsed, in streams that never end."""
    compares = field(1, b"") * 500_000
    packed = message(gzip.compress(compares), True)

    def connect():
        connection, stream = victim.http2(), streams()
        for _ in range(20):
            connection.request(next(stream), victim.grpc(TXN, grpc_encoding="gzip"), packed, end=False)
        for _ in range(3):  # within the windows
            connection.request(next(stream), victim.grpc(TXN), message(compares), end=False)
        return connection
    rounds(40, connect)


def resets(victim):
    """Long answers that are requested and immediately reset."""
    def connect():
        connection, block = victim.http2(), victim.head("/metrics", "GET")
        for stream in range(1, 600, 2):
            connection.request(stream, block)
            connection.send(frame(RST_STREAM, 0, stream, b"\0\0\0\x08"))
        return connection
    rounds(2, connect)


def untaken_answers(victim):
    """Answers of 8 MB, backups and histories to clients that read nothing."""
    def connect():
        connection, stream = victim.http2(window=(1 << 31) - 1, receive=2048), streams()
        for _ in range(10):
            connection.request(next(stream), victim.grpc(RANGE), message(EIGHT_LARGE))
            connection.request(next(stream), victim.grpc(SNAPSHOT), message(b""))
            connection.request(next(stream), victim.grpc(WATCH), message(field(1, EIGHT_LARGE + b"\x18\2")), end=False)
            connection.request(next(stream), victim.head("/v3/kv/range"), json.dumps(EIGHT_LARGE_IN_JSON).encode())
        return connection
    rounds(10, connect)


def closed_windows(victim):
    """Answers of 60 MB and backups to clients that give no window."""
    def connect():
        connection = victim.http2(window=0)
        connection.request(1, victim.grpc(RANGE), message(ALL_LARGE))
        connection.request(3, victim.grpc(SNAPSHOT), message(b""))
        time.sleep(0.2)
        return connection
    rounds(20, connect)


def repeated_ranges(victim):
    """A short transaction that reads the same 60 MB once, 8 or 20 times. Its client reads the answer."""
    times = itertools.cycle((8, 1, 20))

    def connect():
        connection = victim.reader()
        connection.request(1, victim.grpc(TXN), message(field(2, field(1, ALL_LARGE)) * next(times)))
        connection.wait_for_ends(1)
        return connection
    rounds(0, connect)


def heads_of_waits(victim):
    """A HEAD of 80,000 old events, behind answers that fill the socket and are read late."""
    gets = itertools.cycle(range(26, 31))

    def connect():
        plain = victim.socket()
        plain.sendall(victim.http1("GET", "/v2/keys/medium") * next(gets) + victim.http1("HEAD", OLD_EVENTS, "Connection: close"))
        time.sleep(1.5)
        while plain.recv(MIB):
            pass
        return plain
    rounds(0, connect)


def slow_histories(victim):
    """Streams of /v2 from the first revision, which are not read."""
    def connect():
        plain = victim.socket(receive=2048)
        plain.sendall(victim.http1("GET", OLD_EVENTS.replace("/old", "/")))
        time.sleep(0.1)
        return plain
    rounds(50, connect)


def crowded_leases(victim):
    """The list of 50,000 leases, and puts on a lease with 40,000 keys. With users, each needs the rights to all their keys."""
    puts = b"".join(field(2, field(2, field(1, b"/leased/%d" % number) + b"\x18" + varint(CROWDED_LEASE))) for number in range(125))

    def connect():
        connection = victim.reader()
        connection.request(1, victim.grpc("/etcdserverpb.Lease/LeaseLeases"), message(b""))
        connection.request(3, victim.grpc(TXN), message(puts))
        connection.wait_for_ends(2)
        return connection
    rounds(0, connect)


def endless_lines(victim):
    """HTTP/1.1 bodies with endless chunk headers or trailers; requests with empty header fields."""
    chunked = victim.http1("POST", "/v3/kv/range", "Transfer-Encoding: chunked")

    def connect():
        for begin, more in (chunked + b"5;", b"a"), (chunked + b"0\r\n", b"a"), (b"GET / HTTP/1.1\r\nHost: x\r\n", b"a:\r\n"):
            with victim.socket() as plain, contextlib.suppress(OSError):
                plain.sendall(begin)
                for _ in range(16):
                    plain.sendall(more * (65536 // len(more)))
        return victim.socket()
    rounds(20, connect)


def tiny_chunks(victim):
    """A body of 1.5 million chunks."""
    request = victim.http1("POST", "/v3/kv/range", "Transfer-Encoding: chunked") + b"1\r\n \r\n" * 1_500_000 + b"0\r\n\r\n"

    def connect():
        plain = victim.socket()
        plain.settimeout(60)
        plain.sendall(request)
        plain.recv(1)
        return plain
    rounds(0, connect)


def unfinished_bodies(victim):
    """Requests of 1 MB without their last byte."""
    def connect():
        connection = victim.http2()
        connection.request(1, victim.grpc(PUT), message(b"x" * MIB)[:60000], end=False)
        plain = victim.socket()
        plain.sendall(victim.http1("POST", "/v3/kv/put", f"Content-Length: {MIB}") + b" " * (MIB - 1))
        connection.close()
        return plain
    rounds(200, connect)


def many_watches(victim):
    """Watches of different ranges that all contain the large keys, and health watches."""
    watches = b"".join(message(field(1, field(1, b"/large/") + field(2, b"/large0%04d" % number))) for number in range(500))

    def connect():
        connection, block = victim.http2(), victim.grpc(HEALTH)
        connection.request(1, victim.grpc(WATCH), watches, end=False)
        for stream in range(3, 1000, 2):
            connection.request(stream, block, message(b""))
        return connection
    rounds(10, connect)


def idle_connections(victim):
    """Half of them have made a request."""
    asks = itertools.cycle((b"", victim.http1("GET", "/version")))

    def connect():
        plain = victim.socket()
        plain.sendall(next(asks))
        return plain
    rounds(1000, connect)


def false_logins(victim):
    """Made-up names, and guesses at root's password."""
    def connect():
        connection = victim.http2()
        for stream in range(1, 200, 2):
            name = b"root" if stream % 10 == 1 else os.urandom(8).hex().encode()
            connection.request(stream, victim.grpc("/etcdserverpb.Auth/Authenticate"), message(field(1, name) + field(2, b"guess")))
        time.sleep(0.25)
        return connection
    rounds(8, connect)


def replayed_hellos(victim):
    """One recorded ClientHello, again and again."""
    recorded = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), recorded, server_hostname="x").do_handshake()
    hello = recorded.read()

    def connect():
        plain = victim.socket(victim.tls_port)
        plain.sendall(hello)
        return plain
    rounds(100, connect)


FLOODS = (large_heads, inflated_messages, resets, untaken_answers, endless_lines, unfinished_bodies, many_watches, idle_connections)
ATTACKS = (*FLOODS, commas, unended_requests, closed_windows, repeated_ranges, heads_of_waits, slow_histories, crowded_leases,
           tiny_chunks, false_logins, replayed_hellos)
