#!/usr/bin/env python3
"""Full disks, really full ones: a member refuses writes with an error message, loses nothing, and continues when
there is space again.

usage: disk_full_test.py KVD
"""
import base64
import contextlib
import json
import os
import shutil
import signal
import subprocess
import threading
import time
import unittest
from concurrent import futures
from pathlib import Path

from disk_case import KVD, NO_SPACE, NO_SPACE_SEEN, DiskCase, metric, value_of
from kvd_process import Member, Refused, Unreachable, b64, cluster, until


class DiskFull(DiskCase):
    def test_etcds_data_that_does_not_fit_twice_is_refused(self):
        data = os.path.join(self.small_disk(32), "data")
        for path in ("member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"):
            os.makedirs(os.path.dirname(os.path.join(data, path)))
            with open(os.path.join(data, path), "wb") as file:
                file.write(bytes(1 << 20))
        member = self.run_member(Member(KVD, "m0", data, self.directory + "/log"))
        self.assertEqual(member.process.wait(timeout=60), 1)
        self.assertIn("converting etcd's data needs up to", member.log())

        # What an interrupted takeover has left does not count.
        self.resize(os.path.dirname(data), 400)
        os.mkdir(data + "/converting")
        Path(data, "converting", "table").write_bytes(bytes(shutil.disk_usage(data).free - (30 << 20)))
        self.assertEqual(member.start().process.wait(timeout=60), 1)  # these files are not etcd's
        self.assertFalse(os.path.exists(data + "/converting"), member.log())
        self.assertEqual(member.log().count("needs up to"), 1)

    def leave_inodes(self, disk, count):
        room = os.statvfs(disk)
        subprocess.run(["mount", "-o", f"remount,nr_inodes={room.f_files - room.f_ffree + count}", disk], check=True)

    def test_inodes_count_like_bytes(self):
        disk = self.small_disk(256)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log"))
        until(member.serves)
        self.leave_inodes(disk, 20_000)
        for number in range(20_000 - 20):
            Path(disk, str(number)).touch()
        until(lambda: member.alarms() and "short_of=inodes" in member.log(), what="an alarm that names the inodes")
        member.end()
        self.leave_inodes(disk, 0)
        member.start()
        until(lambda: "waiting for free space" in member.log())
        self.leave_inodes(disk, 20_000)
        until(member.serves)

    def test_the_archived_log_leaves_inodes_for_the_member_and_its_backups(self):
        disk = self.small_disk(64)
        self.leave_inodes(disk, 20_000)
        for number in range(17_900):
            Path(disk, str(number)).touch()
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", flags=[
            "--backup-schedule=every 2s", f"--backup-to={disk}/backups", "--backup-log-interval=100ms"]))
        until(member.serves)
        until(lambda: member.put("k", "v", timeout=60) and "inodes is free" in member.log(), seconds=120)
        made = member.log().count("scheduled backup made")
        until(lambda: member.log().count("scheduled backup made") > made)
        member.put("k", "v", timeout=60)

    def test_the_audit_log_says_how_many_lines_a_full_disk_has_cost(self):
        audit = Path(self.small_disk(1), "audit")
        audit.write_text(torn := "{" * 4096)
        (filler := audit.with_name("filler")).write_bytes(bytes((1 << 20) - len(torn)))
        member = self.run_member(Member(KVD, "m0", self.directory + "/data", self.directory + "/log", flags=[f"--audit-log={audit}"]))
        until(member.serves)
        for number in range(1, 4):  # each also loses the line that tells of the earlier ones
            member.put("k", "v", timeout=60)
            until(lambda: metric(member, "kvd_audit_dropped_lines_total") == number)
        filler.unlink()
        member.end(signal.SIGTERM)
        self.assertEqual([json.loads(line).get("missing_lines") for line in audit.read_text().splitlines()[1:]], [3])

    def test_one_member_refuses_before_the_disk_is_full_and_goes_on_when_there_is_room(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        words, taken = self.write_until_refused(member)
        self.assertEqual(words, NO_SPACE)
        self.assertGreater(taken, 500, "a small disk is still of use")

        def tells_everybody():
            """A merge may end at any time, and the alarm with it."""
            self.write_until_refused(member, len(self.acknowledged))
            return ([alarm["alarm"] for alarm in member.alarms()] == ["NOSPACE"]
                    and member.health() == {"health": "false", "reason": "ALARM NOSPACE"} and NO_SPACE_SEEN in member.log())

        until(tells_everybody)
        self.assertEqual(member.health("?exclude=NOSPACE"), {"health": "true", "reason": ""})
        free = os.statvfs(disk)
        self.assertGreater(free.f_bavail * free.f_frsize, 0)
        self.nothing_is_lost(member)
        # Deletions still work.
        member.call("/v3/kv/deleterange", {"key": "azA="})
        self.acknowledged.pop("k0")

        self.resize(disk, 256)
        until(lambda: not member.alarms(), what="the end of the alarm")
        until(member.serves)
        for number in range(10000, 10050):
            self.put(member, number)
        self.nothing_is_lost(member)
        self.assertTrue(member.running())
        member.end()
        member.start()
        until(member.serves)
        self.nothing_is_lost(member)

    def test_a_deleted_file_of_the_log_is_written_again_when_there_is_room(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        for number in range(50):
            self.put(member, number)
        filler = self.fill(disk)
        for path in Path(disk).glob("data/log/*.log"):
            path.unlink()
        until(lambda: "too full to write it again" in member.log())
        os.remove(filler)
        until(member.serves)
        self.put(member, 50)
        self.assertEqual(member.log().count("writing it again"), 1)
        member.end()
        until(member.start().serves)
        self.nothing_is_lost(member)

    def test_another_program_takes_the_last_byte_of_the_disk(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        for number in range(50):
            self.put(member, number)
        filler = self.fill(disk)
        words, _ = self.write_until_refused(member, 100)
        self.assertEqual(words, NO_SPACE)
        self.nothing_is_lost(member)
        self.assertTrue(member.running())
        self.assertNotIn("kvd: stopped", member.log(), "the member has seen it before it wrote")
        os.remove(filler)
        until(lambda: self.can_put(member, 200), what="a write")
        self.nothing_is_lost(member)

    def test_a_write_that_meets_the_full_disk_ends_the_process_image_which_waits_for_room(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log",
                                        ["--min-free-bytes=0"]))
        until(member.serves)
        for number in range(50):
            self.put(member, number)
        filler = self.fill(disk)
        # Until the log needs a new block.
        for number in range(100, 5000):
            try:
                self.put(member, number)
            except (Refused, Unreachable):
                break
        else:
            self.fail("a full disk took it all")
        until(lambda: "the disk is full: waiting for free space" in member.log(), what="the word of waiting")
        stopped = [line for line in member.log().splitlines() if line.startswith("kvd: stopped: ")]
        self.assertEqual(len(stopped), 1, "one clear line")
        self.assertIn("No space left on device", stopped[0])
        self.assertTrue(member.running(), "a supervisor sees no crash")
        self.assertIsNone(member.health(), "and nobody is served")
        self.assertEqual(member.log().count("waiting for free space"), 1, "it waits and does not loop")
        os.remove(filler)
        until(member.serves)
        self.nothing_is_lost(member)
        self.put(member, 6000)
        self.assertEqual(member.end(15), 0)

    def test_that_restart_does_not_force_a_new_cluster_again(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", ["--min-free-bytes=0"]))
        until(member.serves)
        member.end(signal.SIGTERM)
        member.flags.append("--force-new-cluster")
        until(member.start().serves)
        member.call("/v3/cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}, timeout=60)
        filler = self.fill(disk)
        self.assertFalse(all(self.can_put(member, number) for number in range(5000)))
        until(lambda: "waiting for free space" in member.log())
        os.remove(filler)
        until(member.has_applied_all)
        self.assertEqual(len(member.call("/v3/cluster/member/list", {}, timeout=60)["members"]), 2)

    def test_it_keeps_the_settings_that_came_through_a_pipe(self):
        disk, pipe = self.small_disk(96), self.directory + "/pipe"
        os.mkfifo(pipe)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", [f"--config-file={pipe}"]))
        with open(pipe, "w") as settings:
            settings.write("min-free-bytes: 0\nquota-backend-bytes: 123456789\n")
        until(member.serves)
        filler = self.fill(disk)
        self.assertFalse(all(self.can_put(member, number) for number in range(5000)))
        until(lambda: "waiting for free space" in member.log())
        os.remove(filler)
        until(member.serves)
        self.assertEqual(member.call("/v3/maintenance/status", {}, timeout=60)["dbSizeQuota"], "123456789")

    def test_a_flush_of_the_state_that_meets_the_full_disk_does_the_same(self):
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log",
                                        ["--write-buffer-bytes=1000000"]))
        until(member.serves)
        stop = threading.Event()

        def write(writer):
            number = 0
            while not stop.is_set():
                number += 1
                try:
                    member.put(f"w{writer}-{number % 30}", value_of(number, 150000))
                except (Refused, Unreachable):
                    time.sleep(0.02)

        threads = [threading.Thread(target=write, args=(w,)) for w in range(3)]
        for thread in threads:
            thread.start()
        self.addCleanup(stop.set)
        until(lambda: os.statvfs(disk).f_bfree < os.statvfs(disk).f_blocks * 3 // 4, what="a state that is flushed")
        filler = self.fill(disk)
        until(lambda: "waiting for free space" in member.log() or NO_SPACE_SEEN in member.log() or not member.running(),
              what="a word of the full disk")
        stop.set()
        for thread in threads:
            thread.join()
        self.assertTrue(member.running(), "no crash: " + member.log()[-500:])
        os.remove(filler)
        until(member.serves, seconds=60)
        self.put(member, 1)
        self.nothing_is_lost(member)

    def test_writes_that_cost_no_space_do_not_fill_a_small_disk(self):
        self.survives_deletions(Member(KVD, "m0", self.small_disk(96) + "/data", self.directory + "/log"))

    def with_its_log_on(self, disk):
        return Member(KVD, "m0", self.directory + "/data", self.directory + "/log", [f"--wal-dir={disk}/wal"])

    def test_nor_a_small_disk_of_the_log(self):
        self.survives_deletions(self.with_its_log_on(self.small_disk(96)))

    def test_however_large_the_memory_budget_makes_its_files(self):
        member = self.with_its_log_on(self.small_disk(96))
        member.flags.append("--memory-budget=4GiB")
        self.survives_deletions(member)

    def test_a_full_disk_of_the_log_refuses_writes_and_holds_back_a_start(self):
        disk = self.small_disk(96)
        member = self.run_member(self.with_its_log_on(disk))
        until(member.serves)
        self.put(member, 0)
        filler = self.fill(disk)
        until(lambda: "disk_of=wal-dir" in member.log(), what="the warning")
        self.assertEqual(self.write_until_refused(member, 1), (NO_SPACE, 0))
        self.assertLess(metric(member, "kvd_disk_free_bytes"), metric(member, "kvd_disk_min_free_bytes"))
        self.assertNotIn("kvd: stopped", member.log())
        member.end()
        member.start()
        until(lambda: "waiting for free space" in member.log())
        os.remove(filler)
        until(lambda: self.can_put(member, 200), what="a write")
        self.nothing_is_lost(member)

    def test_the_archived_log_leaves_the_member_its_part_of_a_shared_disk(self):
        disk = self.small_disk(400)
        flags = ["--backup-schedule=every 1h keep 2", "--backup-log-interval=1s", f"--backup-to={disk}/backups"]
        self.stops_growing_in_time(disk, flags, {"key": b64(value_of(0, 1_000_000))}, "failed to archive the log")

    def test_it_leaves_room_for_the_next_backups(self):
        disk = self.small_disk(100)
        flags = ["--backup-schedule=every 1h keep 2", "--backup-log-interval=1s", f"--backup-to={disk}/backups"]
        member = self.run_member(Member(KVD, "m0", self.directory + "/data", self.directory + "/log"))
        until(member.serves)
        for number in range(8):
            member.put(f"k{number}", base64.b85encode(os.urandom(800_000)).decode(), timeout=60)
        member.end(signal.SIGTERM)
        member.flags += flags
        until(member.start().serves)
        until(lambda: "scheduled backup made" in member.log())

        def delete():
            member.call("/v3/kv/deleterange", {"key": base64.b64encode(os.urandom(1_000_000)).decode()}, timeout=60)
            return "failed to archive the log" in member.log()

        until(delete, seconds=300, what="the end of the growth")
        self.assertGreater(shutil.disk_usage(disk).free, 30 << 20)

    def test_the_audit_log_leaves_the_member_its_part_too(self):
        disk = self.small_disk(96)
        Path(disk, "filler").write_bytes(bytes(70 << 20))
        self.stops_growing_in_time(disk, [f"--audit-log={disk}/audit"], {"key": b64("\1" * 1000), "range_end": b64("\2" * 1000)},
                                   "the audit log can't be written")

    def stops_growing_in_time(self, disk, flags, deletion, complaint):
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", ["--memory-budget=128MiB", *flags]))
        until(member.serves)

        def delete():
            for _ in range(30):
                with contextlib.suppress(Refused):  # too many at once
                    member.call("/v3/kv/deleterange", deletion, timeout=60)
            return complaint in member.log()

        until(delete, seconds=300, what="the end of the growth")
        self.assertIn("the member needs the rest of this disk", member.log())
        for _ in range(3):
            delete()
        until(lambda: self.can_put(member, 0), what="a write")
        self.assertNotIn("kvd: stopped", member.log())

    def survives_deletions(self, member):
        until(self.run_member(member).serves)

        def delete(_):
            with contextlib.suppress(Refused):  # too many at once
                member.call("/v3/kv/deleterange", {"key": base64.b64encode(os.urandom(1_000_000)).decode()}, timeout=60)

        for number in range(110):
            delete(number)
        with futures.ThreadPoolExecutor(60) as clients:
            list(clients.map(delete, range(120)))
        until(member.serves)
        self.assertNotIn("kvd: stopped", member.log())
        self.assertNotIn("waiting for free space", member.log())

    def test_nor_do_they_at_three_members_at_once(self):
        disks = [self.small_disk(400, f"disk{i}") for i in range(3)]
        members = [self.run_member(m) for m in cluster(KVD, self.directory, 3, {i: f"{d}/data" for i, d in enumerate(disks)})]
        until(lambda: all(m.serves() for m in members))
        for disk, member in zip(disks, members):
            until(lambda: metric(member, "kvd_disk_(?:min_free|headroom)_bytes"), what="a look at the disk")
            Path(disk, "filler").write_bytes(bytes(shutil.disk_usage(disk).free - metric(member, "kvd_disk_(?:min_free|headroom)_bytes")))

        def delete(number):
            with contextlib.suppress(Refused):  # too many at once
                members[number % 3].call("/v3/kv/deleterange", {"key": base64.b64encode(os.urandom(1_400_000)).decode()}, timeout=60)

        with futures.ThreadPoolExecutor(12) as clients:
            list(clients.map(delete, range(150)))
        for member in members:
            self.assertNotIn("kvd: stopped", member.log())

    def test_a_write_that_may_copy_more_than_the_disk_takes_is_refused(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        self.resize(disk, 256)
        keys = [base64.b64encode(b"k%d" % number).decode() for number in range(50)]
        for key in keys:
            member.call("/v3/kv/put", {"key": key, "value": base64.b64encode(os.urandom(1_000_000)).decode()}, timeout=60)
        self.resize(disk, (shutil.disk_usage(disk).used >> 20) + 125)  # more than the headroom, less than three copies
        until(lambda: metric(member, "kvd_disk_min_free_bytes") == shutil.disk_usage(disk).total // 20, what="a look at the disk")
        copies = [{"request_put": {"key": key, "ignore_value": True}} for key in keys]
        with self.assertRaisesRegex(Refused, NO_SPACE):
            member.call("/v3/kv/txn", {"success": copies}, timeout=60)
        member.call("/v3/kv/txn", {"success": copies[:1]}, timeout=60)

    def test_a_member_does_not_wait_for_the_room_that_its_own_leftovers_take(self):
        data = Path(self.small_disk(96)) / "data"
        member = self.run_member(Member(KVD, "m0", str(data), self.directory + "/log"))
        until(member.serves)
        self.put(member, 0)
        member.call("/v3/maintenance/defragment", {}, timeout=120)  # so that the state has tables
        operators = [data / "snapshots/monday.db", data / "backup/monday.db", data / "backup/20260105/kvd.db"]
        for file in operators:
            file.parent.mkdir(exist_ok=True)
            file.write_text("precious")
        for leftover in "snapshots/incoming/state", "snapshots/outgoing-0000000000000001", "backup/1", "state":
            member.end()
            (data / leftover).mkdir(parents=True, exist_ok=True)
            self.fill(data / leftover, "009999.sst")
            member.start()
            until(member.serves, what=f"a start in spite of {leftover}")
        self.assertEqual([file.read_text() for file in operators], ["precious"] * 3)
        self.nothing_is_lost(member)

    def test_it_keeps_the_tables_that_a_damaged_manifest_has_lost(self):
        disk = self.small_disk(96)
        flags = ["--snapshot-count=20", "--snapshot-catchup-entries=10"]
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", flags))
        until(member.serves)
        manifest, = Path(disk, "data/state").glob("MANIFEST-*")
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        old = {path: path.read_bytes() for path in [manifest, *manifest.parent.glob("*.sst")]}
        flushes = set()

        def log_was_cut():
            """Each cut follows a flush."""
            member.put("k", "v", timeout=60)
            flushes.add(manifest.stat().st_size)
            return len(flushes) > 20

        until(log_was_cut)
        member.end(signal.SIGTERM)
        for path, content in old.items():
            path.write_bytes(content)
        tables = set(manifest.parent.glob("*.sst"))
        self.fill(disk)
        member.start()
        until(lambda: "waiting for free space" in member.log())
        self.assertIn("the state is damaged", member.log())
        self.assertEqual(set(manifest.parent.glob("*.sst")), tables)

    def test_but_it_leaves_the_files_of_a_member_that_runs(self):
        data = Path(self.small_disk(96)) / "data"
        until(self.run_member(Member(KVD, "m0", str(data), self.directory + "/log")).serves)
        (data / "snapshots/incoming").mkdir(parents=True)
        filler = self.fill(data / "snapshots/incoming")
        second = self.run_member(Member(KVD, "m0", str(data), self.directory + "/second-log"))
        until(lambda: "waiting for free space" in second.log())
        self.assertTrue(os.path.exists(filler))

    def test_a_signal_just_before_the_restart_is_not_lost(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", ["--min-free-bytes=0"]))
        until(member.serves)
        self.fill(disk)
        with futures.ThreadPoolExecutor(1) as writer:
            writer.submit(all, (self.can_put(member, number) for number in range(5000)))
            until(lambda: "kvd: stopped" in member.log())
            self.assertEqual(member.end(signal.SIGTERM), 0)

    def test_waiting_for_room_ends_by_a_signal(self):
        disk = self.small_disk(16)
        filler = self.fill(disk)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(lambda: "waiting for free space" in member.log())
        self.assertEqual(member.end(15), 0)
        os.remove(filler)


if __name__ == "__main__":
    unittest.main()
