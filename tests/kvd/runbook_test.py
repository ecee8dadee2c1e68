#!/usr/bin/env python3
"""Types the commands of docs/runbook.md into a shell, with other ports and the members' real ids.

A full disk is in disk_full_test.py, and the move to https in tls_test.py. usage: runbook_test.py KVD KVCTL
"""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import unittest

from kvd_process import free_port, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))
DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"


def section(page, title):
    return re.search(rf"^#+ {title}\n(.*?)^#", (DOCS / page).read_text(), re.M | re.S)[1]


def commands(page, title):
    return re.findall(r"^ +\$ (.*)$", section(page, title).replace("\\\n", ""), re.M)


class Runbook(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="kvd-runbook-"))
        self.addCleanup(shutil.rmtree, self.folder)
        self.ports, self.members, self.page = {}, {}, []
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(("KVD_", "KVCTL_", "ETCD"))}
        self.env.update(PATH=f"{os.path.dirname(KVD)}:{os.path.dirname(KVCTL)}:{os.environ['PATH']}",
                        KVD_UNSAFE_NO_FSYNC="true", KVCTL_ENDPOINTS=self.local("127.0.0.1:12379"))
        first = textwrap.dedent(section("operations.md", "Three members").split("$ cat m1.yml\n")[1].split("    $")[0])
        (self.folder / "m1.yml").write_text(first)
        self.sh(commands("operations.md", "Three members")[1], local=False)
        for path in self.folder.glob("m?.yml"):
            path.write_text(self.local(path.read_text()))

    def local(self, text):
        return re.sub(r"(?<=:)[123]23(79|80)\b", lambda m: self.ports.get(m[0]) or
                      self.ports.setdefault(m[0], str(free_port())), text)

    def attempt(self, command, local=True):
        return subprocess.run(self.local(command) if local else command, shell=True, cwd=self.folder, env=self.env, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120, check=False)

    def sh(self, command, code=0, local=True):
        done = self.attempt(command, local)
        self.assertEqual(done.returncode, code, f"{command}: {done.stdout}")
        return done.stdout

    def next(self, beginning, member_id=""):
        """The page's next command, which must begin so."""
        command = self.page.pop(0)
        self.assertTrue(command.startswith(beginning), f"{command} is not {beginning}")
        return re.sub(r"\b[0-9a-f]{16}\b", member_id, command)

    def start(self, name, command=None):
        command = self.local(command or f"kvd --config-file {name}.yml").removesuffix("&")
        with open(self.folder / f"{name}.log", "ab") as log:
            process = subprocess.Popen(f"exec {command}", shell=True, cwd=self.folder, env=self.env, stdout=log, stderr=log)
        self.members[name] = process
        self.addCleanup(lambda: (process.kill(), process.wait()))

    def stop(self, name, number=signal.SIGTERM):
        self.members[name].send_signal(number)
        self.members[name].wait(timeout=60)

    def until_it_says(self, command, text):
        until(lambda: text in " ".join(self.attempt(command).stdout.split()), what=f'"{text}" from {command}')

    def start_three(self):
        for name in ("m1", "m2", "m3"):
            self.start(name)
        self.env["KVCTL_ENDPOINTS"] = self.local("127.0.0.1:12379,127.0.0.1:22379,127.0.0.1:32379")
        self.until_it_says("kvctl put greeting hello", "OK")
        for port in (22379, 32379):
            self.until_it_says(f"kvctl --endpoints 127.0.0.1:{port} get greeting", "hello")

    def test_lost_majority(self):
        self.page = commands("runbook.md", "Lost majority")
        self.start_three()
        for name in ("m1", "m3"):
            self.stop(name, signal.SIGKILL)
            shutil.rmtree(self.folder / f"{name}.kvd")
        self.until_it_says(self.next("kvctl doctor") + " --dial-timeout 500ms", "go on with m2")
        self.until_it_says(self.next("curl"), "missing: m1, m3")
        self.stop("m2")
        self.assertEqual(self.sh(self.next("kvctl snapshot status")).split(", ")[2], "1")
        self.start("m2", self.next("kvd"))
        self.until_it_says("kvctl get greeting", "hello")
        self.stop("m2")
        self.start("m2")
        self.env["KVCTL_ENDPOINTS"] = self.local(self.next("export KVCTL_ENDPOINTS=").split("=")[1])
        self.until_it_says("kvctl get greeting", "hello")
        added = self.sh(self.next("kvctl member add")).split()[1]
        self.start("m1", self.next("kvd"))
        self.assertIn("promoted", self.sh(self.next("kvctl member promote", added)))
        self.until_it_says("kvctl --endpoints 127.0.0.1:12379 get greeting", "hello")
        self.assertEqual(self.page, [])

    def test_members_that_keep_their_connections_but_do_not_answer_are_missing(self):
        self.start_three()
        for name in ("m1", "m3"):
            self.members[name].send_signal(signal.SIGSTOP)
        self.until_it_says("curl -s -m 2 127.0.0.1:22379/health", "missing: m1, m3")

    def test_a_ca_that_expires(self):
        for command in commands("operations.md", "Certificates"):
            self.sh(command.replace("-days 3650", "-days 10"))
        self.start("m1", "kvd --listen-client-urls http://127.0.0.1:12379 --listen-peer-urls https://127.0.0.1:12380 --name m1 "
                         "--peer-cert-file m1-peer.pem --peer-key-file m1-peer-key.pem --peer-trusted-ca-file peer-ca.pem")
        self.until_it_says("kvctl doctor", "the peer CA of m1 expires in 9 days")

    def test_full_quota(self):
        self.page = commands("runbook.md", "Full disk or quota")[1:]
        self.start("m1", "kvd --config-file m1.yml --quota-backend-bytes 20MB --initial-cluster m1=http://127.0.0.1:12380")
        self.until_it_says("head -c 1400000 /dev/urandom | kvctl put large", "'kvctl doctor' says which")
        advice = " ".join(self.sh(self.next("kvctl doctor"), code=1).split())
        self.assertIn("m1 has reached its quota", advice)
        self.next("kvctl compaction")
        self.sh(re.search(r"kvctl compaction \d+", advice)[0])
        for beginning in ("kvctl defrag", "kvctl alarm disarm", "kvctl put"):
            self.sh(self.next(beginning))
        self.assertEqual(self.page, [])

    def test_damaged_member(self):
        self.page = commands("runbook.md", "Damaged member")
        self.start_three()
        self.stop("m3")
        for path in self.folder.glob("m3.kvd/state*/*.sst"):
            path.write_bytes(bytes(byte ^ 1 for byte in path.read_bytes()))
        self.assertRegex(self.sh("kvd --config-file m3.yml", code=1), r'Corruption.*m3\.kvd/.*see "Damaged member"')
        self.until_it_says("kvctl put greeting again", "OK")
        damaged = re.search(r"^(\w+), started, m3,", self.sh(self.next("kvctl member list")), re.M)[1]
        self.until_it_says(self.next("kvctl member remove", damaged), "removed from cluster")
        self.sh(self.next("mv"))
        self.until_it_says(self.next("kvctl member add"), "added to cluster")
        self.start("m3", self.next("kvd"))
        compare = self.next("kvctl endpoint hashkv")

        def equal():
            done = self.attempt(compare)
            return done.returncode == 0 and len({line.split(", ", 1)[1] for line in done.stdout.splitlines()}) == 1

        until(equal, what="equal hashes")
        self.sh(self.next("kvctl alarm disarm"))
        self.assertEqual(self.page, [])
        self.stop("m3")
        self.start("m3")
        self.until_it_says("kvctl --endpoints 127.0.0.1:32379 get greeting", "again")
        log = (self.folder / "m3.log").read_text()
        self.assertIn("snapshot installed", log)
        for name in ("m1", "m2"):
            self.until_it_says(f"cat {name}.log", f"a member was removed member={damaged}")
        self.assertNotIn("finishing the installation", log, "an ordinary restart must not look like a repair")

    def test_expired_certificate(self):
        self.page = commands("runbook.md", "Expired certificates")
        for command in commands("operations.md", "Certificates"):
            self.sh(command.replace("-days 365 -extfile m1.ext", "-days -1 -extfile m1.ext"))
        self.start("m1", "kvd --listen-client-urls https://127.0.0.1:12379 --listen-peer-urls http://127.0.0.1:12380 "
                         "--cert-file m1.pem --key-file m1-key.pem")
        self.env.update(KVCTL_ENDPOINTS=self.local("https://127.0.0.1:12379"), KVCTL_CACERT="ca.pem")
        doctor = self.next("kvctl doctor") + " --dial-timeout 500ms"
        self.until_it_says(doctor, "expired 1 day ago")
        self.assertIn("Renew the expired certificate first", self.sh(doctor, code=1))
        self.sh(self.next("openssl x509 -in"))
        self.sh(self.next("openssl x509 -req"))
        self.until_it_says(self.next("kvctl put"), "OK")
        self.assertEqual(self.page, [])


if __name__ == "__main__":
    unittest.main()
