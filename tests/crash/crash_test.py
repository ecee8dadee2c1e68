#!/usr/bin/env python3
"""Simulates a power failure at every step of a short run of a member, and restarts it from what the disk may hold then.

usage: crash_test.py KVD KVCTL RECORDER [lone|fetch|restore ...] [--points N] [--seed N] [--keep]

  lone     a member that flushes, compacts, truncates its log and rewrites its state all the time, over three runs
  fetch    a member that has fallen too far behind and must fetch another member's state
  restore  kvctl snapshot restore

recorder.cc records what the process does to its files, and disk.py computes from that what is left after a crash. The
member must then start, have everything that it had acknowledged, and accept writes. KVD_TEST_LONG tries every step;
otherwise --points of them.
"""
import argparse
import base64
import concurrent.futures
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time

TESTS = pathlib.Path(__file__).resolve().parent.parent
sys.path[:0] = [str(TESTS / "kvd"), str(TESTS / "harness"), str(TESTS / "crash")]
import disk  # noqa: E402
from kvd_process import Member, Refused, Unreachable, b64, cluster, until  # noqa: E402

FLAGS = ["--write-buffer-bytes=65536", "--snapshot-count=40", "--snapshot-catchup-entries=5", "--log-cache-bytes=65536"]
KEYS = 24


class Scenario:
    """A scenario that changes files below self.root while they are recorded. `crashes`: how many members may be started
    at a time from what is left."""

    crashes = 2

    def __init__(self, args, directory):
        self.kvd, self.kvctl, self.keep, self.unsynced = args.kvd, args.kvctl, args.keep, args.unsynced
        self.chance = random.Random(args.seed)
        self.directory = directory
        self.root = os.path.join(directory, "run")
        self.trace_path = os.path.join(directory, "trace")
        os.mkdir(self.root)
        self.env = {"LD_PRELOAD": args.recorder, "CRASH_RECORD_ROOT": self.root, "CRASH_RECORD_TO": self.trace_path}
        self.disk = disk.Disk()
        self.run()
        with open(self.trace_path, "rb") as trace:
            self.trace = trace.read()

    def recorded(self):
        """The current length of the recording."""
        return os.path.getsize(self.trace_path)

    def check(self, point, root):
        """What is wrong with the files below `root` after a crash; empty when all is well."""
        raise NotImplementedError

    def finish(self):
        pass


def start(member):
    """Empty when it serves, otherwise why not."""
    member.start()
    until(lambda: not member.running() or member.serves(), 60, "the member serves")
    return "" if member.running() else "does not start: " + member.log()[-600:]


def values(member):
    answer = member.call("/v3/kv/range", {"key": b64("k"), "range_end": b64("l")})
    return {base64.b64decode(kv["key"]).decode(): int(base64.b64decode(kv["value"]).split(b":")[0])
            for kv in answer.get("kvs", [])}


class Lone(Scenario):
    def run(self):
        self.begun, self.acknowledged = [], []  # (place in the recording, key, number)
        self.last = {}
        flags = [*FLAGS, "--unsafe-no-fsync"] if self.unsynced else FLAGS
        self.member = Member(self.kvd, "m", self.root + "/data", self.directory + "/run.log", flags, self.env)
        for life in range(3):
            assert not start(self.member)
            for step in range(120):
                self.put()
                if step == 60:
                    self.compact()
                if step == 90:
                    self.member.call("/v3/maintenance/defragment", {}, timeout=60)
            # The second run ends without a clean stop.
            self.member.end(signal.SIGKILL if life == 1 else signal.SIGTERM)

    def put(self):
        key = f"k{self.chance.randrange(KEYS)}"
        number = self.last[key] = self.last.get(key, 0) + 1
        size = self.chance.choice((1, 100, 3000, 20_000))
        self.begun.append((self.recorded(), key, number))
        self.member.put(key, f"{number}:" + "x" * size)
        self.acknowledged.append((self.recorded(), key, number))

    def compact(self):
        revision = int(self.member.call("/v3/kv/range", {"key": b64("k0")})["header"]["revision"])
        self.member.call("/v3/kv/compaction", {"revision": revision, "physical": True})

    def check(self, point, root):
        member = Member(self.kvd, "m", root + "/data", os.path.dirname(root) + "/log", FLAGS)
        try:
            wrong = start(member) or self.compare(point, values(member))
            if not wrong:
                member.put("k0", "1000000:after")
            return wrong
        finally:
            member.end()

    def compare(self, point, found):
        least = {key: number for place, key, number in self.acknowledged if place <= point}
        most = {key: number for place, key, number in self.begun if place <= point}
        for key, number in most.items():
            if not least.get(key, 0) <= found.get(key, 0) <= number:
                return (f"{key} is {found.get(key, 0)}; {least.get(key, 0)} was acknowledged, and {number} the last that "
                        "was asked for")
        return ""


class Fetch(Scenario):
    crashes = 1  # each has the place of the third member

    def run(self):
        self.members = cluster(self.kvd, self.directory, 3, data_dirs={2: self.root + "/data"}, flags=FLAGS)
        for member in self.members:
            member.start()
        away = self.members[2]
        until(lambda: all(member.serves() for member in self.members), 60, "the members serve")
        self.members[0].put("k0", "1:before")
        away.end()
        # Until the others have truncated the part of the log that it needs.
        while "snapshot installed" not in away.log():
            for number in range(500):
                self.members[0].put(f"k{number % KEYS}", f"{number}:" + "x" * 2000)
            self.last = values(self.members[0])
            self.disk = disk.Disk()
            self.disk.load(self.root)
            open(self.trace_path, "wb").close()
            away.start(self.env)
            until(lambda: self.has_all(away), 60, "the third member has the others' state")
            away.end(signal.SIGTERM)

    def has_all(self, member):
        try:
            return member.serves() and all(member.get(key, serializable=True).split(":")[0] == str(number)
                                           for key, number in self.last.items())
        except (AttributeError, Refused, Unreachable):
            return False

    def check(self, point, root):
        away = self.members[2]
        # The previous leader remembers what the third member acknowledged after the moment of this crash.
        for other in self.members[:2]:
            other.end()
            other.start()
        member = Member(self.kvd, away.name, root + "/data", os.path.dirname(root) + "/log", away.flags,
                        client=away.client, peer=away.peer)
        try:
            member.start()
            until(lambda: not member.running() or self.has_all(member), 60, "the third member has the others' state")
            return "" if member.running() else "does not start: " + member.log()[-600:]
        finally:
            member.end()

    def finish(self):
        for member in self.members:
            member.end()


class Restore(Scenario):
    def run(self):
        member = Member(self.kvd, "m", self.directory + "/source", self.directory + "/run.log", FLAGS)
        assert not start(member)
        for number in range(100):
            member.put(f"k{number % KEYS}", f"{number}:" + "x" * 2000)
        self.last = values(member)
        backup = self.directory + "/backup"
        subprocess.run([self.kvctl, f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", backup], check=True,
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        member.end()
        subprocess.run([self.kvctl, "snapshot", "restore", backup, f"--data-dir={self.root}/data"], check=True,
                       env=dict(os.environ, **self.env), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def check(self, point, root):
        if not os.path.isdir(root + "/data") or not os.listdir(root + "/data"):
            return "" if point < len(self.trace) else "nothing is there"
        member = Member(self.kvd, "default", root + "/data", os.path.dirname(root) + "/log", FLAGS)
        try:
            wrong = start(member)
            if not wrong:
                return "" if values(member) == self.last else "it serves something else than what was restored"
            # A partly restored state must be reported as such.
            return "" if "restor" in wrong and point < len(self.trace) else wrong
        finally:
            member.end()


SCENARIOS = {"lone": Lone, "fetch": Fetch, "restore": Restore}


def crash(scenario, point, state):
    directory = tempfile.mkdtemp(prefix="crash.", dir=scenario.directory)
    root = os.path.join(directory, "run")
    os.mkdir(root)
    disk.write_out(state, root)
    try:
        wrong = scenario.check(point, root)
    except (AssertionError, Refused, Unreachable) as error:
        with open(os.path.join(directory, "log"), errors="replace") as log:
            wrong = f"{error}: {log.read()[-600:]}"
    if not wrong or not scenario.keep:
        shutil.rmtree(directory, ignore_errors=True)
    return wrong and f"{wrong}\n  {directory if scenario.keep else ''}"


def judge(args, name, directory):
    os.mkdir(directory)
    scenario = SCENARIOS[name](args, directory)
    try:
        steps = [record.end for record in disk.records(scenario.trace) if record.kind in disk.BOUNDARIES]
        points = steps
        if not os.environ.get("KVD_TEST_LONG"):
            points = sorted({*random.Random(args.seed).sample(steps, min(args.points, len(steps))), len(scenario.trace)})
        failures, running, waiting = 0, [], list(points)
        with concurrent.futures.ThreadPoolExecutor(scenario.crashes) as workers:
            for record in disk.records(scenario.trace):
                scenario.disk.take(record)
                if not waiting or record.end < waiting[0]:
                    continue
                # States take memory: only a few may wait.
                while len([r for r in running if not r[1].done()]) > 3:
                    time.sleep(0.01)
                point = waiting.pop(0)
                state = scenario.disk.after_crash(args.seed + point)
                running.append((point, workers.submit(crash, scenario, point, state)))
            for point, result in running:
                if wrong := result.result():
                    failures += 1
                    print(f"{name}: FAILED at {point}: {wrong}")
        print(f"{name}: {len(points)} crashes at {len(steps)} steps, {failures} failures (--seed {args.seed})", flush=True)
        return failures
    finally:
        scenario.finish()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("kvd", type=os.path.abspath)
    parser.add_argument("kvctl", type=os.path.abspath)
    parser.add_argument("recorder", type=os.path.abspath)
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS))
    parser.add_argument("--points", type=int, default=25)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--unsynced", action="store_true", help="with a log that is never synced: this must fail")
    parser.add_argument("--keep", action="store_true", help="keep what failed")
    args = parser.parse_args()
    directory = tempfile.mkdtemp(prefix="kvd-crash.")
    try:
        return 1 if sum(judge(args, name, os.path.join(directory, name)) for name in args.scenarios) else 0
    finally:
        if not args.keep:
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
