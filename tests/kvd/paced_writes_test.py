#!/usr/bin/env python3
"""Long files reach the disk in small steps. One large sync would fill the disk's queue, and delay the raft log's syncs.

usage: paced_writes_test.py KVD KVCTL SHIM
SHIM is fault_shim.so, which lists the size of a file each time that a process waits for it.
"""
import base64
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from kvd_process import Member, until

SHIM = os.path.abspath(sys.argv.pop(3))
KVCTL = os.path.abspath(sys.argv.pop(2))
KVD = os.path.abspath(sys.argv.pop(1))

# RocksDB leaves the last mebibyte out of a step, and has another in its buffer.
LARGEST_STEP_BYTES = 5 << 20


class PacedWrites(unittest.TestCase):
    def setUp(self):
        self.directory = Path(tempfile.mkdtemp(prefix="kvd-paced-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.shim = {"LD_PRELOAD": SHIM, "KVD_TEST_SYNCS": str(self.directory / "syncs")}

    def member(self, name, *flags):
        member = Member(KVD, name, self.directory / name, self.directory / f"{name}.log", flags, env=self.shim)
        self.addCleanup(member.end)
        return member

    def filled_member(self, *flags):
        member = self.member("first", *flags)
        until(member.start().serves)
        for number in range(400):
            put = {"key": base64.b64encode(b"k%d" % number).decode(), "value": base64.b64encode(os.urandom(200_000)).decode()}
            member.call("/v3/kv/put", put, timeout=60)
        return member

    def kvctl(self, member, *arguments):
        return subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{member.client}", "--command-timeout=120s", *arguments],
                              env=self.shim, capture_output=True, text=True, timeout=180)

    def steps(self, folder):
        """For each file that was written below `folder`: its size at each wait, by its inode and its name."""
        sizes = {}
        for line in (self.directory / "syncs").read_text().split("\n")[:-1]:
            inode, size, path = line.split(" ", 2)
            sizes.setdefault((inode, Path(path).name.removesuffix(".part")), []).append((int(size), path))
        return [noted for noted in sizes.values() if noted[0][1].startswith(f"{self.directory}/{folder}")]

    def check(self, folder, ending=""):
        """Waits for a long file there."""
        def files():
            found = [noted for noted in self.steps(folder) if noted[0][1].endswith(ending)]
            return any(noted[-1][0] > LARGEST_STEP_BYTES for noted in found) and found

        with self.subTest(folder):
            for noted in until(files, what=f"a long file in {folder}"):
                for (before, _), (size, path) in zip([(0, "")] + noted, noted):
                    self.assertLess(size - before, LARGEST_STEP_BYTES, path)

    def test_a_member_paces_its_tables_backups_and_snapshots(self):
        first = self.filled_member("--backup-schedule=every 1h keep 2", f"--backup-to={self.directory}/backups")
        self.check("first/log", ".sst")
        self.check("first/state", ".sst")

        second = self.member("second")
        url = f"http://127.0.0.1:{second.peer}"
        first.call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True}, timeout=60)
        second.flags = [f"--initial-cluster=first=http://127.0.0.1:{first.peer},second={url}", "--initial-cluster-state=existing"]
        second.start()
        until(lambda: "snapshot installed" in second.log())
        self.check("second", ".sst.part")

        first.end()
        shutil.rmtree(self.directory / "backups")  # so one is due
        first.start()
        self.check("backups")

    def test_kvctl_paces_backups_restores_and_exports(self):
        first = self.filled_member()
        self.kvctl(first, "snapshot", "save", self.directory / "saved").check_returncode()
        self.check("saved")
        self.kvctl(first, "snapshot", "restore", self.directory / "saved", f"--data-dir={self.directory}/restored").check_returncode()
        self.check("restored", ".sst")
        self.kvctl(first, "export", "-o", self.directory / "exported").check_returncode()
        self.check("exported")

        # The kernel reports a failed write only once. So the last sync succeeds.
        self.shim["KVD_TEST_FAULT"] = str(self.directory / "fault")
        (self.directory / "fault").write_text("step")
        (self.directory / "state").mkdir()
        for command in ["snapshot", "save"], ["export", "-o"]:
            self.assertNotEqual(self.kvctl(first, *command, self.directory / "state" / "file").returncode, 0)
            self.assertEqual(os.listdir(self.directory / "state"), [])


if __name__ == "__main__":
    unittest.main()
