#!/usr/bin/env python3
"""All parts of three members and a proxy work at once, while clients hang up and an operator changes the cluster.

It is made for the sanitizers, which see races and freed memory only where threads meet. Their findings end a process
with an error. KVD_TEST_LONG=1 runs it for ten minutes.

usage: mixed_load_test.py KVD
"""
import base64
import collections
import contextlib
import http.client
import itertools
import json
import os
import random
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent import futures
from pathlib import Path

from http2 import DATA, GRPC, RST_STREAM, Connection, field, frame, head, message, varint
from kvd_process import Member, Refused, Unreachable, b64, cluster, free_port, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
SECONDS = 600 if os.environ.get("KVD_TEST_LONG") else 10
CLIENTS = 8
FAILURES = OSError, http.client.HTTPException, struct.error, Refused, Unreachable
KEYS = {"key": b64("/a/"), "range_end": b64("/a0")}
LEASES = range(1, 5)


def any_key():
    return f"/a/{random.randrange(200)}"


def any_value():
    return os.urandom(random.choice((0, 1, 50, 50, 50, 50, 2000, 10_000))).hex()


def json_calls():
    """Paths below /v3, with new random requests."""
    key, lease = b64(any_key()), random.choice(LEASES)
    put = {"key": key, "value": b64(any_value())}
    named = {"name": b64(f"/a/lock{random.randrange(2)}"), "lease": lease}
    return {
        "kv/put": {**put, "lease": random.choice((0, 0, lease)), "prev_kv": True},
        "kv/range": {**KEYS, "serializable": random.random() < 0.5, "sort_target": random.choice(("KEY", "VALUE"))},
        "kv/rangestream": KEYS,
        "kv/deleterange": {"key": key, "range_end": b64(any_key()) if random.random() < 0.1 else "", "prev_kv": True},
        "kv/txn": {"compare": [{**KEYS, "target": "VERSION", "result": "GREATER"}],
                   "success": [{"request_put": put}, {"request_range": KEYS}]},
        "kv/changes": KEYS,
        "watch": {"create_request": {**KEYS, "prev_kv": True, "fragment": True}},
        "lease/grant": {"ID": lease, "TTL": 3},
        "lease/keepalive": {"ID": lease},
        "lease/timetolive": {"ID": lease, "keys": True},
        "lease/leases": {},
        "lease/revoke": {"ID": lease},
        "lock/lock": named,
        "election/campaign": named,
        "election/observe": {"name": named["name"]},
        "cluster/member/list": {"linearizable": True},
        "maintenance/status": {},
        "maintenance/hashkv": {},
        "maintenance/snapshot": {},
        "activity/monitor": {},
        "activity/slow": {},
        "activity/watchers": {},
        "auth/user/list": {},
    }


def grpc_calls():
    """Paths, with new random requests."""
    key, lease, keys = field(1, any_key().encode()), varint(random.choice(LEASES)), field(1, b"/a/") + field(2, b"/a0")
    put = key + field(2, any_value().encode())
    return {
        "/etcdserverpb.KV/Put": put,
        "/etcdserverpb.KV/Range": random.choice((key, keys)),
        "/etcdserverpb.KV/RangeStream": keys,
        "/etcdserverpb.KV/Txn": field(2, field(2, put)) + field(2, field(1, keys)),
        "/etcdserverpb.Watch/Watch": field(1, keys + b"\x18" + varint(random.choice((0, 2)))),
        "/etcdserverpb.Lease/LeaseKeepAlive": b"\x08" + lease,
        "/v3lockpb.Lock/Lock": field(1, b"/a/lock0") + b"\x10" + lease,
    }


def web_requests():
    """Methods and paths outside the gateway, by name."""
    node = f"/v2/keys/a/dir{random.randrange(3)}/{random.randrange(10)}"
    return {
        "set": ("PUT", f"{node}?value=v&ttl=2"),
        "append": ("POST", "/v2/keys/a/queue?value=v&ttl=2"),
        "list": ("GET", "/v2/keys/a/?recursive=true&quorum=true"),
        "wait": ("GET", "/v2/keys/a/?recursive=true&wait=true"),
        "delete": ("DELETE", f"{os.path.dirname(node)}?recursive=true"),
        **{path: ("GET", path) for path in ("/metrics", "/health", "/readyz", "/v2/stats/self", "/v2/stats/store", "/v2/members")},
    }


def any_patience():
    """In seconds. Many calls wait for something that may never come."""
    return random.choice((0.05, 0.05, 0.05, 0.2, 0.2, 0.2, 0.2, 3))


def hangs_up():
    """Now and then it waits a moment and returns true, so that a call is given up at any of its stages."""
    if random.random() < 0.7:
        return False
    time.sleep(random.choice((0, 0.001, 0.01, 0.1)))
    return True


class MixedLoad(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-mixed-")))
        self.members = cluster(KVD, self.directory, 3, flags=[
            "--io-threads=2", "--election-timeout=3000", "--bcrypt-cost=4", "--snapshot-count=50", "--snapshot-catchup-entries=10",
            "--write-buffer-bytes=4MiB", "--corrupt-check-time=3s", "--watch-progress-notify-interval=1s",
            "--backup-schedule=every 1m keep 2", f"--backup-to={self.directory}/backups", "--backup-log-interval=1s"])
        for member, threads in zip(self.members, (1, 3, 3)):
            member.dns = free_port()
            member.flags += [f"--pipeline-threads={threads}", f"--listen-dns=127.0.0.1:{member.dns}",
                             f"--audit-log={self.directory}/{member.name}.audit"]
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in self.members))
        self.add_users(self.members[0])
        self.proxy = Member(KVD, "proxy", None, self.directory / "proxy.log")
        self.start_proxy()
        self.addCleanup(self.proxy.end)
        self.tokens = {}
        for user in "root", "alice":
            succeeds(lambda: self.log_in(user))
        self.succeeded, self.acknowledged, self.numbers = collections.Counter(), [], itertools.count()

    def add_users(self, member):
        member.put("/services/web/1", "10.0.0.7:8080", timeout=60)
        member.call("/v3/auth/role/add", {"name": "a"}, 60)
        member.call("/v3/auth/role/grant", {"name": "a", "perm": {"permType": "READWRITE", **KEYS}}, 60)
        for user, role in ("root", "root"), ("alice", "a"):
            member.call("/v3/auth/user/add", {"name": user, "password": "password"}, 60)
            member.call("/v3/auth/user/grant", {"user": user, "role": role}, 60)
        member.call("/v3/auth/enable", {}, 60)

    def start_proxy(self):
        endpoints = ",".join(f"127.0.0.1:{member.client}" for member in self.members)
        words = [KVD, "grpc-proxy", "start", f"--endpoints={endpoints}", f"--listen-addr=127.0.0.1:{self.proxy.client}"]
        with open(self.proxy.log_path, "ab") as log:
            self.proxy.process = subprocess.Popen(words, stdout=log, stderr=log, cwd=self.directory)
        until(self.proxy.health)

    def stop(self, server):
        server.process.terminate()
        code = server.process.wait(300)
        self.assertEqual(code, 0, f"{server.name}: {server.log()[-20_000:]}")

    def as_root(self, member, path, body):
        self.log_in("root", member)  # a member that has fetched a snapshot lacks older tokens
        return member.call(path, body, 60, self.tokens["root"])

    def any_server(self):
        return random.choice([*self.members, self.proxy])

    def any_token(self):
        return self.tokens[random.choice(("root", "alice"))]

    # ---- Clients. Each returns a true value if its call has succeeded. ----

    def log_in(self, user, server=None):
        server = server or self.any_server()
        self.tokens[user] = server.call("/v3/auth/authenticate", {"name": user, "password": "password"})["token"]
        return True

    def ask(self, server, method, path, body, authorization):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.client, any_patience())) as connection:
            connection.request(method, path, body, {"Authorization": authorization})
            if hangs_up():
                return False
            answer = connection.getresponse()
            first = answer.read1(1 << 16)
            with contextlib.suppress(*FAILURES):
                while not hangs_up() and answer.read1(1 << 16):
                    pass
            return answer.status < 300 and not first.startswith(b'{"error"')

    def call_json(self, path):
        return self.ask(self.any_server(), "POST", f"/v3/{path}", json.dumps(json_calls()[path]), self.any_token())

    def call_web(self, name):
        authorization = random.choice((self.any_token(), "Basic " + b64("alice:password")))
        return self.ask(random.choice(self.members), *web_requests()[name], None, authorization)

    def call_grpc(self, path):
        with contextlib.closing(Connection(self.any_server().client, window=random.choice((100, 1 << 20)))) as connection:
            connection.socket.settimeout(any_patience())
            is_stream = "Watch" in path or "KeepAlive" in path
            for stream in 1, 3, 5:
                connection.request(stream, head(path, token=self.any_token(), **GRPC), message(grpc_calls()[path]), end=not is_stream)
            if hangs_up():
                connection.send(frame(RST_STREAM, 0, 3, struct.pack(">I", 8)))
            frames = connection.frames()
            any(kind == DATA for kind, _ in frames)
            with contextlib.suppress(*FAILURES):
                while not hangs_up():
                    next(frames)
            return True

    def ask_dns(self):
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(1)
            udp.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + b"\3web\3kvd\5local\0\0\1\0\1", ("127.0.0.1", random.choice(self.members).dns))
            return udp.recv(512).endswith(bytes((10, 0, 0, 7)))

    def put_once(self):
        key = f"/once/{next(self.numbers)}"
        self.any_server().call("/v3/kv/put", {"key": b64(key)}, token=self.tokens["root"])
        self.acknowledged.append(key)
        return True

    def clients(self):
        yield from ((self.call_json, path) for path in json_calls())
        yield from ((self.call_grpc, path) for path in grpc_calls())
        yield from ((self.call_web, name) for name in web_requests())
        yield from ((self.ask_dns,), (self.put_once,), (self.log_in, "alice"), (self.log_in, "root"))

    # ---- The operator. Each step gets a running member, and may fail as a client does. ----

    def restart(self, member):
        self.stop(member)
        goal = len(self.acknowledged) + 60  # so that it needs a snapshot
        until(lambda: len(self.acknowledged) > goal, 300, "progress without one member")
        member.start()
        until(lambda: member.serves() or not member.running(), 300, "the restart")

    def restart_proxy(self, _):
        self.stop(self.proxy)
        self.start_proxy()

    def compact(self, member):
        revision = self.as_root(member, "/v3/maintenance/status", {})["header"]["revision"]
        self.as_root(member, "/v3/kv/compaction", {"revision": revision, "physical": True})
        self.as_root(member, "/v3/maintenance/defragment", {})

    def change_rights(self, member):
        self.as_root(member, "/v3/auth/user/changepw", {"name": "alice", "password": "password"})
        self.as_root(member, "/v3/auth/role/grant", {"name": "a", "perm": {"key": b64(any_key())}})
        self.log_in("alice", member)

    def change_members(self, member):
        self.remove_learners(member)
        self.as_root(member, "/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{free_port()}"], "isLearner": True})
        self.remove_learners(member)

    def remove_learners(self, member):
        for listed in self.as_root(member, "/v3/cluster/member/list", {"linearizable": True})["members"]:
            if listed.get("isLearner"):
                self.as_root(member, "/v3/cluster/member/remove", {"ID": listed["ID"]})

    def operate(self):
        """Runs each step until it has succeeded."""
        steps = [self.restart, self.restart_proxy, self.compact, self.change_rights, self.change_members]
        for step in random.sample(steps, len(steps)):
            def attempt():
                with contextlib.suppress(Refused, Unreachable):
                    step(random.choice(self.members))
                    return True
            until(attempt, 300, step.__name__)

    def test_nothing_crashes_and_no_write_is_lost_or_repeated(self):
        clients, over = list(self.clients()), threading.Event()

        def keep_calling():
            while not over.is_set():
                # Half of the calls are of the kinds that have not succeeded yet.
                new = [client for client in clients if not self.succeeded[client]]
                call, *arguments = client = random.choice(random.choice((new or clients, clients)))
                with contextlib.suppress(*FAILURES):
                    self.succeeded[client] += bool(call(*arguments))
                # Clients that hang up would overload a slow machine. This call slows them down.
                with contextlib.suppress(*FAILURES):
                    self.put_once()

        self.succeeded.update(dict.fromkeys(clients, 0))  # the threads add no keys
        with futures.ThreadPoolExecutor(CLIENTS) as threads:
            callers = [threads.submit(keep_calling) for _ in range(CLIENTS)]
            try:
                end = time.monotonic() + SECONDS
                while time.monotonic() < end:
                    self.operate()
                until(lambda: all(self.succeeded.values()), 300, "a success of each kind of call")
            except AssertionError:
                print("never succeeded:", [(call.__name__, *rest) for call, *rest in clients if not self.succeeded[call, *rest]])
                for server in *self.members, self.proxy:
                    print(f"{server.name}, exit code {server.process.poll()}:\n{server.log()[-5000:]}")
                raise
            finally:
                over.set()
        for caller in callers:
            caller.result()
        print(f"{self.succeeded.total()} calls succeeded")
        self.check_data()
        for server in self.proxy, *self.members:
            self.stop(server)

    def check_data(self):
        for member in self.members:
            once = succeeds(lambda: self.as_root(member, "/v3/kv/range", {"key": b64("/once/"), "range_end": b64("/once0")}))["kvs"]
            self.assertEqual(set(self.acknowledged) - {base64.b64decode(kv["key"]).decode() for kv in once}, set())
            self.assertEqual({kv["version"] for kv in once}, {"1"})
        revision = succeeds(lambda: self.as_root(member, "/v3/kv/put", {"key": b64("last")}))["header"]["revision"]
        hashes = {succeeds(lambda: self.as_root(member, "/v3/maintenance/hashkv", {"revision": revision}))["hash"] for member in self.members}
        self.assertEqual(len(hashes), 1)


if __name__ == "__main__":
    unittest.main(warnings="ignore")
