#!/usr/bin/env python3
"""A member's own work does not fill its disk: merges, deletions, compactions and long reads.

usage: disk_headroom_test.py KVD
"""
import contextlib
import os
import random
import shutil
import signal
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from disk_case import KVD, NO_SPACE, NO_SPACE_SEEN, SMALL_MEMTABLES, DiskCase, compact, metric, put_all, random_text
from http2 import DATA, GRPC, Connection, field, head, message
from kvd_process import Member, Refused, b64, until


class Quota(DiskCase):
    QUOTA = 40 << 20

    def setUp(self):
        super().setUp()
        self.member = self.run_member(Member(KVD, "m0", self.directory + "/data", self.directory + "/log",
                                             [f"--quota-backend-bytes={self.QUOTA}", "--unsafe-no-fsync"]))
        until(self.member.serves)

    def used(self):
        return int(self.member.call("/v3/maintenance/status", {}, timeout=60)["dbSize"]) / self.QUOTA

    def write(self, numbers, size):
        put_all(self.member, [(b64(f"k{number}"), random_text(size)) for number in numbers])

    def fill_to(self, part):
        """Returns the number of keys."""
        keys = 0
        while self.used() < part:
            self.write(range(keys, keys + 100), 1000)
            keys += 100
        return keys

    def test_compacted_history_is_removed_before_it_fills_a_small_quota(self):
        def has_ended():
            """The next defragmentation is due by the size at the end of this one."""
            log = self.member.log()
            return log.count("defragmentation started") == log.count("defragmentation finished")

        for _ in range(25):
            for _ in range(8):
                self.write(random.sample(range(1600), 100), 5000)
            compact(self.member, physical=True)
            until(lambda: self.used() < 0.8 and has_ended(), seconds=60, what="the end of the garbage")

    def test_what_a_compaction_writes_again_raises_no_alarm(self):
        keys = self.fill_to(0.75)
        for _ in range(3):
            for _ in range(8):
                self.write(random.sample(range(keys), 100), 1000)
            compact(self.member, physical=True)
            self.write([0], 1000)
            until(lambda: self.used() < 1, what="the end of the garbage")

    def test_the_quota_holds_again_after_the_defragmentation(self):
        self.write([0], 1000)
        compact(self.member, physical=True)
        self.fill_to(0.8)
        until(lambda: "defragmentation finished" in self.member.log())
        with self.assertRaisesRegex(Refused, NO_SPACE):
            self.fill_to(1.2)

    def test_a_write_that_is_refused_before_the_defragmentation_raises_no_alarm(self):
        self.member.end()
        self.member.flags += ["--quota-backend-bytes=8388608", "--max-request-bytes=16777216"]
        until(self.member.start().serves)
        self.write([0], 1000)
        compact(self.member, physical=True)
        with self.assertRaisesRegex(Refused, NO_SPACE):
            self.write([1], 9 << 20)
        self.assertEqual(self.member.alarms(), [])

    def test_a_compaction_on_a_full_disk_is_defragmented_when_there_is_room(self):
        self.member.end()
        disk = self.small_disk(1024)
        self.member.data_dir = os.path.join(disk, "data")
        self.member.flags.append(f"--min-free-bytes={400 << 20}")
        until(self.member.start().serves)
        keys = self.fill_to(0.6)
        for _ in range(keys // 1000):
            self.write(random.sample(range(keys), 100), 1000)
        self.resize(disk, 400)
        until(self.member.alarms, what="the alarm of the disk")
        compact(self.member, physical=True)
        time.sleep(1)  # the member should look at its space meanwhile; nothing fails if it does not
        self.resize(disk, 1024)
        until(lambda: self.used() < 1 and not self.member.alarms(), seconds=60, what="the end of the garbage")
        self.write([0], 1000)


class Headroom(DiskCase):
    def test_a_defragmentation_that_does_not_fit_leaves_the_member_running(self):
        disk = self.small_disk(256)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        for number in range(40):
            self.acknowledged[f"k{number}"] = os.urandom(300_000).hex()
            member.put(f"k{number}", self.acknowledged[f"k{number}"], timeout=60)
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        member.end(signal.SIGTERM)
        until(member.start().serves)
        self.resize(disk, (shutil.disk_usage(disk).used >> 20) + 12)
        with self.assertRaisesRegex(Refused, "needs more free space"):
            member.call("/v3/maintenance/defragment", {}, timeout=120)
        self.assertGreater(shutil.disk_usage(disk).free, 6 << 20, "the unfinished table is deleted")
        self.nothing_is_lost(member)
        self.resize(disk, 256)
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        self.assertNotIn("kvd: stopped", member.log())

    def fill_with_scattered_keys(self, key_bytes, value_bytes, **options):
        """Each merge rewrites all of them."""
        return self.fill_by(lambda member: put_all(member, [(random_text(key_bytes), random_text(value_bytes)) for _ in range(100)]), **options)

    def fill_by(self, write, megabytes=160, flags=()):
        disk = self.small_disk(megabytes)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log", flags))
        until(member.serves)

        def is_full():
            with self.assertRaisesRegex(Refused, NO_SPACE):
                while True:
                    write(member)
            return NO_SPACE_SEEN in member.log()

        until(is_full)
        self.assertGreater(shutil.disk_usage(disk).used, 32 << 20)
        return member

    def expect_room_for_a_merge_of_everything(self, member):
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        self.assertNotIn("kvd: stopped", member.log())

    def test_a_disk_that_clients_have_filled_has_room_for_merges(self):
        self.expect_room_for_a_merge_of_everything(self.fill_with_scattered_keys(16, 2000))

    def test_and_for_deleting_long_keys(self):
        member = self.fill_with_scattered_keys(4000, 0)
        deleted = member.call("/v3/kv/deleterange", {"key": "AA==", "range_end": "AA=="}, timeout=120)
        member.call("/v3/kv/compaction", {"revision": deleted["header"]["revision"], "physical": True}, timeout=120)
        self.expect_room_for_a_merge_of_everything(member)
        until(lambda: self.can_put(member, 1), what="a write")

    def test_and_for_deleting_them_again_after_a_crash(self):
        member = self.fill_with_scattered_keys(4000, 0, megabytes=384)
        headroom = metric(member, "kvd_disk_headroom_bytes")
        everything = {"key": "AA==", "range_end": "AA=="}
        member.call("/v3/kv/deleterange", everything, timeout=120)
        until(lambda: metric(member, "kvd_disk_headroom_bytes") > 1.3 * headroom, what="a flush of its first pieces")
        member.end()
        member.start()
        until(member.has_applied_all)
        compact(member, physical=True)
        self.assertNotIn("kvs", member.call("/v3/kv/range", everything, timeout=120))
        self.expect_room_for_a_merge_of_everything(member)

    def test_and_for_deleting_directories(self):
        def v2(member, method, path):
            try:
                urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{member.client}/v2/keys{path}", method=method), timeout=120).close()
            except urllib.error.HTTPError as error:
                raise Refused(error.read().decode()) from None

        member = self.fill_by(lambda member: v2(member, "PUT", f"/d/{os.urandom(2000).hex()}?dir=true"), 240, SMALL_MEMTABLES)
        v2(member, "DELETE", "/d?recursive=true")
        self.expect_room_for_a_merge_of_everything(member)
        until(lambda: self.can_put(member, 1), what="a write")

    def fill_between_heartbeats(self, *flags):
        """The values are compressed together. A compaction must write them again."""
        value = random_text(3900)

        def write(member):
            put_all(member, [pair for i in range(64) for pair in ((random_text(9), value), (b64(str(i)), ""))])

        return self.fill_by(write, 400, [*SMALL_MEMTABLES, *flags])

    def test_and_for_compacting_values_that_were_compressed_together(self):
        member = self.fill_between_heartbeats()
        before = shutil.disk_usage(member.data_dir).used
        compact(member, physical=True)
        until(lambda: shutil.disk_usage(member.data_dir).used < 1.5 * before, what="the end of the merges")
        self.assertNotIn("kvd: stopped", member.log())

    def test_a_compaction_that_does_not_fit_waits_for_room(self):
        member = self.fill_between_heartbeats("--keep-data-format")  # which needs a record for each survivor
        disk = Path(member.data_dir).parent
        compact(member, physical=False)
        until(lambda: "the compaction waits" in member.log(), what="a pause")

        def has_ended():
            return metric(member, "etcd_debugging_mvcc_db_compaction_last")

        for _ in range(2):  # each start lets it take a part of the rest
            member.end()
            pauses = member.log().count("the compaction waits")
            until(member.start().has_applied_all)
            until(lambda: member.log().count("the compaction waits") > pauses or has_ended(), what="the next pause")
        self.resize(disk, 2000)
        until(has_ended)
        self.assertNotIn("kvd: stopped", member.log())

    def test_one_that_removes_most_of_history_does_not_wait(self):
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", SMALL_MEMTABLES))
        until(member.serves)
        for _ in range(200):
            put_all(member, [(b64(str(i)) if i % 10 else random_text(9), random_text(3000)) for i in range(100)])
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        Path(disk, "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (22 << 20)))
        compact(member, physical=True)
        self.assertNotIn("the compaction waits", member.log())

    def test_it_does_wait_before_its_survivors_fill_the_disk(self):
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", SMALL_MEMTABLES))
        until(member.serves)
        for _ in range(280):
            put_all(member, [(b64(str(i)) if i % 5 < 3 else random_text(9), random_text(3000)) for i in range(100)])
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        member.end(signal.SIGTERM)
        until(member.start().serves)
        Path(disk, "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (25 << 20)))
        compact(member, physical=False)
        until(lambda: "the compaction waits" in member.log() or "kvd: stopped" in member.log())
        Path(disk, "filler").unlink()
        self.assertNotIn("kvd: stopped", member.log())
        until(lambda: metric(member, "etcd_debugging_mvcc_db_compaction_last"), what="the end of the compaction")

    def test_long_keys_do_not_pile_up_in_the_manifest(self):
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log"))
        until(member.serves)
        key = "k" * 130_000
        for number in range(30):
            member.put(key, str(number), timeout=60)
            member.call("/v3/maintenance/defragment", {}, timeout=120)
        member.end()
        self.assertLess(max(path.stat().st_size for path in Path(disk, "data/state").glob("MANIFEST-*")), 4 << 20)
        until(member.start().serves)
        self.assertEqual(member.get(key), "29")

    def test_a_defragmentation_makes_room_for_the_keys_by_dropping_history(self):
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", SMALL_MEMTABLES))
        until(member.serves)
        value = random_text(3000)
        for _ in range(130):
            put_all(member, [(random_text(9), value) for _ in range(100)])
        for _ in range(60):
            put_all(member, [(b64("k"), random_text(1_000_000))])
        member.call("/v3/maintenance/defragment", {}, timeout=120)
        member.end(signal.SIGTERM)
        until(member.start().serves)
        compact(member, physical=True)
        Path(disk, "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (25 << 20)))
        self.expect_room_for_a_merge_of_everything(member)

    def test_a_long_read_ends_when_the_disk_gets_short(self):
        """It keeps the files of its moment."""
        disk = self.small_disk(400)
        member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", ["--max-txn-ops=20000"]))
        until(member.serves)
        for _ in range(5):
            put_all(member, [(b64(str(number)), "") for number in range(20_000)])
        Path(disk, "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (30 << 20)))
        until(lambda: NO_SPACE_SEEN in member.log())
        finds_nothing = {"request_range": {"key": "AA==", "range_end": "AA==", "revision": 1}}
        with self.assertRaisesRegex(Refused, "the read takes too long"):
            member.call("/v3/kv/txn", {"success": [finds_nothing] * 10_000}, timeout=60)

    def test_unread_range_streams_keep_no_old_values_on_the_disk(self):
        member = self.run_member(Member(KVD, "m0", self.directory + "/data", self.directory + "/log"))
        until(member.serves)
        for _ in range(8):
            for first in range(0, 2000, 100):
                put_all(member, [(b64(str(first + i)), b64("v" * 3900)) for i in range(100)])
            reader = self.enterContext(contextlib.closing(Connection(member.client)))
            reader.socket.settimeout(120)
            reader.request(1, head("/etcdserverpb.KV/RangeStream", **GRPC), message(field(1, b"\0") + field(2, b"\0")))
            next(kind for kind, _ in reader.frames() if kind == DATA)

        def is_small():
            """The last reader may still be making a piece, which keeps files."""
            member.call("/v3/maintenance/defragment", {}, timeout=120)
            return int(member.call("/v3/maintenance/status", {}, timeout=120)["dbSize"]) < 32 << 20

        until(is_small, seconds=40, what="a small state")  # the member closes such readers after a minute


class WithoutHeadroom(DiskCase):
    """Another program has taken it, and a merge of all keys is due."""

    def setUp(self):
        super().setUp()
        disk = self.small_disk(400)
        self.member = member = self.run_member(Member(KVD, "m0", disk + "/data", self.directory + "/log", SMALL_MEMTABLES))
        until(member.serves)
        value = random_text(3000)
        for first in range(0, 20_000, 100):
            put_all(member, [(b64(f"{number:05}"), value) for number in range(first, first + 100)])
        self.defragment()
        member.end(signal.SIGTERM)
        self.table_of_keys = max(self.tables(), key=os.path.getsize)
        until(member.start().serves)
        self.filler = Path(disk, "filler")
        self.filler.write_bytes(bytes(shutil.disk_usage(disk).free - (30 << 20)))
        self.numbers = iter(range(999))
        until(lambda: self.add_table() or metric(member, "kvd_store_abandoned_merges_total"), what="an attempt to merge")

    def tearDown(self):
        self.assertNotIn("kvd: stopped", self.member.log())
        self.assertNotIn("failed to change", self.member.log())

    def defragment(self):
        self.member.call("/v3/maintenance/defragment", {}, timeout=120)

    def delete(self, key, end):
        def is_done():
            with contextlib.suppress(Refused):  # a merge is trying just now
                return self.member.call("/v3/kv/deleterange", {"key": b64(key), "range_end": b64(end)}, timeout=120)

        until(is_done)

    def hash_of_keys(self):
        """Of those that add_table() leaves."""
        return hash(tuple(str(self.member.call("/v3/kv/range", {"key": b64(f"{n:02}"), "range_end": b64(f"{n:02}z")}, timeout=120)["kvs"])
                          for n in range(1, 19)))

    def add_table(self):
        """It spans nearly all keys. A backup begins with a flush."""
        number = next(self.numbers)
        self.delete(f"{number:05}", "")
        self.delete(f"{19_999 - number}", "")
        with contextlib.suppress(urllib.error.HTTPError):  # the last ones may not have ended yet
            with urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/v3/maintenance/snapshot", b"{}", 120) as backup:
                backup.read(1)

    def tables(self):
        return list(Path(self.member.data_dir, "state").glob("*.sst"))

    def test_the_member_goes_on_and_merges_when_there_is_room(self):
        before = self.hash_of_keys()
        until(lambda: self.add_table() or len(self.tables()) > 120, seconds=300, what="more tables than RocksDB would allow")  # history has half
        self.member.end()
        until(self.member.start().has_applied_all)
        self.add_table()
        self.assertTrue(self.table_of_keys.exists())
        self.filler.unlink()
        until(lambda: self.add_table() or not self.table_of_keys.exists(), what="the merge")
        self.assertEqual(self.hash_of_keys(), before)
        until(lambda: self.can_put(self.member, 0), what="a write")
        self.assertEqual(self.member.end(signal.SIGTERM), 0)

    def test_deleting_keys_is_a_way_out(self):
        self.delete("01", "2")
        compact(self.member, physical=True)
        self.defragment()
        until(lambda: self.can_put(self.member, 0), what="a write")


if __name__ == "__main__":
    unittest.main()
