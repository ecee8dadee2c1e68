#!/usr/bin/env python3
"""Keys that a client has chosen so that the member's tables and trees become slow.

usage: chosen_keys_test.py KVD
"""
import base64
import contextlib
import struct
import unittest

from http2 import DATA, GRPC, WINDOW_UPDATE, Connection, field, frame, head, message
from kvd_process import until
from one_member import OneMember

WATCH = head("/etcdserverpb.Watch/Watch", **GRPC)
WORD = 2**64


def murmur_collision(number):
    """All have the same std::hash in libstdc++: the last word takes the state back to 0."""
    factor = 0xC6A4A7935BD1E995
    inverse = pow(factor, -1, WORD)
    state = 0xC70F6907 ^ (16 * factor % WORD)
    word = number * factor % WORD
    state = (state ^ (word ^ word >> 47) * factor % WORD) * factor % WORD
    word = state * inverse % WORD
    return struct.pack("<QQ", number, (word ^ word >> 47) * inverse % WORD)


def abseil_collision(number):
    """All have the same hash in Abseil 20220623, under every seed: the first word multiplies the state by 0."""
    return struct.pack("<QQ", 0x13198A2E03707344, number) + b"x"


class ChosenKeys(OneMember):
    def flags(self, directory):
        return ["--max-txn-ops=512", "--memory-budget=512MiB"]

    def put_all(self, keys):
        """In one transaction."""
        ops = [{"request_put": {"key": base64.b64encode(key).decode()}} for key in keys]
        for _ in range(2):
            ops = [{"request_txn": {"success": ops[at:at + 40]}} for at in range(0, len(ops), 40)]
        self.member.call("/v3/kv/txn", {"success": ops}, timeout=120)

    def watch(self, requests):
        """Returns their connection."""
        wanted = self.watchers() + len(requests)
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=2**30)))
        connection.socket.settimeout(120)
        connection.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
        connection.request(1, WATCH, end=False)
        # In steps that stay within the stream's window.
        for first in range(0, len(requests), 5000):
            data = b"".join(message(field(1, request)) for request in requests[first:first + 5000])
            connection.send(b"".join(frame(DATA, 0, 1, data[at:at + 16000]) for at in range(0, len(data), 16000)))
            rest = max(len(requests) - first - 5000, 0)
            until(lambda: self.watchers() == wanted - rest, 120, "the watches")
        return connection

    def watchers(self):
        return self.metric("\netcd_debugging_mvcc_watcher_total")

    def test_equal_hashes_do_not_slow_down_a_transaction(self):
        self.put_all(map(murmur_collision, range(30_000)))
        self.assertLess(self.cpu_seconds(), 4)

    def test_nor_the_watches(self):
        self.watch([field(1, abseil_collision(number)) for number in range(30_000)])
        self.assertLess(self.cpu_seconds("kvd-watch"), 3)

    def test_long_ends_of_ranges_do_not_slow_down_other_watches(self):
        for number in range(0, 20_000, 1000):
            self.watch([field(1, b"%05d" % number) + field(2, b"z" * 900_000)])
        before = self.cpu_seconds("kvd-watch")
        self.watch([field(1, b"%05da" % number) + field(2, b"%05db" % number) for number in range(20_000)]).close()
        until(lambda: self.watchers() == 20, 120, "they have ended")
        self.assertLess(self.cpu_seconds("kvd-watch") - before, 3)


if __name__ == "__main__":
    unittest.main()
