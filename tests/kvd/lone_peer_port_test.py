#!/usr/bin/env python3
"""A lone member with users has an open peer port on localhost, as with default flags. A local process must gain nothing there.

usage: lone_peer_port_test.py KVD
"""
import contextlib
import ctypes
import itertools
import signal
import socket
import struct
import tempfile
import unittest

from http2 import field, varint
from kvd_process import cluster, succeeds, until
from one_member import BUDGET_MIB, KVD, OneMember

MESSAGE, PING, PAYLOAD, INCARNATIONS = 1, 2, 4, 5
REMOVED_SENDER = 5
XXH3 = ctypes.CFUNCTYPE(ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64)(
    ("XXH3_64bits_withSeed", ctypes.CDLL("libxxhash.so.0")))


def checksum(data, seed):
    return XXH3(data, len(data), seed)


class Outsider(contextlib.AbstractContextManager):
    """Speaks as a member that no list has (docs/formats.md, "Between peers"). Any answer to its hello has the true ids."""

    def __init__(self, port, cluster_id=1, member_id=1, own_id=0x1234):
        self.frames = itertools.count()
        hello = b"KVDRAFT\0" + struct.pack("<4H4Q2I", 1, 6, 0, 0, cluster_id, own_id, member_id, 77, 0, 0)
        with contextlib.ExitStack() as stack:
            self.socket = stack.enter_context(socket.create_connection(("127.0.0.1", port), 120))
            self.socket.sendall(hello + struct.pack("<Q", checksum(b"", checksum(hello, 1))))
            self.refusal, *self.ids = struct.unpack("<10xH4xQQ8x", self.socket.recv(40, socket.MSG_WAITALL))
            stack.pop_all()

    def __exit__(self, *_):
        self.socket.close()

    def send(self, kind, body):
        word = len(body) | kind << 32
        self.socket.sendall(struct.pack("<QQ", word, checksum(body, word + (next(self.frames) << 40))) + body)

    def is_read(self, kind, body):
        """Waits until the member has read it, or has closed the connection."""
        with contextlib.suppress(ConnectionError):
            self.send(kind, body)
            self.send(PING, bytes(8))
            return bool(self.socket.recv(24, socket.MSG_WAITALL))


class LonePeerPort(OneMember):
    def setUp(self):
        super().setUp()
        self.member.call("/v3/auth/user/add", {"name": "root", "password": "p"}, timeout=60)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)
        with Outsider(self.member.peer) as first:
            self.ids = first.ids

    def log_in(self):
        self.assertTrue(self.member.running(), self.member.log())
        return self.member.call("/v3/auth/authenticate", {"name": "root", "password": "p"}, timeout=60)["token"]

    def test_frames_take_little_memory(self):
        forward = b"\x09" + struct.pack("<QQ", 100, self.ids[1]) + varint(1) + b"\1" + varint(63 << 20) + bytes(63 << 20)
        empty_parts = field(3, field(20, b"\x12\0" * 2_000_000))
        for own_id, (kind, body) in enumerate([(MESSAGE, forward), (PAYLOAD, empty_parts)], 100):
            with Outsider(self.member.peer, *self.ids, own_id) as outsider:
                self.assertEqual(outsider.refusal, 0)
                self.assertTrue(outsider.is_read(PAYLOAD, b"not decoded"))
                self.assertFalse(outsider.is_read(kind, body))
        self.log_in()
        self.assertLess(self.peak_mib(), BUDGET_MIB // 2)

    def crash_and_greet(self, *ids):
        """Returns the refusal of a hello that comes as soon as the port is open again."""
        self.member.end()
        self.member.start()
        refusal = None
        while self.member.running() and refusal is None:
            with contextlib.suppress(ConnectionError, struct.error), Outsider(self.member.peer, *ids) as outsider:
                refusal = outsider.refusal
        until(lambda: not self.member.running() or self.member.serves())
        return refusal

    def test_hellos_do_not_stop_it_while_it_replays_its_users(self):
        for _ in range(5):
            self.crash_and_greet(1, self.ids[1])
            self.log_in()

    def test_a_removed_member_is_not_heard_while_its_removal_is_replayed(self):
        learner = {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}
        learner_id = self.member.call("/v3/cluster/member/add", learner, 60, self.log_in())["member"]["ID"]
        self.member.end(signal.SIGTERM)  # so that the state on the disk lists it
        until(self.member.start().serves)
        self.member.call("/v3/cluster/member/remove", {"ID": learner_id}, 60, self.log_in())
        for _ in range(5):
            self.assertEqual(self.crash_and_greet(*self.ids, int(learner_id)), REMOVED_SENDER)


class LastOfTheFirstMembers(unittest.TestCase):
    def test_a_false_incarnation_does_not_stop_it_while_it_replays_the_removal(self):
        last, removed = cluster(KVD, self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-last-")), 2)
        for member in last, removed:
            self.addCleanup(member.start().end)
        until(removed.serves)
        removed_id = removed.call("/v3/maintenance/status", {}, 60)["header"]["member_id"]
        succeeds(lambda: last.call("/v3/cluster/member/remove", {"ID": removed_id}, 60))
        removed.end()
        with Outsider(last.peer) as first:
            ids = first.ids
        for _ in range(5):
            last.end()
            last.start()
            was_read = False
            while last.running() and not was_read:
                with contextlib.suppress(ConnectionError, struct.error), Outsider(last.peer, *ids) as outsider:
                    was_read = outsider.is_read(INCARNATIONS, b"\1" + struct.pack("<QQ", ids[1], 2))
            until(lambda: not last.running() or last.serves())
            self.assertTrue(last.running(), last.log())


if __name__ == "__main__":
    unittest.main()
