#!/usr/bin/env python3
"""All attacks of attacks.py at once. The member keeps its memory budget, its leadership and its regular clients.

usage: hostile_test.py KVD [TEST...]

KVD_TEST_LONG=1 runs each test for ten minutes. KVD_TEST_ATTACKS=commas,resets runs only those attacks.
"""
import contextlib
import http.client
import json
import multiprocessing
import os
import re
import resource
import sys
import tempfile
import time
import unittest
from pathlib import Path

from attacks import ATTACKS, EIGHT_LARGE_IN_JSON, FLOODS, Victim, prepare
from kvd_process import b64, cluster, free_port, succeeds, until

KVD = os.path.abspath(sys.argv.pop(1))
SECONDS = 600 if os.environ.get("KVD_TEST_LONG") else 15
BUDGET_MIB = 256
PATIENCE = 20  # seconds for an honest call, on a machine where all the attackers run too
NAMES = os.environ.get("KVD_TEST_ATTACKS")
CHOSEN = [attack for attack in ATTACKS if not NAMES or attack.__name__ in NAMES.split(",")]


class Honest(http.client.HTTPConnection):
    def __init__(self, port, source="127.0.0.1"):
        super().__init__("127.0.0.1", port, timeout=PATIENCE, source_address=(source, 0))
        self.login = {}

    def call(self, path, body=None):
        self.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), self.login)
        answer = self.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise AssertionError(f"{path}: {answer.status} {text}")
        return json.loads(text)

    def log_in(self, name):
        self.login = {"Authorization": self.call("/v3/auth/authenticate", {"name": name, "password": "p"})["token"]}


class Hostile(unittest.TestCase):
    def start(self, count, *flags, open_files=None):
        """Starts a cluster with the attacks' data. Its leader is `self.member`."""
        directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-hostile-")))
        program = directory / "kvd"
        program.write_text(f"#!/bin/sh\nulimit -n {open_files or resource.getrlimit(resource.RLIMIT_NOFILE)[1]}\nexec '{KVD}' \"$@\"\n")
        program.chmod(0o700)
        self.members = cluster(program, directory, count, flags=[f"--memory-budget={BUDGET_MIB}MiB", "--auto-tls", *flags])
        tls_ports = {member: free_port() for member in self.members}
        for member, port in tls_ports.items():
            member.flags.append(f"--listen-client-urls=http://127.0.0.1:{member.client},https://127.0.0.1:{port}")
            self.addCleanup(member.start().end)
        for member in self.members:
            until(member.serves)
        self.member = until(lambda: next(filter(self.leads, self.members), None), what="a leader")
        self.tls_port = tls_ports[self.member]
        prepare(self.member)

    def leads(self, member):
        status = member.call("/v3/maintenance/status", {})
        return status.get("leader") == status["header"]["member_id"]

    def memory_mib(self, member, name):
        return int(re.search(name + r":\s*(\d+)", Path(f"/proc/{member.process.pid}/status").read_text())[1]) >> 10

    def add_users(self):
        """Returns the tokens of root, and of a guest who may use the attacks' keys."""
        call = self.member.call
        for name in "root", "guest", "service":
            call("/v3/auth/user/add", {"name": name, "password": "p"})
        for name, key, end in ("guest", "/", "0"), ("service", "honest", ""):
            call("/v3/auth/role/add", {"name": name})
            call("/v3/auth/role/grant", {"name": name, "perm": {"permType": "READWRITE", "key": b64(key), "range_end": b64(end)}})
            call("/v3/auth/user/grant", {"user": name, "role": name})
        call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        call("/v3/auth/enable", {})
        return [call("/v3/auth/authenticate", {"name": name, "password": "p"})["token"] for name in ("root", "guest")]

    def withstand(self, attacks, client, also=lambda: None, root=None, at_full_priority=()):
        """`attacks` are pairs of an attack and its victim. `also` is a further step in each round of honest calls."""
        self.assertEqual(client.call("/health")["health"], "true")
        lease = client.call("/v3/lease/grant", {"TTL": 600})
        attackers = [multiprocessing.Process(target=attack, args=(victim,), name=attack.__name__, daemon=True) for attack, victim in attacks]
        for (attack, _), attacker in zip(attacks, attackers):
            attacker.start()
            self.addCleanup(attacker.kill)
            # Real attackers have their own cores. Here, all of them together would take nearly all of the member's.
            if attack not in at_full_priority:
                os.setpriority(os.PRIO_PROCESS, attacker.pid, os.getpriority(os.PRIO_PROCESS, 0) + 15)
        slowest, rounds, end = 0, 0, time.monotonic() + SECONDS
        while time.monotonic() < end:
            begin, value = time.monotonic(), b64(str(rounds))
            client.call("/v3/kv/put", {"key": b64("honest"), "value": value})
            self.assertEqual(client.call("/v3/kv/range", {"key": b64("honest")})["kvs"][0]["value"], value)
            self.assertEqual(client.call("/v3/lease/keepalive", {"ID": lease["ID"]})["result"]["TTL"], "600")
            self.assertEqual(client.call("/health"), {"health": "true", "reason": ""})
            also()
            slowest = max(slowest, time.monotonic() - begin)
            rounds += 1
        for attacker in attackers:
            self.assertTrue(attacker.is_alive(), f"{attacker.name} has ended early")
            attacker.kill()
        for member in self.members:
            self.assertTrue(member.running(), member.log()[-2000:])
        self.assertEqual(client.call("/v3/kv/put", {"key": b64("honest")})["header"]["raft_term"], lease["header"]["raft_term"])
        peak_mib = max(self.memory_mib(member, "VmHWM") for member in self.members)
        print(f"{rounds} rounds of honest calls, the slowest in {slowest:.2f} s; {peak_mib} MiB at most")
        self.assertLess(peak_mib, BUDGET_MIB)
        # The program and its storage may keep half of the budget, and the leases take 16 MiB.
        until(lambda: self.memory_mib(self.member, "VmRSS") < BUDGET_MIB // 2 + 32, what="memory is given back")
        self.assertEqual(len(succeeds(lambda: self.member.call("/v3/kv/range", EIGHT_LARGE_IN_JSON, token=root))["kvs"]), 8)

    def test_from_the_address_of_a_client_that_keeps_its_connection(self):
        self.start(1)
        client = self.enterContext(contextlib.closing(Honest(self.member.client)))
        self.withstand([(attack, Victim(self.member.client, self.tls_port)) for attack in CHOSEN], client, at_full_priority=FLOODS)

    def test_from_strangers_and_a_user_at_a_leader_with_few_files(self):
        # The members share the cores with the attackers, so they get more time than usual.
        self.start(3, "--election-timeout=5000", open_files=1024)
        root, guest = self.add_users()
        attacks = [(attack, Victim(self.member.client, self.tls_port, f"127.{kind}.{number}.1", token))
                   for number, attack in enumerate(CHOSEN) for kind, token in ((1, ""), (2, guest))]
        client = self.enterContext(contextlib.closing(Honest(self.member.client, "127.3.0.1")))
        client.log_in("service")

        def new_connection_passes():
            with contextlib.closing(Honest(self.member.client, "127.4.0.1")) as newcomer:
                self.assertEqual(newcomer.call("/health")["health"], "true")
                newcomer.log_in("root")

        self.withstand(attacks, client, new_connection_passes, root)


if __name__ == "__main__":
    unittest.main(warnings="ignore")
