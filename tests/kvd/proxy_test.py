#!/usr/bin/env python3
"""kvd grpc-proxy: etcd's clients work through it, equal watches are one, and reads that may be old come from its cache.
And traces: a collector gets the spans of calls."""
import collections
import contextlib
import http.client
import itertools
import json
import os
import re
import select
import shutil
import signal
import socket
import statistics
import subprocess
import threading
import time
import types
import unittest
import urllib.request
from concurrent import futures

import grpc

from http2 import GRPC, HEADERS, Connection, field, head, message
from json_stream import JsonStream
from kvd_process import b64, cluster, free_port, until
from proxy_case import KVCTL, KVD, ProxyCase


class Proxy(ProxyCase):
    def test_headers_that_a_member_would_punish_are_not_passed_on(self):
        self.proxy(self.member())
        call = self.web()
        for name in "Upgrade", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "Content-Length", "grpclb_client_stats":
            self.assertEqual(call("/v3/kv/put", {"key": b64("a")}, {f"Grpc-Metadata-{name}": "1"})[0], 200, name)
        self.assertIn("metadata larger", call("/v3/kv/put", {"key": b64("a")}, {"Grpc-Metadata-Tracestate": "a" * 20_000})[1])

    def test_progress_is_asked_once_for_all_watches(self):
        member = self.member()
        self.proxy(member)
        stream, watches, began = self.stream(), 200, time.monotonic()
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
        received = self.count(member, "grpc_server_msg_received_total", "Watch")
        bookmarks = (time.monotonic() - began) // 2  # the proxy also asks by itself
        self.assertLessEqual(received, watches + asked + 1 + bookmarks)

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

    def test_progress_is_answered_beside_a_watch_that_never_rests(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member)
        stream, ended = self.stream(), threading.Event()
        for key in "busy", "quiet":
            stream.send({"create_request": {"key": b64(key)}})
            stream.result()

        def write():
            while not ended.wait(0.005):
                member.put("busy", "", timeout=60)

        writer = threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(ended.set)
        for _ in range(20):
            self.assertIn("events", stream.result())
            stream.send({"progress_request": {}})
            self.assertTrue(any("events" not in stream.result() for _ in range(5000)), "no answer")

    def test_a_quiet_watch_resumes_after_a_compaction(self):
        member = self.member()
        self.proxy(member)
        stream = self.stream()
        stream.send({"create_request": {"key": b64("quiet")}})
        stream.result()
        until(lambda: self.watchers(member) == 1, what="the member has the watch")  # the proxy answers before that
        for value in "abc":
            revision = member.put("other", value)["header"]["revision"]
        member.call("/v3/kv/compaction", {"revision": revision})
        # The second request for progress follows the answer to the first by seconds.
        asked = self.count(member, "grpc_server_msg_received_total", "Watch")
        until(lambda: self.count(member, "grpc_server_msg_received_total", "Watch") >= asked + 3, what="the proxy asks for progress")
        member.end()
        until(member.start().serves, what="the member serves again")
        member.put("quiet", "")
        self.assertIn("events", stream.result())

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
        until(lambda: any(one.done() for one in contenders), what="the answer to the holder")
        self.assertEqual(sum(one.cancel() for one in contenders), 9)

    def test_short_deadlines_do_not_keep_the_proxy_at_a_member_that_never_answers(self):
        member, silent = self.member(), self.enterContext(socket.create_server(("127.0.0.1", free_port())))
        for _ in range(4):  # each begins with one of the two, at random
            self.proxy(member, f"--endpoints=localhost:{silent.getsockname()[1]}", check_health=False)
            read = self.enterContext(grpc.insecure_channel(self.at)).unary_unary("/etcdserverpb.KV/Range")
            until(lambda: read.future(field(1, b"k"), timeout=0.15).code() == grpc.StatusCode.OK, seconds=60, what="an answer")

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

    def test_and_calls_that_give_up_before_that_member_tells_them(self):
        self.leaves_a_member_without_quorum(lambda channel: channel.unary_unary("/etcdserverpb.KV/Put")(field(1, b"k"), timeout=0.7))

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

    def test_the_longest_timeouts_do_not_end_at_once(self):
        member = self.member()
        member.put("k", "v")
        self.proxy(member)
        call = self.web()
        for timeout in "2562047H", "3000000H", "99999999H":
            status, body = call("/v3/kv/range", {"key": b64("k")}, {"Grpc-Timeout": timeout})
            self.assertEqual(status, 200, f"{timeout}: {body}")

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

    def test_the_cache_gives_no_answer_of_a_user_to_a_stranger(self):
        member = self.member("--bcrypt-cost=4")
        token = self.enable_auth(member)
        self.proxy(member)
        call, read = self.web(), {"key": b64("a"), "serializable": True}
        for name in "Grpc-Metadata-Authorization", "Grpc-Metadata-Token", "Authorization":
            self.assertEqual(call("/v3/kv/range", read, {name: token})[0], 200, name)
            self.assertIn("user name is empty", call("/v3/kv/range", read)[1], name)

    def test_a_caller_whose_token_a_member_has_accepted_passes_a_crowd_of_strangers(self):
        def connect(source):
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120, source_address=(source, 0))
            return self.enterContext(contextlib.closing(connection))

        def ask(connection, token, path="/v3/kv/range", body='{"key":"YQ=="}'):
            connection.request("POST", path, body, {"Authorization": token})

        def status(connection):
            with connection.getresponse() as answer:
                return answer.read() and answer.status

        member = self.member("--bcrypt-cost=4")
        token = self.enable_auth(member)
        proxy = self.proxy(member, "--memory-budget=2GiB")
        crowd = [connect(f"127.{1 + number // 256}.{number % 256}.1") for number in range(800)]
        for stranger in crowd:
            ask(stranger, "made.1")
            self.assertEqual(status(stranger), 401)
        ask(user := connect("127.200.0.1"), token)
        self.assertEqual(status(user), 200)

        def strangers_answered_first():
            proxy.send_signal(signal.SIGSTOP)
            answered = select.poll()
            for stranger in crowd:  # each takes a millisecond to refuse
                ask(stranger, "made.1", "/v3/kv/txn", '{"success":[' + "{}," * 20_000 + "x")
                answered.register(stranger.sock, select.POLLIN)
            ask(user, token)
            proxy.send_signal(signal.SIGCONT)
            self.assertEqual(status(user), 200)
            count = len(answered.poll(0))
            self.assertEqual({status(stranger) for stranger in crowd}, {400})
            return count

        # The proxy goes on while this test or the member waits for a core. And a stranger can be lucky too.
        self.assertLess(statistics.median(strangers_answered_first() for _ in range(7)), len(crowd) / 4)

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

        # Nor does the cache confirm a guess on a connection that the guesser shares with the user.
        def hits_after(*passwords):
            for password in passwords:
                call(*read, basic(password))
            return self.metric("etcd_grpc_proxy_cache_hits_total")

        hits = until(lambda: hits_after() < (after := hits_after("password", "password")) and after, what="a hit")
        self.assertEqual(hits_after("wrong", "password"), hits)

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

    def test_an_empty_value_does_not_take_the_next_flag(self):
        member = self.member()
        self.proxy(member, "--namespace=wrong/", "--resolver-prefix=", "--namespace=team/")
        self.ctl("put", "a", "1")
        self.assertEqual(member.get("team/a"), "1")
        for command, flag in (("grpc-proxy", "--insecure-skip-tls-verify"), ("grpc-proxy", "--memory-budget"),
                              ("gateway", "--proxy-protocol"), ("gateway", "--max-connections")):
            done = subprocess.run([KVD, command, "start", f"{flag}=", "--listen-addr=wrong"], capture_output=True, text=True, timeout=60)
            self.assertIn(f"{flag}: the value is empty", done.stderr)

    def test_json_can_be_turned_off(self):
        self.proxy(self.member(), "--enable-grpc-gateway=false")
        self.assertEqual(self.web()("/v3/kv/range", {"key": "YQ=="})[0], 404)
        self.ctl("put", "a", "1")

    def test_the_signals_for_a_members_log_level_do_not_end_it(self):
        proxy = self.proxy(self.member())
        for number in signal.SIGUSR1, signal.SIGUSR2, signal.SIGTERM:
            proxy.send_signal(number)
        self.assertEqual(proxy.wait(timeout=60), 0)

    def test_no_plain_endpoint_follows_one_with_tls(self):
        member = self.member()
        for scheme, is_used in ("http", True), ("https", False):
            self.proxy(None, f"--endpoints={scheme}://127.0.0.1:{free_port()},http://127.0.0.1:{member.client}", check_health=is_used)
            self.assertEqual(self.web()("/v3/kv/range", {"key": "YQ=="})[0] == 200, is_used)

    def test_proxies_are_listed_and_registered_as_etcds_are(self):
        """Go's client drops members without a name when it syncs its endpoints."""
        def listed():
            members = json.loads(self.ctl("member", "list", "-w", "json"))["members"]
            return {one["clientURLs"][0]: one.get("name") for one in members}

        member = self.member()
        self.proxy(member)
        self.assertEqual(listed(), {self.at: socket.gethostname()})
        member.put("team/proxies/a", json.dumps({"Op": 0, "Addr": "a:1", "Metadata": '{"name":"of-etcd"}'}))
        member.put("team/proxies/b", json.dumps({"Op": 0, "Addr": "b:1", "Metadata": '{"name":7}'}))
        member.put("proxies/c", json.dumps({"Op": 0, "Addr": "of-another-namespace:1"}))
        self.proxy(member, "--namespace=team/", "--resolver-prefix=proxies", "--resolver-ttl=600")
        until(lambda: listed() == {self.at: socket.gethostname(), "a:1": "of-etcd", "b:1": "b:1"}, what="three proxies")
        registered = json.loads(member.get(f"team/proxies/{self.at}"))
        self.assertEqual(json.loads(registered["Metadata"]), {"name": socket.gethostname()})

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
        self.assertIn("key is not provided", self.web()("/v3/kv/deleterange", {"range_end": b64("\0")})[1])
        self.assertIn("key is not provided", self.web()("/v3/lock/unlock", {})[1])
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
