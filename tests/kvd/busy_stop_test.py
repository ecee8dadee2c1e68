#!/usr/bin/env python3
"""A member and a proxy stop cleanly while their threads work on long answers. Only a sanitizer sees most mistakes here.

usage: busy_stop_test.py KVD
"""
import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from kvd_process import Member, b64, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
KEYS = {"key": b64("k"), "range_end": b64("l")}
RANGES = [("/v3/kv/range", KEYS)] * 4
STREAMS = [("/v3/watch", {"create_request": {**KEYS, "start_revision": 2}}), ("/v3/kv/rangestream", KEYS), ("/v3/maintenance/snapshot", {})]


def work_ns(process, thread_name):
    """The time that the threads with this name have run."""
    total = 0
    for task in Path(f"/proc/{process.pid}/task").iterdir():
        with contextlib.suppress(OSError):  # the thread has ended
            if (task / "comm").read_text().strip() == thread_name:
                total += int((task / "schedstat").read_text().split()[0])
    return total


class BusyStop(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-stop-")))
        self.member = Member(KVD, "m", self.directory / "m", self.directory / "m.log", ["--max-txn-ops=1000"]).start()
        self.addCleanup(self.member.end)
        until(self.member.serves)
        for batch in range(20):
            puts = [{"request_put": {"key": b64(f"k{batch}/{number}"), "value": b64("v" * 100)}} for number in range(1000)]
            succeeds(lambda: self.member.call("/v3/kv/txn", {"success": puts}, timeout=60))

    def stop_when_busy(self, server, calls, thread_name):
        before_ns = work_ns(server.process, thread_name)
        for path, body in calls:
            connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.client, 60)))
            connection.request("POST", path, json.dumps(body))
        until(lambda: work_ns(server.process, thread_name) > before_ns + 2_000_000, 300, thread_name)
        server.process.terminate()
        self.assertEqual(server.process.wait(300), 0, server.log()[-5000:])

    def test_a_member(self):
        self.stop_when_busy(self.member, RANGES + STREAMS, "kvd-reads")

    def test_a_proxy_with_ranges(self):
        self.stop_when_busy(self.proxy(), RANGES, "kvd-proxy-huge")

    def test_a_proxy_with_streams(self):
        self.stop_when_busy(self.proxy(), STREAMS * 4, "kvd-proxy-json")

    def proxy(self):
        proxy = Member(KVD, "proxy", None, self.directory / "proxy.log")
        words = [KVD, "grpc-proxy", "start", f"--endpoints=127.0.0.1:{self.member.client}", f"--listen-addr=127.0.0.1:{proxy.client}"]
        with open(proxy.log_path, "wb") as log:
            proxy.process = subprocess.Popen(words, stdout=log, stderr=log, cwd=self.directory)
        self.addCleanup(proxy.end)
        until(proxy.serves)
        return proxy


if __name__ == "__main__":
    unittest.main()
