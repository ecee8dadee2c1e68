#!/usr/bin/env python3
"""What clients notice when a leader changes or a member leaves. They ask for a leader, as those of Kubernetes do.

usage: hand_over_test.py KVD [unittest's arguments]
"""
import contextlib
import http.client
import json
import os
import signal
import sys
import tempfile
import threading
import unittest

from kvd_process import b64, cluster, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
KEY = {"key": b64("k")}
WATCH = ("/v3/watch", {"create_request": {"key": b64("quiet")}})
CALLS = [
    ("/v3/kv/put", KEY),
    ("/v3/kv/range", KEY),
    WATCH,
    ("/v3/lease/keepalive", {"ID": 7}),
    ("/v3/lease/timetolive", {"ID": 7}),
    ("/v3/lease/leases", {}),
    ("/health", None),
    ("/readyz", None),
]


@contextlib.contextmanager
def answer_to(member, path, body):
    """Makes a call that asks for a leader."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=60)) as connection:
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                           {"Grpc-Metadata-Hasleader": "true"})
        with connection.getresponse() as answer:
            yield answer


def failure(member, path, body):
    """Returns None if the first answer to the call is good."""
    with answer_to(member, path, body) as answer:
        line = answer.readline()
        return None if answer.status == 200 and b'"error"' not in line else f"{path}: {answer.status} {line}"


def status(member):
    return succeeds(lambda: member.call("/v3/maintenance/status", {}))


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
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-hand-over-"))
        # A busy machine must not cause an election.
        self.members = cluster(KVD, directory, 3, flags=["--election-timeout=5000"])
        for member in self.members:
            self.addCleanup(member.end)
            member.start()
        for member in self.members:
            until(member.serves, what=f"{member.name} to serve")
        self.by_id = {status(member)["header"]["member_id"]: member for member in self.members}

    def leader_id(self):
        return until(lambda: status(self.members[0]).get("leader"), what="a leader")

    def test_no_call_fails(self):
        self.members[0].call("/v3/lease/grant", {"ID": 7, "TTL": 3600})
        ids = list(self.by_id)
        callers = [Caller(self.members, path, body) for path, body in CALLS]
        for caller in callers:
            caller.start()
        for _ in range(30):
            before = [caller.calls for caller in callers]
            until(lambda: all(caller.calls >= calls + 3 for caller, calls in zip(callers, before)), what="calls")
            leader = self.leader_id()
            self.by_id[leader].call("/v3/maintenance/transfer-leadership", {"targetID": ids[ids.index(leader) - 1]}, timeout=60)
        for caller in callers:
            caller.ended = True
        for caller in callers:
            caller.join()
        self.assertEqual(sorted({failed for caller in callers for failed in caller.failures}), [])

    def test_the_clients_of_a_crashed_leader_are_taken_until_an_election_fails(self):
        leader = self.by_id[self.leader_id()]
        left, other = (member for member in self.members if member is not leader)
        other.end()
        leader.end()
        until(lambda: "leader" not in status(left), what="the loss of the leader")
        self.assertIsNone(failure(left, *WATCH))
        self.assertRegex(failure(left, "/health", None), "(?i)no leader")  # it does not wait until it times out
        self.assertIn("no leader", failure(left, *WATCH))

    def test_a_leader_hands_over_to_no_member_that_has_just_stopped(self):
        leader = self.by_id[self.leader_id()]
        # The first of equal followers is preferred.
        gone, left = sorted((id for id in self.by_id if self.by_id[id] is not leader), key=int)
        until(lambda: len({status(member)["raftAppliedIndex"] for member in self.members}) == 1, what="equal logs")
        self.by_id[gone].end(signal.SIGTERM)
        until(lambda: "lost the connection to a peer" in leader.log())
        leader.end(signal.SIGTERM)
        self.assertIn(f"transferring leadership to={int(left):x}", leader.log())

    def test_a_removed_member_sends_its_clients_away(self):
        leader = self.leader_id()
        removed = next(id for id in self.by_id if id != leader)
        member = self.by_id[removed]
        with answer_to(member, *WATCH) as watch:
            self.assertIn(b"created", watch.readline())
            succeeds(lambda: self.by_id[leader].call("/v3/cluster/member/remove", {"ID": removed}, timeout=60))
            self.assertIn(b"server stopped", watch.readline())
        self.assertEqual(member.process.wait(timeout=60), 3)


if __name__ == "__main__":
    unittest.main()
