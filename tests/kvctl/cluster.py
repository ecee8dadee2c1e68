#!/usr/bin/env python3
"""What kvctl tells people about a cluster of three while members are lost, come back and are added;
and about short disks, certificates and logins."""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

import terminal
from golden import free_ports
from terminal import ESCAPE, Kvctl, check

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "kvd"))
import kvd_process  # noqa: E402
from certificates import Authority  # noqa: E402
from kvd_process import Member, until  # noqa: E402


class Cluster:
    def __init__(self, kvd, folder):
        self.kvd, self.folder = kvd, folder
        ports = free_ports(6)
        self.clients = dict(zip(("m1", "m2", "m3"), ports[:3]))
        self.peers = dict(zip(("m1", "m2", "m3"), ports[3:]))
        self.running = {}

    def endpoint(self, name):
        return f"127.0.0.1:{self.clients[name]}"

    def start(self, name):
        client, peer = (f"http://127.0.0.1:{ports[name]}" for ports in (self.clients, self.peers))
        members = ",".join(f"{n}=http://127.0.0.1:{p}" for n, p in self.peers.items())
        self.run(name, [self.kvd, f"--name={name}", f"--data-dir={name}.kvd", f"--listen-client-urls={client}",
                        f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                        f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={members}"])

    def run(self, name, command):
        with open(os.path.join(self.folder, f"{name}.log"), "ab") as log:
            self.running[name] = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log,
                                                  stdin=subprocess.DEVNULL)

    def kill(self, name):
        process = self.running.pop(name)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def until_ready(self, name):
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            try:
                with urllib.request.urlopen(f"http://{self.endpoint(name)}/readyz/linearizable_read", timeout=5):
                    return
            except OSError:
                time.sleep(0.05)
        sys.exit(f"{name} is not ready:\n" + open(os.path.join(self.folder, f"{name}.log"), encoding="utf-8").read())


def row_of(table, name):
    """The cells of a member's row."""
    rows = [line.split() for line in ESCAPE.sub("", table).splitlines()]
    return next((row for row in rows if name in row), [])


def findings(kvctl):
    """The exit code of doctor, and its findings by name."""
    done = kvctl.piped("doctor", "-w", "json", "--dial-timeout", "1s", "--command-timeout", "2s")
    return done.returncode, {f["what"]: f for f in json.loads(done.stdout)["findings"]}


def until_all_know_all(kvctl, cluster):
    """Waits until each member's own list has all of them as voters, with name and client URL. A member tells these
    by a write of its own, and each applies a change in its own time."""
    def knows_all(asked):
        listed = Kvctl(kvctl.binary, cluster.endpoint(asked)).piped("member", "list", "--consistency=s").stdout
        return all(re.search(rf", {name}, \S+, http://{cluster.endpoint(name)}, false$", listed, re.M)
                   for name in cluster.running)

    until(lambda: all(map(knows_all, cluster.running)), what="a complete list on every member")


def all_up(kvctl, cluster):
    until_all_know_all(kvctl, cluster)
    seen, code = kvctl.on_terminal("member", "list")
    rows = [row_of(seen, name) for name in ("m1", "m2", "m3")]
    check("members are listed by name", code == 0 and [row[1] for row in rows] == ["up"] * 3 and
          sorted(row[2] for row in rows) == ["follower", "follower", "leader"], seen)
    seen, _ = kvctl.on_terminal("member", "list", "-w", "table", columns=80)
    check("-w table keeps URLs whole", all(f"http://{cluster.endpoint(name)}" in seen and
                                           f"http://127.0.0.1:{port}" in seen for name, port in cluster.peers.items()), seen)
    code, found = findings(kvctl)
    check("doctor finds nothing that is wrong", code == 0, found)
    seen = kvctl.piped("doctor")
    check("and says so", seen.returncode == 0 and "3 of 3 members answer. Nothing is wrong.\n" in seen.stdout, seen)


def one_lost(kvctl, cluster):
    until(lambda: kvctl.piped("put", "unflushed", "1").returncode == 0)
    cluster.kill("m3")
    seen, _ = kvctl.on_terminal("member", "list", "--dial-timeout", "1s")
    check("a lost member is down", row_of(seen, "m3")[1] == "down" and row_of(seen, "m1")[1] == "up", seen)
    seen, code = kvctl.on_terminal("endpoint", "status", "--cluster", "--dial-timeout", "1s")
    check("it has a row among the endpoints, and the reason is told", code == 1 and row_of(seen, "m3")[2] == "down" and
          "Connection refused" in seen and "Failed to get" not in seen, seen)
    done = kvctl.piped("top", "--once", "--interval=100ms", "--dial-timeout=1h", "--command-timeout=1h")
    check("top does not wait for it", done.returncode == 0 and "unreachable" in row_of(done.stdout, "m3") and
          "Connection refused" in done.stdout, done)
    code, found = findings(kvctl)
    check("doctor warns", code == 1 and "m3" in found["member-down"]["text"] and
          found["member-down"]["urgency"] == "soon", found)
    log = pathlib.Path(cluster.folder, "m1.log")
    until(lambda: re.search(r"lost the connection to a peer name=m3 (?s:.*)can't connect to a peer name=m3 ", log.read_text()),
          what="log lines that name the member")
    check("the leader has a name too", re.search(r"(a|the) leader name=m\d ", log.read_text()), log.read_text())
    cluster.start("m3")
    cluster.until_ready("m3")
    log = pathlib.Path(cluster.folder, "m3.log").read_text()
    check("its log says that the list of members may be old", " members_before_replay=" in log, log)


def one_added(kvctl, cluster):
    client, peer = free_ports(2)
    url = f"http://127.0.0.1:{peer}"
    seen, code = kvctl.on_terminal("member", "add", "m4", "--learner", f"--peer-urls={url}", columns=500)
    command = seen[seen.find("\n  kvd ") + 3:]
    check("member add prints a command", code == 0 and command.startswith("kvd --name 'm4' "), seen)
    member = re.search(r"Member +(\w+) added", seen)[1]
    check("doctor sees that it has not started", findings(kvctl)[1].get("not-started", {}).get("urgency") == "soon")
    # Its client port beside the peer port may belong to another test.
    command = re.sub(r"http://127\.0\.0\.1:" + str(peer - 1) + r"\b", f"http://127.0.0.1:{client}", command)
    cluster.clients["m4"] = client
    cluster.run("m4", ["sh", "-c", "exec " + command.replace("kvd ", cluster.kvd + " ", 1)])
    done = kvctl.piped("member", "promote", "--wait", member)
    check("which starts the member; promote waits for it", done.returncode == 0 and "promoted in cluster" in done.stdout,
          done)
    until_all_know_all(kvctl, cluster)
    seen, _ = kvctl.on_terminal("member", "list")
    check("it is a follower then", row_of(seen, "m4")[1:3] == ["up", "follower"], seen)


def majority_lost(kvctl, cluster):
    for name in ("m1", "m2"):
        cluster.kill(name)
    code, found = findings(kvctl)
    text = found.get("no-quorum", {}).get("text", "")
    check("doctor names the missing members", code == 1 and text.startswith("only 2 of 4 members answer, and 3 are needed")
          and "m1 at" in text and "m2 at" in text, found)
    seen, code = kvctl.on_terminal("put", "a", "b", "--command-timeout", "1s", columns=500)
    check("a put that fails tells the cause", code == 1 and "The cause: only 2 of 4 members answer" in seen, seen)
    # They give up their leader only after an election timeout.
    until(lambda: all("no leader" in Kvctl(kvctl.binary, cluster.endpoint(name)).piped("endpoint", "status").stdout
                      for name in ("m3", "m4")))
    seen, code = kvctl.on_terminal("member", "list", "--dial-timeout", "1s")
    check("members can be listed all the same", code == 0 and row_of(seen, "m1")[1] == "down" and
          row_of(seen, "m4")[1:4] == ["up", "no", "leader"], seen)
    why = "only 2 of 4 members can be reached, and a majority is 3; missing: m1, m2; ahead among the rest: m"
    log, deadline = pathlib.Path(cluster.folder, "m3.log"), time.monotonic() + 60
    while why not in log.read_text() and time.monotonic() < deadline:
        time.sleep(0.05)
    check("the log says it (E6, J1)", why in log.read_text(), log.read_text())
    done = kvctl.piped("doctor", "--command-timeout", "1h")
    check("doctor does not wait for what needs a leader", "only 2 of 4 members answer" in done.stdout, done)
    seen, _ = kvctl.on_terminal("put", "a", "b", "--command-timeout", "1m", keys="\x03", until=why)
    check("a put says at once what /health says", "Waiting for a leader: " + why in seen and "Error" not in seen, seen)
    # kvctl waits only half a second for /health, which a busy machine may exceed.
    for what, args in (("a script gets the cause too", ["get", "a"]),
                       ("doctor says it although no user can log in", ["doctor", "--user=root:secret"])):
        tries = (kvctl.piped(*args, "--command-timeout=200ms", "--dial-timeout=200ms") for _ in range(20))
        check(what, any("only 2 of 4 members" in done.stdout + done.stderr for done in tries))


@contextlib.contextmanager
def running(binary, *members):
    try:
        for member in members:
            member.start()
        yield [Kvctl(binary, f"127.0.0.1:{member.client}") for member in members]
    finally:
        for member in members:
            member.end()


def short_disk(kvd, binary, folder):
    members = kvd_process.cluster(kvd, tempfile.mkdtemp(dir=folder), 3, flags=["--unsafe-no-fsync"])
    # More than is free, but less than twice that, or the member would not start.
    members[2].flags.append(f"--min-free-bytes={shutil.disk_usage(folder).free * 7 // 5}")
    with running(binary, *members) as (well, _, short):
        until(lambda: "NOSPACE" in well.piped("alarm", "list").stdout and members[0].serves(), what="the alarm")
        until(lambda: well.piped("endpoint", "health").returncode == 0, 60, "health despite another member's disk")
        check("the member with the short disk is unhealthy", short.piped("endpoint", "health").returncode == 1)
        until(lambda: row_of(well.on_terminal("alarm", "list")[0], "m2")[2:4] == ["NOSPACE", "disk:"], 60, "name and cause")
        until(lambda: "returns until space is freed" in well.on_terminal("alarm", "disarm")[0], 60, "a word from disarm")
        check("the log calls it NOSPACE", "alarm=NOSPACE" in members[0].log() and "DISK_SHORT" not in members[0].log())
        members[1].end()
        until(lambda: "NOSPACE" in well.piped("endpoint", "health").stderr, what="no health once writes are refused")


def leader_by_name(kvd, binary, folder):
    """One name is also a hexadecimal number, and two members share another one."""
    members = kvd_process.cluster(kvd, tempfile.mkdtemp(dir=folder), 3, flags=["--unsafe-no-fsync"])
    with running(binary, *members) as each:
        kvctl = Kvctl(binary, ",".join(one.endpoint for one in each))

        def rename(member, name):
            until(member.serves)
            member.end(signal.SIGTERM)
            member.name = name
            member.start()
            until(lambda: all(f", {name}, http://127.0.0.1:{member.peer}," in one.piped("member", "list").stdout for one in each))

        def leads(member):
            status = member.call("/v3/maintenance/status", {})
            return status.get("leader") == status["header"]["member_id"]

        rename(members[1], "db1")
        for member in members[:2]:
            # An election may come between.
            until(lambda: kvctl.piped("move-leader", member.name).returncode == 0 and leads(member), 60, "a move by name")
        until(lambda: "member's name or id" in kvctl.on_terminal("move-leader", "nobody")[0], 60, "a hint")
        rename(members[2], "m0")
        until(lambda: 'several members have the name "m0"' in kvctl.piped("move-leader", "m0").stderr, 60, "a refusal")


def one_member(kvd, binary, folder):
    """It has a peer certificate that ends in two days, and advertises an address that can't be reached."""
    cert, key = Authority(folder, "ca").issue("peer")
    member = Member(kvd, "one", os.path.join(folder, "one"), os.path.join(folder, "one.log"))
    peer = f"https://127.0.0.1:{member.peer}"
    member.flags = ["--unsafe-no-fsync", "--bcrypt-cost=4", f"--listen-peer-urls={peer}", f"--peer-cert-file={cert}",
                    f"--initial-advertise-peer-urls={peer}", f"--peer-key-file={key}",
                    "--advertise-client-urls=http://127.0.0.1:1", "--backup-schedule=every 1d keep 7",
                    f"--backup-to={folder}/backups"]
    with running(binary, member) as (kvctl,):
        until(member.serves)
        with urllib.request.urlopen(f"http://{kvctl.endpoint}/metrics", timeout=60) as page:
            check("a schedule may be in days", b"\nkvd_backup_interval_seconds 86400\n" in page.read())
        done = kvctl.piped("restore", "--latest")
        check("restore asks for the place", done.returncode == 128 and "--latest PLACE" in done.stderr, done)
        done = kvctl.piped("doctor")
        check("doctor sees the peer certificate", done.returncode == 1 and
              "the peer certificate of one expires in 1 day" in done.stdout, done)
        done = kvctl.piped("slowlog")
        check("slowlog uses the given endpoint", done.returncode == 0 and done.stderr == "", done)
        for words in (["role", "add", "root"], ["user", "add", "root:secret"], ["user", "grant-role", "root", "root"],
                      ["auth", "enable"]):
            kvctl.piped(*words)
        for user in ([], ["--user", "root:wrong"]):
            done = kvctl.piped("doctor", *user)
            check("doctor asks for a login", done.returncode == 1 and "--user" in done.stdout and
                  "no member answers" not in done.stdout and "0 of" not in done.stdout, done)

        # Tab runs the password command, which must not reach the terminal.
        config = os.path.join(folder, "config")
        kvctl.piped("--user", "root:secret", "put", "/tab/key", "1")
        kvctl.piped("config", "set", "c", "--user", "root", "--password-command",
                    "echo 'Passphrase' >&2; echo Passphrase >/dev/tty; echo 'secret'", KVCTL_CONFIG=config)

        class Tab(Kvctl):
            def argv(self, args):
                return [self.binary, "__complete", *args]

        def offered():
            seen, _ = Tab(binary, "").on_terminal("--context", "c", "get", "/tab/", KVCTL_CONFIG=config)
            return "/tab/key" in seen and seen

        check("Tab asks nothing", "Passphrase" not in until(offered, 60, "keys for a context with a password command"))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kvctl", required=True)
    parser.add_argument("--kvd", required=True)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kvctl_cluster.") as folder:
        cluster = Cluster(os.path.abspath(options.kvd), folder)
        try:
            for name in ("m1", "m2", "m3"):
                cluster.start(name)
            for name in ("m1", "m2", "m3"):
                cluster.until_ready(name)
            # The member that stays to the end comes first.
            kvctl = Kvctl(options.kvctl, ",".join(cluster.endpoint(name) for name in ("m3", "m1", "m2")))
            for part in (all_up, one_lost, one_added, majority_lost):
                part(kvctl, cluster)
        finally:
            for name in list(cluster.running):
                cluster.kill(name)
        for part in (short_disk, leader_by_name, one_member):
            part(options.kvd, options.kvctl, folder)
    print(f"{terminal.failures} failed" if terminal.failures else "all passed")
    sys.exit(1 if terminal.failures else 0)


if __name__ == "__main__":
    main()
