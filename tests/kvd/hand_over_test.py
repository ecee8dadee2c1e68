#!/usr/bin/env python3
"""Clients notice no hand-over of leadership, also if they ask for a leader, as those of Kubernetes do.

usage: hand_over_test.py KVD [unittest's arguments]
"""
import contextlib
import http.client
import json
import os
import shutil
import sys
import tempfile
import threading
import unittest

from kvd_process import b64, cluster, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
KEY = {"key": b64("k")}
CALLS = [
    ("/v3/kv/put", KEY),
    ("/v3/kv/range", KEY),
    ("/v3/watch", {"create_request": {"key": b64("quiet")}}),
    ("/v3/lease/keepalive", {"ID": 7}),
    ("/v3/lease/timetolive", {"ID": 7}),
    ("/v3/lease/leases", {}),
    ("/health", None),
    ("/readyz", None),
]


def failure(member, path, body):
    """Makes a call that asks for a leader. Returns None if its first answer is good."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=60)) as connection:
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                           {"Grpc-Metadata-Hasleader": "true"})
        with connection.getresponse() as answer:
            line = answer.readline()
            return None if answer.status == 200 and b'"error"' not in line else f"{path}: {answer.status} {line}"


class Caller(threading.Thread):
    """Repeats one call at all members in turn."""

    def __init__(self, members, path, body):
        super().__init__(daemon=True)
        self.members, self.path, self.body = members, path, body
        self.calls, self.failures, self.ended = 0, [], False

    def run(self):
        while not self.ended:
            try:
                if failed := failure(self.members[self.calls % len(self.members)], self.path, self.body):
                    self.failures.append(failed)
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"{self.path}: {error!r}")
            self.calls += 1


class HandOver(unittest.TestCase):
    def test_no_call_fails(self):
        directory = tempfile.mkdtemp(prefix="kvd-hand-over-")
        self.addCleanup(shutil.rmtree, directory)
        # A busy machine must not cause an election.
        members = cluster(KVD, directory, 3, flags=["--election-timeout=5000"])
        for member in members:
            self.addCleanup(member.end)
            member.start()
        for member in members:
            until(member.serves, what=f"{member.name} to serve")
        members[0].call("/v3/lease/grant", {"ID": 7, "TTL": 3600})

        def status(member):
            return succeeds(lambda: member.call("/v3/maintenance/status", {}))

        by_id = {status(member)["header"]["member_id"]: member for member in members}
        ids = list(by_id)
        callers = [Caller(members, path, body) for path, body in CALLS]
        for caller in callers:
            caller.start()
        for _ in range(30):
            before = [caller.calls for caller in callers]
            until(lambda: all(caller.calls >= calls + 3 for caller, calls in zip(callers, before)), what="calls")
            leader = until(lambda: status(members[0]).get("leader"), what="a leader")
            by_id[leader].call("/v3/maintenance/transfer-leadership", {"targetID": ids[ids.index(leader) - 1]}, timeout=60)
        for caller in callers:
            caller.ended = True
        for caller in callers:
            caller.join()
        self.assertEqual(sorted({failed for caller in callers for failed in caller.failures}), [])


if __name__ == "__main__":
    unittest.main()
