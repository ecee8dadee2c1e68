#!/usr/bin/env python3
"""Members whose links to each other are slower than their clients' writes.

usage: slow_links_test.py KVD
"""
import base64
import contextlib
import ctypes
import json
import os
import shutil
import socket
import struct
import sys
import tempfile
import threading
import time
import unittest
import urllib.request
from concurrent import futures

from kvd_process import Member, Refused, Unreachable, b64, free_port, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
BYTES_PER_SECOND = 2_000_000
VALUE = os.urandom(250_000).hex()


class SlowPort:
    """Passes connections on to another port. Each carries `bytes_per_second` in each direction."""

    def __init__(self, target, bytes_per_second=BYTES_PER_SECOND):
        self.target, self.bytes_per_second, self.port = target, bytes_per_second, free_port()
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)  # or it would grow to many seconds
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                threading.Thread(target=self.serve, args=(near,), daemon=True).start()

    def serve(self, near):
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as far:
            threading.Thread(target=self.copy, args=(far, near), daemon=True).start()
            self.copy(near, far)

    def copy(self, source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(32 << 10):
                sink.sendall(data)
                time.sleep(len(data) / self.bytes_per_second)
            sink.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class GuardedPort(SlowPort):
    """A peer port that only the member `admitted` can reach, once that is set."""
    admitted = None

    def __init__(self, target):
        super().__init__(target, bytes_per_second=10**9)

    def serve(self, near):
        hello = near.recv(32, socket.MSG_PEEK | socket.MSG_WAITALL)
        if self.admitted in (None, int.from_bytes(hello[24:], "little")):
            return super().serve(near)
        return near.close()


class ForgetfulPort(SlowPort):
    """Swallows the bytes of the connections that are older than its last restart."""
    restarts = 0

    def copy(self, source, sink):
        restarts = self.restarts
        with contextlib.suppress(OSError):
            while data := source.recv(32 << 10):
                if restarts == self.restarts:
                    sink.sendall(data)
            if restarts == self.restarts:
                sink.shutdown(socket.SHUT_RDWR)


class HeldPort(SlowPort):
    """Passes bytes on only while `flows` is set."""

    def __init__(self, target):
        self.flows = threading.Event()
        self.flows.set()
        super().__init__(target)

    def copy(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(32 << 10):
                self.flows.wait()
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)


class FirewalledPort(SlowPort):
    """Can drop packets, so that the sender's kernel gets no acknowledgements."""

    def __init__(self, target):
        self.by_sender = {}
        super().__init__(target, bytes_per_second=10**9)

    def serve(self, near):
        hello = near.recv(32, socket.MSG_PEEK | socket.MSG_WAITALL)
        self.by_sender[int.from_bytes(hello[24:], "little")] = near
        super().serve(near)

    @staticmethod
    def drop_packets_for(one):
        attach_filter, return_zero = 26, ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
        one.setsockopt(socket.SOL_SOCKET, attach_filter, struct.pack("HP", 1, ctypes.addressof(return_zero)))


class FollowerThatHearsOnlyTheLeader(unittest.TestCase):
    def start_all_but_the_first(self, count):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-slow-"))
        members = [Member(KVD, f"m{i}", f"{directory}/m{i}", f"{directory}/m{i}.log") for i in range(count)]
        ports = [self.enterContext(contextlib.closing(GuardedPort(member.peer))) for member in members]
        initial = ",".join(f"{member.name}=http://127.0.0.1:{port.port}" for member, port in zip(members, ports))
        for member, port in zip(members, ports):
            member.flags = [f"--initial-cluster={initial}", f"--initial-advertise-peer-urls=http://127.0.0.1:{port.port}",
                            "--unsafe-no-fsync", "--election-timeout=3000"]
            self.addCleanup(member.end)
        for member in members[1:]:
            member.start()
        until(members[1].serves)
        ports[0].admitted = int(members[1].call("/v3/maintenance/status", {}, timeout=60)["leader"])
        return members, ports

    def test_its_short_disk_does_not_stop_the_others(self):
        (short, *sound), ports = self.start_all_but_the_first(3)
        until(short.start().serves)  # a first start needs answers from both
        short.end()
        for member, port in zip(sound, ports[1:]):
            if int(member.call("/v3/maintenance/status", {}, timeout=60)["header"]["member_id"]) != ports[0].admitted:
                port.admitted = ports[0].admitted
        short.flags.append(f"--min-free-bytes={shutil.disk_usage(sound[0].data_dir).free * 3 // 2}")  # half of it lets it start
        short.start()
        until(sound[0].alarms, what="the alarm")

        def takes_every_write():
            with contextlib.suppress(Refused):
                for _ in range(100):
                    sound[0].put("k", "v", timeout=60)
                    time.sleep(0.02)  # members look at their disks twice a second
                return True

        until(takes_every_write, seconds=60)

    def test_it_goes_on_with_long_writes(self):
        members, _ = self.start_all_but_the_first(5)
        until(members[0].start().serves)
        for _ in range(400):
            members[0].call("/v3/kv/deleterange", {"key": b64("a"), "range_end": b64("b")}, timeout=60)


class Snapshots(unittest.TestCase):
    def test_one_arrives_although_a_megabyte_takes_seven_seconds(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-slow-"))
        old, new = (Member(KVD, name, f"{directory}/{name}", f"{directory}/{name}.log") for name in ("old", "new"))
        self.addCleanup(old.start().end)
        until(old.serves)
        for number in range(3):
            old.call("/v3/kv/put", {"key": b64(f"k{number}"), "value": base64.b64encode(os.urandom(400_000)).decode()}, timeout=60)
        url = f"http://127.0.0.1:{self.enterContext(contextlib.closing(SlowPort(new.peer, 150_000))).port}"
        old.call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True}, timeout=60)
        new.flags = [f"--initial-cluster=old=http://127.0.0.1:{old.peer},new={url}", f"--initial-advertise-peer-urls={url}",
                     "--initial-cluster-state=existing"]
        self.addCleanup(new.start().end)
        until(lambda: "snapshot fetched" in new.log(), what="the snapshot")


class ThreeMembers(unittest.TestCase):
    def start(self, port_class=SlowPort, flags=()):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-slow-"))
        self.members = [Member(KVD, f"m{i}", f"{directory}/m{i}", f"{directory}/m{i}.log") for i in range(3)]
        self.ports = [self.enterContext(contextlib.closing(port_class(member.peer))) for member in self.members]
        urls = [f"http://127.0.0.1:{port.port}" for port in self.ports]
        initial = ",".join(f"{member.name}={url}" for member, url in zip(self.members, urls))
        for member, url in zip(self.members, urls):
            member.flags = [f"--initial-cluster={initial}", f"--initial-advertise-peer-urls={url}", *flags]
            self.addCleanup(member.start().end)
        for member in self.members:
            until(member.serves)

    def leader(self):
        for member in self.members:
            status = member.call("/v3/maintenance/status", {}, timeout=60)
            if status.get("leader") == status["header"]["member_id"]:
                return member, status["raftTerm"]
        return None


class PoorLinks(ThreeMembers):
    def test_a_put_that_travels_for_seconds_causes_no_election(self):
        self.start(flags=["--unsafe-no-fsync", "--election-timeout=1500"])
        for port in self.ports:
            port.bytes_per_second = 300_000
        leader, term = until(self.leader)
        with contextlib.suppress(Refused):  # it may time out on a busy machine
            leader.put("large", os.urandom(700_000).hex(), timeout=60)
        for member in self.members:
            until(lambda: member.get("large", serializable=True), 60, "the value")
        self.assertEqual(self.leader(), (leader, term))

    def test_keep_alives_pass_the_backlog_of_a_follower(self):
        self.start(flags=["--unsafe-no-fsync", "--election-timeout=3000"])
        leader, _ = until(self.leader)
        slow = next(member for member in self.members if member is not leader)
        slow.call("/v3/lease/grant", {"TTL": 600, "ID": 7}, timeout=60)
        for member, port in zip(self.members, self.ports):
            port.bytes_per_second = 500_000 if member is slow else 10**9
        for _ in range(60):
            leader.put("large", VALUE, timeout=60)
        self.assertEqual(slow.call("/v3/lease/keepalive", {"ID": 7}, timeout=60)["result"]["TTL"], "600")

    def test_a_stranger_raises_no_alarm_at_a_follower_that_lacks_auth_enable(self):
        self.start(HeldPort, ["--unsafe-no-fsync", "--election-timeout=3000", "--bcrypt-cost=4", f"--quota-backend-bytes={1 << 20}"])
        leader, _ = until(self.leader)
        follower, port = next(pair for pair in zip(self.members, self.ports) if pair[0] is not leader)
        follower.put("k", "v", 60)  # so it has caught up once
        port.flows.clear()
        root = {"name": "root", "password": "p"}
        leader.call("/v3/auth/user/add", root, 60)
        leader.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, 60)
        leader.call("/v3/auth/enable", {}, 60)
        with futures.ThreadPoolExecutor() as pool:
            puts = [pool.submit(follower.put, "k", "v" * 1_100_000, 120) for _ in range(2)]
            # Only one of them waits for the alarm.
            self.assertIn("space exceeded", str(next(futures.as_completed(puts)).exception()))
            port.flows.set()
        token = succeeds(lambda: follower.call("/v3/auth/authenticate", root, 60))["token"]
        self.assertNotIn("alarms", succeeds(lambda: follower.call("/v3/maintenance/alarm", {}, 60, token)))

    def test_the_leader_judges_keep_alives_while_a_follower_lacks_a_change_of_rights(self):
        self.start(flags=["--unsafe-no-fsync", "--election-timeout=3000", "--bcrypt-cost=4"])
        leader, _ = until(self.leader)
        slow = next(member for member in self.members if member is not leader)
        leader.call("/v3/lease/grant", {"TTL": 600, "ID": 7}, 60)
        leader.call("/v3/kv/put", {"key": b64("leased"), "lease": 7}, 60)
        users = ("root", "demoted", "with a new password")
        for user in users:
            leader.call("/v3/auth/user/add", {"name": user, "password": "secret"}, 60)
            leader.call("/v3/auth/user/grant", {"user": user, "role": "root"}, 60)
        leader.call("/v3/auth/enable", {}, 60)
        root, *others = (slow.call("/v3/auth/authenticate", {"name": user, "password": "secret"}, 60)["token"] for user in users)

        def ttl_for(token):
            with contextlib.suppress(Refused, Unreachable, KeyError):
                return slow.call("/v3/lease/keepalive", {"ID": 7}, 60 if token == root else 4, token)["result"]["TTL"]

        until(lambda: all(map(ttl_for, others)))
        for member, port in zip(self.members, self.ports):
            port.bytes_per_second = 500_000 if member is slow else 10**9
        for _ in range(300):
            leader.call("/v3/kv/put", {"key": b64("large"), "value": b64(VALUE[:100_000])}, 60, root)
        leader.call("/v3/auth/user/revoke", {"name": users[1], "role": "root"}, 60, root)
        leader.call("/v3/auth/user/changepw", {"name": users[2], "password": "other"}, 60, root)
        self.assertEqual([ttl_for(token) for token in (root, *others)], ["600", None, None])

    def test_members_leave_a_relay_that_swallows_their_bytes(self):
        self.start(ForgetfulPort, ["--unsafe-no-fsync"])
        for port in self.ports:
            port.restarts += 1
        for member in self.members:
            until(member.serves, 60)


class FollowerThatIsNotHeard(ThreeMembers):
    def setUp(self):
        self.start(FirewalledPort, ["--unsafe-no-fsync"])
        leader, _ = until(self.leader)
        self.follower = next(member for member in self.members if member is not leader)
        its_id = int(self.follower.call("/v3/maintenance/status", {}, timeout=60)["header"]["member_id"])
        self.others = [port for member, port in zip(self.members, self.ports) if member is not self.follower]
        self.its_connections = [until(lambda: port.by_sender.get(its_id)) for port in self.others]

    def test_it_replaces_connections_that_a_firewall_has_forgotten(self):
        for connection in self.its_connections:
            FirewalledPort.drop_packets_for(connection)
        until(lambda: "although its own connection works" in self.follower.log(), 60)
        until(self.follower.serves, 60)

    def test_it_sends_clients_away_before_their_sessions_end(self):
        request = urllib.request.Request(f"http://127.0.0.1:{self.follower.client}/v3/watch",
                                         json.dumps({"create_request": {"key": b64("k")}}).encode(),
                                         {"Grpc-Metadata-Hasleader": "true"})
        watch = self.enterContext(urllib.request.urlopen(request, timeout=60))
        self.assertIn(b"created", watch.readline())
        for one in [port.listener for port in self.others] + self.its_connections:
            FirewalledPort.drop_packets_for(one)
        began = time.monotonic()
        self.assertIn(b"no leader", watch.readline())
        self.assertLess(time.monotonic() - began, 14)  # about 5 s, but 15 s if it waits until TCP has given up


class SaturatedLinks(ThreeMembers):
    """The writers keep 45 MB waiting. That is 22 s of a link, and a write times out after 7 s."""
    WRITERS = 90

    def setUp(self):
        self.start()
        self.outcomes = []

    def flood(self):
        done = threading.Event()

        def write(member):
            while not done.is_set():
                try:
                    member.put("large", VALUE, timeout=60)
                    self.outcomes.append("written")
                except (Refused, Unreachable):
                    self.outcomes.append("failed")

        self.addCleanup(done.set)
        for n in range(self.WRITERS):
            threading.Thread(target=write, args=(self.members[n % 3],), daemon=True).start()

    def wait_for_more(self, outcome, count):
        goal = self.outcomes.count(outcome) + count
        until(lambda: self.outcomes.count(outcome) >= goal, 60, f"{count} more {outcome}")

    @staticmethod
    def small_write(member):
        with contextlib.suppress(Refused):
            return member.put("small", "v")

    def test_leases_end_and_writes_succeed(self):
        member = self.members[0]
        member.call("/v3/lease/grant", {"TTL": 10, "ID": 7})
        member.call("/v3/kv/put", {"key": b64("leased"), "value": b64("v"), "lease": 7})
        self.flood()
        until(lambda: member.get("leased", serializable=True) is None, 45, "the lease's end")  # about 15 s
        self.wait_for_more("failed", 1)
        self.wait_for_more("written", 10)
        for member in self.members:
            until(lambda: self.small_write(member), 30, "a small write")


if __name__ == "__main__":
    unittest.main()
