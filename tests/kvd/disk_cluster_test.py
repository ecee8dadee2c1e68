#!/usr/bin/env python3
"""Clusters in which some members have small or hanging disks.

usage: disk_cluster_test.py KVD
Some tests need the path of fault_shim.so in KVD_TEST_SHIM.
"""
import base64
import contextlib
import os
import shutil
import signal
import time
import unittest
from pathlib import Path

from disk_case import KVD, NO_SPACE, DiskCase, value_of
from kvd_process import Member, Refused, Unreachable, cluster, until

SHIM = os.environ.get("KVD_TEST_SHIM")


class Clusters(DiskCase):
    def test_a_snapshot_that_does_not_fit_is_fetched_only_when_it_does(self):
        old = self.run_member(Member(KVD, "old", self.directory + "/old", self.directory + "/old.log"))
        until(old.serves)
        for number in range(80):
            put = {"key": base64.b64encode(b"k%d" % number).decode(), "value": base64.b64encode(os.urandom(1 << 20)).decode()}
            old.call("/v3/kv/put", put, timeout=60)
        disk = self.small_disk(64)
        new = Member(KVD, "new", disk + "/data", self.directory + "/new.log")
        url = f"http://127.0.0.1:{new.peer}"
        old.call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True}, timeout=60)
        new.flags = [f"--initial-cluster=old=http://127.0.0.1:{old.peer},new={url}", "--initial-cluster-state=existing"]
        self.run_member(new)
        until(lambda: "failed to fetch a snapshot" in new.log())
        self.assertGreater(shutil.disk_usage(disk).free, 32 << 20)
        self.assertIn("more bytes in", new.log())
        self.resize(disk, 512)
        until(lambda: "snapshot installed" in new.log())

    def one_of_three_can_not_apply(self, leads):
        """Returns the others, that one, its disk, and the file whose removal lets it go on."""
        disk, trigger = self.small_disk(256), Path(self.directory) / "fault"
        *others, slow = cluster(KVD, self.directory, 3, {2: disk + "/data"}, ["--memory-budget=128MiB"])
        for member in others:
            self.run_member(member)
        until(others[0].serves)
        slow.env = {"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": str(trigger)}
        until(self.run_member(slow).serves)
        for number in range(8):  # more than the caches hold
            slow.put(f"old{number}", os.urandom(500_000).hex(), timeout=60)
        slow.end(signal.SIGTERM)
        until(slow.start().serves)
        target = self.ids(others)["m2" if leads else "m1"]

        def target_leads():
            for member in *others, slow:
                with contextlib.suppress(Refused, Unreachable):
                    member.call("/v3/maintenance/transfer-leadership", {"targetID": target})
            return others[0].call("/v3/maintenance/status", {}, timeout=60).get("leader") == target

        until(target_leads)
        trigger.write_text("hang-reads")
        # It reads them from a table. A range is compared on another thread than the one that takes entries.
        others[0].call("/v3/kv/txn", {"compare": [{"key": "bw==", "range_end": "cA==", "target": "VALUE", "result": "NOT_EQUAL", "value": "eA=="}],
                                      "success": [{"request_put": {"key": "eA=="}}]}, timeout=60)
        return others, slow, disk, trigger

    def write_while_one_of_three_can_not_apply(self, leads):
        others, slow, disk, trigger = self.one_of_three_can_not_apply(leads)
        with contextlib.suppress(Refused):  # a leader makes them time out
            for _ in range(110):
                others[0].put("k", "v" * 1_000_000, timeout=60)
        self.assertGreater(shutil.disk_usage(disk).free, 160 << 20)
        trigger.unlink()
        until(lambda: self.can_put(slow, 0), what="a write through that member")
        self.nothing_is_lost(slow)
        self.assertNotIn("kvd: stopped", slow.log())

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_a_follower_that_can_not_apply_does_not_fill_its_disk_with_the_log(self):
        self.write_while_one_of_three_can_not_apply(leads=False)

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_nor_does_a_leader_that_can_not_apply(self):
        self.write_while_one_of_three_can_not_apply(leads=True)

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_nor_does_a_member_whose_flush_is_late(self):
        trigger = Path(self.directory, "fault")
        member = self.run_member(Member(KVD, "m0", self.small_disk(128) + "/data", self.directory + "/log",
                                        env={"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": str(trigger)}))
        until(member.serves)
        trigger.write_text("hang-state")
        with self.assertRaisesRegex(Refused, "timed out"):
            for _ in range(200):
                member.call("/v3/kv/deleterange", {"key": base64.b64encode(os.urandom(1_000_000)).decode()}, timeout=60)
        self.assertGreater(shutil.disk_usage(member.data_dir).free, 64 << 20)
        trigger.unlink()
        until(lambda: self.can_put(member, 0), what="a write")
        self.assertNotIn("kvd: stopped", member.log())

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_such_a_leader_hands_over(self):
        others, slow, _, trigger = self.one_of_three_can_not_apply(leads=True)
        self.addCleanup(trigger.unlink)
        until(lambda: "applies the log far more slowly" in slow.log(), seconds=60, what="the transfer")
        until(lambda: others[0].call("/v3/maintenance/status", {}).get("leader") in [self.ids(others)[m.name] for m in others])

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_long_writes_do_not_run_ahead_of_a_quorum(self):
        self.does_not_run_ahead("/v3/kv/deleterange", {"key": "eQ==", "range_end": "eg=="})

    @unittest.skipUnless(SHIM, "needs fault_shim.so")
    def test_nor_do_those_that_may_copy_a_value(self):
        self.does_not_run_ahead("/v3/kv/txn", {"success": [{"request_delete_range": {"key": "eQ==", "range_end": "eg=="}}],
                                               "failure": [{"request_put": {"key": "eA==", "ignore_value": True}}]})

    def does_not_run_ahead(self, path, request):
        (third, sound), slow, _, trigger = self.one_of_three_can_not_apply(leads=False)
        third.end()  # so the slow one is needed
        done = 0
        with contextlib.suppress(Refused, Unreachable):
            for done in range(1000):
                sound.call(path, request, timeout=5)
        self.assertLess(done, 300)
        trigger.unlink()
        for _ in range(300):
            sound.call(path, request, timeout=60)
        self.nothing_is_lost(slow)

    def test_one_of_three_with_a_full_disk_falls_back_and_comes_again(self):
        disk = self.small_disk(96)
        members = cluster(KVD, self.directory, 3, {2: os.path.join(disk, "data")})
        members[2].flags.append("--min-free-bytes=0")
        for member in members:
            self.run_member(member)
        until(lambda: all(m.serves() for m in members))
        for number in range(50):
            self.put(members[number % 3], number)
        filler = self.fill(disk)
        written = 100
        while "waiting for free space" not in members[2].log():
            self.can_put(members[0], written)
            written += 1
            self.assertLess(written, 5000, "a full disk took it all")
        # The other two are a majority.
        until(members[0].serves)
        for number in range(10000, 10100):
            until(lambda: self.can_put(members[0], number), what="a write to two of three")
        self.assertTrue(members[2].running())
        self.assertEqual(members[2].log().count("kvd: stopped"), 1)
        os.remove(filler)
        until(members[2].serves)
        last = value_of(10099)
        until(lambda: members[2].get("k10099", serializable=True) == last, what="the last write on the member that fell back")
        self.nothing_is_lost(members[2], serializable=True)

    def ids(self, members):
        return {m["name"]: m["ID"] for m in members[0].call("/v3/cluster/member/list", {})["members"]}

    def test_one_of_three_that_is_nearly_full_steps_aside_and_writes_go_on(self):
        disk = self.small_disk(96)
        members = cluster(KVD, self.directory, 3, {2: os.path.join(disk, "data")})
        for member in members:
            self.run_member(member)
        until(lambda: all(m.serves() for m in members))
        number = 0
        while not members[1].alarms():
            self.put(members[0], number)
            number += 1
            self.assertLess(number, 20000, "a small disk took it all")
        short = self.ids(members)["m2"]
        self.assertEqual([(a["memberID"], a["alarm"]) for a in members[1].alarms()], [(short, "NOSPACE")])
        for number in range(30000, 30030):
            self.put(members[number % 3], number)
        status = lambda: members[0].call("/v3/maintenance/status", {})
        until(lambda: status().get("leader", short) != short, what="another leader than the one without room")
        self.assertEqual(members[0].health(), {"health": "true", "reason": ""})
        until(lambda: members[2].health() == {"health": "false", "reason": "ALARM NOSPACE"}, what="its word about itself")
        self.assertTrue(all(m.running() for m in members))
        self.resize(disk, 256)
        until(lambda: not members[1].alarms(), what="the end of the alarm")
        for member in members:
            self.nothing_is_lost(member)

    def three_of_which_the_last_is_nearly_full(self, megabytes=256, flags=()):
        members = cluster(KVD, self.directory, 3, {2: os.path.join(self.small_disk(megabytes), "data")}, flags)
        members[2].flags.append(f"--min-free-bytes={megabytes << 20}")  # half of it is enough to start
        for member in members:
            self.run_member(member)
        until(lambda: all(m.has_applied_all() for m in members) and members[0].alarms(), what="the alarm")
        return members

    def test_the_alarm_of_a_member_that_is_gone_stops_no_writes(self):
        first, second, short = members = self.three_of_which_the_last_is_nearly_full()
        short_id = self.ids(members)["m2"]
        second.end()
        until(lambda: first.health() == {"health": "false", "reason": "ALARM NOSPACE"}, what="the stop of all writes")
        short.end()
        second.start()
        until(lambda: self.can_put(first, 0), what="a write")
        self.assertEqual([alarm["memberID"] for alarm in first.alarms()], [short_id])

        def is_removed_with_its_alarm():
            with contextlib.suppress(Refused):  # at first the others are not known to be healthy
                first.call("/v3/cluster/member/remove", {"ID": short_id})
            return not first.alarms()

        until(is_removed_with_its_alarm)

    def three_of_which_the_last_has_no_room_to_catch_up(self):
        *sound, short = self.three_of_which_the_last_is_nearly_full(32, ["--snapshot-count=100", "--snapshot-catchup-entries=50"])
        short.end()
        for number in range(40):
            until(lambda: self.can_put(sound[0], number))
            sound[0].put(f"big{number}", value_of(number, 1 << 20))
        for number in range(500):
            until(lambda: self.can_put(sound[0], number))
        short.start()
        until(lambda: "failed to fetch a snapshot" in short.log())
        return *sound, short

    def test_nor_does_that_of_one_that_has_no_room_to_catch_up(self):
        *sound, short = self.three_of_which_the_last_has_no_room_to_catch_up()
        status = sound[0].call("/v3/maintenance/status", {})
        leader, follower = sound if status["leader"] == status["header"]["member_id"] else reversed(sound)
        follower.end()
        time.sleep(2)  # in which the short one may raise the alarm that stops all writes
        follower.start()
        until(lambda: self.can_put(leader, 0), what="a write")

    def test_a_member_that_cannot_catch_up_makes_no_backup_while_another_leads(self):
        *_, short = self.three_of_which_the_last_has_no_room_to_catch_up()
        with self.assertRaises(Refused):
            short.call("/v3/maintenance/snapshot", {}, timeout=60)

    def test_the_restart_of_one_that_is_nearly_full_stops_no_writes(self):
        first, _, short = self.three_of_which_the_last_is_nearly_full()
        for number in range(20):
            short.end()
            short.start()
            deadline = time.monotonic() + 120
            while not self.can_put(short, number):  # without a pause, to meet the member's first moments
                self.assertLess(time.monotonic(), deadline)
        self.assertNotIn("disk is nearly full alarm=", first.log())

    def test_nor_does_a_learner_that_has_no_room_for_the_state(self):
        first = self.run_member(*cluster(KVD, self.directory, 1))
        until(first.serves)
        for number in range(40):
            first.put(f"big{number}", value_of(number, 1 << 20))
        learner = Member(KVD, "m1", os.path.join(self.small_disk(32), "data"), os.path.join(self.directory, "m1.log"))
        url = f"http://127.0.0.1:{learner.peer}"
        first.call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True})
        learner.flags = [f"{first.flags[0]},m1={url}", "--initial-cluster-state=existing", f"--min-free-bytes={32 << 20}"]
        self.run_member(learner)
        until(first.alarms, what="the alarm")
        self.put(first, 0)

    def test_two_of_three_that_are_nearly_full_stop_all_writes(self):
        disks = {n: self.small_disk(96, f"disk{n}") for n in (1, 2)}
        members = cluster(KVD, self.directory, 3, {n: os.path.join(d, "data") for n, d in disks.items()})
        for member in members:
            self.run_member(member)
        until(lambda: all(m.serves() for m in members))
        words, _ = self.write_until_refused(members[0])
        self.assertEqual(words, NO_SPACE)
        ids = self.ids(members)
        until(lambda: sorted(a["memberID"] for a in members[0].alarms()) == sorted([ids["m1"], ids["m2"]]),
              what="both alarms")
        self.assertTrue(all(m.running() for m in members))
        # One of them is enough for a majority.
        self.resize(disks[1], 512)
        until(lambda: self.can_put(members[0], 30000), what="a write")
        self.resize(disks[2], 512)
        until(lambda: not members[0].alarms(), what="the end of the alarms")
        for member in members:
            self.nothing_is_lost(member)


if __name__ == "__main__":
    unittest.main()
