#!/usr/bin/env python3
"""A member has all its leases, and writes, copies, merges, hashes and backs up the largest values at once. It keeps its budget.

usage: busy_storage_test.py KVD

KVD_TEST_LONG=1 goes on for ten times as long.
"""
import concurrent.futures
import contextlib
import itertools
import os
import struct
import time
import unittest

from http2 import DATA, END_STREAM, GRPC, HEADERS, RST_STREAM, WINDOW_UPDATE, Connection, field, frame, head, many_calls, message, varint
from kvd_process import until
from one_member import OneMember

ROUNDS = 20 if os.environ.get("KVD_TEST_LONG") else 2
VALUE = os.urandom(1_500_000)
KEYS = [b"/%d" % number for number in range(20)]
IGNORE_VALUE = b"\x28\1"


def transaction(operations):
    return b"".join(field(2, operation) for operation in operations)


def small_puts(prefix, depth):
    """An operation with 31 to the power of `depth` puts."""
    if depth == 0:
        return field(2, field(1, prefix))
    return field(4, transaction(small_puts(b"%s/%d" % (prefix, number), depth - 1) for number in range(31)))


# The method, how many clients call it, and the requests that they send in turn.
LOAD = [
    ("KV/Put", 6, [field(1, key) + field(2, VALUE) for key in KEYS]),
    ("KV/Range", 4, [field(1, key) for key in KEYS]),
    ("KV/Txn", 2, [transaction([small_puts(b"small", 3)])]),
    ("KV/Txn", 1, [transaction(field(2, field(1, key) + IGNORE_VALUE) for key in KEYS)]),
    ("Lease/LeaseLeases", 2, [b""]),
    ("Maintenance/Snapshot", 2, [b""]),
    ("Maintenance/Defragment", 1, [b""]),
    ("Maintenance/HashKV", 1, [b""]),
]


class BusyStorage(OneMember):
    def answered(self, method, request, times=1, source=None):
        """Whether any of the calls got an answer. Near the budget, they may be refused or closed."""
        path, has_answer = "/etcdserverpb." + method, False
        with contextlib.suppress(ConnectionError, struct.error), contextlib.ExitStack() as stack:
            client = stack.enter_context(contextlib.closing(Connection(self.member.client, window=2**30, source=source)))
            client.socket.settimeout(300)
            client.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 2**30)))
            if times == 1:
                client.request(1, head(path, **GRPC), message(request))
            else:
                client.send(many_calls(path, message(request), times))
            frames = stack.enter_context(client.socket.makefile("rb"))
            while times > 0:
                size, kind, flags = struct.unpack(">3sBB4x", frames.read(9))
                frames.read(int.from_bytes(size, "big"))
                has_answer |= kind == DATA
                times -= kind == RST_STREAM or kind == HEADERS and flags & END_STREAM
        return has_answer

    def test_all_of_it_at_once_keeps_the_budget(self):
        while self.answered("Lease/LeaseGrant", b"\x08" + varint(3600), times=1000):
            pass
        self.assertGreater(self.metric("\nkvd_leases"), 50_000)
        for key in KEYS:
            self.assertTrue(self.answered("KV/Put", field(1, key) + field(2, VALUE)))
        answers = [0] * len(LOAD)
        deadline = time.monotonic() + 30 * ROUNDS

        def keep_calling(host, kind):
            method, _, requests = LOAD[kind]
            for request in itertools.cycle(requests):
                if min(answers) >= ROUNDS or time.monotonic() > deadline:
                    return
                if self.answered(method, request, source=f"127.1.{host}.1"):
                    answers[kind] += 1
                else:
                    time.sleep(0.05)

        kinds = [kind for kind, (_, clients, _) in enumerate(LOAD) for _ in range(clients)]
        with concurrent.futures.ThreadPoolExecutor(len(kinds)) as threads:
            list(threads.map(keep_calling, itertools.count(), kinds))
        print(answers)
        # On a busy machine, the load can keep one kind waiting until its end.
        for (method, _, requests), count in zip(LOAD, answers):
            until(lambda: count > 0 or self.answered(method, requests[0]), seconds=300, what=method)
        self.expect_little_memory()


if __name__ == "__main__":
    unittest.main()
