#!/usr/bin/env python3
"""With --trusted-proxies, the clients behind a proxy have their own addresses, and so their own limits.

usage: trusted_proxies_test.py KVD
"""
import base64
import contextlib
import http.client
import itertools
import json
import socket
import subprocess
import tempfile
import unittest

from http2 import GRPC, RST_STREAM, Connection, field, frame, head, message
from kvd_process import b64, cluster, free_port, until
from one_member import KVD, OneMember

STRANGER, USER = "127.0.2.1", "127.0.3.1"


class TrustedProxies(OneMember):
    def flags(self, directory):
        return ["--trusted-proxies=127.0.0.1", "--bcrypt-cost=4"]

    def setUp(self):
        super().setUp()
        self.member.call("/v3/auth/user/add", {"name": "root", "password": "password"}, timeout=60)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)

    def in_front_of(self, target, kind, *flags):
        port = free_port()
        words = [KVD, kind, "start", f"--endpoints=127.0.0.1:{target}", f"--listen-addr=127.0.0.1:{port}", *flags]
        process = self.enterContext(subprocess.Popen(words, stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        self.assertTrue(any(b"ready to proxy" in line for line in process.stderr))
        return port

    @staticmethod
    def post(port, source, path, body, headers):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, 60, (source, 0))) as connection:
            connection.request("POST", path, json.dumps(body), headers)
            return connection.getresponse().status

    def log_in(self, port, source, password, **headers):
        return self.post(port, source, "/v3/auth/authenticate", {"name": "root", "password": password}, headers)

    def read_with_basic(self, port, source, password, **headers):
        headers["Authorization"] = "Basic " + base64.b64encode(f"root:{password}".encode()).decode()
        return self.post(port, source, "/v3/kv/range", {"key": b64("k")}, headers)

    def expect_own_limits(self, port, log_in):
        """The stranger must wait, whatever address it claims. The user need not."""
        def guess(number):
            return log_in(port, STRANGER, f"guess{number}", **{"X-Forwarded-For": f"10.0.{number}.1"})

        self.assertTrue(any(guess(number) == 429 for number in range(200)))
        self.assertEqual(log_in(port, USER, "password"), 200)

    def test_a_stranger_behind_the_gateway_locks_no_user_out(self):
        self.expect_own_limits(self.in_front_of(self.member.client, "gateway", "--proxy-protocol"), self.log_in)

    def test_nor_does_one_behind_the_grpc_proxy(self):
        self.expect_own_limits(self.in_front_of(self.member.client, "grpc-proxy"), self.log_in)

    def test_nor_with_basic_behind_both(self):
        proxy = self.in_front_of(self.member.client, "grpc-proxy", "--trusted-proxies=127.0.0.0/24")
        self.expect_own_limits(self.in_front_of(proxy, "gateway", "--proxy-protocol"), self.read_with_basic)

    def test_guesses_from_a_network_of_ipv6_leave_basic_to_a_known_address(self):
        def read(host, password):
            return self.read_with_basic(self.member.client, "127.0.0.1", password, **{"X-Forwarded-For": f"2001:db8::{host}"})

        self.assertEqual(read(1, "password"), 200)
        self.assertTrue(any(read(host, f"guess{host}") == 429 for host in range(2, 200)))
        self.assertEqual(read(1, "password"), 200)

    def test_other_hosts_are_not_believed(self):
        self.expect_own_limits(self.member.client, self.log_in)
        with socket.create_connection(("127.0.0.1", self.member.client), 60, (STRANGER, 0)) as client:
            client.sendall(b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\nGET /version HTTP/1.1\r\nHost: h\r\n\r\n")
            self.assertIn(b" 400 ", client.recv(100))


class LeftBehind(unittest.TestCase):
    def test_requests_that_were_reset_count_for_their_client_and_not_for_its_proxy(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-proxies-"))
        slow_ticks = ["--heartbeat-interval=500", "--election-timeout=2500"]  # each drops the reads that were cancelled
        members = cluster(KVD, directory, 2, flags=["--trusted-proxies=127.0.0.1", "--memory-budget=128MiB", *slow_ticks])
        for member in members:
            self.addCleanup(member.start().end)
        until(members[0].serves)
        members[1].end()  # so linearizable reads wait
        proxy = self.enterContext(contextlib.closing(Connection(members[0].client)))
        proxy.socket.settimeout(120)
        streams = itertools.count(1, 2)

        def status_of_large_read(client):
            body = {"key": b64("k" * 30_000), "serializable": True}
            with contextlib.suppress(ConnectionError):
                return TrustedProxies.post(members[0].client, "127.0.0.1", "/v3/kv/range", body, {"X-Forwarded-For": client})
            return None

        def stranger_is_refused():
            batch = list(itertools.islice(streams, 11))
            for stream in batch:
                block = head("/etcdserverpb.KV/Range", **GRPC, x_forwarded_for=STRANGER)
                proxy.request(stream, block, message(field(1, bytes(1_000_000))))
                status_of_large_read(STRANGER)  # time for that request to arrive
            proxy.send(b"".join(frame(RST_STREAM, 0, stream, bytes(4)) for stream in batch))
            before, of_user, after = map(status_of_large_read, (STRANGER, USER, STRANGER))
            self.assertEqual(of_user, 200)
            return before == after == 429

        until(stranger_is_refused, what="the stranger has left too much behind")


if __name__ == "__main__":
    unittest.main()
