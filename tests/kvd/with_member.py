"""A member with its data directory and a backup, for tests of files. Takes KVD and KVCTL from the command line."""
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from kvd_process import Member, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))


def kvctl(*arguments, **settings):
    return subprocess.run([KVCTL, *arguments], capture_output=True, text=True, timeout=120, **settings)


class WithMember(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-damaged-")))
        self.data, self.backup = self.directory / "data", self.directory / "backup.db"
        self.member = Member(KVD, "m", str(self.data), str(self.directory / "m.log"))
        self.addCleanup(self.member.end)

    def start(self):
        self.member.end()
        self.member.start()
        until(lambda: not self.member.running() or self.member.serves(), what="the member serves or ends")
        return self.member.running()

    def expect_refusal(self, words):
        self.assertFalse(self.start())
        self.assertEqual(self.member.process.returncode, 1, self.member.log())
        self.assertIn(words, self.member.log())

    def save(self):
        return kvctl(f"--endpoints=127.0.0.1:{self.member.client}", "snapshot", "save", self.backup)

    def make_backup(self):
        self.start()
        self.member.put("k", "v")
        self.assertEqual(self.save().returncode, 0)
        self.member.end(signal.SIGTERM)
        shutil.rmtree(self.data)

    def restore(self, *flags):
        return kvctl("snapshot", "restore", self.backup, "--name=m", f"--data-dir={self.data}", *flags)
