#!/usr/bin/env python3
"""Users of a daemon, through the JSON gateway: what it logs and stores about them, both kinds of tokens,
and invalid flags."""
import base64
import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request

import cli_test
import http2
import kvd_process
from cli_test import Daemon, free_port
from json_stream import JsonStream
from kvd_process import cpu_seconds, until

PASSWORD = "correct horse battery staple"


def b64(text):
    return base64.b64encode(text.encode()).decode()


class Member:
    """A daemon in its own directory, with the lowest bcrypt cost."""

    def __init__(self, *flags, directory=None):
        self.directory = directory or tempfile.mkdtemp(prefix="kvd-auth-")
        self.port = free_port()
        self.daemon = Daemon(f"--listen-client-urls=http://127.0.0.1:{self.port}",
                             f"--listen-peer-urls=http://127.0.0.1:{free_port()}", "--data-dir=data", "--bcrypt-cost=4",
                             "--log-level=debug", *flags, cwd=self.directory)
        self.daemon.wait_for("ready to serve client requests")

    def post(self, path, body, token=None, **headers):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        connection.request("POST", path, json.dumps(body), {"Authorization": token, **headers} if token else headers)
        response = connection.getresponse()
        answer = json.loads(response.read())
        connection.close()
        return response.status, answer

    def must(self, path, body, token=None):
        status, answer = self.post(path, body, token)
        assert status == 200, (path, status, answer)
        return answer

    def log(self):
        """Everything that it has written, after it has ended."""
        self.daemon.stop()
        return (self.daemon.log + self.daemon.process.stderr.read()).decode()

    def enable(self):
        self.must("/v3/auth/user/add", {"name": "root", "password": PASSWORD})
        self.must("/v3/auth/user/grant", {"user": "root", "role": "root"})
        self.must("/v3/auth/enable", {})

    def log_in(self, password=PASSWORD):
        return self.must("/v3/auth/authenticate", {"name": "root", "password": password})["token"]


class Users(unittest.TestCase):
    def member(self, *flags, directory=None):
        member = Member(*flags, directory=directory)
        if directory is None:
            self.addCleanup(shutil.rmtree, member.directory)
        self.addCleanup(member.daemon.end)
        return member

    def key(self, name, *generate):
        directory = tempfile.mkdtemp(prefix="kvd-auth-key-")
        self.addCleanup(shutil.rmtree, directory)
        subprocess.run(["openssl", generate[0], "-out", f"{directory}/{name}", *generate[1:]], check=True, capture_output=True)
        return f"{directory}/{name}"

    def test_refused_calls_are_logged_but_do_not_flood_the_log(self):
        member = self.member()
        member.enable()
        member.post("/v3/maintenance/snapshot", {})
        for _ in range(30):
            self.assertEqual(400, member.post("/v3/cluster/member/list", {})[0])
        log = member.log()
        for method in "Cluster/MemberList", "Maintenance/Snapshot":
            self.assertRegex(log, f"call refused method=/etcdserverpb.{method} address=127.0.0.1:.*user name is empty")
        self.assertLess(log.count("call refused"), 31)

    def test_a_recursive_wait_without_the_right_to_its_range_is_refused_in_words(self):
        member = self.member()
        member.must("/v3/auth/role/add", {"name": "app"})
        for permission in {"key": b64("/app")}, {"key": b64("/app/"), "range_end": b64("/app0")}:
            member.must("/v3/auth/role/grant", {"name": "app", "perm": permission})
        member.must("/v3/auth/user/add", {"name": "app", "password": PASSWORD})
        member.must("/v3/auth/user/grant", {"user": "app", "role": "app"})
        member.enable()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.port, timeout=60)) as connection:
            connection.request("GET", "/v2/keys/app?wait=true&recursive=true", headers={"Authorization": "Basic " + b64(f"app:{PASSWORD}")})
            response = connection.getresponse()
            self.assertEqual((401, 110), (response.status, json.load(response)["errorCode"]))

    def test_refused_watches_and_keep_alives_are_logged_too(self):
        member = self.member()
        member.must("/v3/lease/grant", {"ID": 7, "TTL": 600})
        member.enable()
        member.post("/v3/lease/keepalive", {"ID": 7})
        with JsonStream(member.port) as stream:
            for _ in range(40):
                stream.send({"create_request": {"key": b64("a")}})
                self.assertTrue(stream.result()["canceled"])
        log = member.log()
        for method in "Lease/LeaseKeepAlive", "Watch/Watch":
            self.assertRegex(log, f"call refused method=/etcdserverpb.{method} address=127.0.0.1:.*user name is empty")
        self.assertLess(log.count("call refused"), 31)

    # CVE-2021-28235
    def test_no_password_and_no_token_is_ever_logged(self):
        member = self.member()
        member.enable()
        token = member.log_in()
        status, answer = member.post("/v3/auth/authenticate", {"name": "root", "password": PASSWORD + " wrong"})
        self.assertEqual(400, status)
        self.assertEqual("etcdserver: authentication failed, invalid user ID or password", answer["message"])
        member.must("/v3/kv/put", {"key": b64("a"), "value": b64("b")}, token)
        member.post("/v3/kv/put", {"key": b64("a")}, token[:-1] + "9")
        basic = b64(f"root:{PASSWORD}")
        member.must("/v3/kv/put", {"key": b64("a"), "value": b64("b")}, "Basic " + basic)
        self.assertEqual(401, member.post("/v3/kv/put", {"key": b64("a")}, "Basic " + b64("root:" + PASSWORD + " wrong"))[0])
        log = member.log()
        self.assertIn("login refused: wrong user name or password", log)
        self.assertIn("user=root", log)
        for secret in (PASSWORD, "battery", token[:16], "$2b$", basic[:16]):
            self.assertNotIn(secret, log)

    def test_no_web_page_embeds_what_a_basic_password_has_opened(self):
        member = self.member()
        member.enable()
        request = urllib.request.Request(f"http://127.0.0.1:{member.port}/v2/keys/",
                                         headers={"Authorization": "Basic " + b64(f"root:{PASSWORD}")})
        with urllib.request.urlopen(request, timeout=60) as answer:
            self.assertEqual(answer.headers["X-Frame-Options"], "DENY")
            self.assertEqual(answer.headers["Cross-Origin-Resource-Policy"], "same-origin")

    def test_a_web_page_writes_with_a_basic_password_only_if_its_origin_is_named(self):
        member = self.member("--cors=*,http://named")
        member.enable()
        basic = "Basic " + b64(f"root:{PASSWORD}")
        with self.assertRaisesRegex(urllib.error.HTTPError, "403") as refusal:
            urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{member.port}/v2/keys/a", b"value=1",
                                                          {"Authorization": basic, "Origin": "http://other"}), timeout=60)
        refusal.exception.close()
        for credentials, origin in ((basic, "http://named"), (basic, f"http://127.0.0.1:{member.port}"),
                                    (member.log_in(), "http://other")):
            self.assertEqual(200, member.post("/v3/kv/put", {"key": b64("a")}, credentials, Origin=origin)[0], origin)

    def test_debug_vars_shows_no_flags_and_survives_those_that_are_not_utf8(self):
        member = self.member(os.fsdecode(b"--initial-cluster-token=caf\xe9"))
        with urllib.request.urlopen(f"http://127.0.0.1:{member.port}/debug/vars", timeout=60) as page:
            self.assertEqual([cli_test.KVD], json.load(page)["cmdline"])

    def test_a_wave_of_logins_is_compared_once(self):
        member = self.member("--bcrypt-cost=12")
        member.enable()
        member.log_in()
        proc = f"/proc/{member.daemon.process.pid}"
        before = cpu_seconds(proc)
        self.assertEqual(400, member.post("/v3/auth/authenticate", {"name": "root", "password": "wrong"})[0])
        compared = cpu_seconds(proc)
        tokens = {member.log_in() for _ in range(20)}
        self.assertEqual(20, len(tokens))
        self.assertLess(cpu_seconds(proc) - compared, 5 * (compared - before))

        member.must("/v3/auth/user/changepw", {"name": "root", "password": "another"}, tokens.pop())
        self.assertEqual(400, member.post("/v3/auth/authenticate", {"name": "root", "password": PASSWORD})[0])
        member.log_in("another")

    def test_a_simple_token_does_not_come_back_when_the_log_is_replayed(self):
        member = self.member()
        member.enable()
        token = member.log_in()
        member.must("/v3/kv/put", {"key": b64("a")}, token)
        member.daemon.process.kill()
        member.daemon.process.wait()
        again = self.member(directory=member.directory)
        self.assertEqual(again.post("/v3/kv/put", {"key": b64("a")}, token)[0], 401)
        again.must("/v3/kv/put", {"key": b64("a")}, again.log_in())

    def test_a_signed_token_outlives_its_member(self):
        key = self.key("ec.pem", "ecparam", "-name", "prime256v1", "-genkey", "-noout")
        flag = f"--auth-token=jwt,sign-method=ES256,priv-key={key},ttl=10m"
        member = self.member(flag)
        member.enable()
        token = member.log_in()
        self.assertEqual(3, len(token.split(".")))
        member.must("/v3/auth/user/list", {}, token)
        member.must("/v3/auth/user/list", {}, "Bearer " + token)
        member.daemon.end()
        again = self.member(flag, directory=member.directory)
        again.must("/v3/auth/user/list", {}, token)
        self.assertEqual(401, again.post("/v3/auth/user/list", {}, token[:-2] + "AA")[0])
        # A token that was signed before the password changed is invalid afterwards.
        again.must("/v3/auth/user/changepw", {"name": "root", "password": "new"}, token)
        status, answer = again.post("/v3/auth/user/list", {}, token)
        self.assertEqual((400, "etcdserver: revision of auth store is old"), (status, answer["message"]))
        again.must("/v3/auth/user/list", {}, again.log_in("new"))

    def test_a_new_password_ends_the_signed_tokens_of_a_copy_of_the_cluster(self):
        key = self.key("ec.pem", "ecparam", "-name", "prime256v1", "-genkey", "-noout")
        flag = f"--auth-token=jwt,sign-method=ES256,priv-key={key},ttl=10m"
        member = self.member(flag)
        member.enable()
        member.daemon.end()
        copy = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-auth-"))
        shutil.copytree(member.directory, copy, dirs_exist_ok=True)
        member, drill = self.member(flag, directory=member.directory), self.member(flag, directory=copy)
        for role in "abc":  # its revision runs ahead
            drill.must("/v3/auth/role/add", {"name": role}, drill.log_in())
        token = drill.log_in()
        stream = self.enterContext(JsonStream(member.port, token=token))
        stream.send({"create_request": {"key": b64("a")}})
        self.assertNotIn("canceled", stream.result())
        member.must("/v3/auth/user/changepw", {"name": "root", "password": "new"}, token)
        self.assertEqual(401, member.post("/v3/auth/user/list", {}, token)[0])
        member.must("/v3/kv/put", {"key": b64("a")}, member.log_in("new"))
        self.assertIn("canceled", stream.result())

    def test_no_password_counts_at_a_member_that_only_verifies_tokens(self):
        key = self.key("ec.pem", "ecparam", "-name", "prime256v1", "-genkey", "-noout")
        public = self.key("public.pem", "ec", "-in", key, "-pubout")
        for keys, passes in (f"priv-key={key}", True), (f"pub-key={public}", False):
            member = self.member(f"--auth-token=jwt,sign-method=ES256,{keys}")
            member.enable()
            status = member.post("/v3/kv/range", {"key": b64("a")}, "Basic " + b64(f"root:{PASSWORD}"))[0]
            self.assertEqual(status == 200, passes)

    def test_flags_that_make_no_sense_are_refused(self):
        key = self.key("rsa.pem", "genrsa", "2048")
        directory = tempfile.mkdtemp(prefix="kvd-auth-")
        self.addCleanup(shutil.rmtree, directory)
        for flag in ("--auth-token=basic", "--auth-token=jwt", "--auth-token=jwt,sign-method=none",
                     f"--auth-token=jwt,sign-method=ES256,priv-key={key}",
                     "--auth-token-ttl=-1", "--auth-min-password-length=73"):
            done = subprocess.run([cli_test.KVD, flag, f"--data-dir={directory}/data",
                                   f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
                                   f"--listen-client-urls=http://127.0.0.1:{free_port()}"],
                                  capture_output=True, text=True, timeout=30)
            self.assertEqual(1, done.returncode, flag)
            self.assertIn(flag[2:].split("=")[0], done.stderr, flag)

    def test_a_contender_that_loses_its_rights_leaves_no_key(self):
        member = self.member()
        member.enable()
        token = member.log_in()
        first, second = ({"name": b64("lock"), "lease": member.must("/v3/lease/grant", {"TTL": 600}, token)["ID"]} for _ in "12")
        held = member.must("/v3/lock/lock", first, token)["key"]
        keys = lambda: member.must("/v3/kv/range", {"key": b64("lock/"), "range_end": b64("lock0")}, token).get("kvs", [])
        waiter = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.port, timeout=60)))
        waiter.request("POST", "/v3/lock/lock", json.dumps(second), {"Authorization": token})
        until(lambda: len(keys()) == 2)
        member.must("/v3/auth/user/changepw", {"name": "root", "password": "another"}, token)
        token = member.log_in("another")
        member.must("/v3/lock/unlock", {"key": held}, token)
        self.assertNotEqual(waiter.getresponse().status, 200)
        until(lambda: not keys(), 30, "the removal of its key")

    def test_a_backup_is_judged_when_its_request_arrives(self):
        member = self.member()
        member.must("/v3/auth/user/add", {"name": "eve", "password": PASSWORD})
        member.must("/v3/auth/user/grant", {"user": "eve", "role": "root"})
        early = HeldBackup(self, member.port)
        member.enable()
        root = member.log_in()
        eve = member.must("/v3/auth/authenticate", {"name": "eve", "password": PASSWORD})["token"]
        deleted, current = HeldBackup(self, member.port, token=eve), HeldBackup(self, member.port, token=root)
        member.must("/v3/auth/user/delete", {"name": "eve"}, root)
        self.assertFalse(early.gets_data())
        self.assertFalse(deleted.gets_data())
        self.assertTrue(current.gets_data())

    def test_a_backup_ends_when_its_user_loses_the_root_role(self):
        member = self.member()
        for number in range(8):
            member.must("/v3/kv/put", {"key": b64(str(number)), "value": base64.b64encode(os.urandom(1 << 20)).decode()})
        member.must("/v3/auth/user/add", {"name": "eve", "password": PASSWORD})
        member.must("/v3/auth/user/grant", {"user": "eve", "role": "root"})
        member.enable()
        root = member.log_in()
        eve = member.must("/v3/auth/authenticate", {"name": "eve", "password": PASSWORD})["token"]
        revoked, kept = HeldBackup(self, member.port, token=eve), HeldBackup(self, member.port, token=root)
        self.assertTrue(revoked.gets_data() and kept.gets_data())
        member.must("/v3/auth/user/revoke", {"name": "eve", "role": "root"}, root)
        self.assertGreater(kept.rest_bytes(), 7 << 20)
        self.assertLess(revoked.rest_bytes(), 4 << 20)
        member.daemon.wait_for("permission denied")

    def test_a_flood_of_false_tokens_is_not_verified_and_locks_no_user_out(self):
        key = self.key("ec.pem", "ecparam", "-name", "secp384r1", "-genkey", "-noout")
        flag = f"--auth-token=jwt,sign-method=ES384,priv-key={key}"
        before = self.member(flag)
        before.enable()
        used, unused = before.log_in(), before.log_in()
        before.daemon.end()
        member = self.member(flag, directory=before.directory)
        member.must("/v3/auth/user/list", {}, used)

        def ask(source, token):
            connection = http.client.HTTPConnection("127.0.0.1", member.port, timeout=60, source_address=(source, 0))
            with contextlib.closing(connection):
                connection.request("POST", "/v3/auth/user/list", "{}", {"Authorization": token})
                return connection.getresponse().status

        head, _, signature = used.split(".")
        for first in range(0, 2000, 100):
            with contextlib.closing(http2.Connection(member.port, window=0)) as flood:
                flood.socket.settimeout(60)
                for number in range(100):
                    false = f"{head}.{first + number:08}.{signature}"
                    flood.request(2 * number + 1, http2.head("/etcdserverpb.Auth/UserList", **http2.GRPC, token=false),
                                  http2.message(b""))
                flood.wait_for_refusals(100)
            self.assertEqual(200, ask("127.0.0.1", used))
        self.assertEqual(200, ask("127.0.0.1", member.log_in()))
        self.assertEqual(200, ask("127.0.0.2", unused))
        self.assertIn("token refused without a check", member.log())

    def test_a_transaction_that_is_reset_while_it_is_parsed_is_audited_or_has_no_effect(self):
        member = self.member("--audit-log=audit", "--audit-rules=write:/secrets/")
        field = http2.field
        padding = field(2, field(1, field(1, b"x")))
        for _ in range(2):
            padding = field(2, field(4, padding * 40))
        padding = field(3, field(4, padding * 40))
        for number, pause in enumerate((0.001, 0.002, 0.004, 0.008, 0.016, 0.032)):
            connection = http2.Connection(member.port)
            self.addCleanup(connection.close)
            # A complete call first: after it the connection's window is known to be open.
            connection.request(1, http2.head("/etcdserverpb.Auth/AuthStatus", **http2.GRPC), http2.message(b""))
            connection.wait_for_refusals(1)
            put = field(2, field(2, field(1, b"/secrets/%d" % number)))
            connection.request(3, http2.head("/etcdserverpb.KV/Txn", **http2.GRPC), http2.message(put + padding))
            time.sleep(pause)
            connection.send(http2.frame(http2.RST_STREAM, 0, 3, struct.pack(">I", 8)))
        # It is long, so it is parsed after the others.
        member.must("/v3/kv/put", {"key": b64("/secrets/last"), "value": b64("x" * 500_000)})
        written = member.must("/v3/kv/range", {"key": b64("/secrets/"), "range_end": b64("/secrets0"), "keys_only": True})
        member.log()
        with open(f"{member.directory}/audit") as audit:
            lines = audit.read()
        for kv in written["kvs"]:
            self.assertIn(base64.b64decode(kv["key"]).decode(), lines)


class HeldBackup:
    """A Snapshot stream whose head the member has seen, and whose request is held back."""

    def __init__(self, test, port, **metadata):
        self.connection = http2.Connection(port)
        test.addCleanup(self.connection.close)
        self.connection.socket.settimeout(60)
        self.frames = self.connection.socket.makefile("rb")
        test.addCleanup(self.frames.close)
        self.connection.request(1, http2.head("/etcdserverpb.Maintenance/Snapshot", **http2.GRPC, **metadata), end=False)
        self.connection.request(3, http2.head("/etcdserverpb.Auth/AuthStatus", **http2.GRPC), http2.message(b""))
        assert self.next_is_data(3)

    def next_is_data(self, wanted):
        """False if the stream ends first."""
        while True:
            size, kind, flags, stream = struct.unpack(">3sBBI", self.frames.read(9))
            self.frames.read(int.from_bytes(size, "big"))
            if stream == wanted and (kind == http2.DATA or kind == http2.HEADERS and flags & http2.END_STREAM):
                return kind == http2.DATA

    def gets_data(self):
        self.connection.send(http2.frame(http2.DATA, http2.END_STREAM, 1, http2.message(b"")))
        return self.next_is_data(1)

    def rest_bytes(self):
        """Opens the windows, and reads until the stream ends."""
        for stream in 0, 1:
            self.connection.send(http2.frame(http2.WINDOW_UPDATE, 0, stream, struct.pack(">I", 1 << 30)))
        total = 0
        while True:
            size, kind, flags, stream = struct.unpack(">3sBBI", self.frames.read(9))
            total += len(self.frames.read(int.from_bytes(size, "big")))
            if stream == 1 and kind == http2.HEADERS and flags & http2.END_STREAM:
                return total


class Valve:
    """Passes connections on to a port. It stops after `limit` bytes in that direction, until it is opened."""

    def __init__(self, test, port, target, limit):
        self.target, self.left, self.opened = target, limit, threading.Event()
        self.listener = socket.create_server(("127.0.0.1", port))
        test.addCleanup(self.listener.close)
        test.addCleanup(self.listener.shutdown, socket.SHUT_RDWR)
        test.addCleanup(self.opened.set)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, outer):
        with contextlib.suppress(OSError), outer, socket.create_connection(("127.0.0.1", self.target)) as inner:
            threading.Thread(target=self.copy, args=(inner, outer, False), daemon=True).start()
            self.copy(outer, inner, True)

    def copy(self, source, sink, counted):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if counted:
                    self.left -= len(data)
                    if self.left < 0:
                        self.opened.wait()
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class MembersBehind(unittest.TestCase):
    """A member whose own state says that authentication is off, while the cluster has it on."""

    def setUp(self):
        directory = tempfile.mkdtemp(prefix="kvd-auth-")
        self.addCleanup(shutil.rmtree, directory)
        self.members = kvd_process.cluster(cli_test.KVD, directory, 3, flags=["--bcrypt-cost=4"])
        for member in self.members:
            self.addCleanup(member.end)
        *self.others, self.late = self.members

    def start(self, members):
        for member in members:
            member.start()
        for member in members:
            until(member.serves)

    def enable(self, member):
        member.call("/v3/auth/user/add", {"name": "root", "password": PASSWORD})
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.call("/v3/auth/enable", {})

    def read_as_a_stranger(self, member, let_it_catch_up, more_calls=()):
        """The calls arrive while the member's state is from before `auth enable`, and has the key /secret."""
        key = {"key": b64("/secret"), "serializable": True}
        calls = [("POST", "/v3/kv/range", key), ("POST", "/v3/kv/rangestream", key),
                 ("POST", "/v3/kv/txn", {"success": [{"request_range": key}]}),
                 ("POST", "/v3/watch", {"create_request": {"key": b64("/secret"), "start_revision": 1}}),
                 ("GET", "/v2/keys/secret", None), ("GET", "/v2/keys/secret?wait=true&waitIndex=2", None),
                 ("POST", "/v3/maintenance/hash", {}), ("POST", "/v3/maintenance/snapshot", {}), *more_calls]
        connections = [http.client.HTTPConnection("127.0.0.1", member.client, timeout=60) for _ in calls]
        for connection, (method, path, body) in zip(connections, calls):
            self.addCleanup(connection.close)
            connection.request(method, path, None if body is None else json.dumps(body))
        with contextlib.suppress(kvd_process.Refused):
            member.call("/v3/maintenance/status", {})
        self.assertEqual("true", member.health("?serializable=true")["health"])
        let_it_catch_up()
        for connection, (_, path, _) in zip(connections, calls):
            with self.subTest(path):
                self.assertRegex(connection.getresponse().readline(500),
                                 b"user name is empty|requires user authentication|request timed out")

    def stall_late_member(self):
        """It starts for the first time, and gets only the beginning of the log."""
        self.start(self.others)
        first = self.others[0]
        first.put("/secret", "old")
        first.call("/v3/lease/grant", {"ID": 7, "TTL": 600})
        for _ in range(8):
            first.put("filler", "x" * 500_000)
        self.enable(first)
        advertised, self.late.peer = self.late.peer, free_port()
        self.late.flags.append(f"--initial-advertise-peer-urls=http://127.0.0.1:{advertised}")
        valve = Valve(self, advertised, self.late.peer, 3_000_000)
        self.late.start()
        until(lambda: self.late.health("?serializable=true"))
        until(lambda: int(self.late.call("/v3/maintenance/status", {})["header"]["revision"]) > 1)
        return valve

    def test_a_new_member_lets_no_stranger_read_while_it_catches_up(self):
        valve = self.stall_late_member()
        self.read_as_a_stranger(self.late, valve.opened.set,
                                [("POST", "/v3/lease/keepalive", {"ID": 7}), ("POST", "/v3/lease/timetolive", {"ID": 7})])

    def test_a_role_that_was_just_granted_is_not_denied(self):
        def send(member, path, body, token=""):
            connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=60)))
            connection.request("POST", "/v3/auth/" + path, json.dumps(body), {"Authorization": token})
            return connection

        valve = self.stall_late_member()
        valve.opened.set()
        first = self.others[0]
        log_in = lambda name: first.call("/v3/auth/authenticate", {"name": name, "password": PASSWORD})["token"]
        root = log_in("root")
        self.assertEqual(send(first, "user/add", {"name": "u", "password": PASSWORD}, root).getresponse().status, 200)
        user = log_in("u")
        until(lambda: send(self.late, "role/list", {}, user).getresponse().status == 403)
        valve.opened.clear()
        self.assertEqual(send(first, "user/grant", {"user": "u", "role": "root"}, root).getresponse().status, 200)
        early = send(self.late, "role/list", {}, user)
        self.late.health("?serializable=true")  # so that it has read the call
        valve.opened.set()
        self.assertEqual(early.getresponse().status, 200)

    def test_a_keep_alive_waits_for_no_write_and_is_judged_by_the_newest_rights(self):
        def keep_alive(token):
            connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.late.client, timeout=60)))
            connection.request("POST", "/v3/lease/keepalive", json.dumps({"ID": 7}), {"Authorization": token})
            return connection

        def renewals():
            pages = [urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60).read() for member in self.others]
            return sum(float(page.split(b"\netcd_debugging_lease_renewed_total ")[1].split()[0]) for page in pages)

        self.late.flags.append("--election-timeout=30000")  # it keeps its leader while it hears nothing
        valve = self.stall_late_member()
        valve.opened.set()
        root = self.others[0].call("/v3/auth/authenticate", {"name": "root", "password": PASSWORD})["token"]
        until(lambda: b'"600"' in keep_alive(root).getresponse().read(), what="a keep-alive")
        before = renewals()
        valve.opened.clear()
        waiting = keep_alive(root)
        until(lambda: renewals() > before, seconds=50, what="a renewal")
        valve.opened.set()
        self.assertIn(b'"600"', waiting.getresponse().read())

        valve.opened.clear()
        change = urllib.request.Request(f"http://127.0.0.1:{self.others[0].client}/v3/auth/user/changepw",
                                        json.dumps({"name": "root", "password": PASSWORD + "2"}).encode(), {"Authorization": root})
        urllib.request.urlopen(change, timeout=60).close()
        before = renewals()
        waiting = keep_alive(root)
        until(lambda: renewals() > before, seconds=50, what="a renewal by old rights")
        valve.opened.set()
        self.assertNotIn(b'"600"', waiting.getresponse().read())

    def test_a_new_member_is_still_new_after_a_restart_on_the_way(self):
        valve = self.stall_late_member()
        self.late.end(signal.SIGTERM)
        self.late.start()
        until(lambda: self.late.health("?serializable=true"))
        self.read_as_a_stranger(self.late, valve.opened.set)

    def test_a_crash_does_not_turn_authentication_off(self):
        self.start(self.members)
        for member in self.members:
            until(lambda: not os.path.exists(f"{member.data_dir}/NEW"))
        # Without users, a member that has caught up once needs no majority to read.
        self.late.put("/secret", "old")
        self.late.put("/other", "")
        for member in self.members:
            member.end()
        self.late.start()
        until(lambda: self.late.health("?serializable=true"))
        until(lambda: self.late.get("/secret", serializable=True) == "old")
        self.start(self.others)
        until(self.late.serves)
        self.enable(self.late)
        for member in self.members:
            member.end()
        self.late.start()
        until(lambda: self.late.health("?serializable=true"))
        self.read_as_a_stranger(self.late, lambda: self.start(self.others))

    def ask_late_member_as_a_stranger(self, more_calls):
        first = self.others[0]
        victim = int(first.call("/v3/maintenance/status", {})["header"]["member_id"])
        self.enable(first)
        # The calls arrive before the late member hears of the others.
        for member in self.others:
            member.process.send_signal(signal.SIGSTOP)
        self.late.start()
        until(self.late.health)
        urls = {"peerURLs": ["http://127.0.0.1:1"]}
        calls = [("POST", "/v3/maintenance/snapshot", {}),
                 ("POST", "/v3/cluster/member/update", {"ID": victim, **urls}),
                 ("PUT", f"/v2/members/{victim:x}", urls),
                 ("POST", "/v3/maintenance/alarm", {"action": "GET"}), *more_calls]
        connections = [http.client.HTTPConnection("127.0.0.1", self.late.client, timeout=60) for _ in calls]
        for connection, (method, path, body) in zip(connections, calls):
            self.addCleanup(connection.close)
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        self.late.call("/v3/maintenance/status", {})
        for member in self.others:
            member.process.send_signal(signal.SIGCONT)
        for connection, (_, path, _) in zip(connections, calls):
            with self.subTest(path):
                self.assertRegex(connection.getresponse().read(300), b"user name is empty|request timed out")

    def test_a_member_that_was_down_admits_no_stranger_as_root(self):
        self.start(self.members)
        self.late.end(signal.SIGTERM)
        for member in self.others:
            until(member.serves)
        self.ask_late_member_as_a_stranger([])

    def test_a_member_without_state_admits_no_stranger_as_root(self):
        self.start(self.others)
        self.ask_late_member_as_a_stranger([("POST", "/v3/maintenance/hash", {}), ("POST", "/v3/maintenance/defragment", {})])


if __name__ == "__main__":
    unittest.main(verbosity=2)
