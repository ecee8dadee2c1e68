#!/usr/bin/env python3
"""A member that has not reached its cluster keeps clients at the other members.

usage: starting_member_test.py KVD KVCTL
"""
import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import unittest

from http2 import DATA, PREFACE, SETTINGS, Connection, frame, head
from kvd_process import Member, Refused, b64, cluster, succeeds, until

KVCTL = os.path.abspath(sys.argv.pop(2))
KVD = os.path.abspath(sys.argv.pop(1))


class StartingMember(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-starting-"))
        self.starting, self.missing = cluster(KVD, self.directory, 2)
        self.addCleanup(self.starting.start().end)
        until(self.starting.health)

    def kvctl(self, members, *arguments):
        endpoints = ",".join(f"127.0.0.1:{member.client}" for member in members)
        done = subprocess.run([KVCTL, f"--endpoints={endpoints}", "--dial-timeout=60s", "--command-timeout=120s", *arguments],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def connect_like_go(self):
        connection = self.enterContext(socket.create_connection(("127.0.0.1", self.starting.client), 120))
        connection.sendall(PREFACE + frame(SETTINGS, 0, 0))
        return connection

    def test_gos_client_is_connected_once_the_member_is_ready(self):
        connection = self.connect_like_go()
        self.assertEqual(select.select([connection], [], [], 1)[0], [])
        self.addCleanup(self.missing.start().end)
        self.assertEqual(connection.recv(100)[3], SETTINGS)
        # As in etcd, losing the quorum later changes nothing.
        self.missing.end()
        self.assertEqual(self.connect_like_go().recv(100)[3], SETTINGS)

    def test_a_request_is_answered_meanwhile(self):
        connection = self.enterContext(contextlib.closing(Connection(self.starting.client)))
        connection.socket.settimeout(120)
        connection.request(1, head("/version", "GET"))
        self.assertIn(b"etcdserver", next(payload for kind, payload in connection.frames() if kind == DATA))

    def test_kvctl_writes_at_another_endpoint(self):
        other = Member(KVD, "other", self.directory + "/other", self.directory + "/other.log").start()
        self.addCleanup(other.end)
        until(other.serves)
        for _ in range(10):
            self.kvctl([self.starting, other], "put", "k", "v")
        self.assertEqual(other.call("/v3/kv/range", {"key": "aw=="})["kvs"][0]["version"], "10")

    def test_a_mirror_waits_until_it_has_its_quorum_again(self):
        source = Member(KVD, "source", self.directory + "/source", self.directory + "/source.log")
        for member in source, self.missing:
            self.addCleanup(member.start().end)
        until(lambda: source.serves() and self.starting.serves())
        source.put("before", "v")
        mirror = self.enterContext(subprocess.Popen([KVCTL, f"--endpoints=127.0.0.1:{source.client}", "--dial-timeout=60s",
                                                     "make-mirror", f"127.0.0.1:{self.starting.client}"]))
        self.addCleanup(mirror.kill)
        until(lambda: self.starting.get("before"))
        self.starting.end(signal.SIGTERM)
        self.missing.end()
        self.starting.start()
        source.put("meanwhile", "v")
        self.assertRaises(subprocess.TimeoutExpired, mirror.wait, 9)  # longer than the request timeout
        self.missing.start()
        until(lambda: self.starting.get("meanwhile", serializable=True))

    def test_kvctl_takes_it_as_the_last_resort(self):
        self.assertIn("m1", self.kvctl([self.starting, self.missing], "member", "list", "--consistency=s"))


class ReturningMember(unittest.TestCase):
    def test_a_strangers_write_raises_no_alarm_where_auth_enable_was_missed(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-returning-"))
        members = cluster(KVD, directory, 3, flags=["--bcrypt-cost=4", f"--quota-backend-bytes={1 << 20}"])
        for member in members:
            self.addCleanup(member.start().end)
        returning, *others = members
        until(returning.serves)
        returning.end(signal.SIGTERM)
        root = {"name": "root", "password": "p"}
        until(others[0].has_applied_all)
        others[0].call("/v3/auth/user/add", root, 60)
        others[0].call("/v3/auth/user/grant", {"user": "root", "role": "root"}, 60)
        others[0].call("/v3/auth/enable", {}, 60)
        for other in others:
            other.end()
        until(returning.start().health)
        # Its own state would let the write in, and find that it exceeds the quota.
        with self.assertRaisesRegex(Refused, "timed out"):
            returning.put("k", "v" * 1_100_000, 120)
        for other in others:
            other.start()

        def strangers_put_is_judged():
            with self.assertRaises(Refused) as refused:
                returning.put("k", "v" * 1_100_000, 120)
            return "user name is empty" in str(refused.exception)

        until(strangers_put_is_judged)
        token = succeeds(lambda: returning.call("/v3/auth/authenticate", root, 60))["token"]
        succeeds(lambda: returning.call("/v3/kv/put", {"key": b64("k")}, 60, token))


if __name__ == "__main__":
    unittest.main()
