#!/usr/bin/env python3
"""kvctl migrate: clients of etcd go on with kvd, at the same revisions, while they write. And back."""
import collections
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock
import urllib.error
import urllib.request

import http2
from kvd_process import b64, free_port, until

KVD, KVCTL, BUILT = (os.path.abspath(sys.argv.pop(1)) for _ in range(3))
SOURCES = [program for program in (shutil.which("etcd"), os.path.join(BUILT, "etcd"), KVD) if program and os.path.exists(program)]
LONG = bool(os.environ.get("KVD_TEST_LONG"))
# Each etcd with the program that restores its backups.
ETCDS = [pair for pair in (("etcd", "etcdctl"), (os.path.join(BUILT, "etcd"), os.path.join(BUILT, "etcdutl")))
         if shutil.which(pair[0])]
CLOSED_BY_A_RUN = 0x6b766d67 << 32 | 1  # the member id of such an alarm


def request_bodies(stream):
    """The payloads of the DATA frames, if these are a client's bytes."""
    at = len(http2.PREFACE)
    while stream.startswith(http2.PREFACE) and at + 9 <= len(stream):
        end = at + 9 + int.from_bytes(stream[at:at + 3], "big")
        if stream[at + 3] == http2.DATA:
            yield stream[at + 9:end]
        at = end


class Migrate(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-migrate-")
        self.addCleanup(shutil.rmtree, self.directory)

    def path(self, name):
        return os.path.join(self.directory, name)

    def run_in_background(self, command, log):
        with open(self.path(log), "ab") as out:
            process = subprocess.Popen(command, stdout=out, stderr=out)

        def end():
            if process.poll() is None:
                process.kill()
                process.wait()

        self.addCleanup(end)
        return process

    def log(self, name):
        with open(self.path(name)) as file:
            return file.read()

    def start(self, program, name, ports=None):
        client, peer = ports or (free_port(), free_port())
        urls = f"http://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
        process = self.run_in_background(
            [program, f"--name={name}", f"--data-dir={self.path(name)}", f"--listen-client-urls={urls[0]}",
             f"--advertise-client-urls={urls[0]}", f"--listen-peer-urls={urls[1]}",
             f"--initial-advertise-peer-urls={urls[1]}", f"--initial-cluster={name}={urls[1]}", "--bcrypt-cost=4"],
            name + ".log")
        endpoint = f"127.0.0.1:{client}"
        until(lambda: "revision" in (answer := self.ctl(endpoint, "get", "x", "-w", "json", check=False)).stdout or
              "user name is empty" in answer.stderr, what=f"{name} serves")
        return endpoint, process

    def ctl(self, endpoint, *arguments, check=True, user=None, text=None):
        who = ["--user", user] if user else []
        done = subprocess.run([KVCTL, "--endpoints", endpoint, *who, *arguments], capture_output=True, text=True, timeout=60,
                              input=text)
        if check:
            self.assertEqual(done.returncode, 0, f"{arguments}: {done.stderr}")
        return done

    def revision(self, endpoint, user=None):
        return json.loads(self.ctl(endpoint, "get", "x", "-w", "json", user=user).stdout)["header"]["revision"]

    def everything(self, endpoint, revision, user=None):
        answer = json.loads(self.ctl(endpoint, "get", "", "--prefix", f"--rev={revision}", "-w", "json", user=user).stdout)
        return answer.get("kvs", [])

    def follower(self, source, user=None, name="kvd"):
        """A kvd that was restored from a backup of `source`, and follows it."""
        self.ctl(source, "snapshot", "save", self.path("base.db"), user=user)
        peer = free_port()
        restored = subprocess.run(
            [KVCTL, "snapshot", "restore", self.path("base.db"), "--follow", f"--name={name}", f"--data-dir={self.path(name)}",
             f"--initial-cluster={name}=http://127.0.0.1:{peer}", f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}"],
            capture_output=True, text=True, timeout=60)
        self.assertEqual(restored.returncode, 0, restored.stderr)
        ports = free_port(), peer
        return *self.start(KVD, name, ports), ports

    def test_clients_go_on(self):
        for program in SOURCES:
            with self.subTest(program):
                self.clients_go_on(program)
                self.doCleanups()
                self.setUp()

    def clients_go_on(self, program):
        source, _ = self.start(program, "etcd")
        for i in range(20):
            self.ctl(source, "put", f"key/{i % 7}", f"value {i}")
        short = self.ctl(source, "lease", "grant", "20").stdout.split()[1]  # ends here only when it ends there
        kept = self.ctl(source, "lease", "grant", "3000").stdout.split()[1]
        self.ctl(source, "put", "short", "x", "--lease", short)
        alive = self.run_in_background([KVCTL, "--endpoints", source, "lease", "keep-alive", short], "alive")
        target, kvd, ports = self.follower(source)
        self.assertIn("follows another", self.ctl(target, "put", "a", "b", check=False).stderr)

        migrate = [KVCTL, "migrate", "--from", source, "--to", target]
        following = self.run_in_background(migrate, "migrate")
        until(lambda: "up to date" in self.log("migrate"), what="the copy is up to date")
        # What happens meanwhile: many keys in one revision, new leases, one that ends, users, a restart of kvd.
        self.ctl(source, "put", "kept", "x", "--lease", kept)
        later = self.ctl(source, "lease", "grant", "4000").stdout.split()[1]
        ended = self.ctl(source, "lease", "grant", "4000").stdout.split()[1]
        for first in (0, 100):
            puts = "".join(f"put many/{first + i} x\n" for i in range(100))
            self.ctl(source, "txn", text=f"\n{puts}\n\n")
        for i in range(4):
            self.ctl(source, "put", f"many/{i}", "x", "--lease", ended if i % 2 else later)
        self.ctl(source, "lease", "revoke", ended)
        self.ctl(source, "del", "many/", "--prefix")  # more than a transaction may have
        self.ctl(source, "put", "kept too", "x", "--lease", later)
        kvd.send_signal(signal.SIGKILL)
        kvd.wait()
        self.ctl(source, "put", "while kvd is down", "x")
        self.start(KVD, "kvd", ports)
        until(lambda: self.revision(target) == self.revision(source), what="kvd follows again")
        self.assertIsNone(following.poll())
        for command in ("user add root:toor", "user add alice:secret", "role add reader",
                        "role grant-permission reader --prefix=true read key/", "user grant-role alice reader"):
            self.ctl(source, *command.split())

        accepted = []
        stop = threading.Event()

        def write():
            while not stop.is_set():
                done = self.ctl(source, "put", "key/0", str(len(accepted)), "-w", "json", check=False)
                if done.returncode != 0:
                    break
                accepted.append(json.loads(done.stdout)["header"]["revision"])

        writer = threading.Thread(target=write)
        writer.start()
        until(lambda: len(accepted) > 5, what="a client writes")
        cut = subprocess.run([*migrate, "--cut-over"], capture_output=True, text=True, timeout=60)
        stop.set()
        writer.join()
        self.assertEqual(cut.returncode, 0, cut.stderr)
        last = int(cut.stdout.split("revision ")[1].split(":")[0])
        self.assertEqual(accepted[-1], last, "every accepted write has moved")
        # Leases count their time from now on, and all of it.
        self.assertEqual(self.ctl(target, "get", "short", "--print-value-only").stdout, "x\n")
        self.assertIn("corrupt", self.ctl(source, "put", "key/0", "lost", check=False).stderr)
        self.assertEqual(self.ctl(target, "put", "key/0", "new", "-w", "json").stdout.count(f'"revision":{last + 1}'), 1)
        for revision in (21, 25, last - 10, last):
            self.assertEqual(self.everything(target, revision), self.everything(source, revision), f"at revision {revision}")
        leases = self.ctl(target, "lease", "list").stdout
        self.assertTrue(kept in leases and later in leases and ended not in leases, leases)
        until(lambda: self.ctl(target, "get", "short").stdout == "", what="a lease without its client ends")
        if program == KVD:
            until(lambda: alive.poll() is not None, what="its client learns that the old cluster keeps no lease alive")
        else:
            self.assertIsNone(alive.poll())
        self.assertEqual(following.wait(timeout=30), 0, "the other one sees that it is over")
        again = subprocess.run([*migrate, "--cut-over"], capture_output=True, text=True, timeout=60)
        self.assertIn("has taken over", again.stdout)
        self.ctl(target, "auth", "enable")
        self.assertEqual(self.ctl(target, "get", "key/0", "--print-value-only", user="alice:secret").stdout, "new\n")
        self.assertIn("permission denied", self.ctl(target, "get", "kept", user="alice:secret", check=False).stderr)

    def back_to(self, etcd, source, *flags):
        """Restores etcd from a backup of `source`. Returns the command that migrates, and etcd's ports."""
        ports = free_port(), free_port()
        peer = f"http://127.0.0.1:{ports[1]}"
        for command in (["etcdctl", "--endpoints", source, *flags, "snapshot", "save", self.path("base.db")],
                        [etcd[1], "snapshot", "restore", self.path("base.db"), "--name=etcd", f"--data-dir={self.path('etcd')}",
                         f"--initial-cluster=etcd={peer}", f"--initial-advertise-peer-urls={peer}"]):
            subprocess.run(command, check=True, capture_output=True, timeout=60, env={**os.environ, "ETCDCTL_API": "3"})
        return [KVCTL, "migrate", "--from", source, "--to", f"127.0.0.1:{ports[0]}", "--to-etcd", *flags], ports

    def test_clients_go_back_to_etcd(self):
        for etcd in ETCDS if LONG else ETCDS[-1:]:
            with self.subTest(etcd[0]):
                self.clients_go_back(etcd)
            self.doCleanups()
            self.setUp()

    def clients_go_back(self, etcd):
        source, _ = self.start(KVD, "kvd")
        root = "root:toor"

        def old(*arguments, **options):
            return self.ctl(source, *arguments, user=root, **options).stdout

        def make_directory(name):
            """A revision without an event."""
            urllib.request.urlopen(urllib.request.Request(f"http://{source}/v2/keys/{name}", b"dir=true", method="PUT",
                                   headers={"Authorization": "Basic cm9vdDp0b29y"}), timeout=30).close()

        def caught_up():
            self.assertIsNone(following.poll(), self.log("migrate"))
            return self.revision(target, root) == self.revision(source, root)

        for command in ("put key/0 x", "put key/0 y", "compact 3", "user add root:toor", "user add alice:first", "auth enable"):
            self.ctl(source, *command.split())
        short = old("lease", "grant", "15").split()[1]
        old("put", "short", "x", "--lease", short)
        self.run_in_background([KVCTL, "--endpoints", source, "--user", root, "lease", "keep-alive", short], "alive")
        make_directory("last-in-the-backup")
        migrate, ports = self.back_to(etcd, source, "--user", root)
        following = self.run_in_background(migrate, "migrate")
        target, process = self.start(etcd[0], "etcd", ports)

        # Revisions with more operations and bytes than etcd takes: a lease's keys between others, a range, and many ranges.
        kept, ended = (old("lease", "grant", "4000").split()[1] for _ in range(2))
        old("put", "kept", "x", "--lease", kept)
        for first in range(0, 400, 100):
            old("txn", text="\n" + "".join(f"put many/{i:03}{'k' * 10_000} x{f' --lease={ended}' if i % 2 else ''}\n"
                                           for i in range(first, first + 100)) + "\n\n")
        old("lease", "revoke", ended)
        make_directory("between")
        old("txn", text="\ndel many/0 many/2\nput many/2 x\ndel many/20 many/39\n\n\n")
        groups = [{"request_txn": {"success": [{"request_put": {"key": b64(f"nested/{i}/{j}")}} for j in range(50)]}}
                  for i in range(4)]
        urllib.request.urlopen(urllib.request.Request(f"http://{source}/v3/kv/txn", json.dumps({"success": groups}).encode(),
                               headers={"Authorization": "Basic cm9vdDp0b29y"}), timeout=30).close()
        make_directory("at-the-end")
        until(caught_up, what="etcd is up to date")
        before_writer = self.revision(source, root)
        for command in ("role add reader", "role grant-permission reader --prefix=true read key/", "user grant-role alice reader"):
            old(*command.split())
        readers = ["alice:first"]
        if etcd[0] != "etcd":  # 3.4 takes no hashes
            readers = ["alice:second", "bob:word"]
            old("user", "passwd", "alice", "--interactive=false", text="second\n")
            old("user", "add", "bob:word")
            old("user", "grant-role", "bob", "reader")

        accepted = []
        stop = threading.Event()

        def write():
            while not stop.is_set() and (answer := old("put", "key/0", str(len(accepted)), "-w", "json", check=False)):
                accepted.append(json.loads(answer)["header"]["revision"])

        writer = threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(stop.set)
        until(lambda: len(accepted) > 2, what="a client writes")
        if LONG:
            process.kill()
            process.wait()
            self.start(etcd[0], "etcd", ports)
            left = []

            def renewed():
                left.append(json.loads(self.ctl(target, "lease", "timetolive", short, "-w", "json", user=root).stdout)["ttl"])
                return left[-1] > min(left)

            until(renewed, what="the lease is kept alive in etcd")
        cut = subprocess.run([*migrate, "--cut-over"], capture_output=True, text=True, timeout=120)
        stop.set()
        writer.join()
        self.assertEqual(cut.returncode, 0, cut.stderr)
        last = accepted[-1]
        self.assertEqual(self.revision(target, root), last, "every accepted write has moved")
        self.assertEqual(set(self.ctl(target, "lease", "list", user=root).stdout.split()[3:]), {short, kept})
        self.assertIn("corrupt", self.ctl(source, "put", "key/0", "lost", user=root, check=False).stderr)
        self.assertEqual(following.wait(timeout=60), 0, self.log("migrate"))
        for revision in range(3, last + 1) if LONG else (3, before_writer - 4, before_writer, last):
            self.assertTrue(self.everything(target, revision, root) == self.everything(source, revision, root), f"at {revision}")
        self.ctl(target, "put", "key/0", "new", user=root)
        for reader in readers:
            self.assertEqual(self.ctl(target, "get", "key/0", "--print-value-only", user=reader).stdout, "new\n")
            self.assertIn("permission denied", self.ctl(target, "get", "kept", user=reader, check=False).stderr)
        self.assertIn("has taken over", subprocess.run(migrate, capture_output=True, text=True, timeout=60).stdout)

    def test_kvd_goes_on_if_etcd_cannot_be_a_copy(self):
        source, _ = self.start(KVD, "kvd")
        self.ctl(source, "put", "a", "1")
        migrate, ports = self.back_to(ETCDS[0], source)
        target, _ = self.start(ETCDS[0][0], "etcd", ports)

        def refused():
            done = subprocess.run([*migrate, "--cut-over"], capture_output=True, text=True, timeout=60)
            self.assertNotEqual(done.returncode, 0)
            return done.stderr

        following = self.run_in_background(migrate, "migrate")
        self.ctl(source, "user", "add", "alice:secret")
        self.assertIn("3.4 can't be given the new password", refused())
        self.ctl(source, "put", "a", "2")
        until(lambda: self.revision(target) == 3, what="the first run goes on")
        # The same revision and the same number of keys.
        self.ctl(target, "put", "a", "stranger")
        self.ctl(source, "put", "a", "3")
        self.assertNotEqual(following.wait(timeout=60), 0)
        self.assertIn("not a copy", self.log("migrate"))
        self.assertIn('differ at the key "a"', refused())
        self.ctl(source, "put", "a", "4")

    def test_swapped_flags_change_nothing_in_kvd(self):
        source, _ = self.start(KVD, "kvd")
        self.ctl(source, "user", "add", "alice:secret")
        _, ports = self.back_to(ETCDS[-1], source)
        target, _ = self.start(ETCDS[-1][0], "etcd", ports)
        self.ctl(source, "user", "delete", "alice")
        self.assertIn("swapped", self.migrate(target, source, "--to-etcd", "--cut-over").stderr)
        self.assertEqual(self.ctl(source, "user", "list").stdout, "")

    def test_a_closed_source_does_not_prove_that_the_destination_has_taken_over(self):
        source, _ = self.start(KVD, "kvd")
        _, ports = self.back_to(ETCDS[-1], source)
        etcd, _ = self.start(ETCDS[-1][0], "etcd", ports)
        other, _ = self.start(KVD, "other")
        self.ctl(source, "put", "a", "1")
        self.call(source, "maintenance/alarm", action="ACTIVATE", alarm="CORRUPT", memberID=str(CLOSED_BY_A_RUN))
        self.assertIn("add --to-etcd", " ".join(self.migrate(source, etcd, "--cut-over").stderr.split()))
        self.assertIn("closed the destination too", self.migrate(source, source).stderr)
        self.assertIn("the closed source at 2", self.migrate(source, other, "--cut-over").stderr)

    def test_a_following_run_ends_well_although_the_source_is_gone(self):
        source, process = self.start(KVD, "source")
        target, _, _ = self.follower(source)
        following = self.run_in_background([KVCTL, "migrate", "--from", source, "--to", target], "migrate")
        until(lambda: "up to date" in self.log("migrate"))
        process.kill()
        self.ctl(target, "migrate", "--to", target, "--without-source")
        self.assertEqual(following.wait(timeout=120), 0, self.log("migrate"))
        self.assertIn("not compared", self.log("migrate"))

    def test_the_destination_must_be_one_cluster(self):
        source, _ = self.start(KVD, "source")
        target, _, _ = self.follower(source)
        other, _ = self.start(KVD, "other")
        self.assertIn("different clusters", self.migrate(source, f"{target},{other}", "--cut-over").stderr)
        self.ctl(source, "put", "a", "still open")

    def migrate(self, source, target, *flags):
        return subprocess.run([KVCTL, "migrate", "--from", source, "--to", target, *flags], capture_output=True, text=True,
                              timeout=60)

    def call(self, endpoint, path, **body):
        with urllib.request.urlopen(f"http://{endpoint}/v3/{path}", json.dumps(body).encode(), timeout=30) as answer:
            return json.load(answer)

    def test_authentication_that_was_enabled_after_the_backup_moves_too(self):
        source, _ = self.start(KVD, "old")
        for command in ("user add root:toor", "user grant-role root root", "put secret x"):
            self.ctl(source, *command.split())
        target, _, _ = self.follower(source)
        self.ctl(source, "auth", "enable")
        cut = self.migrate(source, target, "--cut-over", "--user=root:toor")
        self.assertEqual(cut.returncode, 0, cut.stderr)
        self.assertIn("user name is empty", self.ctl(target, "get", "secret", check=False).stderr)
        self.ctl(target, "put", "secret", "y", user="root:toor")

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd 3.4")
    def test_permissions_that_only_old_etcd_accepts_move_too(self):
        source, _ = self.start("etcd", "old")
        for command in "user add root:toor", "user grant-role root root", "role add r", "user add u:p", "user grant-role u r":
            self.ctl(source, *command.split())
        self.call(source, "auth/role/grant", name="r", perm={"permType": "READ", "range_end": b64("y")})
        target, _, _ = self.follower(source)
        # The last one is added beside the one before it, and does not replace it.
        for kind, key, end in ("READ", "", "a"), ("READ", "k", ""), ("READWRITE", "k", "l"), ("READ", "k", "l"):
            self.call(source, "auth/role/grant", name="r", perm={"permType": kind, "key": b64(key), "range_end": b64(end)})
        self.ctl(source, "auth", "enable")
        self.ctl(source, "put", "k1", "x", user="u:p")
        cut = self.migrate(source, target, "--cut-over", "--user=root:toor")
        self.assertEqual(cut.returncode, 0, cut.stderr)
        self.ctl(target, "put", "k1", "y", user="u:p")
        for cluster in source, target:
            for key in "A", "x1":
                self.assertIn("permission denied", self.ctl(cluster, "get", key, user="u:p", check=False).stderr)

    def test_a_following_cluster_gets_the_changes_of_users(self):
        source, _ = self.start(KVD, "old")
        for command in ("user add root:toor", "user grant-role root root", "role add reader",
                        "role grant-permission reader read secret", "user add gone:a", "user add moved:b",
                        "user grant-role gone reader", "user grant-role moved reader", "auth enable"):
            self.ctl(source, *command.split())
        target, _, _ = self.follower(source, user="root:toor")
        self.ctl(source, "user", "delete", "gone", user="root:toor")
        self.ctl(source, "put", "secret", "new", user="root:toor")
        self.run_in_background([KVCTL, "migrate", "--from", source, "--to", target, "--user=root:toor"], "migrate.log")
        reads = lambda user: "new" in self.ctl(target, "get", "secret", user=user, check=False).stdout
        until(lambda: reads("moved:b"), what="the new key")
        self.assertFalse(reads("gone:a"))
        self.ctl(source, "user", "revoke-role", "moved", "reader", user="root:toor")
        until(lambda: not reads("moved:b") and reads("root:toor"), what="the revoked role")

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd 3.4")
    def test_a_signed_token_that_a_new_password_has_ended_stays_ended(self):
        self.end_a_signed_token(before_cut_over=True)

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd 3.4")
    def test_a_signed_token_of_the_source_ends_with_a_later_password(self):
        self.end_a_signed_token(before_cut_over=False)

    def end_a_signed_token(self, before_cut_over):
        key = self.path("ec.pem")
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key], check=True)
        self.enterContext(unittest.mock.patch.dict(os.environ, ETCD_AUTH_TOKEN=f"jwt,sign-method=ES256,priv-key={key},ttl=1h"))
        source, _ = self.start("etcd", "old")
        for command in "user add root:toor", "user grant-role root root", "user add u:old", "user grant-role u root", "auth enable":
            self.ctl(source, *command.split())
        target, _, _ = self.follower(source, user="root:toor")
        for command in ["role add r", "role delete r"] * 3:
            self.ctl(source, *command.split(), user="root:toor")
        token = self.call(source, "auth/authenticate", name="u", password="old")["token"]
        if before_cut_over:
            self.ctl(source, "user", "passwd", "u", "--interactive=false", user="root:toor", text="new\n")
        cut = self.migrate(source, target, "--cut-over", "--user=root:toor")
        self.assertEqual(cut.returncode, 0, cut.stderr)
        if not before_cut_over:
            self.ctl(target, "user", "passwd", "u", "--interactive=false", user="root:toor", text="new\n")
        self.assertEqual(self.ctl(target, "role", "list", user="u:new").stdout.split(), [])
        read = urllib.request.Request(f"http://{target}/v3/kv/range", b'{"key": "aw=="}', {"Authorization": token})
        with self.assertRaises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(read, timeout=30)
        self.assertIn(b"revision of auth store is old", refused.exception.read())

    def test_rights_are_taken_away_before_others_are_given(self):
        source, _ = self.start(KVD, "old")
        for command in "role add r", "user add u:p", "user grant-role u r":
            self.ctl(source, *command.split())
        with unittest.mock.patch.dict(os.environ, ETCD_AUDIT_LOG=self.path("audit.log")):
            target, _, _ = self.follower(source)
        for command in "user revoke-role u r", "role grant-permission r read secret":
            self.ctl(source, *command.split())
        self.assertEqual(self.migrate(source, target, "--cut-over").returncode, 0)
        until(lambda: all(call in self.log("audit.log") for call in ("UserRevokeRole", "RoleGrantPermission")), seconds=30)
        self.assertRegex(self.log("audit.log"), "(?s)UserRevokeRole.*RoleGrantPermission")

    def test_a_lease_id_that_is_used_again_gets_its_new_ttl(self):
        source, _ = self.start(KVD, "old")
        for lease in 5, 6, 7:
            self.call(source, "lease/grant", ID=lease, TTL=5000)
        self.ctl(source, "put", "before", "x", "--lease=6")
        target, _, _ = self.follower(source)
        for lease, ttl in (5, 200), (6, 9000), (7, 300):
            self.call(source, "lease/revoke", ID=lease)
            self.call(source, "lease/grant", ID=lease, TTL=ttl)
        for lease in 5, 6:
            self.ctl(source, "put", f"key/{lease}", "x", f"--lease={lease}")
        cut = self.migrate(source, target, "--cut-over")
        self.assertEqual(cut.returncode, 0, cut.stderr)
        self.assertEqual([self.call(target, "lease/timetolive", ID=lease)["grantedTTL"] for lease in (5, 6, 7)],
                         ["200", "9000", "300"])
        self.assertEqual(len(self.call(target, "lease/leases")["leases"]), 3)
        self.assertEqual(self.everything(target, 0), self.everything(source, 0))

    def test_ended_leases_are_revoked_under_steady_writes(self):
        source, _ = self.start(KVD, "old")
        for lease in range(1, 301):
            self.call(source, "lease/grant", ID=lease, TTL=5000)
        target, _, _ = self.follower(source)
        for lease in range(2, 301):
            self.call(source, "lease/revoke", ID=lease)
        load = self.run_in_background(
            [KVCTL, "--endpoints", source, "bench", "put", "--clients=8", "--rate=1000", "--total=1000000"], "load.log")
        until(lambda: self.revision(source) > 100, what="steady writes")
        run = self.run_in_background([KVCTL, "migrate", "--from", source, "--to", target], "migrate.log")
        until(lambda: len(self.call(target, "lease/leases")["leases"]) == 1, what="the ends of the leases")
        for process in load, run:
            process.kill()
        self.assertEqual(self.migrate(source, target, "--cut-over").returncode, 0)
        self.assertEqual(self.call(target, "lease/leases")["leases"], [{"ID": "1"}])

    def test_a_backup_with_a_directory_that_has_a_ttl_cannot_follow(self):
        source, _ = self.start(KVD, "old")
        urllib.request.urlopen(urllib.request.Request(f"http://{source}/v2/keys/d", b"dir=true&ttl=5000", method="PUT"),
                               timeout=30).close()
        with self.assertRaisesRegex(AssertionError, "directory /d of /v2 has a TTL"):
            self.follower(source)
        self.assertFalse(os.path.exists(self.path("kvd")))

    def test_neither_a_follower_nor_a_closed_source_keeps_a_lease_alive(self):
        source, _ = self.start(KVD, "old")
        lease = self.ctl(source, "lease", "grant", "5000").stdout.split()[1]
        target, _, _ = self.follower(source)

        def expect_refusal(endpoint, why):
            with self.assertRaises(urllib.error.HTTPError) as refusal:
                self.call(endpoint, "lease/keepalive", ID=int(lease, 16))
            with refusal.exception as answer:
                self.assertIn(why, answer.read())

        expect_refusal(target, b"follows another")
        self.assertEqual(self.migrate(source, target, "--cut-over").returncode, 0)
        self.ctl(target, "lease", "keep-alive", "--once", lease)
        expect_refusal(source, b"has moved")

    def test_only_one_destination_takes_over(self):
        source, _ = self.start(KVD, "old")
        first, second = (self.follower(source, name=name)[0] for name in ("first", "second"))
        self.assertEqual(self.migrate(source, first, "--cut-over").returncode, 0)
        self.assertIn("for another destination", " ".join(self.migrate(source, second, "--cut-over").stderr.split()))
        self.assertIn("follows another", self.ctl(second, "put", "a", "b", check=False).stderr)
        self.ctl(source, "alarm", "disarm")  # as the message says
        self.assertEqual(self.migrate(source, second, "--cut-over").returncode, 0)

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd")
    def test_a_source_that_takes_writes_despite_its_alarm_is_not_left(self):
        source, _ = self.start("etcd", "old")
        target, _, _ = self.follower(source)
        for action, alarm in ("ACTIVATE", "CORRUPT"), ("ACTIVATE", "NOSPACE"), ("DEACTIVATE", "NOSPACE"):
            self.call(source, "maintenance/alarm", action=action, alarm=alarm, memberID=77)
        if self.ctl(source, "put", "a", "1", check=False).returncode != 0:
            self.skipTest("this etcd stays closed")
        self.assertIn("does not refuse writes", self.migrate(source, target, "--cut-over").stderr)
        self.assertIn("follows another", self.ctl(target, "put", "a", "2", check=False).stderr)
        self.ctl(source, "alarm", "disarm")
        self.assertEqual(self.migrate(source, target, "--cut-over").returncode, 0)

    def test_a_destination_with_an_alarm_does_not_take_over(self):
        source, _ = self.start("etcd", "old")
        target, _, _ = self.follower(source)
        for alarm in "NOSPACE", "CORRUPT":
            self.call(target, "maintenance/alarm", action="ACTIVATE", alarm=alarm, memberID=77)
            self.assertRegex(self.migrate(source, target, "--cut-over").stderr, alarm + ".*the source accepts writes again")
            self.ctl(target, "alarm", "disarm")
        self.ctl(source, "put", "a", "1")
        self.assertEqual(self.migrate(source, target, "--cut-over").returncode, 0)

    def test_nor_does_one_above_its_quota(self):
        source, _ = self.start("etcd", "old")
        for key in "abc":
            self.ctl(source, "put", key, text=os.urandom(500_000).hex())
        with unittest.mock.patch.dict(os.environ, KVD_QUOTA_BACKEND_BYTES="1000000"):
            target, _, _ = self.follower(source)
        self.assertIn("above its quota", self.migrate(source, target, "--cut-over").stderr)
        self.ctl(source, "put", "a", "1")

    def test_nor_does_one_whose_log_was_deleted(self):
        source, _ = self.start("etcd", "old")
        target, _, _ = self.follower(source)
        shutil.rmtree(self.path("kvd/log"))
        until(lambda: "log was deleted" in self.ctl(target, "endpoint", "status").stdout)
        self.assertIn("can't take over: etcdserver: this member's raft log was deleted", self.migrate(source, target, "--cut-over").stderr)
        self.ctl(source, "put", "a", "1")

    def relay(self, endpoint, passes, streams=None):
        """Another endpoint for it. A connection hangs for good once `passes` returns False. `streams` gets all bytes."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)

        def copy(source, sink):
            with contextlib.suppress(OSError):
                while (data := source.recv(1 << 16)) and passes():
                    if streams is not None:
                        streams[source] += data
                    sink.sendall(data)

        def accept():
            with contextlib.ExitStack() as sockets, contextlib.suppress(OSError):
                while near := sockets.enter_context(listener.accept()[0]):
                    far = sockets.enter_context(socket.create_connection(endpoint.split(":")))
                    for ends in (near, far), (far, near):
                        threading.Thread(target=copy, args=ends, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def test_the_source_opens_again_while_the_destination_hangs(self):
        source, _ = self.start(KVD, "old")
        target, _, _ = self.follower(source)
        was_closed = threading.Event()

        def is_open():
            if "alarms" in self.call(source, "maintenance/alarm", action="GET"):
                was_closed.set()
            return not was_closed.is_set()

        command = [KVCTL, "migrate", "--from", source, "--to", self.relay(target, is_open), "--cut-over",
                   "--command-timeout=600s", "--keepalive-timeout=600s"]
        self.run_in_background(command, "migrate")
        self.assertTrue(was_closed.wait(120))
        until(lambda: self.ctl(source, "put", "a", "1", check=False).returncode == 0, seconds=60, what="the source is open")
        self.assertIn("follows another", self.ctl(target, "put", "a", "2", check=False).stderr)

    def test_a_longer_timeout_lets_a_slow_cut_over_finish(self):
        source, _ = self.start(KVD, "old")
        target, _, _ = self.follower(source)
        was_closed = threading.Event()

        def passes_late():
            if not was_closed.is_set() and "alarms" in self.call(source, "maintenance/alarm", action="GET"):
                was_closed.set()
                time.sleep(11)  # longer than the default
            return True

        self.assertIn("between 1s and 24h", self.migrate(source, target, "--cut-over", "--cut-over-timeout=0s").stderr)
        done = self.migrate(source, self.relay(target, passes_late), "--cut-over", "--cut-over-timeout=10m",
                            "--command-timeout=600s", "--keepalive-timeout=600s")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertGreater(int(re.search(r"refused for (\d+) ms", done.stdout)[1]), 11_000)

    def test_a_hangup_ends_it_in_order(self):
        source, _ = self.start(KVD, "old")
        target, _, _ = self.follower(source)
        following = self.run_in_background(["env", "--default-signal=HUP", KVCTL, "migrate", "--from", source, "--to", target], "migrate")
        until(lambda: "up to date" in self.log("migrate"), what="the copy is up to date")
        following.send_signal(signal.SIGHUP)
        following.wait(timeout=60)
        self.assertIn("interrupted at revision", self.log("migrate"))

    def test_it_is_not_closed_for_a_revision_that_never_arrives(self):
        source, _ = self.start(KVD, "old")
        target, _, _ = self.follower(source)
        urllib.request.urlopen(urllib.request.Request(f"http://{source}/v2/keys/d", b"dir=true", method="PUT"), timeout=30).close()
        self.assertIn("does not arrive, perhaps because it changed only directories of /v2; this run has not closed the source", self.migrate(source, target, "--cut-over").stderr)

    def test_a_deleted_range_in_etcd_spares_a_key_between_those_of_the_revision(self):
        source, _ = self.start(KVD, "kvd")
        for key in "between", "c":
            self.ctl(source, "put", key, "1")
        migrate, ports = self.back_to(ETCDS[0], source)
        target, _ = self.start(ETCDS[0][0], "etcd", ports)

        def puts(*keys):
            return {"request_txn": {"success": [{"request_put": {"key": b64(key)}} for key in keys]}}

        deletions = {"request_txn": {"success": [{"request_delete_range": {"key": b64(key)}} for key in ("az", "c")]}}
        self.call(source, "kv/txn", success=[puts("az", *(f"a{n}" for n in range(40))), deletions, puts(*(f"ab{n}" for n in range(100)))])
        self.run_in_background(migrate, "migrate")
        until(lambda: self.revision(target) == 4, what="the revision has moved")
        self.assertEqual(self.everything(target, 4), self.everything(source, 4))

    def test_a_transaction_that_reaches_etcd_after_the_cut_over_does_nothing(self):
        source, _ = self.start(KVD, "kvd")
        self.ctl(source, "put", "balance", "first")
        migrate, ports = self.back_to(ETCDS[-1], source)
        target, _ = self.start(ETCDS[-1][0], "etcd", ports)
        streams = collections.defaultdict(bytes)
        migrate[migrate.index(target)] = self.relay(target, lambda: True, streams)
        self.ctl(source, "txn", text="\nput job/1 pending\nput balance second\n\n\n")
        self.ctl(source, "put", "job/2", "pending")
        self.ctl(source, "del", "--prefix", "job/")
        self.assertEqual(subprocess.run([*migrate, "--cut-over"], capture_output=True, timeout=120).returncode, 0)
        self.ctl(target, "put", "balance", "acknowledged")
        revision = self.revision(target)

        delayed = [body for stream in list(streams.values()) for body in request_bodies(stream) if b"pending" in body]
        self.assertGreaterEqual(len(delayed), 2)
        for body in delayed:
            with contextlib.closing(http2.Connection(ports[0])) as connection:
                connection.socket.settimeout(60)
                connection.request(1, http2.head("/etcdserverpb.KV/Txn", **http2.GRPC), body)
                connection.wait_for_refusals(1)
        self.assertEqual(self.revision(target), revision)

    def test_nor_is_a_lease_that_goes_on_revoked_to_delete_its_keys(self):
        source, _ = self.start(KVD, "kvd")
        self.call(source, "lease/grant", ID=7, TTL=4000)
        for half in "ab":
            self.call(source, "kv/txn", success=[{"request_put": {"key": b64(f"k/{half}{n}"), "lease": 7}} for n in range(100)])
        migrate, ports = self.back_to(ETCDS[-1], source)
        target, _ = self.start(ETCDS[-1][0], "etcd", ports)
        self.ctl(source, "del", "--prefix", "k/")
        self.run_in_background(migrate, "migrate")
        until(lambda: self.revision(target) == 4, what="the deletion has moved")
        with urllib.request.urlopen(f"http://{target}/metrics", timeout=60) as page:
            self.assertRegex(page.read().decode(), r'grpc_server_started_total{grpc_method="LeaseRevoke".*} 0\n')

    def test_a_member_without_a_state_does_not_speak_for_the_destination(self):
        source, _ = self.start(KVD, "old")
        target, _, ports = self.follower(source)
        client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.ctl(target, "member", "add", "new", "--learner", f"--peer-urls={peer}")
        # The leader can't reach it.
        self.run_in_background([KVD, "--name=new", f"--data-dir={self.path('new')}", f"--listen-client-urls={client}",
                                f"--advertise-client-urls={client}", f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
                                f"--initial-advertise-peer-urls={peer}", "--initial-cluster-state=existing",
                                f"--initial-cluster=kvd=http://127.0.0.1:{ports[1]},new={peer}"], "new.log")
        until(lambda: self.ctl(client, "endpoint", "status", check=False).returncode == 0, what="it answers")
        self.assertIn("has not received its state", self.migrate(source, client).stderr)

    def test_a_source_that_went_back_is_refused(self):
        ports = free_port(), free_port()
        source, process = self.start(KVD, "old", ports)
        target, _, _ = self.follower(source)
        following = self.run_in_background([KVCTL, "migrate", "--from", source, "--to", target], "migrate")
        self.ctl(source, "put", "a", "lost")
        until(lambda: self.revision(target) == 2, what="the change has moved")
        process.kill()
        process.wait()
        shutil.rmtree(self.path("old"))
        self.start(KVD, "old", ports)
        self.assertNotEqual(following.wait(timeout=60), 0)
        self.assertIn("has gone back", self.log("migrate"))
        # The same revision and the same number of keys.
        self.ctl(source, "put", "a", "new")
        self.assertIn('differ at the key "a"', self.migrate(source, target, "--cut-over").stderr)
        self.ctl(source, "put", "a", "still open")

    def test_only_a_copy_can_follow(self):
        source, _ = self.start(KVD, "other")
        for i in range(5):
            self.ctl(source, "put", f"key/{i}", "x")
        target, _, _ = self.follower(source)
        stranger, _ = self.start(KVD, "stranger")
        for i in range(9):
            self.ctl(stranger, "put", "key", "x")

        def refused(source, target, *flags):
            done = subprocess.run([KVCTL, "migrate", "--from", source, "--to", target, *flags], capture_output=True, text=True,
                                  timeout=60)
            self.assertNotEqual(done.returncode, 0)
            return done.stderr

        self.assertIn("not a copy", refused(stranger, target))
        self.assertIn("--follow", refused(source, stranger))
        self.ctl(source, "put", "later", "x")
        self.ctl(source, "put", "later", "x")
        self.ctl(source, "compact", "8")
        self.assertIn("newer backup", refused(source, target, "--cut-over"))
        # The source is lost: what has arrived goes on.
        taken = subprocess.run([KVCTL, "migrate", "--to", target, "--without-source"], capture_output=True, text=True, timeout=60)
        self.assertEqual(taken.returncode, 0, taken.stderr)
        self.ctl(target, "put", "a", "b")


if __name__ == "__main__":
    unittest.main()
