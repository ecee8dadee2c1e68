#!/usr/bin/env python3
"""Runs the long-lived programs of docs/examples against three members with TLS and users, while members freeze and die,
ports drop everything, a password changes and certificates are renewed. After each fault every program must work again.
At the end nothing may be lost, done twice or done out of order. One round of faults takes some 60 s; with
KVD_TEST_LONG there are ten minutes of them. A sanitizer's report fails the test by the program's exit code.

    faults_test.py --kvd KVD --kvctl KVCTL --counter PROGRAM --service PROGRAM --work-queue PROGRAM
"""
import argparse
import asyncio
import base64
import contextlib
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/kvd"), str(ROOT / "tests/harness")]
from certificates import Authority  # noqa: E402
from kvd_process import until  # noqa: E402
from ports import free_port  # noqa: E402

LONG_S = 600
PATIENCE_S = 180
SERVICES = ("one", "two")
QUEUES = ("queue", "other queue")
BEYOND_TTL_S = 7  # the programs' TTLs and call timeouts are 5 s


class Port:
    """A TCP port in front of a member. While it is closed, it takes everything and passes nothing on, like a firewall
    that drops packets."""

    def __init__(self, to):
        self.to, self.number = to, free_port()
        self.loop = asyncio.new_event_loop()
        self.writers = set()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        asyncio.set_event_loop(self.loop)
        self.passes = asyncio.Event()
        self.passes.set()
        self.loop.run_until_complete(asyncio.start_server(self.accept, "127.0.0.1", self.number))
        self.loop.run_forever()

    async def accept(self, reader, writer):
        await self.passes.wait()
        with contextlib.suppress(OSError):
            there = await asyncio.open_connection("127.0.0.1", self.to)
            await asyncio.gather(self.pump(reader, there[1]), self.pump(there[0], writer))
        writer.close()

    async def pump(self, reader, writer):
        self.writers.add(writer)
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                await self.passes.wait()
                writer.write(data)
                await writer.drain()
        self.writers.discard(writer)
        writer.close()

    def close(self):
        self.loop.call_soon_threadsafe(self.passes.clear)

    def open(self):
        """Connections of before are gone, as after a timeout."""
        def reset():
            for writer in list(self.writers):
                writer.transport.abort()
            self.passes.set()
        self.loop.call_soon_threadsafe(reset)


class Cluster:
    def __init__(self, options, directory):
        self.options, self.directory = options, directory
        self.clients, self.peers = [free_port() for _ in range(3)], [free_port() for _ in range(3)]
        self.ports = [Port(client) for client in self.clients]
        self.endpoints = ",".join(f"https://127.0.0.1:{port.number}" for port in self.ports)
        self.processes = [None] * 3
        self.programs = {}
        self.issue_certificates()
        self.password = "first"

    def begin(self):
        for i in range(3):
            self.start(i)
        self.write("password", self.password)
        for command in ("user add root:root", "user grant-role root root", f"user add worker:{self.password}",
                        "user grant-role worker root", "auth enable"):
            self.kvctl(*command.split())

    def path(self, name):
        return os.path.join(self.directory, name)

    def write(self, name, text):
        with open(self.path(name + ".new"), "w", encoding="utf-8") as file:
            file.write(text)
        os.rename(self.path(name + ".new"), self.path(name))

    def copy(self, name, *sources):
        self.write(name, "".join(pathlib.Path(source).read_text(encoding="utf-8") for source in sources))

    def issue_certificates(self):
        self.authority = Authority(self.directory, f"authority-{time.monotonic_ns()}")
        for who in ("server", "client"):
            certificate, key = self.authority.issue(who, cn=who)
            self.copy(f"{who}-key.pem", key)
            self.copy(f"{who}.pem", certificate)
        self.copy("ca.pem", self.authority.ca)

    def start(self, i):
        peers = ",".join(f"m{n}=http://127.0.0.1:{peer}" for n, peer in enumerate(self.peers))
        with open(self.path(f"m{i}.log"), "ab") as log:
            self.processes[i] = subprocess.Popen(
                [self.options.kvd, f"--name=m{i}", f"--data-dir={self.path(f'm{i}')}", f"--initial-cluster={peers}",
                 f"--listen-client-urls=https://127.0.0.1:{self.clients[i]}",
                 f"--advertise-client-urls=https://127.0.0.1:{self.ports[i].number}",
                 f"--listen-peer-urls=http://127.0.0.1:{self.peers[i]}",
                 f"--initial-advertise-peer-urls=http://127.0.0.1:{self.peers[i]}",
                 f"--cert-file={self.path('server.pem')}", f"--key-file={self.path('server-key.pem')}",
                 f"--trusted-ca-file={self.path('ca.pem')}", "--bcrypt-cost=4", "--unsafe-no-fsync"],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def kvctl_argv(self, *command):
        return [self.options.kvctl, f"--endpoints={self.endpoints}", f"--cacert={self.path('ca.pem')}",
                f"--cert={self.path('client.pem')}", f"--key={self.path('client-key.pem')}", "--user=root:root", *command]

    def kvctl(self, *command, typed=""):
        said = printed = ""

        def succeeds():
            nonlocal said, printed
            done = subprocess.run(self.kvctl_argv(*command), input=typed, capture_output=True, text=True,
                                  timeout=PATIENCE_S, check=False)
            said, printed = done.stderr, done.stdout
            check("Sanitizer" not in said, "a sanitizer has a report")
            # A second attempt finds what the first has done.
            return done.returncode == 0 or "already" in said

        try:
            until(succeeds, PATIENCE_S, f"kvctl {' '.join(command)}")
        except AssertionError as error:
            raise AssertionError(f"{error}: {said}") from None
        return printed

    def list(self, prefix):
        return json.loads(self.kvctl("get", "--prefix", prefix, "-w", "json")).get("kvs", [])

    def number(self, key):
        return int(self.kvctl("get", key, "--print-value-only") or 0)

    def output(self, program):
        return pathlib.Path(self.path(program)).read_text(encoding="utf-8")

    def environment(self):
        return {**os.environ, "KV_ENDPOINTS": self.endpoints, "KV_CA": self.path("ca.pem"),
                "KV_CERT": self.path("client.pem"), "KV_KEY": self.path("client-key.pem"), "KV_USER": "worker",
                "KV_PASSWORD_FILE": self.path("password")}

    # The faults. Each returns when it is over; programs may need longer to recover. A program uses one member at
    # a time, so a fault visits all members in turn: no program escapes it.

    def faults(self):
        return [self.freeze, self.kill, self.drop_port, self.change_password, self.renew_certificates, self.outage,
                self.freeze_programs]

    def freeze(self, dice):
        """SIGSTOP: the member's connections look healthy."""
        for process in dice.sample(self.processes, 3):
            process.send_signal(signal.SIGSTOP)
            time.sleep(dice.uniform(2, BEYOND_TTL_S))
            process.send_signal(signal.SIGCONT)

    def outage(self, _):
        """No member answers, and then all get what was sent meanwhile."""
        pause(self.processes)

    def freeze_programs(self, dice):
        """They continue in the belief that they hold their locks."""
        pause([self.programs[dice.choice(names)] for names in (SERVICES, QUEUES)] + [self.programs["counter"]])

    def kill(self, dice):
        for i in dice.sample(range(3), 3):
            check(self.processes[i].poll() is None, f"m{i} has ended by itself")
            self.processes[i].kill()
            self.processes[i].wait()
            time.sleep(dice.uniform(0, 1))
            self.start(i)

    def drop_port(self, dice):
        for port in dice.sample(self.ports, 3):
            port.close()
            time.sleep(dice.uniform(2, 4))
            port.open()

    def change_password(self, dice):
        """The programs learn of it later than the cluster."""
        self.password = f"password{dice.randrange(10**6)}"
        self.kvctl("user", "passwd", "worker", "--interactive=false", typed=self.password + "\n")
        time.sleep(0.5)
        self.write("password", self.password)

    def renew_certificates(self, _):
        """Another authority signs the new ones, and the old ones are no longer accepted."""
        self.issue_certificates()
        for port in self.ports:  # each connection is made again
            port.close()
            port.open()


def pause(processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    time.sleep(BEYOND_TTL_S)
    for process in processes:
        process.send_signal(signal.SIGCONT)


def check(holds, message):
    if not holds:
        raise AssertionError(message)


def wait_for_all_to_work(cluster, running, turn):
    """Each program does something new: counters grow, and the services see a new configuration and other backends."""
    def eventually(condition, what):
        def holds():
            for name, process in running.items():
                check(process.poll() is None, f"{name} ended with {process.returncode}")
            return condition() or time.sleep(0.2)
        until(holds, PATIENCE_S, what)

    def jobs_done():
        return json.loads(cluster.kvctl("get", "--prefix", "/queue/done/", "--limit=1", "-w", "json")).get("count", 0)

    counters = {"the queue": jobs_done, "the elected job": lambda: cluster.number("/mail/job/steps"),
                "the program in C": lambda: cluster.number("/visits")}
    before = {name: count() for name, count in counters.items()}
    for name, count in counters.items():
        eventually(lambda: count() > before[name], f"progress of {name}")
    eventually(lambda: all("begins with" in cluster.output(name) for name in SERVICES), "the start of the services")
    cluster.kvctl("put", f"services/mail/other{turn}", '{"Addr":"10.0.1.1:25"}')
    for name in SERVICES:
        eventually(lambda: re.findall(r"(\d+) instances", cluster.output(name))[-1:] == [str(len(SERVICES) + turn)],
                   f"the list of backends in {name}")
    cluster.kvctl("put", "/config/mail/turn", str(turn))
    for name in SERVICES:
        eventually(lambda: f"/config/mail/turn is {turn}\n" in cluster.output(name), f"the new configuration in {name}")


def check_queue(cluster, dice):
    """Every job was done once, in its order, and by the holder of the lock."""
    check(not cluster.list("/queue/jobs/"), "jobs were left")
    done, said = cluster.list("/queue/done/"), [cluster.output(name) for name in QUEUES]
    numbers = [int(base64.b64decode(pair["key"]).rsplit(b"/", 1)[1]) for pair in done]
    added = range(1, cluster.number("/queue/last") + 1)
    check(numbers == list(added), f"lost: {set(added) - set(numbers)}")
    check(all(pair["version"] == 1 for pair in done), "a job was done twice")
    order = [pair["mod_revision"] for pair in done]
    check(order == sorted(order), "jobs were done out of order")
    added = sum(int(re.fullmatch(r"(\d+) jobs done\n", text)[1]) for text in said)
    check(0 <= len(done) - added <= len(QUEUES), f"{len(done)} jobs were done, and the programs said {said}")
    for pair in dice.sample(done, min(len(done), 20)):
        holder = cluster.kvctl("get", "--prefix", "/queue/turn/", f"--rev={pair['mod_revision']}", "--sort-by=CREATE",
                               "--order=ASCEND", "--limit=1", "--keys-only")
        check(base64.b64decode(pair["value"]).decode() == "by " + holder.strip(), f"{pair} was done while {holder} held the lock")
    return len(done)


def check_job(cluster):
    """No step of the elected job was done twice or left out, whoever led."""
    last, steps = cluster.number("/mail/job/steps"), []
    with subprocess.Popen(cluster.kvctl_argv("watch", "/mail/job/steps", "--rev=1"), stdout=subprocess.PIPE) as watch:
        for line in watch.stdout:
            if line.strip().isdigit():
                steps.append(int(line))
                if steps[-1] >= last:
                    break
        watch.kill()
    check(steps == list(range(1, last + 1)), "steps of the elected job were repeated or skipped")
    return last


def end(process, name):
    process.send_signal(signal.SIGTERM)
    begin = time.monotonic()
    code = process.wait(timeout=PATIENCE_S)
    check(code == 0, f"{name} ended with {code}")
    return time.monotonic() - begin


def run(options, directory):
    seed = options.seed or random.SystemRandom().randrange(10**6)
    print(f"seed {seed}", flush=True)
    dice = random.Random(seed)
    cluster = Cluster(options, directory)
    programs = {"one": [options.service, "10.0.0.1:25"], "two": [options.service, "10.0.0.2:25"],
                "counter": [options.counter], **{name: [options.work_queue, "1000000000"] for name in QUEUES}}
    running = cluster.programs
    rounds, turn = 0, 1
    try:
        cluster.begin()
        for name, argv in programs.items():
            with open(cluster.path(name), "wb") as output:
                running[name] = subprocess.Popen(argv, env=cluster.environment(), stdout=output,
                                                 stdin=subprocess.DEVNULL)
        wait_for_all_to_work(cluster, running, turn)
        begin = time.monotonic()
        while rounds == 0 or time.monotonic() - begin < options.seconds:
            for fault in dice.sample(cluster.faults(), len(cluster.faults())):
                print(f"{time.monotonic() - begin:6.1f} s: {fault.__name__}", flush=True)
                fault(dice)
                turn += 1
                wait_for_all_to_work(cluster, running, turn)
            rounds += 1
        for name in QUEUES:  # each waits for an empty queue, so both must stop adding
            running[name].send_signal(signal.SIGTERM)
        for name in (*QUEUES, "counter"):
            end(running[name], name)
        slowest = max(end(running[name], name) for name in SERVICES)
        check(not cluster.list("services/mail/10."), "an instance that has ended is still registered")
        jobs, steps, visits = check_queue(cluster, dice), check_job(cluster), cluster.number("/visits")
        sure, unsure = map(int, re.findall(r"\d+", cluster.output("counter")))
        check(sure <= visits <= sure + unsure, f"{visits} visits, but {sure} sure and {unsure} unsure")
        print(f"{rounds} rounds of faults: {jobs} jobs in order, {steps} steps by one leader at a time, {visits} "
              f"visits ({unsure} unsure); the services ended within {slowest:.1f} s", flush=True)
        for i in range(3):
            check("Sanitizer" not in cluster.output(f"m{i}.log"), f"a sanitizer has a report:\n{cluster.output(f'm{i}.log')}")
    finally:
        for process in filter(None, [*running.values(), *cluster.processes]):
            process.kill()
            process.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in ("kvd", "kvctl", "counter", "service", "work-queue"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seconds", type=float, default=LONG_S if os.environ.get("KVD_TEST_LONG") else 0)
    parser.add_argument("--keep", action="store_true", help="keep the members' logs")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))  # and so end all processes
    if options.keep:
        return run(options, tempfile.mkdtemp(prefix="client_faults."))
    with tempfile.TemporaryDirectory(prefix="client_faults.") as directory:
        return run(options, directory)


if __name__ == "__main__":
    main()
