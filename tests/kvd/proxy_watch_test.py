#!/usr/bin/env python3
"""The joined watches of kvd grpc-proxy: many of them cost little, and one client does not hold up the others."""
import collections
import contextlib
import itertools
import os
import pathlib
import signal
import socket
import threading
import time
import types
import unittest
from concurrent import futures

import grpc

from http2 import DATA, END_HEADERS, END_STREAM, GRPC, HEADERS, WINDOW_UPDATE, Connection, field, frame, head, message, varint
from json_stream import JsonStream
from kvd_process import b64, cluster, free_port, until
from proxy_case import KVD, ProxyCase, peak_mib


class JoinedWatches(ProxyCase):
    def join_watches(self, count, create):
        """Makes equal watches, whose answers are never read."""
        connection = self.enterContext(contextlib.closing(Connection(self.port, window=0)))
        connection.socket.settimeout(120)
        for number in range(count // 100):
            connection.request(2 * number + 1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, create)) * 100, end=False)
        until(lambda: self.metric("etcd_grpc_proxy_watchers_coalescing_total") >= count - 1, seconds=120, what="the watches")

    def seconds_of_joining(self, member, proxy, namespace=""):
        """The CPU time of the thread of joined watches, once it has passed on all events so far."""
        with JsonStream(self.port) as stream:
            stream.send({"create_request": {"key": b64("last")}})
            stream.result()
            member.put(namespace + "last", "", timeout=60)
            stream.result()
        thread = next(t for t in pathlib.Path(f"/proc/{proxy.pid}/task").iterdir() if (t / "comm").read_text() == "kvd-proxy-watch\n")
        return sum(map(int, (thread / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def put_many(self, member, prefix):
        """Returns the revision after 10,000 keys."""
        for first in range(0, 10_000, 100):
            puts = [{"request_put": {"key": b64(f"{prefix}{number}")}} for number in range(first, first + 100)]
            answer = member.call("/v3/kv/txn", {"success": puts}, timeout=60)
        return int(answer["header"]["revision"])

    def test_a_namespace_is_removed_once_for_equal_watches(self):
        member = self.member("--unsafe-no-fsync")
        self.put_many(member, "team/k")
        proxy = self.proxy(member, "--namespace=team/")
        self.join_watches(2000, field(1, b"k") + field(2, b"l"))
        before = self.seconds_of_joining(member, proxy, "team/")
        member.call("/v3/kv/deleterange", {"key": b64("team/k"), "range_end": b64("team/l")}, timeout=60)
        self.assertLess(self.seconds_of_joining(member, proxy, "team/") - before, 0.5)

    def test_a_stream_with_many_watches_gets_each_event_once(self):
        member = self.member()
        self.proxy(member)
        stream = self.stream()
        for _ in range(100):
            stream.send({"create_request": {"key": b64("k")}})
            stream.result()
        member.call("/v3/kv/compaction", {"revision": [member.put("other", "") for _ in range(3)][-1]["header"]["revision"]})
        revisions = [member.put("k", value, timeout=60)["header"]["revision"] for value in ("v" * 1_000_000, "")]
        seen = collections.defaultdict(list)
        while sum(map(len, seen.values())) < 200:
            result = stream.result()
            seen[result.get("watch_id")] += [event["kv"]["mod_revision"] for event in result["events"]]
        self.assertEqual(list(seen.values()), [revisions] * 100)

    def test_a_negative_start_and_an_empty_range_are_refused_as_by_a_member(self):
        member = self.member()
        self.proxy(member)
        for wanted in {"start_revision": -1}, {"range_end": b64("k")}, {"range_end": b64("a")}:
            answers = []
            for port in member.client, self.port:
                with JsonStream(port) as stream:
                    stream.send({"create_request": {"key": b64("k"), **wanted}})
                    answers.append(stream.result() | {"header": None})
            self.assertEqual(*answers)

    def test_watches_of_the_future_cost_nothing_until_then(self):
        member = self.member("--unsafe-no-fsync")
        proxy = self.proxy(member)
        self.join_watches(50_000, field(1, b"k") + b"\x18" + varint(1 << 60))
        before = self.seconds_of_joining(member, proxy)
        for _ in range(2000):
            member.put("k", "", timeout=60)
        self.assertLess(self.seconds_of_joining(member, proxy) - before, 1)

    def test_watches_that_begin_within_a_response_share_its_rest(self):
        member = self.member("--unsafe-no-fsync")
        revision = self.put_many(member, "k")
        proxy = self.proxy(member)
        self.join_watches(2000, field(1, b"k") + field(2, b"l") + b"\x18" + varint(revision + 6))
        calls = [("Put", field(1, b"k"))] * 5 + [("DeleteRange", field(1, b"k") + field(2, b"l"))]
        writer = self.enterContext(contextlib.closing(Connection(member.client)))
        writer.send(b"".join(frame(HEADERS, END_HEADERS, 2 * number + 1, head(f"/etcdserverpb.KV/{method}", **GRPC)) +
                             frame(DATA, END_STREAM, 2 * number + 1, message(body))
                             for number, (method, body) in enumerate(calls)))  # at once, so they reach the proxy together
        until(lambda: member.get("k0") is None, what="the deletion")
        self.seconds_of_joining(member, proxy)
        self.assertLess(peak_mib(proxy), 128)

    def test_short_events_count_with_what_they_take_before_they_are_encoded(self):
        member = self.member("--unsafe-no-fsync")
        for _ in range(60):
            member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(chr(n))}} for n in range(1, 128)]}, timeout=60)
        proxy = self.proxy(member, "--memory-budget=128MiB")

        def read(number):
            with contextlib.suppress(OSError, StopIteration, KeyError), JsonStream(self.port) as stream:
                for watch in range(10):
                    stream.send({"create_request": {"key": b64("\1"), "range_end": b64(f"\x7f{number}.{watch}"), "start_revision": 2}})
                done = 0
                for line in stream.lines:  # or until it is refused
                    done += b'"mod_revision":"61"' in line
                    if done == 10 or b'"error"' in line:
                        break

        with futures.ThreadPoolExecutor(200) as pool:
            list(pool.map(read, range(200)))
        self.assertLess(peak_mib(proxy), 160)  # it took 272

    def test_one_network_cannot_take_all_room_for_joined_watches(self):
        self.proxy(self.member(), "--memory-budget=128MiB")
        hoarder = self.stream()

        def is_made(stream, key):
            stream.send({"create_request": {"key": b64(key)}})
            return not stream.result().get("canceled")

        for key_bytes in 200_000, 20_000, 2000, 200, 1:
            while is_made(hoarder, "k" * key_bytes):
                pass
        with JsonStream(self.port, source="127.1.0.1") as other:
            self.assertTrue(is_made(other, "other"))

    def test_watches_that_fill_the_member_keep_no_other_client_out(self):
        member = self.member("--memory-budget=128MiB")
        self.proxy(member)
        hoarder, other, earlier = self.stream(), self.stream(), self.stream()
        earlier.send({"create_request": {"key": b64("keeps the shared stream open")}})
        earlier.result()
        numbers = itertools.count()
        for key_bytes in 20_000, 500:  # long keys are refused sooner
            refused = 0
            while refused < 200:
                hoarder.send({"create_request": {"key": b64(f"{next(numbers)}".ljust(key_bytes, "k"))}})
                while "created" not in hoarder.result():
                    refused += 1
        with JsonStream(self.port, source="127.1.0.1") as distant:
            for stream in other, distant:
                for number in range(400):
                    stream.send({"create_request": {"key": b64(f"{id(stream)}/{number}" + "k" * 100)}})
                    self.assertNotIn("canceled", stream.result())
                revision = member.put(f"{id(stream)}/399" + "k" * 100, "")["header"]["revision"]
                self.assertIn("events", stream.result())
                stream.send({"progress_request": {}})
                self.assertEqual(stream.result()["header"]["revision"], revision)

    def test_so_do_those_of_many_networks_that_leave_no_room_at_all(self):
        member = self.member("--memory-budget=128MiB")
        self.proxy(member)
        hoarders = [self.enterContext(JsonStream(self.port, source=f"127.2.{number}.1")) for number in range(100)]
        for key_bytes in 100_000, 10_000, 1000:
            for round_ in range(10):
                for number, hoarder in enumerate(hoarders):
                    hoarder.send({"create_request": {"key": b64(f"{number}/{round_}".ljust(key_bytes, "k"))}})
                    while "created" not in hoarder.result():
                        pass
        with JsonStream(self.port, source="127.1.0.1") as other:
            for number in range(3):
                key = f"other/{number}".ljust(10_000, "k")
                other.send({"create_request": {"key": b64(key)}})
                self.assertNotIn("canceled", other.result())
                member.put(key, "")
                self.assertIn("events", other.result())

    def test_a_heavy_client_loses_only_the_room_that_a_light_one_needs(self):
        member = self.member("--memory-budget=128MiB")
        self.proxy(member)
        heavy, numbers, refused = self.stream(), itertools.count(), 0
        while refused < 10:
            heavy.send({"create_request": {"key": b64(f"{next(numbers)}".ljust(20_000, "k"))}})
            while "created" not in heavy.result():
                refused += 1
        before = self.watchers(member)
        # Now the member is far shorter of memory than the heavy client has made it.
        direct = self.enterContext(JsonStream(member.client))
        for _ in range(4000):
            direct.send({"create_request": {"key": b64(f"{next(numbers)}".ljust(500, "k"))}})
            before += "canceled" not in direct.result()
        with JsonStream(self.port, source="127.1.0.1") as light:
            key = "light".ljust(30_000, "k")
            light.send({"create_request": {"key": b64(key)}})
            light.result()
            member.put(key, "")
            self.assertIn("events", light.result())
        self.assertGreater(self.watchers(member), before - 50)

    def test_a_watch_waits_until_a_full_member_has_made_room(self):
        member = self.member("--memory-budget=128MiB")
        self.proxy(member)
        honest = self.stream()
        for number in range(100):  # a member never refuses the first few
            honest.send({"create_request": {"key": b64(f"early/{number}")}})
            honest.result()
        # The member sees these as the proxy's own, because they come from its address.
        hoarders, numbers = [self.enterContext(JsonStream(member.client)) for _ in range(8)], itertools.count()
        for key_bytes, at_once in (100_000, 1), (500, 100):  # long keys are refused sooner
            for hoarder in hoarders:
                with contextlib.suppress(ConnectionError, StopIteration):
                    answers = []
                    while not any("canceled" in answer for answer in answers):
                        for _ in range(at_once):
                            hoarder.send({"create_request": {"key": b64(f"{next(numbers)}".ljust(key_bytes, "k"))}})
                        answers = [hoarder.result() for _ in range(at_once)]
        for number in range(1000):
            honest.send({"create_request": {"key": b64(f"late/{number}".ljust(500, "k"))}})
            self.assertNotIn("canceled", honest.result())
        member.put("late/999".ljust(500, "k"), "")
        self.assertIn("events", honest.result())

    def drained_watches(self, creates, source=None):
        """Makes the watches on one stream. Returns it, with the revisions that each has had and with those of answers
        about progress. A thread keeps adding to them."""
        stream = self.enterContext(JsonStream(self.port, source=source))
        seen, progress = collections.defaultdict(list), []
        for first in range(0, len(creates), 100):
            for create in creates[first:first + 100]:
                stream.send({"create_request": create})
            for _ in creates[first:first + 100]:
                self.assertNotIn("canceled", stream.result())

        def read():
            with contextlib.suppress(OSError, ValueError, StopIteration):
                while True:
                    result = stream.result()
                    if result.get("watch_id") == "-1":
                        progress.append(int(result["header"]["revision"]))
                    else:
                        seen[result.get("watch_id")] += [event["kv"]["mod_revision"] for event in result.get("events", [])]
        reader = threading.Thread(target=read)
        reader.start()
        self.addCleanup(reader.join)
        self.addCleanup(stream.socket.shutdown, socket.SHUT_RDWR)
        return stream, seen, progress

    def test_a_client_that_makes_events_late_moves_to_another_stream_and_misses_none(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member)
        count = 5000
        busy = [{"key": b64(f"a{number}"), "range_end": b64("l")} for number in range(count)]
        heavy, seen, progress = self.drained_watches([*busy, {"key": b64("quiet")}], "127.1.0.1")
        # It has the keys of a heavy watch, which must not take it along.
        light = self.stream()
        light.send({"create_request": {"key": b64("a0"), "range_end": b64("l")}})
        light.result()
        until(lambda: self.watchers(member) == count + 1, what="the member has the watches")
        revisions = []

        def put_and_see_second_stream():
            revisions.extend(member.put("k", "", timeout=60)["header"]["revision"] for _ in range(10))
            return self.count(member, "grpc_server_started_total", "Watch") == 2
        until(put_and_see_second_stream, seconds=30, what="a second stream")
        until(lambda: len(seen) == count and all(revisions[-1] in own[-1:] for own in list(seen.values())), seconds=300, what="all events")
        self.assertEqual({tuple(own) for own in seen.values()}, {tuple(revisions)})
        got = []
        while len(got) < len(revisions):
            got += [event["kv"]["mod_revision"] for event in light.result()["events"]]
        self.assertEqual(got, revisions)
        self.assertEqual(self.metric("kvd_grpc_proxy_heavy_streams_total"), 1)
        # Its quiet watch moves too, and needs no history for that.
        now = [int(member.put("other", "")["header"]["revision"]) for _ in range(3)][-1]
        member.call("/v3/kv/compaction", {"revision": revisions[-1]})
        until(lambda: heavy.send({"progress_request": {}}) or now in progress, seconds=60, what="the progress of all watches")
        self.assertEqual(progress, sorted(progress))
        revision = member.put("quiet", "")["header"]["revision"]
        until(lambda: seen.get(str(count)), seconds=60, what="the event of the quiet watch")
        self.assertEqual(seen[str(count)], [revision])

    def test_so_does_one_whose_watches_begin_in_the_future(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member)
        self.drained_watches([{"key": b64(f"a{number}"), "range_end": b64("l"), "start_revision": 1 << 40} for number in range(5000)])
        until(lambda: [member.put("k", "", timeout=60) for _ in range(10)] and self.count(member, "grpc_server_started_total", "Watch") == 2,
              seconds=30, what="a second stream")

    def test_a_proxy_that_is_behind_sends_the_events_of_equal_watches_together(self):
        member = self.member("--unsafe-no-fsync")
        self.proxy(member)
        count, puts = 20_000, 100
        connection = self.enterContext(contextlib.closing(Connection(self.port, window=1 << 30)))
        connection.socket.settimeout(120)
        connection.send(frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))
        threading.Thread(target=connection.discard_answers, daemon=True).start()
        for number in range(count // 100):
            connection.request(2 * number + 1, head("/etcdserverpb.Watch/Watch", **GRPC), message(field(1, field(1, b"k"))) * 100, end=False)
        until(lambda: self.metric("etcd_grpc_proxy_watchers_coalescing_total") >= count - 1, seconds=120, what="the watches")
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k")}})
        stream.result()

        def sends_together():
            # One at a time, so that the member sends a response for each.
            revisions = [member.put("k", "", timeout=60)["header"]["revision"] for _ in range(puts)]
            responses = []
            while sum(map(len, responses)) < puts:
                responses.append([event["kv"]["mod_revision"] for event in stream.result()["events"]])
            self.assertEqual(list(itertools.chain(*responses)), revisions)
            return len(responses) < puts // 2
        until(sends_together, seconds=60, what="few responses")

    def test_an_answer_of_etcd_about_progress_does_not_hold_for_a_later_watch(self):
        header = field(1, b"\x18\x0a")  # revision 10
        progress = header + b"\x10" + varint((1 << 64) - 1)
        asked = threading.Event()

        def watch(requests, _):
            watches = 0
            for request in requests:
                if request.startswith(b"\x1a"):
                    asked.set()
                    yield from [progress] * (watches == 2)
                    continue
                own = header + b"\x10" + varint(watches)
                watches += 1
                yield own + b"\x18\1"
                if watches == 2:
                    yield progress  # it has waited behind events
                    time.sleep(1)  # for a proxy that would pass it on
                    yield own + field(11, field(2, field(1, b"k") + b"\x18\2"))
        etcd = types.SimpleNamespace(client=free_port())
        server = grpc.server(futures.ThreadPoolExecutor(4), [
            grpc.method_handlers_generic_handler("etcdserverpb.KV", {"Range": grpc.unary_unary_rpc_method_handler(lambda *_: header)}),
            grpc.method_handlers_generic_handler("etcdserverpb.Watch", {"Watch": grpc.stream_stream_rpc_method_handler(watch)})])
        server.add_insecure_port(f"127.0.0.1:{etcd.client}")
        server.start()
        self.addCleanup(server.stop, 0)
        self.proxy(etcd)
        self.stream().send({"create_request": {"key": b64("other")}})
        self.assertTrue(asked.wait(60))
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k"), "start_revision": 2}})
        stream.send({"progress_request": {}})
        answers = [stream.result()]
        while answers[-1]["header"]["revision"] != "10" or answers[-1].get("watch_id") != "-1":
            answers.append(stream.result())
            if answers[-1].get("watch_id") == "-1":
                time.sleep(0.05)
                stream.send({"progress_request": {}})
        self.assertTrue(any("events" in answer for answer in answers), answers)


class Outages(ProxyCase):
    def test_a_new_watch_and_a_put_wait_for_the_member(self):
        member = self.member()
        self.proxy(member)
        member.end()
        stream = self.stream()
        stream.send({"create_request": {"key": b64("k"), "start_revision": 1}})
        channel = self.enterContext(grpc.insecure_channel(self.at))
        put = channel.unary_unary("/etcdserverpb.KV/Put").future(field(1, b"k"), timeout=120)
        for _ in range(2):  # each lasts as long as an attempt of those two
            self.assertIn("can't be reached", self.web()("/v3/kv/range", {"key": b64("k")})[1])
        member.start()
        self.assertNotIn("canceled", stream.result())
        put.result()
        self.assertEqual(stream.result()["events"][0]["kv"]["key"], b64("k"))
        self.assertIn("true", self.page("/proxy/health"))

    def test_a_login_without_a_quorum_gets_an_error_that_gos_watches_survive(self):
        members = cluster(KVD, self.directory, 2)
        for member in members:
            self.addCleanup(member.start().end)
        until(members[0].serves)
        members[1].end()
        channel = self.enterContext(grpc.insecure_channel(f"127.0.0.1:{members[0].client}"))
        login = channel.unary_unary("/etcdserverpb.Auth/Authenticate")
        of_go, other = [login.future(b"", timeout=120, metadata=sent) for sent in ([("client-api-version", "3.7")], [])]
        self.assertEqual(of_go.code(), grpc.StatusCode.UNAVAILABLE)
        self.assertRegex(of_go.details(), "^etcdserver: .*: log in again$")
        self.assertNotIn("log in again", other.details())

    def test_so_does_a_login_that_waits_while_its_member_stops(self):
        first, second = cluster(KVD, self.directory, 2)
        for member in first, second:
            self.addCleanup(member.start().end)
        until(first.serves)
        second.end()
        channel = self.enterContext(grpc.insecure_channel(f"127.0.0.1:{first.client}"))
        answered = channel.unary_unary("/etcdserverpb.Maintenance/Status")
        answered(b"", timeout=120)
        login = channel.unary_unary("/etcdserverpb.Auth/Authenticate").future(b"", 120, [("client-api-version", "3.7")])
        answered(b"", timeout=120)  # so the login has arrived
        first.end(signal.SIGTERM)
        self.assertRegex(login.details(), "^etcdserver: [^:]*: log in again$")

    def test_so_does_a_watch_that_needs_a_leader_at_a_member_that_starts(self):
        first, second = cluster(KVD, self.directory, 2)
        self.addCleanup(first.start().end)
        until(first.health)

        def refusal(port):
            with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
                metadata = [("client-api-version", "3.7"), ("hasleader", "true")]
                watch = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([field(1, field(1, b"k"))]), timeout=120, metadata=metadata)
                with self.assertRaises(grpc.RpcError) as refused:
                    list(watch)
                return refused.exception.details()

        self.assertEqual(refusal(first.client), "etcdserver: no leader yet")
        self.addCleanup(second.start().end)
        until(first.serves)
        self.proxy(first)
        second.end()
        self.assertEqual([refusal(first.client), refusal(self.port)], ["etcdserver: no leader"] * 2)


if __name__ == "__main__":
    unittest.main()
