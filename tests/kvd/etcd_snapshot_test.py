#!/usr/bin/env python3
"""Backups work in both directions: everything that etcd's client sees is the same, at every revision."""
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request

from kvd_process import free_port, until

KVD, KVCTL, BUILT = (os.path.abspath(sys.argv.pop(1)) for _ in range(3))


class EtcdSnapshot(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-from-etcd-")
        self.addCleanup(shutil.rmtree, self.directory)

    def path(self, name):
        return os.path.join(self.directory, name)

    def start(self, program, name, client=None, peer=None):
        """Starts etcd or kvd in its own directory; returns its endpoint and a way to stop it."""
        client, peer = client or f"http://127.0.0.1:{free_port()}", peer or f"http://127.0.0.1:{free_port()}"
        with open(self.path(name + ".log"), "wb") as log:
            process = subprocess.Popen(
                [program, f"--name={name}", f"--data-dir={self.path(name)}", f"--listen-client-urls={client}",
                 f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                 f"--initial-cluster={name}={peer}"], stdout=log, stderr=log)

        def end():
            if process.poll() is None:
                process.kill()
                process.wait()

        self.addCleanup(end)
        endpoint = client.removeprefix("http://")
        until(lambda: self.ctl(endpoint, "get", "ready?", check=False).returncode == 0 or
              "user name is empty" in self.ctl(endpoint, "get", "ready?", check=False).stderr, what=f"{program} serves")
        return endpoint, end

    def ctl(self, endpoint, *arguments, check=True, user=None):
        who = ["--user", user] if user else []
        done = subprocess.run(["etcdctl", "--endpoints", endpoint, *who, *arguments], capture_output=True, text=True,
                              env={**os.environ, "ETCDCTL_API": "3"}, timeout=60)
        if check:
            self.assertEqual(done.returncode, 0, f"{arguments}: {done.stderr}")
        return done

    def everything(self, endpoint, revision, user="root:toor"):
        answer = json.loads(self.ctl(endpoint, "get", "", "--prefix", f"--rev={revision}", "-w", "json", user=user).stdout)
        return answer.get("kvs", []), answer.get("count", 0)

    def restore(self, file, *flags):
        return subprocess.run([KVCTL, "snapshot", "restore", file, "--name=kvd", f"--data-dir={self.path('kvd')}", *flags],
                              capture_output=True, text=True, timeout=120)

    def test_a_restore_puts_the_log_into_the_wal_dir(self):
        newest = os.path.join(BUILT, "etcd")
        etcd, _ = self.start(newest if os.path.exists(newest) else "etcd", "etcd")
        self.ctl(etcd, "put", "a", "1")
        file, wal = self.path("backup.db"), self.path("wal")
        self.ctl(etcd, "snapshot", "save", file)
        restored = self.restore(file, f"--wal-dir={wal}")
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.assertEqual(os.readlink(self.path("kvd/log")), wal + "/log")
        kvd, end = self.start(KVD, "kvd")
        self.assertEqual(self.ctl(kvd, "get", "a").stdout, "a\n1\n")
        end()
        shutil.rmtree(self.path("kvd"))
        self.assertIn("not empty", self.restore(file, f"--wal-dir={wal}").stderr)

    def test_a_restore_takes_the_last_of_a_repeated_setting_as_kvd_does(self):
        self.ctl(self.start(KVD, "first")[0], "snapshot", "save", self.path("backup.db"))
        with open(self.path("kvd.yml"), "w") as file:
            file.write(f"data-dir: {self.path('old')}\ndata-dir: {self.path('new')}\n")
        subprocess.run([KVCTL, "restore", self.path("backup.db"), "--config-file", self.path("kvd.yml")], capture_output=True,
                       check=True, timeout=120)
        self.assertEqual([name for name in ("old", "new") if os.path.exists(self.path(name))], ["new"])

    def test_everything_is_the_same(self):
        etcd, end = self.start("etcd", "etcd")
        for i in range(30):
            self.ctl(etcd, "put", f"key/{i % 7}", f"value {i}")
        self.ctl(etcd, "del", "key/3")
        transaction = "\nput both/a 1\nput both/b 2\ndel key/4\n\n\n"
        subprocess.run(["etcdctl", "--endpoints", etcd, "txn"], input=transaction, text=True, check=True, capture_output=True,
                       env={**os.environ, "ETCDCTL_API": "3"}, timeout=60)
        lease = self.ctl(etcd, "lease", "grant", "3000").stdout.split()[1]
        self.ctl(etcd, "put", "leased", "x", "--lease", lease)
        compacted = 20
        self.ctl(etcd, "compact", str(compacted), "--physical")
        for i in range(12):
            self.ctl(etcd, "put", f"key/{i % 7}", f"later {i}")
        self.ctl(etcd, "del", "both/a")
        self.ctl(etcd, "user", "add", "root:toor")
        self.ctl(etcd, "user", "add", "alice:secret")
        self.ctl(etcd, "role", "add", "reader")
        self.ctl(etcd, "role", "grant-permission", "reader", "--prefix=true", "read", "key/")
        self.ctl(etcd, "user", "grant-role", "alice", "reader")
        self.ctl(etcd, "auth", "enable")
        newest = json.loads(self.ctl(etcd, "get", "none", "-w", "json", user="root:toor").stdout)["header"]["revision"]
        before = {revision: self.everything(etcd, revision) for revision in range(compacted, newest + 1)}
        file = self.path("backup.db")
        self.ctl(etcd, "snapshot", "save", file, user="root:toor")
        end()

        status = subprocess.run([KVCTL, "snapshot", "status", file], capture_output=True, text=True, timeout=60)
        if os.path.exists(os.path.join(BUILT, "etcdutl")):
            told = subprocess.run([os.path.join(BUILT, "etcdutl"), "snapshot", "status", file], capture_output=True, text=True,
                                  timeout=60)
            # Hash, revision and keys; sizes are rounded. etcd 3.4 counted all records as keys.
            self.assertEqual(status.stdout.split(", ")[:3], told.stdout.strip().split(", ")[:3])
        restored = self.restore(file)
        self.assertEqual(restored.returncode, 0, restored.stderr)

        kvd, _ = self.start(KVD, "kvd")
        for revision, (kvs, count) in before.items():
            self.assertEqual(self.everything(kvd, revision), (kvs, count), f"at revision {revision}")
        self.assertIn("compacted", self.ctl(kvd, "get", "x", f"--rev={compacted - 1}", user="root:toor", check=False).stderr)
        left = json.loads(self.ctl(kvd, "lease", "timetolive", lease, "--keys", "-w", "json", user="root:toor").stdout)
        self.assertGreater(left["ttl"], 2000)
        self.assertEqual(len(left["keys"]), 1)
        self.assertEqual(self.ctl(kvd, "get", "key/1", "--print-value-only", user="alice:secret").stdout, "later 8\n")
        self.assertIn("permission denied", self.ctl(kvd, "get", "leased", user="alice:secret", check=False).stderr)
        # Watchers continue from where they were, and the next change has the next revision.
        watched = self.ctl(kvd, "put", "key/1", "new", "-w", "json", user="root:toor").stdout
        self.assertEqual(json.loads(watched)["header"]["revision"], newest + 1)

    def test_etcd_goes_on_from_a_backup_of_kvd(self):
        kvd, end = self.start(KVD, "kvd")
        for i in range(30):
            self.ctl(kvd, "put", f"key/{i % 7}", f"value {i}")
        self.ctl(kvd, "del", "key/3")
        self.ctl(kvd, "put", "large", "x" * 100_000)
        lease = self.ctl(kvd, "lease", "grant", "3000").stdout.split()[1]
        self.ctl(kvd, "put", "leased", "x", "--lease", lease)
        compacted = 20
        self.ctl(kvd, "compact", str(compacted))
        for i in range(12):
            self.ctl(kvd, "put", f"key/{i % 7}", f"later {i}")
        for command in ("user add root:toor", "user add alice:secret", "role add reader",
                        "role grant-permission reader --prefix=true read key/", "user grant-role alice reader", "auth enable"):
            self.ctl(kvd, *command.split())
        newest = json.loads(self.ctl(kvd, "get", "none", "-w", "json", user="root:toor").stdout)["header"]["revision"]
        before = {revision: self.everything(kvd, revision) for revision in range(compacted, newest + 1)}
        file = self.path("backup.db")
        self.ctl(kvd, "snapshot", "save", file, user="root:toor")
        end()

        tools = [("etcd", "etcdctl")]
        if os.path.exists(os.path.join(BUILT, "etcdutl")):
            tools.append((os.path.join(BUILT, "etcd"), os.path.join(BUILT, "etcdutl")))
        for number, (etcd, tool) in enumerate(tools):
            env = {**os.environ, "ETCDCTL_API": "3"}
            status = subprocess.run([tool, "snapshot", "status", file, "-w", "json"], capture_output=True, text=True, env=env)
            self.assertEqual(status.returncode, 0, status.stderr)
            self.assertEqual(json.loads(status.stdout)["revision"], newest)
            name = f"etcd{number}"
            client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
            restored = subprocess.run([tool, "snapshot", "restore", file, f"--name={name}", f"--data-dir={self.path(name)}",
                                       f"--initial-cluster={name}={peer}", f"--initial-advertise-peer-urls={peer}"],
                                      capture_output=True, text=True, env=env)
            self.assertEqual(restored.returncode, 0, restored.stderr)
            endpoint, end = self.start(etcd, name, client, peer)
            for revision, (kvs, count) in before.items():
                self.assertEqual(self.everything(endpoint, revision), (kvs, count), f"{tool} at revision {revision}")
            left = json.loads(self.ctl(endpoint, "lease", "timetolive", lease, "-w", "json", user="root:toor").stdout)
            self.assertGreater(left["ttl"], 2000)
            self.assertEqual(self.ctl(endpoint, "get", "key/1", "--print-value-only", user="alice:secret").stdout, "later 8\n")
            self.assertIn("permission denied", self.ctl(endpoint, "get", "leased", user="alice:secret", check=False).stderr)
            self.ctl(endpoint, "put", "key/1", "new", user="root:toor")
            self.ctl(endpoint, "compact", str(newest), user="root:toor")
            end()

    def test_a_backup_in_etcds_format_keeps_the_directories_of_v2(self):
        def node(endpoint, path, method="GET"):
            with urllib.request.urlopen(urllib.request.Request(f"http://{endpoint}/v2/keys/{path}", method=method),
                                        timeout=60) as answer:
                return json.load(answer)["node"]

        first, end = self.start(KVD, "first")
        created = node(first, "empty?dir=true&ttl=3000", "PUT")
        self.ctl(first, "snapshot", "save", self.path("backup.db"))
        end()
        self.assertEqual(self.restore(self.path("backup.db")).returncode, 0)
        restored = node(self.start(KVD, "kvd")[0], "empty")
        self.assertEqual((restored["dir"], restored["createdIndex"]), (True, created["createdIndex"]))
        self.assertIn("ttl", restored)

    def test_a_directorys_lease_that_ended_in_etcd_does_not_come_back(self):
        first, end = self.start(KVD, "first")
        urllib.request.urlopen(urllib.request.Request(f"http://{first}/v2/keys/d?dir=true&ttl=3000", method="PUT"),
                               timeout=60).close()
        lease = self.ctl(first, "lease", "list").stdout.split()[-1]
        self.ctl(first, "snapshot", "save", self.path("there.db"))
        end()
        peer = f"http://127.0.0.1:{free_port()}"
        self.ctl(first, "snapshot", "restore", self.path("there.db"), "--name=etcd", f"--data-dir={self.path('etcd')}",
                 f"--initial-cluster=etcd={peer}", f"--initial-advertise-peer-urls={peer}")
        etcd, end = self.start("etcd", "etcd", peer=peer)
        self.ctl(etcd, "lease", "revoke", lease)
        self.ctl(etcd, "put", "/d/kept", "x")
        self.ctl(etcd, "snapshot", "save", self.path("back.db"))
        end()
        self.assertEqual(self.restore(self.path("back.db")).returncode, 0)
        kvd, _ = self.start(KVD, "kvd")
        urllib.request.urlopen(f"http://{kvd}/v3/lease/grant", json.dumps({"ID": int(lease, 16), "TTL": 60}).encode(),
                               timeout=60).close()
        self.ctl(kvd, "lease", "revoke", lease)
        self.assertEqual(self.ctl(kvd, "get", "/d/kept", "--print-value-only").stdout, "x\n")

    def test_a_copied_file_needs_a_word_and_a_damaged_one_is_refused(self):
        etcd, end = self.start("etcd", "etcd")
        for i in range(200):
            self.ctl(etcd, "put", f"key/{i}", "x" * 100)
        file = self.path("backup.db")
        self.ctl(etcd, "snapshot", "save", file)
        end()
        copied = os.path.join(self.path("etcd"), "member", "snap", "db")
        self.assertIn("--skip-hash-check", self.restore(copied).stderr)
        subprocess.run(["gzip", "-k", file], check=True)
        self.assertIn("compressed with gzip", self.restore(file + ".gz").stderr)
        with open(file, "r+b") as damaged:
            damaged.seek(os.path.getsize(file) // 2)
            damaged.write(b"\xff" * 100)
        refused = self.restore(file)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("damaged", refused.stderr)
        self.assertFalse(os.path.exists(self.path("kvd")), "after an error there is nothing")
        with open(copied, "rb") as whole, open(self.path("far.db"), "wb") as far:
            far.write(re.sub(rb"(?s)(?<=consistent_index).{8}", b"\xff" * 8, whole.read()))
        self.assertIn("too large", self.restore(self.path("far.db"), "--skip-hash-check").stderr)
        restored = self.restore(copied, "--skip-hash-check")
        self.assertEqual(restored.returncode, 0, restored.stderr)
        kvd, _ = self.start(KVD, "kvd")
        self.assertEqual(len(self.everything(kvd, 0, user=None)[0]), 200)


if __name__ == "__main__":
    unittest.main()
