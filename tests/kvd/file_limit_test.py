#!/usr/bin/env python3
"""Clients that hold connections open can't use up the file descriptors that the member needs.

usage: file_limit_test.py KVD
"""
import contextlib
import glob
import http.client
import itertools
import json
import os
import resource
import selectors
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.request

from http2 import DATA, GRPC, Connection, head, message
from kvd_process import Member, b64, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))
LIMIT = 300


class FileLimit(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-files-")
        self.addCleanup(shutil.rmtree, self.directory)
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    def limited(self, limit=LIMIT, option="-n"):
        """kvd with a `ulimit -n`, by default soft and hard."""
        path = os.path.join(self.directory, "kvd")
        with open(path, "w") as file:
            file.write(f'#!/bin/sh\nulimit {option} {limit}\nexec {KVD} "$@"\n')
        os.chmod(path, 0o700)
        return path

    def test_the_soft_limit_is_raised_to_the_hard_one(self):
        member = Member(self.limited(option="-Sn"), "m0", self.directory + "/data", self.directory + "/log")
        self.addCleanup(member.start().end)
        until(member.serves)
        self.assertGreater(resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE)[0], LIMIT)

    def test_idle_connections_take_no_file_from_the_state(self):
        member = Member(self.limited(), "m0", self.directory + "/data", self.directory + "/log",
                        ["--write-buffer-bytes=1048576"])
        self.addCleanup(member.end)
        member.start()
        until(member.serves)
        idle, served = [], 0
        for _ in range(LIMIT):
            connection = socket.create_connection(("127.0.0.1", member.client), timeout=10)
            self.addCleanup(connection.close)
            idle.append(connection)
            try:
                connection.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
                served += connection.recv(100).startswith(b"HTTP/1.1 200")
            except OSError:
                pass  # refused
        self.assertGreater(served, LIMIT // 3)
        self.assertLess(served, LIMIT)
        # The test closes some of its own connections first, so that the writes below get through.
        for connection in idle[:20]:
            connection.close()
        until(member.serves)
        value = os.urandom(50000).hex()
        for number in range(60):
            member.put(f"k{number}", value)
        self.assertTrue(member.running(), member.log()[-1000:])
        tables = [name for name in os.listdir(self.directory + "/data/state") if name.endswith(".sst")]
        self.assertTrue(tables, "files were opened meanwhile")

    def test_priority_clients_get_and_keep_places_in_a_crowd_of_many_networks(self):
        member = Member(self.limited(), "m0", self.directory + "/data", self.directory + "/log", ["--priority-clients=127.0.9.0/24"])
        self.addCleanup(member.start().end)
        until(member.serves)

        def connect(source):
            return self.enterContext(socket.create_connection(("127.0.0.1", member.client), 120, (source, 0)))

        def crowd_comes(first):
            for number in range(first, first + LIMIT):
                with contextlib.suppress(ConnectionError):
                    one = connect(f"127.{1 + number // 256}.{number % 256}.1")
                    one.sendall(b"GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: x\r\n\r\n")
                    one.recv(1)

        def check_health(connection):
            connection.sendall(b"HEAD /livez HTTP/1.1\r\nHost: x\r\n\r\n")
            self.assertIn(b"HTTP/1.1 ", connection.recv(4096))
            return connection

        crowd_comes(0)
        kept = [check_health(connect("127.0.9.1")) for _ in range(40)]
        crowd_comes(LIMIT)
        for connection in kept:
            check_health(connection)

    def test_a_login_outlasts_the_newer_connections_of_strangers(self):
        member = Member(self.limited(), "m0", self.directory + "/data", self.directory + "/log", ["--bcrypt-cost=14"])
        self.addCleanup(member.start().end)
        until(member.serves)
        login = {"name": "root", "password": "p"}
        member.call("/v3/auth/user/add", login, timeout=60)
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        member.call("/v3/auth/user/add", {**login, "name": "honest"}, timeout=60)
        member.call("/v3/auth/enable", {}, timeout=60)
        token = member.call("/v3/auth/authenticate", login, timeout=60)["token"]

        def post(source, path, body, headers={}):
            connection = http.client.HTTPConnection("127.0.0.1", member.client, timeout=120, source_address=(source, 0))
            self.addCleanup(connection.close)
            connection.request("POST", path, json.dumps(body), headers)
            return connection

        # The busiest host is a user's, so the strangers are the ones who give way.
        for _ in range(10):
            post("127.0.1.1", "/v3/kv/range", {"key": b64("k")}, {"Authorization": token}).getresponse().read()
        honest = post("127.0.2.1", "/v3/auth/authenticate", {**login, "name": "honest"})
        with selectors.DefaultSelector() as selector, contextlib.ExitStack() as crowd:
            selector.register(honest.sock, selectors.EVENT_READ)
            for number in range(5 * LIMIT):
                if selector.select(0):
                    break
                source = f"127.{1 + number // 256}.{number % 256}.1"
                with contextlib.suppress(ConnectionError):
                    one = crowd.enter_context(socket.create_connection(("127.0.0.1", member.client), 120, (source, 0)))
                    one.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
                    one.recv(1)
            answer = honest.getresponse()
            self.assertEqual(answer.status, 200, answer.read())

    def test_a_write_that_gives_up_its_connection_is_answered(self):
        """After silence, curl would send it again by itself."""
        member = Member(self.limited(), "m0", self.directory + "/data", self.directory + "/log", ["--unsafe-no-fsync"])
        self.addCleanup(member.start().end)
        until(member.serves)
        member.put("l/holder", "v", timeout=60)
        waiting, body = [], b'{"name":"bA=="}'  # the lock "l"
        for _ in range(LIMIT // 4):
            waiting.append(self.enterContext(socket.create_connection(("127.0.0.1", member.client), 60, ("127.0.1.1", 0))))
            waiting[-1].sendall(b"POST /v3/lock/lock HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        contenders = {"key": b64("l/"), "range_end": b64("l0"), "count_only": True}
        until(lambda: int(member.call("/v3/kv/range", contenders, timeout=60)["count"]) > len(waiting), what="all of them wait")
        for number in range(LIMIT):
            with contextlib.suppress(ConnectionError):
                other = self.enterContext(socket.create_connection(("127.0.0.1", member.client), 60, (f"127.1.{number % 256}.1", 0)))
                other.sendall(b"GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: x\r\n\r\n")
        with selectors.DefaultSelector() as selector:
            for one in waiting:
                selector.register(one, selectors.EVENT_READ)
            ended = selector.select(60)
        self.assertRegex(ended[0][0].fileobj.recv(4096), b"(?s)^HTTP/1.1 503 .*may take effect")

    def test_backups_open_few_of_many_tables(self):
        member = Member(self.limited(1024), "m0", self.directory + "/data", self.directory + "/log",
                        ["--snapshot-count=2", "--snapshot-catchup-entries=1"])
        self.addCleanup(member.start().end)
        until(member.serves)
        keys = (f"k{number:08}" for number in itertools.count())

        def has_many_tables():
            for _ in range(4):
                member.put(next(keys), os.urandom(500).hex(), timeout=60)
            return len(glob.glob(self.directory + "/data/state/*.sst")) > 100

        until(has_many_tables, seconds=300, what="a hundred tables")
        for _ in range(4):  # so that a backup does not fit in its stream's queue
            member.put(next(keys), os.urandom(700_000).hex(), timeout=60)
        for number in range(1, 5):
            reader = self.enterContext(contextlib.closing(Connection(member.client, window=1, source=f"127.0.{number}.1")))
            reader.socket.settimeout(120)
            reader.request(1, head("/etcdserverpb.Maintenance/Snapshot", **GRPC), message(b""))
            next(kind for kind, _ in reader.frames() if kind == DATA)
        self.assertLess(len(os.listdir(f"/proc/{member.process.pid}/fd")), 341)  # the third that clients can't take

    def flood(self, port):
        """Silent connections that the other side may close."""
        for _ in range(3 * LIMIT):
            self.enterContext(socket.create_connection(("127.0.0.1", port), 60, ("127.0.0.2", 0)))

    def test_nor_do_those_that_wait_to_be_admitted(self):
        peer = free_port()
        url = f"https://127.0.0.1:{peer}"
        member = Member(self.limited(), "m0", self.directory + "/data", self.directory + "/log",
                        ["--peer-auto-tls", f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}"], peer=peer)
        self.addCleanup(member.start().end)
        until(member.serves)
        for port in member.client, peer:
            self.flood(port)
        until(lambda: f"port={peer}" in member.log() or not member.running(), what="its line is full")
        self.assertNotIn("can't accept connections", member.log())
        self.assertTrue(until(member.serves))

    def test_the_port_for_metrics_takes_few_files_of_a_proxy(self):
        member = Member(KVD, "m0", self.directory + "/data", self.directory + "/log")
        self.addCleanup(member.start().end)
        until(member.serves)
        port, metrics = free_port(), free_port()
        words = ["grpc-proxy", "start", f"--endpoints=127.0.0.1:{member.client}", f"--listen-addr=127.0.0.1:{port}",
                 f"--metrics-addr=http://127.0.0.1:{metrics}"]
        proxy = self.enterContext(subprocess.Popen([self.limited(2 * LIMIT), *words], stderr=subprocess.PIPE, cwd=self.directory))
        self.addCleanup(proxy.kill)
        self.assertTrue(any(b"ready to proxy" in line for line in proxy.stderr))
        for flooded in port, metrics:
            self.flood(flooded)
        urllib.request.urlopen(f"http://127.0.0.1:{metrics}/metrics", timeout=100).close()
        proxy.kill()
        self.assertNotIn(b"can't accept connections", proxy.stderr.read())


if __name__ == "__main__":
    unittest.main()
