#!/usr/bin/env python3
"""Full disks, really full ones: a member refuses writes with an error message, loses nothing, and continues when
there is space again.

usage: disk_full_test.py KVD
One test needs the path of fault_shim.so in KVD_TEST_SHIM.
Each test mounts a small tmpfs. For that it must be root or be allowed to create a mount namespace;
otherwise it is skipped.
"""
import base64
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request
from concurrent import futures
from pathlib import Path

from http2 import DATA, GRPC, Connection, field, head, message
from kvd_process import Member, Refused, Unreachable, b64, cluster, until

KVD = os.path.abspath(sys.argv.pop(1))
SHIM = os.environ.get("KVD_TEST_SHIM")
NO_SPACE = "etcdserver: mvcc: database space exceeded"
SMALL_MEMTABLES = ["--memory-budget=128MiB"]
NO_SPACE_SEEN = "the disk is nearly full"


def value_of(number, size=16 << 10):
    """Text that does not compress."""
    state, parts = number * 2654435761 + 12345, []
    while len(parts) * 8 < size:
        state = (state * 6364136223846793005 + 1442695040888963407) % (1 << 64)
        parts.append(f"{state >> 32:08x}")
    return "".join(parts)[:size]


def random_text(size):
    return base64.b64encode(os.urandom(size)).decode()


def put_all(member, pairs):
    member.call("/v3/kv/txn", {"success": [{"request_put": {"key": key, "value": value}} for key, value in pairs]}, timeout=60)


def compact(member, physical):
    revision = member.call("/v3/kv/range", {"key": "AA=="}, timeout=60)["header"]["revision"]
    member.call("/v3/kv/compaction", {"revision": revision, "physical": physical}, timeout=120)


def metric(member, pattern):
    """The sum of the series that match."""
    with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as page:
        return int(sum(map(float, re.findall(rf"\n{pattern} (\S+)", page.read().decode()))))


class DiskFull(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-full-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.members = []
        self.acknowledged = {}

    def small_disk(self, megabytes, name="disk"):
        path = os.path.join(self.directory, name)
        os.mkdir(path)
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", path],
                                 capture_output=True, text=True)
        if mounted.returncode != 0:
            self.skipTest(f"a tmpfs can't be mounted here: {mounted.stderr.strip()}")
        self.addCleanup(subprocess.run, ["umount", "-l", path])
        return path

    def resize(self, path, megabytes):
        subprocess.run(["mount", "-o", f"remount,size={megabytes}m", path], check=True)

    def fill(self, path, name="filler"):
        """Fills the disk to the last byte; returns the file that does it."""
        filler = os.path.join(path, name)
        with open(filler, "wb", buffering=0) as file:
            for size in (1 << 20, 4096, 1):
                try:
                    while file.write(b"\0" * size):
                        pass
                except OSError:
                    pass
        return filler

    def run_member(self, member):
        self.members.append(member)
        self.addCleanup(member.end)
        member.start()
        return member

    def put(self, member, number):
        key, value = f"k{number}", value_of(number)
        member.put(key, value)
        self.acknowledged[key] = value

    def write_until_refused(self, member, first=0, most=20000):
        """Writes one key after the other; returns the error message of the refusal and the number of
        accepted writes."""
        for number in range(first, first + most):
            try:
                self.put(member, number)
            except Refused as refused:
                return str(refused), number - first
        raise AssertionError("it was never refused")

    def nothing_is_lost(self, member, serializable=False):
        for key, value in self.acknowledged.items():
            self.assertEqual(member.get(key, serializable), value, f"{key} of {len(self.acknowledged)}")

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

    def test_etcds_data_that_does_not_fit_twice_is_refused(self):
        data = os.path.join(self.small_disk(32), "data")
        for path in ("member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"):
            os.makedirs(os.path.dirname(os.path.join(data, path)))
            with open(os.path.join(data, path), "wb") as file:
                file.write(bytes(1 << 20))
        member = self.run_member(Member(KVD, "m0", data, self.directory + "/log"))
        self.assertEqual(member.process.wait(timeout=60), 1)
        self.assertIn("converting etcd's data needs up to", member.log())

    def test_one_member_refuses_before_the_disk_is_full_and_goes_on_when_there_is_room(self):
        disk = self.small_disk(96)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(member.serves)
        words, taken = self.write_until_refused(member)
        self.assertEqual(words, NO_SPACE)
        self.assertGreater(taken, 500, "a small disk is still of use")
        until(member.alarms)
        self.assertEqual(member.alarms()[0]["alarm"], "NOSPACE")
        self.assertEqual(member.health(), {"health": "false", "reason": "ALARM NOSPACE"})
        self.assertEqual(member.health("?exclude=NOSPACE"), {"health": "true", "reason": ""})
        # A merge may end, and the alarm with it, before the member looks.
        until(lambda: self.write_until_refused(member) and "the disk is nearly full" in member.log())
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
        self.resize(disk, 2000)
        member.call("/v3/maintenance/defragment", {}, timeout=120)  # so that no merge of head is due
        self.resize(disk, 400)
        compact(member, physical=False)
        until(lambda: "the compaction waits" in member.log(), what="a pause")
        self.resize(disk, 2000)
        until(lambda: metric(member, "etcd_debugging_mvcc_db_compaction_last"), what="the end of the compaction")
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

    def can_put(self, member, number):
        try:
            self.put(member, number)
            return True
        except (Refused, Unreachable):
            return False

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
        operators = [data / "snapshots/monday.db", data / "backup/monday.db", data / "backup/20260105/kvd.db"]
        for file in operators:
            file.parent.mkdir(exist_ok=True)
            file.write_text("precious")
        for leftover in "snapshots/incoming/state", "snapshots/outgoing-0000000000000001", "backup/1":
            member.end()
            (data / leftover).mkdir(parents=True)
            self.fill(data / leftover, "000009.sst")
            member.start()
            until(member.serves, what=f"a start in spite of {leftover}")
        self.assertEqual([file.read_text() for file in operators], ["precious"] * 3)
        self.nothing_is_lost(member)

    def test_but_it_leaves_the_files_of_a_member_that_runs(self):
        data = Path(self.small_disk(96)) / "data"
        until(self.run_member(Member(KVD, "m0", str(data), self.directory + "/log")).serves)
        (data / "snapshots/incoming").mkdir(parents=True)
        filler = self.fill(data / "snapshots/incoming")
        second = self.run_member(Member(KVD, "m0", str(data), self.directory + "/second-log"))
        until(lambda: "waiting for free space" in second.log())
        self.assertTrue(os.path.exists(filler))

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

    def test_waiting_for_room_ends_by_a_signal(self):
        disk = self.small_disk(16)
        filler = self.fill(disk)
        member = self.run_member(Member(KVD, "m0", os.path.join(disk, "data"), self.directory + "/log"))
        until(lambda: "waiting for free space" in member.log())
        self.assertEqual(member.end(15), 0)
        os.remove(filler)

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

    def test_nor_does_that_of_one_that_has_no_room_to_catch_up(self):
        *sound, short = self.three_of_which_the_last_is_nearly_full(32, ["--snapshot-count=100", "--snapshot-catchup-entries=50"])
        short.end()
        for number in range(40):
            until(lambda: self.can_put(sound[0], number))
            sound[0].put(f"big{number}", value_of(number, 1 << 20))
        for number in range(500):
            until(lambda: self.can_put(sound[0], number))
        short.start()
        until(lambda: "failed to fetch a snapshot" in short.log())
        status = sound[0].call("/v3/maintenance/status", {})
        leader, follower = sound if status["leader"] == status["header"]["member_id"] else reversed(sound)
        follower.end()
        time.sleep(2)  # in which the short one may raise the alarm that stops all writes
        follower.start()
        until(lambda: self.can_put(leader, 0), what="a write")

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
