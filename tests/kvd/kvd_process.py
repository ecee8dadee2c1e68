"""Members as processes, one or more, and the few calls of the JSON gateway that tests of bad disks need."""
import base64
import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "harness"))
from ports import free_port  # noqa: E402


def until(condition, seconds=120, what="a condition"):
    """Waits for a condition and returns its value; fails after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise AssertionError(f"{what} did not come to hold in {seconds} s")
        time.sleep(0.02)


def cpu_seconds(proc):
    """Of a process or a thread, by its directory in /proc."""
    with open(f"{proc}/stat") as stat:
        return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")


class Refused(Exception):
    """The server's error message."""


class Unreachable(Exception):
    pass


def succeeds(call):
    """Repeats a call of a member until it is answered."""
    def attempt():
        with contextlib.suppress(Refused, Unreachable):
            return call()
    return until(attempt, 60, "a call")


class Member:
    """One kvd. Its log is kept over restarts. With `user`, a number, it runs as that user, which only root can do."""

    def __init__(self, program, name, data_dir, log_path, flags=(), env=None, client=None, peer=None, user=None):
        self.program, self.name, self.data_dir, self.log_path = program, name, data_dir, log_path
        self.client, self.peer = client or free_port(), peer or free_port()
        self.flags, self.env, self.user = list(flags), env, user
        self.process = None

    def start(self, env=None):
        environment = dict(os.environ, **(env if env is not None else self.env or {}))
        who = {} if self.user is None else {"user": self.user, "group": self.user, "extra_groups": []}
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [self.program, f"--name={self.name}", f"--data-dir={self.data_dir}",
                 f"--listen-client-urls=http://127.0.0.1:{self.client}",
                 f"--listen-peer-urls=http://127.0.0.1:{self.peer}", *self.flags],
                stdout=log, stderr=log, env=environment, **who)
        return self

    def log(self):
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def running(self):
        return self.process is not None and self.process.poll() is None

    def end(self, number=signal.SIGKILL):
        if self.running():
            self.process.send_signal(number)
        return self.process.wait(timeout=20) if self.process else None

    def call(self, path, body, timeout=10, token=None):
        request = urllib.request.Request(f"http://127.0.0.1:{self.client}{path}", json.dumps(body).encode())
        if token:
            request.add_header("Authorization", token)
        try:
            try:
                with urllib.request.urlopen(request, timeout=timeout) as answer:
                    return json.load(answer)
            except urllib.error.HTTPError as error:
                refusal = error.read()  # the connection may end within it
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise Unreachable(str(error)) from None
        said = json.loads(refusal)
        raise Refused(said["message"] if "message" in said else said["error"]["message"])  # the latter for a stream

    def put(self, key, value, timeout=10):
        return self.call("/v3/kv/put", {"key": b64(key), "value": b64(value)}, timeout)

    def get(self, key, serializable=False):
        answer = self.call("/v3/kv/range", {"key": b64(key), "serializable": serializable})
        return base64.b64decode(answer["kvs"][0].get("value", "")).decode() if "kvs" in answer else None

    def alarms(self):
        return self.call("/v3/maintenance/alarm", {"action": "GET"}).get("alarms", [])

    def health(self, query=""):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.client}/health{query}", timeout=5) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            return json.load(error)
        except OSError:
            return None

    def serves(self):
        health = self.health()
        return health is not None and health["health"] == "true"

    def has_applied_all(self):
        """A health check does not wait for slow writes, but a read does."""
        try:
            self.get("any")
        except (Refused, Unreachable):
            return False
        return True


def b64(text):
    return base64.b64encode(text.encode()).decode()


def cluster(program, directory, count, data_dirs=None, flags=()):
    """Members that start together; `data_dirs` may put some of them elsewhere."""
    members = [Member(program, f"m{i}", (data_dirs or {}).get(i, os.path.join(directory, f"m{i}")),
                      os.path.join(directory, f"m{i}.log")) for i in range(count)]
    urls = ",".join(f"{m.name}=http://127.0.0.1:{m.peer}" for m in members)
    for m in members:
        m.flags = [f"--initial-cluster={urls}", *flags]
    return members
