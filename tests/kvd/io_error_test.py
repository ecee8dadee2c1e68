#!/usr/bin/env python3
"""A disk that fails: the member stops immediately and says why, and no acknowledged write is lost. Also a clock
that jumps.

usage: io_error_test.py KVD KVCTL SHIM
SHIM is fault_shim.so, which makes the disk fail while a file exists. The member itself has no switch for it.
"""
import contextlib
import json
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
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hanging_mount import let_hang
from json_stream import JsonStream
from kvd_process import Member, Refused, Unreachable, cluster, succeeds, until

SHIM = os.path.abspath(sys.argv.pop(3))
KVCTL = os.path.abspath(sys.argv.pop(2))
KVD = os.path.abspath(sys.argv.pop(1))


class IoError(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-eio-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.trigger = os.path.join(self.directory, "fault")
        self.shim = {"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": self.trigger}
        self.acknowledged = {}

    def fail_disk(self, kind):
        with open(self.trigger + ".new", "w") as file:
            file.write(kind)
        os.rename(self.trigger + ".new", self.trigger)

    def write_until_it_ends(self, member, writers=4):
        """Many clients write until the member has stopped; acknowledged writes are recorded."""
        lock = threading.Lock()

        def write(writer):
            for number in range(1 << 20):
                key, value = f"w{writer}-{number}", f"v{number}"
                try:
                    member.put(key, value)
                except (Refused, Unreachable):
                    return
                with lock:
                    self.acknowledged[key] = value

        threads = [threading.Thread(target=write, args=(w,)) for w in range(writers)]
        for thread in threads:
            thread.start()
        until(lambda: len(self.acknowledged) > 100)
        return threads

    def test_an_export_replaces_the_older_one_only_when_it_is_on_the_disk(self):
        member = Member(KVD, "m0", self.directory + "/data", self.directory + "/log")
        self.addCleanup(member.end)
        until(member.start().serves)
        export = Path(self.directory, "state", "keys.json")
        export.parent.mkdir()
        export.write_text("older")
        self.fail_disk("sync")
        done = subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{member.client}", "--command-timeout=60s", "export", "-o", export],
                              env=self.shim, capture_output=True, text=True, timeout=120)
        self.assertIn("could not be written", done.stderr)
        self.assertEqual({file.name: file.read_text() for file in export.parent.iterdir()}, {"keys.json": "older"})

    def check(self, kind):
        member = Member(KVD, "m0", self.directory + "/data", self.directory + "/log", env=self.shim)
        self.addCleanup(member.end)
        member.start()
        until(member.serves)
        threads = self.write_until_it_ends(member)
        self.fail_disk(kind)
        began = time.monotonic()
        code = member.process.wait(timeout=10)
        took = time.monotonic() - began
        for thread in threads:
            thread.join()
        self.assertNotEqual(code, 0)
        self.assertGreater(code, 0, "it ends by itself, not by a signal")
        self.assertLess(took, 3, "at once")
        words = [line for line in member.log().splitlines() if line.startswith("kvd: ")]
        self.assertEqual(len(words), 1, member.log())
        self.assertIn("kvd: stopped: the raft log in", words[0])
        self.assertIn("Input/output error", words[0])

        os.remove(self.trigger)
        member.start(env={})
        until(member.serves)
        for key, value in self.acknowledged.items():
            self.assertEqual(member.get(key), value, key)

    def test_a_failed_sync(self):
        self.check("sync")

    def test_a_failed_write(self):
        self.check("write")

    def test_one_of_three_stops_and_the_others_go_on(self):
        members = cluster(KVD, self.directory, 3)
        members[2].env = self.shim
        for member in members:
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(m.serves() for m in members))
        self.fail_disk("sync")
        number = 0

        def put():
            nonlocal number
            number += 1
            try:
                members[0].put(f"k{number}", "v")
                self.acknowledged[f"k{number}"] = "v"
            except (Refused, Unreachable):
                pass
            return members[2].process.poll() is not None

        until(put, what="the end of the member with the bad disk")
        self.assertGreater(members[2].process.returncode, 0)
        until(members[0].serves)
        members[0].put("after", "all")
        os.remove(self.trigger)
        members[2].start(env={})
        until(members[2].serves)
        self.assertEqual(members[2].get("after"), "all")
        for key in self.acknowledged:
            self.assertEqual(members[2].get(key), "v", key)

    def test_a_leader_whose_disk_hangs_gives_way_and_leases_live_on(self):
        # With a separate log thread, as on four cores and more.
        members = cluster(KVD, self.directory, 3, flags=["--pipeline-threads=3"])
        for n, member in enumerate(members):
            trigger = os.path.join(self.directory, f"fault{n}")
            member.env = {"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": trigger}
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(m.serves() for m in members))
        leader_id = members[0].call("/v3/maintenance/status", {})["leader"]
        ids = {m["name"]: m["ID"] for m in members[0].call("/v3/cluster/member/list", {})["members"]}
        leader = next(n for n, m in enumerate(members) if ids[m.name] == leader_id)
        follower = members[(leader + 1) % 3]
        lease = follower.call("/v3/lease/grant", {"TTL": 60})["ID"]
        self.trigger = os.path.join(self.directory, f"fault{leader}")
        self.fail_disk("hang")

        def keeps_alive():
            try:
                # The hanging disk must have something to write.
                follower.put("k", "v", timeout=2)
                answer = follower.call("/v3/lease/keepalive", {"ID": lease}, timeout=2)
                return int(answer["result"].get("TTL", 0)) > 0
            except (Refused, Unreachable):
                return False

        moved = lambda: follower.call("/v3/maintenance/status", {}).get("leader", "0") not in ("0", leader_id)
        until(lambda: keeps_alive() and moved(), what="another leader")
        self.assertTrue(members[leader].running())
        os.remove(self.trigger)
        until(lambda: all(m.serves() for m in members))

    def test_a_leader_sends_a_late_follower_only_what_fits_the_followers_budget(self):
        *others, small = cluster(KVD, self.directory, 3, flags=["--pipeline-threads=3"])
        for member in others:
            self.addCleanup(member.start().end)
        until(lambda: all(m.serves() for m in others))  # one of them leads
        small.flags.append("--memory-budget=128MiB")
        self.addCleanup(small.start(self.shim).end)
        until(small.serves)
        self.fail_disk("hang")
        status = Path(f"/proc/{small.process.pid}/status")
        peak_mib = lambda: int(re.search(r"VmHWM:\s*(\d+)", status.read_text())[1]) >> 10
        before = peak_mib()
        for number in range(70):
            succeeds(lambda: others[0].put(f"k{number}", "v" * 1_000_000))
        self.assertLess(peak_mib() - before, 45)  # its window is 16 MiB, and that of the others 48
        os.remove(self.trigger)
        self.assertEqual(len(succeeds(lambda: small.get("k69"))), 1_000_000)

    def test_a_leader_waits_twice_as_long_for_its_disk_after_each_hand_over(self):
        members = cluster(KVD, self.directory, 3, flags=["--pipeline-threads=3"])
        first, second, _ = members
        for member in members:
            self.addCleanup(member.start(self.shim if member is first else {}).end)

        def is_replaced():
            with contextlib.suppress(Refused, Unreachable):
                second.put("k", "v", timeout=1)  # the hanging disk must have something to write
            status = first.call("/v3/maintenance/status", {})
            return status.get("leader") not in (None, status["header"]["member_id"])

        def hand_over():
            """Nothing if the first has lost an election meanwhile."""
            until(lambda: all(m.serves() for m in members))
            if is_replaced():
                self.make_the_first_lead(members)
            log_bytes = len(first.log())
            self.fail_disk("hang")
            until(is_replaced, what="another leader")
            os.remove(self.trigger)
            return re.search(r"giving up leadership waited_ms=(\d+)", first.log()[log_bytes:])

        for least_ms in 1000, 2000, 4000:
            self.assertGreaterEqual(int(until(hand_over)[1]), least_ms)

    def slow_cluster(self, threads=3):
        """Each sync takes longer than the election timeout. Returns the members, the leader first."""
        members = cluster(KVD, self.directory, 3, flags=[f"--pipeline-threads={threads}"])
        for member in members:
            self.addCleanup(member.start(self.shim).end)
        until(lambda: all(m.serves() for m in members))
        statuses = {m: m.call("/v3/maintenance/status", {}) for m in members}
        self.fail_disk("slow")
        return sorted(members, key=lambda m: statuses[m].get("leader") != statuses[m]["header"]["member_id"])

    def test_a_leader_stays_when_all_disks_are_slow(self):
        members = self.slow_cluster()
        with ThreadPoolExecutor(3) as threads:  # the members' syncs get out of step
            list(threads.map(lambda member: [member.put("k", "v", timeout=60) for _ in range(3)], members))
        self.assertNotIn("giving up leadership", "".join(member.log() for member in members))

    def test_a_slow_disk_gets_a_thread_of_its_own(self):
        members = self.slow_cluster(threads=1)

        def has_log_threads():
            with contextlib.suppress(Refused):
                members[0].put("k", "v", timeout=60)
            return all("kvd-log\n" in map(Path.read_text, Path(f"/proc/{m.process.pid}/task").glob("*/comm")) for m in members)

        until(has_log_threads)
        os.remove(self.trigger)
        members[0].put("k", "quick again", timeout=60)
        self.assertEqual([member.get("k") for member in members], ["quick again"] * 3)

    def test_members_with_slow_disks_elect_a_leader(self):
        leader, *others = self.slow_cluster()
        leader.end()

        def writes():
            with contextlib.suppress(Refused, Unreachable):
                return others[0].put("k", "v")

        until(writes, what="a write")

    def test_a_follower_whose_disk_hangs_sends_its_watchers_away(self):
        members = cluster(KVD, self.directory, 3,
                          flags=["--pipeline-threads=3", "--snapshot-count=20", "--snapshot-catchup-entries=10"])
        for member in members:
            member.env = {"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": self.trigger + member.name}
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(m.serves() for m in members))
        statuses = {m: m.call("/v3/maintenance/status", {}) for m in members}
        stalled = next(m for m, status in statuses.items() if status.get("leader") != status["header"]["member_id"])
        other = next(m for m in members if m is not stalled)

        def watch():
            request = urllib.request.Request(f"http://127.0.0.1:{stalled.client}/v3/watch", b'{"create_request":{"key":"aw=="}}',
                                             {"Grpc-Metadata-Hasleader": "true"})
            try:
                return self.enterContext(urllib.request.urlopen(request, timeout=60))
            except urllib.error.HTTPError as refusal:
                return self.enterContext(refusal)

        other.call("/v3/lease/grant", {"ID": 7, "TTL": 600}, timeout=60)
        stream = watch()
        self.assertIn(b"created", stream.readline())
        self.trigger += stalled.name
        self.fail_disk("hang-state")
        for _ in range(100):  # the worker waits for a flush of the state by then
            other.put("other", "v", timeout=60)
        self.fail_disk("hang")
        other.put("other", "v", timeout=60)
        self.assertIn(b"no leader", stream.readline())
        self.assertIn(b"no leader", watch().readline())
        renewal = urllib.request.Request(f"http://127.0.0.1:{stalled.client}/v3/lease/keepalive", b'{"ID":7}',
                                         {"Grpc-Metadata-Hasleader": "true"})
        self.assertIn(b'"TTL":"600"', self.enterContext(urllib.request.urlopen(renewal, timeout=60)).readline())
        os.remove(self.trigger)
        until(lambda: b"created" in watch().readline(), what="it takes watches again")

    def test_the_status_does_not_wait_for_a_mount_that_hangs_while_a_table_is_written(self):
        member = Member(KVD, "m0", self.directory + "/data", self.directory + "/log")
        self.addCleanup(member.end)
        until(member.start(self.shim).serves)
        member.put("k", "v", timeout=60)
        tables = lambda: set(Path(member.data_dir).glob("state/*.sst"))
        before = tables()
        self.fail_disk("hang-state")
        with self.assertRaises((Refused, Unreachable)):
            member.call("/v3/maintenance/defragment", {}, timeout=1)
        until(lambda: tables() - before, what="a flush has begun")
        let_hang(self, member.data_dir)
        self.assertIn("dbSize", member.call("/v3/maintenance/status", {}, timeout=60))

    def test_keep_alives_leave_a_follower_that_hangs_with_its_disk_once_the_leader_changes(self):
        members = cluster(KVD, self.directory, 3, flags=["--pipeline-threads=1"])
        for member in members:
            self.addCleanup(member.start({"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": self.trigger + member.name}).end)
        until(lambda: all(m.serves() for m in members))
        statuses = {m: m.call("/v3/maintenance/status", {}) for m in members}
        stalled, successor, leader = sorted(members, key=lambda m: statuses[m].get("leader") == statuses[m]["header"]["member_id"])
        self.trigger += stalled.name
        self.fail_disk("hang")
        leader.call("/v3/lease/grant", {"ID": 7, "TTL": 600}, timeout=60)
        leader.call("/v3/maintenance/transfer-leadership", {"targetID": statuses[successor]["header"]["member_id"]}, timeout=60)

        def renew():
            request = urllib.request.Request(f"http://127.0.0.1:{stalled.client}/v3/lease/keepalive", b'{"ID":7}',
                                             {"Grpc-Metadata-Hasleader": "true"})
            try:
                return self.enterContext(urllib.request.urlopen(request, timeout=60)).readline()
            except urllib.error.HTTPError as refusal:
                return self.enterContext(refusal).read()

        until(lambda: "falls behind" in stalled.log(), what="the stall")
        until(lambda: b"no leader" in renew(), seconds=60, what="the refusal")

    def test_clients_leave_a_hung_follower_that_reads_history_and_lacks_the_newest_users(self):
        def post(member, path, body, token):
            request = urllib.request.Request(f"http://127.0.0.1:{member.client}/v3/{path}", json.dumps(body).encode(),
                                             {"Grpc-Metadata-Hasleader": "true", "Authorization": token})
            try:
                return self.enterContext(urllib.request.urlopen(request, timeout=60))
            except urllib.error.HTTPError as refusal:
                return self.enterContext(refusal)

        members = cluster(KVD, self.directory, 3, flags=["--pipeline-threads=1"])
        for member in members:
            self.addCleanup(member.start().end)
        until(lambda: all(m.serves() for m in members))
        stalled, other, _ = members
        for _ in range(30):  # in a table after the restart, and more than the member loads at its start
            stalled.put("k", os.urandom(500_000).hex(), timeout=60)
        stalled.end(signal.SIGTERM)
        until(other.serves)
        stalled.start({"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": self.trigger})
        until(stalled.serves)
        logins = [{"name": name, "password": "a long password"} for name in ("root", "alice")]
        for path, body in (("lease/grant", {"ID": 7, "TTL": 600}), *(("auth/user/add", login) for login in logins),
                           ("auth/role/add", {"name": "root"}), ("auth/user/grant", {"user": "root", "role": "root"}),
                           ("auth/enable", {})):
            stalled.call("/v3/" + path, body, timeout=60)
        root, alice = (stalled.call("/v3/auth/authenticate", login, timeout=60)["token"] for login in logins)
        stream = post(stalled, "watch", {"create_request": {"key": "aw=="}}, root)
        self.assertIn(b"created", stream.readline())

        self.fail_disk("hang-all")
        history = self.enterContext(JsonStream(stalled.client, token=root))
        history.send({"create_request": {"key": "aw==", "start_revision": 2}})
        self.assertTrue(history.result()["created"])
        # After any other change, the leader would permit her keep-alive.
        until(lambda: post(other, "auth/user/changepw", {"name": "alice", "password": "new"}, root).status == 200, what="a new password")
        self.assertIn(b"no leader", stream.readline())
        self.assertIn(b"no leader", post(stalled, "lease/keepalive", {"ID": 7}, alice).readline())

    def stall_the_state(self, threads, leads):
        """Returns the members, once the first has sent its watcher away."""
        members = cluster(KVD, self.directory, 3, flags=[f"--pipeline-threads={threads}"])
        for member in members:
            self.addCleanup(member.start().end)
        until(lambda: all(m.serves() for m in members))
        stalled, other, _ = members
        stalled.put("k", "in a table after the restart", timeout=60)
        stalled.end(signal.SIGTERM)
        until(other.serves)
        stalled.start({"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": self.trigger})
        until(stalled.serves)
        if leads:
            self.make_the_first_lead(members)
        request = urllib.request.Request(f"http://127.0.0.1:{stalled.client}/v3/watch", b'{"create_request":{"key":"aw=="}}',
                                         {"Grpc-Metadata-Hasleader": "true"})
        stream = self.enterContext(urllib.request.urlopen(request, timeout=120))
        self.assertIn(b"created", stream.readline())
        self.fail_disk("hang-reads")
        began = time.monotonic()
        with contextlib.suppress(Refused):  # the leader may hang before it tells of the commit
            # Both read the old key. The engine leaves one that copies its value to the other thread.
            other.call("/v3/kv/put", {"key": "aw==", "ignore_value": threads > 1}, timeout=60)
        self.assertIn(b"no leader", stream.readline())
        if leads:  # once the others have a new leader, and not after the 30 s that applying may take
            self.assertLess(time.monotonic() - began, 29)
        return members

    def make_the_first_lead(self, members):
        first, *others = members
        target = {"targetID": first.call("/v3/maintenance/status", {})["header"]["member_id"]}
        before = first.log().count("became the leader")

        def has_led():
            for other in others:
                with contextlib.suppress(Refused, Unreachable):
                    other.call("/v3/maintenance/transfer-leadership", target)
            return first.log().count("became the leader") > before

        until(has_led, seconds=60, what="the transfer")

    def test_a_follower_that_cannot_read_its_state_sends_its_watchers_away_and_never_leads_for_long(self):
        stalled, *_ = members = self.stall_the_state(threads=3, leads=False)
        own_id = stalled.call("/v3/maintenance/status", {})["header"]["member_id"]
        for _ in range(2):
            self.make_the_first_lead(members)
            until(lambda: stalled.call("/v3/maintenance/status", {}).get("leader", own_id) != own_id, seconds=60, what="another leader")

    def test_a_leader_whose_engine_hangs_with_its_state_sends_its_watchers_away(self):
        self.stall_the_state(threads=1, leads=True)

    def test_a_jump_of_the_clock_is_logged_and_ends_no_lease(self):
        self.fail_disk("")
        member = Member(KVD, "m0", self.directory + "/data", self.directory + "/log", flags=["--unsafe-no-fsync"],
                        env={"LD_PRELOAD": SHIM, "KVD_TEST_CLOCK": self.trigger})
        self.addCleanup(member.end)
        until(member.start().serves)
        member.call("/v3/lease/grant", {"ID": 1, "TTL": 1000})

        def jumps_h():
            return [round(int(ms) / 3_600_000) for ms in re.findall(r"the clock has jumped.* by_ms=(-?\d+)\n", member.log())]

        def jump_is_logged():
            os.truncate(self.trigger, os.path.getsize(self.trigger) + 1)
            return jumps_h()

        self.assertEqual(jumps_h(), [])
        # The member may not have looked at its clock yet, so it jumps again and again.
        self.assertGreater(until(jump_is_logged)[0], 0)
        self.assertGreater(int(member.call("/v3/lease/timetolive", {"ID": 1})["TTL"]), 0)
        os.truncate(self.trigger, 0)
        until(lambda: jumps_h()[-1] < 0, what="a line about the jump back")


if __name__ == "__main__":
    unittest.main()
