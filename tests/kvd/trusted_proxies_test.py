#!/usr/bin/env python3
"""With --trusted-proxies, the clients behind a proxy have their own addresses, and so their own limits.

usage: trusted_proxies_test.py KVD
"""
import base64
import contextlib
import http.client
import json
import socket
import subprocess
import unittest

from kvd_process import b64, free_port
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

    def test_other_hosts_are_not_believed(self):
        self.expect_own_limits(self.member.client, self.log_in)
        with socket.create_connection(("127.0.0.1", self.member.client), 60, (STRANGER, 0)) as client:
            client.sendall(b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\nGET /version HTTP/1.1\r\nHost: h\r\n\r\n")
            self.assertIn(b" 400 ", client.recv(100))


if __name__ == "__main__":
    unittest.main()
