#!/usr/bin/env python3
"""A cluster of processes whose members change: members_test.py KVD KVCTL [unittest's arguments]

What an operator types: kvctl member add, the new member with the printed environment, promote, remove, update; and all
three members replaced one by one while clients write.
"""
import base64
import contextlib
import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "harness"))
from ports import free_port  # noqa: E402

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))
EXIT_REMOVED = 3
ELECTION_TIMEOUT_S = 1.0  # the default


def b64(text):
    return base64.b64encode(text.encode()).decode()


class Member:
    """One kvd process; its data is kept when it ends."""

    def __init__(self, name, directory):
        self.name, self.data = name, os.path.join(directory, name)
        self.client_port, self.peer_port = free_port(), free_port()
        self.log_path = self.data + ".log"
        self.process, self.ending = None, False

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.peer_port}"

    def start(self, cluster, state="new", *flags):
        url = f"http://127.0.0.1:{self.client_port}"
        self.ending = False
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [KVD, f"--name={self.name}", f"--data-dir={self.data}", f"--listen-client-urls={url}",
                 f"--listen-peer-urls={self.peer_url}", *([f"--initial-cluster={cluster}"] if cluster else []),
                 f"--initial-cluster-state={state}", "--write-buffer-bytes=4194304", *flags],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def end(self, number=signal.SIGKILL):
        self.ending = True
        if self.running():
            self.process.send_signal(number)
        if self.process is not None:
            return self.process.wait(timeout=30)
        return None

    def said(self):
        with open(self.log_path, encoding="utf-8") as log:
            return log.read()

    def call(self, path, body, timeout=8, token=None):
        """The answer of the JSON gateway; raises OSError or RuntimeError."""
        connection = http.client.HTTPConnection("127.0.0.1", self.client_port, timeout=timeout)
        try:
            connection.request("POST", path, json.dumps(body), {"Authorization": token} if token else {})
            answer = connection.getresponse()
            text = answer.read().decode()
            if answer.status != 200:
                raise RuntimeError(text)
            return json.loads(text)
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()

    def serves(self):
        try:
            self.call("/v3/kv/range", {"key": b64("x")}, timeout=2)
            return True
        except (OSError, RuntimeError):
            return False

    def leads(self):
        try:
            status = self.call("/v3/maintenance/status", {}, timeout=2)
            return status.get("leader") == status["header"]["member_id"]
        except (OSError, RuntimeError):
            return False


class Writers:
    """Clients that each write one key after the other to any running member, and record the acknowledged writes."""

    def __init__(self, members, count=4):
        self.members, self.acknowledged, self.failed = members, {}, []
        self.lock, self.stopped = threading.Lock(), threading.Event()
        self.last, self.longest = time.monotonic(), 0.0
        self.threads = [threading.Thread(target=self.write, args=(i,)) for i in range(count)]
        for thread in self.threads:
            thread.start()

    def write(self, number):
        count = 0
        while not self.stopped.is_set():
            key, value = f"w{number}/{count}", f"{number}.{count}"
            alive = [m for m in list(self.members) if m.running()]
            member = alive[(number + count) % len(alive)]
            count += 1
            try:
                member.call("/v3/kv/put", {"key": b64(key), "value": b64(value)}, timeout=30)
            except ConnectionRefusedError:
                continue  # it does not run yet, or no longer
            except (OSError, RuntimeError) as error:
                # A client of a member that is removed or killed meanwhile may get no answer.
                if member in self.members and not member.ending:
                    self.failed.append(f"{key} on {member.name}: {error}")
                continue
            now = time.monotonic()
            with self.lock:
                self.acknowledged[key] = value
                self.longest, self.last = max(self.longest, now - self.last), now

    def longest_gap(self):
        """Since the last call of this."""
        with self.lock:
            gap, self.longest = self.longest, 0.0
            return gap

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


class Members(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-members-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.members = []

    def member(self, name):
        member = Member(name, self.directory)
        self.addCleanup(member.end)
        return member

    def start_three(self, *flags):
        self.members = [self.member(f"m{i}") for i in (1, 2, 3)]
        cluster = ",".join(f"{m.name}={m.peer_url}" for m in self.members)
        for member in self.members:
            member.start(cluster, "new", *flags)
        self.eventually(lambda: all(m.serves() for m in self.members), "three members serve")
        self.eventually(lambda: len(self.listed()) == 3 and all(row[1] == "started" for row in self.listed().values()),
                        "all have told their names")

    def eventually(self, condition, what, seconds=60):
        deadline = time.monotonic() + seconds
        while not condition():
            self.assertLess(time.monotonic(), deadline, what + "\n" + "\n".join(m.said()[-1500:] for m in self.members if m.process))
            time.sleep(0.02)

    def kvctl(self, *args, via=None, code=0):
        ends = via or [m for m in self.members if m.running()]
        done = subprocess.run([KVCTL, "--endpoints=" + ",".join(f"127.0.0.1:{m.client_port}" for m in ends), *args],
                              capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(code, done.returncode, f"{args}: {done.stdout}{done.stderr}")
        return done.stdout if code == 0 else done.stderr

    def listed(self):
        """Rows of `member list` by id: id, status, name, peer URLs, client URLs, learner."""
        return {row.split(", ")[0]: row.split(", ") for row in self.kvctl("member", "list").splitlines()}

    def id_of(self, member):
        return next(row[0] for row in self.listed().values() if row[3] == member.peer_url)

    def add(self, name, *flags):
        """As an operator does it: `member add` prints the new member's environment."""
        new = self.member(name)
        printed = self.kvctl("member", "add", name, f"--peer-urls={new.peer_url}", *flags)
        environment = dict(line.split("=", 1) for line in printed.splitlines() if line.startswith("ETCD_"))
        self.assertEqual(f'"{name}"', environment["ETCD_NAME"])
        self.assertEqual('"existing"', environment["ETCD_INITIAL_CLUSTER_STATE"])
        new.cluster = environment["ETCD_INITIAL_CLUSTER"].strip('"')
        return new

    def remove(self, member):
        self.members.remove(member)
        self.kvctl("member", "remove", self.id_of(member))

    def assert_equal_hashes(self):
        def hashes():
            answers = [m.call("/v3/maintenance/hashkv", {}) for m in self.members]
            return {(a["hash"], a["header"]["revision"]) for a in answers}
        self.eventually(lambda: len(hashes()) == 1, "the members' hashes are equal")

    # ---- tests

    def test_all_three_are_replaced_under_load(self):
        self.start_three()
        writers = Writers(self.members)
        self.addCleanup(writers.stop)
        self.eventually(lambda: len(writers.acknowledged) > 100, "writes go on")
        writers.longest_gap()
        gaps = []
        for old in list(self.members):
            new = self.add(f"n{len(gaps) + 4}")
            new.start(new.cluster, "existing")
            self.eventually(new.serves, "the new member serves")
            self.members.append(new)
            self.eventually(lambda: self.listed()[self.id_of(new)][1] == "started", "it has told its name")
            led = old.leads()
            self.remove(old)
            self.assertEqual(EXIT_REMOVED, old.process.wait(timeout=30))
            self.assertIn("was removed from cluster", old.said())
            count = len(writers.acknowledged)
            self.eventually(lambda: len(writers.acknowledged) > count + 100, "writes go on")
            gaps.append((writers.longest_gap(), led))
        # The cost of an election without a handover, for comparison.
        leader = next(m for m in self.members if m.leads())
        leader.end()
        count = len(writers.acknowledged)
        self.eventually(lambda: len(writers.acknowledged) > count + 100, "writes go on without the leader")
        election = writers.longest_gap()
        leader.start("", "existing")
        writers.stop()
        self.assertEqual([], writers.failed, "a change of leaders is a pause and no error")
        self.eventually(lambda: all(m.serves() for m in self.members), "all serve")
        for member in self.members:
            for number in range(4):
                kvs = member.call("/v3/kv/range", {"key": b64(f"w{number}/"), "range_end": b64(f"w{number}0")})["kvs"]
                there = {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv["value"]).decode() for kv in kvs}
                for key, value in writers.acknowledged.items():
                    if key.startswith(f"w{number}/"):
                        self.assertEqual(value, there.get(key), f"{key} on {member.name}")
        self.assert_equal_hashes()
        print(f"\n{len(writers.acknowledged)} writes acknowledged, none lost; longest gaps while members were replaced: " +
              ", ".join(f"{gap * 1000:.0f} ms{' (the leader)' if led else ''}" for gap, led in gaps) +
              f"; when the leader was killed: {election * 1000:.0f} ms")
        # An election after the leader falls silent takes up to two election timeouts.
        self.assertLess(max(gap for gap, _ in gaps), 2 * ELECTION_TIMEOUT_S)

    def test_a_learner_joins_and_is_promoted(self):
        self.start_three()
        for i in range(50):
            self.members[0].call("/v3/kv/put", {"key": b64(f"k{i}"), "value": b64("v")})
        learner = self.add("m4", "--learner")
        error = self.kvctl("member", "promote", self.id_of(learner), code=1)
        self.assertIn("can only promote a learner member which is in sync with leader", error)
        learner.start(learner.cluster, "existing")
        self.eventually(learner.serves, "the learner serves")
        self.assertIn("joining the cluster: fetching its state first", learner.said())
        self.assertNotIn("too far behind", learner.said())
        self.eventually(lambda: self.listed()[self.id_of(learner)][1] == "started", "it has told its name")
        self.assertEqual("true", self.listed()[self.id_of(learner)][5])
        self.assertIn("promoted in cluster", self.kvctl("member", "promote", self.id_of(learner)))
        self.members.append(learner)
        self.assertEqual("false", self.listed()[self.id_of(learner)][5])
        self.assertEqual("50", learner.call("/v3/kv/range", {"key": b64("k"), "range_end": b64("l"), "count_only": True})["count"])
        self.assert_equal_hashes()
        # After a restart, its data tells it its place in the cluster.
        learner.end(signal.SIGTERM)
        learner.start("", "existing")
        self.eventually(learner.serves, "it serves again")

    def test_a_write_to_a_leader_that_fell_silent_is_answered_by_the_next(self):
        self.start_three()
        # Repeats until a write was in flight to a leader that was paused and has been replaced.
        deadline = time.monotonic() + 120
        for turn in itertools.count():
            self.assertLess(time.monotonic(), deadline, "no write met a silent leader")
            leader = next((m for m in self.members if m.leads()), None)
            if leader is None:
                continue
            other = next(m for m in self.members if m is not leader)
            term = int(other.call("/v3/maintenance/status", {})["raftTerm"])
            leader.process.send_signal(signal.SIGSTOP)
            answer = other.call("/v3/kv/put", {"key": b64(f"a{turn}"), "value": b64("1"), "prev_kv": True}, timeout=30)
            leader.process.send_signal(signal.SIGCONT)
            self.assertNotIn("prev_kv", answer, "it took effect twice")
            kvs = other.call("/v3/kv/range", {"key": b64(f"a{turn}")})["kvs"]
            self.assertEqual("1", kvs[0]["version"], "it took effect twice")
            if int(answer["header"]["raft_term"]) > term:
                break
        # What was sent to the paused member may reach it now, but must not enter any log.
        self.eventually(leader.serves, "the silent one is back")
        self.assertEqual("1", leader.call("/v3/kv/range", {"key": b64(f"a{turn}")})["kvs"][0]["version"])
        self.assert_equal_hashes()

    def test_who_was_not_added_is_told_how(self):
        self.start_three()
        stranger = self.member("m4")
        cluster = ",".join(f"{m.name}={m.peer_url}" for m in [*self.members, stranger])
        stranger.start(cluster, "existing")
        self.assertEqual(1, stranger.process.wait(timeout=30))
        self.assertIn(f"add this one first with `kvctl member add m4 --peer-urls={stranger.peer_url}`", stranger.said())
        # A member that has lost its data can't return under its old id.
        lost = self.members[2]
        lost.end()
        shutil.rmtree(lost.data)
        lost.start(",".join(f"{m.name}={m.peer_url}" for m in self.members), "existing")
        self.assertEqual(1, lost.process.wait(timeout=30))
        self.assertIn("a member that lost its data can't come back under its id", lost.said())

    def test_a_removed_member_says_so_at_every_start(self):
        self.start_three()
        gone = self.members[0]
        self.remove(gone)
        self.assertEqual(EXIT_REMOVED, gone.process.wait(timeout=30))
        gone.start("", "existing")
        self.assertEqual(EXIT_REMOVED, gone.process.wait(timeout=30))
        self.assertEqual(2, gone.said().count("kvctl member add) and start it with --initial-cluster-state=existing\n"))

    def test_a_removed_member_names_its_wal_dir_too(self):
        self.start_three()
        wal = os.path.join(self.directory, "wal")
        for _ in range(2):  # it comes back the way that it has told
            new = self.add("m4", "--learner")
            new.start(new.cluster, "existing", f"--wal-dir={wal}")
            self.members.append(new)
            self.eventually(lambda: any(row[2] == "m4" for row in self.listed().values()), "it has told its name")
            self.remove(new)
            self.assertEqual(EXIT_REMOVED, new.process.wait(timeout=30))
            self.assertIn(f"delete {new.data} and {wal}/log (its raft log, which --wal-dir has put there)", new.said())
            shutil.rmtree(new.data)
            shutil.rmtree(f"{wal}/log")

    def grow_to_three(self):
        founder = self.member("m1")
        founder.start(f"m1={founder.peer_url}")
        self.members = [founder]
        for name in "m2", "m3":
            self.eventually(lambda: all(m.serves() for m in self.members), "all serve")
            new = self.add(name)
            new.start(new.cluster, "existing")
            self.eventually(new.serves, "the new member serves")
            self.members.append(new)
            self.eventually(lambda: self.listed()[self.id_of(new)][1] == "started", "it has told its name")
        return self.members

    def test_a_founder_that_lost_its_disk_does_not_serve_a_second_cluster(self):
        founder, *_ = self.grow_to_three()
        founder.end()
        shutil.rmtree(founder.data)
        for _ in range(2):
            founder.start(f"m1={founder.peer_url}")
            self.assertEqual(1, founder.process.wait(timeout=60))
            self.assertIn("Is its disk mounted?", founder.said().splitlines()[-1])

    def backup(self):
        source, path = self.member("source"), os.path.join(self.directory, "backup.db")
        source.start("")
        self.members = [source]
        self.eventually(source.serves, "it serves")
        self.kvctl("snapshot", "save", path)
        source.end()
        return path

    def restore(self, member, backup):
        member.end()
        shutil.rmtree(member.data, ignore_errors=True)
        cluster = ",".join(f"{m.name}={m.peer_url}" for m in self.members)
        self.kvctl("snapshot", "restore", backup, f"--name={member.name}", f"--data-dir={member.data}",
                   f"--initial-cluster={cluster}", f"--initial-advertise-peer-urls={member.peer_url}", via=[member])

    def test_a_member_that_is_restored_a_second_time_is_not_taken_back(self):
        backup = self.backup()
        first, second, late = self.members = [self.member(f"m{i}") for i in (1, 2, 3)]
        for member in self.members:
            self.restore(member, backup)
        for member in first, second:
            member.start("")
        self.eventually(lambda: first.serves() and second.serves(), "a majority begins without the third")
        late.start("")
        self.eventually(lambda: late.serves() and self.listed()[self.id_of(late)][4], "the third joins later")
        self.eventually(first.serves, "the first knows that")
        late.end()
        self.eventually(lambda: first.serves() and second.serves(), "the others go on")
        first.call("/v3/kv/put", {"key": b64("k"), "value": b64("only two have it")}, timeout=60)
        first.end()
        self.restore(second, backup)
        for member in second, late:
            member.start("")
        self.assertEqual(1, second.process.wait(timeout=60))
        self.assertIn("holds only the backup that it began with", second.said().splitlines()[-1])
        first.start("")
        self.eventually(late.serves, "the others serve")
        self.assertEqual("only two have it\n", self.kvctl("get", "k", "--print-value-only", via=[late]))

    def test_a_restored_cluster_refuses_a_majority_on_empty_disks(self):
        backup = self.backup()
        *emptied, kept = self.members = [self.member(f"m{i}") for i in (1, 2, 3)]
        for member in self.members:
            self.restore(member, backup)
        for member in self.members:
            member.start("")
        self.eventually(kept.serves, "it serves")
        self.eventually(lambda: self.kvctl("member", "list", via=[kept]).count("http://") == 6, "all have told their URLs")
        for member in emptied:
            member.end()
            shutil.rmtree(member.data)
        for member in emptied:
            member.start(",".join(f"{m.name}={m.peer_url}" for m in self.members))
        for member in emptied:
            self.assertEqual(1, member.process.wait(timeout=60))
            self.assertIn("Is its disk mounted?", member.said().splitlines()[-1])

    def test_a_member_whose_last_entries_were_replaced_takes_new_tokens(self):
        self.start_three("--bcrypt-cost=4")
        for words in "user add root:secret", "user grant-role root root", "auth enable":
            self.kvctl(*words.split())
        old = max(self.members, key=lambda m: max((l for l in m.said().splitlines() if "became the leader" in l), default=""))
        token = old.call("/v3/auth/authenticate", {"name": "root", "password": "secret"}, timeout=60)["token"]
        others = [m for m in self.members if m is not old]
        for member in others:
            member.end()
        for _ in range(30):
            with contextlib.suppress(OSError, RuntimeError):
                old.call("/v3/kv/put", {"key": b64("k")}, timeout=0.02, token=token)
        old.end()
        for member in others:
            member.start("")
        self.kvctl("--user=root:secret", "--dial-timeout=50s", "--command-timeout=50s", "get", "k", via=others)
        old.start("")
        self.kvctl("--user=root:secret", "--dial-timeout=50s", "--command-timeout=50s", "get", "k", via=[old])

    def test_a_write_without_a_quorum_does_not_keep_the_fourth_voter_out(self):
        self.start_three()
        self.eventually(lambda: any(m.leads() for m in self.members), "one leads")
        new = self.add("m4")
        self.eventually(lambda: all(m.serves() for m in self.members), "all know it")
        leader = next(m for m in self.members if m.leads())
        next(m for m in self.members if m is not leader).end()
        with self.assertRaises((OSError, RuntimeError)):
            leader.call("/v3/kv/put", {"key": b64("k")}, timeout=1)
        self.members.append(new)

        def joins():
            if not new.running():
                new.start(new.cluster, "existing")
            return new.serves()

        self.eventually(joins, "the new member brings the quorum back")

    def test_a_restored_founder_stops_on_an_empty_disk_and_if_it_is_restored_again(self):
        backup, founder = self.backup(), self.member("m1")
        self.members = [founder]
        self.restore(founder, backup)
        founder.start("")
        self.eventually(founder.serves, "it serves")
        learner = self.add("m2", "--learner")
        learner.start(learner.cluster, "existing")
        self.eventually(learner.serves, "the learner serves")
        self.restore(founder, backup)
        founder.start("")
        self.assertEqual(1, founder.process.wait(timeout=60))
        self.assertIn("or only a backup", founder.said().splitlines()[-1])
        shutil.rmtree(founder.data)
        founder.start(f"m1={founder.peer_url}")
        self.assertEqual(1, founder.process.wait(timeout=60))
        self.assertIn("Is its disk mounted?", founder.said().splitlines()[-1])

    def test_a_removal_outlasts_a_crash_of_all_members(self):
        self.start_three("--pipeline-threads=1")  # one thread writes the log, and only then applies it
        never_ran = self.add("m4")
        self.kvctl("put", "k", "v")
        self.eventually(lambda: all(m.serves() for m in self.members), "all have that")
        self.kvctl("member", "remove", self.id_of(never_ran))
        two = self.members[:2]
        self.eventually(lambda: all(len(m.call("/v3/cluster/member/list", {})["members"]) == 3 for m in two), "two have applied it")
        for member in self.members:
            member.end()
        for member in two:
            member.start("")
        self.eventually(two[0].serves, "two are a majority")

    def test_the_last_write_of_an_idle_cluster_is_in_the_directory_of_each_member(self):
        self.start_three()
        revision = int(self.members[0].call("/v3/kv/put", {"key": b64("k")}, timeout=60)["header"]["revision"])

        def revision_after_crash(member):
            with tempfile.TemporaryDirectory() as copy:
                subprocess.run(["cp", "-a", member.data, f"{copy}/data"], capture_output=True, check=False)
                status = subprocess.run([KVCTL, "snapshot", "status", "-w", "json", f"{copy}/data"], capture_output=True, check=False)
            return status.returncode == 0 and json.loads(status.stdout)["revision"]

        for member in self.members:
            self.eventually(lambda: revision_after_crash(member) == revision, f"{member.name} has stored its commit index")

    def test_a_founder_that_lost_its_disk_stops_for_a_learner_too(self):
        founder = self.member("m1")
        founder.start(f"m1={founder.peer_url}")
        self.members = [founder]
        self.eventually(founder.serves, "it serves")
        learner = self.add("m2", "--learner")
        learner.start(learner.cluster, "existing")
        self.eventually(learner.serves, "the learner serves")
        founder.end()
        shutil.rmtree(founder.data)
        founder.start(f"m1={founder.peer_url}")
        self.assertEqual(1, founder.process.wait(timeout=60))

    def test_a_member_that_joined_last_and_lost_its_disk_is_refused_when_all_have_crashed(self):
        *others, last = self.grow_to_three()
        self.eventually(lambda: all(m.serves() for m in others), "they know its name")
        for member in self.members:
            member.end()
        shutil.rmtree(last.data)
        for member in others:
            member.start("")
        last.start(last.cluster, "existing")
        self.assertEqual(1, last.process.wait(timeout=60))

    def test_a_member_that_joined_and_lost_its_disk_is_not_taken_back_on_the_word_of_one_that_lags(self):
        first, stale, old = self.grow_to_three()
        self.remove(old)
        self.eventually(lambda: first.serves() and stale.serves(), "two serve")
        new = self.add("m4")
        self.eventually(stale.serves, "it knows of the new member")
        # It must not hear that member's name, so it stops and starts again from a copy.
        stale.end(signal.SIGTERM)
        shutil.copytree(stale.data, stale.data + ".copy")
        stale.start("")
        self.eventually(stale.serves, "it answers the new member")
        new.start(new.cluster, "existing")
        self.eventually(new.serves, "the new member serves")
        for member in first, stale, new:
            member.end()
        for data in new.data, stale.data:
            shutil.rmtree(data)
        os.rename(stale.data + ".copy", stale.data)
        stale.start("")
        self.eventually(lambda: stale.said().count("member started") == 3, "it has started")
        new.start(new.cluster, "existing")
        self.assertEqual(1, new.process.wait(timeout=60))
        self.assertIn("too few others confirm", new.said())

    def test_one_is_forced_to_be_a_cluster_and_grows_again(self):
        self.start_three()
        for i in range(50):
            self.members[0].call("/v3/kv/put", {"key": b64(f"k{i}"), "value": b64("v")})
        survivor = self.members[1]
        # The other two are a majority, so it may lack the last writes until it has answered a read.
        self.eventually(survivor.serves, "it has all writes")
        for member in self.members:
            member.end()
        survivor.start("", "new", "--force-new-cluster")
        self.members = [survivor]
        self.eventually(survivor.serves, "it serves alone")
        self.assertEqual(1, len(self.listed()))
        survivor.end(signal.SIGTERM)
        survivor.start("", "new")
        self.eventually(survivor.serves, "it serves alone without the flag, too")
        for name in ("n1", "n2"):
            new = self.add(name)
            new.start(new.cluster, "existing")
            self.eventually(new.serves, "the new member serves")
            self.members.append(new)
            self.eventually(lambda: self.listed()[self.id_of(new)][1] == "started", "it has told its name")
        for member in self.members:
            self.assertEqual("50", member.call("/v3/kv/range", {"key": b64("k"), "range_end": b64("l"), "count_only": True})["count"])
        self.assert_equal_hashes()

    def test_a_forced_member_that_crashes_does_not_follow_the_old_cluster(self):
        self.start_three()
        survivor, *others = self.members
        for _ in range(300):  # their replay keeps the state behind the removals for a moment
            survivor.call("/v3/kv/put", {"key": b64("old"), "value": b64("v" * 5000)})
        for member in self.members:
            member.end()
        survivor.start("", "new", "--force-new-cluster")
        self.eventually(survivor.serves, "it serves alone")
        survivor.call("/v3/kv/put", {"key": b64("new")})
        survivor.end()
        for member in others:
            member.start("", "new")
        self.eventually(others[0].serves, "the old cluster serves")
        before = len(survivor.said())
        survivor.start("", "new")
        self.eventually(survivor.serves, "it serves alone again")
        self.assertEqual("1", survivor.call("/v3/kv/range", {"key": b64("new")})["count"])
        self.assertEqual([EXIT_REMOVED] * 2, [member.process.wait(timeout=60) for member in others])
        self.assertNotIn("a member was removed", survivor.said()[before:])  # it knew that from its start


if __name__ == "__main__":
    unittest.main()
