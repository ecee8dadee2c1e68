#!/usr/bin/env python3
"""Members whose names resolve slowly or to several addresses. The test runs in its own network and mount namespaces; exits
with 77, "skipped", where these are not allowed.

usage: addresses_test.py KVD
"""
import os
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.request
from pathlib import Path

from kvd_process import Member, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))
HOST = "member.test"


class Addresses(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-addresses-")))
        self.members = [Member(KVD, name, self.directory / name, self.directory / f"{name}.log") for name in ("a", "b")]

    def replace(self, files):
        for name, text in files.items():
            (self.directory / name).write_text(text)
            subprocess.run(["mount", "--bind", self.directory / name, f"/etc/{name}"], check=True)
            self.addCleanup(subprocess.run, ["umount", f"/etc/{name}"])

    def form_cluster(self):
        urls = ",".join(f"{member.name}=http://{HOST}:{member.peer}" for member in self.members)
        for member in self.members:
            member.flags = [f"--initial-cluster={urls}", f"--initial-advertise-peer-urls=http://{HOST}:{member.peer}"]
            self.addCleanup(member.start().end)
        for member in self.members:
            until(member.serves, what="a quorum")

    def need_ipv6(self):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("this machine has no IPv6")

    def drop_ipv6(self, port):
        """The kernel drops new connections to a port whose queue is full."""
        self.enterContext(socket.create_server(("::1", port), family=socket.AF_INET6, backlog=0))
        self.enterContext(socket.create_connection(("::1", port)))

    def test_a_name_server_that_is_down_only_delays_them(self):
        self.enterContext(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", 53))
        self.replace({"resolv.conf": "nameserver 127.0.0.1\noptions timeout:2 attempts:1\n", "nsswitch.conf": "hosts: dns files\n",
                      "hosts": f"127.0.0.1 {HOST}\n"})
        self.form_cluster()

    def test_an_address_that_drops_packets_is_passed_over(self):
        self.need_ipv6()
        self.replace({"hosts": f"::1 {HOST}\n127.0.0.1 {HOST}\n"})
        for member in self.members:
            self.drop_ipv6(member.peer)
            self.drop_ipv6(member.client)
        self.form_cluster()
        address = f"127.0.0.1:{free_port()}"
        words = [KVD, "gateway", "start", f"--endpoints={HOST}:{self.members[0].client}", f"--listen-addr={address}"]
        gateway = self.enterContext(subprocess.Popen(words, stderr=subprocess.PIPE))
        self.addCleanup(gateway.kill)
        self.assertIn(b"ready to proxy", gateway.stderr.readline())
        urllib.request.urlopen(f"http://{address}/version", timeout=120).close()

    def test_the_wildcard_of_ipv4_serves_ipv6_too(self):
        self.need_ipv6()
        member = self.members[0]
        member.flags = [f"--listen-client-urls=http://0.0.0.0:{member.client}", f"--listen-peer-urls=http://0.0.0.0:{member.peer}",
                        f"--advertise-client-urls=http://[::1]:{member.client}", f"--initial-advertise-peer-urls=http://[::1]:{member.peer}"]
        self.addCleanup(member.start().end)
        until(member.serves)
        for port in member.client, member.peer:
            socket.create_connection(("::1", port), 120).close()

    def test_it_fails_if_another_program_has_its_port_for_ipv6(self):
        self.need_ipv6()
        member = self.members[0]
        self.enterContext(socket.create_server(("::1", member.client), family=socket.AF_INET6))
        member.flags = [f"--listen-client-urls=http://0.0.0.0:{member.client}", f"--advertise-client-urls=http://[::1]:{member.client}"]
        self.addCleanup(member.start().end)
        self.assertEqual(member.process.wait(60), 1)
        self.assertIn("in use", member.log())


if __name__ == "__main__":
    if "KVD_IN_NAMESPACE" not in os.environ:
        inside = ["unshare", "--map-root-user", "--net", "--mount"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            print("SKIPPED: namespaces are not allowed here")
            sys.exit(77)
        os.execvpe("unshare", [*inside, sys.executable, "-B", sys.argv[0], KVD, *sys.argv[1:]], {**os.environ, "KVD_IN_NAMESPACE": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    unittest.main()
