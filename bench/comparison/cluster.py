"""Members of one program (kvd or an etcd) on fresh data, and what a comparison asks of them."""

import base64
import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/harness"))
from ports import free_port  # noqa: E402

READY_TIMEOUT_S = 120  # a restart with gigabytes of data is measured too


class Failed(Exception):
    pass


def b64(text):
    return base64.b64encode(text.encode()).decode()


class Member:
    def __init__(self, program, name, directory, flags):
        self.program, self.name, self.flags = program, name, flags
        self.data, self.log = directory / name, directory / f"{name}.log"
        self.client, self.peer = free_port(), free_port()
        self.process = None

    @property
    def address(self):
        return f"127.0.0.1:{self.client}"

    def start(self, members):
        client, peer = f"http://{self.address}", f"http://127.0.0.1:{self.peer}"
        initial = ",".join(f"{m.name}=http://127.0.0.1:{m.peer}" for m in members)
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [self.program, f"--name={self.name}", f"--data-dir={self.data}",
                 f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
                 f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                 f"--initial-cluster={initial}", *self.flags],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def call(self, path, body, timeout=60):
        """The answer of the JSON gateway, or Failed."""
        return json.loads(self.call_for_bytes(path, body, timeout))

    def call_for_bytes(self, path, body, timeout=60):
        connection = http.client.HTTPConnection("127.0.0.1", self.client, timeout=timeout)
        try:
            connection.request("POST", path, json.dumps(body))
            answer = connection.getresponse()
            content = answer.read()
            if answer.status != 200:
                raise Failed(f"{self.name}: {path}: {answer.status} {content[:200]!r}")
            return content
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise Failed(f"{self.name}: {path}: {error}") from error
        finally:
            connection.close()

    def serves(self):
        try:
            self.call("/v3/kv/range", {"key": b64("x")}, timeout=5)
            return True
        except Failed:
            return False

    def leads(self):
        status = self.call("/v3/maintenance/status", {}, timeout=5)
        return status.get("leader") == status["header"]["member_id"]

    def cpu_s(self):
        user, system = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def forget_most_memory(self):
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def memory_mib(self):
        """Resident memory now, and the most that it ever was."""
        fields = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return tuple(int(fields[name].split()[0]) / 1024 for name in ("VmRSS", "VmHWM"))


class Cluster:
    """Started at the begin of the with block; stopped, and its data removed, at the end of it."""

    def __init__(self, program, flags, members, directory):
        self.directory = Path(tempfile.mkdtemp(prefix="kvd-compare-", dir=directory))
        self.members = [Member(program, f"m{i}", self.directory, flags) for i in range(members)]

    def __enter__(self):
        # Otherwise the members would outlive a run that is ended from outside.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
        try:
            for member in self.members:
                member.start(self.members)
            for member in self.members:
                self.wait_until_serves(member)
        except BaseException:
            self.__exit__()
            raise
        return self

    def step(self, name, last_s=None):
        """Encloses the work that a row measures, or ends with `last_s` seconds of it. bench/profile records that work."""
        return contextlib.nullcontext()

    def wait_until_serves(self, member, patience_s=READY_TIMEOUT_S):
        """Returns how many seconds it took."""
        started = time.monotonic()
        while not member.serves():
            if member.process.poll() is not None or time.monotonic() - started > patience_s:
                raise Failed(f"{member.program} does not serve:\n{member.log.read_text(errors='replace')[-2000:]}")
            time.sleep(0.005)
        return time.monotonic() - started

    def leader(self):
        deadline = time.monotonic() + READY_TIMEOUT_S
        while time.monotonic() < deadline:
            for member in self.members:
                try:
                    if member.leads():
                        return member
                except Failed:
                    pass
            time.sleep(0.01)
        raise Failed("the members have no leader")

    @property
    def addresses(self):
        return ",".join(member.address for member in self.members)

    @property
    def pids(self):
        return ",".join(str(member.process.pid) for member in self.members)

    def __exit__(self, *_):
        running = [member.process for member in self.members if member.process]
        for process in running:
            process.send_signal(signal.SIGCONT)
            process.terminate()
        for process in running:
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


def disk_bytes(directory):
    # du counts hard links once. It complains about files that go meanwhile, and still prints the sum.
    return int(subprocess.run(["du", "-sB1", directory], capture_output=True).stdout.split()[0])
