#!/usr/bin/env python3
"""Backups that the cluster makes by itself, to a directory and to a server that speaks S3, and the restore of the newest.

usage: scheduled_backups_test.py KVD KVCTL
KVD_TEST_LONG=1 also waits until a mount that hangs is given up.
"""
import contextlib
import glob
import http.server
import os
import pathlib
import signal
import subprocess
import threading
import unittest
from unittest import mock

from backup_case import KVD, BackupCase, metric
from certificates import Authority
from hanging_mount import let_hang
from kvd_process import cluster, until
from s3_server import Handler, S3Server

END = b"</ListBucketResult>"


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

    def start_and_lose_the_mount(self):
        os.mkdir(mount := self.path("mount"))
        member = self.start("m", "--backup-schedule=every 1s keep 2", f"--backup-to={mount}/backups", "--backup-log-interval=100ms",
                            f"--audit-log={mount}/audit")
        until(lambda: metric(member, 'kvd_backups_total{result="ok"}') > 0)
        mount_anew = let_hang(self, mount)
        member.put("k", "lost in the audit log", timeout=60)
        return member, mount_anew

    def test_a_member_stops_while_the_mount_of_its_backups_and_its_audit_log_hangs(self):
        member, _ = self.start_and_lose_the_mount()
        member.process.terminate()
        self.assertEqual(member.process.wait(timeout=50), 0)
        self.assertRegex(member.log(), "the audit log can't be written.*has not answered")

    @unittest.skipUnless(os.environ.get("KVD_TEST_LONG"), "takes minutes")
    def test_both_report_that_and_go_on_once_it_is_mounted_anew(self):
        member, mount_anew = self.start_and_lose_the_mount()
        until(lambda: "/audit: the file system has not answered" in member.log(), seconds=120)
        until(lambda: "/backups: the file system has not answered" in member.log(), seconds=240)
        mount_anew()
        member.put("k", "later", timeout=60)
        until(lambda: '"missing_lines":1' in pathlib.Path(self.path("mount/audit")).read_text())
        made = metric(member, 'kvd_backups_total{result="ok"}')
        until(lambda: metric(member, 'kvd_backups_total{result="ok"}') > made + 1, seconds=600)
        self.assertEqual(self.restored(self.path("mount/backups"), "k"), "later")

    def test_the_log_stops_before_a_bucket_has_too_many_files_to_be_listed(self):
        list_own = Handler.list
        # With the first backup and two files of the log, that is the limit.
        others = [f"<Contents><Key>kvd-{1:016}-20260101T000000Z-r{number}.backup</Key></Contents>" for number in range(899_997)]

        def list_others_first(handler, store, bucket, asked):
            first = int(asked.get("continuation-token", 0))
            if first >= len(others):
                return list_own(handler, store, bucket, {"prefix": asked["prefix"]})
            page = "".join(others[first:first + 1000]) + f"<NextContinuationToken>{first + 1000}</NextContinuationToken>"
            return handler.answer(200, b"<ListBucketResult>" + page.encode() + END)
        self.enterContext(mock.patch.object(Handler, "list", list_others_first))
        server = S3Server()
        self.addCleanup(server.stop)
        member = self.start("m", "--backup-schedule=every 1h", "--backup-to=s3://bucket", "--backup-log-interval=100ms",
                            env=server.environment())
        until(lambda: member.put("k", "") and ("too many files" in member.log() or len(server.objects) > 3), seconds=300)
        self.assertEqual(sorted(name.rsplit(".")[-1] for name in server.objects), ["backup", "log", "log"])
        self.assertIn("very many files", member.log())

    def test_a_bucket_holds_small_and_large_ones(self):
        s3 = S3Server()
        self.addCleanup(s3.stop)
        env = s3.environment()
        s3.failures = 2  # are tried again
        member = self.start("m", "--backup-schedule=every 1s keep 3", "--backup-to=s3://bucket/a &b/", env=env)
        member.put("k", "small")
        until(lambda: self.restored("s3://bucket/a &b", "k", **env) == "small" if s3.objects else False)
        for i in range(20):
            member.put(f"large/{i}", os.urandom(500_000).hex())
        member.put("k", "large")
        until(lambda: any("partNumber=2" in request for request in s3.requests))
        until(lambda: self.restored("s3://bucket/a &b", "k", **env) == "large")
        listed = self.kvctl("snapshot", "list", "s3://bucket/a &b", **env).stdout
        self.assertRegex(listed, r"(?m)^TIME +SIZE +REVISION +TIMELINE +NAME\n"
                                 r".*kvd-[0-9a-f]{16}-\d{8}T\d{6}Z-r\d+-t[0-9a-f]{8}-i\d+-[0-9a-f]{8}\.backup$")
        self.assertEqual([name for name in os.listdir(self.directory) if name.endswith(".backup")], [])

        # One that is damaged on its way is noticed, and not kept.
        s3.spoil = lambda data: data[:-40] + bytes([data[-40] ^ 1]) + data[-39:]
        until(lambda: metric(member, 'kvd_backups_total{result="failed"}') > 0)
        until(lambda: "its SHA-256 does not match" in member.log(), what="the reason in the log")  # it follows the count
        s3.spoil = lambda data: data
        self.assertEqual(self.restored("s3://bucket/a &b", "k", **env), "large")

        refused = self.kvctl("snapshot", "list", "s3://bucket", **{**env, "AWS_SECRET_ACCESS_KEY": "wrong"})
        self.assertIn("SignatureDoesNotMatch", refused.stderr)

    def test_a_download_goes_on_whether_or_not_the_bucket_serves_ranges(self):
        for ignores_ranges in (False, True):
            s3 = S3Server()
            self.addCleanup(s3.stop)
            s3.cuts, s3.ignores_ranges, env = True, ignores_ranges, s3.environment()
            member = self.start(f"m{ignores_ranges}", "--backup-schedule=every 1s keep 100", "--backup-to=s3://bucket", env=env)
            member.put("k", "v")
            until(lambda: s3.objects and self.restored("s3://bucket", "k", **env) == "v")
            self.assertEqual(metric(member, 'kvd_backups_total{result="failed"}'), 0)
            member.end()

    def test_the_certificate_of_a_bucket_must_name_its_host(self):
        authority = Authority(self.directory, "ca")
        for dialled, hosts, is_accepted in (("localhost", ["localhost"], True), ("127.0.0.1", ["127.0.0.1"], True),
                                            ("localhost", ["other"], False), ("127.0.0.1", ["127.0.0.2"], False),
                                            ("localhost", [], False)):
            with self.subTest(dialled=dialled, hosts=hosts):
                s3 = S3Server(tls=authority.issue("s3", cn=dialled, hosts=hosts))
                self.addCleanup(s3.stop)
                s3.url = s3.url.replace("localhost", dialled)
                listed = self.kvctl("snapshot", "list", "s3://bucket", SSL_CERT_FILE=authority.ca, **s3.environment())
                self.assertEqual(bool(s3.requests), is_accepted, listed.stderr)
                self.assertEqual("certificate verify failed" in listed.stderr, not is_accepted, listed.stderr)

    def test_a_damaged_table_makes_no_backup_and_removes_none(self):
        place = self.path("backups")
        member = self.start("m")
        for i in range(20):
            member.put(f"k{i}", os.urandom(50_000).hex())
        member.end(signal.SIGTERM)
        member.flags += ["--backup-schedule=every 1s keep 1", f"--backup-to={place}"]
        until(member.start().serves)
        until(lambda: metric(member, 'kvd_backups_total{result="ok"}'))
        table = max(glob.glob(f"{member.data_dir}/state/*.sst"), key=os.path.getsize)
        with open(table, "r+b") as file:
            middle = os.path.getsize(table) // 2
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, middle)[0] ^ 1]), middle)
        saved = self.kvctl(f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", self.path("saved.db"))
        self.assertIn(f"{os.path.basename(table)} is damaged", saved.stderr)
        self.assertFalse(os.path.exists(self.path("saved.db")))
        until(lambda: "scheduled backup failed" in member.log())
        member.end()
        self.assertEqual(self.kvctl("snapshot", "list", "--verify", place).returncode, 0)
        self.restore(place)

    def test_a_leader_that_is_known_to_be_corrupt_makes_none_and_removes_none(self):
        place = self.path("backups")
        member = self.start("m", "--backup-schedule=every 1s keep 1", f"--backup-to={place}")
        until(lambda: metric(member, 'kvd_backups_total{result="ok"}'))
        own = member.put("k", "")["header"]["member_id"]
        member.call("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": own, "alarm": "CORRUPT"})
        until(lambda: "scheduled backup failed" in member.log(), seconds=60)
        sound = glob.glob(f"{place}/*.backup")
        failed = metric(member, 'kvd_backups_total{result="failed"}')
        until(lambda: metric(member, 'kvd_backups_total{result="failed"}') > failed + 1)
        self.assertEqual((len(sound), glob.glob(f"{place}/*.backup")), (1, sound))

    def test_a_restore_with_settings_of_discovery_needs_the_members(self):
        backup = self.path("saved.db")
        self.assertEqual(self.kvctl(f"--endpoints=127.0.0.1:{self.start('m').client}", "snapshot", "save", backup).returncode, 0)
        for flags, refused in ([], True), (["--initial-cluster=default=http://localhost:2380"], False):
            done = self.kvctl("snapshot", "restore", backup, "--data-dir", self.path("new"), *flags, ETCD_DISCOVERY_SRV="example.com")
            self.assertEqual((done.returncode != 0, "give --initial-cluster" in done.stderr), (refused, refused), done.stderr)

    def test_a_restore_warns_of_a_backup_whose_member_was_corrupt(self):
        member = self.start("m")
        own = member.put("k", "")["header"]["member_id"]
        for named, warns in ("1", False), (own, True):
            member.call("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": named, "alarm": "CORRUPT"})
            backup = self.path(f"{named}.db")
            self.assertEqual(self.kvctl(f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", backup).returncode, 0)
            done = self.kvctl("snapshot", "restore", backup, "--data-dir", self.path(named))
            self.assertEqual((done.returncode, "CORRUPT" in done.stderr), (0, warns), done.stderr)

    def test_a_backup_is_not_taken_from_a_corrupt_member_if_there_is_another(self):
        members = cluster(KVD, self.directory, 3, flags=["--unsafe-no-fsync"])
        for member in members:
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(member.serves() for member in members))
        endpoints = {member.put("k", "")["header"]["member_id"]: f"127.0.0.1:{member.client}" for member in members}
        for sound, endpoint in endpoints.items():
            for action, named in [("DEACTIVATE", sound)] + [("ACTIVATE", other) for other in endpoints if other != sound]:
                members[0].call("/v3/maintenance/alarm", {"action": action, "memberID": named, "alarm": "CORRUPT"})
            done = self.kvctl("--endpoints", ",".join(endpoints.values()), "snapshot", "save", self.path(f"{sound}.db"))
            self.assertRegex(done.stderr, f"From (http://)?{endpoint},")
        # Their states differ, so the members that are restored from them must not form one cluster.
        clusters = set()
        for named, endpoint in endpoints.items():
            backup = self.path(f"{named}.db")
            self.assertEqual(self.kvctl("--endpoints", endpoint, "snapshot", "save", backup).returncode, 0)
            clusters.add(self.kvctl("snapshot", "restore", backup, "--data-dir", self.path(named)).stderr.split()[-1])
        self.assertEqual(len(clusters), 3)

    def test_members_that_get_other_states_from_one_backup_are_not_of_one_cluster(self):
        member = self.start("m")
        backup = self.path("saved.db")
        self.assertEqual(self.kvctl(f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", backup).returncode, 0)
        ids = set()
        for name, flags in ("plain", []), ("following", ["--follow"]):
            done = self.kvctl("snapshot", "restore", backup, "--data-dir", self.path(name), *flags)
            self.assertEqual(done.returncode, 0, done.stderr)
            ids.add(self.start(name).call("/v3/maintenance/status", {})["header"]["cluster_id"])
        self.assertEqual(len(ids), 2)

    def test_damaged_backups_push_no_sound_one_out(self):
        place = self.path("backups")
        backups = lambda: sorted(glob.glob(f"{place}/*.backup"))
        member = self.start("m", "--backup-schedule=every 1s keep 1000", f"--backup-to={place}")
        until(lambda: len(backups()) >= 3)
        member.end()
        *sound, second, newest = backups()
        for damaged in second, newest:
            os.truncate(damaged, 100)
        member.flags += ["--backup-schedule=every 1s keep 2"]
        until(member.start().serves)
        until(lambda: not os.path.exists(sound[-1]), what="the end of the last sound one from before")
        member.end()
        self.assertGreaterEqual(len([name for name in backups() if name > newest]), 2)
        self.assertEqual(member.log().count("a backup is damaged"), 2)

    def test_an_operators_directories_beside_the_checkpoints_are_kept(self):
        member = self.start("m")
        member.end(signal.SIGTERM)
        files = [pathlib.Path(member.data_dir, "backup", name, "monday.db") for name in ("0", "1", "2", "scheduled")]
        for file in files:
            file.parent.mkdir(parents=True)
            file.write_text("precious")
        member.flags += ["--backup-schedule=every 1s keep 1", f"--backup-to={self.path('backups')}"]
        until(member.start().serves)
        until(lambda: "scheduled backup failed" in member.log())
        saved = self.kvctl(f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", self.path("saved.db"))
        self.assertEqual(saved.returncode, 0, saved.stderr)
        self.assertEqual([file.read_text() for file in files], ["precious"] * len(files))

    def serve(self, handler):
        """Starts a web server, and returns the environment that makes it the endpoint of S3."""
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        return {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{server.server_port}", "AWS_ACCESS_KEY_ID": "a",
                "AWS_SECRET_ACCESS_KEY": "b"}

    def test_a_hostile_server_fills_neither_the_memory_nor_the_log(self):
        entry = b"<Contents><Key>kvd-0000000000000001-20260101T000000Z-r1.backup</Key></Contents>"
        answers = {
            "chunk": [b"200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;" + b"a" * (2 << 20)],
            "names": [b"200 OK\r\n\r\n" + entry * 101_000 + b"<NextContinuationToken>x</NextContinuationToken>" + END] * 10,
            "error": [b"403 No\r\n\r\n<Code>" + b"c" * 9000 + b"</Code><Message>" + b"m" * 9000 + b"</Message>"]}

        class Hostile(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                with contextlib.suppress(OSError, IndexError):
                    self.wfile.write(b"HTTP/1.1 " + answers[self.path[1:].split("?")[0]].pop())

        env = self.serve(Hostile)
        for bucket, why in ("chunk", "answer is too long"), ("names", "listing is too long"), ("error", "c...: m"):
            with self.subTest(bucket):
                said = self.kvctl("snapshot", "list", f"s3://{bucket}", **env).stderr
                self.assertLess(len(said), 2000)
                self.assertIn(why, said)

    def test_an_answer_or_a_listing_without_an_end_is_given_up(self):
        class Endless(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                with contextlib.suppress(OSError):
                    self.wfile.write(b"<NextContinuationToken>more</NextContinuationToken>" + END)
                    for _ in range(20 if "/answer" in self.path else 0):
                        self.wfile.write(b" " * (1 << 20))

            def log_message(self, *_):
                pass

        env = self.serve(Endless)
        self.assertIn("the answer is too long", self.kvctl("snapshot", "list", "s3://answer", **env).stderr)
        self.assertIn("the listing does not end", self.kvctl("snapshot", "list", "s3://listing", **env).stderr)

    def test_a_part_of_a_listing_is_not_taken_for_all_of_it(self):
        entry = b"<ListBucketResult><Contents><Key>kvd-0000000000000001-20260101T000000Z-r1.backup</Key></Contents>"
        answers = {"error": b"<Error><Code>InternalError</Code></Error>", "empty": b"", "cut": entry,
                   "no-token": entry + b"<IsTruncated>true</IsTruncated>" + END}

        class Partial(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n" + answers[self.path[1:].split("?")[0]])

        env = self.serve(Partial)
        for bucket in answers:
            with self.subTest(bucket):
                self.assertIn("listing is incomplete", self.kvctl("snapshot", "list", f"s3://{bucket}", **env).stderr)

    def test_kvctl_writes_into_no_file_that_another_user_has_prepared(self):
        member = self.start("m")
        member.put("k", "secret")
        for command in ("snapshot", "save"), ("export", "-o"):
            for link in os.link, os.symlink:
                theirs, ours = (self.path(f"{name}-{command[0]}-{link.__name__}") for name in ("theirs", "ours"))
                os.close(os.open(theirs, os.O_CREAT, 0o644))
                link(theirs, ours + ".part")
                done = self.kvctl(f"--endpoints=127.0.0.1:{member.client}", *command, ours)
                self.assertEqual(os.path.getsize(theirs), 0)
                if link is os.link:
                    self.assertEqual(done.returncode, 0, done.stderr)
                    self.assertEqual(os.stat(ours).st_mode & 0o077, 0)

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
