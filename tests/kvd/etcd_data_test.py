#!/usr/bin/env python3
"""The members of an etcd cluster are stopped, and kvd is started on their directories with the same flags."""
import fcntl
import hashlib
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

from kvd_process import free_port, until

KVD, KVCTL, BUILT = (os.path.abspath(sys.argv.pop(1)) for _ in range(3))
ETCDS = {"debian": shutil.which("etcd"), "today": os.path.join(BUILT, "etcd")}
ETCDS = {name: program for name, program in ETCDS.items() if program and os.path.exists(program)}


def tree(path):
    """The content of the files below `path`."""
    found = {}
    for at, _, files in os.walk(path):
        for name in files:
            with open(os.path.join(at, name), "rb") as file:
                found[os.path.join(at, name)] = hashlib.sha256(file.read()).hexdigest()
    return found


def ctl(endpoints, *arguments, check=True, user="root:toor", text=None):
    who = ["--user", user] if user else []
    done = subprocess.run(["etcdctl", "--endpoints", endpoints, *who, *arguments], capture_output=True, text=True, input=text,
                          env={**os.environ, "ETCDCTL_API": "3"}, timeout=60)
    if check and done.returncode != 0:
        raise AssertionError(f"{arguments}: {done.stderr}")
    return done


class Cluster:
    """The same flags whichever program runs."""

    def __init__(self, directory, size):
        self.directory = directory
        self.names = [f"m{i}" for i in range(size)]
        self.clients, self.peers = ({name: f"http://127.0.0.1:{free_port()}" for name in self.names} for _ in range(2))
        self.processes = {}
        self.endpoints = ",".join(url.removeprefix("http://") for url in self.clients.values())

    def start(self, program, names=None, flags=()):
        for name in names or self.names:
            with open(os.path.join(self.directory, name + ".log"), "ab") as log:
                self.processes[name] = subprocess.Popen(
                    [program, f"--name={name}", f"--data-dir={self.data(name)}", f"--listen-client-urls={self.clients[name]}",
                     f"--advertise-client-urls={self.clients[name]}", f"--listen-peer-urls={self.peers[name]}",
                     f"--initial-advertise-peer-urls={self.peers[name]}", "--initial-cluster-state=new",
                     "--initial-cluster=" + ",".join(f"{n}={url}" for n, url in self.peers.items()), *flags],
                    stdout=log, stderr=log)

    def data(self, name):
        return os.path.join(self.directory, name)

    def log(self, name):
        with open(os.path.join(self.directory, name + ".log"), errors="replace") as file:
            return file.read()

    def stop(self, names=None, number=signal.SIGKILL):
        for name in names or self.names:
            if name in self.processes:
                self.processes[name].send_signal(number)
        for name in names or self.names:
            if name in self.processes:
                self.processes.pop(name).wait(timeout=60)

    def serves(self, user=None):
        def ask():
            return ctl(self.endpoints, "get", "ready?", check=False, user=user)

        try:
            until(lambda: ask().returncode == 0, what="service", seconds=60)
        except AssertionError as error:
            logs = "".join(f"\n{name}:\n{self.log(name)[-2000:]}" for name in self.names)
            raise AssertionError(f"{error}: {ask().stderr}{logs}") from None


def everything(endpoints, revision):
    answer = json.loads(ctl(endpoints, "get", "", "--prefix", f"--rev={revision}", "-w", "json").stdout)
    return answer.get("kvs", []), answer.get("count", 0)


def token_for_a_short_id(cluster):
    """etcd stores members under their ids as text. With this token, that order is not the order of the numbers."""
    for token in itertools.count():
        ids = [int(hashlib.sha1(f"{url}{token}".encode()).hexdigest()[:16], 16) for url in cluster.peers.values()]
        if sorted(ids) != sorted(ids, key=hex):
            return token


def newest(endpoints):
    return json.loads(ctl(endpoints, "get", "none", "-w", "json").stdout)["header"]["revision"]


class EtcdData(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-on-etcd-")
        self.addCleanup(shutil.rmtree, self.directory)

    def cluster(self, size):
        cluster = Cluster(tempfile.mkdtemp(dir=self.directory), size)
        self.addCleanup(cluster.stop)
        return cluster

    def test_three_members_go_on_as_kvd(self):
        for name, program in ETCDS.items():
            with self.subTest(name):
                self.three_members_go_on(program)

    def three_members_go_on(self, program):
        cluster = self.cluster(3)
        at = cluster.endpoints
        cluster.start(program, flags=[f"--initial-cluster-token={token_for_a_short_id(cluster)}"])
        cluster.serves()
        for i in range(40):
            ctl(at, "put", f"key/{i % 7}", f"value {i}", user=None)
        ctl(at, "txn", text="\nput both/a 1\nput both/b 2\ndel key/4\n\n\n", user=None)
        lease = ctl(at, "lease", "grant", "3000", user=None).stdout.split()[1]
        ctl(at, "put", "leased", "x", "--lease", lease, user=None)
        for command in ("user add root:toor", "user add alice:secret", "role add reader",
                        "role grant-permission reader --prefix=true read key/", "user grant-role alice reader", "auth enable"):
            ctl(at, *command.split(), user=None)
        compacted = 20
        ctl(at, "compact", str(compacted))
        members = ctl(at, "member", "list").stdout
        # One is behind when all stop, and the last writes have reached only the logs.
        cluster.stop(["m2"])
        cluster.serves("root:toor")  # it may have been the leader
        for i in range(15):
            ctl(at, "put", f"key/{i % 7}", f"later {i}")
        last = newest(at)
        before = {revision: everything(at, revision) for revision in range(compacted, last + 1, 6)}
        ctl(at, "put", "at the end", "1")
        ctl(at, "del", "both/a")
        cluster.stop()
        etcds_files = {name: tree(os.path.join(cluster.data(name), "member")) for name in cluster.names}

        cluster.start(KVD)
        cluster.serves("root:toor")
        self.assertEqual(newest(at), last + 2)
        for revision, found in before.items():
            self.assertEqual(everything(at, revision), found, f"at revision {revision}")
        self.assertEqual(ctl(at, "get", "at the end", "--print-value-only").stdout, "1\n")
        self.assertEqual(ctl(at, "get", "both/a").stdout, "")
        self.assertEqual(ctl(at, "member", "list").stdout, members)
        self.assertIn("compacted", ctl(at, "get", "x", f"--rev={compacted - 1}", check=False).stderr)
        left = json.loads(ctl(at, "lease", "timetolive", lease, "--keys", "-w", "json").stdout)
        self.assertGreater(left["ttl"], 2000)
        self.assertEqual(ctl(at, "get", "key/1", "--print-value-only", user="alice:secret").stdout, "later 8\n")
        self.assertIn("permission denied", ctl(at, "get", "leased", user="alice:secret", check=False).stderr)
        self.watch_goes_on(cluster, compacted + 5)
        ctl(at, "put", "new", "1")
        self.assertEqual(newest(at), last + 3)

        def hashes():
            found = [ctl(url.removeprefix("http://"), "endpoint", "hashkv", check=False).stdout.split(", ")[1:]
                     for url in cluster.clients.values()]
            return len(set(map(str, found))) == 1 and found[0]

        until(hashes, what="the same history in all members", seconds=60)
        until(lambda: not list(pathlib.Path(cluster.directory).glob("*/log/ETCD_UNCOMPARED")), what="the comparison", seconds=120)
        for name, files in etcds_files.items():
            self.assertIn("no difference", cluster.log(name))
            self.assertEqual(tree(os.path.join(cluster.data(name), "member")), files, "etcd's files stay as they are")
        # Data that was converted once is not converted again.
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        cluster.serves("root:toor")
        self.assertEqual(newest(at), last + 3)
        self.assertEqual(cluster.log("m0").count("converted etcd's data"), 1)

    def watch_goes_on(self, cluster, revision):
        """A client that had seen everything before `revision` misses nothing."""
        watch = subprocess.Popen(["etcdctl", "--endpoints", cluster.endpoints, "--user=root:toor", "watch", "", "--prefix",
                                  f"--rev={revision}", "-w", "json"], stdout=subprocess.PIPE, text=True,
                                 env={**os.environ, "ETCDCTL_API": "3"})
        try:
            last, seen = newest(cluster.endpoints), set()
            while last not in seen:
                seen.update(event["kv"]["mod_revision"] for event in json.loads(watch.stdout.readline())["Events"])
            self.assertEqual(seen, set(range(revision, last + 1)))
        finally:
            watch.kill()
            watch.wait()
            watch.stdout.close()

    def test_a_restored_cluster_has_its_own_members(self):
        for (name, program), (before, after) in itertools.product(ETCDS.items(), [(3, 1), (1, 3)]):
            with self.subTest(f"{name}, from {before} to {after}"):
                self.restored_cluster(program, self.cluster(before), self.cluster(after))

    def restored_cluster(self, program, old, new):
        new.peers["m0"] = old.peers["m0"]  # so this member keeps its id
        old.start(program)
        old.serves()
        first, backup = old.endpoints.split(",")[0], os.path.join(old.directory, "backup")
        ctl(first, "put", "a", "1", user=None)
        ctl(first, "snapshot", "save", backup, user=None)
        old.stop()
        self.restore(program, backup, new)

    def test_a_restore_may_give_the_id_of_a_removed_member_again(self):
        for name, program in ETCDS.items():
            with self.subTest(name):
                cluster = self.cluster(3)
                cluster.start(program)
                cluster.serves()
                first, backup = cluster.endpoints.split(",")[0], os.path.join(cluster.directory, "backup")
                row = next(row for row in ctl(first, "member", "list", user=None).stdout.splitlines() if cluster.peers["m2"] in row)
                until(lambda: ctl(first, "member", "remove", row.split(",")[0], user=None, check=False).returncode == 0)
                until(lambda: ctl(first, "put", "a", "1", user=None, check=False).returncode == 0)
                ctl(first, "snapshot", "save", backup, user=None)
                cluster.stop()
                for member in cluster.names:
                    shutil.rmtree(cluster.data(member))
                self.restore(program, backup, cluster)
                cluster.start(KVD)
                until(lambda: ctl(cluster.clients["m2"], "put", "b", "2", user=None, check=False).returncode == 0, seconds=60)

    def restore(self, program, backup, new):
        tool = os.path.join(BUILT, "etcdutl") if program == ETCDS.get("today") else "etcdctl"
        for name, url in new.peers.items():
            subprocess.run([tool, "snapshot", "restore", backup, f"--name={name}", f"--data-dir={new.data(name)}",
                            f"--initial-advertise-peer-urls={url}",
                            "--initial-cluster=" + ",".join(f"{n}={u}" for n, u in new.peers.items())],
                           env={**os.environ, "ETCDCTL_API": "3"}, check=True, capture_output=True, timeout=60)
        self.expect_same_members(new, program)

    def lone_etcd_with_a_key(self, value):
        cluster = self.cluster(1)
        cluster.start(next(iter(ETCDS.values())))
        cluster.serves()
        ctl(cluster.endpoints, "put", "a", text=value, user=None)
        cluster.stop(number=signal.SIGTERM)
        return cluster

    def test_only_one_process_converts_a_directory(self):
        cluster = self.lone_etcd_with_a_key("1")
        other = os.open(cluster.data("m0") + "/member/snap", os.O_RDONLY)
        self.addCleanup(os.close, other)
        fcntl.flock(other, fcntl.LOCK_EX)
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=60), 1)
        self.assertIn("in use by another process", cluster.log("m0"))

    def test_data_above_the_quota_is_warned_of(self):
        cluster = self.lone_etcd_with_a_key(os.urandom(400_000).hex())
        cluster.start(KVD, flags=["--quota-backend-bytes=300000"])
        until(lambda: "Raise --quota-backend-bytes" in cluster.log("m0"), seconds=60, what="the warning")

    def test_a_quota_that_held_the_data_in_etcd_holds_it_in_kvd(self):
        cluster = self.lone_etcd_with_a_key("1")
        cluster.start(next(iter(ETCDS.values())))
        cluster.serves()
        for _ in range(30):  # kvd keeps values below 4 KiB twice
            puts = "".join(f"put {os.urandom(8).hex()} {os.urandom(900).hex()}\n" for _ in range(100))
            ctl(cluster.endpoints, "txn", text=f"\n{puts}\n\n", user=None)
        ctl(cluster.endpoints, "defrag", user=None)
        size = json.loads(ctl(cluster.endpoints, "endpoint", "status", "-w", "json", user=None).stdout)[0]["Status"]["dbSize"]
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD, flags=[f"--quota-backend-bytes={size}"])
        cluster.serves()
        ctl(cluster.endpoints, "put", "b", "2", user=None)

    def test_a_cluster_that_was_forced_to_one_member_stays_so(self):
        for name, program in ETCDS.items():
            with self.subTest(name):
                cluster = self.cluster(3)
                cluster.start(program, flags=["--snapshot-count=5"])
                cluster.serves()
                for _ in range(10):
                    ctl(cluster.clients["m0"], "put", "a", "1", user=None)
                cluster.stop(number=signal.SIGTERM)
                cluster.names, cluster.endpoints = ["m0"], cluster.clients["m0"]
                self.expect_same_members(cluster, program, ["--force-new-cluster"])

    def expect_same_members(self, cluster, etcd, flags=()):
        def members():
            listed = json.loads(ctl(cluster.endpoints, "member", "list", "-w", "json", user=None).stdout)["members"]
            return sorted((member["ID"], member["peerURLs"]) for member in listed)

        cluster.start(etcd, flags=flags)
        cluster.serves()
        ctl(cluster.endpoints, "put", "b", "1", user=None)
        before = members()
        self.assertEqual(len(before), len(cluster.names))
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        cluster.serves()
        ctl(cluster.endpoints, "put", "c", "1", user=None)
        self.assertEqual(members(), before)
        self.assertEqual(ctl(cluster.endpoints, "get", "a", "--print-value-only", user=None).stdout, "1\n")
        self.assertNotIn("keys of its v2 API", cluster.log("m0"))
        cluster.stop()

    @unittest.skipUnless("debian" in ETCDS, "newer versions have no v2 API")
    def test_keys_and_users_of_v2_are_warned_of(self):
        cluster = self.cluster(1)
        cluster.start(ETCDS["debian"], flags=["--enable-v2"])
        cluster.serves()
        urllib.request.urlopen(urllib.request.Request(cluster.clients["m0"] + "/v2/keys/a", b"value=1", method="PUT")).close()
        for path, body in ("users/root", b'{"user":"root","password":"p"}'), ("enable", None):
            urllib.request.urlopen(urllib.request.Request(f"{cluster.clients['m0']}/v2/auth/{path}", body, method="PUT")).close()
        ctl(cluster.endpoints, "put", "b", "1", user=None)
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        cluster.serves()
        self.assertIn("keys of its v2 API, which are not converted", cluster.log("m0"))
        self.assertIn("users of its v2 API, which are not converted", cluster.log("m0"))

    def test_a_crash_at_any_moment_loses_nothing(self):
        program = list(ETCDS.values())[-1]
        cluster = self.cluster(1)
        cluster.start(program)
        cluster.serves()
        for i in range(20):
            ctl(cluster.endpoints, "put", f"key/{i}", "x" * 10_000, user=None)
        refused = subprocess.run([KVD, "--name=m0", f"--data-dir={cluster.data('m0')}"], capture_output=True, text=True,
                                 timeout=60)
        self.assertIn("etcd is running on", refused.stderr)
        cluster.stop()
        files = tree(os.path.join(cluster.data("m0"), "member"))
        cut = 0
        # Not the line in the log: a kill may come between the last step and that line, and then none is ever written.
        while not os.path.exists(os.path.join(cluster.data("m0"), "log")):
            self.assertLess(cut, 35, cluster.log("m0"))
            cluster.start(KVD)
            time.sleep(0.02 * 1.2**cut)  # the machine may be slow
            cluster.stop()
            self.assertEqual(tree(os.path.join(cluster.data("m0"), "member")), files)
            cut += 1
        self.assertGreater(cut, 1, "none was cut off")
        cluster.start(KVD)
        cluster.serves()
        answer = json.loads(ctl(cluster.endpoints, "get", "key/", "--prefix", "-w", "json", user=None).stdout)
        self.assertEqual((answer["count"], answer["header"]["revision"]), (20, 21))

    def test_a_crash_at_the_end_of_the_conversion_does_not_cause_a_second_one(self):
        cluster = self.cluster(1)
        data = cluster.data("m0")

        def write_with(program):
            cluster.start(program)
            cluster.serves()
            ctl(cluster.endpoints, "put", "a", "1", user=None)
            cluster.stop(number=signal.SIGTERM)

        write_with(list(ETCDS.values())[-1])
        write_with(KVD)
        os.mkdir(os.path.join(data, "converting"))  # what the crash leaves
        write_with(KVD)
        # Without its log, the member must not fall back to etcd's data, which lacks two writes.
        shutil.rmtree(os.path.join(data, "log"))
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=60), 1)

    def test_what_only_the_log_has_is_applied(self):
        for name, program in ETCDS.items():
            with self.subTest(name):
                self.what_only_the_log_has(program)

    def what_only_the_log_has(self, program):
        cluster = self.cluster(1)
        at = cluster.endpoints
        cluster.start(program)
        cluster.serves()
        for command in ("user add root:toor", "user add alice:secret", "role add writer",
                        "role grant-permission writer --prefix=true readwrite key/", "user grant-role alice writer", "auth enable"):
            ctl(at, *command.split(), user=None)
        cluster.stop(number=signal.SIGTERM)
        # From here on nothing is written to the database.
        cluster.start(program, flags=["--backend-batch-interval=1000s", "--backend-batch-limit=1000000"])
        cluster.serves("root:toor")
        alice = "alice:secret"
        for i in range(10):
            ctl(at, "put", f"key/{i % 3}", str(i), user=alice)
        self.assertIn("denied", ctl(at, "put", "other", "1", user=alice, check=False).stderr)
        lease = ctl(at, "lease", "grant", "3000", user=alice).stdout.split()[1]
        ctl(at, "put", "key/leased", "x", "--lease", lease, user=alice)
        gone = ctl(at, "lease", "grant", "3000").stdout.split()[1]
        ctl(at, "put", "gone", "x", "--lease", gone)
        ctl(at, "lease", "revoke", gone)
        ctl(at, "txn", text="\nput key/a 1\nput key/b 2\ndel key/0\n\n\n")
        ctl(at, "compact", "5")
        ctl(at, "role", "revoke-permission", "writer", "key/", "--prefix=true")
        if program == ETCDS.get("today"):  # older ones log the password itself, which is refused
            ctl(at, "user", "add", "bob:word")
            ctl(at, "user", "passwd", "--interactive=false", "alice", text="new\n")
            alice = "alice:new"
        last = newest(at)
        before = {revision: everything(at, revision) for revision in (5, 9, last)}
        cluster.stop()
        cluster.start(KVD)
        cluster.serves("root:toor")
        self.assertEqual(newest(at), last)
        self.assertEqual({revision: everything(at, revision) for revision in before}, before)
        self.assertIn("compacted", ctl(at, "get", "x", "--rev=4", check=False).stderr)
        self.assertIn("key/leased", ctl(at, "lease", "timetolive", lease, "--keys").stdout)
        self.assertIn("denied", ctl(at, "put", "key/1", "1", user=alice, check=False).stderr)
        if program == ETCDS.get("today"):
            self.assertIn("denied", ctl(at, "get", "key/1", user="bob:word", check=False).stderr)

    def test_leases_end_on_all_members_wherever_their_databases_stood(self):
        cluster, etcd = self.cluster(3), list(ETCDS.values())[-1]
        at, database = cluster.endpoints, os.path.join(cluster.data("m2"), "member", "snap", "db")
        fast = ["--heartbeat-interval=30", "--election-timeout=300"]

        def leased(key, ttl):
            lease = ctl(at, "lease", "grant", str(ttl), user=None).stdout.split()[1]
            ctl(at, "put", key, "x", "--lease", lease, user=None)
            return lease

        def all_have(keys):
            return all(ctl(url, "get", "", "--prefix", "--keys-only", "--consistency=s", user=None, check=False).stdout.split() == keys
                       for url in cluster.clients.values())

        cluster.start(etcd, flags=fast)
        cluster.serves()
        ctl(at, "put", "first", "1", user=None)
        until(lambda: all_have(["first"]), what="the first key on all members", seconds=60)
        cluster.stop(["m2"], signal.SIGTERM)
        shutil.copy(database, database + ".old")
        cluster.start(etcd, ["m2"], fast)
        until(lambda: all_have(["first"]), what="the member is back", seconds=60)
        cluster.serves()
        ctl(at, "lease", "revoke", leased("revoked", 3000), user=None)
        leased("stays", 3000)
        until(lambda: all_have(["first", "stays"]), what="the leases on all members", seconds=60)
        cluster.stop(number=signal.SIGTERM)
        os.replace(database + ".old", database)  # only the log of m2 has the leases

        cluster.start(KVD)
        cluster.serves()
        leased("ends", 3)
        ctl(at, "put", "last", "1", user=None)
        until(lambda: all_have(["first", "last", "stays"]), what="the end of the lease on all members", seconds=30)

    def test_a_learner_with_new_urls_stays_a_learner(self):
        cluster = self.cluster(1)
        at = cluster.endpoints
        cluster.start(list(ETCDS.values())[0])
        cluster.serves()
        added = ctl(at, "member", "add", "other", "--learner", f"--peer-urls=http://127.0.0.1:{free_port()}", user=None)
        ctl(at, "member", "update", added.stdout.split()[1], f"--peer-urls=http://127.0.0.1:{free_port()}", user=None)
        ctl(at, "put", "key", "", user=None)
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        cluster.serves()
        self.assertIn("true", ctl(at, "member", "list", user=None).stdout)

    def test_members_that_differ_raise_an_alarm(self):
        cluster = self.cluster(3)
        at, database = cluster.endpoints, pathlib.Path(cluster.data("m2"), "member", "snap", "db")
        cluster.start(list(ETCDS.values())[-1])
        cluster.serves()
        ctl(at, "put", "key", "the right value", user=None)
        ctl(cluster.clients["m2"], "put", "last", "", user=None)
        cluster.stop(number=signal.SIGTERM)
        database.write_bytes(database.read_bytes().replace(b"the right value", b"the wrong value"))
        cluster.start(KVD)
        until(lambda: "CORRUPT" in ctl(at, "alarm", "list", user=None, check=False).stdout, what="the alarm", seconds=120)
        self.assertIn("corrupt", ctl(at, "put", "key", "", user=None, check=False).stderr)

    def test_requests_that_etcd_refused_are_not_held_in_memory(self):
        cluster = self.cluster(1)
        cluster.start(list(ETCDS.values())[0])
        cluster.serves()
        ctl(cluster.endpoints, "put", "key", "kept", user=None)
        for _ in range(150):
            refused = ctl(cluster.endpoints, "put", "key", "--lease=1", text="v" * 1_400_000, user=None, check=False)
            self.assertIn("lease not found", refused.stderr)
        cluster.stop()
        cluster.start(KVD, flags=["--memory-budget=128MiB"])
        cluster.serves()
        self.assertEqual(ctl(cluster.endpoints, "get", "key", user=None).stdout.split(), ["key", "kept"])
        status = pathlib.Path(f"/proc/{cluster.processes['m0'].pid}/status").read_text(encoding="utf-8")
        self.assertLess(int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10, 192)

    def test_a_write_that_kvd_would_refuse_is_not_dropped(self):
        cluster, etcd = self.cluster(1), list(ETCDS.values())[0]
        at, database = cluster.endpoints, os.path.join(cluster.data("m0"), "member", "snap", "db")
        fast = ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"]
        cluster.start(etcd, flags=fast)
        cluster.serves()
        for command in ("user add root:toor", "user add alice:secret", "role add writer", "role grant-permission writer write a",
                        "user grant-role alice writer", "auth enable"):
            ctl(at, *command.split(), user=None)
        lease = ctl(at, "lease", "grant", "3000").stdout.split()[1]
        ctl(at, "put", "of root", "x", "--lease", lease)
        cluster.stop(number=signal.SIGTERM)
        shutil.copy(database, database + ".old")
        cluster.start(etcd, flags=fast)
        cluster.serves("root:toor")
        # Older versions of etcd do not check the lease of a put in a transaction.
        ctl(at, "txn", text=f"\nput a 1 --lease={lease}\n\n\n", user="alice:secret", check=False)
        before = everything(at, 0)
        cluster.stop(number=signal.SIGTERM)
        os.replace(database + ".old", database)

        files = tree(cluster.data("m0"))
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=30), 1)
        self.assertRegex(cluster.log("m0"), "may have succeeded in etcd.*start etcd on the directory once more")
        self.assertEqual(tree(cluster.data("m0")), files)
        cluster.start(etcd, flags=fast)
        cluster.serves("root:toor")
        revision = newest(at)
        ctl(at, "put", "any", "1")
        cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        cluster.serves("root:toor")
        self.assertEqual(everything(at, revision), before)

    def test_a_learner_an_alarm_and_a_torn_tail(self):
        for name, program in ETCDS.items():
            with self.subTest(name):
                self.learner_alarm_and_torn_tail(program)

    def learner_alarm_and_torn_tail(self, program):
        cluster = self.cluster(2)
        voter, learner = cluster.endpoints.split(",")
        cluster.start(program, ["m0"], [f"--initial-cluster=m0={cluster.peers['m0']}", "--quota-backend-bytes=500000"])
        until(lambda: ctl(voter, "put", "a", "1", user=None, check=False).returncode == 0, what="the voter serves")
        ctl(voter, "member", "add", "m1", "--learner", f"--peer-urls={cluster.peers['m1']}", user=None)
        cluster.start(program, ["m1"], ["--initial-cluster-state=existing"])

        def learner_has(value):
            return ctl(learner, "get", "a", "--consistency=s", "--print-value-only", user=None, check=False).stdout == value

        until(lambda: learner_has("1\n"), what="the learner serves")
        self.assertIn("space exceeded", ctl(voter, "put", "large", text="x" * 600_000, user=None, check=False).stderr)
        before = [ctl(voter, what, "list", user=None).stdout for what in ("member", "alarm")]
        self.assertRegex("".join(before), r"(?s), true\n.*NOSPACE")
        cluster.stop(number=signal.SIGTERM)
        # A record of 4096 bytes, of which only the first sectors have reached the disk.
        wal = os.path.join(cluster.data("m0"), "member", "wal")
        with open(os.path.join(wal, max(n for n in os.listdir(wal) if n.endswith(".wal"))), "r+b") as log:
            while length := int.from_bytes(log.read(8)[:7], "little"):
                log.seek(length + -length % 8, os.SEEK_CUR)
            log.seek(-8, os.SEEK_CUR)
            log.write((4096).to_bytes(8, "little"))
            log.write(b"x" * (1024 - log.tell() % 512))

        cluster.start(KVD)
        until(lambda: ctl(voter, "get", "a", user=None, check=False).returncode == 0, what="kvd serves")
        # etcd 3.4 does not count the learner's entry as applied, so the learner has to give its name again.
        until(lambda: [ctl(voter, what, "list", user=None).stdout for what in ("member", "alarm")] == before, what=str(before))
        self.assertIn("space exceeded", ctl(voter, "put", "a", "2", user=None, check=False).stderr)
        ctl(voter, "alarm", "disarm", user=None)
        ctl(voter, "put", "a", "2", user=None)
        until(lambda: learner_has("2\n"), what="the learner follows")
        cluster.stop()

    def test_what_etcd_wrote_after_going_back_is_not_dropped(self):
        cluster = self.cluster(1)
        etcd, data = list(ETCDS.values())[-1], cluster.data("m0")
        for program, value in (etcd, "first"), (KVD, "kvd"), (etcd, "etcd"):
            cluster.start(program)
            cluster.serves()
            ctl(cluster.endpoints, "put", "a", value, user=None)
            cluster.stop(number=signal.SIGTERM)
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=60), 1)
        self.assertIn("etcd has run on", cluster.log("m0"))
        status = subprocess.run([KVCTL, "snapshot", "status", data], capture_output=True, text=True, timeout=120)
        self.assertIn("etcd seems to have run", status.stderr)
        for value, away in ("kvd", ["member"]), ("etcd", ["log", "state"]):
            copy = shutil.copytree(data, cluster.data(value), ignore=shutil.ignore_patterns(*away))
            cluster.start(KVD, flags=[f"--data-dir={copy}"])
            cluster.serves()
            self.assertEqual(ctl(cluster.endpoints, "get", "a", "--print-value-only", user=None).stdout, value + "\n")
            cluster.stop()

    def test_a_state_that_came_as_a_snapshot_also_prevents_a_second_takeover(self):
        cluster = self.cluster(1)
        data = cluster.data("m0")
        for program in list(ETCDS.values())[-1], KVD:
            cluster.start(program)
            cluster.serves()
            ctl(cluster.endpoints, "put", "a", "1", user=None)
            cluster.stop(number=signal.SIGTERM)
        os.rename(f"{data}/state", f"{data}/state-{1:016x}")
        os.makedirs(f"{data}/snapshots", exist_ok=True)
        shutil.rmtree(f"{data}/log")
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=60), 1)
        self.assertIn("has a state but no log", cluster.log("m0"))
        shutil.rmtree(f"{data}/state-{1:016x}")
        cluster.start(KVD)
        cluster.serves()
        self.assertEqual(ctl(cluster.endpoints, "get", "a", "--print-value-only", user=None).stdout, "1\n")

    def test_etcds_default_directory_is_found(self):
        cluster = self.cluster(1)
        cluster.start(list(ETCDS.values())[-1], flags=[f"--data-dir={cluster.data('m0.etcd')}"])
        cluster.serves()
        ctl(cluster.endpoints, "put", "a", "1", user=None)
        for _ in range(2):
            cluster.stop(number=signal.SIGTERM)
            cluster.processes["m0"] = subprocess.Popen(
                [KVD, "--name=m0", f"--listen-client-urls={cluster.clients['m0']}", f"--listen-peer-urls={cluster.peers['m0']}",
                 "--discovery=https://discovery.invalid/token"], cwd=cluster.directory, stderr=subprocess.DEVNULL)
            cluster.serves()
            self.assertEqual(ctl(cluster.endpoints, "get", "a", "--print-value-only", user=None).stdout, "1\n")

    def test_etcd_that_has_written_nothing_yet_is_told(self):
        program = list(ETCDS.values())[-1]
        cluster = self.cluster(1)
        cluster.start(program, flags=["--backend-batch-interval=1000s", "--backend-batch-limit=1000000"])
        cluster.serves()
        cluster.stop()
        cluster.start(KVD)
        self.assertNotEqual(cluster.processes["m0"].wait(timeout=60), 0)
        self.assertIn("Start etcd on the directory once more", cluster.log("m0"))

    def test_a_log_of_its_own_disk_is_read_there(self):
        program = list(ETCDS.values())[-1]
        cluster = self.cluster(1)
        wal = os.path.join(self.directory, "wal")
        cluster.start(program, flags=[f"--wal-dir={wal}"])
        cluster.serves()
        ctl(cluster.endpoints, "put", "a", "1", user=None)
        cluster.stop()
        cluster.start(KVD, flags=[f"--wal-dir={wal}"])
        cluster.serves()
        self.assertEqual(ctl(cluster.endpoints, "get", "a", "--print-value-only", user=None).stdout, "1\n")
        self.assertTrue(os.path.exists(os.path.join(wal, "log", "kvd.lock")), "kvd's log is there as well")

    def test_etcds_directory_can_be_removed_although_the_wal_dir_is_in_it(self):
        cluster = self.cluster(1)
        of_etcd = os.path.join(cluster.data("m0"), "member")
        flags = [f"--wal-dir={of_etcd}/wal"]
        for key, program in enumerate((list(ETCDS.values())[-1], KVD)):
            cluster.start(program, flags=flags)
            cluster.serves()
            ctl(cluster.endpoints, "put", str(key), "v", user=None)
            cluster.stop()
        shutil.rmtree(of_etcd)
        cluster.start(KVD, flags=flags)
        cluster.serves()
        self.assertEqual(ctl(cluster.endpoints, "get", "0", "2", "--print-value-only", user=None).stdout, "v\nv\n")
        self.assertIn("--wal-dir is not used", cluster.log("m0"))

    def test_damage_is_told_and_nothing_is_changed(self):
        program = list(ETCDS.values())[-1]
        cluster = self.cluster(1)
        cluster.start(program)
        cluster.serves()
        for i in range(10):
            ctl(cluster.endpoints, "put", f"key/{i}", "x" * 10_000, user=None)
        cluster.stop()
        wal = os.path.join(cluster.data("m0"), "member", "wal")
        with open(os.path.join(wal, min(n for n in os.listdir(wal) if n.endswith(".wal"))), "r+b") as damaged:
            damaged.seek(5000)
            damaged.write(b"\xff" * 10)
        files = tree(cluster.data("m0"))
        cluster.start(KVD)
        self.assertEqual(cluster.processes["m0"].wait(timeout=60), 1)
        self.assertRegex(cluster.log("m0"), r"\.wal at \d+: ")
        self.assertEqual(tree(cluster.data("m0")), files)


if __name__ == "__main__":
    if not ETCDS:
        print("SKIPPED: there is no etcd")
        sys.exit(77)
    unittest.main(verbosity=2)
