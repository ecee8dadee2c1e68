"""What the tests of scheduled backups share. Takes KVD and KVCTL from the command line."""
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request

from kvd_process import Member, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))


def metric(member, name):
    with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=10) as answer:
        found = re.search(rf"^{re.escape(name)} (\S+)$", answer.read().decode(), re.M)
    return float(found[1]) if found else None


class BackupCase(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-scheduled-")
        self.addCleanup(shutil.rmtree, self.directory)

    def path(self, name):
        return os.path.join(self.directory, name)

    def start(self, name, *flags, env=None):
        member = Member(KVD, name, self.path(name), self.path(f"{name}.log"), env=env, flags=["--unsafe-no-fsync", *flags])
        self.addCleanup(member.end)
        member.start()
        until(member.serves)
        return member

    def kvctl(self, *args, **env):
        return subprocess.run([KVCTL, *args], capture_output=True, text=True, timeout=60, check=False,
                              env={**os.environ, "TMPDIR": self.directory, **env})

    def restore(self, place, *how, **env):
        """A new data directory; by default with the newest state."""
        data = tempfile.mkdtemp(dir=self.directory)
        done = self.kvctl("snapshot", "restore", *(how or ["--latest"]), place, "--data-dir", data, **env)
        self.assertEqual(done.returncode, 0, done.stderr)
        return data

    def restored(self, place, key, *how, **env):
        """The value of a key in a member that is made by restore()."""
        data = self.restore(place, *how, **env)
        member = Member(KVD, "default", data, data + ".log", flags=["--unsafe-no-fsync"])
        self.addCleanup(member.end)
        member.start()
        until(member.serves)
        value = member.get(key)
        member.end()
        return value
