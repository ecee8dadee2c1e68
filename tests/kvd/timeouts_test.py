#!/usr/bin/env python3
"""Each time limit of a client's connection has a flag, in a member and in kvd grpc-proxy.

usage: timeouts_test.py KVD KVCTL
"""
import contextlib
import os
import select
import socket
import subprocess
import time
import unittest

from http2 import GOAWAY, GRPC, HEADERS, RST_STREAM, Connection, field, head, message
from kvd_process import until
from proxy_case import KVD, ProxyCase

PATIENCE_S = 45  # below the defaults of a minute
RANGE = "/etcdserverpb.KV/Range"
WEBSOCKET = (b"GET /v3/kv/range HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
             b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")


class Timeouts(ProxyCase):
    def ports(self, flag):
        """Of a member and of its proxy, both with this flag."""
        self.own = self.member(flag)
        self.proxy(self.own, flag)
        return self.own.client, self.port

    def sent(self, port, request):
        connection = self.enterContext(socket.create_connection(("127.0.0.1", port), PATIENCE_S))
        connection.sendall(request)
        return connection

    def expect(self, connection, text):
        received = b""
        while text not in received:
            more = connection.recv(4096)
            self.assertTrue(more, received)
            received += more

    def http2(self, port, **options):
        connection = self.enterContext(contextlib.closing(Connection(port, **options)))
        connection.socket.settimeout(PATIENCE_S)
        return connection

    def expect_frame(self, connection, wanted):
        return next(payload for kind, payload in connection.frames() if kind == wanted)

    def test_headers(self):
        """The limit is raised, because a slow machine could miss the difference between a second and the default."""
        ports = self.ports("--client-header-timeout=12s")
        began = time.monotonic()
        connections = [self.sent(port, b"GET /health HTTP/1.1\r\n") for port in ports]
        first, *_ = select.select(connections, [], [], PATIENCE_S)
        self.assertTrue(first)
        self.assertGreater(time.monotonic() - began, 11.5)
        for connection in connections:
            self.expect(connection, b"HTTP/1.1 408")

    def test_bodies_and_the_end_of_a_request(self):
        for port in self.ports("--client-body-timeout=1s"):
            body = self.sent(port, b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n{")
            websocket = self.sent(port, WEBSOCKET)
            unary = self.http2(port)
            unary.request(1, head(RANGE, **GRPC), message(field(1, b"k")), end=False)
            self.expect(body, b"HTTP/1.1 408")
            self.expect(websocket, b"the request did not end in time")
            self.expect_frame(unary, HEADERS)

    def test_answers_that_are_not_read(self):
        ports = self.ports("--client-stall-timeout=1s")
        self.own.put("k", "v")
        for port in ports:
            connection = self.http2(port, window=0)
            connection.request(1, head(RANGE, **GRPC), message(field(1, b"k")))
            self.expect_frame(connection, RST_STREAM)

    def test_idle_connections_but_not_quiet_watches(self):
        for port in self.ports("--client-idle-timeout=1s"):
            watch = self.sent(port, b'POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n'
                                    b'21\r\n{"create_request":{"key":"aw=="}}\r\n')
            self.expect(watch, b'"created":true')
            idle = self.sent(port, b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            self.assertIn(b"HTTP/1.1 ", idle.makefile("rb").read())
            self.expect_frame(self.http2(port), GOAWAY)
            self.own.put("k", "v")
            self.expect(watch, b'"events"')

    def test_the_idle_timeout_does_not_shorten_the_wait_for_a_ping(self):
        member = self.member("--client-idle-timeout=1s", "--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=3s")
        began = time.monotonic()
        connection = self.http2(member.client)
        connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), end=False)
        connection.discard_answers()
        self.assertGreater(time.monotonic() - began, 3.5)
        until(lambda: "no answer to pings" in member.log(), what="the connection is closed")

    def test_wrong_times_are_refused(self):
        flags = ["--client-header-timeout=0", "--client-body-timeout=soon", "--client-stall-timeout=25h", "--client-idle-timeout=1ms"]
        for command in [f"--data-dir={os.path.join(self.directory, 'unused')}"], ["grpc-proxy", "start"]:
            ended = subprocess.run([KVD, *command, *flags], capture_output=True, text=True, timeout=60, cwd=self.directory)
            self.assertNotEqual(ended.returncode, 0)
            for text in ("--client-header-timeout must be from 1s to 24h", '"soon" is not a duration',
                         "--client-stall-timeout must be", "--client-idle-timeout must be from 1s to 24h, or 0"):
                self.assertIn(text, ended.stderr)


if __name__ == "__main__":
    unittest.main()
