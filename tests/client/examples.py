#!/usr/bin/env python3
"""Runs the programs of docs/examples against a server and compares what they print.

    examples.py --server etcd|PATH [--build BUILD] watch=EXAMPLE_WATCH lease=EXAMPLE_LEASE ...

With the build's directory, where libkv.so and the headers are, also the programs in Python and Go.
"""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "harness"))
from ports import free_ports  # noqa: E402

TIMEOUT_S = 30


@contextlib.contextmanager
def server(binary):
    directory = tempfile.mkdtemp(prefix="client_examples.")
    client_port, peer_port = free_ports(2)
    client, peer = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_port}"
    with open(os.path.join(directory, "log"), "wb") as log:
        process = subprocess.Popen(
            [binary, "--name=m1", f"--data-dir={directory}/data", f"--listen-client-urls={client}",
             f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
             f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=m1={peer}"],
            stdout=log, stderr=log, stdin=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            with contextlib.suppress(OSError):
                with urllib.request.urlopen(client + "/health", timeout=5) as answer:
                    if json.load(answer).get("health") in ("true", True):
                        break
            if process.poll() is not None or time.monotonic() > deadline:
                with open(os.path.join(directory, "log"), encoding="utf-8", errors="replace") as log:
                    sys.exit(f"{binary} does not serve:\n" + log.read())
            time.sleep(0.05)
        yield f"127.0.0.1:{client_port}"
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(directory, ignore_errors=True)


def etcdctl(endpoint, *args):
    subprocess.run(["etcdctl", "--endpoints", endpoint, *args], check=True, stdout=subprocess.DEVNULL,
                   timeout=TIMEOUT_S, env={**os.environ, "ETCDCTL_API": "3"})


def run(*argv, **more):
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True, timeout=4 * TIMEOUT_S, **more).stdout


def expect(name, got, wanted):
    if got != wanted:
        sys.exit(f"{name} printed {got!r}, not {wanted!r}")
    print(f"{name}: as documented")


def watch(binary, endpoint):
    etcdctl(endpoint, "put", "/services/a", "1")
    with subprocess.Popen([binary, endpoint, "/services/"], stdout=subprocess.PIPE, text=True) as process:
        first = process.stdout.readline()  # it has read the state: later writes are reported as changes
        etcdctl(endpoint, "put", "/services/b", "2")
        etcdctl(endpoint, "del", "/services/a")
        etcdctl(endpoint, "put", "/services/end", "")
        rest, _ = process.communicate(timeout=TIMEOUT_S)
        if process.returncode != 0:
            sys.exit(f"{binary} ended with {process.returncode}")
        return first + rest


# The arguments of each program after the endpoint, and its output. Programs that start their own server get none.
PRINTS = {
    "keys": ([], "/config/mail/port = 587\n/config/mail/tls = on\nthe port was 25\n2 keys deleted\n"),
    "session": (["worker-1"], "listed: 1\nthe session is lost\nlisted: 0\n"),
    "range": (["/fruit/"], "/fruit/apple = ripe\n/fruit/cherry = ripe\n/fruit/plum = ripe\n3 keys on 2 pages\n"),
    "namespace": ([], "owner is acme\nowner is umbrella\n/tenants/acme/owner\n/tenants/acme/theme\n"
                      "/tenants/umbrella/owner\n/tenants/umbrella/theme\n"),
    "async": ([], "3 puts are done\nfruit/plum = ripe\n"),
    "c": ([], "no visits yet\nvisits: 1\n"),
    "cache": (["/config/web/"], "log_level is info\nlog_level is debug\n"),
    "registry": (["services/mail", "10.0.0.7:25"], "mail is at 10.0.0.7:25 (zone a)\nno endpoints\n"),
    "stm": (["alice", "bob", "10"], "alice 90\nbob 110\n"),
    "lease": ([], "registered for 10 s at a time\nkeys left: 0\n"),
    "mutex": ([], "locked\nwritten under the lock\nunlocked\n"),
    "election": (["10.0.0.7:8080"], "leader: 10.0.0.7:8080\nwritten as the leader\nresigned\n"),
    "semaphore": (["host-17"], "reboots: host-17\n2 permits, 0 waiting\ndone\n"),
    "work_queue": (["20"], "20 jobs done\n"),
    "server": (None, "m1 has hello\nstopped\n"),
    "failover_test": (None, "passed\n"),
}

FROM_ENVIRONMENT = ("work_queue",)
PYTHON = ("visits: 1 2\npython/visits = 1\npython/visits = 2\nlocked: True\ndeleted: True None\n"
          "refused: etcdserver: key is not provided\n")
GO = ("message: hello\nnothing: <nil>\nseen: hello, deleted: false\nlocked: true\n"
      "refused: etcdserver: key is not provided\n")


def in_python(directory, build, endpoint):
    return run("/usr/bin/python3", os.path.join(directory, "python", "example.py"), endpoint,
               env={**os.environ, "KV_LIBRARY": os.path.join(build, "lib", "libkv.so"), "PYTHONDONTWRITEBYTECODE": "1"})


def path_with_go():
    """Returns a PATH whose Go is new enough for the example, or None if there is no such Go."""
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "scripts", "setup-go")
    found = subprocess.run([script, "--path"], stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S)
    return os.pathsep.join([*found.stdout.splitlines(), os.environ["PATH"]]) if found.returncode == 0 else None


def in_go(directory, build, endpoint, path):
    lib = os.path.join(build, "lib")
    environment = {**os.environ, "CGO_ENABLED": "1", "CGO_CFLAGS": f"-I{build}/include", "CGO_LDFLAGS": f"-L{lib}",
                   "LD_LIBRARY_PATH": lib, "GOTOOLCHAIN": "local", "GOWORK": "off", "PATH": path}
    with tempfile.TemporaryDirectory(prefix="client_examples.") as place:
        program = os.path.join(place, "example")
        subprocess.run(["go", "build", "-o", program, "./example"], cwd=os.path.join(directory, "go"), env=environment,
                       check=True, timeout=10 * TIMEOUT_S)
        return run(program, endpoint, env=environment)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", required=True)
    parser.add_argument("--build")
    parser.add_argument("examples", nargs="+")
    options = parser.parse_args()
    with server(options.server) as endpoint:
        for name, binary in (example.split("=", 1) for example in options.examples):
            if name == "watch":
                got = watch(binary, endpoint)
                expect("watch", got, "is /services/a = 1\nnow /services/b = 2\ndeleted /services/a\n")
                continue
            arguments, wanted = PRINTS[name]
            if name in FROM_ENVIRONMENT:
                got = run(binary, *arguments, env={**os.environ, "KV_ENDPOINTS": endpoint})
            else:
                got = run(binary, *([] if arguments is None else [endpoint, *arguments]))
            expect(name, got, wanted)
        if options.build is not None:
            directory = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "docs", "examples")
            expect("python", in_python(directory, options.build, endpoint), PYTHON)
            if path := path_with_go():
                expect("go", in_go(directory, options.build, endpoint, path), GO)


if __name__ == "__main__":
    main()
