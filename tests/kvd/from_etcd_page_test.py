#!/usr/bin/env python3
"""Types the commands of docs/from-etcd.md, and fails if a section has one that is left out.

The page names its own hosts and ports, so all of it runs in namespaces. Only paths are changed: each machine has a
directory of its own.

    from_etcd_page_test.py KVD KVCTL DIRECTORY_OF_TODAYS_ETCD
"""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from kvd_process import until

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/from-etcd.md"
HOSTS = {"etcd1 etcd.example": "10.0.2.1", "kvd1.example": "10.0.2.2",
         **{f"m{i}": f"10.0.0.{i}" for i in (1, 2, 3)}, **{f"e{i}": f"10.0.1.{i}" for i in (1, 2, 3)}}
# The text speaks of these, and does not ask to type them.
NAMES = {"kvd --config-file", "kvctl migrate", "kvctl snapshot restore", "etcdctl snapshot save"}


def commands_of(heading):
    """Those of the indented blocks, and those in the text."""
    text = PAGE.read_text(encoding="utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = re.findall(r"(?m)^ {4,}(\S.*)", re.sub(r"(?:\\|(?<=\|))\n +", " ", text))
    return blocks + [one for one in re.findall(r"`((?:kvd|kvctl|etcdctl|etcdutl) [^`]*)`", text) if one not in NAMES]


def flags(name, address, data="/var/lib/etcd"):
    """What an operator has in a unit file."""
    return (f"--name {name} --data-dir {data} --listen-client-urls http://{address}:2379 --listen-peer-urls "
            f"http://{address}:2380 --advertise-client-urls http://{address}:2379")


def alone(name, address):
    return (f"{flags(name, address)} --initial-advertise-peer-urls http://{address}:2380 "
            f"--initial-cluster {name}=http://{address}:2380")


def for_member(command, number):
    """The page has the command for the first member."""
    command = re.sub(r"(--name [me])1", rf"\g<1>{number}", command)
    return re.sub(r"(-urls http://10\.0\.\d)\.1", rf"\1.{number}", command)


class FromEtcd(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="kvd-from-etcd-")
        self.addCleanup(directory.cleanup)
        self.place = pathlib.Path(directory.name)
        self.left = []

    def open(self, heading):
        self.assertEqual([], self.left, "these commands were not typed")
        self.left = commands_of(heading) if heading else []

    def take(self, part):
        """The first command of the open section that has `part` and was not yet typed."""
        found = [command for command in self.left if part in command]
        self.assertTrue(found, f"no command has {part!r}: {self.left}")
        self.left.remove(found[0])
        return found[0]

    def shell(self, command, machine):
        (self.place / machine).mkdir(exist_ok=True)
        return ["bash", "-o", "pipefail", "-c", re.sub("/var/lib/|/tmp/", f"{self.place}/{machine}/", command)]

    def attempt(self, command, machine="first"):
        return subprocess.run(self.shell(command, machine), cwd=self.place, capture_output=True, text=True, timeout=120)

    def type(self, command, machine="first"):
        done = self.attempt(command, machine)
        self.assertEqual(0, done.returncode, f"{command}\n{done.stdout}{done.stderr}")
        return done.stdout

    def start(self, command, machine="first"):
        with open(self.place / "log", "ab") as log:
            process = subprocess.Popen(self.shell("exec " + command, machine), cwd=self.place, stdout=log, stderr=log)
        self.addCleanup(self.stop, process)
        return process

    def stop(self, *processes, number=signal.SIGKILL):
        for process in processes:
            process.send_signal(number)
            process.wait(timeout=120)

    def read(self, host, key):
        """Waits until the host has the key. Returns its value and revision."""
        command = f"kvctl --endpoints {host} --dial-timeout 300ms get {key} -w json --plain"
        try:
            kv = until(lambda: json.loads(self.attempt(command).stdout or "{}").get("kvs"), 60, f"{key} at {host}")[0]
        except AssertionError:
            print((self.place / "log").read_text(errors="replace")[-6000:])
            raise
        return kv["value"], kv["mod_revision"]

    def write(self, host, key):
        until(lambda: self.attempt(f"kvctl --endpoints {host} --dial-timeout 300ms put {key} 1").returncode == 0, 60, key)
        return self.read(host, key)

    def test_in_place_back_and_from_a_backup(self):
        here, unit = "127.0.0.1:2379", alone("m1", "127.0.0.1")
        self.open("In place")
        etcd = self.start("etcd " + unit)
        before = self.write(here, "before")
        self.stop(etcd)
        self.type(self.take("cp -a"))
        etcd = self.start("etcd " + unit)
        trial = self.start(self.take("--force-new-cluster"))
        self.assertEqual(before, self.read("127.0.0.1:12379", "before"))
        self.assertIn("before", self.type(self.take("--keys-only")))
        self.assertRegex(self.type(self.take("12379 endpoint status")), r"\d k?B")
        self.stop(trial)
        self.read(here, "before")
        self.type(self.take("save before.db"))
        self.stop(etcd)
        kvd = self.start("kvd " + unit)
        self.assertEqual(before, self.read(here, "before"))
        status = self.take("endpoint status")
        self.assertIn(", kvd ", self.type(status))
        self.assertEqual(before[1], json.loads(self.type(status + " -w json"))[0]["Status"]["header"]["revision"])
        self.assertRegex(self.type(self.take("endpoint hashkv")), r"2379, \d+")

        # A log that an older kvd has put into etcd's directory.
        self.stop(kvd)
        self.type("cd /var/lib/etcd && mv log member/wal && ln -s /var/lib/etcd/member/wal/log log")
        kvd = self.start("kvd " + unit)
        self.read(here, "before")
        self.assertIn("the raft log is within etcd's directory", (self.place / "log").read_text(errors="replace"))
        self.stop(kvd)
        self.type(self.take("readlink log"))
        self.type("rm -r /var/lib/etcd/member")
        kvd = self.start("kvd " + unit)
        self.assertEqual(before, self.read(here, "before"))

        # Keys of v2, which only an old etcd has.
        old = self.start(f"{OLD_ETCD} --enable-v2 {alone('m1', '10.0.2.1')}", "old")
        put = "curl -sf -X PUT http://10.0.2.1:2379/v2/keys/a%20b/c --data-urlencode 'value=1 & 2'"
        until(lambda: self.attempt(put).returncode == 0)
        self.type(self.take(">v2.json").replace("127.0.0.1", "10.0.2.1"))
        self.stop(old)
        self.type(self.take("jq -r"))
        after = self.read(here, "'/a b/c'")
        self.assertEqual("1 & 2", after[0])

        # Going back.
        self.type(self.take("save after.db"))
        self.stop(kvd)
        self.type(self.take("mv /var/lib/etcd"))
        self.type(self.take("restore after.db"))
        etcd = self.start("etcd " + unit)
        self.assertEqual(after, self.read(here, "'/a b/c'"))
        self.stop(etcd)

        self.open("From a backup")
        self.type(self.take("restore before.db"))
        self.start("kvd " + flags("m1", "127.0.0.1", "/var/lib/kvd"))
        self.assertEqual(before, self.read(here, "before"))
        self.open(None)

    def test_there_and_back_while_clients_go_on(self):
        self.open("While clients go on")
        self.start("etcd " + alone("etcd1", "10.0.2.1"))
        self.write("etcd1:2379", "before")
        self.type(self.take("snapshot save"))
        restore, kvd = self.take("--follow"), self.take("kvd --name")
        for number in 1, 2, 3:
            self.type(for_member(restore, number), f"m{number}")
        members = [self.start(for_member(kvd, number), f"m{number}") for number in (1, 2, 3)]
        meanwhile = self.write("etcd1:2379", "meanwhile")
        self.read("m1:2379", "before")
        following = self.start(self.take("migrate --from"))
        self.assertEqual(meanwhile, self.read("m2:2379", "meanwhile"))
        self.stop(following, number=signal.SIGINT)
        self.type(self.take("--cut-over"))
        self.assertIn("corrupt", self.attempt("kvctl --endpoints etcd1:2379 put late 1").stderr)
        self.write("m3:2379", "after")
        self.type(self.take("alarm disarm"))
        self.write("etcd1:2379", "late")
        # Another cluster follows, and loses its source.
        self.type(re.sub(r",m2=\S+", "", restore).replace("10.0.0.1", "10.0.2.2"), "other")
        self.start(kvd.replace("10.0.0.1", "10.0.2.2"), "other")
        self.read("kvd1.example:2379", "before")
        self.type(self.take("--without-source").replace("...", "kvd1.example:2379"))
        self.write("kvd1.example:2379", "after")

        self.open("Back to etcd while clients go on")
        self.type(self.take("snapshot save"))
        restore = self.take("snapshot restore")
        for number in 1, 2, 3:
            self.type(for_member(restore, number), f"e{number}")
        meanwhile = self.write("m1:2379", "on-the-way-back")
        following = self.start(self.take("--to-etcd"))
        for number in 1, 2, 3:
            self.start("etcd " + flags(f"e{number}", f"10.0.1.{number}"), f"e{number}")
        self.assertEqual(meanwhile, self.read("e2:2379", "on-the-way-back"))
        self.type(self.take("--cut-over"))
        self.assertEqual(0, following.wait(timeout=120))
        self.stop(*members)
        self.assertEqual(meanwhile[1] + 1, self.write("e3:2379", "back")[1])
        self.open(None)

    def test_beside_it(self):
        self.open("Beside it")
        self.start("etcd " + alone("old", "10.0.2.1"))
        self.start("kvd " + alone("new", "10.0.2.2"), "new")
        self.write("etcd.example:2379", "before")
        self.write("kvd1.example:2379", "up")
        self.start(self.take("make-mirror"))
        self.read("kvd1.example:2379", "before")
        self.write("etcd.example:2379", "meanwhile")
        self.read("kvd1.example:2379", "meanwhile")
        self.open(None)


def main():
    global OLD_ETCD
    OLD_ETCD = shutil.which("etcd")
    if "KVD_IN_NAMESPACE" not in os.environ:
        inside = ["unshare", "--map-root-user", "--net", "--mount"]
        if not OLD_ETCD or subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            print("SKIPPED: this needs Debian's etcd, and namespaces")
            return 77
        os.execvpe(inside[0], [*inside, sys.executable, "-B", *sys.argv], {**os.environ, "KVD_IN_NAMESPACE": "1"})
    kvd, kvctl, today = (os.path.abspath(sys.argv.pop(1)) for _ in range(3))
    with tempfile.TemporaryDirectory(prefix="kvd-from-etcd-bin-") as directory:
        programs = pathlib.Path(directory)
        (programs / "kvd").symlink_to(kvd)
        (programs / "kvctl").symlink_to(kvctl)
        # In etcd 3.4, etcdctl does what etcdutl does today.
        (programs / "etcdutl").symlink_to(shutil.which("etcdctl"))
        os.environ.update(PATH=f"{today}:{programs}:{os.environ['PATH']}", HOME=directory, no_proxy="*")
        (programs / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{ip} {name}\n" for name, ip in HOSTS.items()))
        subprocess.run(["mount", "--bind", programs / "hosts", "/etc/hosts"], check=True)
        subprocess.run(["ip", "-batch", "-"], text=True, check=True,
                       input="link set lo up\n" + "".join(f"address add {ip}/32 dev lo\n" for ip in HOSTS.values()))
        return not unittest.main(exit=False).result.wasSuccessful()


if __name__ == "__main__":
    sys.exit(main())
