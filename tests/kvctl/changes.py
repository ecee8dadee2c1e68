#!/usr/bin/env python3
"""Who did what: history, log and diff with authors, the audit log, monitor and slowlog; as users run them."""

import argparse
import json
import os
import select
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

import terminal
from terminal import Kvctl, check

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "kvd"))
from kvd_process import Member, b64, until  # noqa: E402


def lines(text):
    return [json.loads(line) for line in text.splitlines()]


def authors(kvctl, alice):
    kvctl.piped("put", "/config/a", "1")
    alice.piped("put", "/config/a", "2")
    alice.piped("put", "/other", "x")
    alice.piped("del", "/config/a")
    history = lines(kvctl.piped("history", "/config/a", "-w", "json").stdout)
    check("history names who made each change", [(c["what"], c["author"]) for c in history] ==
          [("created", "root"), ("changed", "alice"), ("deleted", "alice")], history)
    check("and when", all(abs(time.time() - time.mktime(time.strptime(c["time"][:19], "%Y-%m-%dT%H:%M:%S")) + time.timezone)
                          < 300 for c in history), history)
    table = kvctl.piped("history", "/config/a").stdout
    check("history as a table", table.splitlines()[0].split() == ["REVISION", "VERSION", "WHAT", "TIME", "BY", "VALUE"], table)

    log = lines(kvctl.piped("log", "--prefix", "/config/", "--since", "1h", "-w", "json").stdout)
    check("log has the newest change first", [c["what"] for c in log] == ["deleted", "changed", "created"], log)
    check("log of everything", "/other" in kvctl.piped("log", "--limit", "2").stdout)
    check("log of one key", len(lines(kvctl.piped("log", "/other", "-w", "json").stdout)) == 1)
    future = kvctl.piped("log", "--since", time.strftime("%Y-%m-%d %H:%M", time.localtime(time.time() + 7200)))
    check("log since a later time is empty", future.returncode == 0 and future.stdout == "", future)
    check("another --since is refused", "Write a duration" in kvctl.piped("log", "--since", "yesterday").stderr)
    seen, _ = kvctl.on_terminal("log", "--limit", "1")
    check("there are older changes", "--limit 0 shows all" in seen, seen)

    first = history[0]["revision"]
    diff = kvctl.piped("diff", str(first), str(first + 1)).stdout
    check("diff names both authors", " by root)" in diff and " by alice)" in diff, diff)
    # A compaction keeps the last change of each key, and its author.
    alice.piped("put", "/config/b", "1")
    kvctl.piped("put", "/other", "y")
    kvctl.piped("compact", str(lines(kvctl.piped("log", "--limit", "1", "-w", "json").stdout)[0]["revision"]), "--physical")
    kept = lines(kvctl.piped("history", "/config/b", "-w", "json").stdout)
    check("the author survives a compaction", [c["author"] for c in kept] == ["alice"], kept)
    denied = alice.piped("log", "--prefix", "/secret/")
    check("nobody sees changes of keys that they may not read", "permission denied" in denied.stderr, denied)


def v2(kvctl, method, path):
    headers = {"Authorization": "Basic " + b64("root:secret")}
    request = urllib.request.Request(f"http://{kvctl.endpoint}/v2/keys{path}", method=method, headers=headers)
    urllib.request.urlopen(request, timeout=60).close()


def audit(kvctl, alice, path):
    for method, key in ("PUT", "/secret/b?value=1"), ("PUT", "/sec?value=1"), ("GET", "/sec"), ("GET", "/secret"):
        v2(kvctl, method, key)
    alice.piped("get", "/secret/a")
    kvctl.piped("get", "/secret/a")
    kvctl.piped("get", "/other")
    kvctl.piped("put", "/quiet/a", "1")
    many = [f"/quiet/{number}" for number in range(100)]
    kvctl.piped("txn", stdin="".join(f'ver("{key}") = "0"\n' for key in many) + "\n" +
                "".join(f"put {key} 1\n" for key in many) + "\n\n").check_returncode()
    alice.piped("user", "delete", "root")
    kvctl.piped("alarm", "list")
    kvctl.piped("role", "delete", "none")
    kvctl.piped("put", "/loud/a", "1")
    wrong = Kvctl(kvctl.binary, kvctl.endpoint)
    wrong.piped("--user", "root:guess", "get", "x")

    def entries():
        with open(path, encoding="utf-8") as log:
            return lines(log.read().rpartition("\n")[0])  # without a line that is being written

    def find(**fields):
        return [e for e in entries() if all(e.get(k) == v for k, v in fields.items())]

    until(lambda: find(key="/loud/a"), what="an audited write")
    until(lambda: find(what="login", name="root", result="InvalidArgument"), what="a failed login")
    check("a read by rule is there", find(what="read", key="/secret/a", author="root", result="OK"), entries())
    check("what was refused, too", find(key="/secret/a", author="alice", result="PermissionDenied"), entries())
    check("so is the listing of the directory", find(what="read", key="/secret"), entries())
    check("other reads are not", not find(key="/other", what="read") and not find(key="/sec", what="read"))
    check("what is left out is not", not find(key="/quiet/a") and not find(key="/quiet/0"))
    check("a call for root that was refused names its user", find(author="alice", call="/etcdserverpb.Auth/UserDelete"))
    check("listing alarms is no administration", not find(call="/etcdserverpb.Maintenance/Alarm"))
    check("nobody's password is there", "guess" not in open(path, encoding="utf-8").read())
    check("administration is", find(what="admin", name="alice", call="/etcdserverpb.Auth/UserAdd"), entries())
    check("a role that is given is named", find(what="admin", name="root", role="root"), entries())
    check("so is one that is deleted", find(call="/etcdserverpb.Auth/RoleDelete", name="none"), entries())
    check("it is for the owner alone", os.stat(path).st_mode & 0o777 == 0o600)
    os.rename(path, path + ".1")
    kvctl.piped("put", "/loud/b", "1")
    until(lambda: os.path.exists(path) and find(key="/loud/b"), what="a new file after the old one was renamed")


def monitors(kvctl):
    with subprocess.Popen(kvctl.argv(["monitor", "--prefix", "/seen/", "-w", "json"]), stdout=subprocess.PIPE, text=True,
                          env=kvctl.env({})) as monitor:
        # The first calls may come before it listens.
        while not select.select([monitor.stdout], [], [], 0.1)[0]:
            kvctl.piped("put", "/unseen/a", "1")
            kvctl.piped("put", "/seen/a", "1")
        call = json.loads(monitor.stdout.readline())
        check("monitor shows a call", call["call"] == "/etcdserverpb.KV/Put" and call["key"] == "/seen/a" and
              call["author"] == "root" and call["result"] == "OK", call)
        kvctl.piped("txn", stdin="\nput /first 1\nput /seen/second 1\n\n\n")
        v2(kvctl, "DELETE", "/seen?recursive=true")
        kvctl.piped("put", "/seen/last", "1")
        keys = set()
        while "/seen/last" not in keys:
            keys.add(json.loads(monitor.stdout.readline())["key"])
        check("and those that reach the prefix from elsewhere", keys >= {"/first", "/seen"}, keys)
        monitor.terminate()
        check("and ends well", monitor.wait(timeout=60) == 0)
    kvctl.piped("defrag")
    slow = lines(kvctl.piped("slowlog", "--limit", "0", "-w", "json").stdout)
    check("slowlog has slow calls, the newest first", [c["time"] for c in slow] ==
          sorted((c["time"] for c in slow), reverse=True) and
          any(c["call"].endswith("/Defragment") and c["author"] == "root" and c["took_us"] >= 1000 for c in slow), slow[:3])
    table = kvctl.piped("slowlog").stdout
    check("slowlog as a table", table.startswith("TIME") and "Defragment" in table, table)


def watchers(root, alice, member):
    def top(who, *flags):
        return who.piped("top", "--once", "--interval", "100ms", "--watchers", *flags).stdout

    def listed(condition):
        found = json.loads(top(root, "-w", "json"))["watchers"]
        return found if condition(found) else None

    start = json.loads(root.piped("put", "/config/watched", "1", "-w", "json").stdout)["header"]["revision"]
    token = member.call("/v3/auth/authenticate", {"name": "root", "password": "secret"})["token"]
    body = json.dumps({"create_request": {"key": b64("/large")}})
    with subprocess.Popen(alice.argv(["watch", "--prefix", "/config/", f"--rev={start}"]), stdout=subprocess.DEVNULL,
                          env=alice.env({})) as watch, socket.socket() as stuck:
        try:
            one = until(lambda: listed(lambda found: len(found) == 1), what="the watcher")[0]
            check("a watcher has keys, user and revisions", (one["key"], one["range_end"], one["who"], one["member"]) ==
                  ("/config/", "/config0", "alice", "m1") and one["start_revision"] == start, one)
            # This client never reads.
            stuck.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            stuck.connect(("127.0.0.1", member.client))
            stuck.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: {token}\r\n"
                          f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            until(lambda: listed(lambda found: len(found) == 2), what="the second watcher")
            for _ in range(12):
                root.piped("put", "/large", stdin="x" * 1_000_000)
            first = until(lambda: listed(lambda found: found[0]["behind"] > 0), what="a watcher that is behind")[0]
            check("the one that does not read is first", first["address"] == f"127.0.0.1:{stuck.getsockname()[1]}" and
                  first["queued_bytes"] > 1_000_000 and first["revision"] + first["behind"] == start + 12, first)
            seen, _ = root.on_terminal("top", "--interval", "1h", columns=80, keys="wq", until="q quits")
            check("w shows them at once, and they fit", "/config/*" in seen and
                  max(map(len, terminal.ESCAPE.sub("", seen).split("\n"))) <= 80, seen)
            refused = top(alice)
            check("only root sees them", "can't list the watchers: m1: etcdserver: permission denied" in refused, refused)
        finally:
            watch.terminate()
    until(lambda: "no watchers" in top(root), what="the end of the watchers")


def run(kvctl_binary, kvd, folder):
    path = os.path.join(folder, "audit.log")
    member = Member(kvd, "m1", os.path.join(folder, "m1"), os.path.join(folder, "m1.log"), flags=[
        "--unsafe-no-fsync", "--bcrypt-cost=4", "--record-authors", f"--audit-log={path}",
        "--audit-rules=write,admin,login,denied,read:/secret/,!write:/quiet/", "--warning-unary-request-duration=1ms"])
    member.start()
    try:
        until(member.serves)
        endpoint = f"127.0.0.1:{member.client}"
        plain = Kvctl(kvctl_binary, endpoint)
        for words in (["role", "add", "root"], ["user", "add", "root:secret"], ["user", "grant-role", "root", "root"],
                      ["role", "add", "staff"], ["user", "add", "alice:secret"], ["user", "grant-role", "alice", "staff"],
                      ["role", "grant-permission", "staff", "readwrite", "/config/", "--prefix"],
                      ["role", "grant-permission", "staff", "readwrite", "/other"], ["auth", "enable"]):
            done = plain.piped(*words)
            check(f"{words}", done.returncode == 0, done)

        class As(Kvctl):
            def __init__(self, user):
                super().__init__(kvctl_binary, endpoint)
                self.user = user

            def argv(self, args):
                return [*super().argv(args), "--user", f"{self.user}:secret"]

        root, alice = As("root"), As("alice")
        authors(root, alice)
        audit(root, alice, path)
        monitors(root)
        watchers(root, alice, member)
    finally:
        member.end()


# Gives kvd a /dev of its own, in which the test's socket is /dev/log.
OWN_DEV = """#!/bin/sh
exec unshare -rm sh -c 'mount --rbind /dev {folder}/real && mount --bind {folder}/dev /dev && exec "$@"' sh "$PROGRAM" "$@"
"""


def audit_to_syslog(kvd, folder):
    for name in ("dev", "real"):
        os.mkdir(os.path.join(folder, name))
    for name in ("null", "random", "urandom"):
        os.symlink(os.path.join(folder, "real", name), os.path.join(folder, "dev", name))
    starter = os.path.join(folder, "starter")
    with open(starter, "w", encoding="utf-8") as script:
        script.write(OWN_DEV.format(folder=folder))
    os.chmod(starter, 0o755)
    if subprocess.run([starter], env={**os.environ, "PROGRAM": "true"}, capture_output=True, check=False).returncode != 0:
        print("skipped: syslog, because there are no mount namespaces")
        return
    member = Member(starter, "s", os.path.join(folder, "s"), os.path.join(folder, "s.log"), env={"PROGRAM": kvd},
                    flags=["--unsafe-no-fsync", "--audit-log=syslog", "--audit-rules=write"])
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog, socket.socket(socket.AF_UNIX) as streams:
        syslog.settimeout(60)
        streams.settimeout(60)
        member.start()
        try:
            until(member.serves)
            member.put("/lost", "1")
            until(lambda: "the audit log can't be written" in member.log(), what="a complaint that nobody listens")
            syslog.bind(os.path.join(folder, "dev", "log"))
            member.put("/told/100%s", "1")
            head, line = syslog.recv(65536).decode().split("]: ", 1)
            while "/told/" not in line:  # the count of missing lines comes before it, or with a later one
                head, line = syslog.recv(65536).decode().split("]: ", 1)
            # The daemon restarts, as one that takes streams.
            syslog.close()
            os.remove(os.path.join(folder, "dev", "log"))
            streams.bind(os.path.join(folder, "dev", "log"))
            streams.listen()
            member.put("/again", "1")
            stream, _ = streams.accept()
            stream.settimeout(60)
            received = b""
            while b"/again" not in received or not received.endswith(b"\0"):
                received += stream.recv(65536) or sys.exit("kvd closed its stream to syslog")
            # The daemon stops reading. Fewer than twenty of these lines fill the socket's buffer.
            for number in range(30):
                keys = [b64(f"/{number}/{key}/" + "k" * 200) for key in range(100)]
                member.call("/v3/kv/txn", {"success": [{"request_put": {"key": key}} for key in keys]})
            member.process.terminate()
            until(lambda: not member.running(), what="the end of a member whose syslog daemon is stuck")
        finally:
            member.end()
    check("syslog gets it as authpriv.info of kvd", head.startswith("<86>") and " kvd[" in head, head)
    check("a restarted daemon gets the next line", received.startswith(b"<86>"), received)
    check("a daemon that stops reading does not keep the member from exiting", member.process.returncode == 0,
          member.log())
    check("with one call in a message", json.loads(line)["key"] == "/told/100%s", line)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kvctl", required=True)
    parser.add_argument("--kvd", required=True)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kvctl_changes.") as folder:
        run(options.kvctl, options.kvd, folder)
        audit_to_syslog(options.kvd, folder)
    print(f"{terminal.failures} failed" if terminal.failures else "all passed")
    sys.exit(1 if terminal.failures else 0)


if __name__ == "__main__":
    main()
