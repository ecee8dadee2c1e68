#!/usr/bin/env python3
"""The client library, as kvctl uses it, and a member as a client of gRPC, against a server with false answers.

usage: false_server_test.py KVD KVCTL
"""
import contextlib
import os
import resource
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import unittest
import zlib

from http2 import (ACK, DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, PREFACE, RST_STREAM, SETTINGS, WINDOW_UPDATE, Connection,
                   field, frame, head, literal, message)
from kvd_process import Member, until
from one_member import BUDGET_MIB, KVD, OneMember

KVCTL = os.path.abspath(sys.argv.pop(1))


class FalseServer:
    """Answers the first message of every gRPC call with `body`, and ends the call."""

    def __init__(self, body, compressed=False, status=0):
        self.status = status
        self.head = literal(":status", "200") + literal("content-type", "application/grpc")
        self.head += literal("grpc-encoding", "gzip") if compressed else b""
        self.message = message(body, compressed)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        with client, client.makefile("rb") as frames, contextlib.suppress(OSError, struct.error):
            frames.read(len(PREFACE))
            client.sendall(frame(SETTINGS, 0, 0) + frame(SETTINGS, ACK, 0))
            answered = set()
            while True:
                size, kind, stream = struct.unpack(">3sBxI", frames.read(9))
                frames.read(int.from_bytes(size, "big"))
                if kind == DATA and stream not in answered:
                    answered.add(stream)
                    self.answer(client, frames, stream)

    def answer(self, client, frames, stream):
        data = (frame(DATA, 0, stream, self.message[at:at + 16000]) for at in range(0, len(self.message), 16000))
        trailers = frame(HEADERS, END_HEADERS | END_STREAM, stream, literal("grpc-status", str(self.status)))
        client.sendall(frame(HEADERS, END_HEADERS, stream, self.head) + b"".join(data) + trailers)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class EndlessServer(FalseServer):
    """Begins an answer of 2 GiB, and sends as much of it as flow control allows, up to 512 MiB."""

    def __init__(self):
        self.ended = threading.Event()
        super().__init__(b"")

    def answer(self, client, frames, stream):
        try:
            client.sendall(frame(HEADERS, END_HEADERS, stream, self.head) + frame(DATA, 0, stream, b"\0\x7f\xf0\0\0"))
            piece, windows = bytes(16000), {0: 65530, stream: 65530}
            for _ in range((512 << 20) // len(piece)):
                while min(windows.values()) < len(piece):
                    size, kind, which = struct.unpack(">3sBxI", frames.read(9))
                    payload = frames.read(int.from_bytes(size, "big"))
                    if kind == WINDOW_UPDATE and which in windows:
                        windows[which] += int.from_bytes(payload, "big")
                    if kind == RST_STREAM:
                        return
                client.sendall(frame(DATA, 0, stream, piece))
                windows = {which: window - len(piece) for which, window in windows.items()}
        finally:
            self.ended.set()


def kvctl(server, *words, stdin=""):
    return subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{server.port}", "--command-timeout=30s", *words], input=stdin,
                          capture_output=True, text=True, errors="replace", timeout=60)


class FalseAnswers(unittest.TestCase):
    def serve(self, body, **options):
        return self.enterContext(contextlib.closing(FalseServer(body, **options)))

    def test_a_compressed_answer_is_not_inflated(self):
        packer = zlib.compressobj(wbits=31)
        bomb = b"".join(packer.compress(bytes(1 << 20)) for _ in range(400)) + packer.flush()
        self.assertEqual(kvctl(self.serve(bomb, compressed=True), "get", "k").returncode, 1)
        self.assertLess(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10, 200)  # MiB

    def test_a_token_that_is_not_printable_is_refused(self):
        self.assertIn("token is not printable", kvctl(self.serve(field(2, b"a\nb")), "--user=a:b", "get", "k").stderr)

    def test_a_status_that_grpc_does_not_have_is_unknown(self):
        for status in 200, 256:  # the second would be OK in one byte
            self.assertIn("Unknown", kvctl(self.serve(b"", status=status), "get", "k").stderr)

    def test_a_key_outside_the_range_is_refused(self):
        server = self.serve(field(2, field(1, b"/")))
        for command in "tree /a/b/", "stats /a/b/":
            self.assertIn("outside the requested range", kvctl(server, *command.split()).stderr)

    def test_no_command_crashes_on_answers_of_the_wrong_shape(self):
        commands = ("get k", "put k v --prev-kv", "del k --prev-kv", "member list", "endpoint status", "endpoint hashkv",
                    "member add m --peer-urls=http://127.0.0.1:1", "alarm list", "lease list", "lease timetolive 1 --keys",
                    "user get a --detail", "role get a", "lock a true", "import -")
        two_empty_ranges = 2 * field(3, field(1, b""))
        for body in b"", b"\x10\1", b"\x10\1\x18\x3c" + two_empty_ranges, field(2, b"") + field(3, b""):
            server = self.serve(body)
            for command in commands:
                with self.subTest(command, body=body):
                    self.assertIn(kvctl(server, *command.split(), stdin='[{"key": "k", "value": "v"}]').returncode, range(128))


class FalseCollector(OneMember):
    def flags(self, directory):
        self.collector = self.enterContext(contextlib.closing(EndlessServer()))
        return ["--enable-distributed-tracing", f"--distributed-tracing-address=127.0.0.1:{self.collector.port}"]

    def test_its_endless_answer_is_cut_off(self):
        before = self.peak_mib()
        with contextlib.closing(Connection(self.member.client)) as connection:
            sampled = f"00-{'1' * 32}-{'1' * 16}-01"
            connection.request(1, head("/grpc.health.v1.Health/Check", traceparent=sampled, **GRPC), message(b""))
            self.assertTrue(self.collector.ended.wait(120))
        self.assertLess(self.peak_mib() - before, BUDGET_MIB / 2)


class FalseDiscoveryService(unittest.TestCase):
    def test_its_endless_answer_is_refused(self):
        service = self.enterContext(contextlib.closing(EndlessServer()))
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-false-"))
        flags = [f"--discovery-endpoints=127.0.0.1:{service.port}", "--discovery-token=t"]
        member = Member(KVD, "m", directory + "/m", directory + "/log", flags).start()
        self.addCleanup(member.end)
        until(lambda: "Buffers full" in member.log(), 120, "gRPC's refusal")


if __name__ == "__main__":
    unittest.main()
