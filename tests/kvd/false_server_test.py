#!/usr/bin/env python3
"""kvctl, and so the client library, against a server whose answers no member would give.

usage: false_server_test.py KVCTL
"""
import contextlib
import os
import resource
import socket
import struct
import subprocess
import sys
import threading
import unittest
import zlib

from http2 import ACK, DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, field, frame, literal, message

KVCTL = os.path.abspath(sys.argv.pop(1))


class FalseServer:
    """Answers the first message of every gRPC call with `body`, and ends the call."""

    def __init__(self, body, compressed=False):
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
                    client.sendall(self.answer(stream))

    def answer(self, stream):
        data = (frame(DATA, 0, stream, self.message[at:at + 16000]) for at in range(0, len(self.message), 16000))
        trailers = frame(HEADERS, END_HEADERS | END_STREAM, stream, literal("grpc-status", "0"))
        return frame(HEADERS, END_HEADERS, stream, self.head) + b"".join(data) + trailers

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def kvctl(server, *words, stdin="", seconds=60):
    return subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{server.port}", "--command-timeout=30s", *words], input=stdin,
                          capture_output=True, text=True, errors="replace", timeout=seconds)


class FalseAnswers(unittest.TestCase):
    def serve(self, body, compressed=False):
        return self.enterContext(contextlib.closing(FalseServer(body, compressed)))

    def test_a_compressed_answer_is_not_inflated(self):
        packer = zlib.compressobj(wbits=31)
        bomb = b"".join(packer.compress(bytes(1 << 20)) for _ in range(400)) + packer.flush()
        self.assertEqual(kvctl(self.serve(bomb, compressed=True), "get", "k").returncode, 1)
        self.assertLess(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10, 200)  # MiB

    def test_a_token_that_is_not_printable_is_refused(self):
        self.assertIn("token is not printable", kvctl(self.serve(field(2, b"a\nb")), "--user=a:b", "get", "k").stderr)

    def test_an_answer_must_fit_its_transaction(self):
        succeeded, a_put = b"\x10\1", field(3, field(2, b""))
        for body, fits in (succeeded, False), (succeeded + 2 * a_put, False), (succeeded + a_put, True):
            said = kvctl(self.serve(body), "txn", stdin="\nput k v\n\n\n").stderr
            self.assertEqual("does not fit the transaction" not in said, fits, said)
        self.assertIn("does not fit", kvctl(self.serve(succeeded + a_put), "txn", stdin="\nget k\n\n\n").stderr)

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


if __name__ == "__main__":
    unittest.main()
