#!/usr/bin/env python3
"""Backups that the cluster makes by itself, to a directory and to a server that speaks S3, and the restore of the newest.

usage: scheduled_backups_test.py KVD KVCTL
"""
import os
import subprocess
import unittest

from backup_case import KVD, BackupCase, metric
from kvd_process import cluster, until
from s3_server import S3Server


class ScheduledBackups(BackupCase):
    def test_one_member_of_three_makes_them_and_the_next_leader_goes_on(self):
        place = self.path("backups")
        members = cluster(KVD, self.directory, 3,
                          flags=["--unsafe-no-fsync", "--backup-schedule=every 1s keep 2", f"--backup-to={place}",
                                 "--backup-log-interval=0"])
        for member in members:
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(member.serves() for member in members))
        members[0].put("k", "first")

        def makers():
            return [m for m in members if m.running() and metric(m, 'kvd_backups_total{result="ok"}') > 0]

        until(lambda: makers() and metric(makers()[0], 'kvd_backups_total{result="ok"}') >= 3)
        self.assertEqual(len(makers()), 1)
        self.assertLessEqual(len(os.listdir(place)), 4)  # two, one that is being written, one that is about to go
        self.assertGreater(metric(makers()[0], "kvd_backup_last_success_timestamp_seconds"), 1.7e9)
        self.assertEqual(metric(makers()[0], "kvd_backup_interval_seconds"), 1)
        makers()[0].end()
        left = [m for m in members if m.running()]
        until(lambda: any(m.serves() for m in left) and makers())
        next(m for m in left if m.serves()).put("k", "second")
        self.assertEqual(until(lambda: self.restored(place, "k") == "second"), True)

    def test_a_bucket_holds_small_and_large_ones(self):
        s3 = S3Server()
        self.addCleanup(s3.stop)
        env = s3.environment()
        s3.failures = 2  # are tried again
        member = self.start("m", "--backup-schedule=every 1s keep 3", "--backup-to=s3://bucket/a b/", env=env)
        member.put("k", "small")
        until(lambda: self.restored("s3://bucket/a b", "k", **env) == "small" if s3.objects else False)
        for i in range(20):
            member.put(f"large/{i}", os.urandom(500_000).hex())
        member.put("k", "large")
        until(lambda: any("partNumber=2" in request for request in s3.requests))
        until(lambda: self.restored("s3://bucket/a b", "k", **env) == "large")
        listed = self.kvctl("snapshot", "list", "s3://bucket/a b", **env).stdout
        self.assertRegex(listed, r"(?m)^TIME +SIZE +REVISION +TIMELINE +NAME\n"
                                 r".*kvd-[0-9a-f]{16}-\d{8}T\d{6}Z-r\d+-t[0-9a-f]{8}-i\d+-[0-9a-f]{8}\.backup$")
        self.assertEqual([name for name in os.listdir(self.directory) if name.endswith(".backup")], [])

        # One that is damaged on its way is noticed, and not kept.
        s3.spoil = lambda data: data[:-40] + bytes([data[-40] ^ 1]) + data[-39:]
        until(lambda: metric(member, 'kvd_backups_total{result="failed"}') > 0)
        self.assertIn("its SHA-256 does not match", member.log())
        s3.spoil = lambda data: data
        self.assertEqual(self.restored("s3://bucket/a b", "k", **env), "large")

        refused = self.kvctl("snapshot", "list", "s3://bucket", **{**env, "AWS_SECRET_ACCESS_KEY": "wrong"})
        self.assertIn("SignatureDoesNotMatch", refused.stderr)

    def test_what_can_not_work_is_refused_at_the_start(self):
        for flags, why in ((["--backup-schedule=every 1h"], "need each other"),
                           (["--backup-log-interval=1s"], "needs --backup-schedule"),
                           (["--backup-log-interval=1ms"], "from 100ms to 1h"),
                           (["--backup-schedule=hourly", "--backup-to=x"], "is not a schedule"),
                           (["--backup-schedule=every 1h keep 0", "--backup-to=x"], "is not a schedule"),
                           (["--backup-schedule=every 1h", "--backup-to=ftp://x/y"], "neither a directory nor s3"),
                           (["--backup-schedule=every 1h", "--backup-to=s3://b"], "AWS_ACCESS_KEY_ID")):
            env = {k: v for k, v in os.environ.items() if not k.startswith("AWS_")}
            done = subprocess.run([KVD, f"--data-dir={self.path('none')}", *flags], capture_output=True, text=True,
                                  timeout=30, check=False, env=env)
            self.assertEqual(done.returncode, 1)
            self.assertIn(why, done.stderr)
        empty = self.kvctl("snapshot", "restore", "--latest", self.directory, "--data-dir", self.path("new"))
        self.assertIn("there is no backup in", empty.stderr)


if __name__ == "__main__":
    unittest.main()
