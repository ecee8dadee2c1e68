#!/usr/bin/env python3
"""Clients fill the kernel's buffers of kvd's sockets, in each way and at each port. A container must not overflow.

usage: socket_memory_test.py KVD
"""
import contextlib
import json
import os
import pathlib
import re
import resource
import socket
import struct
import subprocess
import unittest

from kvd_process import Member, b64, free_port, until
from one_member import BUDGET_MIB, KVD, LARGE, OneMember

CONTAINER_MIB = 256
FEW_FILES = 1024
METRICS = b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"
BIG = json.dumps({"key": b64("/big")}).encode()
LAST_ANSWER = b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(BIG), BIG)


def queued_mib(port, towards=None):
    """The data in the sockets of that port, also in closed ones, and in those that are connected to `towards`."""
    queued = {}  # the list may repeat a socket while others come and go
    with open("/proc/net/tcp", encoding="ascii") as sockets:
        for _, local, remote, state, queues, *_ in map(str.split, list(sockets)[1:]):
            if state != "0A" and (int(local[-4:], 16) == port or int(remote[-4:], 16) == towards):
                queued[local, remote] = sum(int(size, 16) for size in queues.split(":"))
    return sum(queued.values()) >> 20


def value_in(client):
    with client.makefile("rb") as answer:
        return json.loads(answer.read().partition(b"\r\n\r\n")[2])["kvs"][0]["value"]


class SocketCase(OneMember):
    # The list of sockets is no snapshot, and kvd needs a moment to notice what has arrived.
    MOST_MIB = BUDGET_MIB * 5 // 4

    @classmethod
    def setUpClass(cls):
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    def connect(self, network, port):
        client = self.enterContext(socket.socket())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        client.bind((f"127.{1 + network // 256}.{network % 256}.1", 0))
        client.settimeout(120)
        client.connect(("127.0.0.1", port))
        return client

    def flood(self, port, clients, act, towards=None):
        """Returns the most that the sockets held for two looks in a row."""
        most = last = 0
        for first in range(0, clients, 20):
            crowd = [self.connect(number, port) for number in range(first, first + 20)]
            for client in crowd:
                with contextlib.suppress(ConnectionError):
                    act(client)
            now = queued_mib(port, towards)
            most, last = max(most, min(last, now)), now
        print(self.id().rpartition(".")[2], most, "MiB")
        return most

    @staticmethod
    def ask_and_read_nothing(request):
        def act(client):
            client.sendall(request)
            client.recv(1, socket.MSG_PEEK)

        return act

    @staticmethod
    def send_what_is_not_read(client):
        """A quick upload makes the kernel widen its buffer. Nothing is read behind a request that waits."""
        upload = b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n" + b'{"key": "YQ=="}'.ljust(1_000_000)
        client.sendall(upload + b"GET /v2/keys/never?wait=true HTTP/1.1\r\nHost: x\r\n\r\n")
        client.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            client.sendall(upload * 2)

    def resets(self):
        return self.metric("\nkvd_socket_memory_resets_total")


class AtAMember(SocketCase):
    def flags(self, directory):
        self.metrics_port = free_port()
        return [f"--listen-metrics-urls=http://127.0.0.1:{self.metrics_port}"]

    def setUp(self):
        super().setUp()
        self.member.put("/big", LARGE, timeout=60)

    def test_unread_answers(self):
        self.assertLessEqual(self.flood(self.member.client, 400, self.ask_and_read_nothing(METRICS * 200)), self.MOST_MIB)

    def test_answers_of_closed_connections(self):
        self.assertLessEqual(self.flood(self.member.client, 400, self.ask_and_read_nothing(LAST_ANSWER)), self.MOST_MIB)

    def test_connections_that_lose_their_place_at_the_port_for_metrics(self):
        self.assertLessEqual(self.flood(self.metrics_port, 400, self.ask_and_read_nothing(METRICS * 200)), self.MOST_MIB)

    def test_a_slow_reader_gets_its_whole_answer_after_the_close(self):
        files = len(os.listdir(self.proc / "fd"))
        client = self.connect(0, self.member.client)
        client.sendall(LAST_ANSWER)
        until(lambda: queued_mib(self.member.client) > 0, what="the answer")
        client.shutdown(socket.SHUT_WR)
        until(lambda: self.metric("\nkvd_client_connections") == 1, what="the close")
        self.assertEqual(value_in(client), b64(LARGE))
        until(lambda: len(os.listdir(self.proc / "fd")) <= files, what="the end of its socket")

    def test_a_closed_socket_keeps_no_input_that_is_out_of_order(self):
        try:
            raw = self.enterContext(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP))
        except PermissionError:
            self.skipTest("a raw socket is not allowed here")
        client = self.enterContext(socket.create_connection(("127.0.0.1", self.member.peer), 60))
        ports = client.getsockname()[1], self.member.peer
        raw.settimeout(60)
        while True:  # until the member's SYN and ACK, which has both sequence numbers
            packet = raw.recv(100)[20:]
            if struct.unpack(">HH", packet[:4]) == ports[::-1]:
                break
        of_member, of_client = struct.unpack(">II", packet[4:12])
        head = struct.pack(">HHIIBBHHH", *ports, (of_client + 1000) % 2**32, (of_member + 1) % 2**32, 5 << 4, 0x10, 1000, 0, 0)
        data = bytes(20_000)
        summed = socket.inet_aton("127.0.0.1") * 2 + struct.pack(">HH", socket.IPPROTO_TCP, len(head + data)) + head
        checksum = -sum(struct.unpack(">16H", summed)) % 0xFFFF
        raw.sendto(head[:16] + struct.pack(">H", checksum) + head[18:] + data, ("127.0.0.1", 0))
        client.sendall(b"x" * 40)  # no hello, so the member closes
        self.assertRaises(ConnectionResetError, client.recv, 1)


class WithFewFiles(SocketCase):
    def program(self, directory):
        script = pathlib.Path(directory, "kvd")
        script.write_text(f"#!/bin/sh\nulimit -n {FEW_FILES} && exec '{KVD}' \"$@\"\n")
        script.chmod(0o700)
        return script

    def test_slow_readers_of_last_answers_are_not_cut_off_by_their_number(self):
        self.member.put("/big", LARGE[:100_000], timeout=60)
        readers = [self.connect(number, self.member.client) for number in range(FEW_FILES // 16)]
        for client in readers:
            client.sendall(LAST_ANSWER)
            client.recv(1, socket.MSG_PEEK)
        # Its close shows that the time to linger is over for those before it.
        last = self.connect(0, self.member.client)
        last.sendall(METRICS.replace(b"metrics", b"version").replace(b"x\r", b"x\r\nConnection: close\r"))
        last.recv(1000)
        until(lambda: self.metric("\nkvd_client_connections") <= len(readers) + 1, what="the close")
        for client in readers:
            self.assertEqual(value_in(client), b64(LARGE[:100_000]))


class InAContainer(SocketCase):
    """The processes have no --memory-budget, but see the limit of a cgroup."""

    def flags(self, directory):
        return ["--memory-budget=0"]

    def program(self, directory):
        return self.in_container(directory, CONTAINER_MIB)

    def test_requests_that_are_not_read_fit_beside_the_process(self):
        def fits():
            return queued_mib(self.member.client) + self.memory_mib("VmRSS") < CONTAINER_MIB

        # Input arrives without kvd's help, so a busy machine can delay the answer to it.
        self.flood(self.member.client, 400, self.send_what_is_not_read)
        until(fits, seconds=20, what="the sockets fit")
        self.assertGreater(self.resets(), 0)

    def test_files_on_a_tmpfs_leave_them_less(self):
        (self.proc / "root/sys/fs/cgroup/memory.stat").write_text(f"anon 0\nshmem {CONTAINER_MIB * 3 // 4 << 20}\n")
        self.member.put("/big", LARGE, timeout=60)
        self.flood(self.member.client, 100, self.ask_and_read_nothing(LAST_ANSWER))
        self.assertLess(queued_mib(self.member.client), CONTAINER_MIB // 10)

    def start(self, command, *flags):
        port = free_port()
        words = [self.member.program, command, "start", f"--endpoints=127.0.0.1:{self.member.client}", f"--listen-addr=127.0.0.1:{port}"]
        self.proxy = self.enterContext(subprocess.Popen([*words, *flags], stderr=subprocess.DEVNULL))
        self.addCleanup(self.proxy.kill)

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        until(listens, what="the proxy's port")
        return port

    def test_the_gateway_counts_both_sockets_of_a_client(self):
        self.member.put("/big", LARGE, timeout=60)
        held = self.flood(self.start("gateway"), 400, self.ask_and_read_nothing(LAST_ANSWER), towards=self.member.client)
        self.assertLess(held, CONTAINER_MIB)

    def test_the_grpc_proxy_keeps_its_limit(self):
        self.member.put("/big", LARGE, timeout=60)
        port = self.start("grpc-proxy", f"--memory-budget={BUDGET_MIB}MiB")
        self.assertLessEqual(self.flood(port, 400, self.ask_and_read_nothing(LAST_ANSWER)), self.MOST_MIB)

    def test_its_cache_fits_the_container_too(self):
        self.member.put("/big", LARGE[:100_000], timeout=60)
        proxy = Member(None, "proxy", None, None, client=self.start("grpc-proxy"))
        until(proxy.serves)

        def own_mib():
            return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{self.proxy.pid}/status").read_text())[1]) >> 10

        before = own_mib()
        for limit in range(1, 700):
            proxy.call("/v3/kv/range", {"key": b64("/big"), "serializable": True, "limit": limit}, timeout=60)
        until(lambda: own_mib() - before < CONTAINER_MIB // 8, seconds=30, what="a small cache")


if __name__ == "__main__":
    unittest.main()
