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
from concurrent.futures import ThreadPoolExecutor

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
ROOT = {"name": "root", "password": "secret"}
NAME = {"name": b64("n"), "lease": 7}
LEADER = {"leader": {**NAME, "key": b64("n/7"), "rev": 1}}
NEED_A_QUORUM = [
    *(call for call in CALLS if call[1] is not None),
    ("/v3/auth/authenticate", ROOT),
    ("/v3/auth/status", {}),
    ("/v3/auth/user/add", ROOT),
    ("/v3/auth/user/get", {"name": "root"}),
    ("/v3/auth/role/list", {}),
    ("/v3/cluster/member/list", {"linearizable": True}),
    ("/v3/cluster/member/remove", {"ID": 1}),
    ("/v3/election/campaign", NAME),
    ("/v3/election/leader", {"name": b64("n")}),
    ("/v3/election/observe", {"name": b64("n")}),
    ("/v3/election/proclaim", LEADER),
    ("/v3/election/resign", LEADER),
    ("/v3/kv/changes", KEY),
    ("/v3/kv/compaction", {"revision": 1}),
    ("/v3/kv/deleterange", KEY),
    ("/v3/kv/rangestream", KEY),
    ("/v3/kv/txn", {"success": [{"request_range": KEY}]}),
    ("/v3/lease/grant", {"TTL": 60}),
    ("/v3/lease/revoke", {"ID": 7}),
    ("/v3/lease/timetolive", {"ID": 7, "keys": True}),
    ("/v3/lock/lock", NAME),
    ("/v3/lock/lock", {"name": b64("n")}),
    ("/v3/lock/unlock", {"key": b64("n/7")}),
    ("/v3/maintenance/alarm", {}),
    ("/v3/maintenance/downgrade", {"action": "CANCEL"}),
    ("/v3/maintenance/snapshot", {}),
]


@contextlib.contextmanager
def answer_to(member, path, body, token=None):
    """Makes a call that asks for a leader."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=60)) as connection:
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                           {"Grpc-Metadata-Hasleader": "true", **({"Authorization": token} if token else {})})
        with connection.getresponse() as answer:
            yield answer


def failure(member, path, body, token=None):
    """Returns None if the first answer to the call is good."""
    with answer_to(member, path, body, token) as answer:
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


class CutOff(unittest.TestCase):
    """Go's client goes on to another member after `no leader`. It must not wait for the request timeout first."""

    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-cut-off-"))
        self.member, self.other = cluster(KVD, directory, 2, flags=["--bcrypt-cost=4"])
        for member in (self.member, self.other):
            self.addCleanup(member.end)
            member.start()
        until(self.member.serves)

    def assert_no_call_waits(self, *tokens):
        self.other.end()
        until(lambda: "no leader" in (failure(self.member, "/v3/kv/range", KEY, tokens[0]) or ""), what="the loss of the leader")
        calls = [(path, body, token) for path, body in NEED_A_QUORUM for token in tokens]
        with ThreadPoolExecutor(len(calls)) as threads:
            answers = threads.map(lambda call: failure(self.member, *call) or f"{call[0]} works", calls)
        self.assertEqual([answer for answer in answers if "etcdserver: no leader" not in answer], [])

    def test_no_call_waits(self):
        self.assert_no_call_waits(None)

    def test_nor_with_a_token_that_another_member_may_have_issued(self):
        self.member.call("/v3/auth/user/add", ROOT, timeout=60)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)
        token = succeeds(lambda: self.member.call("/v3/auth/authenticate", ROOT))["token"]
        self.assert_no_call_waits(token, "abcdefghijklmnop.1000000")


if __name__ == "__main__":
    unittest.main()
