#!/usr/bin/env python3
"""kvctl export and import between kvd and etcd, as users run them.

    transfer.py --kvctl PATH --kvd PATH
"""

import argparse
import fcntl
import json
import os
import subprocess
import sys
import tempfile

from golden import free_ports, server

failures = 0


def check(what, holds, seen=""):
    global failures
    if not holds:
        failures += 1
        print(f"FAILED  {what}\n{seen!r}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--kvctl", required=True)
    parser.add_argument("--kvd", required=True)
    options = parser.parse_args()
    env = {k: v for k, v in os.environ.items() if not k.startswith(("ETCDCTL_", "KVCTL_"))}

    def run(port, *args, stdin=b""):
        return subprocess.run([options.kvctl, "--endpoints", f"127.0.0.1:{port}", *args], input=stdin,
                              capture_output=True, env=env, timeout=120, check=False)

    ports = free_ports(4)
    etcd, kvd = ports[0], ports[2]
    with server("etcd", ports[0], ports[1], ports[1]), server(options.kvd, ports[2], ports[3], ports[3]), \
            tempfile.TemporaryDirectory(prefix="kvctl_transfer.") as scratch:
        keys = [{"key": f"/c/{i:05}", "value": f"value {i}\n"} for i in range(3000)]
        entries = json.dumps(keys + [{"key_base64": "/w==", "value_base64": "gP8="}])
        done = run(etcd, "import", "-", stdin=entries.encode())
        check("standard input is imported", done.stdout.startswith(b"imported 3001 keys: 3001 created"), done)
        done = run(etcd, "import", "/dev/stdin", stdin=entries.encode())
        check("so is a pipe with a name", b"3001 unchanged" in done.stdout, done)
        done = run(kvd, "import", "-", stdin=json.dumps([{"key": "long" * 250_000, "value": "v" * 600_000}]).encode())
        check("a key that is too large is named", done.returncode != 0 and b'key "longlong' in done.stderr, done)
        for key_bytes, framing_bytes in (4000, 11), (700_000, 12):
            key, value = "k" * key_bytes, "v" * ((3 << 19) - key_bytes - framing_bytes)
            done = run(kvd, "import", "-", stdin=json.dumps([{"key": key, "value": value}]).encode())
            check("one that fits only a put is imported", b"1 created" in done.stdout, done.stderr)
            run(kvd, "del", "--prefix", "kkk")
        run(etcd, "put", "--lease", "1234abcd", "/leased", "v")

        exported = {}
        for name in ("x.json", "x.yaml"):
            path = os.path.join(scratch, name)
            done = run(etcd, "export", "-o", path)
            check(f"{name} is exported", done.returncode == 0 and b"exported 3002 keys" in done.stdout, done)
            check(f"only its owner reads {name}", os.stat(path).st_mode & 0o777 == 0o600)
            exported[name] = path
        with open(exported["x.json"] + ".part", "wb") as part:
            fcntl.flock(part, fcntl.LOCK_EX)
            done = run(etcd, "export", "-o", exported["x.json"])
            check("two exports don't share a file", b"another process" in done.stderr and os.path.exists(part.name), done)
        run(etcd, "export", "-o", exported["x.json"])
        done = run(etcd, "snapshot", "save", "/dev/fd/99")
        check("a backup replaces no name of a descriptor", b"would be replaced" in done.stderr, done)
        check("no part is left", not [f for f in os.listdir(scratch) if f.endswith(".part")])

        done = run(kvd, "import", exported["x.yaml"], "--dry-run")
        check("a dry run writes nothing", done.stdout.startswith(b"would import 3002 keys: 3002 created") and
              run(kvd, "get", "--prefix", "").stdout == b"", done)
        run(kvd, "put", "/c/02999", "mine")
        done = run(kvd, "import", exported["x.json"])
        check("a key that is there is refused before anything is written", done.returncode == 1 and
              b"nothing was written" in done.stderr and run(kvd, "get", "--prefix", "/c/").stdout == b"/c/02999\nmine\n", done)
        done = run(kvd, "import", exported["x.json"], "--if-absent")
        check("--if-absent keeps it", b"3001 created, 0 overwritten, 0 unchanged, 1 skipped" in done.stdout and
              b"1 key lost its lease" in done.stderr, done)
        done = run(kvd, "import", exported["x.json"], "--if-absent", "--leases")
        check("--if-absent gives an existing key no lease", b"0 overwritten, 3000 unchanged, 2 skipped" in done.stdout, done)
        os.mkfifo(os.path.join(scratch, "pipe"))
        done = run(kvd, "export", "-o", os.path.join(scratch, "pipe"))
        check("a special file is not replaced", b"is not a regular file" in done.stderr, done)
        done = run(kvd, "import", exported["x.yaml"], "--overwrite", "--leases")
        check("--overwrite puts it", b"0 created, 2 overwritten, 3000 unchanged" in done.stdout, done)
        lease = json.loads(run(kvd, "get", "/leased", "-w", "json").stdout)["kvs"][0].get("lease", 0)
        check("--leases gives a lease", lease != 0, lease)
        done = run(kvd, "import", exported["x.json"], "--prefix-from", "/c/0299", "--prefix-to", "/copy/")
        check("a prefix is renamed", b"imported 10 keys: 10 created" in done.stdout and
              run(kvd, "get", "/copy/9").stdout == b"/copy/9\nvalue 2999\n\n", done)
        with open(exported["x.json"], "rb") as file:
            cut = file.read()[:-40]
        with open(os.path.join(scratch, "cut.json"), "wb") as file:
            file.write(cut)
        done = run(kvd, "import", os.path.join(scratch, "cut.json"), "--prefix-to", "/cut")
        check("a file that was cut writes nothing", done.returncode == 3 and
              run(kvd, "get", "--prefix", "/cut").stdout == b"", done)

        run(kvd, "del", "--prefix", "")
        done = run(kvd, "import", "--from-etcd", f"127.0.0.1:{etcd}")
        check("a running etcd is copied and compared", b"3002 created" in done.stdout and
              b"verified: 3002 keys are equal" in done.stdout, done)
        run(kvd, "del", "/c/01000", "/c/02000")
        done = run(kvd, "import", "--from-etcd", f"127.0.0.1:{etcd}")
        check("what was interrupted is gone on with", b"1000 created, 0 overwritten, 2002 unchanged" in done.stdout, done)
        run(kvd, "put", "/c/00001", "other")
        done = run(kvd, "import", "--from-etcd", f"127.0.0.1:{etcd}")
        check("another value is refused", done.returncode == 1 and b"already exists with another value" in done.stderr, done)
        done = run(etcd, "export", "--rev", "9999999")
        check("a revision to come is an error", done.returncode == 1 and done.stdout == b"", done)

        def import_while_its_lease_ends(prefix):
            path = os.path.join(scratch, "leased.json")
            first, last = ({"key": prefix + name, "value": "", "lease": "7", "ttl": 600} for name in "az")
            with open(path, "w", encoding="utf-8") as file:
                json.dump([first, *({"key": f"{prefix}m{i}", "value": ""} for i in range(30_000)), last], file)
            with subprocess.Popen([options.kvctl, "--endpoints", f"127.0.0.1:{kvd}", "import", "--leases", path],
                                  stdout=subprocess.PIPE, env=env) as importer:
                found = None
                while not found and importer.poll() is None:
                    found = json.loads(run(kvd, "get", prefix + "a", "-w", "json").stdout).get("kvs")
                if found:
                    run(kvd, "lease", "revoke", f"{found[0]['lease']:x}")
                return importer.communicate(timeout=120)[0]

        check("a lease that ends meanwhile stops no import",  # the import may be quicker than the revocation
              any(b"30001 created, 0 overwritten, 0 unchanged, 0 skipped, 1 expired" in import_while_its_lease_ends(f"/e{i}/") for i in range(10)))
    os.environ["KVD_MEMORY_BUDGET"] = "128MiB"
    small, peer = free_ports(2)
    with server(options.kvd, small, peer, peer):
        for number in range(40):
            run(small, "put", f"/large/{number}", stdin=b"v" * 1_000_000)
        done = run(small, "export", "--command-timeout=60s")
        check("a page that is too much for the member is made smaller", done.stdout.count(b"/large/") == 40, done.stderr)
    print(f"{failures} failed" if failures else "all passed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
