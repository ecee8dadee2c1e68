#!/usr/bin/env python3
"""The archived log, and the restore to a time or a revision. usage: point_in_time_test.py KVD KVCTL"""
import concurrent.futures
import base64
import datetime
import glob
import hashlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import time
import unittest

from backup_case import KVD, BackupCase, metric
from kvd_process import b64, cluster, until
from s3_server import S3Server


def now():
    """A time that no change shares, because the times of changes are whole milliseconds."""
    time.sleep(0.002)
    text = datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=-3))).isoformat()
    time.sleep(0.002)
    return text


def put(member, value, key="k"):
    return int(member.put(key, value, timeout=60)["header"]["revision"])


def archived(*members):
    """Waits until all changes so far are in the archive."""
    since = time.time() + 0.001
    until(lambda: any(metric(m, "kvd_backup_log_last_success_timestamp_seconds") > since for m in members))


class PointInTime(BackupCase):
    def setUp(self):
        super().setUp()
        self.place = self.path("backups")

    def flags(self, schedule="every 1h", log="100ms"):
        return [f"--backup-schedule={schedule}", f"--backup-to={self.place}", f"--backup-log-interval={log}"]

    def files(self, pattern):
        return sorted(glob.glob(f"{self.place}/{pattern}"), key=lambda name: int(name.split("-")[-2].lstrip("i")))

    def timeline(self, member, other_than=None):
        return until(lambda: set(re.findall(r"timeline=(\w+)", member.log())[-1:]) - {other_than}).pop()

    def refused(self, *how):
        done = self.kvctl("restore", self.place, "--data-dir", self.path("refused"), *how)
        self.assertNotEqual(done.returncode, 0, done.stderr)
        self.assertFalse(os.path.exists(self.path("refused")))
        return done.stderr

    def value(self, *how, **env):
        return self.restored(self.place, "k", *how, **env)

    def test_a_replay_frees_the_space_of_what_was_compacted(self):
        member = self.start("m", *self.flags())
        archived(member)
        member.call("/v3/kv/put", {"key": b64("k"), "value": base64.b64encode(os.urandom(1_000_000)).decode()})
        for _ in range(10):
            for _ in range(30):
                revision = member.call("/v3/kv/put", {"key": b64("k"), "ignore_value": True}, 60)["header"]["revision"]
            member.call("/v3/kv/compaction", {"revision": revision}, 60)
            archived(member)
        data = self.restore(self.place)
        self.assertLess(sum(map(os.path.getsize, glob.glob(f"{data}/state/*.sst"))), 100_000_000)

    def test_every_revision_and_time_is_restored_across_a_change_of_leader(self):
        members = cluster(KVD, self.directory, 3, flags=["--unsafe-no-fsync", "--bcrypt-cost=4", "--snapshot-count=4",
                                                         "--snapshot-catchup-entries=2", *self.flags(log="1h")])
        for member in members:
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(member.serves() for member in members) and self.files("*.backup"))
        backed_up = time.time()
        # Writers at the same time share entries. The leader dies before it has archived any of them.
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            revisions = sorted(pool.map(lambda i: put(members[0], str(i)), range(96)))
        members[0].call("/v3/lease/grant", {"ID": 7, "TTL": 1000})
        members[0].call("/v3/auth/user/add", {"name": "alice", "password": "a"})
        put(members[0], "good")
        until(lambda: time.time() > backed_up + 1)
        before_the_mistake = now()
        members[0].call("/v3/auth/user/delete", {"name": "alice"})
        members[0].call("/v3/kv/deleterange", {"key": b64("k")})
        until(lambda: [m for m in members if metric(m, "etcd_server_is_leader")])[0].end()
        left = [m for m in members if m.running()]
        until(lambda: self.files(f"*-r{revisions[-1] + 2}-*.log") and left[0].serves())

        for revision in revisions if os.environ.get("KVD_TEST_LONG") else revisions[40:44]:
            data = self.restore(self.place, f"--to-revision={revision}")
            expected = left[0].call("/v3/maintenance/hashkv", {"revision": revision})["hash"]
            self.assertEqual(self.kvctl("hashkv", data).stdout.split(", ")[:2], [str(expected), str(revision)])
        self.assertEqual(self.kvctl("snapshot", "list", "--verify", self.place).returncode, 0)
        self.assertEqual(len(self.files("*.backup")), 1)

        for member in members:
            member.end()
            shutil.rmtree(member.data_dir)
            pathlib.Path(self.path("m.yml")).write_text(
                f"name: {member.name}\ndata-dir: {member.data_dir}\ninitial-cluster: {member.flags[0].split('=', 1)[1]}\n"
                f"listen-peer-urls: [\"http://127.0.0.1:{member.peer}\"]\n")
            done = self.kvctl("restore", self.place, "--to-time", before_the_mistake, "--config-file", self.path("m.yml"))
            self.assertEqual(done.returncode, 0, done.stderr)
        for member in members:
            member.start()
        until(lambda: all(member.serves() for member in members))
        self.assertEqual([member.get("k") for member in members], ["good"] * 3)
        self.assertEqual(members[0].call("/v3/auth/user/list", {})["users"], ["alice"])
        self.assertEqual(members[0].call("/v3/lease/leases", {})["leases"], [{"ID": "7"}])
        until(lambda: any(metric(m, "kvd_backup_log_last_success_timestamp_seconds") for m in members))
        self.assertIn("several clusters", self.refused("--latest"))

        # A leader that loses its majority archives what it has.
        leader = until(lambda: [m for m in members if metric(m, "etcd_server_is_leader") and
                                metric(m, "kvd_backup_log_last_success_timestamp_seconds")])[0]
        last = put(leader, "last")
        for member in set(members) - {leader}:
            member.end()
        timeline = self.timeline(leader)
        until(lambda: self.files(f"*-r{last}-t{timeline}-*.log"))

        # Without its backups, the older cluster does not pass for the latest.
        leader.end()
        for backup in self.files(f"*-t{timeline}*.backup"):
            os.remove(backup)
        self.assertIn("a newer log whose backups are missing", self.refused("--latest"))

    def test_no_later_revision_passes_for_one_among_leases_that_expired_together(self):
        [member] = cluster(KVD, self.directory, 1, flags=self.flags())
        self.addCleanup(member.end)
        until(member.start().serves)
        until(lambda: self.files("*.backup"))
        for lease in range(1, 5):
            member.call("/v3/lease/grant", {"ID": lease, "TTL": 5})
            last = int(member.call("/v3/kv/put", {"key": b64(f"k{lease}"), "lease": lease})["header"]["revision"])
        member.end(signal.SIGTERM)
        until(member.start().serves)  # it counts all their times from one moment
        until(lambda: not member.call("/v3/lease/leases", {}).get("leases"), 60)
        archived(member)
        done = self.kvctl("restore", self.place, "--data-dir", self.path("restored"), f"--to-revision={last + 1}")
        self.assertRegex(done.stdout + done.stderr,
                         rf"restore to revision {last} or \d+" if done.returncode else rf"revision\W+{last + 1}\b")

    def test_gaps_and_damage_are_named(self):
        member = self.start("m", *self.flags())
        archived(member)
        for value in "abc":
            put(member, value)
            archived(member)
        member.end()
        for how, why in ((["--to-revision=5"], "ends before revision 5"), (["--to-time=2001-01-01"], "the earliest state"),
                         (["--to-time=2999-01-01"], "no change after that time"), (["--to-time=2999-02-30"], "not a time"),
                         (["--to-revision=0"], "at least 1"), (["--latest", "--to-revision=2"], "only one of"),
                         ([], "needs --latest"), (["--latest", "--timeline=x"], "no such backups")):
            self.assertIn(why, self.refused(*how))
        second, third = (pathlib.Path(name) for name in self.files("*.log")[-2:])
        whole = second.read_bytes()

        def signed(data):
            return data + hashlib.sha256(data).digest()

        for data, why in ((whole[:-33] + b"x" + whole[-32:], "SHA-256"), (b"", "SHA-256"),
                          (third.read_bytes(), "another name"), (signed(whole[:-33]), "ends early"),
                          (signed(whole[:-33] + b"x"), "differ at entry")):
            second.write_bytes(data)
            self.assertRegex(self.refused("--latest"), f"{second.name}.*{why}.*--to-revision 2")
        second.write_bytes(whole[:-1])
        checked = self.kvctl("snapshot", "list", "--verify", self.place)
        self.assertEqual((checked.returncode, second.name in checked.stderr), (1, True))
        second.unlink()
        self.assertRegex(self.refused("--to-revision=4"), r"gap: entries \d+ to \d+ are missing.*--to-revision 2")
        self.assertIn("gap: the log is missing", self.kvctl("snapshot", "list", self.place).stdout)
        self.assertEqual(self.value("--to-revision=2"), "a")
        # A leader that still has the entries fills the gap.
        until(member.start().serves)
        archived(member)
        self.assertEqual(self.value("--to-revision=3"), "b")

        # A change that was made without the settings has no time, so it can't be placed.
        member.end()
        flags, member.flags = member.flags, []
        until(member.start().serves)
        until(lambda: time.time() > os.path.getmtime(self.files("*.backup")[0]) + 1.1)
        before = now()
        put(member, "d")
        member.end()
        member.flags = flags
        until(member.start().serves)
        archived(member)
        self.assertRegex(self.refused("--to-time", before), "without a time.*--to-revision 4")

    def test_a_time_is_refused_where_the_times_of_the_backups_go_backwards(self):
        member = self.start("m", *self.flags("every 1s"))
        archived(member)
        put(member, "wanted")
        made = metric(member, 'kvd_backups_total{result="ok"}')
        until(lambda: metric(member, 'kvd_backups_total{result="ok"}') >= made + 3)
        moment = now()
        made = metric(member, 'kvd_backups_total{result="ok"}')
        until(lambda: put(member, "later") and metric(member, 'kvd_backups_total{result="ok"}') >= made + 4)
        archived(member)
        member.end()
        newest = max(self.files("*.backup"))
        os.rename(newest, re.sub(r"-\d{8}T", "-19700101T", newest))
        right, misdated = (shlex.split(line)[0] for line in self.refused("--to-time", moment).splitlines()[1:])
        self.assertIn("-19700101T", misdated)
        self.assertEqual(self.restored(right, "k", "--to-time", moment), "wanted")

    def test_a_file_that_is_not_what_its_name_says_is_refused(self):
        member, other = self.start("m", *self.flags()), self.start("other")
        archived(member)
        put(member, "a")
        archived(member)
        member.end()

        def refused(file):
            self.assertIn(file.name, self.refused("--latest"))
            checked = self.kvctl("snapshot", "list", "--verify", self.place)
            self.assertEqual((checked.returncode, file.name in checked.stderr), (1, True))

        backup, last = (pathlib.Path(self.files(kind)[-1]) for kind in ("*.backup", "*.log"))
        whole = backup.read_bytes()
        self.assertEqual(self.kvctl(f"--endpoints=127.0.0.1:{other.client}", "snapshot", "save", backup).returncode, 0)
        refused(backup)
        backup.write_bytes(whole)
        for make in os.mkfifo, lambda path: os.symlink("nowhere", path):
            last.unlink()
            make(last)
            refused(last)

    def test_a_damaged_backup_names_the_older_one_and_how_to_restore_it(self):
        member = self.start("m", *self.flags("every 1s"))
        archived(member)
        for value in "ab":
            revision = put(member, value)
            until(lambda: self.files(f"*-r{revision}-*.backup"))
        put(member, "c")
        archived(member)
        member.end()
        # One backup of each revision stays.
        by_revision = {int(re.search(r"-r(\d+)-", os.path.basename(name))[1]): name for name in self.files("*.backup")}
        for name in set(self.files("*.backup")) - {by_revision[2], by_revision[3]}:
            os.remove(name)
        older, newest = pathlib.Path(by_revision[2]), pathlib.Path(by_revision[3])

        def advised(*how):
            said = self.refused(*how)
            self.assertIn("The next older backup is", said)
            return shlex.split(said.splitlines()[-1])

        log = pathlib.Path(self.files("*.log")[-1])
        whole = log.read_bytes()
        log.write_bytes(whole[:-1])
        self.assertNotIn("older backup", self.refused("--latest"), "the log is damaged, not the backup")
        log.write_bytes(whole)

        whole = newest.read_bytes()
        flipped = bytearray(whole)
        flipped[len(whole) // 2] ^= 1
        for data in b"", whole[:-100], flipped:
            newest.write_bytes(data)
            self.assertEqual(advised("--latest"), ["--to-revision", "4", str(older)])
        self.assertEqual(self.restored(older, "k", "--to-revision", "4"), "c")
        self.assertEqual(advised("--to-revision=3"), [str(older)])
        for name in self.files("*.log"):
            os.remove(name)
        self.assertEqual(advised("--latest"), ["--latest", str(older)])
        self.assertEqual(self.restored(older, "k", "--latest"), "a")
        older.unlink()
        self.assertIn("There is no older backup", self.refused("--latest"))

    def start_with_a_gap(self, before_start=lambda member: None):
        member = self.start("m", *self.flags(log="1h"))
        until(lambda: metric(member, "kvd_backup_log_last_success_timestamp_seconds"))
        member.end(signal.SIGTERM)
        flags = member.flags

        def log_was_cut():
            member.flags = ["--unsafe-no-fsync", "--snapshot-count=4", "--snapshot-catchup-entries=1"]
            until(member.start().serves)
            for _ in range(20):
                put(member, "not archived")
                time.sleep(0.02)
            member.end(signal.SIGTERM)
            member.flags = flags
            before_start(member)
            until(member.start().serves)
            until(lambda: metric(member, "kvd_backup_log_last_success_timestamp_seconds") or metric(member, "kvd_backup_log_gaps_total"))
            return metric(member, "kvd_backup_log_gaps_total") or member.end(signal.SIGTERM)

        until(log_was_cut)
        return member

    def test_the_log_after_a_gap_does_not_count_as_archived_before_a_backup(self):
        member = self.start_with_a_gap(lambda member: os.makedirs(member.data_dir + "/backup/scheduled/in the way", exist_ok=True))
        until(lambda: metric(member, 'kvd_backups_total{result="failed"}'))
        self.assertEqual(metric(member, "kvd_backup_log_last_success_timestamp_seconds"), 0)

    def test_a_backup_ends_a_gap_and_a_member_that_stops_archives_the_rest(self):
        member = self.start_with_a_gap()
        until(lambda: metric(member, "kvd_backup_log_last_success_timestamp_seconds"))
        self.assertEqual(metric(member, 'kvd_backups_total{result="ok"}'), 1)
        lost = int(re.search(r"has a gap.*after_revision=(\d+)", member.log())[1]) + 1
        self.assertIn("has a gap", self.refused(f"--to-revision={lost}"))
        put(member, "last")
        member.end(signal.SIGTERM)
        self.assertEqual(self.value(), "last")

    def test_what_was_archived_below_a_mount_point_is_written_again(self):
        mounted, below = self.path("mounted"), self.path("below")

        def lead_to(directory):
            os.makedirs(directory, exist_ok=True)
            os.symlink(directory, self.place + ".new")
            os.rename(self.place + ".new", self.place)

        lead_to(mounted)
        member = self.start("m", *self.flags())
        for directory in mounted, below, mounted:
            lead_to(directory)
            put(member, directory)
            archived(member)
        put(member, "last")
        member.end(signal.SIGTERM)
        self.assertIn("mounted or unmounted", member.log())
        self.assertEqual(self.value(), "last")

    def test_a_bucket_that_fails_for_a_while_loses_nothing_and_gets_no_token(self):
        s3 = S3Server()
        self.addCleanup(s3.stop)
        self.place, env = "s3://bucket/kvd", s3.environment()
        member = self.start("m", *self.flags(), "--bcrypt-cost=4", "--snapshot-count=4", "--snapshot-catchup-entries=1",
                            env=env)
        archived(member)
        s3.spoil = lambda data: data[1:]
        revisions = [put(member, str(i)) for i in range(30)]
        until(lambda: metric(member, 'kvd_backup_log_files_total{result="failed"}') >= 4)
        for i in range(9):  # more than one file takes
            put(member, "x" * 1_000_000, key=f"large/{i}")
        revisions.append(put(member, "last"))
        s3.spoil = lambda data: data
        member.call("/v3/auth/role/add", {"name": "root"})
        member.call("/v3/auth/user/add", {"name": "root", "password": "secret"})
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.call("/v3/auth/enable", {})
        token = member.call("/v3/auth/authenticate", {"name": "root", "password": "secret"})["token"]
        archived(member)
        self.assertEqual([name for name, data in s3.objects.items() if token.split(".")[0].encode() in data], [])
        self.assertEqual(self.value(f"--to-revision={revisions[3]}", **env), "3")
        self.assertEqual(self.value(f"--to-revision={revisions[-1]}", **env), "last")

    def test_a_log_that_always_lags_does_not_keep_a_backup_from_ending(self):
        s3 = S3Server()
        self.addCleanup(s3.stop)
        self.place = "s3://bucket/kvd"
        member = self.start("m", *self.flags("every 2s"), env=s3.environment())
        for i in range(10):
            put(member, os.urandom(500_000).hex(), key=f"large/{i}")
        s3.spoil = lambda data: time.sleep(1) or data
        made = metric(member, 'kvd_backups_total{result="ok"}')
        until(lambda: put(member, "more") and metric(member, 'kvd_backups_total{result="ok"}') >= made + 2)

    def test_clusters_with_one_id_keep_apart_and_each_removes_only_its_own(self):
        same = "--initial-advertise-peer-urls=http://localhost:2380"
        quiet, busy = self.start("quiet", same, *self.flags()), self.start("busy", same, *self.flags("every 1s keep 1"))
        archived(quiet)
        archived(busy)
        self.assertEqual(quiet.put("k", "quiet")["header"]["cluster_id"], busy.put("k", "busy")["header"]["cluster_id"])
        archived(quiet)
        kept = self.files(f"*-t{self.timeline(quiet)}-*")
        own = f"*-t{self.timeline(busy)}-*"
        until(lambda: put(busy, "busy") and self.files(own + ".log"))
        old = self.files(own + ".log") + self.files(own + ".backup")
        archived(busy)
        until(lambda: not any(map(os.path.exists, old)))
        self.assertTrue(all(map(os.path.exists, kept)))
        self.assertIn(f"--timeline {self.timeline(quiet)}", self.refused("--latest"))
        for member in (quiet, busy):
            member.end()
            self.assertEqual(self.value("--latest", "--timeline", self.timeline(member)), member.name)

        # A copy of a data directory has the timeline too, and must leave it. So must a cluster that was forced.
        shutil.copytree(quiet.data_dir, self.path("copy"))
        until(quiet.start().serves)
        put(quiet, "original")
        archived(quiet)
        copy = self.start("copy", same, *self.flags("every 1s keep 1"))
        self.timeline(copy, other_than=self.timeline(quiet))
        archived(copy)
        self.assertEqual(self.value("--latest", "--timeline", self.timeline(quiet)), "original")
        before = self.timeline(busy)
        busy.flags.append("--force-new-cluster")
        self.timeline(busy.start(), other_than=before)


if __name__ == "__main__":
    unittest.main()
