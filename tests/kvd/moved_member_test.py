#!/usr/bin/env python3
"""Members that get new peer URLs while another one is down.

usage: moved_member_test.py KVD
"""
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import unittest

from kvd_process import Member, Refused, Unreachable, cluster, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))


def succeeds(call):
    def attempt():
        with contextlib.suppress(Refused, Unreachable):
            return call()
    return until(attempt, 60, "a call")


class MovedMember(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-moved-"))
        self.members = cluster(KVD, self.directory, 3)
        for member in self.members:
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in self.members), 60, "three members")

    def status(self, member):
        return succeeds(lambda: member.call("/v3/maintenance/status", {}))

    def move(self, member):
        port, own_id = free_port(), self.status(member)["header"]["member_id"]
        succeeds(lambda: member.call("/v3/cluster/member/update", {"ID": own_id, "peerURLs": [f"http://127.0.0.1:{port}"]}))
        member.end(signal.SIGTERM)
        member.peer = port
        until(member.start().serves, 60, "the moved member")

    def leave_one_behind(self):
        absent, *others = self.members
        absent.end(signal.SIGTERM)
        for member in others:
            self.move(member)
        succeeds(lambda: others[0].put("k", "v"))
        return absent, others

    def test_it_follows_a_leader_at_a_url_that_it_does_not_know(self):
        absent, _ = self.leave_one_behind()
        until(absent.start().serves, 60, "the member that was down")
        self.assertEqual(absent.get("k"), "v")

    def test_it_votes_for_a_candidate_there(self):
        absent, others = self.leave_one_behind()
        for member in others:
            member.end()
        others[0].start()
        until(absent.start().serves, 60, "a majority")
        self.assertEqual(absent.get("k"), "v")

    def test_a_copy_at_another_url_takes_no_part(self):
        first, second, original = self.members
        original.end()
        copy = Member(KVD, original.name, self.directory + "/copy", self.directory + "/copy.log")
        shutil.copytree(original.data_dir, copy.data_dir)
        self.addCleanup(copy.start().end)
        for member in first, second:
            member.end()
        first.start()
        until(lambda: "waiting for a majority" in copy.log(), 60, "the copy has tried for a while")
        for _ in range(2):
            self.assertRaises((Refused, Unreachable), first.put, "k", "v", timeout=3)


if __name__ == "__main__":
    unittest.main()
