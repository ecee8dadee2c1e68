#!/usr/bin/env python3
"""A member writes its log and its audit log to a pipe that is not read, as behind a stuck log driver.
Or it has no output at all.

usage: stuck_output_test.py KVD
"""
import contextlib
import os
import resource
import signal
import tempfile
import time
import unittest
from pathlib import Path

from hanging_mount import let_hang
from kvd_process import Member, b64, until
from one_member import BUDGET_MIB, KVD, OneMember


class StuckOutput(OneMember):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-stuck-"))
        os.mkfifo(directory + "/pipe")
        self.pipe = os.open(directory + "/pipe", os.O_RDWR | os.O_NONBLOCK)
        self.addCleanup(os.close, self.pipe)
        self.member = Member(KVD, "m", directory + "/m", directory + "/pipe", [f"--memory-budget={BUDGET_MIB}MiB"])
        self.addCleanup(self.member.end)

    def start(self, *flags):
        self.member.flags += flags
        until(self.member.start().serves, seconds=60, what="a healthy member")

    def fill_pipe(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self.pipe, b"\n")

    def read_until(self, text):
        lines = bytearray()

        def has_arrived():
            with contextlib.suppress(BlockingIOError):
                lines.extend(os.read(self.pipe, 1 << 20))
            return text in lines

        until(has_arrived, what=repr(text))

    def test_it_starts_serves_and_stops(self):
        self.fill_pipe()
        self.start()
        self.member.put("k", "v", timeout=60)
        self.assertEqual(self.member.end(signal.SIGTERM), 0)

    def test_no_file_or_socket_takes_the_place_of_a_closed_one(self):
        self.member.program = script = Path(self.member.data_dir + ".sh")
        script.write_text(f'#!/bin/sh\nexec "{KVD}" "$@" <&- >&- 2>&-\n')
        script.chmod(0o700)
        self.start()
        self.assertEqual([os.readlink(f"/proc/{self.member.process.pid}/fd/{fd}") for fd in (1, 2)], ["/dev/null"] * 2)

    def test_a_scrape_stops_no_connection_while_the_data_directory_hangs(self):
        self.start()
        self.assertGreater(free := self.metric("\nkvd_disk_free_bytes"), 0)
        let_hang(self, self.member.data_dir)
        end = time.monotonic() + 2  # longer than the member keeps its numbers
        while time.monotonic() < end:
            self.assertAlmostEqual(self.metric("\nkvd_disk_free_bytes"), free, delta=free / 2)

    def test_an_audit_log_at_the_limit_of_file_sizes_loses_only_its_lines(self):
        limit_bytes = 1 << 30
        with open(audit := self.member.data_dir + ".audit", "wb") as file:
            file.truncate(limit_bytes)
        self.start(f"--audit-log={audit}")
        resource.prlimit(self.member.process.pid, resource.RLIMIT_FSIZE, (limit_bytes, limit_bytes))
        self.member.put("k", "v", timeout=60)
        self.read_until(b"File too large")
        self.member.put("k", "v", timeout=60)

    def test_it_ends_after_an_error(self):
        self.fill_pipe()
        self.member.data_dir = "/dev/null/m"
        self.assertEqual(self.member.start().process.wait(timeout=60), 1)

    def test_dropped_lines_are_counted_and_reported(self):
        def drops_lines():
            for _ in range(500):
                self.member.process.send_signal(signal.SIGUSR2)  # logs a line
                self.member.get("k")
            return self.metric("\nkvd_log_dropped_lines_total") > 0

        self.fill_pipe()
        self.start()
        until(drops_lines)
        self.read_until(b"dropped log lines")

    def test_the_audit_log_takes_little_memory_and_does_not_prevent_a_stop(self):
        self.start("--audit-log=/dev/stdout", "--audit-rules=all", "--log-outputs=/dev/null")
        self.fill_pipe()
        before = self.peak_mib()
        reads = {"success": [{"request_range": {"key": b64(f"{n:0200}")}} for n in range(100)]}
        while self.metric("\nkvd_audit_dropped_lines_total") == 0:
            for _ in range(100):
                self.member.call("/v3/kv/txn", reads, timeout=60)
        with self.subTest("memory"):
            self.assertLess(self.peak_mib() - before, 24)
        self.assertEqual(self.member.end(signal.SIGTERM), 0)


if __name__ == "__main__":
    unittest.main()
