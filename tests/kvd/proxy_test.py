#!/usr/bin/env python3
"""kvd grpc-proxy: etcd's clients work through it, equal watches are one, and reads that may be old come from its cache.
And traces: a collector gets the spans of calls."""
import collections
import contextlib
import gzip
import http.client
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import types
import unittest
import urllib.request
from concurrent import futures

import grpc

from http2 import DATA, GRPC, HEADERS, WINDOW_UPDATE, Connection, field, frame, head, message
from json_stream import JsonStream
from kvd_process import Member, b64, cluster, free_port, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))


def peak_mib(process):
    with open(f"/proc/{process.pid}/status", encoding="utf-8") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) >> 10


class Proxy(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-proxy-")
        self.addCleanup(shutil.rmtree, self.directory)

    def member(self, *flags):
        member = Member(KVD, "m", os.path.join(self.directory, "m"), os.path.join(self.directory, "m.log"), flags).start()
        self.addCleanup(member.end)
        until(member.serves, what="the member serves")
        return member

    def etcd(self):
        etcd = Member(None, "etcd", None, None)
        url = f"http://127.0.0.1:{etcd.client}"
        words = ["etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{etcd.peer}"]
        self.addCleanup(self.enterContext(subprocess.Popen(words, cwd=self.directory, stderr=subprocess.DEVNULL)).kill)
        return etcd

    def proxy(self, member, *flags, check_health=True):
        port = free_port()
        self.port, self.at = port, f"127.0.0.1:{port}"
        with open(os.path.join(self.directory, "proxy.log"), "wb") as log:
            process = subprocess.Popen(
                [KVD, "grpc-proxy", "start", f"--endpoints=127.0.0.1:{member.client}", f"--listen-addr={self.at}",
                 f"--advertise-client-url={self.at}", *flags], stdout=log, stderr=log, cwd=self.directory)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        until(lambda: "true" in self.page("/health") if check_health else self.page("/metrics"), what="the proxy serves")
        return process

    def page(self, path):
        try:
            with urllib.request.urlopen(f"http://{self.at}{path}", timeout=5) as answer:
                return answer.read().decode()
        except OSError:
            return ""

    def metric(self, name):
        found = re.search(rf"^{name}(?:{{.*}})? ([0-9.e+]+)$", self.page("/metrics"), re.MULTILINE)
        return float(found.group(1)) if found else 0

    def ctl(self, *arguments, text=None, check=True):
        done = subprocess.run([KVCTL, "--endpoints", self.at, *arguments], capture_output=True, text=True, timeout=30, input=text)
        if check:
            self.assertEqual(done.returncode, 0, f"{arguments}: {done.stderr}")
        return done.stdout if check else done.stderr

    def stream(self):
        return self.enterContext(JsonStream(int(self.at.split(":")[1])))

    def web(self):
        """A function that makes JSON calls on a connection of its own, and returns their status and body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        self.addCleanup(connection.close)

        def call(path, body, headers=None):
            connection.request("POST", path, json.dumps(body), headers or {})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        return call

    def count(self, member, name, method):
        with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
            return sum(map(float, re.findall(rf'^{name}{{.*"{method}".*}} (.+)$', answer.read().decode(), re.MULTILINE)))

    def test_calls_that_are_dropped_close_no_connection_of_others(self):
        member = self.member()
        self.proxy(member)
        lease = int(member.call("/v3/lease/grant", {"TTL": 600})["ID"])
        member.call("/v3/lock/lock", {"name": b64("l"), "lease": lease})
        member.call("/v3/lease/grant", {"TTL": 600, "ID": 1})
        for path, body, rounds in (("/etcdserverpb.Lease/LeaseKeepAlive", None, (700, 700)),
                                   ("/v3lockpb.Lock/Lock", message(field(1, b"l") + b"\x10\x01"), (1200,))):
            method, total = path.split("/")[-1], 0
            for calls in rounds:
                connections = [Connection(self.port) for _ in range(calls // 100)]
                for connection in connections:
                    for i in range(100):
                        connection.request(2 * i + 1, head(path, **GRPC), body, end=body is not None)
                total += calls
                for name in "grpc_server_started_total", "grpc_server_handled_total":
                    until(lambda: self.count(member, name, method) >= total, what=f"{name} of {method}")
                    for connection in connections:
                        connection.close()
        self.assertNotIn("too_many_resets", member.log())

    def test_headers_that_a_member_would_punish_are_not_passed_on(self):
        self.proxy(self.member())
        call = self.web()
        for name in "Upgrade", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "Content-Length", "grpclb_client_stats":
            self.assertEqual(call("/v3/kv/put", {"key": b64("a")}, {f"Grpc-Metadata-{name}": "1"})[0], 200, name)
        self.assertIn("metadata larger", call("/v3/kv/put", {"key": b64("a")}, {"Grpc-Metadata-Tracestate": "a" * 20_000})[1])

    def test_progress_is_asked_once_for_all_watches(self):
        member = self.member()
        self.proxy(member)
        stream, watches = self.stream(), 200
        for i in range(watches):
            stream.send({"create_request": {"key": b64(f"k{i}")}})
            stream.result()
        revision = member.put("other", "")["header"]["revision"]
        asked = 0

        def progress():
            nonlocal asked
            asked += 1
            stream.send({"progress_request": {}})
            return stream.result()["header"]["revision"] == revision

        until(progress, what="the progress")
        # The request for this watch follows all others on the member's stream.
        stream.send({"create_request": {"key": b64("other"), "start_revision": revision}})
        until(lambda: "events" in stream.result(), what="the event")
        self.assertLessEqual(self.count(member, "grpc_server_msg_received_total", "Watch"), watches + asked + 1)

    def test_progress_is_never_behind_an_event_that_was_sent(self):
        member = self.member()
        self.proxy(member)
        stream = self.stream()
        for key in "busy", "quiet":
            stream.send({"create_request": {"key": b64(key)}})
            stream.result()
        for _ in range(3):
            revision = member.put("busy", "")["header"]["revision"]
            self.assertIn("events", stream.result())
            stream.send({"progress_request": {}})
            self.assertEqual(stream.result()["header"]["revision"], revision)

    @unittest.skipUnless(shutil.which("etcd"), "it needs etcd")
    def test_early_progress_of_an_old_etcd_makes_no_watch_miss_events(self):
        etcd = self.etcd()
        self.proxy(etcd)
        watch = self.enterContext(grpc.insecure_channel(self.at)).stream_stream("/etcdserverpb.Watch/Watch")
        ended = threading.Event()
        self.addCleanup(ended.set)
        progress = (field(3, b"") for _ in iter(lambda: ended.wait(0.05), True))
        asker = watch(itertools.chain([field(1, field(1, b"k"))], progress))
        self.addCleanup(asker.cancel)
        next(asker)
        etcd.put("k", "first", timeout=60)
        for number in range(30):
            resumed = watch(iter([field(1, field(1, b"k") + b"\x18\2")]), timeout=120)
            next(resumed)
            time.sleep(0.11 + number / 300)  # etcd's catching up and the proxy's questions each come every 100 ms
            etcd.put("k", f"next{number}", timeout=60)
            self.assertIn(b"first", next(resumed))
            resumed.cancel()

    def test_watches_of_the_future_share_a_group_and_stop_no_progress(self):
        member = self.member()
        self.proxy(member)
        future, present = self.stream(), self.stream()
        for stream, start in [(future, start) for start in range(50, 3, -1)] + [(present, 0)]:
            stream.send({"create_request": {"key": b64("k"), "start_revision": start}})
            stream.result()
        until(lambda: self.metric("etcd_grpc_proxy_watchers_coalescing_total") == 47, seconds=60, what="one group")
        revision = member.put("other", "")["header"]["revision"]

        def progress():
            present.send({"progress_request": {}})
            return present.result()["header"]["revision"] == revision

        until(progress, what="the progress")
        future.send({"progress_request": {}})  # gets no answer
        for value in "too early", "in time":
            member.put("k", value)
        first = future.result()
        self.assertEqual((first["watch_id"], first["events"][0]["kv"]["value"]), ("46", b64("in time")))

    def test_a_large_revision_needs_room_in_the_budget(self):
        member = self.member()
        for i in range(12):
            member.put(f"big/{i}", "v" * 1_000_000)
        keys = {"key": b64("big/"), "range_end": b64("big0")}
        revision = member.call("/v3/kv/deleterange", keys)["header"]["revision"]
        watch = {"create_request": {**keys, "start_revision": revision, "prev_kv": True}}
        # Too little for the revision, too little for its copies as JSON, and enough.
        for mebibytes, expected in (16, "exceeds --memory-budget"), (64, "exceeds --memory-budget"), (1024, '"events"'):
            self.proxy(member, f"--memory-budget={mebibytes << 20}")
            stream = self.stream()
            stream.send(watch)
            self.assertTrue(stream.result()["created"])
            self.assertIn(expected, next(line for line in stream.lines if line.startswith(b"{"))[:500].decode())

    def test_streams_that_are_not_read_are_received_no_further(self):
        member = self.member()
        for _ in range(100):
            member.put("k", os.urandom(100_000).hex())
        proxy = self.proxy(member, f"--memory-budget={2 << 30}")  # so that it closes no connection
        connection = self.enterContext(contextlib.closing(Connection(self.port, window=0)))
        history = message(field(1, field(1, b"k") + b"\x18\2"))
        for number in range(40):  # a stream with a token is not shared
            connection.request(2 * number + 1, head("/etcdserverpb.Watch/Watch", token="t", **GRPC), history, end=False)

        def settles():
            before = peak_mib(proxy)
            time.sleep(2)
            return peak_mib(proxy) == before and self.metric("kvd_client_memory_bytes") > 100e6
        until(settles, what="the proxy has filled the queue of each stream")
        self.assertLess(peak_mib(proxy), 250)

    def test_a_shared_watch_that_needs_a_leader_ends_without_one(self):
        members = [member.start() for member in cluster(KVD, self.directory, 2)]
        for member in members:
            self.addCleanup(member.end)
        until(members[0].serves)
        self.proxy(members[0])
        watch = self.enterContext(grpc.insecure_channel(self.at)).stream_stream("/etcdserverpb.Watch/Watch")
        strict, patient = (watch(iter([field(1, field(1, b"k"))]), 180, metadata) for metadata in ([("hasleader", "true")], []))
        next(strict), next(patient)
        members[1].end()
        with self.assertRaisesRegex(grpc.RpcError, "etcdserver: no leader"):
            next(strict)
        members[1].start()
        until(members[0].serves)
        members[0].put("k", "again", timeout=60)
        self.assertIn(b"again", next(patient))

    def test_a_damaged_ca_file_is_refused_at_the_start(self):
        with open(os.path.join(self.directory, "ca.pem"), "w", encoding="ascii") as damaged:
            damaged.write("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
        words = ["grpc-proxy", "start", "--cacert=ca.pem", f"--listen-addr=127.0.0.1:{free_port()}"]
        ended = subprocess.run([KVD, *words], cwd=self.directory, capture_output=True, text=True, timeout=60)
        self.assertNotEqual(ended.returncode, 0)
        self.assertIn("--cacert", ended.stderr)

    def test_the_budget_is_for_the_whole_process(self):
        member = self.member()
        proxy = self.proxy(member, "--memory-budget=128MiB")

        def watches():
            with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
                return int(re.search(r"\netcd_debugging_mvcc_watcher_total (\d+)", answer.read().decode())[1])

        for client in range(8):  # none of them reads, and no two watches are equal
            connection = self.enterContext(contextlib.closing(Connection(self.port)))
            body = b"".join(message(field(1, field(1, b"a") + field(2, b"z%d-%d" % (client, i)))) for i in range(500))
            connection.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), body, end=False)
        until(lambda: watches() == 4000, seconds=120, what="all watches")
        until(lambda: member.put("k", "v" * 60_000, timeout=60) and watches() == 0, seconds=120, what="the end of all watches")
        self.assertLess(peak_mib(proxy), 192)

    def test_streams_pass_a_connection_that_others_have_filled(self):
        member = self.member()
        member.call("/v3/lease/grant", {"ID": 7, "TTL": 5000})
        self.proxy(member)

        def keeps_alive():
            with JsonStream(self.port, "/v3/lease/keepalive") as stream, contextlib.suppress(KeyError):
                stream.send({"ID": 7})
                return stream.result()

        # Ever shorter names fill the connection to the last byte.
        for size in [1_000_000] * 20 + [500_000] * 3 + [100_000] * 4 + [20_000] * 6 + [4000] * 6 + [500] * 10:
            observer = self.enterContext(contextlib.closing(Connection(self.port)))
            observer.request(1, head("/v3electionpb.Election/Observe", **GRPC), message(field(1, b"n" * size)))
            until(keeps_alive, what="a new stream")

    def test_a_long_answer_needs_room_in_the_budget(self):
        member = self.member()
        member.put("/k", "x" * 1_000_000)
        self.proxy(member, f"--memory-budget={64 << 20}", "--namespace=/")
        channel = self.enterContext(grpc.insecure_channel(self.at, [("grpc.max_receive_message_length", -1)]))
        txn, read = channel.unary_unary("/etcdserverpb.KV/Txn"), field(2, field(1, field(1, b"k")))
        for _ in range(5):  # the room is given back
            self.assertEqual(txn(read * 5, timeout=120).count(field(1, b"k")), 5)
        self.assertEqual(txn.future(read * 40, timeout=120).code(), grpc.StatusCode.RESOURCE_EXHAUSTED)

    def test_many_long_reads_at_once_keep_the_budget(self):
        member = self.member("--memory-budget=4GiB")
        member.put("k", "x" * 1_000_000)
        proxy = self.proxy(member, "--memory-budget=128MiB")
        channels = [self.enterContext(grpc.insecure_channel(self.at, [("grpc.use_local_subchannel_pool", 1)])) for _ in range(10)]
        reads = [channel.unary_unary("/etcdserverpb.KV/Range", response_deserializer=len) for channel in channels]
        calls = [read.future(field(1, b"k"), timeout=300) for read in reads for _ in range(150)]
        for call in calls:
            call.code()
        self.assertLess(peak_mib(proxy), 160)
        self.assertGreater(reads[0](field(1, b"k"), timeout=60), 1_000_000)

    def test_a_large_event_for_many_streams_is_received_bit_by_bit(self):
        self.receives_a_large_event_bit_by_bit(self.member("--memory-budget=4GiB"), metadata=[("token", "t")])

    @unittest.skipUnless(shutil.which("etcd"), "it needs etcd")
    def test_so_is_one_of_etcd(self):
        self.receives_a_large_event_bit_by_bit(self.etcd(), compression=grpc.Compression.Gzip)  # it refuses made-up tokens

    def receives_a_large_event_bit_by_bit(self, member, **unshared):
        """`unshared`: the options of a stream that keep its watch from being joined."""
        proxy = self.proxy(member, "--memory-budget=128MiB")
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [self.enterContext(grpc.insecure_channel(self.at, options)) for _ in range(10)]
        watches = [channel.stream_stream("/etcdserverpb.Watch/Watch", response_deserializer=len) for channel in channels]

        def begin(watch):
            create = field(1, field(1, b"k") + b"\x18\2")
            stream = watch(iter([create]), timeout=600, wait_for_ready=True, **unshared)
            next(stream)
            return stream

        def event_bytes(watch, stream):
            # On a loaded machine this client reads too slowly, and is cut off. It then resumes, as real ones do.
            deadline = time.monotonic() + 300
            while time.monotonic() < deadline:
                with contextlib.suppress(grpc.RpcError):
                    return next(stream or begin(watch))
                stream = None
                time.sleep(0.1)
            return 0

        watches *= 30
        streams = [begin(watch) for watch in watches]
        with futures.ThreadPoolExecutor(len(streams)) as readers:
            events = readers.map(event_bytes, watches, streams)
            member.put("k", "x" * 1_400_000, timeout=60)
            self.assertGreater(min(events), 1_400_000)
        self.assertLess(peak_mib(proxy), 160)

    def test_a_huge_answer_is_not_received_whole(self):
        member = self.member("--memory-budget=4GiB")
        for number in range(4):
            member.put(f"k{number}", "x" * 1_000_000)
        proxy = self.proxy(member, "--memory-budget=128MiB")
        txn = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Txn")
        read = field(2, field(1, field(1, b"k") + field(2, b"l")))
        self.assertEqual(txn.future(read * 100, timeout=300).code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        self.assertLess(peak_mib(proxy), 200)
        self.assertGreater(len(txn(read, timeout=300)), 4_000_000)

    def test_nor_is_that_of_a_write_or_of_single_keys(self):
        member = self.member("--memory-budget=8GiB")
        member.put("k", "x" * 1_400_000)
        proxy = self.proxy(member, "--memory-budget=96MiB")
        txn = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Txn")
        get, put = field(2, field(1, field(1, b"k"))), field(2, field(2, field(1, b"written")))
        for request in get * 127, put + get * 20:
            for answer in [txn.future(request, timeout=300) for _ in range(2)]:
                self.assertEqual(answer.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        self.assertLess(peak_mib(proxy), 96)
        self.assertEqual(member.call("/v3/kv/range", {"key": b64("written")})["kvs"][0]["version"], "2")
        self.assertGreater(len(txn(put + get * 2, timeout=300)), 2_800_000)

    @unittest.skipUnless(shutil.which("etcd"), "it needs etcd")
    def test_nor_is_that_of_etcd(self):
        etcd = self.etcd()
        proxy = self.proxy(etcd, "--memory-budget=96MiB")
        etcd.put("k", "x" * 1_400_000, timeout=60)
        txn = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Txn")
        get = field(2, field(1, field(1, b"k")))
        self.assertEqual(txn.future(get * 100, timeout=300).code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        self.assertLess(peak_mib(proxy), 96)
        self.assertGreater(len(txn(get * 2, timeout=300)), 2_800_000)

    def test_a_read_is_sent_again_when_its_connection_breaks_and_a_write_is_not(self):
        member, calls = self.member(), collections.Counter()
        relay = self.enterContext(socket.create_server(("127.0.0.1", free_port())))

        def pass_on(source, sink):
            with contextlib.suppress(OSError), source, sink:
                while data := source.recv(65536):
                    keys = re.findall(rb"break-\w+", data) if source.getsockname() == relay.getsockname() else []
                    calls.update(keys)
                    if keys and calls[keys[0]] == 1:
                        break
                    sink.sendall(data)
                sink.shutdown(socket.SHUT_RDWR)
                source.shutdown(socket.SHUT_RDWR)

        def accept():
            with contextlib.suppress(OSError):
                while ends := (relay.accept()[0], socket.create_connection(("127.0.0.1", member.client))):
                    for pair in ends, ends[::-1]:
                        threading.Thread(target=pass_on, args=pair, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        self.proxy(types.SimpleNamespace(client=relay.getsockname()[1]))
        call = self.web()
        self.assertEqual(call("/v3/kv/range", {"key": b64("break-read")})[0], 200)
        self.assertIn("may or may not have been carried out", call("/v3/kv/put", {"key": b64("break-write")})[1])
        self.assertEqual(call("/v3/kv/put", {"key": b64("next")})[0], 200)
        self.assertEqual(calls, {b"break-read": 2, b"break-write": 1})

    def test_reads_and_new_streams_leave_a_member_that_hangs(self):
        members = [member.start() for member in cluster(KVD, self.directory, 3)]
        for member in members:
            self.addCleanup(member.end)
        until(members[0].serves)
        self.proxy(members[0], *(f"--endpoints=127.0.0.1:{member.client}" for member in members[1:]))
        by_id = {member.call("/v3/maintenance/status", {})["header"]["member_id"]: member for member in members}
        call, keep_alive = self.web(), self.enterContext(grpc.insecure_channel(self.at)).stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")

        def member_that_reads():
            return by_id[json.loads(call("/v3/kv/range", {"key": b64(os.urandom(8).hex()), "serializable": True})[1])["header"]["member_id"]]

        def keeps_alive():
            with contextlib.suppress(grpc.RpcError):
                return next(keep_alive(iter([b"\x08\1"]), timeout=5))
            return None

        until(keeps_alive, what="a stream")
        first = member_that_reads()
        first.process.send_signal(signal.SIGSTOP)
        self.addCleanup(first.process.send_signal, signal.SIGCONT)
        os.waitid(os.P_PID, first.process.pid, os.WSTOPPED)
        self.assertIsNot(member_that_reads(), first)
        until(keeps_alive, what="a stream at another member")

    def test_a_member_may_serve_few_calls_on_a_connection(self):
        self.proxy(self.member("--max-concurrent-streams=2"))
        client = self.enterContext(contextlib.closing(Connection(self.port)))
        client.socket.settimeout(120)
        for number in range(20):
            client.request(2 * number + 1, head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC), message(b"\x08\1"), end=False)
        list(itertools.islice((kind for kind, _ in client.frames() if kind == HEADERS), 20))
        put = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Put")
        for call in [put.future(field(1, b"k"), timeout=120) for _ in range(1000)]:
            call.result()

    def test_locks_that_take_all_of_those_hold_up_no_other_lock(self):
        member = self.member("--max-concurrent-streams=4")
        self.proxy(member)
        lock = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/v3lockpb.Lock/Lock")
        for lease in range(1, 12):
            member.call("/v3/lease/grant", {"ID": lease, "TTL": 600}, timeout=60)
        contenders = [lock.future(field(1, b"taken") + bytes([0x10, lease])) for lease in range(1, 11)]
        keys = {"key": b64("taken/"), "range_end": b64("taken0"), "count_only": True}
        until(lambda: member.call("/v3/kv/range", keys, timeout=60).get("count") == "10", what="all contenders are in the queue")
        lock(field(1, b"free") + b"\x10\x0b", timeout=120)
        self.assertEqual(sum(one.cancel() for one in contenders), 9)

    def test_short_deadlines_do_not_keep_the_proxy_at_a_member_that_never_answers(self):
        member, silent = self.member(), self.enterContext(socket.create_server(("127.0.0.1", free_port())))
        for _ in range(4):  # each begins with one of the two, at random
            self.proxy(member, f"--endpoints=localhost:{silent.getsockname()[1]}", check_health=False)
            read = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Range")
            until(lambda: read.future(field(1, b"k"), timeout=0.15).code() == grpc.StatusCode.OK, seconds=60, what="an answer")

    def test_short_events_count_as_they_are_when_parsed(self):
        member = self.member()
        txn = self.enterContext(grpc.insecure_channel(f"127.0.0.1:{member.client}")).unary_unary("/etcdserverpb.KV/Txn")
        for first in range(0, 256_000, 128):
            txn(b"".join(field(2, field(2, field(1, b"t%d" % number))) for number in range(first, first + 128)), timeout=60)
        keys = {"key": b64("t"), "range_end": b64("u")}
        revision = member.call("/v3/kv/deleterange", keys, timeout=120)["header"]["revision"]
        proxy = self.proxy(member, "--memory-budget=64MiB")
        watch = json.dumps({"create_request": {**keys, "start_revision": revision}})
        connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)))
        connection.request("POST", "/v3/watch", watch, {"Authorization": "t"})  # a stream with a token is not shared
        lines = connection.getresponse()
        lines.readline()
        self.assertIn(b"exceeds --memory-budget", lines.readline()[:500])
        self.assertLess(peak_mib(proxy), 64)

    def test_a_login_behind_a_load_balancer_lets_no_other_address_guess(self):
        member = self.member("--trusted-proxies=127.0.0.1")
        member.call("/v3/auth/user/add", {"name": "root", "password": "right"}, timeout=60)
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.call("/v3/auth/enable", {})
        self.proxy(member, "--trusted-proxies=127.0.0.1")
        call, before = self.web(), self.count(member, "grpc_server_started_total", "Authenticate")
        for address in "192.0.2.1", "203.0.113.9":
            headers = {"X-Forwarded-For": address, "Authorization": "Basic " + b64("root:right")}
            self.assertEqual(call("/v3/kv/range", {"key": b64("k"), "serializable": True}, headers)[0], 200)
        self.assertEqual(self.count(member, "grpc_server_started_total", "Authenticate") - before, 2)

    def test_a_list_that_is_refused_is_not_asked_for_again(self):
        member = self.member()
        for number in range(20):
            member.put(f"k{number}", "x" * 1_000_000, timeout=60)
        self.proxy(member, "--memory-budget=64MiB")
        read = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Range")
        before = self.count(member, "grpc_server_started_total", "Range")
        self.assertEqual(read.future(field(1, b"k") + field(2, b"l"), timeout=300).code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        self.assertEqual(self.count(member, "grpc_server_started_total", "Range"), before + 1)

    def leaves_a_member_without_quorum(self, call):
        """`call` gets a channel to the proxy. It must succeed sooner or later."""
        sound, members = self.member(), cluster(KVD, self.directory, 3)
        for member in members:
            self.addCleanup(member.start().end)
        until(members[0].serves)
        for member in members[1:]:
            member.end()

        def is_answered():
            with grpc.insecure_channel(self.at) as channel, contextlib.suppress(grpc.RpcError):
                return call(channel)
            return None

        for _ in range(4):  # each begins with one of the two, at random
            # A health check would move the proxy on, too.
            self.proxy(sound, f"--endpoints=127.0.0.1:{members[0].client}", check_health=False)
            until(is_answered, what="an answer")

    def test_streams_leave_a_member_that_has_no_quorum(self):
        self.leaves_a_member_without_quorum(lambda channel: next(channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(
            iter([b"\x08\1"]), timeout=60, metadata=[("hasleader", "true")])))

    def test_so_do_writes(self):
        self.leaves_a_member_without_quorum(lambda channel: channel.unary_unary("/etcdserverpb.KV/Put")(
            field(1, b"k"), timeout=60, metadata=[("hasleader", "true")]))

    def test_health_checks_share_their_reads(self):
        member = self.member()
        self.proxy(member)
        before = self.count(member, "grpc_server_started_total", "Range")
        member.process.send_signal(signal.SIGSTOP)
        checks = self.enterContext(contextlib.closing(Connection(self.port)))
        checks.socket.settimeout(120)
        for number in range(200):
            checks.request(2 * number + 1, head("/health", "GET"))
        checks.request(401, head("/metrics", "GET"))
        answers = (kind for kind, _ in checks.frames() if kind == HEADERS)
        next(answers)  # of the last request
        member.process.send_signal(signal.SIGCONT)
        list(itertools.islice(answers, 200))
        self.assertLess(self.count(member, "grpc_server_started_total", "Range") - before, 150)  # 64 may be under way

    def test_cancelled_watches_count_until_the_member_has_seen_them(self):
        ended = threading.Event()
        server = grpc.server(futures.ThreadPoolExecutor(8), handlers=[
            grpc.method_handlers_generic_handler("etcdserverpb.KV", {
                "Range": grpc.unary_unary_rpc_method_handler(lambda *_: field(1, b"\x18\1"))}),
            grpc.method_handlers_generic_handler("etcdserverpb.Watch", {
                "Watch": grpc.stream_stream_rpc_method_handler(lambda *_: iter(ended.wait, True))})])  # it reads nothing
        member = types.SimpleNamespace(client=server.add_insecure_port(f"127.0.0.1:{free_port()}"))
        server.start()
        self.addCleanup(server.stop, 0)
        self.addCleanup(ended.set)
        proxy = self.proxy(member, "--memory-budget=128MiB")
        lasting = field(1, field(1, b"k"))  # it keeps the shared stream open
        create, cancel = field(1, field(1, b"k") + field(2, b"z" * 250_000) + b"\x38\5"), field(2, b"\x08\5")
        watch = self.enterContext(grpc.insecure_channel(self.at)).stream_stream("/etcdserverpb.Watch/Watch")
        answers = watch(iter([lasting, *[create, cancel] * 600, field(1, field(1, b"k") + b"\x38\6")]), timeout=300)
        self.assertTrue(any(b"too many requests" in answer or b"\x10\6" in answer for answer in answers))
        answers.cancel()
        self.assertLess(peak_mib(proxy), 128)

    def watchers(self, member):
        with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
            return int(re.search(r"^etcd_debugging_mvcc_watcher_total (\d+)", answer.read().decode(), re.MULTILINE)[1])

    def test_the_watches_of_a_stream_that_is_cut_off_are_removed(self):
        member = self.member()
        self.proxy(member, "--memory-budget=128MiB")

        def is_cut_off():
            with JsonStream(self.port) as stream:
                def add(end_bytes):
                    stream.send({"create_request": {"key": b64("k"), "range_end": b64("l" + "x" * end_bytes)}})
                    return not stream.result().get("canceled")

                for _ in range(200):
                    add(0)
                for end_bytes in 200_000, 20_000, 2000, 200, 0:
                    while add(end_bytes):
                        pass
                member.put("k", "v" * 1_000_000, timeout=60)
                last = b""
                with contextlib.suppress(ConnectionError):
                    for last in itertools.islice((line for line in stream.lines if line.startswith(b"{")), 200):
                        if b'"error"' in last[:100]:
                            break
            until(lambda: self.watchers(member) == 0, seconds=60, what="the watches are removed")
            return b"to send a response now" in last

        for _ in range(8):  # one stream alone may also end in another way
            until(is_cut_off, what="a stream is cut off")

    def test_cancelled_watches_do_not_wait_for_a_slow_client(self):
        """A watch waits from 4 MiB of unread events down to 2 MiB. This client stays between 3.5 and 4.7 MB."""
        member = self.member("--unsafe-no-fsync")
        proxy = self.proxy(member, "--memory-budget=128MiB")
        client = self.enterContext(contextlib.closing(Connection(self.port, window=0)))
        client.socket.settimeout(120)
        threading.Thread(target=client.discard_answers, daemon=True).start()
        client.request(1, head("/etcdserverpb.Watch/Watch", **GRPC), end=False)

        def send(request):
            data = message(request)
            client.send(b"".join(frame(DATA, 0, 1, data[at:at + 16_000]) for at in range(0, len(data), 16_000)))

        def expect_watchers(condition):
            deadline = time.monotonic() + 120
            while not condition(self.watchers(member)):  # until() pauses too long for a thousand such waits
                self.assertLess(time.monotonic(), deadline)

        for watches, value_bytes, end_bytes in (10, 470_000, 0), *[(12, 100_000, 250_000)] * 49:
            for number in range(1, watches + 1):
                send(field(1, field(1, b"k") + field(2, b"l" * (end_bytes + number)) + bytes([0x38, number])))
                expect_watchers(lambda count: count == number)
            member.put("k", "v" * value_bytes, timeout=60)
            expect_watchers(lambda count: count < watches)
            client.send(b"".join(frame(WINDOW_UPDATE, 0, stream, (1_201_000).to_bytes(4, "big")) for stream in (0, 1)))
            for watch in range(1, 13):
                send(field(2, bytes([8, watch])))
            expect_watchers(lambda count: count == 0)
        self.assertLess(peak_mib(proxy), 128)

    def test_cancelled_calls_do_not_wait_for_a_member_that_hangs(self):
        member = self.member()
        proxy = self.proxy(member, "--memory-budget=128MiB")

        def begun():
            return self.count(types.SimpleNamespace(client=self.port), "grpc_server_started_total", "LeaseKeepAlive")

        def open_and_leave():
            before = begun()
            with contextlib.closing(Connection(self.port)) as client:
                for number in range(200):
                    block = head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC, token="~" * 3900, tracestate=f"{number}" + "~" * 3900)
                    client.request(2 * number + 1, block, end=False)
                until(lambda: begun() >= before + 200, what="the calls have begun")

        for _ in range(60):  # the proxy makes its connections
            open_and_leave()
        member.process.send_signal(signal.SIGSTOP)
        for _ in range(300):
            open_and_leave()
        self.assertLess(peak_mib(proxy), 90)  # it takes about 50

    def test_the_longest_timeouts_do_not_end_at_once(self):
        member = self.member()
        member.put("k", "v")
        self.proxy(member)
        call = self.web()
        for timeout in "2562047H", "3000000H", "99999999H":
            status, body = call("/v3/kv/range", {"key": b64("k")}, {"Grpc-Timeout": timeout})
            self.assertEqual(status, 200, f"{timeout}: {body}")

    def test_thousands_of_short_lists_are_answered(self):
        member = self.member()
        member.put("k", "v")
        self.proxy(member)
        read = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Range")
        for _ in range(5000):
            self.assertIn(field(1, b"k"), read(field(1, b"k") + field(2, b"l"), timeout=120))

    def test_long_answers_of_one_connection_hold_up_no_other(self):
        member = self.member("--memory-budget=4GiB")
        for first in range(0, 5120, 128):
            puts = [{"request_put": {"key": b64(f"t{number}")}} for number in range(first, first + 128)]
            member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        member.put("k", "x" * 20_000)
        self.proxy(member, "--memory-budget=8GiB")
        hog = self.enterContext(contextlib.closing(Connection(self.port, window=0)))
        body = json.dumps({"success": [{"request_range": {"key": b64("t"), "range_end": b64("u")}}] * 4}).encode()
        for number in range(800):
            hog.request(2 * number + 1, head("/v3/kv/txn"), body)
        until(lambda: self.count(member, "grpc_server_handled_total", "Txn") >= 40 + 800, seconds=300, what="all answers")

        def converted():
            return sum(map(int, re.findall(r'grpc_server_handled_total{.*"Txn".* (\d+)\n', self.page("/metrics"))))

        before = converted()
        self.assertEqual(self.web()("/v3/kv/range", {"key": b64("k")})[0], 200)
        self.assertLess(converted() - before, 100)

    def test_the_json_of_long_events_is_not_made_on_the_thread_of_all_calls(self):
        member = self.member()
        for first in range(0, 12_800, 128):
            puts = [{"request_put": {"key": b64(f"t{number}")}} for number in range(first, first + 128)]
            member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        keys = {"key": b64("t"), "range_end": b64("u")}
        revision = member.call("/v3/kv/deleterange", keys, timeout=60)["header"]["revision"]
        proxy = self.proxy(member)
        for _ in range(100):
            connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)))
            watch = json.dumps({"create_request": {**keys, "start_revision": revision}})
            connection.request("POST", "/v3/watch", watch, {"Authorization": "t"})  # a stream with a token is not shared
            lines = connection.getresponse()
            self.assertIn(b'"created":true', lines.readline())
            self.assertEqual(lines.readline().count(b'"DELETE"'), 12_800)
        ticks = collections.Counter()
        for stat in pathlib.Path(f"/proc/{proxy.pid}/task").glob("*/stat"):
            fields = stat.read_text().split()
            ticks[fields[1]] += int(fields[13]) + int(fields[14])
        self.assertLess(ticks["(kvd-proxy)"], ticks["(kvd-proxy-json)"], ticks)

    def test_calls_that_wait_at_a_member_keep_no_turns_of_other_networks_or_serializable_reads(self):
        members = [member.start() for member in cluster(KVD, self.directory, 2)]
        for member in members:
            self.addCleanup(member.end)
        until(members[0].serves)
        self.proxy(members[0], "--memory-budget=64MiB")  # eight turns
        members[1].end()
        crowds = [self.enterContext(contextlib.closing(Connection(self.port, source=f"127.0.{n}.1"))) for n in range(3)]
        for crowd in crowds:
            for number in range(200):
                crowd.request(2 * number + 1, head("/etcdserverpb.KV/Range", **GRPC), message(field(1, b"k")))

        def at_member():
            handled = self.count(members[0], "grpc_server_handled_total", "Range")
            return self.count(members[0], "grpc_server_started_total", "Range") - handled

        until(lambda: at_member() > 8, what="the calls of several networks")
        self.assertEqual(self.web()("/v3/kv/range", {"key": b64("k"), "serializable": True})[0], 200)

    def test_calls_that_wait_for_a_turn_can_leave(self):
        member = self.member()
        self.proxy(member, "--memory-budget=64MiB")  # eight turns
        channel = self.enterContext(grpc.insecure_channel(self.at))
        read = channel.unary_unary("/etcdserverpb.KV/Range")
        ranges, before = field(1, b"a") + field(2, b"z"), self.count(member, "grpc_server_started_total", "Range")
        member.process.send_signal(signal.SIGSTOP)
        calls = []
        for total in 8, 50:
            calls += [read.future(ranges, timeout=300) for _ in range(total - len(calls))]
            until(lambda: re.search(rf'grpc_server_started_total{{.*"Range".* {total}\n', self.page("/metrics")), what="the calls")
        for call in calls[8:48]:
            call.cancel()
        until(lambda: re.search(r'"Canceled",grpc_method="Range".* 40\n', self.page("/metrics")), what="40 have left")
        member.process.send_signal(signal.SIGCONT)
        for call in calls[:8] + calls[48:]:
            call.result()
        self.assertEqual(self.count(member, "grpc_server_started_total", "Range") - before, 10)

    def test_equal_watches_get_the_same_json_as_from_a_member(self):
        member = self.member()
        self.proxy(member)
        streams = [self.stream(), self.enterContext(JsonStream(member.client))]
        for stream in streams:
            for _ in range(3):
                stream.send({"create_request": {"key": b64("k")}})
                stream.result()
        for value in "one", "two", "":
            revision = member.put("k", value)["header"]["revision"]
            for stream in streams:
                results = [stream.result() for _ in range(3)]
                self.assertEqual(sorted(result.get("watch_id", "0") for result in results), ["0", "1", "2"])
                for result in results:
                    (event,) = result["events"]
                    self.assertEqual((result["header"]["revision"], event["kv"].get("value", "")), (revision, b64(value)))

    def test_answers_of_less_than_a_megabyte_count_too(self):
        member = self.member()
        for first in range(0, 38_400, 128):
            puts = [{"request_put": {"key": b64(f"t{number}")}} for number in range(first, first + 128)]
            member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        for mebibytes, expected in (8, "exceeds --memory-budget"), (64, '"count":"38400"'):  # parsed, it takes 6 MB
            self.proxy(member, f"--memory-budget={mebibytes}MiB")
            self.assertIn(expected, self.web()("/v3/kv/range", {"key": b64("t"), "range_end": b64("u")})[1][-200:])

    def test_large_writes_at_one_moment_use_several_connections(self):
        self.proxy(self.member("--memory-budget=4GiB"), f"--memory-budget={2 << 30}")
        channels = [self.enterContext(grpc.insecure_channel(self.at, [("grpc.use_local_subchannel_pool", 1)])) for _ in range(60)]
        put = field(1, b"k") + field(2, bytes(1_400_000))
        calls = [channel.unary_unary("/etcdserverpb.KV/Put").future(put, timeout=120) for channel in channels]
        self.assertNotIn(grpc.StatusCode.RESOURCE_EXHAUSTED, [call.code() for call in calls])

    def test_requests_that_wait_for_the_member_count_against_the_budget(self):
        member = self.member()
        proxy = self.proxy(member, f"--memory-budget={64 << 20}")
        large = json.dumps({"create_request": {"key": b64("k" * 1_000_000)}}).encode()
        member.process.send_signal(signal.SIGSTOP)

        def fill(_):
            with contextlib.suppress(OSError):
                stream = self.enterContext(socket.create_connection(("127.0.0.1", self.port), timeout=2))
                stream.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nAuthorization: made-up\r\n"
                               b"Transfer-Encoding: chunked\r\n\r\n")
                for _ in range(60):
                    stream.sendall(b"%x\r\n%s\r\n" % (len(large), large))

        with futures.ThreadPoolExecutor(6) as pool:
            list(pool.map(fill, range(6)))
        self.assertLess(peak_mib(proxy), 200)

    def test_so_do_the_copies_of_unary_ones(self):
        member = self.member()
        self.proxy(member, f"--memory-budget={64 << 20}")
        member.process.send_signal(signal.SIGSTOP)
        body = message(gzip.compress(field(1, b"k" * 1_500_000)), compressed=True)
        for _ in range(2):  # 12 MB in all, and the proxy keeps them four times
            connection = self.enterContext(contextlib.closing(Connection(self.port)))
            for stream in 1, 3, 5, 7:
                connection.request(stream, head("/etcdserverpb.KV/Range", grpc_encoding="gzip", **GRPC), body)
        refused = r'"ResourceExhausted",grpc_method="Range".* [1-9]'
        until(lambda: re.search(refused, self.page("/metrics")), seconds=60, what="a refusal")

    def test_health_needs_a_quorum_also_with_authentication(self):
        member = self.member("--strict-reconfig-check=false")
        self.proxy(member)
        token = self.enable_auth(member)
        self.assertIn("true", self.page("/health"))
        self.web()("/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{free_port()}"]}, {"Authorization": token})
        until(lambda: "true" not in self.page("/health"), seconds=60, what="the loss of the quorum shows")

    def test_foreign_pages_and_host_names_are_refused(self):
        self.proxy(self.member(), "--cors=https://good.example", "--host-whitelist=127.0.0.1")
        for headers, status in (({"Origin": "https://good.example"}, 200), ({"Origin": "https://evil.example"}, 403),
                                ({"Host": "evil.example"}, 421)):
            self.assertEqual(self.web()("/v3/kv/put", {"key": b64("a")}, headers)[0], status, headers)

    def enable_auth(self, member):
        member.call("/v3/auth/user/add", {"name": "root", "password": "password"})
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.call("/v3/auth/enable", {})
        return member.call("/v3/auth/authenticate", {"name": "root", "password": "password"})["token"]

    def test_the_cache_gives_no_answer_of_a_user_to_a_stranger(self):
        member = self.member("--bcrypt-cost=4")
        token = self.enable_auth(member)
        self.proxy(member)
        call, read = self.web(), {"key": b64("a"), "serializable": True}
        for name, status in ("Grpc-Metadata-Authorization", 400), ("Grpc-Metadata-Token", 200), ("Authorization", 200):
            self.assertEqual(call("/v3/kv/range", read, {name: token})[0], status, name)
            self.assertIn("user name is empty", call("/v3/kv/range", read)[1], name)

    def test_http_basic(self):
        member = self.member("--bcrypt-cost=4")
        self.proxy(member)
        read = "/v3/kv/range", {"key": b64("a"), "serializable": True}

        def basic(password):
            return {"Authorization": "Basic " + b64("root:" + password)}

        self.assertEqual(self.web()("/v3/kv/put", {"key": b64("a")}, basic("not needed yet"))[0], 200)
        self.enable_auth(member)
        call = self.web()
        self.assertEqual(call(*read, basic("password"))[0], 200)
        self.assertEqual(call(*read, basic("wrong"))[0], 401)
        watch = urllib.request.Request(f"http://{self.at}/v3/watch", headers=basic("password"),
                                       data=json.dumps({"create_request": {"key": b64("a"), "start_revision": 1}}).encode())
        with urllib.request.urlopen(watch, timeout=60) as answer:
            self.assertNotIn(b"canceled", answer.readline())
            self.assertIn(b"events", answer.readline())
        # The member's limit on guesses sees each new connection, even if another has just used the same password.
        self.assertEqual(call(*read, basic("password"))[0], 200)
        self.assertEqual(self.web()(*read, basic("password"))[0], 200)
        until(lambda: self.count(member, "grpc_server_started_total", "Authenticate") >= 6, what="a sixth login")

    def test_a_compacted_watch_takes_no_other_with_it(self):
        member = self.member()
        self.proxy(member)
        for _ in range(3):
            revision = member.put("a", "1")["header"]["revision"]
        self.ctl("compaction", revision)
        late, healthy = self.stream(), self.stream()
        for key in "bcdefghijk":
            late.send({"create_request": {"key": b64(key), "start_revision": 1}})
            healthy.send({"create_request": {"key": b64(key)}})
            self.assertTrue(late.result()["created"] and healthy.result()["created"])
            self.assertEqual(late.result()["compact_revision"], revision)
            member.put(key, "1")
            self.assertIn("events", healthy.result())

    def test_watches_count_against_the_memory_for_clients(self):
        self.proxy(self.member(), f"--memory-budget={512 << 20}")
        stream = self.stream()

        def watch():
            stream.send({"create_request": {"key": b64("k" * 200_000)}})
            return stream.result().get("cancel_reason", "")

        self.assertTrue(any("too many requests" in watch() for _ in range(1000)))
        for number in range(3):
            stream.send({"cancel_request": {"watch_id": number}})
            stream.result()
        self.assertEqual(watch(), "")

    def test_a_watch_that_could_end_the_shared_stream_is_refused(self):
        self.proxy(self.member())
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k" * 1_000_000)}})
        self.assertIn("too large", stream.result()["cancel_reason"])

    def test_calls_watches_and_the_cache(self):
        member = self.member()
        proxy = self.proxy(member)
        self.ctl("put", "a", "1")
        self.assertEqual(self.ctl("get", "a", "--print-value-only"), "1\n")
        self.assertIn("SUCCESS", self.ctl("txn", text='value("a") = "1"\n\nput a 2\n\n\n\n'))
        lease = self.ctl("lease", "grant", "300").split()[1]
        self.assertIn("keepalived", self.ctl("lease", "keep-alive", "--once", lease))
        self.assertIn(self.at, self.ctl("member", "list"))
        self.assertIn("etcdserver: requested lease not found", self.ctl("lease", "revoke", "123", check=False))
        self.ctl("snapshot", "save", os.path.join(self.directory, "backup"))

        # A read that may be old is asked of a member once. A write through the proxy shows at once.
        hits = self.metric("etcd_grpc_proxy_cache_hits_total")
        until(lambda: [self.ctl("get", "a", "--consistency=s") for _ in range(3)] and
              self.metric("etcd_grpc_proxy_cache_hits_total") > hits, what="the cache answers")
        self.ctl("put", "a", "3")
        self.assertEqual(self.ctl("get", "a", "--consistency=s", "--print-value-only"), "3\n")
        # So does one elsewhere, soon.
        member.put("a", "4")
        until(lambda: self.ctl("get", "a", "--consistency=s", "--print-value-only") == "4\n", what="another's write")

        # Watches that begin in the past join the others once they have caught up.
        last = 100
        watches = []
        for i in range(6):
            out = os.path.join(self.directory, f"watch{i}")
            with open(out, "w") as file:
                watches.append(subprocess.Popen([KVCTL, "--endpoints", self.at, "watch", "w/", "--prefix",
                                                 *(["--rev=2"] if i % 2 else [])], stdout=file, stderr=file))
            self.addCleanup(watches[-1].wait)
            self.addCleanup(watches[-1].kill)
        until(lambda: member.put("w/begin", "") and all(self.read(f"watch{i}") for i in range(6)), what="six watches")
        for i in range(last):
            member.put(f"w/{i}", str(i))
        expected = "".join(f"PUT\nw/{n}\n{n}\n" for n in range(last))
        for i in range(6):
            until(lambda i=i: self.read(f"watch{i}").endswith(f"w/{last - 1}\n{last - 1}\n"), what=f"the events of watch {i}")
            self.assertTrue(self.read(f"watch{i}").endswith(expected), f"watch {i}")
        self.assertEqual(self.metric("etcd_grpc_proxy_watchers_coalescing_total"), 5)
        proxy.terminate()
        self.assertEqual(proxy.wait(timeout=20), 0)

    def test_flags_without_an_effect_are_named_in_the_log(self):
        member = self.member()
        self.proxy(member, "--experimental-leasing-prefix=leases/", "--experimental-serializable-ordering")
        for flag in "--experimental-leasing-prefix", "--experimental-serializable-ordering":
            until(lambda flag=flag: f"{flag} has no effect" in self.read("proxy.log"), what=flag)
        for value in "12":
            member.put("a", value)
            self.assertEqual(self.ctl("get", "a", "--print-value-only"), value + "\n")

    def test_endpoints_add_up_and_the_last_of_other_flags_counts(self):
        member = self.member()
        for command, host in ("gateway", "127.0.0.1"), ("grpc-proxy", ""):
            port = free_port()
            self.at = f"127.0.0.1:{port}"
            process = subprocess.Popen(
                [KVD, command, "start", f"--endpoints=127.0.0.1:{member.client}", f"--endpoints=127.0.0.1:{free_port()}",
                 "--listen-addr=wrong", f"--listen-addr={host}:{port}"], cwd=self.directory)
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)
            until(lambda process=process: process.poll() is not None or "true" in self.page("/health"), what=command)
            self.assertIsNone(process.poll())

    def test_a_namespace_shows_only_its_own_keys(self):
        member = self.member()
        self.proxy(member, "--namespace=ns/")
        lease = self.ctl("lease", "grant", "300").split()[1]
        member.call("/v3/kv/put", {"key": b64("a"), "value": b64("outside"), "lease": int(lease, 16)})
        member.put("ns0", "outside")
        self.ctl("put", "b", "1", "--lease", lease)
        self.assertEqual(member.get("ns/b"), "1")
        self.assertIn("keys([b])", self.ctl("lease", "timetolive", lease, "--keys"))
        self.assertIn("keepalived", self.ctl("lease", "keep-alive", "--once", lease))
        self.assertRegex(self.ctl("txn", text='value("b") = "1"\n\nput b 2\nget b\n\n\n'), r"(?s)SUCCESS.*\nb\n2\n")
        for consistency in "lss":
            self.assertEqual(self.ctl("get", "", "--from-key", f"--consistency={consistency}"), "b\n2\n")
        self.assertEqual(self.ctl("del", "", "--from-key", "--prev-kv"), "1\nb\n2\n")
        self.assertEqual((member.get("a"), member.get("ns0")), ("outside", "outside"))
        with open(os.path.join(self.directory, "watch"), "w") as file:
            watch = subprocess.Popen([KVCTL, "--endpoints", self.at, "watch", "", "--prefix", "--rev=1"], stdout=file)
        self.addCleanup(watch.wait)
        self.addCleanup(watch.kill)
        until(lambda: self.read("watch") == "PUT\nb\n1\nPUT\nb\n2\nDELETE\nb\n\n", what="the events")
        with urllib.request.urlopen(f"http://{self.at}/v3/lock/lock", f'{{"name":"{b64("lock")}","lease":{int(lease, 16)}}}'.encode(),
                                    timeout=30) as answer:
            self.assertIn(b64(f"lock/{int(lease, 16):x}"), answer.read().decode())
        self.assertEqual(member.get(f"ns/lock/{int(lease, 16):x}"), "")

    def read(self, name):
        with open(os.path.join(self.directory, name)) as file:
            return file.read()

    def test_users_and_members_that_end(self):
        member = self.member()
        for command in ("user add root:toor", "user add alice:secret", "role add reader",
                        "role grant-permission reader --prefix=true read key/", "user grant-role alice reader", "auth enable"):
            subprocess.run([KVCTL, "--endpoints", f"127.0.0.1:{member.client}", *command.split()], check=True,
                           capture_output=True, timeout=30)
        self.proxy(member)
        self.ctl("--user=root:toor", "put", "key/1", "x")
        for consistency in ("l", "s", "s"):
            self.assertEqual(self.ctl("--user=alice:secret", "get", "key/1", "--print-value-only", f"--consistency={consistency}"),
                             "x\n")
            self.assertIn("user name is empty", self.ctl("get", "key/1", f"--consistency={consistency}", check=False))
        # A member that comes back is found again.
        member.end()
        member.start()
        until(lambda: self.ctl("--user=root:toor", "get", "key/1", check=False) == "", what="the member is back")

    def test_a_collector_gets_spans(self):
        spans = []

        class Collector(grpc.GenericRpcHandler):
            def service(self, details):
                self.method = details.method
                return grpc.unary_unary_rpc_method_handler(lambda request, context: spans.append((details.method, request)) or b"")

        server = grpc.server(futures.ThreadPoolExecutor(2), handlers=[Collector()])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.addCleanup(server.stop, None)
        member = self.member("--enable-distributed-tracing", f"--distributed-tracing-address=127.0.0.1:{port}",
                             "--distributed-tracing-instance-id=m-7")
        trace, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
        with grpc.insecure_channel(f"127.0.0.1:{member.client}") as channel:
            call = channel.unary_unary("/etcdserverpb.KV/Range", request_serializer=None, response_deserializer=None)
            call(b"\x0a\x01a", metadata=[("traceparent", f"00-{trace}-{parent}-00")])  # its caller does not trace
            call(b"\x0a\x01a", metadata=[("traceparent", f"00-{trace}-{parent}-01")])
        member.end(15)
        until(lambda: spans, what="spans")
        self.assertEqual(len(spans), 1)
        method, sent = spans[0]
        self.assertEqual(method, "/opentelemetry.proto.collector.trace.v1.TraceService/Export")
        for text in (b"service.name", b"m-7", b"etcdserverpb.KV/Range", bytes.fromhex(trace), bytes.fromhex(parent)):
            self.assertEqual(sent.count(text), 1, text)


if __name__ == "__main__":
    unittest.main()
