#!/usr/bin/env python3
"""kvd grpc-proxy under load and abuse: it keeps its budget, and one client does not hold up the others."""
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
import threading
import time
import types
import unittest
import urllib.request
from concurrent import futures

import grpc

from http2 import DATA, GRPC, PING, WINDOW_UPDATE, Connection, field, frame, head, many_calls, message, varint
from json_stream import JsonStream
from kvd_process import b64, cluster, free_port, until
from proxy_case import KVD, ProxyCase, peak_mib

HEADER = field(1, b"\x18\1")  # of a response at revision 1


def event(key, revision, value):
    """As a field of a WatchResponse."""
    return field(11, field(2, field(1, key) + b"\x18" + varint(revision) + field(5, value)))


class ProxyLoad(ProxyCase):
    def scripted_member(self, put=None, watch=None):
        """It answers with these handlers of gRPC, which take and return bytes."""
        unary = grpc.unary_unary_rpc_method_handler
        server = grpc.server(futures.ThreadPoolExecutor(50), [
            grpc.method_handlers_generic_handler("etcdserverpb.KV", {"Range": unary(lambda *_: HEADER), "Put": unary(put)}),
            grpc.method_handlers_generic_handler("etcdserverpb.Watch", {"Watch": grpc.stream_stream_rpc_method_handler(watch)})])
        member = types.SimpleNamespace(client=server.add_insecure_port(f"127.0.0.1:{free_port()}"))
        server.start()
        self.addCleanup(server.stop, 0)
        return member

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

    def test_a_flood_of_dropped_calls_stays_at_the_proxy(self):
        member = self.member()
        self.proxy(member)
        member.call("/v3/lease/grant", {"TTL": 600, "ID": 1})
        member.call("/v3/lock/lock", {"name": b64("l"), "lease": int(member.call("/v3/lease/grant", {"TTL": 600})["ID"])})
        for path, body in ("/etcdserverpb.Lease/LeaseKeepAlive", None), ("/v3lockpb.Lock/Lock", message(field(1, b"l") + b"\x10\1")):
            calls = many_calls(path, body, 900) + frame(PING, 0, 0, bytes(8))
            began = time.monotonic()
            for _ in range(100):
                with contextlib.closing(Connection(self.port)) as client:
                    client.socket.settimeout(60)
                    client.send(calls)
                    next(kind for kind, _ in client.frames() if kind == PING)
            reached = self.count(member, "grpc_server_started_total", path.split("/")[-1])
            self.assertLess(reached, 8000 + 4000 * (time.monotonic() - began), path)
            self.assertEqual(self.web()("/v3/kv/put", {"key": b64("k")})[0], 200)  # from the same network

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

    def watch(self, channel, key):
        """A stream with a token is not shared. Each key has its own, as if it belonged to another user."""
        request = field(1, field(1, key))
        answers = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), 120, [("token", key.decode())])
        next(answers)
        return answers

    def channel(self):
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]
        return self.enterContext(grpc.insecure_channel(self.at, options))

    def stall(self, member, streams):
        """Returns watches of one connection that have more events than the proxy and the member would queue."""
        channel = self.channel()
        unread = [self.watch(channel, b"large") for _ in range(streams)]
        for _ in range(30):
            member.put("large", "v" * 1_000_000, timeout=60)
        return unread

    def read_large_events(self, answers):
        events = 0
        while events < 30:
            events += len(next(answers)) // 1_000_000

    def test_streams_that_are_not_read_hold_up_no_other_client(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member, f"--memory-budget={4 << 30}")  # so that it closes no connection
        first = self.channel()  # the first streams of a network have another connection than the later ones
        for _ in range(64):
            self.addCleanup(self.watch(first, b"quiet").cancel)
        other = self.watch(self.channel(), b"small")
        unread = self.stall(member, 150)
        began = time.monotonic()
        for number in range(20):
            member.put("small", f"value {number}", timeout=60)
            self.assertIn(b"value %d" % number, next(other))
        self.assertLess(time.monotonic() - began, 40)  # a stream that is not read at all ends after a minute anyway
        with futures.ThreadPoolExecutor(len(unread)) as pool:
            reads = [pool.submit(self.read_large_events, answers) for answers in unread]
        ends = {(end.code(), end.details()) for read in reads if (end := read.exception())}
        self.assertEqual(ends, {(grpc.StatusCode.INTERNAL, "the member has reset the call: INTERNAL_ERROR")})
        self.assertIn("they hold up other clients of a proxy", member.log())

    def test_unread_events_hold_up_no_keep_alives_of_their_connection(self):
        member = self.member("--unsafe-no-fsync", f"--memory-budget={4 << 30}")
        self.proxy(member, f"--memory-budget={4 << 30}")
        member.call("/v3/lease/grant", {"TTL": 600, "ID": 7})
        for port in member.client, self.port:
            with self.subTest(at_the_proxy=port == self.port), contextlib.closing(Connection(port, window=200)) as connection:
                for stream in range(3, 303, 2):
                    connection.request(stream, head("/etcdserverpb.Watch/Watch", token="t", **GRPC), message(field(1, field(1, b"k"))), end=False)
                until(lambda: self.watchers(member) == 150, what="the watches")
                member.put("k", "v" * 1_400_000, timeout=60)
                connection.socket.settimeout(45)  # a stream that is not read at all ends after a minute
                answers = (payload for kind, payload in connection.frames() if kind == DATA)
                for _ in range(96):  # these take all of the connection's room, twice 64 MiB
                    next(answer for answer in answers if b"vvvv" in answer)
                for stream, block, request, ttl in (
                        (303, head("/etcdserverpb.Lease/LeaseKeepAlive", token="t", **GRPC), message(b"\x08\7"), b"\x18" + varint(600)),
                        (305, head("/v3/lease/keepalive", authorization="t"), b'{"ID":7}', b'"TTL":"600"')):
                    connection.request(stream, block, end=False)
                    connection.send(frame(WINDOW_UPDATE, 0, stream, (10_000).to_bytes(4, "big")))
                    for _ in range(10):
                        connection.send(frame(DATA, 0, stream, request))
                        next(answer for answer in answers if ttl in answer)
                answers.close()
            until(lambda: self.watchers(member) == 0, what="the watches end")

    def test_they_go_on_while_others_have_room(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member, f"--memory-budget={4 << 30}")
        other = self.watch(self.channel(), b"small")
        unread = self.stall(member, 3)
        for _ in range(12):  # they would be ended after four seconds
            member.put("small", "v", timeout=60)
            next(other)
            time.sleep(0.5)
        for answers in unread:
            self.read_large_events(answers)

    def test_large_values_among_the_registered_proxies_are_not_kept(self):
        member = self.member("--unsafe-no-fsync")
        proxy = self.proxy(member, "--resolver-prefix=/proxies")
        call = self.web()

        def listed():
            return [one["clientURLs"][0] for one in json.loads(call("/v3/cluster/member/list", {})[1])["members"]]

        member.put("/proxies/costly", json.dumps({"Addr": "costly:2379", "Metadata": [{}] * 4000}))
        member.put("/proxies/other", '{"Addr":"other:2379"}')
        until(lambda: listed() == [self.at, "other:2379"], seconds=60, what="both proxies")
        for number in range(150):
            member.put(f"/proxies/{number}", "v" * 1_000_000, timeout=60)
            self.assertIn(listed(), ([self.at, "other:2379"], [self.at]))  # the last list ends after 30 s
        member.call("/v3/kv/deleterange", {"key": b64("/proxies/0"), "range_end": b64("/proxies0")}, timeout=60)
        until(lambda: listed() == [self.at], seconds=60, what="one proxy")
        self.assertLess(peak_mib(proxy), 100)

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
            with JsonStream(self.port, "/v3/lease/keepalive") as stream, contextlib.suppress(KeyError, ConnectionAbortedError):
                stream.send({"ID": 7})
                return stream.result()

        # Ever shorter names fill the connection to the last byte.
        for size in [1_000_000] * 20 + [500_000] * 3 + [100_000] * 4 + [20_000] * 6 + [4000] * 6 + [500] * 10:
            observer = self.enterContext(contextlib.closing(Connection(self.port)))
            observer.request(1, head("/v3electionpb.Election/Observe", **GRPC), message(field(1, b"n" * size)))
            until(keeps_alive, what="a new stream")

    def test_a_crowd_of_streams_does_not_share_the_connection_of_other_networks(self):
        member = self.member()
        member.call("/v3/lease/grant", {"ID": 7, "TTL": 5000})
        self.proxy(member)

        def links():
            with open("/proc/net/tcp", encoding="ascii") as sockets:
                return sum(line.split()[2:4] == [f"0100007F:{member.client:04X}", "01"] for line in sockets)

        idle = self.enterContext(contextlib.closing(Connection(self.port, source="127.66.0.1")))
        idle.send(many_calls("/etcdserverpb.Lease/LeaseKeepAlive", None, 100))
        until(lambda: self.count(member, "grpc_server_started_total", "LeaseKeepAlive") == 100, what="the idle streams")
        with JsonStream(self.port, "/v3/lease/keepalive") as stream:
            stream.send({"ID": 7})
            stream.result()
            # For the health check, for the first streams of each network, and for the others.
            until(lambda: links() == 3, seconds=30, what="three connections")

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

    def keeps_budget_beside_unread_json(self, connections, watches, puts, value_bytes, pause_s=0, header=""):
        member = self.member()
        proxy = self.proxy(member, "--memory-budget=128MiB")
        body = json.dumps({"create_request": {"key": b64("k")}}) * watches
        for number in range(connections):
            connection = self.enterContext(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.bind((f"127.{20 + number // 250}.{number % 250}.9", 0))
            connection.connect(("127.0.0.1", self.port))
            connection.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: x\r\n{header}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        until(lambda: self.metric("etcd_grpc_proxy_watchers_coalescing_total") > connections * watches * 0.9, what="the watches")
        for _ in range(puts):
            member.put("k", "v" * value_bytes, timeout=60)
            time.sleep(pause_s)  # without one, several events share a line
        revision = member.put("last", "v", timeout=60)["header"]["revision"]

        def is_delivered():
            with contextlib.suppress(OSError, StopIteration, KeyError), JsonStream(self.port) as stream:
                stream.send({"create_request": {"key": b64("last"), "start_revision": revision}})
                return "canceled" not in stream.result() and "events" in stream.result()

        until(is_delivered, what="the last event")
        self.assertLessEqual(peak_mib(proxy), 128)

    def test_short_lines_of_json_take_no_more_than_is_counted(self):
        self.keeps_budget_beside_unread_json(15, 50, puts=170, value_bytes=600, pause_s=0.02, header="Accept: text/event-stream\r\n")

    def test_events_for_a_crowd_of_json_watches_wait_for_memory(self):
        self.keeps_budget_beside_unread_json(500, 40, puts=10, value_bytes=5500)

    def test_a_revision_that_exceeds_the_budget_closes_no_idle_client(self):
        member = self.member()
        for number in range(130):
            member.put(f"big{number}", "v" * 1_000_000, timeout=60)
        keys = {"key": b64("big"), "range_end": b64("bih")}
        revision = member.call("/v3/kv/deleterange", keys, timeout=120)["header"]["revision"]
        proxy = self.proxy(member, "--memory-budget=128MiB")
        idle = [self.enterContext(JsonStream(self.port, source=f"127.{20 + number // 250}.{number % 250}.9")) for number in range(500)]
        for stream in idle:
            stream.send({"create_request": {"key": b64("k")}})
            stream.result()
        large = self.stream()
        large.send({"create_request": {**keys, "start_revision": revision, "prev_kv": True}})
        self.assertTrue(any(b"exceeds --memory-budget" in line for line in large.lines))
        self.assertLess(peak_mib(proxy), 128)
        member.put("k", "v", timeout=60)
        for stream in idle:
            self.assertIn("events", stream.result())

    def test_a_revision_of_short_events_is_collected_only_within_the_budget(self):
        member = self.member("--max-txn-ops=10000")
        for batch in range(40):
            puts = [{"request_put": {"key": b64(f"k{batch:02}/{number:030}")}} for number in range(10000)]
            member.call("/v3/kv/txn", {"success": puts}, timeout=120)
        keys = {"key": b64("k"), "range_end": b64("l")}
        revision = member.call("/v3/kv/deleterange", keys, timeout=120)["header"]["revision"]
        proxy = self.proxy(member, "--memory-budget=128MiB")
        idle = [self.enterContext(JsonStream(self.port, source=f"127.{20 + number // 250}.{number % 250}.9")) for number in range(900)]
        for stream in idle:
            stream.send({"create_request": {"key": b64("other")}})
            stream.result()
        large = self.stream()
        large.send({"create_request": {**keys, "start_revision": revision}})
        self.assertTrue(any(b"exceeds --memory-budget" in line for line in large.lines))
        self.assertLess(peak_mib(proxy), 128)

    def test_several_groups_that_need_one_large_revision_keep_the_budget(self):
        member = self.member()
        for number in range(50):
            member.put(f"k{number}", "v" * 1_000_000, timeout=60)
        revision = int(member.call("/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")}, timeout=120)["header"]["revision"])
        proxy = self.proxy(member, "--memory-budget=128MiB")

        def gets_it(number):
            """As a client that resumes after Unavailable."""
            create = field(1, field(1, b"k") + field(2, b"l%d" % number) + b"\x18" + varint(revision) + b"\x30\1")
            with grpc.insecure_channel(self.at, [("grpc.max_receive_message_length", -1)]) as channel, contextlib.suppress(grpc.RpcError):
                watch = channel.stream_stream("/etcdserverpb.Watch/Watch")
                return any(len(response) > 50_000_000 for response in watch(iter([create]), timeout=120))

        with futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: until(lambda: gets_it(number), 300), range(4)))
        self.assertLessEqual(peak_mib(proxy), 128)

    def test_a_write_that_a_full_connection_has_refused_is_sent_on_another(self):
        connections = []

        def put(request, context):
            connections.append(context.peer())
            if context.peer() == connections[0] or b"never" in request:
                context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "grpc: too many unfinished requests on this connection")
            return b""

        self.proxy(self.scripted_member(put=put))
        self.assertEqual(self.web()("/v3/kv/put", {"key": b64("k")})[0], 200)
        self.assertEqual(len(connections), 2)
        self.assertIn("too many unfinished requests", self.web()("/v3/kv/put", {"key": b64("never")})[1])
        self.assertEqual(len(connections), 5)

    def test_the_rest_of_a_cancelled_watch_is_not_received_whole(self):
        starts = []

        def watch(requests, _):
            """As etcd, which sends no fragments for a watch that it has cancelled."""
            for request in requests:
                if request.startswith(b"\x12"):
                    yield b"\x10" + varint(99) + event(b"history", 2, b"v" * 200_000_000)
                elif request.startswith(b"\x0a") and b"history" in request:
                    yield HEADER + b"\x10" + varint(99) + b"\x18\1"
                elif request.startswith(b"\x0a"):
                    starts.append(request)
                    yield HEADER + b"\x18\1"
                    yield event(b"live", 1 + len(starts), b"v")

        proxy = self.proxy(self.scripted_member(watch=watch), "--memory-budget=128MiB")
        live, leaving = self.stream(), self.stream()
        for stream, key in (live, "live"), (leaving, "history"):
            stream.send({"create_request": {"key": b64(key), "start_revision": 2}})
            stream.result()
        self.assertEqual(live.result()["events"][0]["kv"]["mod_revision"], "2")
        leaving.send({"cancel_request": {}})
        until(lambda: len(starts) == 2 or peak_mib(proxy) > 128, seconds=120, what="a new stream")
        self.assertLess(peak_mib(proxy), 128)
        self.assertEqual(live.result()["events"][0]["kv"]["mod_revision"], "3")
        self.assertIn(b"\x18\3", starts[1])

    def test_a_few_overflows_without_a_cancellation_end_no_watch(self):
        streams = itertools.count(1)

        def watch(requests, _):
            next(requests)
            yield HEADER + b"\x18\1"
            yield event(b"k", 2, b"v" * (60_000_000 if next(streams) <= 3 else 1))
            list(requests)

        self.proxy(self.scripted_member(watch=watch), "--memory-budget=128MiB")
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k")}})
        stream.result()
        self.assertIn("events", stream.result())

    def test_an_event_that_can_never_be_received_ends_the_watches_in_words(self):
        def watch(requests, _):
            next(requests)
            yield HEADER + b"\x18\1"
            yield event(b"k", 2, b"v" * 200_000_000)
            list(requests)

        proxy = self.proxy(self.scripted_member(watch=watch), "--memory-budget=128MiB")
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k")}})
        self.assertTrue(any(b"exceeds --memory-budget" in line for line in stream.lines))
        self.assertLess(peak_mib(proxy), 128)

    def test_a_networks_many_large_requests_leave_the_connection_of_the_others_empty(self):
        connections, ended = collections.defaultdict(list), threading.Event()

        def put(request, context):
            connections[context.peer()].append(len(request))
            ended.wait()
            return b""

        member = self.scripted_member(put=put)
        self.addCleanup(ended.set)
        self.proxy(member)
        heavy, light = (self.enterContext(contextlib.closing(Connection(self.port, source=source))) for source in ("127.3.0.1", "127.4.0.1"))
        for stream in range(1, 80, 2):
            heavy.request(stream, head("/etcdserverpb.KV/Put", **GRPC), message(field(1, b"k" * 60_000)))
        until(lambda: sum(map(len, list(connections.values()))) == 40)
        light.request(1, head("/etcdserverpb.KV/Put", **GRPC), message(field(1, b"k" * 8000)))
        [shared] = until(lambda: [sizes for sizes in list(connections.values()) if sizes and min(sizes) < 9000])
        self.assertLess(sum(shared), 400_000)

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

    def test_the_watches_of_a_stream_that_is_cut_off_are_removed(self):
        """Short events find no room to wait behind long ones, which are converted on another thread."""
        member = self.member()
        self.proxy(member, "--memory-budget=32MiB")
        puts = [{"request_put": {"key": b64(key), "value": b64("v" * size)}} for key, size in (("k", 900_000), ("s", 200_000))]

        def is_cut_off():
            with JsonStream(self.port) as stream:
                def add(key, end_bytes=0):
                    stream.send({"create_request": {"key": b64(key), "range_end": b64(key + "x" * (1 + end_bytes))}})
                    return not stream.result().get("canceled")

                for key in "k" * 4 + "s" * 200:
                    add(key)
                for end_bytes in 200_000, 20_000, 2000, 200, 0:
                    while add("x", end_bytes):
                        pass
                member.call("/v3/kv/txn", {"success": puts}, timeout=60)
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

        def expect_watchers(condition, now_and_then=lambda: None):
            began = helped = time.monotonic()
            while not condition(self.watchers(member)):  # until() pauses too long for a thousand such waits
                self.assertLess(time.monotonic(), began + 120)
                if time.monotonic() > helped + 10:
                    now_and_then()
                    helped = time.monotonic()

        for watches, value_bytes, end_bytes in (10, 470_000, 0), *[(12, 100_000, 250_000)] * 49:
            for number in range(1, watches + 1):
                send(field(1, field(1, b"k") + field(2, b"l" * (end_bytes + number)) + bytes([0x38, number])))
                expect_watchers(lambda count: count == number)
            member.put("k", "v" * value_bytes, timeout=60)
            # A cancellation of the last round may have overtaken its event. Then one put is too little.
            expect_watchers(lambda count: count < watches, lambda: member.put("k", "v" * 100_000, timeout=60))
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

        def all_begin():
            before = begun()
            with contextlib.closing(Connection(self.port)) as client:
                client.socket.settimeout(60)
                for number in range(200):
                    block = head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC, token="~" * 3900, tracestate=f"{number}" + "~" * 3900)
                    client.request(2 * number + 1, block, end=False)
                client.send(frame(PING, 0, 0, bytes(8)))
                next(kind for kind, _ in client.frames() if kind == PING)
                return begun() >= before + 200

        def open_and_leave():
            # The proxy refuses calls while its upstream thread is late with dropping earlier ones. That must end before
            # it gives the member up, after 16 s.
            until(all_begin, seconds=10, what="the calls have begun")

        for _ in range(60):  # the proxy makes its connections
            open_and_leave()
        member.process.send_signal(signal.SIGSTOP)
        for _ in range(300):
            open_and_leave()
        self.assertLess(peak_mib(proxy), 90)  # it takes about 50

    def test_the_connections_for_a_burst_of_calls_are_closed_afterwards(self):
        member = self.member()
        proxy = self.proxy(member)

        def files():
            return len(os.listdir(f"/proc/{proxy.pid}/fd"))

        def burst():
            with contextlib.closing(Connection(self.port)) as client:
                for number in range(3000):
                    client.request(2 * number + 1, head("/etcdserverpb.Lease/LeaseKeepAlive", **GRPC), b"", end=False)
                until(lambda: files() >= before + 5, what="further connections")

        before = files()
        burst()
        until(lambda: files() <= before + 2, seconds=60, what="closed connections")
        burst()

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
        ended = threading.Event()
        member = self.scripted_member(put=lambda *_: ended.wait() and b"")
        self.addCleanup(ended.set)
        self.proxy(member, f"--memory-budget={64 << 20}")
        body = message(gzip.compress(field(1, b"k" * 1_500_000)), compressed=True)
        for _ in range(3):  # 18 MB in all, and the proxy keeps them four times
            connection = self.enterContext(contextlib.closing(Connection(self.port)))
            for stream in 1, 3, 5, 7:
                connection.request(stream, head("/etcdserverpb.KV/Put", grpc_encoding="gzip", **GRPC), body)
        refused = r'"ResourceExhausted",grpc_method="Put".* [1-9]'
        until(lambda: re.search(refused, self.page("/metrics")), seconds=60, what="a refusal")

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


if __name__ == "__main__":
    unittest.main()
