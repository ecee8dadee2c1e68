"""What is measured: each scene starts members, does its work on them, and returns a figure for each of its rows.

A row is named by its scene and by what it measures. `Row` says in which direction a figure is better and by how much kvd
is meant to be ahead of etcd.
"""

import json
import signal
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass

from comparison.cluster import Failed, b64
from comparison.host import ROOT, kubernetes_client


@dataclass(frozen=True)
class Row:
    name: str
    unit: str  # "/s" is better when higher, every other unit when lower
    goal: float = 0  # how many times better than etcd; 0: no goal

    def better(self, kvd, etcd):
        """How many times better kvd is: above 1 it is ahead."""
        ours, theirs = (kvd, etcd) if self.unit == "/s" else (etcd, kvd)
        return ours / theirs if theirs else 0.0


def generate(cluster, options, kind, *arguments):
    """Runs kvd_load on all members and returns its report. On a busy machine some calls time out: that is told."""
    done = subprocess.run(
        [options.generator, kind, "--endpoints", cluster.addresses, "--server-pids", cluster.pids, "--json",
         "--patience", "60", "--errors-max", "5000", *map(str, arguments)],
        capture_output=True, text=True, timeout=1800)
    if done.returncode != 0:
        raise Failed(f"{cluster.members[0].program}: kvd_load {kind}: {done.stderr.strip()}")
    if done.stderr:
        print(f"{cluster.members[0].program}: {kind}: {done.stderr.strip()}", file=sys.stderr, flush=True)
    return json.loads(done.stdout)


def as_kubernetes(member, step, *flags):
    """Runs bench/kubernetes and returns its report."""
    done = subprocess.run([kubernetes_client(), f"-endpoint={member.address}", *flags, step], capture_output=True, text=True)
    if done.returncode != 0:
        raise Failed(f"{member.program}: {step}: {done.stderr.strip()}")
    return json.loads(done.stdout)


@dataclass(frozen=True)
class Load:
    """Calls of one kind, so many at a time. Rows: rate or median, server CPU per call, 99th percentile."""

    name: str
    kind: str
    connections: int
    in_flight: int
    arguments: tuple = ()
    goals: dict = None  # what is measured -> for how many members -> how many times better than etcd

    def rows(self, members):
        def goal(what):
            return (self.goals or {}).get(what, {}).get(members, 0)

        first = Row("median", "µs", goal("median")) if self.in_flight == 1 and self.connections == 1 else Row(
            "rate", "/s", goal("rate"))
        return [first, Row("CPU", "µs", goal("CPU")), Row("p99", "µs", 5)]

    def run(self, cluster, options):
        report = generate(cluster, options, self.kind, "--connections", self.connections, "--in-flight", self.in_flight,
                          "--seconds", options.seconds, "--warmup", options.seconds / 4, "--keys", options.keys,
                          *self.arguments)
        latency = report["latency_us"]
        return {"rate": report["calls_per_s"], "median": latency["p50"], "p99": latency["p99"],
                "CPU": report["server_cpu_s"] / report["calls"] * 1e6}


LOADS = [
    Load("put, 8 × 128", "put", 8, 128, goals={"CPU": {1: 8, 3: 6}, "rate": {1: 6, 3: 5}}),
    Load("put of 4 KiB, 8 × 16", "put", 8, 16, ("--value-bytes", 4096), {"rate": {1: 3, 3: 3}}),
    Load("linearizable get, 8 × 16", "get", 8, 16, goals={"CPU": {1: 14, 3: 8}}),
    Load("serializable get, 8 × 16", "sget", 8, 16, goals={"CPU": {1: 12, 3: 12}}),
    Load("compare and put, 8 × 16", "txn", 8, 16, goals={"rate": {1: 7, 3: 5}}),
    Load("put, one at a time", "put", 1, 1, goals={"median": {1: 1.67, 3: 2}}),
    Load("events to 1,000 watchers of a prefix", "watch-prefix", 8, 1, ("--watchers", 1000),
         {"CPU": {1: 10, 3: 10}}),
]


class Loads:
    """All loads, one after the other, on the same members."""

    def __init__(self, members):
        self.members = members
        self.name = f"{members} member{'s' * (members > 1)}"

    def rows(self):
        return [(f"{load.name}: {row.name}", row) for load in LOADS for row in load.rows(self.members)]

    def run(self, cluster, options):
        figures = {}
        for load in LOADS:
            with cluster.step(load.name, options.seconds):
                measured = load.run(cluster, options)
            figures |= {f"{load.name}: {row.name}": measured[row.name] for row in load.rows(self.members)}
        return figures


def median_ms(times, call):
    taken = []
    for _ in range(times):
        started = time.monotonic()
        call()
        taken.append((time.monotonic() - started) * 1000)
    return statistics.median(taken)


class ManyKeys:
    """A lone member after a million puts on random keys out of a million, which leaves some 632,000."""

    members = 1

    def __init__(self, puts=1_000_000):
        self.puts = puts
        self.name = f"after {puts:,} puts"

    def rows(self):
        return [("memory", Row("memory", "MiB", 2.5)), ("memory at most", Row("memory at most", "MiB")),
                ("count of all", Row("count", "ms")), ("limit 1 of all", Row("limit", "ms")),
                ("page of 500", Row("page", "ms")), ("10,000 keys", Row("keys", "ms", 10)),
                ("restart after kill -9", Row("restart", "ms", 10))]

    def run(self, cluster, options):
        member = cluster.members[0]
        generate(cluster, options, "put", "--connections", 8, "--in-flight", 128, "--calls", self.puts, "--warmup", 0,
                 "--keys", self.puts)
        memory, most = member.memory_mib()
        everything = {"key": b64("l/"), "range_end": b64("l0")}

        def asked(times, **more):
            return median_ms(times, lambda: member.call_for_bytes("/v3/kv/range", everything | more))

        figures = {"memory": memory, "memory at most": most, "count of all": asked(9, count_only=True),
                   "limit 1 of all": asked(9, limit="1"), "page of 500": asked(9, limit="500")}
        with cluster.step("10,000 keys"):
            figures["10,000 keys"] = asked(15, limit="10000")
        member.process.kill()
        member.process.wait()
        with cluster.step("restart after kill -9"):
            member.start(cluster.members)
            figures["restart after kill -9"] = cluster.wait_until_serves(member) * 1000
        return figures


class LargeValues:
    """A lone member with so many gigabytes of 15 KB values, then written over."""

    members = 1

    def __init__(self, gigabytes):
        self.keys = int(gigabytes * 1e9 / 15000)
        self.name = f"{gigabytes:g} GB of 15 KB values"

    def rows(self):
        return [("memory", Row("memory", "MiB", 10)), ("filling", Row("filling", "/s")),
                ("writing over", Row("writing over", "/s", 2))]

    def run(self, cluster, options):
        def write(seed):
            return generate(cluster, options, "put", "--connections", 8, "--in-flight", 4, "--calls", self.keys, "--warmup",
                            0, "--keys", self.keys, "--sequential", "--value-bytes", 15000, "--seed", seed)["calls_per_s"]

        filling = write(1)
        memory, _ = cluster.members[0].memory_mib()
        with cluster.step("writing over"):
            return {"memory": memory, "filling": filling, "writing over": write(2)}


class Kubernetes:
    """A lone member under the calls of an API server: objects of 2 KB are created, listed in pages, and watched."""

    members = 1

    def __init__(self, objects):
        self.objects = objects
        self.name = f"{objects:,} Kubernetes objects"

    def rows(self):
        steps = ("create: CPU", "whole list: CPU", "50 watchers of the last tenth: CPU")
        return [*((step, Row("CPU", "ms", 3.33)) for step in steps), ("memory", Row("memory", "MiB", 2))]

    def run(self, cluster, options):
        member = cluster.members[0]

        def cpu_ms(step, objects, *flags):
            before = member.cpu_s()
            as_kubernetes(member, step, f"-objects={objects}", *flags)
            return (member.cpu_s() - before) * 1000

        with cluster.step("create"):
            create = cpu_ms("create", self.objects, "-callers=32")
        with cluster.step("whole list"):
            whole_list = statistics.mean(cpu_ms("list", self.objects) for _ in range(5))
        memory, _ = member.memory_mib()
        tenth = self.objects // 10
        with cluster.step("50 watchers of the last tenth"):
            watch = cpu_ms("watch", tenth, "-callers=50", f"-from={self.objects + 2 - tenth}")
        return dict(zip((name for name, _ in self.rows()), (create, whole_list, watch, memory)))


class LostLeader:
    """How long the clients of another member wait for their next write when the leader is killed, stops or hangs."""

    members = 3

    def __init__(self, sign, name):
        self.sign, self.name = sign, name

    def rows(self):
        return [("next write", Row("next write", "ms"))]

    def run(self, cluster, options):
        leader = cluster.leader()
        other = next(member for member in cluster.members if member is not leader)
        put = {"key": b64("next"), "value": b64("x")}
        for _ in range(100):
            other.call("/v3/kv/put", put)
        leader.process.send_signal(self.sign)
        lost = time.monotonic()
        while True:
            try:
                other.call("/v3/kv/put", put)
                return {"next write": (time.monotonic() - lost) * 1000}
            except Failed:
                if time.monotonic() - lost > 60:
                    raise


def add_work_arguments(parser):
    """The options that scenes and their members read."""
    parser.add_argument("--kvd", default=str(ROOT / "build/release/bin/kvd"))
    parser.add_argument("--generator", default=str(ROOT / "build/release/bin/kvd_load"))
    parser.add_argument("--seconds", type=float, default=4, help="for each load and round")
    parser.add_argument("--keys", type=int, default=100_000, help="that loads of short calls choose from")
    parser.add_argument("--members", type=lambda text: [int(size) for size in text.split(",")], default="1,3",
                        help="cluster sizes, with commas")
    parser.add_argument("--puts", type=int, default=1_000_000, help="before memory and long reads are measured; 0: not")
    parser.add_argument("--gigabytes", type=float, default=4, help="of 15 KB values; 0: not measured")
    parser.add_argument("--objects", type=int, default=20_000, help="of Kubernetes; 0: not measured")
    parser.add_argument("--only", default="", help="only scenes whose name contains this")
    parser.add_argument("--directory", default=str(ROOT / "build"), help="of the data; a real disk, or fsync is free")


def scenes(options):
    chosen = [Loads(members) for members in options.members]
    if options.puts:
        chosen.append(ManyKeys(options.puts))
    if options.gigabytes:
        chosen.append(LargeValues(options.gigabytes))
    if options.objects:
        chosen.append(Kubernetes(options.objects))
    if 3 in options.members:
        chosen += [LostLeader(signal.SIGKILL, "leader killed"), LostLeader(signal.SIGTERM, "leader stopped"),
                   LostLeader(signal.SIGSTOP, "leader frozen")]
    return chosen
