#!/usr/bin/env python3
"""Two clusters with the same ids: second_history_test.py KVD KVCTL [unittest's arguments]

Members that begin again on empty or older disks, while the others are down, can't know that. When the two sides meet,
neither may take the other's log for its own.
"""
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest

from kvd_process import Member, Refused, Unreachable, cluster, free_port, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))
IGNORING = "ignoring a peer that has another history"


def succeeds(call):
    try:
        call()
        return True
    except (Refused, Unreachable):
        return False


class SecondHistory(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-history-"))

    def start(self, *members):
        for member in members:
            self.addCleanup(member.start().end)

    def stop(self, *members):
        for member in members:
            member.end(signal.SIGTERM)

    def member(self, name):
        return Member(KVD, name, os.path.join(self.directory, name), os.path.join(self.directory, name + ".log"))

    def put(self, member, key, value):
        until(lambda: succeeds(lambda: member.put(key, value)), what="a write")

    def wait_for_names(self, *members):
        for member in members:
            until(member.serves, what="a leader")
            until(lambda: all("clientURLs" in m for m in member.call("/v3/cluster/member/list", {})["members"]))

    def add(self, via, new, learner=False):
        url = f"http://127.0.0.1:{new.peer}"

        def is_listed():
            succeeds(lambda: via.call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": learner}))
            return any(url in m["peerURLs"] for m in via.call("/v3/cluster/member/list", {})["members"])

        until(is_listed, what="the addition")

    def join(self, new, others):
        urls = ",".join(f"{m.name}=http://127.0.0.1:{m.peer}" for m in (*others, new))
        new.flags = [f"--initial-cluster={urls}", "--initial-cluster-state=existing"]
        self.start(new)

    def grow(self, members, name):
        """Adds a voter to the cluster of `members`, and returns all of them."""
        new = self.member(name)
        self.add(members[0], new)
        self.join(new, members)
        self.wait_for_names(*members, new)
        return [*members, new]

    def test_a_member_that_returns_does_not_join_a_majority_that_began_again(self):
        *emptied, kept = members = cluster(KVD, self.directory, 3, flags=["--experimental-initial-corrupt-check=true"])
        self.start(*members)
        self.wait_for_names(*members)
        self.put(kept, "k", "old")
        self.stop(kept, *emptied)
        for member in emptied:
            os.rename(member.data_dir, member.data_dir + ".unmounted")
        self.start(*emptied)
        for _ in range(30):  # a longer log than the old one
            self.put(emptied[0], "other", "new")
        self.start(kept)
        until(lambda: IGNORING in kept.log() or kept.serves() or not kept.running())
        self.assertFalse(kept.serves(), "it has joined, with a key that the others lack")
        self.assertIn(IGNORING, kept.log())
        until(lambda: all(IGNORING in m.log() for m in emptied), what="the other side's error")
        self.put(emptied[1], "other", "newer")
        until(lambda: "another history" in (kept.health() or {}).get("detail", ""), what="the reason at /health")
        doctor = [KVCTL, "doctor", "-w", "json", "--endpoints=" + ",".join(f"127.0.0.1:{m.client}" for m in members)]
        until(lambda: b'"two-histories"' in subprocess.run(doctor, capture_output=True, check=False).stdout, what="the advice")
        self.assertEqual(("old", None), (kept.get("k", serializable=True), kept.get("other", serializable=True)))

        self.stop(*emptied)
        for member in emptied:
            shutil.rmtree(member.data_dir)
            os.rename(member.data_dir + ".unmounted", member.data_dir)
        self.start(*emptied)
        for member in members:
            until(member.serves, what="the old cluster")
            self.assertEqual(("old", None), (member.get("k"), member.get("other")))

    def test_nor_one_that_went_back_to_copies_of_its_disks(self):
        def term(member):
            return int(member.call("/v3/maintenance/status", {})["raftTerm"])

        *copied, kept = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        self.stop(*members[::-1])
        # With one candidate no vote is split, so both histories elect their leader in the next term.
        for member in copied[1], kept:
            member.flags += ["--election-timeout=50000", "--initial-election-tick-advance=false"]
        for member in copied:
            shutil.copytree(member.data_dir, member.data_dir + ".copy")
        self.start(*members)
        self.put(kept, "k", "old")
        old_term = term(kept)
        self.stop(*members[::-1])
        for member in copied:
            shutil.rmtree(member.data_dir)
            os.rename(member.data_dir + ".copy", member.data_dir)
        self.start(*copied)
        for _ in range(30):  # a longer log than the old one
            self.put(copied[0], "other", "new")
        if term(copied[0]) != old_term:
            self.skipTest("a slow machine has needed a second election")
        self.start(kept)
        until(lambda: IGNORING in kept.log() or kept.serves() or not kept.running())
        self.assertFalse(kept.serves(), "it has joined, with a key that the others lack")
        self.assertIn("repeated_term", kept.log())
        self.put(copied[1], "other", "newer")
        self.assertEqual(("old", None), (kept.get("k", serializable=True), kept.get("other", serializable=True)))

    def test_the_check_at_the_start_does_not_wait_for_a_member_that_is_down_or_ignored(self):
        first, second, emptied = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        self.stop(emptied, second)
        shutil.rmtree(emptied.data_dir)
        # With this timeout it asks the missing member so often that a doubled wait would overflow.
        second.flags += ["--experimental-initial-corrupt-check=true", "--election-timeout=5000"]
        emptied.flags.append("--experimental-initial-corrupt-check=true")
        self.start(emptied)
        self.assertEqual(1, emptied.process.wait(timeout=120))
        self.start(second)
        until(second.serves, what="the start")

    def test_a_founder_that_began_again_and_grew_does_not_follow_its_old_cluster(self):
        founder = self.member("founder")
        self.start(founder)
        until(founder.serves)
        _, second, third = self.grow(self.grow([founder], "second"), "third")
        # This one never meets the founder, and knows it only from the others.
        late = self.member("late")
        self.add(second, late, learner=True)
        self.stop(founder)
        self.put(second, "k", "old")
        self.join(late, [founder, second, third])
        until(lambda: succeeds(lambda: late.get("k", serializable=True)) and late.get("k", serializable=True))
        self.stop(late, second, third)

        shutil.rmtree(founder.data_dir)
        self.start(founder)
        until(founder.serves)
        self.grow([founder], "fourth")
        self.put(founder, "k", "new")
        self.start(second, third, late)
        until(second.serves)
        until(lambda: IGNORING in late.log() or not founder.running(), seconds=60, what="an error")
        for _ in range(10):
            self.put(second, "k", "older")
            self.put(founder, "other", "new")
        self.assertIn(IGNORING, founder.log())
        self.assertEqual(("new", "older"), (founder.get("k"), second.get("k")))

    def copy_disk(self, member):
        self.stop(member)
        shutil.copytree(member.data_dir, member.data_dir + ".copy")
        self.start(member)
        self.put(member, "k", "later")

    def go_back(self, member):
        shutil.rmtree(member.data_dir)
        os.rename(member.data_dir + ".copy", member.data_dir)

    def expect_older_copy(self, member):
        self.assertEqual(member.process.wait(timeout=60), 1)
        self.assertIn("is an older copy", member.log().splitlines()[-1])

    def founder(self):
        founder = self.member("founder")
        self.start(founder)
        self.put(founder, "k", "old")
        return founder

    def learner_of(self, voter):
        learner = self.member("learner")
        self.add(voter, learner, learner=True)
        self.join(learner, [voter])
        until(lambda: succeeds(lambda: learner.get("k", serializable=True)) and learner.get("k", serializable=True))
        return learner

    def change(self, what, member, at):
        own_id = member.call("/v3/maintenance/status", {})["header"]["member_id"]

        def is_done():
            succeeds(lambda: at.call("/v3/cluster/member/" + what, {"ID": own_id}))
            found = [m for m in at.call("/v3/cluster/member/list", {})["members"] if m["ID"] == own_id]
            return not found if what == "remove" else not found[0].get("isLearner")

        until(is_done, what=what)

    def expect_that_the_founder_stops_once_it_has_grown(self, founder):
        self.copy_disk(founder)
        _, second, _ = self.grow(self.grow([founder], "second"), "third")
        self.stop(founder)
        self.put(second, "k", "new")
        self.go_back(founder)
        for _ in range(2):
            self.start(founder)
            self.expect_older_copy(founder)

    def test_a_founder_stops_on_a_copy_from_before_it_added_members(self):
        self.expect_that_the_founder_stops_once_it_has_grown(self.founder())

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd")
    def test_so_does_one_whose_first_start_on_etcds_data_was_refused(self):
        founder = self.member("founder")
        peer = f"http://127.0.0.1:{founder.peer}"
        founder.program, founder.flags = "etcd", [f"--advertise-client-urls=http://127.0.0.1:{founder.client}",
                                                  f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=founder={peer}"]
        self.start(founder)
        self.put(founder, "k", "old")
        self.stop(founder)
        founder.program, founder.flags = KVD, ["--auth-token=jwt,sign-method=RS256,priv-key=missing"]
        self.assertNotEqual(founder.start().process.wait(timeout=60), 0)
        founder.flags = []
        self.start(founder)
        self.wait_for_names(founder)
        self.expect_that_the_founder_stops_once_it_has_grown(founder)

    def test_so_it_does_if_it_had_removed_one_before(self):
        founder = self.founder()
        self.change("remove", self.learner_of(founder), at=founder)
        self.expect_that_the_founder_stops_once_it_has_grown(founder)

    def test_a_founder_does_not_start_on_a_copy_from_before_a_promotion(self):
        founder = self.founder()
        learner = self.learner_of(founder)
        self.copy_disk(founder)  # a restart beside its learner is not refused
        self.change("promote", learner, at=founder)
        self.put(learner, "k", "new")
        self.stop(founder)
        self.go_back(founder)
        self.start(founder)
        self.expect_older_copy(founder)
        self.assertNotIn("member started", founder.log().rsplit("data directory read", 1)[1])
        self.assertEqual(learner.get("k", serializable=True), "new")
        self.stop(learner)
        self.start(founder)
        self.expect_older_copy(founder)
        founder.flags = ["--force-new-cluster"]  # as the message says
        self.start(founder)
        until(founder.serves)
        self.assertEqual(founder.get("k"), "old")

    def test_it_stops_for_a_later_member_if_that_learner_is_down(self):
        founder = self.founder()
        learner = self.learner_of(founder)
        self.copy_disk(founder)
        self.change("promote", learner, at=founder)
        self.grow([founder, learner], "third")
        self.stop(founder, learner)
        self.go_back(founder)
        self.start(founder)
        self.expect_older_copy(founder)

    def test_a_forced_survivor_goes_on_when_a_member_calls_that_it_never_knew(self):
        first, survivor, third = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        self.put(survivor, "k", "old")
        late = self.member("late")
        self.copy_disk(survivor)
        self.add(first, late, learner=True)
        self.join(late, members)
        until(lambda: succeeds(lambda: late.get("k", serializable=True)) and late.get("k", serializable=True))
        self.stop(survivor, first, third)
        self.go_back(survivor)
        survivor.flags = ["--force-new-cluster"]
        self.start(survivor)
        until(lambda: "not in the member list yet has connected" in survivor.log().rsplit("data directory read", 1)[1])
        # It looks twice a second, and ends a lease of three seconds only after several such looks.
        until(lambda: succeeds(lambda: survivor.call("/v3/lease/grant", {"ID": 7, "TTL": 3})))
        until(lambda: not survivor.running() or "leases" not in survivor.call("/v3/lease/leases", {}))
        self.put(survivor, "k", "new")

    def test_a_lone_voter_stops_when_its_learner_was_forced_to_go_on(self):
        voter = self.founder()
        learner = self.learner_of(voter)
        self.stop(learner, voter)
        learner.flags = ["--force-new-cluster"]
        self.start(learner)
        self.put(learner, "k", "new")
        self.start(voter)
        self.assertEqual(voter.process.wait(timeout=60), 3)

    def force_one_of_three(self):
        survivor, *lost = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        for member in members:
            member.end()
        survivor.flags.append("--force-new-cluster")
        self.start(survivor)
        self.put(survivor, "k", "new")
        return survivor, lost

    def test_a_removed_majority_takes_no_write_once_it_is_told(self):
        survivor, lost = self.force_one_of_three()
        survivor.process.send_signal(signal.SIGSTOP)
        self.start(*lost)
        self.put(lost[0], "k", "before it is told")
        survivor.process.send_signal(signal.SIGCONT)
        until(lambda: "removed" in lost[0].log().rsplit("data directory read", 1)[1] or not lost[0].running(), what="the word")
        self.assertFalse(succeeds(lambda: lost[0].put("k", "too late")))

    def test_a_removed_majority_that_returns_stops_before_it_has_a_leader(self):
        _, lost = self.force_one_of_three()
        self.start(*lost)
        for member in lost:
            self.assertEqual(member.process.wait(timeout=60), 3)
            self.assertNotIn("ready to serve", member.log().rsplit("data directory read", 1)[1])

    def test_at_most_one_goes_on_if_all_are_forced_at_once(self):
        members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        self.stop(*members)
        # Each waits for this host, so that they all ask before any of them has started.
        with socket.create_server(("127.0.0.1", members.pop().peer)):
            for member in members:
                member.flags = ["--force-new-cluster"]
            self.start(*members)
            until(lambda: all(member.serves() or not member.running() for member in members))
        refused = [member for member in members if not member.running()]
        self.assertTrue(refused)
        for member in refused:
            self.assertIn("would remove member", member.log())

    def test_a_member_can_be_forced_at_the_address_of_a_lost_one(self):
        survivor, lost, _ = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        self.stop(*members)
        survivor.peer, survivor.flags = lost.peer, ["--force-new-cluster"]
        self.start(survivor)
        until(lambda: survivor.serves() or not survivor.running())
        self.assertTrue(survivor.running(), survivor.log())

    def test_force_is_refused_while_a_member_runs_at_a_url_that_only_the_log_has(self):
        forced, moved, third = members = cluster(KVD, self.directory, 3)
        self.start(*members)
        self.wait_for_names(*members)
        moved.peer = free_port()
        update = {"ID": moved.call("/v3/maintenance/status", {})["header"]["member_id"], "peerURLs": [f"http://127.0.0.1:{moved.peer}"]}
        until(lambda: succeeds(lambda: forced.call("/v3/cluster/member/update", update)), what="the update")
        self.stop(moved)
        self.start(moved)
        self.wait_for_names(*members)
        for member in forced, third:
            member.end()
        forced.flags = ["--force-new-cluster"]
        self.start(forced)
        self.assertEqual(forced.process.wait(timeout=60), 1)
        self.assertIn("would remove member", forced.log())

    def test_force_is_refused_while_a_member_runs_that_only_the_log_has(self):
        first = self.member("first")
        self.start(first)
        self.put(first, "k", "v")
        _, second, _ = self.grow(self.grow([first], "second"), "third")
        for member in first, second:
            member.end()  # the second one's state on disk is the snapshot that it began with
        second.flags = ["--force-new-cluster"]
        self.start(second)
        self.assertEqual(second.process.wait(timeout=60), 1)
        self.assertIn("would remove member", second.log())


if __name__ == "__main__":
    unittest.main()
