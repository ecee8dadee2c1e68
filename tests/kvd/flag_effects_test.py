#!/usr/bin/env python3
"""Flags of etcd that must have an effect in kvd, seen from outside.

    flag_effects_test.py KVD
"""
import contextlib
import os
import pathlib
import re
import socket
import sys
import tempfile
import time
import unittest
import urllib.error
import urllib.request

from http2 import GRPC, HEADERS, Connection, field, head, message
from kvd_process import Member, cluster, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))


def metric(member, name):
    with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
        found = re.search(rf"(?m)^{name} (\S+)", answer.read().decode())
    return float(found[1]) if found else 0


class FlagEffects(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="kvd-flags-")
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)

    def start(self, member):
        self.addCleanup(member.end)
        return member.start()

    def member(self, name, *flags, **ports):
        return self.start(Member(KVD, name, self.directory / name, self.directory / f"{name}.out", flags, **ports))

    def test_a_compaction_sleeps_after_each_batch(self):
        """40 old revisions are ten batches. They would be one without the limit, and take milliseconds without the sleep."""
        member = self.member("m", "--compaction-batch-limit=4", "--compaction-sleep-interval=100ms")
        until(member.serves)
        revision = [member.put("key", "value")["header"]["revision"] for _ in range(41)][-1]
        begin = time.monotonic()
        member.call("/v3/kv/compaction", {"revision": revision, "physical": True}, timeout=120)
        self.assertGreater(time.monotonic() - begin, 0.9)

    def test_a_threshold_below_a_millisecond_does_not_turn_warnings_off(self):
        member = self.member("m", "--warning-unary-request-duration=500us")
        until(member.serves)
        member.call("/v3/auth/user/add", {"name": "a", "password": "takes long to hash"})
        until(lambda: "request took too long method=/etcdserverpb.Auth/UserAdd" in member.log(), 30)

    def test_front_ends_that_are_turned_off_serve_nothing(self):
        def answers(member, path, body):
            try:
                return urllib.request.urlopen(f"http://127.0.0.1:{member.client}{path}", body, timeout=60).close() is None
            except urllib.error.HTTPError as error:
                with error:
                    return self.assertEqual(error.code, 404)

        calls = {"/v2/keys/": None, "/v2/members": None, "/v2/stats/self": None, "/v3/cluster/member/list": b"{}", "/ui/": None}
        for number, (flags, left) in enumerate((
                (["--enable-v2=false"], {"/v3/cluster/member/list", "/ui/"}),
                (["--enable-grpc-gateway=false", "--enable-v2"], {"/v2/keys/", "/v2/members", "/v2/stats/self"}),
                (["--enable-grpc-gateway=false"], set()))):
            member = self.member(f"m{number}", *flags)
            until(member.serves)
            self.assertEqual({path for path, body in calls.items() if answers(member, path, body)}, left)

    def test_a_url_for_probes_takes_any_host_name_and_no_grpc(self):
        port = free_port()
        member = self.member("m", "--enable-grpc-gateway=false", f"--listen-client-http-urls=http://127.0.0.1:{port}", "--host-whitelist=127.0.0.1")
        until(lambda: "ready to serve" in member.log())
        probe = urllib.request.Request(f"http://127.0.0.1:{port}/livez", headers={"Host": "10.0.0.7"})
        urllib.request.urlopen(probe, timeout=60).close()
        for at, puts in (port, 0), (member.client, 1):
            with contextlib.closing(Connection(at)) as connection:
                connection.socket.settimeout(60)
                connection.request(1, head("/etcdserverpb.KV/Put", **GRPC), message(field(1, b"k")))
                next(kind for kind, _ in connection.frames() if kind == HEADERS)
            until(lambda puts=puts: metric(member, "etcd_mvcc_put_total") == puts)

    def test_an_unset_variable_starts_no_cluster_and_turns_no_switch(self):
        for flag in "--initial-cluster", "--initial-cluster-state", "--discovery-endpoints", "--client-cert-auth", "--enable-v2":
            member = self.member("m", f"{flag}=")
            self.assertEqual(member.process.wait(timeout=60), 1)
            self.assertRegex(member.log().splitlines()[-1], f"{flag}(: the value)? is empty")
        # Without TLS, its lists restrict nothing.
        member = self.member("m", "--auth-token=", "--cipher-suites=", "--peer-cert-allowed-cn=")
        until(member.serves)
        self.assertIn("--auth-token is empty", member.log())
        member.end()
        member.flags = ["--initial-cluster=", "--initial-cluster-state="]  # it has data now
        until(member.start().serves)

    def test_no_password_of_a_url_is_logged(self):
        url = "http://alice:se:cr@et@127.0.0.1:1"
        for number, flags in enumerate(([f"--discovery-endpoints={url}", "--discovery-token=t"],
                                        [f"--discovery-endpoints={url}", "--discovery-token=t", "--log-format=json"],
                                        [f"--advertise-client-urls=http://127.0.0.1:2,{url}"])):
            member = self.member(f"m{number}", *flags)
            until(lambda member=member: "alice" in member.log(), 60, "the URL is logged")
            self.assertIn("http://alice:xxxxx@127.0.0.1:1", member.log())
            self.assertNotIn("se:cr", member.log())

    def test_repeated_feature_gates_add_up(self):
        member = self.member("m", "--feature-gates=InitialCorruptCheck=true", "--feature-gates=CompactHashCheck=true")
        until(member.serves)
        for gate in "InitialCorruptCheck", "CompactHashCheck":
            until(lambda gate=gate: metric(member, f'etcd_server_feature_enabled{{name="{gate}"\\S*') == 1, 60, gate)

    def test_a_socket_is_shared_only_when_asked_for(self):
        def can_share(port):
            with socket.socket() as other:
                # As kvd does. Without it, an earlier test's connection in TIME_WAIT would block the port.
                other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
                try:
                    other.bind(("127.0.0.1", port))
                except OSError:
                    return False
                return True

        plain, old = self.member("plain"), self.member("old", "--socket-reuse-port")
        until(lambda: plain.serves() and old.serves())
        self.assertEqual([False, False, True, True], [can_share(port) for m in (plain, old) for port in (m.client, m.peer)])
        new = self.member("new", "--socket-reuse-port", client=old.client, peer=old.peer)
        until(lambda: "ready to serve" in new.log() or not new.running())
        old.end()
        self.assertTrue(new.serves(), new.log())

    def test_a_port_with_closing_connections_can_be_used_again(self):
        """That is --socket-reuse-address, which is always on."""
        member = self.member("m", "--socket-reuse-address")
        until(member.serves)
        with socket.create_connection(("127.0.0.1", member.client)) as client:
            client.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
            client.recv(1)
            member.end()
            member.start()
            until(lambda: member.serves() or not member.running())
            self.assertTrue(member.running(), member.log())

    def test_states_are_compared_once_after_each_compaction(self):
        def start(name, *flags):
            (self.directory / name).mkdir()
            return [self.start(member) for member in cluster(KVD, self.directory / name, 2, flags=flags)]

        def checks(members):
            return sum(metric(member, "kvd_corruption_checks_total") for member in members)

        often = "--compact-hash-check-time=100ms"
        off, on = start("off", often), start("on", often, "--compact-hash-check-enabled")
        rare = start("rare", "--compact-hash-check-time=1h", "--compact-hash-check-enabled")
        until(lambda: all(member.serves() for member in off + rare + on))
        self.assertEqual(0, checks(on))
        for count in 1, 2, 3:
            for member, _ in off, rare, on:
                member.call("/v3/kv/compaction", {"revision": member.put("key", "value")["header"]["revision"]})
            until(lambda: checks(on) >= count, what="a comparison")
        self.assertEqual([0, 0], [checks(off), checks(rare)])

    def test_full_log_files_are_rotated_and_the_oldest_are_removed(self):
        def files_after_three_full_ones(name, *flags):
            place = self.directory / name
            place.mkdir()
            for mark in b"abc":
                with open(place / "kvd.log", "ab") as log:
                    log.write(bytes([mark]) * ((1 << 20) - 10 - log.tell() % (1 << 20)))
                member = self.member(f"{name}-member", f"--log-outputs={place}/kvd.log", *flags,
                                     '--log-rotation-config-json={"maxsize": 1, "maxbackups": 2}')
                until(member.serves)
                member.end()
            return {file.name: file.read_text() for file in place.iterdir()}

        self.assertEqual(["kvd.log"], list(files_after_three_full_ones("off")))
        files = files_after_three_full_ones("on", "--enable-log-rotation")
        self.assertIn("starting kvd", files.pop("kvd.log"))
        self.assertEqual({"kvd.1.log": "c", "kvd.2.log": "b"}, {name: text[-1] for name, text in files.items()})

    def test_a_full_log_file_takes_the_lines_until_it_can_be_rotated(self):
        place = self.directory / "logs"
        (obstacle := place / "kvd.1.log").mkdir(parents=True)
        (obstacle / "file").touch()
        (log := place / "kvd.log").write_text("x" * ((1 << 20) - 10))
        log.chmod(0o600)
        (link := self.directory / "link").symlink_to(log)
        member = self.member("m", f"--log-outputs={link}", "--enable-log-rotation",
                             '--log-rotation-config-json={"maxsize": 1, "maxbackups": 1}')
        until(member.serves)
        self.assertRegex(log.read_text()[(1 << 20) - 11:], "^x.*starting kvd")
        self.assertIn("can't rename", member.log())
        obstacle.rename(place / "away")
        until(lambda: member.call("/v3/maintenance/defragment", {}, 60) is not None and obstacle.is_file(), what="a rotation")
        self.assertEqual((link.is_symlink(), log.stat().st_mode & 0o777), (True, 0o600))
        self.assertIn("starting kvd", obstacle.read_text())


if __name__ == "__main__":
    unittest.main()
