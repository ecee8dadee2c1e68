#!/usr/bin/env python3
"""Follows "A first session" of README.md: runs scripts/up on a terminal, kills the leader, brings it back, and compares
what each command prints with the README. Numbers, ids and times may differ. The ports are the README's, so all of it
runs in a network namespace.

    tour_test.py KVD KVCTL
"""

import os
import pathlib
import pty
import re
import signal
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/kvd"), str(ROOT / "tests/harness")]
from kvd_process import until  # noqa: E402


def session():
    """The commands of the section, each with the output printed below it."""
    text = (ROOT / "README.md").read_text(encoding="utf-8").split("## A first session\n")[1].split("\n#")[0]
    return re.findall(r"^    \$ (.*)\n((?:    (?!\$ ).*\n|\n)*)", text, re.M)


def shape(text):
    """The words without what differs from run to run. They are sorted, because any member may be the dead one."""
    text = re.sub(r"\x1b\[[\d;]*m", "", text)
    text = re.sub(r"\b[0-9a-f]{12,}\b|\d[\d.]*(?:[mµ]?s\b)?", "N", text)
    return sorted(text.split())


class Tour:
    def __init__(self, place, kvd, kvctl):
        self.place, self.jobs = place, []
        self.env = {**os.environ, "KVD": kvd, "KVCTL": kvctl, "HOME": str(place), "no_proxy": "127.0.0.1"}
        (place / "build/quick/bin").mkdir(parents=True)
        (place / "build/quick/bin/kvctl").symlink_to(kvctl)
        self.settings = "shopt -s expand_aliases\n"

    def run(self, command):
        return subprocess.run(["bash", "-c", self.settings + command], cwd=self.place, env=self.env, timeout=60,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8")

    def start(self, command, stdin=subprocess.DEVNULL):
        """Returns a function that reads what the command has printed so far."""
        path = self.place / f"job{len(self.jobs)}"
        with open(path, "w") as file:
            self.jobs.append(subprocess.Popen(["bash", "-c", self.settings + command], cwd=self.place, env=self.env,
                                              stdin=stdin, stdout=file, start_new_session=True))
        return lambda: path.read_text(encoding="utf-8")

    def stop(self):
        for job in reversed(self.jobs):
            os.killpg(job.pid, signal.SIGTERM)
            job.wait()

    def follow(self):
        keyboard, terminal = pty.openpty()
        up = self.start(f"exec '{ROOT}/scripts/up' --data '{self.place}/data'", stdin=terminal)
        leader = until(lambda: re.search(r"kill -9 (\d+) ", up()), what="three members")[1]
        self.env.update(KVCTL_COLOR="always")  # kvctl then prints as on a terminal
        watch = None
        for command, printed in session():
            print("$", command, flush=True)
            if command.startswith(("alias ", "export ")):
                self.settings += command + "\n"
            elif command.startswith("kill "):
                url = re.search(r"--listen-client-urls\0(.*?)\0", pathlib.Path(f"/proc/{leader}/cmdline").read_text())[1]
                assert "\netcd_server_is_leader 1" in self.run(f"curl -s {url}/metrics").stdout
                os.kill(int(leader), signal.SIGKILL)
                until(lambda: "press Enter to start" in up(), what="the offer to start it again")
            elif command.endswith("&"):
                watch = self.start(command[:-1] + "--rev 1")  # so it does not matter how soon it runs
            elif command.startswith("curl -N "):
                events = self.start(command.replace("curl", "curl -sS", 1))
                # A line that begins with a colon only keeps the connection alive.
                until(lambda: shape(re.sub(r"(?m)^:.*", "", events())) == shape(printed), 60, "the event")
            elif "--ttl" in command:
                answer = self.run(command).stdout
                until(lambda: "DELETE" in shape(watch()), what="the end of the lease")
                assert set(shape(printed)) <= set(shape(answer + watch())), answer + watch()
            else:
                got = self.run(re.sub("^curl", "curl -sS", command)).stdout
                assert shape(got) == shape(printed), f"it printed\n{got}\nbut README.md has\n{printed}"
                if "endpoint health" in command:
                    os.write(keyboard, b"\n")
                    until(lambda: self.run(command).returncode == 0, what="the return of the member")
        assert watch, "the session was not found in README.md"


def main():
    if "KVD_IN_NAMESPACE" not in os.environ:
        inside = ["unshare", "--map-root-user", "--net"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            print("SKIPPED: namespaces are not allowed here")
            return 77
        os.execvpe(inside[0], [*inside, sys.executable, "-B", *sys.argv], {**os.environ, "KVD_IN_NAMESPACE": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(prefix="kvd-tour-") as place:
        tour = Tour(pathlib.Path(place), *map(os.path.abspath, sys.argv[1:3]))
        try:
            tour.follow()
        finally:
            tour.stop()
    print("1 passed, 0 failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
