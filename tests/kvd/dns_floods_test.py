#!/usr/bin/env python3
"""Hosts that flood DNS with costly questions don't keep the others out.

usage: dns_floods_test.py KVD
"""
import json
import select
import signal
import socket
import struct
import time
import unittest

from kvd_process import until
from one_member import OneMember

SO_TIMESTAMP = 29


class CostlyDnsQuestions(OneMember):
    COSTLY, CHEAP = (b"id\0\0\0\1\0\0\0\0\0\0\3" + name + b"\3kvd\5local\0\0\1\0\1" for name in (b"bad", b"web"))

    def setUp(self):
        super().setUp()
        self.member.put("/services/web/a", "192.0.2.7:80", timeout=60)
        for number in range(50):
            self.member.put(f"/services/bad/{number}", json.dumps({"host": "192.0.2.8", "a": [""] * 950}), timeout=60)

    def connect(self, kind, source):
        asker = self.enterContext(socket.socket(type=kind))
        asker.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        asker.settimeout(60)
        asker.bind((source, 0))
        asker.connect(("127.0.0.1", self.dns))
        return asker

    @staticmethod
    def time_of_answer(asker):
        _, [(_, _, stamp)], _, _ = asker.recvmsg(4096, 64)
        return struct.unpack("ll", stamp)

    def expect_another_host_to_pass(self, flooders, question):
        other = self.connect(socket.SOCK_DGRAM, "127.0.0.1")
        self.member.process.send_signal(signal.SIGSTOP)  # so all questions wait together
        for flooder in flooders:
            flooder.send(question)
        for _ in flooders:
            other.send(self.CHEAP)
        self.member.process.send_signal(signal.SIGCONT)
        costly = sorted(map(self.time_of_answer, flooders))
        self.assertLess(max(self.time_of_answer(other) for _ in flooders), costly[len(costly) // 2])

    def test_another_host_does_not_wait_for_them(self):
        self.expect_another_host_to_pass([self.connect(socket.SOCK_DGRAM, "127.5.0.1")] * 60, self.COSTLY)

    def test_nor_if_they_come_by_tcp(self):
        question = struct.pack(">H", len(self.COSTLY)) + self.COSTLY
        flooders = [self.connect(socket.SOCK_STREAM, "127.5.0.1") for _ in range(60)]
        for flooder in flooders:  # so each has been accepted
            flooder.send(question)
            flooder.recv(4096)
        self.expect_another_host_to_pass(flooders, question)

    def test_a_question_waits_for_a_place_when_thirty_hosts_want_long_reads(self):
        for number in range(50, 100):
            self.member.put(f"/services/bad/{number}", json.dumps({"host": "192.0.2.8", "a": "a" * 3800}), timeout=60)
        askers = [self.connect(socket.SOCK_DGRAM, f"127.5.{number}.1") for number in range(30)]

        def all_are_answered():
            self.member.process.send_signal(signal.SIGSTOP)
            for asker in askers:
                asker.send(self.COSTLY.replace(b"\3bad", b"\1*\3bad"))
            self.member.process.send_signal(signal.SIGCONT)
            end = time.monotonic() + 5  # on a busy machine, some may wait too long
            return all([select.select([asker], [], [], max(0, end - time.monotonic()))[0] and asker.recv(4096) for asker in askers])

        until(all_are_answered, seconds=120, what="an answer to each")


class DnsOnAllAddresses(OneMember):
    def flags(self, directory):
        return [f"--listen-dns=0.0.0.0:{self.dns}"]

    def test_an_answer_comes_from_the_address_that_was_asked(self):
        self.member.put("/services/web/a", "192.0.2.7:80", timeout=60)
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.settimeout(30)
            asker.connect(("127.0.0.2", self.dns))
            for _ in range(20):
                asker.send(b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1")
            for _ in range(20):
                self.assertIn(socket.inet_aton("192.0.2.7"), asker.recv(512))


if __name__ == "__main__":
    unittest.main()
