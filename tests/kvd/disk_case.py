"""A test case with small disks. Takes the path of kvd from the command line.

Each disk is a tmpfs. A test that may not mount one is skipped.
"""
import base64
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request

from kvd_process import Refused, Unreachable

KVD = os.path.abspath(sys.argv.pop(1))
NO_SPACE = "etcdserver: mvcc: database space exceeded"
SMALL_MEMTABLES = ["--memory-budget=128MiB"]
NO_SPACE_SEEN = "the disk is nearly full"


def value_of(number, size=16 << 10):
    """Text that does not compress."""
    state, parts = number * 2654435761 + 12345, []
    while len(parts) * 8 < size:
        state = (state * 6364136223846793005 + 1442695040888963407) % (1 << 64)
        parts.append(f"{state >> 32:08x}")
    return "".join(parts)[:size]


def random_text(size):
    return base64.b64encode(os.urandom(size)).decode()


def put_all(member, pairs):
    member.call("/v3/kv/txn", {"success": [{"request_put": {"key": key, "value": value}} for key, value in pairs]}, timeout=60)


def compact(member, physical):
    revision = member.call("/v3/kv/range", {"key": "AA=="}, timeout=60)["header"]["revision"]
    member.call("/v3/kv/compaction", {"revision": revision, "physical": physical}, timeout=120)


def metric(member, pattern):
    """The sum of the series that match."""
    with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as page:
        return int(sum(map(float, re.findall(rf"\n{pattern} (\S+)", page.read().decode()))))


class DiskCase(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-full-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.members = []
        self.acknowledged = {}

    def small_disk(self, megabytes, name="disk"):
        path = os.path.join(self.directory, name)
        os.mkdir(path)
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", path],
                                 capture_output=True, text=True)
        if mounted.returncode != 0:
            self.skipTest(f"a tmpfs can't be mounted here: {mounted.stderr.strip()}")
        self.addCleanup(subprocess.run, ["umount", "-l", path])
        return path

    def resize(self, path, megabytes):
        subprocess.run(["mount", "-o", f"remount,size={megabytes}m", path], check=True)

    def fill(self, path, name="filler"):
        """Fills the disk to the last byte; returns the file that does it."""
        filler = os.path.join(path, name)
        with open(filler, "wb", buffering=0) as file:
            for size in (1 << 20, 4096, 1):
                try:
                    while file.write(b"\0" * size):
                        pass
                except OSError:
                    pass
        return filler

    def run_member(self, member):
        self.members.append(member)
        self.addCleanup(member.end)
        member.start()
        return member

    def put(self, member, number):
        key, value = f"k{number}", value_of(number)
        member.put(key, value)
        self.acknowledged[key] = value

    def write_until_refused(self, member, first=0, most=20000):
        """Writes one key after the other; returns the error message of the refusal and the number of
        accepted writes."""
        for number in range(first, first + most):
            try:
                self.put(member, number)
            except Refused as refused:
                return str(refused), number - first
        raise AssertionError("it was never refused")

    def nothing_is_lost(self, member, serializable=False):
        for key, value in self.acknowledged.items():
            self.assertEqual(member.get(key, serializable), value, f"{key} of {len(self.acknowledged)}")

    def can_put(self, member, number):
        try:
            self.put(member, number)
            return True
        except (Refused, Unreachable):
            return False
