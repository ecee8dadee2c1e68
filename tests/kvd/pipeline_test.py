#!/usr/bin/env python3
"""Members with all their threads, under enough load that batches take the apply pipeline, while leaders change and die.

usage: pipeline_test.py KVD KVD_LOAD [unittest options]
"""
import pathlib
import subprocess
import sys
import tempfile
import unittest

from kvd_process import Refused, Unreachable, b64, cluster, until

KVD, LOAD = sys.argv[1:3]
ALL_KEYS = {"key": b64("\0"), "range_end": b64("\0")}


def status(member):
    return member.call("/v3/maintenance/status", {})


def revision(member):
    return int(status(member)["header"]["revision"])


def threads(member):
    names = set()
    for path in pathlib.Path(f"/proc/{member.process.pid}/task").glob("*/comm"):
        try:
            names.add(path.read_text().strip())
        except OSError:
            pass  # it has ended
    return names


class Pipeline(unittest.TestCase):
    def setUp(self):
        self.members = cluster(KVD, self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-pipeline-")), 3,
                               flags=["--pipeline-threads=3"])
        for member in self.members:
            self.addCleanup(member.end)
            member.start()
        until(lambda: all(member.serves() for member in self.members))
        self.ids = {member: status(member)["header"]["member_id"] for member in self.members}

    def make_leader(self, wanted):
        def leads():
            leader = status(wanted).get("leader")
            try:
                for member in self.members:
                    if member is not wanted and self.ids[member] == leader:
                        member.call("/v3/maintenance/transfer-leadership", {"targetID": self.ids[wanted]})
            except (Refused, Unreachable):
                pass
            return leader == self.ids[wanted]

        until(leads, what=f"{wanted.name} to lead")

    def test_no_write_is_applied_twice_and_the_members_agree(self):
        front, *others = self.members
        # It writes each key once, and repeats no call.
        load = subprocess.Popen([LOAD, "put", f"--endpoints=127.0.0.1:{front.client}", "--sequential", "--keys=1000000000",
                                 "--seconds=3600", "--warmup=0", "--connections=4", "--in-flight=256", "--value-bytes=8",
                                 "--errors-max=1000000", "--patience=600"], stdout=subprocess.DEVNULL)
        self.addCleanup(load.wait)
        self.addCleanup(load.kill)

        def go_on():
            before = revision(front)
            until(lambda: revision(front) > before + 3000, what="more writes")

        until(lambda: all("kvd-commit" in threads(member) for member in self.members), what="the pipeline on each member")
        for member in 3 * self.members:
            self.make_leader(member)
            go_on()
        for member in others:
            self.make_leader(member)
            member.end()
            go_on()
            member.start()
            until(member.serves)
        load.kill()

        # Each put makes one revision, after the first.
        answer = front.call("/v3/kv/range", ALL_KEYS | {"count_only": True}, timeout=60)
        last = int(answer["header"]["revision"])
        self.assertEqual(int(answer["count"]), last - 1)
        until(lambda: all(revision(member) >= last for member in self.members))
        hashes = [member.call("/v3/maintenance/hashkv", {"revision": last}, timeout=60)["hash"] for member in self.members]
        self.assertEqual(len(set(hashes)), 1, hashes)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
