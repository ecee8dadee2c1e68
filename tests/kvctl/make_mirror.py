#!/usr/bin/env python3
"""kvctl make-mirror between two clusters: from kvd to kvd with a prefix, and, if Debian's etcd is installed, from etcd
to kvd, as in a migration."""

import argparse
import base64
import concurrent.futures
import contextlib
import json
import os
import pathlib
import pty
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.append(str(pathlib.Path(__file__).parent.parent / "harness"))
from ports import free_ports  # noqa: E402

from terminal import Kvctl  # noqa: E402


class Bench:
    def __init__(self, folder, kvctl):
        self.folder, self.kvctl, self.running = folder, kvctl, []

    def start(self, args, name):
        out = open(self.folder / f"{name}.log", "w")
        self.running.append(subprocess.Popen(args, stdout=out, stderr=out, text=True))
        return self.running[-1]

    def server(self, program, name, *flags):
        client, peer = free_ports(2)
        url = f"http://127.0.0.1:{client}"
        peer_url = f"http://127.0.0.1:{peer}"
        self.start([program, f"--name={name}", f"--data-dir={self.folder}/{name}", f"--listen-client-urls={url}",
                    f"--advertise-client-urls={url}", f"--listen-peer-urls={peer_url}",
                    f"--initial-advertise-peer-urls={peer_url}", f"--initial-cluster={name}={peer_url}", *flags], name)
        endpoint = f"127.0.0.1:{client}"
        self.wait_for(f"{name} to be healthy", lambda: self.run(endpoint, "endpoint", "health").returncode == 0)
        return endpoint

    def run(self, endpoint, *args):
        return subprocess.run([self.kvctl, "--endpoints", endpoint, *args], text=True, capture_output=True, timeout=60)

    def ok(self, endpoint, *args, text=None):
        done = subprocess.run([self.kvctl, "--endpoints", endpoint, *args], text=True, input=text,
                              capture_output=True, timeout=60)
        assert done.returncode == 0, (args, done.stderr)
        return done.stdout

    def keys(self, endpoint):
        """key -> value of everything."""
        answer = json.loads(self.ok(endpoint, "get", "", "--from-key", "-w", "json"))
        return {kv["key"]: kv.get("value", "") for kv in answer.get("kvs", [])}

    def revision(self, endpoint):
        return json.loads(self.ok(endpoint, "get", "x", "-w", "json"))["header"]["revision"]

    def wait_for(self, what, condition, seconds=60):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if condition():
                return
            for process in self.running:
                assert process.poll() is None, f"{process.args[:3]} has ended"
            time.sleep(0.1)
        raise AssertionError(f"waited {seconds} s for {what}")

    def end(self, process):
        self.running.remove(process)
        process.send_signal(signal.SIGTERM)
        process.wait(timeout=20)

    def stop(self):
        for process in self.running:
            process.kill()
            process.wait()


def mirrors_everything_and_goes_on(bench, source, destination):
    # More than a page of 1,000 keys.
    for begin in range(0, 1200, 100):
        puts = "".join(f"put /before/{i} {i}\n" for i in range(begin, begin + 100))
        bench.ok(source, "txn", text=f"\n{puts}\n\n")
    bench.ok(destination, "put", "/own", "stays")
    mirror = bench.start([bench.kvctl, "--endpoints", source, "make-mirror", destination], "mirror")
    want = bench.keys(source)
    bench.wait_for("what there was", lambda: want.items() <= bench.keys(destination).items())
    assert bench.revision(destination) == 2 + 10, "1,000 and 200 keys at 128 a transaction are ten revisions"
    bench.ok(source, "put", "/after", "1")
    bench.ok(source, "del", "/before/0")
    bench.ok(source, "txn", text="\nput /t/1 a\nput /t/2 b\ndel /before/1\n\n\n")
    bench.wait_for("what came after", lambda: len(bench.keys(destination)) == len(bench.keys(source)) + 1
                   and bench.keys(source).items() <= bench.keys(destination).items())
    next_revision = bench.revision(source) + 1
    bench.end(mirror)
    told = (bench.folder / "mirror.log").read_text()
    assert f"give --rev {next_revision}." in told, told
    copy = bench.keys(destination)
    for key, value in bench.keys(source).items():
        assert copy.pop(key) == value, key
    assert len(copy) == 1, f"the destination has {copy} besides"


def changes_prefixes_and_splits(bench, source, destination):
    bench.ok(source, "put", "/p/one", "1")
    bench.ok(source, "put", "/q/other", "x")
    mirror = bench.start([bench.kvctl, "--endpoints", source, "make-mirror", "--prefix", "/p/", "--dest-prefix", "/r/",
                          "--max-txn-ops", "2", destination], "mirror-prefix")
    bench.wait_for("the first key", lambda: bench.ok(destination, "get", "/r/one", "--print-value-only") == "1\n")
    before = bench.revision(destination)
    bench.ok(source, "txn", text="\n" + "".join(f"put /p/{i} v\n" for i in range(5)) + "\n\n")
    bench.wait_for("the transaction", lambda: bench.ok(destination, "get", "/r/4", "--print-value-only") == "v\n")
    assert bench.revision(destination) == before + 3, "five changes at two a transaction are three revisions"
    # Nested transactions may change a key twice in one revision.
    key = {"key": base64.b64encode(b"/p/one").decode()}
    twice = {"success": [{"request_txn": {"success": [{op: key}]}} for op in ("request_put", "request_delete_range")]}
    urllib.request.urlopen(f"http://{source}/v3/kv/txn", json.dumps(twice).encode(), timeout=60).close()
    bench.wait_for("the deletion", lambda: bench.ok(destination, "get", "/r/one") == "")
    bench.ok(source, "put", "/p/one", "1")
    assert bench.ok(destination, "get", "/q/other") == "" == bench.ok(destination, "get", "/r/other")
    # From a revision on: earlier changes are not copied.
    next_revision = bench.revision(source) + 1
    bench.end(mirror)
    bench.ok(source, "put", "/p/late", "2")
    mirror = bench.start([bench.kvctl, "--endpoints", source, "make-mirror", "--prefix", "/p/", "--no-dest-prefix",
                          "--rev", str(next_revision), destination], "mirror-rev")
    bench.wait_for("the late key", lambda: bench.ok(destination, "get", "late", "--print-value-only") == "2\n")
    assert bench.ok(destination, "get", "one") == "", "what was before --rev was copied"
    bench.end(mirror)
    # An unset variable must not move keys to the root. Nor do the source's TLS flags count for the destination.
    mirror = bench.start([bench.kvctl, "--endpoints", f"http://{source}", "--insecure-skip-tls-verify", "make-mirror", "--prefix", "/q/",
                          "--dest-prefix", "", destination], "mirror-empty")
    bench.wait_for("the key with its prefix", lambda: bench.ok(destination, "get", "/q/other", "--print-value-only") == "x\n")
    bench.end(mirror)


def keeps_to_the_limits(bench, source, destination):
    """The destination takes 10 operations in a transaction, and the large values don't fit in one request."""
    bench.ok(source, "txn", text="\n" + "".join(f"put /limits/{i} v\n" for i in range(30)) + "\n\n")
    for name in "abc":
        bench.ok(source, "put", f"/limits/{name}", text="x" * 800_000)
    mirror = bench.start([bench.kvctl, "--endpoints", source, "make-mirror", "--prefix", "/limits/", destination],
                         "mirror-limits")
    bench.wait_for("all keys", lambda: len(bench.ok(destination, "get", "/", "--prefix", "--keys-only").split()) == 33)
    # The largest value that a put may have is too large for a transaction.
    bench.ok(source, "put", "/limits/z", text="x" * (1536 * 1024 - 20))
    bench.wait_for("the largest value", lambda: bench.ok(destination, "get", "/limits/z", "--keys-only").strip())
    bench.end(mirror)


def shows_progress(bench, source, destination):
    """On a terminal, until Ctrl-C."""
    seen, code = Kvctl(bench.kvctl, source).on_terminal("make-mirror", "--prefix", "/p/", destination, keys="\x03",
                                                        until=": up to date")
    assert code == 1 and "changes, up to revision" in seen and "give --rev" in seen, seen


def shows_lag_and_how_to_go_on_after_a_failure(bench, source, kvd):
    destination = bench.server(kvd, "frail", "--unsafe-no-fsync")
    frail, first = bench.running[-1], bench.revision(source) + 1
    for i in range(3):
        bench.ok(source, "put", f"/lag/{i}", "v")
    frail.send_signal(signal.SIGSTOP)
    screen, terminal = pty.openpty()
    os.set_blocking(screen, False)
    mirror = subprocess.Popen([bench.kvctl, "--endpoints", source, "make-mirror", f"--rev={first}", "--dial-timeout=1h",
                               "--command-timeout=1h", destination], stderr=terminal)
    bench.running.append(mirror)
    seen = bytearray()

    def shows(text):
        with contextlib.suppress(BlockingIOError):
            seen.extend(os.read(screen, 65536))
        return text.encode() in seen

    bench.wait_for("the lag", lambda: shows(f"copied 0 changes, up to revision {first - 1}, 3 behind"))
    frail.send_signal(signal.SIGCONT)
    bench.wait_for("the end of the lag", lambda: shows(f"copied 3 changes, up to revision {first + 2}: up to date"))
    for process in mirror, frail:
        bench.end(process)
    for end in screen, terminal:
        os.close(end)
    # The destination is gone.
    done = bench.run(source, "make-mirror", f"--rev={first}", "--dial-timeout=200ms", destination)
    assert done.returncode == 1 and f"To go on where this ended, give --rev {first}." in done.stderr, done


def waits_for_a_destination_that_is_down(bench, source, kvd):
    destination = bench.server(kvd, "restarted")
    server = bench.running[-1]
    bench.ok(source, "put", "/outage/before", "v")
    mirror = bench.start([bench.kvctl, "--endpoints", source, "make-mirror", "--prefix=/outage/", destination], "mirror")
    bench.wait_for("the first copy", lambda: len(bench.keys(destination)) == 1)
    bench.end(server)
    bench.ok(source, "put", "/outage/meanwhile", "v")
    with contextlib.suppress(subprocess.TimeoutExpired):
        mirror.wait(6)  # longer than both of its timeouts
    server = bench.start(server.args, "restarted")
    bench.wait_for("the change", lambda: "meanwhile" in bench.run(destination, "get", "/outage/meanwhile").stdout)
    bench.end(server)
    bench.ok(source, "put", "/outage/interrupted", "v")
    bench.end(mirror)
    assert f"give --rev {bench.revision(source)}." in (bench.folder / "mirror.log").read_text()


def is_up_to_date_only_with_everything(bench, source, destination):
    """etcd sends 1,000 revisions at a time, each time with its newest revision in the header."""
    first = bench.revision(source) + 1

    def put(i):
        body = {"key": base64.b64encode(b"/many/%d" % i).decode()}
        urllib.request.urlopen(f"http://{source}/v3/kv/put", json.dumps(body).encode(), timeout=60).close()

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(put, range(1100)))
    seen, _ = Kvctl(bench.kvctl, source).on_terminal("make-mirror", f"--rev={first}", destination, keys="\x03",
                                                     until=": up to date")
    assert "copied 1100 changes" in next(line for line in seen.split("\r") if ": up to date" in line), seen


def refuses(bench, source):
    done = bench.run(source, "make-mirror")
    assert (done.returncode, done.stderr.splitlines()[0]) == (
        128, "Error: make-mirror takes one destination argument"), done
    done = bench.run(source, "make-mirror", "--dest-prefix=a", "--no-dest-prefix", "127.0.0.1:1")
    assert (done.returncode, done.stderr.splitlines()[0]) == (
        128, "Error: `--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one"), done
    done = bench.run(source, "--cacert=", "make-mirror", "127.0.0.1:1")
    assert (done.returncode, done.stderr.splitlines()[0]) == (128, "Error: empty string is passed to --cacert option"), done
    bench.ok(source, "compaction", str(bench.revision(source)))
    done = bench.run(source, "make-mirror", "--rev=2", source)
    assert done.returncode == 1 and "required revision has been compacted" in done.stderr, done


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--kvd", required=True)
    parser.add_argument("--kvctl", required=True)
    args = parser.parse_args()
    passed = 0
    with tempfile.TemporaryDirectory() as name:
        bench = Bench(pathlib.Path(name), args.kvctl)
        try:
            one, two = bench.server(args.kvd, "one"), bench.server(args.kvd, "two")
            mirrors_everything_and_goes_on(bench, one, two)
            changes_prefixes_and_splits(bench, one, two)
            shows_progress(bench, one, two)
            shows_lag_and_how_to_go_on_after_a_failure(bench, one, args.kvd)
            waits_for_a_destination_that_is_down(bench, one, args.kvd)
            keeps_to_the_limits(bench, one, bench.server(args.kvd, "strict", "--max-txn-ops=10"))
            refuses(bench, one)
            passed += 7
            if etcd := shutil.which("etcd"):
                old, three = bench.server(etcd, "etcd"), bench.server(args.kvd, "three")
                mirrors_everything_and_goes_on(bench, old, three)
                is_up_to_date_only_with_everything(bench, old, three)
                passed += 2
        except BaseException:
            for log in sorted(bench.folder.glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-8:], sep="\n")
            raise
        finally:
            bench.stop()
    print(f"{passed} passed, 0 failed")


if __name__ == "__main__":
    sys.exit(main())
