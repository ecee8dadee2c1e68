"""The machine that a benchmark runs on, and the Go programs that it builds there."""

import functools
import os
import platform
import subprocess
import sys
import time
from pathlib import Path

from comparison.cluster import Failed

ROOT = Path(__file__).resolve().parents[2]


def first_line(command):
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=10)
        return (done.stdout + done.stderr).strip().splitlines()[0]
    except (OSError, IndexError):
        return "unknown"


def machine(directory):
    model = "unknown CPU"
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    filesystem = first_line(["findmnt", "--noheadings", "--output", "FSTYPE", "--target", str(directory)])
    kernel = ".".join(platform.release().split(".")[:2])
    return f"{os.cpu_count()} x {model}, Linux {kernel}, data on {filesystem}"


def busy_s():
    """CPU time that all programs have used since the machine started."""
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


class OtherPrograms:
    """How much of the machine was used by others than this program and what it started (and waited for)."""

    def __init__(self):
        self.began, self.busy_s, self.own_s = time.monotonic(), busy_s(), sum(os.times()[:4])

    def percent(self):
        others_s = busy_s() - self.busy_s - (sum(os.times()[:4]) - self.own_s)
        return max(0, 100 * others_s / (time.monotonic() - self.began) / os.cpu_count())


def go_environment():
    path = subprocess.run([ROOT / "scripts/setup-go", "--path"], capture_output=True, text=True).stdout.strip()
    return os.environ | ({"PATH": f"{path}:{os.environ['PATH']}"} if path else {})


@functools.cache
def kubernetes_client():
    program = ROOT / "build/kubernetes"
    build = ["go", "build", "-trimpath", "-o", program, "."]
    if subprocess.run(build, cwd=ROOT / "bench/kubernetes", env=go_environment()).returncode != 0:
        raise Failed("bench/kubernetes could not be built")
    return str(program)


def todays_etcd():
    directory = ROOT / "build/etcd"
    if not (directory / "etcd").exists():
        print("compare: building etcd, which takes some minutes the first time", file=sys.stderr, flush=True)
    environment = go_environment() | {"KVD_TEST_LONG": "1"}
    if subprocess.run([ROOT / "tests/etcd/build.sh", directory], env=environment).returncode != 0:
        raise Failed("today's etcd could not be built; name one with --etcd")
    return str(directory / "etcd")
