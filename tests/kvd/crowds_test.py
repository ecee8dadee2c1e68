#!/usr/bin/env python3
"""Many connections or watches that are cheap one by one. hostile_test.py runs several such attacks at once.

usage: crowds_test.py KVD
"""
import collections
import concurrent.futures
import contextlib
import gzip
import http.client
import itertools
import json
import re
import select
import signal
import socket
import struct
import threading
import time
import unittest
import urllib.error
import urllib.request

from http2 import (DATA, GOAWAY, GRPC, PREFACE, RST_STREAM, SETTINGS, WINDOW_UPDATE, Connection, field, frame, head, indexed, literal, many_calls,
                   message, varint)
from kvd_process import Refused, Unreachable, b64, free_port, until
from one_member import BUDGET_MIB, LARGE, OneMember


class Crowds(OneMember):
    """Each connection stays within its share of the memory, but there are many."""

    def connect(self):
        connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=0)))
        connection.socket.settimeout(120)
        return connection

    def pace(self):
        with contextlib.suppress(OSError):  # it comes from the crowd's host, and may be closed with it
            urllib.request.urlopen(f"http://127.0.0.1:{self.member.client}/version", timeout=60).close()

    def open_watch_streams(self, streams, name, value, copies):
        """Opens them on a new connection, each with these copies of one header."""
        connection = self.connect()
        with contextlib.suppress(ConnectionError):
            for number in range(streams):
                first = indexed(62) if number else literal(name, value, index=True)
                block = head("/etcdserverpb.Watch/Watch", **GRPC) + first + indexed(62) * (copies - 1)
                connection.request(2 * number + 1, block, end=False)
        self.pace()
        return connection

    def test_a_busy_member_begins_no_calls_of_clients_that_have_left(self):
        calls = many_calls("/etcdserverpb.Watch/Watch", None, 900)
        self.member.process.send_signal(signal.SIGSTOP)
        clients = [self.connect() for _ in range(500)]
        for client in clients:
            client.send(calls)
            client.socket.shutdown(socket.SHUT_WR)
        self.member.process.send_signal(signal.SIGCONT)
        for client in clients:
            client.discard_answers()
        self.assertLess(self.metric('\ngrpc_server_started_total{.*grpc_method="Watch"'), 15_000)  # it begins about 500

    def test_commas_in_binary_metadata_make_no_thousands_of_fields(self):
        self.open_watch_streams(500, "-bin", "," * 4000, copies=4).wait_for_refusals(500)
        self.expect_little_memory()

    def test_heads_of_http1_count_against_the_budget(self):
        request = (b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
                   b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
                   b"Sec-WebSocket-Protocol: Bearer, " + b"a" * 60_000 + b"\r\n\r\n")
        for _ in range(900):
            client = self.enterContext(socket.create_connection(("127.0.0.1", self.member.client), timeout=120))
            with contextlib.suppress(ConnectionError):
                client.sendall(request)
                client.recv(1000)
        self.expect_little_memory()

    def test_unread_answers_of_one_host_stay_near_the_budget(self):
        for _ in range(600):
            connection = self.connect()
            with contextlib.suppress(ConnectionError):
                for number in range(40):
                    connection.request(2 * number + 1, head("/metrics", "GET"))
            self.pace()
        self.expect_little_memory()

    def test_so_do_those_of_http1(self):
        self.member.put("/k", "\1" * 250_000)  # six times as long in JSON
        clients = [self.enterContext(socket.socket()) for _ in range(400)]
        for client in clients:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
            client.connect(("127.0.0.1", self.member.client))
        for client in clients:
            client.sendall(b"GET /v2/keys/k HTTP/1.1\r\nHost: x\r\n\r\n")
        for client in clients:
            client.settimeout(120)
            with contextlib.suppress(ConnectionError):
                client.recv(1)
        self.expect_little_memory()

    def test_an_answer_that_waits_for_its_turn_is_not_taken_for_an_unread_one(self):
        self.member.put("k", LARGE)
        clients = [self.enterContext(socket.socket()) for _ in range(400)]
        for number, client in enumerate(clients):
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)  # so the kernel takes little
            client.bind((f"127.{1 + number // 256}.{number % 256}.1", 0))
            client.connect(("127.0.0.1", self.member.client))
        for client in clients:
            client.sendall(b'POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}' * 3)
        until(lambda: self.metric('grpc_server_handled_total.*grpc_method="Range"') >= 200, what="answers")
        self.expect_little_memory()

    def keep_the_budget_full(self, key, done):
        connections = collections.deque()
        while not done.wait(0.004):
            with contextlib.suppress(OSError):
                connections.append(Connection(self.member.client, window=0, source="127.0.0.2"))
                for number in range(8):
                    connections[-1].request(2 * number + 1, head("/etcdserverpb.KV/Range", **GRPC), message(field(1, key)))
            if len(connections) > 600:
                connections.popleft().close()
        for connection in connections:
            connection.close()

    def test_a_host_that_keeps_the_budget_full_takes_nothing_from_its_neighbour(self):
        def is_served(path, body):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.member.client, 120)) as connection:
                with contextlib.suppress(ConnectionError):
                    connection.request("POST", path, json.dumps(body))
                    answer = connection.getresponse()
                    return answer.status == 200 and b"too many requests" not in answer.readline()
            return False

        self.member.put("hoarded", "x" * 50_000, timeout=60)
        for key in "ab":
            self.member.put(key, LARGE, timeout=60)
        done = threading.Event()
        hoarder = threading.Thread(target=self.keep_the_budget_full, args=(b"hoarded", done))
        hoarder.start()
        self.addCleanup(hoarder.join)
        self.addCleanup(done.set)
        until(lambda: "the host that holds the most" in self.member.log(), what="the budget is exceeded")
        for path, body in (("/v3/watch", {"create_request": {"key": b64("w")}}),
                           ("/v3/kv/put", {"key": b64("c"), "value": b64(LARGE)}),
                           ("/v3/kv/range", {"key": b64("a"), "range_end": b64("c")})):
            self.assertGreaterEqual(sum(is_served(path, body) for _ in range(10)), 8, path)
        self.expect_little_memory()

    def test_a_large_event_counts_once_however_many_watchers_wait_for_it(self):
        watch = head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"k")))
        connections = [self.connect() for _ in range(100)]
        for connection in connections:
            for stream in 1, 3, 5:
                connection.request(stream, *watch, end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 300, what="the watches")
        before = self.metric("\nkvd_client_memory_bytes")
        self.member.put("k", LARGE, timeout=60)
        until(lambda: self.metric("\netcd_debugging_mvcc_events_total") == 300, what="the events")
        until(lambda: 1 < (self.metric("\nkvd_client_memory_bytes") - before) / len(LARGE) < 10, what="it counts once")
        self.assertEqual(self.metric("\netcd_debugging_mvcc_watcher_total"), 300)
        for connection in connections:
            connection.close()
        until(lambda: self.metric("\nkvd_client_memory_bytes") < len(LARGE) / 2, what="it is released")

    def test_so_do_its_fragments(self):
        self.member.put("a", LARGE[:1_000_000], timeout=60)
        self.member.put("b", LARGE, timeout=60)
        with_previous_values_in_fragments = field(1, b"a") + field(2, b"c") + b"\x30\1\x40\1"
        for _ in range(300):
            self.connect().request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, with_previous_values_in_fragments)), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 300, what="the watches")
        self.member.call("/v3/kv/deleterange", {"key": b64("a"), "range_end": b64("c")}, timeout=60)
        until(lambda: self.metric("\netcd_debugging_mvcc_events_total") == 600, what="the events")
        self.assertNotIn("nearly used up", self.member.log())

    def test_slow_watchers_fall_behind_and_are_not_cancelled(self):
        watchers, revisions = 300, 600
        for number in range(revisions):
            self.member.put("k", f"<{number}>".ljust(2000), timeout=60)
        connections = [self.connect() for _ in range(watchers)]
        for number, connection in enumerate(connections):
            from_its_own_revision = field(1, b"k") + b"\x18" + varint(2 + number)
            before = self.metric("\netcd_debugging_mvcc_events_total") if number % 10 == 0 else None
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, from_its_own_revision)), end=False)
            if before is not None:
                until(lambda: self.metric("\netcd_debugging_mvcc_events_total") > before, what="its first events")
        for number, connection in enumerate(connections):
            connection.send(b"".join(frame(WINDOW_UPDATE, 0, stream, (2**30).to_bytes(4, "big")) for stream in (0, 1)))
            received = bytearray()
            for kind, payload in connection.frames():
                self.assertNotEqual(kind, RST_STREAM)
                received += payload if kind == DATA else b""
                if b"<%d>" % (revisions - 1) in received[-20_000:]:
                    break
            self.assertEqual(list(map(int, re.findall(rb"<(\d+)> ", received))), list(range(number, revisions)))
        self.assertNotIn("nearly used up", self.member.log())

    def test_slow_watchers_of_different_large_revisions_take_turns(self):
        connections = [self.connect() for _ in range(150)]
        for number in range(len(connections)):
            self.member.put(f"k{number}", LARGE[:500_000] + "<end>", timeout=60)
        for number, connection in enumerate(connections):
            from_the_start = field(1, b"k%d" % number) + b"\x18\2"
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, from_the_start)), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watch_stream_total") == len(connections) or
              "nearly used up" in self.member.log(), what="the watches")
        # Short events don't wait for them.
        later = self.connect()
        self.member.put("small", "<end>", timeout=60)
        later.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"small") + b"\x18\2")), end=False)

        def read(connection):
            connection.send(b"".join(frame(WINDOW_UPDATE, 0, stream, (2**30).to_bytes(4, "big")) for stream in (0, 1)))
            received = b""
            for kind, payload in connection.frames():
                self.assertNotEqual(kind, RST_STREAM)
                received = received[-10:] + (payload if kind == DATA else b"")
                if b"<end>" in received:
                    return

        read(later)
        with concurrent.futures.ThreadPoolExecutor(len(connections)) as readers:
            list(readers.map(read, connections))
        self.assertNotIn("nearly used up", self.member.log())

    def test_a_write_of_v2_has_no_deadline_that_would_leave_it_waiting(self):
        put = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v2/keys/k", b"value=" + b"v" * 17_000, method="PUT",
                                     headers={"Grpc-Timeout": "0n"})
        with urllib.request.urlopen(put, timeout=60) as answer:
            self.assertEqual(answer.status, 201)

    def test_its_place_in_each_queue_counts_too(self):
        connection = self.connect()
        for stream in range(1, 20, 2):
            connection.request(stream, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"k"))), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 10, what="the watches")
        for number in range(1, 101):
            self.member.put("k", "x" * 4100, timeout=60)
            until(lambda: self.metric("\netcd_debugging_mvcc_events_total") == 10 * number, what="the events")
        until(lambda: self.metric("\nkvd_client_memory_bytes") > 100 * (4100 + 10 * 400), what="they count")

    def test_refused_connections_keep_nothing_while_they_linger(self):
        before = self.peak_mib()
        clients = [self.enterContext(socket.create_connection(("127.0.0.1", self.member.client), 120)) for _ in range(900)]
        for client in clients:
            client.sendall(b"GET / HTTP/1.1\r\nX: " + b"a" * 65_600)
            self.assertIn(b"431", client.recv(100))
        self.assertLess(self.peak_mib() - before, 20)

    def enable_authentication(self):
        """Returns root's token."""
        member = self.member
        member.call("/v3/auth/user/add", {"name": "root", "password": "password"}, timeout=60)
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        member.call("/v3/auth/enable", {}, timeout=60)
        return member.call("/v3/auth/authenticate", {"name": "root", "password": "password"}, timeout=60)["token"]

    def test_strangers_give_way_to_a_large_revision_before_memory_is_short(self):
        for number in range(25):
            self.member.put(f"/big/{number}", LARGE, timeout=60)
        deleted = self.member.call("/v3/kv/deleterange", {"key": b64("/big/"), "range_end": b64("/big0")}, timeout=60)
        since_then = b"\x18" + varint(int(deleted["header"]["revision"])) + b"\x30\1"  # with previous values
        # The buffers of those writes could make memory short too early.
        self.member.end(signal.SIGTERM)
        until(self.member.start().serves)
        token = self.enable_authentication()
        while (held := self.metric("\nkvd_client_memory_bytes")) < (BUDGET_MIB << 20) / 2 * 0.55:
            for _ in range(40):
                self.open_watch_streams(1, "a", "b" * 4000, copies=14)
            # The metric is up to a quarter of a second old. This loop could make memory short in that time.
            until(lambda: self.metric("\nkvd_client_memory_bytes") > held + 30 * 56_000, what="they count")
        self.assertNotIn("a client that has not logged in", self.member.log())
        watch = message(field(1, field(1, b"/big/") + field(2, b"/big0") + since_then))
        self.connect().request(1, head("/etcdserverpb.Watch/Watch", token=token, **GRPC), watch, end=False)
        until(lambda: "a client that has not logged in" in self.member.log(), seconds=60, what="strangers are closed")

    def test_clients_that_give_way_are_told_why(self):
        self.enable_authentication()
        why = b"memory for clients is used up"
        uploader = self.enterContext(socket.create_connection(("127.0.0.1", self.member.client), 120))
        uploader.sendall(b"POST /v3/auth/authenticate HTTP/1.1\r\nHost: a\r\nX: %s\r\nContent-Length: 9\r\n\r\n" % (b"x" * 60_000))
        watcher = self.open_watch_streams(4, "a", "b" * 4000, copies=14)

        def is_answered():
            for _ in range(40):  # each of them holds less
                self.open_watch_streams(1, "a", "b" * 4000, copies=10)
            return select.select([uploader], [], [], 0)[0]

        until(is_answered, what="the uploader's turn")
        answer = http.client.HTTPResponse(uploader)
        answer.begin()
        self.assertEqual(answer.status, 503)
        self.assertIn(why.decode(), json.load(answer)["message"])
        goaway = next(payload for kind, payload in watcher.frames() if kind == GOAWAY)
        self.assertIn(why, goaway)
        self.assertEqual(struct.unpack_from(">II", goaway), (2**31 - 1, 0), "clients must resume watches, but repeat no write")

    def test_of_small_strangers_the_oldest_give_way_and_not_one_with_a_request(self):
        self.enable_authentication()
        address = ("127.0.0.1", self.member.client)
        idle = [self.enterContext(socket.create_connection(address, 120, (f"127.{1 + n // 250}.{n % 250}.1", 0))) for n in range(900)]
        for client in idle:
            client.sendall(PREFACE + frame(SETTINGS, 0, 0))
            client.recv(1)
        login = self.enterContext(socket.create_connection(address, 120, ("127.9.9.9", 0)))
        body = b'{"name":"root","password":"password"}'
        login.sendall(b"POST /v3/auth/authenticate HTTP/1.1\r\nHost: a\r\nX: %s\r\nContent-Length: %d\r\n\r\n" % (b"x" * 3000, len(body)))
        until(lambda: self.open_watch_streams(32, "a", "b" * 4000, copies=14) and "has not logged in" in self.member.log(),
              what="strangers are closed")
        login.sendall(body)
        self.assertIn(b" 200 ", login.recv(100))

    def test_strangers_give_way_to_a_user(self):
        member, token = self.member, self.enable_authentication()
        user = self.connect()
        for number in range(600):  # more than any stranger holds
            block = head("/etcdserverpb.Watch/Watch", token=token, **GRPC)
            user.request(2 * number + 1, block, message(field(1, field(1, b"k"))), end=False)
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 600, what="the user's watches")
        for _ in range(200):
            self.open_watch_streams(8, "a", "b" * 4000, copies=14)
        until(lambda: "a client that has not logged in" in member.log(), seconds=60, what="strangers are closed")
        self.assertEqual(self.metric("\netcd_debugging_mvcc_watcher_total"), 600)

    def test_freed_memory_is_returned_at_once_near_the_budget(self):
        self.member.end()
        self.member.start({"MALLOC_CONF": "dirty_decay_ms:-1"})  # jemalloc itself now returns nothing
        until(self.member.serves)

        def put(number):
            with contextlib.suppress(Refused, Unreachable):
                self.member.put(str(number), LARGE, timeout=60)

        with concurrent.futures.ThreadPoolExecutor(50) as clients:
            list(clients.map(put, range(300)))
        until(lambda: self.memory_mib("VmRSS") < BUDGET_MIB, 60, "less memory than the budget")

    def test_hosts_with_one_connection_each_do_not_close_dns_to_others(self):
        question = b"id\0\0\0\1\0\0\0\0\0\0\3web\3kvd\5local\0\0\1\0\1"
        for number in range(70):
            asker = self.enterContext(socket.create_connection(("127.0.0.1", self.dns), 60, (f"127.1.{number}.1", 0)))
            asker.sendall(len(question).to_bytes(2, "big") + question)
            self.assertIn(b"id", asker.recv(512))

    def test_texts_that_are_not_utf8_do_not_flood_the_log(self):
        self.send_unread("/grpc.health.v1.Health/Check", [field(1, b"\xff")] * 1000).wait_for_refusals(1000)
        self.assertLess(self.member.log().count("UTF-8"), 500)

    def test_a_form_has_few_fields_even_if_they_repeat(self):
        put = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v2/keys/k", b"a&" * 2000, method="PUT")
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(put, timeout=60)
        with refusal.exception as answer:
            self.assertIn(b"too many fields", answer.read())


class CrowdsOnManyThreads(OneMember):
    connect, pace, open_watch_streams = Crowds.connect, Crowds.pace, Crowds.open_watch_streams
    enable_authentication = Crowds.enable_authentication

    def flags(self, directory):
        return ["--io-threads=8"]

    test_unread_answers_of_one_host_stay_near_the_budget = Crowds.test_unread_answers_of_one_host_stay_near_the_budget
    test_strangers_give_way_to_a_user = Crowds.test_strangers_give_way_to_a_user


class SlowLogins(OneMember):
    enable_authentication = Crowds.enable_authentication

    def flags(self, directory):
        return ["--bcrypt-cost=16"]  # a login takes seconds, as it does behind the guesses of others

    def test_a_login_that_waits_outlasts_a_flood_of_newer_strangers(self):
        self.expect_it_to_outlast_them(self.login_of("root"))

    def test_so_does_one_by_http_basic(self):
        self.expect_it_to_outlast_them(f"GET /v2/keys HTTP/1.1\r\nHost: a\r\nAuthorization: Basic {b64('root:password')}\r\n\r\n".encode())

    def test_that_of_a_known_host_also_outlasts_smaller_logins(self):
        self.expect_it_to_outlast_them(self.login_of("root", padding=1000), source="127.0.0.1", other_logins=3000)

    def test_those_of_unknown_hosts_outlast_those_of_hosts_that_keep_coming(self):
        self.enable_authentication()
        flood, names = {}, itertools.count()

        def is_waiting(login):
            waiting = select.poll()
            waiting.register(login, select.POLLIN)
            return not waiting.poll(0)

        def come_again():
            for host in range(2000):
                if host in flood and is_waiting(flood[host]):
                    continue
                if host in flood:
                    flood.pop(host).close()
                with contextlib.suppress(ConnectionError):
                    request = self.login_of(f"made up {next(names)}", padding=4000)
                    flood[host] = self.send_from(f"127.{10 + host // 250}.{host % 250}.1", request)
            with contextlib.ExitStack() as strangers:
                self.flood_with_strangers(strangers.enter_context)

        began, rounds = time.monotonic(), 0
        while rounds < 12 or time.monotonic() < began + 21:  # a host counts once in five seconds
            come_again()
            rounds += 1
        # Until its request has been read, a connection is a stranger like any other. So these come in a calm moment.
        while flood:
            flood.popitem()[1].close()
        until(self.has_read_everything)
        logins = [self.send_from(f"127.9.{host}.9", self.login_of(f"mistyped {host}")) for host in range(100)]
        until(self.has_read_everything)
        for _ in range(3):
            come_again()
        self.assertGreaterEqual(sum(map(self.is_answered, logins)), 90)

    def test_those_that_wait_outlast_a_flood_that_never_repeats_a_host(self):
        self.enable_authentication()
        logins = [self.send_from(f"127.9.{host}.9", self.login_of(f"mistyped {host}")) for host in range(100)]
        until(self.has_read_everything)
        for host in range(6000):
            with contextlib.suppress(ConnectionError):
                self.send_from(f"127.{10 + host // 250}.{host % 250}.1", self.login_of(f"made up {host}", padding=4000))
        self.flood_with_strangers(self.enterContext)
        until(lambda: "has not logged in" in self.member.log(), what="strangers are closed")
        self.assertGreaterEqual(sum(map(self.is_answered, logins)), 90)

    @staticmethod
    def is_answered(login):
        with contextlib.suppress(ConnectionError):
            return login.recv(100) != b""
        return False

    def has_read_everything(self):
        """The kernel knows. An answer to a further request proves nothing, because networks take turns."""
        close_wait = "08"
        with open("/proc/net/tcp", encoding="ascii") as table:
            return not any(local == f"0100007F:{self.member.client:04X}" and (state == close_wait or not queues.endswith(":00000000"))
                           for _, local, _, state, queues, *_ in map(str.split, table))

    @staticmethod
    def login_of(name, padding=1):
        body = json.dumps({"name": name, "password": "password"})
        return f"POST /v3/auth/authenticate HTTP/1.1\r\nHost: {'a' * padding}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()

    def send_from(self, source, request):
        connection = self.enterContext(socket.create_connection(("127.0.0.1", self.member.client), 120, (source, 0)))
        connection.sendall(request)
        return connection

    def flood_with_strangers(self, keep):
        just_below_64_kib = head("/etcdserverpb.Watch/Watch", **GRPC) + literal("x", "a" * 1000, index=True) + indexed(62) * 19
        for number in range(1000):
            with contextlib.suppress(ConnectionError):
                stranger = keep(contextlib.closing(Connection(self.member.client, source=f"127.1.{number % 250}.1")))
                stranger.request(1, just_below_64_kib, end=False)

    def expect_it_to_outlast_them(self, request, source="127.9.9.9", other_logins=0):
        self.member.call("/v3/auth/user/add", {"name": "root", "password": "password"}, timeout=120)
        self.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        self.member.call("/v3/auth/enable", {}, timeout=60)
        hashing_seconds = self.cpu_seconds("kvd-passwords")
        login = self.send_from(source, request)
        until(lambda: self.cpu_seconds("kvd-passwords") > hashing_seconds + 0.1, what="the password is being compared")
        for number in range(other_logins):
            with contextlib.suppress(ConnectionError):
                self.send_from(f"127.{10 + number // 250}.{number % 250}.1", self.login_of(f"made up {number}"))
        self.flood_with_strangers(self.enterContext)
        until(lambda: "has not logged in" in self.member.log(), what="strangers are closed")
        self.assertIn(b" 200 ", login.recv(100))


class SlowWrites(OneMember):
    def flags(self, directory):
        return ["--max-txn-ops=512"]

    def test_a_burst_of_them_ends_with_its_client(self):
        for batch in range(200):
            self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"a/{batch}/{n}")}} for n in range(500)]}, 60)
        all_exist = field(1, b"\x08\1" + field(3, b"a/") + b"\x20\0" + field(64, b"a0"))  # version > 0
        self.assertLess(self.burst_and_leave(all_exist)[1], 2000)

    def test_so_does_one_of_short_transactions_that_compare_large_values(self):
        for number in range(16):
            self.member.put(f"{number:x}", LARGE, timeout=60)
        compares = b"".join(field(1, b"\x08\3\x10\3" + field(3, b"%x" % number) + field(7, b"")) for number in range(16))  # value != ""
        when_it_left, at_last = self.burst_and_leave(compares)
        self.assertLess(at_last - when_it_left, 750)
        self.assertLess(at_last, 4000)

    def burst_and_leave(self, compares):
        """Returns how many of the transactions were applied when their client had left, and in the end."""
        burst = self.send_unread("/etcdserverpb.KV/Txn", [compares + field(2, field(2, field(1, b"k")))] * 4000)

        def applied():
            with contextlib.suppress(Refused, Unreachable):
                found = self.member.call("/v3/kv/range", {"key": b64("k"), "serializable": True})
                return int(found["kvs"][0]["version"]) if "kvs" in found else 0

        until(applied, what="the first of them")
        burst.close()
        when_it_left = until(applied)
        until(self.member.has_applied_all, 600)
        self.member.put("after", "them", timeout=60)
        return when_it_left, applied()


class ManyWatches(OneMember):
    """A revision must not cost its changes times the watches."""

    def flags(self, directory):
        return ["--max-txn-ops=512"]  # for nested transactions of 64,000 parts

    def hub_seconds_for_a_large_revision(self, options):
        for first in range(0, 10_000, 500):
            connection = self.enterContext(contextlib.closing(Connection(self.member.client, window=200_000)))
            watches = [field(1, field(1, b"/a/") + field(2, b"/a/z%d" % n) + options) for n in range(first, first + 500)]
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), message(watches[0]), end=False)
            connection.send(frame(0, 0, 1, b"".join(map(message, watches[1:]))))
        until(lambda: self.metric("\netcd_debugging_mvcc_watcher_total") == 10_000, what="the watches")
        other = self.stream()
        other.send({"create_request": {"key": b64("/b")}})
        other.result()
        before = self.cpu_seconds("kvd-watch")
        keys = iter(range(40**3))

        def txn(depth):
            ops = (field(4, txn(depth - 1)) if depth else field(2, field(1, b"/a/%x" % next(keys))) for _ in range(40))
            return b"".join(field(2, op) for op in ops)

        self.send_unread("/etcdserverpb.KV/Txn", [gzip.compress(txn(2))], compressed=True)
        until(lambda: self.member.get("/a/0") is not None, what="the transaction")
        self.member.put("/b", "v", timeout=60)
        self.assertTrue(other.result()["events"])
        return self.cpu_seconds("kvd-watch") - before

    def test_that_filter_it_out(self):
        self.assertLess(self.hub_seconds_for_a_large_revision(field(5, b"\0")), 2)

    def test_that_have_no_room_for_it(self):
        self.assertLess(self.hub_seconds_for_a_large_revision(b""), 2)


class PriorityClients(OneMember):
    def flags(self, directory):
        return ["--priority-clients=2001:db8::/33,127.0.9.16/28,127.7.7.7"]

    def test_they_connect_while_the_queue_of_the_kernel_is_full(self):
        def connect(source, seconds):
            return socket.create_connection(("127.0.0.1", self.member.client), seconds, (source, 0))

        self.member.process.send_signal(signal.SIGSTOP)
        with self.assertRaises(TimeoutError):
            for neighbour in ["127.0.9.15", "127.0.9.32", "127.7.7.6"] * 2000:
                connect(neighbour, 1).close()
        probes = [self.enterContext(connect(source, 60)) for source in ("127.0.9.16", "127.0.9.31", "127.7.7.7")]
        self.member.process.send_signal(signal.SIGCONT)
        for probe in probes:
            probe.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
            self.assertIn(b" 200 ", probe.recv(100))


class PortForMetrics(OneMember):
    def flags(self, directory):
        self.port = free_port()
        return [f"--listen-metrics-urls=http://127.0.0.1:{self.port}"]

    def setUp(self):
        super().setUp()
        until(lambda: "ready to serve" in self.member.log(), what="this port, which opens after that for clients")

    def begin_request(self, source):
        client = self.enterContext(socket.create_connection(("127.0.0.1", self.port), 120, (source, 0)))
        with contextlib.suppress(ConnectionError):
            client.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\n")
        return client

    def expect_answer(self, client):
        client.sendall(b"\r\n")
        self.assertIn(b" 200 ", client.recv(100))

    def test_a_probe_passes_unfinished_requests_of_many_networks(self):
        for network in range(70):
            self.begin_request(f"127.1.{network}.1")
        self.expect_answer(self.begin_request("127.0.0.1"))

    def test_a_host_may_send_several_probes_at_once(self):
        for network in range(70):
            self.begin_request(f"127.1.{network}.1")
        probes = [self.begin_request("127.0.0.1") for _ in range(3)]
        self.expect_answer(self.begin_request("127.2.0.1"))
        for probe in probes:
            self.expect_answer(probe)

    def test_probes_pass_a_burst_of_many_networks(self):
        for network in range(64):
            self.begin_request(f"127.1.{network}.1")
        until(lambda: self.metric("\nkvd_client_connections") >= 65, what="64 connections, and the one that asks")
        self.member.process.send_signal(signal.SIGSTOP)
        until(lambda: all(") T " in stat.read_text() for stat in self.proc.glob("task/*/stat")), what="the pause")
        probes = [self.begin_request(f"127.2.{network}.1") for network in range(50)]
        self.member.process.send_signal(signal.SIGCONT)
        for probe in probes:
            self.expect_answer(probe)

    def test_one_network_can_not_push_a_slow_probe_out(self):
        probe = self.begin_request("127.0.0.1")
        first = self.begin_request("127.1.0.1")
        for host in range(2, 71):
            self.begin_request(f"127.1.0.{host}")
        with contextlib.suppress(ConnectionError):
            self.assertEqual(first.recv(100), b"")
        self.expect_answer(probe)

    def test_a_burst_does_not_pass_the_limit(self):
        first, *_ = (self.begin_request(f"127.1.0.{host}") for host in range(1, 64))
        until(lambda: self.metric("\nkvd_client_connections") >= 64, what="63 connections, and the one that asks")
        self.member.process.send_signal(signal.SIGSTOP)
        until(lambda: all(") T " in stat.read_text() for stat in self.proc.glob("task/*/stat")), what="the pause")
        for host in range(64, 68):
            self.begin_request(f"127.1.0.{host}")
        self.member.process.send_signal(signal.SIGCONT)
        with contextlib.suppress(ConnectionError):
            self.assertEqual(first.recv(100), b"")


if __name__ == "__main__":
    unittest.main()
