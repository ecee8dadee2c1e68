#!/usr/bin/env python3
"""A read that waits for the disk delays no call that can do without it.

usage: cold_reads_test.py KVD SHIM
"""
import contextlib
import ctypes
import http.client
import json
import mmap
import os
import re
import signal
import socket
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kvd_process import Member, b64, free_port, until

SHIM = os.path.abspath(sys.argv.pop(2))
KVD = os.path.abspath(sys.argv.pop(1))
LEASE = {"ID": 7}
VALUE = "cold" * 1500


def key(number):
    return f"/k{number}" + "x" * 500


def is_cached(path):
    """Each page of it. Unlike a read, mincore(2) brings none into the cache."""
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapped:
        pages = (ctypes.c_ubyte * -(-len(mapped) // mmap.PAGESIZE))()
        start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped)))
        return ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(mapped)), pages) == 0 and all(page & 1 for page in pages)


class ColdReads(unittest.TestCase):
    def setUp(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-cold-")))
        self.fault, self.readers = directory / "fault", directory / "fault.read"
        self.pool = self.enterContext(ThreadPoolExecutor(1))
        self.dns = free_port()
        flags = ["--io-threads=1", "--bcrypt-cost=4", f"--listen-dns=127.0.0.1:{self.dns}"]
        self.member = Member(KVD, "m", directory / "m", directory / "log", flags).start()
        self.addCleanup(self.member.end)
        self.token = ""
        until(self.member.serves)
        self.ask("/v3/lease/grant", {"TTL": 3600, **LEASE})
        # They fill many blocks. With more keys, the start would read them for its counts.
        puts = [{"key": b64(key(number)), "value": b64(VALUE), "lease": 7} for number in range(450, 550)]
        self.ask("/v3/kv/txn", {"success": [{"request_put": put} for put in puts]})

    def ask(self, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 60)) as connection:
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                               {"Authorization": self.token} if self.token else {})
            answer = connection.getresponse()
            text = answer.read().decode()
        self.assertEqual(answer.status, 200, text)
        return text

    def restart(self):
        self.member.end(signal.SIGTERM)
        self.member.start({"LD_PRELOAD": SHIM, "KVD_TEST_FAULT": str(self.fault)})
        until(self.member.serves)

    def waits_alone(self, path, body=None):
        self.ask("/v3/kv/put", {"key": b64("/warm"), "value": b64("warm")})
        self.readers.write_text("")
        self.fault.write_text("cold")
        waiting = self.pool.submit(self.ask, path, body)
        until(lambda: waiting.done() or re.search("kvd-reads|api-io", self.readers.read_text()))
        self.assertNotIn("api-io", self.readers.read_text())
        for page in "/health", "/livez", "/readyz", "/metrics", "/version":
            self.ask(page)
        for call in "/v3/maintenance/status", "/v3/cluster/member/list":
            self.ask(call, {})
        self.assertIn(b64("warm"), self.ask("/v3/kv/range", {"key": b64("/warm")}))
        if not self.token:
            self.assertIn('"TTL":"3600"', self.ask("/v3/lease/keepalive", LEASE))
        self.assertFalse(waiting.done(), path)
        self.fault.unlink()
        answer = waiting.result()
        self.assertNotIn("can't read the state", self.member.log())
        return answer

    def test_a_start_brings_the_tables_into_the_kernels_cache(self):
        for number in range(20):
            put = self.ask("/v3/kv/put", {"key": b64(key(number)), "value": b64(os.urandom(500_000).hex())})
        # Otherwise the start would read this history for its counts.
        self.ask("/v3/kv/compaction", {"revision": json.loads(put)["header"]["revision"], "physical": True})
        self.ask("/v3/maintenance/defragment", {})
        self.member.end(signal.SIGTERM)
        table = max(self.member.data_dir.glob("state/*.sst"), key=os.path.getsize)
        with open(table, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if is_cached(table):
            self.skipTest("this file system keeps all files in memory")
        self.member.start()
        until(lambda: is_cached(table), what="a cached table")

    def test_reads_of_each_kind(self):
        get = {"key": b64(key(500))}
        for path, body, expected in [("/v3/kv/range", get, b64(VALUE)),
                                     ("/v3/kv/range", {"range_end": b64("/k505"), **get}, '"count":"5"'),
                                     ("/v3/kv/range", {"range_end": b64("/l"), **get}, b64(key(549))),
                                     ("/v3/kv/txn", {"success": [{"request_range": get}]}, b64(VALUE)),
                                     ("/v3/lease/timetolive", {"keys": True, **LEASE}, b64(key(549))),
                                     ("/v2/keys" + key(500), None, VALUE)]:
            self.restart()
            self.assertIn(expected, self.waits_alone(path, body))

    def test_a_burst_of_dns_questions_waits(self):
        self.member.put("/services/web/a", '{"host": "192.0.2.7"}')
        self.restart()
        self.fault.write_text("cold")
        resolver = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        resolver.settimeout(60)
        for _ in range(50):
            resolver.sendto(b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1", ("127.0.0.1", self.dns))
        until(lambda: "kvd_dns_queries_total 50\n" in self.ask("/metrics") and self.readers.exists())
        self.fault.unlink()
        for _ in range(50):
            self.assertIn(socket.inet_aton("192.0.2.7"), resolver.recv(1000))

    def test_the_check_of_the_rights_to_a_lease(self):
        for name in "root", "app":
            self.ask("/v3/auth/user/add", {"name": name, "password": "p"})
            self.ask("/v3/auth/role/add", {"name": name})
            self.ask("/v3/auth/user/grant", {"user": name, "role": name})
        for begin, end in ("/k", "/k500y"), ("/k501", "/x"):
            self.ask("/v3/auth/role/grant", {"name": "app", "perm": {"permType": "READWRITE", "key": b64(begin), "range_end": b64(end)}})
        self.ask("/v3/auth/enable", {})
        self.restart()
        self.token = json.loads(self.ask("/v3/auth/authenticate", {"name": "app", "password": "p"}))["token"]
        self.assertIn('"TTL":"3600"', self.waits_alone("/v3/lease/keepalive", LEASE))


if __name__ == "__main__":
    unittest.main()
