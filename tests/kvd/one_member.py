"""A test case with one member that has a small memory budget. Takes the path of kvd from the command line."""
import contextlib
import http.client
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from http2 import GRPC, Connection, head, message
from json_stream import JsonStream
from kvd_process import Member, cpu_seconds, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))
BUDGET_MIB = 128
LARGE = os.urandom(700_000).hex()


class OneMember(unittest.TestCase):
    def flags(self, directory):
        return []

    def program(self, directory):
        return KVD

    def in_container(self, directory, limit_mib):
        """A program that runs kvd where it sees that limit of a cgroup. Nothing enforces it."""
        limit = f"mount -t tmpfs none /sys/fs/cgroup && echo {limit_mib << 20} > /sys/fs/cgroup/memory.max"
        if subprocess.run(["unshare", "--mount", "sh", "-c", limit], capture_output=True).returncode != 0:
            self.skipTest("a mount namespace is not allowed here")
        script = Path(directory, "kvd")
        script.write_text(f"""#!/bin/sh\nexec unshare --mount sh -c '{limit} && exec "$@"' sh '{KVD}' "$@"\n""")
        script.chmod(0o700)
        return script

    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-costly-"))
        self.dns, self.client_port = free_port(), free_port()
        flags = [f"--memory-budget={BUDGET_MIB}MiB", f"--listen-dns=127.0.0.1:{self.dns}", *self.flags(directory)]
        self.member = Member(self.program(directory), "m", directory + "/m", directory + "/log", flags, client=self.client_port).start()
        self.addCleanup(self.member.end)
        until(self.member.serves)
        self.proc = Path(f"/proc/{self.member.process.pid}")

    def stream(self):
        return self.enterContext(JsonStream(self.member.client))

    def expect_little_memory(self):
        self.member.put("still", "serves", timeout=60)
        print(self.id().rpartition(".")[2], self.peak_mib(), "MiB")
        self.assertLessEqual(self.peak_mib(), BUDGET_MIB)

    def peak_mib(self):
        return self.memory_mib("VmHWM")

    def memory_mib(self, name):
        return int(re.search(name + r":\s*(\d+)", Path(f"/proc/{self.member.process.pid}/status").read_text())[1]) >> 10

    def cpu_seconds(self, thread=None):
        """Of the process, or of its threads with that name."""
        parts = [t for t in self.proc.glob("task/*") if (t / "comm").read_text() == f"{thread}\n"] if thread else [self.proc]
        self.assertTrue(parts)
        return sum(map(cpu_seconds, parts))

    def refused_watch_streams(self):
        return self.metric('"ResourceExhausted",grpc_method="Watch"')

    def metric(self, pattern):
        """The sum of the series that match."""

        def page():
            # While memory is short, this request may be closed like any other of its host.
            with contextlib.suppress(ConnectionResetError, BrokenPipeError, http.client.IncompleteRead):
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 60)) as connection:
                    connection.request("GET", "/metrics")
                    answer = connection.getresponse()
                    return answer.status == 200 and answer.read().decode()

        return sum(map(float, re.findall(pattern + r".* (\S+)\n", until(page, what="the metrics"))))

    def send_unread(self, path, bodies, compressed=False):
        """Makes a call for each body, all on one connection, and reads no answer."""
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        connection.socket.settimeout(120)
        block = head(path, **GRPC, **({"grpc_encoding": "gzip"} if compressed else {}))
        for number, body in enumerate(bodies):
            connection.request(2 * number + 1, block, message(body, compressed))
        return connection
