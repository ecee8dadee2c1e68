#!/usr/bin/env python3
"""Members that get new peer URLs while another one is down.

usage: moved_member_test.py KVD KVCTL
"""
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from certificates import Authority
from kvd_process import Member, Refused, Unreachable, cluster, free_port, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
KVCTL = os.path.abspath(sys.argv.pop(1))


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-moved-"))
        self.members = cluster(KVD, self.directory, 3)

    def start_all(self):
        for member in self.members:
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in self.members), 60, "three members")

    def id_of(self, member):
        return succeeds(lambda: member.call("/v3/maintenance/status", {}))["header"]["member_id"]

    def update(self, member, url):
        """Leaves the member stopped."""
        succeeds(lambda: member.call("/v3/cluster/member/update", {"ID": self.id_of(member), "peerURLs": [url]}))
        member.end(signal.SIGTERM)


class MovedMember(Case):
    def setUp(self):
        super().setUp()
        self.start_all()

    def move(self, member):
        member.peer = free_port()
        self.update(member, f"http://127.0.0.1:{member.peer}")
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

    def test_a_copy_from_between_two_moves_gets_no_vote(self):
        absent, other, moved = self.members
        absent.end(signal.SIGTERM)
        self.move(moved)
        moved.end(signal.SIGTERM)
        copy = Member(KVD, moved.name, self.directory + "/copy", self.directory + "/copy.log", peer=moved.peer)
        shutil.copytree(moved.data_dir, copy.data_dir)
        until(moved.start().serves, 60, "the moved member")
        self.move(moved)
        for member in other, moved:
            member.end()
        self.addCleanup(copy.start().end)
        absent.start()
        until(lambda: "waiting for a majority" in copy.log() or copy.serves(), 60, "the copy has tried for a while")
        self.assertRaises((Refused, Unreachable), absent.put, "k", "v", timeout=3)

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

    def test_doctor_names_a_member_that_hears_a_leader_which_it_cannot_reach(self):
        leader_id = succeeds(lambda: self.members[0].call("/v3/maintenance/status", {}).get("leader"))
        follower = next(member for member in self.members if self.id_of(member) != leader_id)
        # Whoever leads keeps its streams, but a member that starts again dials where nobody listens.
        for member in self.members:
            if member is not follower:
                update = {"ID": self.id_of(member), "peerURLs": [f"http://127.0.0.1:{free_port()}"]}
                succeeds(lambda: follower.call("/v3/cluster/member/update", update))
        follower.end(signal.SIGTERM)
        follower.start()
        doctor = [KVCTL, f"--endpoints=127.0.0.1:{follower.client}", "--command-timeout=2s", "doctor"]
        until(lambda: f"{follower.name} knows a leader, but does not answer reads" in
              subprocess.run(doctor, capture_output=True, text=True, timeout=60).stdout, 90, "doctor's finding")


class MovedWithTls(Case):
    def listen_at(self, member, host):
        certificate, key = self.authority.issue(f"{member.name}-{host}", member.name, hosts=[host])
        member.flags = [self.initial_cluster, f"--listen-peer-urls=https://{host}:{member.peer}", "--peer-client-cert-auth",
                        f"--peer-cert-file={certificate}", f"--peer-key-file={key}", f"--peer-trusted-ca-file={self.authority.ca}"]

    def test_another_member_vouches_for_the_new_certificate_of_the_leader(self):
        self.authority = Authority(self.directory, "ca")
        self.initial_cluster = self.members[0].flags[0].replace("http:", "https:")
        for member in self.members:
            self.listen_at(member, "127.0.0.1")
        self.start_all()
        absent, moved, other = self.members
        absent.end(signal.SIGTERM)
        self.update(moved, f"https://127.0.0.2:{moved.peer}")
        self.listen_at(moved, "127.0.0.2")
        until(moved.start().serves, 60, "the moved member")
        moved_id = self.id_of(moved)

        def leads():
            if moved.call("/v3/maintenance/status", {}).get("leader") == moved_id:
                return True
            other.call("/v3/maintenance/transfer-leadership", {"targetID": moved_id})
        succeeds(leads)
        succeeds(lambda: moved.put("k", "v"))
        until(absent.start().serves, 60, "the member that was down")
        self.assertEqual(absent.get("k"), "v")


if __name__ == "__main__":
    unittest.main()
