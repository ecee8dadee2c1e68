#!/usr/bin/env python3
"""Service discovery without a library: register with health checks, DNS, and files from templates; as users run them."""

import argparse
import contextlib
import os
import pathlib
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import textwrap
import threading
import time

import terminal
from terminal import Kvctl, check

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "kvd"))
from kvd_process import Member, free_port, until  # noqa: E402

A, TXT, SRV = 1, 16, 33
DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"


def query(name, kind, number=7):
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0" + struct.pack(">HH", kind, 1)
    return struct.pack(">HHHHHH", number, 0x100, 1, 0, 0, 0) + question


def ask(port, name, kind, tcp=False):
    """The data of the answer's records; None for no such name."""
    message = query(name, kind)
    if tcp:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
            connection.sendall(struct.pack(">H", len(message)) + message)
            stream = connection.makefile("rb")
            answer = stream.read(struct.unpack(">H", stream.read(2))[0])
    else:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(10)
            client.sendto(message, ("127.0.0.1", port))
            answer = client.recv(4096)
    number, flags, _, answers, _, _ = struct.unpack(">HHHHHH", answer[:12])
    assert number == 7 and flags & 0x8000
    if flags & 15 == 3:
        return None
    records, at = [], len(message)
    for _ in range(answers):
        at += 2  # a pointer to the question's name
        size = struct.unpack(">H", answer[at + 8:at + 10])[0]
        records.append(answer[at + 10:at + 10 + size])
        at += 10 + size
    return records


def services(kvctl, dns, folder):
    good = os.path.join(folder, "good")
    port = free_port()
    with open(good, "w", encoding="utf-8"):
        pass
    keeper = subprocess.Popen(
        kvctl.argv(["register", "/services/web", f"127.0.0.1:{port}", "--id", "web-1", "--interval", "100ms", "--failures", "1",
                    "--check", f"test -e {good}"]), env=kvctl.env({}), stderr=subprocess.PIPE, text=True)
    try:
        until(lambda: ask(dns, "web.kvd.local", A) == [b"\x7f\0\0\1"], what="the service in DNS")
        check("by TCP as well", ask(dns, "web.kvd.local", A, tcp=True) == [b"\x7f\0\0\1"])
        srv = ask(dns, "_http._tcp.web.kvd.local", SRV)
        check("its port is in SRV", srv and struct.unpack(">HHH", srv[0][:6])[2] == port and b"web-1" in srv[0], srv)
        check("other names don't exist", ask(dns, "other.kvd.local", A) is None)
        for wildcard in ("*", "any"):
            check(f"{wildcard} is a wildcard", ask(dns, f"web-1.{wildcard}.kvd.local", A) == [b"\x7f\0\0\1"] and
                  ask(dns, f"web-2.{wildcard}.kvd.local", A) is None)
        os.remove(good)
        until(lambda: ask(dns, "web.kvd.local", A) is None, what="the end of a service that fails")
        with open(good, "w", encoding="utf-8"):
            pass
        until(lambda: ask(dns, "web.kvd.local", A), what="the service's return")
    finally:
        keeper.send_signal(signal.SIGTERM)
    told = keeper.communicate(timeout=60)[1]
    check("it ends well, and takes the service with it", keeper.returncode == 0 and ask(dns, "web.kvd.local", A) is None, told)
    check("it says what happened", "Registered /services/web/web-1" in told and "The check fails: " in told, told)

    # The other kinds of checks: kvd's own port answers both.
    for what in ("tcp", f"http://{kvctl.endpoint}/health"):
        with subprocess.Popen(kvctl.argv(["register", "/services/kvd", kvctl.endpoint, "--check", what]),
                              env=kvctl.env({}), stderr=subprocess.DEVNULL) as other:
            until(lambda: ask(dns, "kvd.kvd.local", A), what=f"a service with the check {what}")
            other.terminate()
    check("a wrong check is refused", kvctl.piped("register", "/services/x", "a:1", "--check", "tcp://x").returncode == 128)
    with subprocess.Popen(kvctl.argv(["register", "/services/x", "a:1", "--check", "http://[::1]/no-such-page"]),
                          env=kvctl.env({}), stderr=subprocess.PIPE, text=True) as other:
        told = other.stderr.readline()
        other.terminate()
    check("an IPv6 address needs no port", told.startswith(("The check fails", "Registered")), told)

    for value in ('{"text":"two words"}', "two words"):
        kvctl.piped("put", "/services/note", value)
        check(f"TXT needs no address: {value}", ask(dns, "note.kvd.local", TXT) == [b"\x09two words"] and
              ask(dns, "note.kvd.local", A) == [])


def answered_behind(port, flood, name):
    """Whether a question is answered that follows 40 others at once. A member has 16 places for long reads."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(20)
        for message in [query(flood, A, number=1)] * 40 + [query(name, A)]:
            client.sendto(message, ("127.0.0.1", port))
        with contextlib.suppress(TimeoutError):
            while (answer := client.recv(4096))[:2] != b"\0\7":
                pass
            return answer[3] & 15 == 0
    return False


def dns_under_attack(member, dns):
    for name, padding in (("large", '"' + "x" * 5000 + '"'), ("nested", "[" * 100 + "]" * 100)):
        member.put(f"/services/{name}", f'{{"Addr":"10.0.0.1:80","Metadata":{padding}}}', timeout=60)
        check(f"a {name} value is not parsed", ask(dns, f"{name}.kvd.local", A) == [])

    member.put("/services/short/1", "10.0.0.2", timeout=60)
    for number in range(4):
        member.put(f"/services/long/{number}", "x" * 400_000, timeout=60)
    for flood in ("*.kvd.local", "kvd.local", "_a._b.kvd.local"):
        check(f"{flood} leaves places for other long reads", answered_behind(dns, flood, "long.kvd.local"))
    check("a short read needs no place", answered_behind(dns, "long.kvd.local", "short.kvd.local"))

    with contextlib.ExitStack() as idle:
        for _ in range(64):
            idle.enter_context(socket.create_connection(("127.0.0.1", dns), 60, ("127.0.9.9", 0)))
        check("one host can't take all connections", ask(dns, "short.kvd.local", A, tcp=True) == [b"\n\0\0\2"])


def links(kvctl, source, folder):
    """Another user lays a link at the destination of a template."""
    (theirs := folder / "theirs").mkdir()
    link, secret, odd = theirs / "link", folder / "secret", theirs / "a {} b;$(touch ran)"
    secret.write_text("of root")
    link.symlink_to(odd.name)
    done = kvctl.piped("template", "--once", "--check", "test -s {}", f"{source}:{link}")
    check("the shell does not read the file's name", done.returncode == 0 and "a=1" in odd.read_text() and link.is_symlink(), done)
    quoted = kvctl.piped("template", "--once", "--check", "! grep bad '{}'", f"{source}:{theirs}/a b")
    check("the name works in quotes too", "is left as it was" in quoted.stderr, quoted)
    if os.geteuid() != 0:
        return
    os.chown(theirs, 65534, 65534)
    odd.unlink()
    done = kvctl.piped("template", "--once", "--check", 'test -s "{}"', f"{source}:{link}")
    check("but not one that another user may have chosen", "another user's link" in done.stderr, done)
    for leads_to, destination, is_followed in ((secret, link, False), ("..", link / "secret", False), ("own", link, True)):
        link.unlink()
        link.symlink_to(leads_to)
        os.lchown(link, 65534, 65534)
        done = kvctl.piped("template", "--once", f"{source}:{destination}")
        check(f"a link to {leads_to}", (done.returncode == 0) == is_followed and secret.read_text() == "of root", done)
    os.chown(theirs, 0, 0)
    theirs.chmod(0o1777)
    laid = theirs / "laid"
    laid.touch()
    os.chown(laid, 65534, 65534)
    done = kvctl.piped("template", "--once", f"{source}:{laid}")
    check("no user gets the text by laying a file in /tmp", "another user" in done.stderr and laid.read_text() == "", done)
    (folder / "home").mkdir()
    os.chown(folder / "home", 65534, 65534)
    laid.unlink()
    laid.symlink_to(folder / "home/file")
    os.lchown(laid, 65534, 65534)
    done = kvctl.piped("template", "--once", f"{source}:{laid}")
    check("nor by laying a link there", "another user" in done.stderr and not laid.exists(), done)


def templates(kvctl, folder):
    source, target, log = (os.path.join(folder, name) for name in ("a.tmpl", "a.conf", "runs"))
    with open(source, "w", encoding="utf-8") as file:
        file.write('{{range gets "/app/*"}}{{base .Key}}={{.Value}}\n{{end}}')
    kvctl.piped("put", "/app/a", "1")
    check("it prints without a destination", kvctl.piped("template", source).stdout == "a=1\n")
    dry = kvctl.piped("template", "--dry-run", f"{source}:{target}:echo done")
    check("--dry-run shows and writes nothing", "+a=1" in dry.stdout and "Would run: echo done" in dry.stdout and
          not os.path.exists(target), dry)
    once = kvctl.piped("template", "--once", f"{source}:{target}:echo ran")
    check("--once writes and runs", once.returncode == 0 and once.stdout == "ran\n" and open(target).read() == "a=1\n", once)
    again = kvctl.piped("template", "--once", f"{source}:{target}:echo ran")
    check("what is the same is not written", again.stdout == "" and again.returncode == 0, again)
    os.mkfifo(pipe := os.path.join(folder, "pipe"))
    check("a pipe is not replaced", "would be replaced" in kvctl.piped("template", "--once", f"{source}:{pipe}").stderr)
    os.chmod(target, 0o640)
    kvctl.piped("put", "/app/b", "bad")
    refused = kvctl.piped("template", "--once", "--check", "! grep bad {}", f"{source}:{target}:echo ran")
    check("a file that the check refuses is not used", refused.returncode == 1 and open(target).read() == "a=1\n" and
          "is left as it was" in refused.stderr, refused)
    seen = kvctl.piped("template", "--once", "--check", f"! grep bad {folder}/a.* && test ! -f {{}}", f"{source}:{target}")
    check("nor does a pattern find it meanwhile", seen.returncode == 1 and seen.stdout == "", seen)
    with open(sparse := os.path.join(folder, "sparse"), "wb") as file:
        file.truncate(1 << 31)
    check("a huge template is refused", "larger than 16 MiB" in kvctl.piped("template", sparse).stderr)
    done = kvctl.piped("template", "--once", f"{source}:{sparse}:grep VmHWM /proc/$PPID/status")
    check("a huge old file is not read", int(done.stdout.split()[1]) < 500_000 and os.path.getsize(sparse) < 100, done)
    links(kvctl, source, pathlib.Path(folder))
    keeper = subprocess.Popen(kvctl.argv(["template", "--prefix", "/app/", f"{source}:{target}:echo x >> {log}"]),
                              env=kvctl.env({}), stderr=subprocess.PIPE, text=True)
    until(lambda: "b=bad" in open(target).read(), what="the first file")
    kvctl.piped("put", "/app/b", "2")
    until(lambda: "b=2" in open(target).read(), what="the change in the file")
    until(lambda: os.path.exists(log) and len(open(log).read()) == 4, what="a run for each change")
    os.rename(target, target + ".away")
    os.mkdir(target)
    kvctl.piped("put", "/app/b", "3")
    check("a file that can't be written is told", any("is a directory" in line for line in keeper.stderr))
    os.rmdir(target)
    os.rename(target + ".away", target)
    until(lambda: "b=3" in open(target).read(), what="another attempt")
    keeper.terminate()
    check("it ends well", keeper.wait(timeout=60) == 0 and os.stat(target).st_mode & 0o777 == 0o640)
    private = os.path.join(folder, "private.conf")
    subprocess.run(kvctl.argv(["template", "--once", f"{source}:{private}"]), env=kvctl.env({}), umask=0o077, check=True)
    check("a new file heeds the umask", os.stat(private).st_mode & 0o777 == 0o600)
    check("nothing else is left", sorted(n for n in os.listdir(folder) if n.startswith(("a.", ".a."))) == ["a.conf", "a.tmpl"])
    with open(source, "w", encoding="utf-8") as file:
        file.write("\n{{getv \"/none\"}}")
    wrong = kvctl.piped("template", source)
    check("a mistake is told with its line", wrong.returncode == 1 and "a.tmpl: line 2: getv" in wrong.stderr, wrong)
    pathlib.Path(source).write_text('{{(json (getv "/app/json")).a}}')
    kvctl.piped("put", "/app/json", stdin='{"a":' + "[" * 200_000 + "]" * 200_000 + ',"b":1}')
    deep = kvctl.piped("template", source)
    check("deep JSON is refused", deep.returncode == 1 and "more than 100 levels" in deep.stderr, deep.returncode)
    kvctl.piped("put", "/app/json", '{"a":"\\"' + "[" * 200 + '"}')
    check("brackets in a text are not levels", kvctl.piped("template", source).stdout == '"' + "[" * 200)
    kvctl.piped("put", "/app/json", stdin="{" + "".join(f'"{n}":0,' for n in range(130_000)) + '"a":7}')
    before = os.times().children_user
    wide = kvctl.piped("template", source)
    check("many fields take little time", wide.stdout == "7" and os.times().children_user - before < 5, wide)
    kvctl.piped("del", "/app/json")


def template_of_the_docs(kvctl, member, folder):
    """It is rendered from the sample data, while another key changes all the time."""
    for line in (DOCS / "examples/services.tsv").read_text().splitlines():
        if line.startswith("/services/web/"):
            member.put(*line.split("\t"))
    source, target = pathlib.Path(folder, "docs.tmpl"), pathlib.Path(folder, "docs.conf")
    source.write_text(textwrap.dedent((DOCS / "kvctl.md").read_text().split("$ cat upstreams.tmpl\n")[1].split("    $")[0]))
    done = kvctl.piped("template", str(source))
    check("the template fits the sample data", "server 10.0.1.11:8080;" in done.stdout, done)

    end = threading.Event()

    def write():
        while not end.wait(0.005):
            member.put("/noise", "x", timeout=60)

    writer = threading.Thread(target=write)
    writer.start()
    with subprocess.Popen(kvctl.argv(["template", f"{source}:{target}"]), env=kvctl.env({}),
                          stderr=subprocess.DEVNULL) as keeper:
        try:
            # Several times within one deadline, because a pause of the writer would let a single change through.
            deadline = time.monotonic() + 60
            for port in range(1, 7):
                member.put("/services/web/new", f'{{"Addr":"new:{port}"}}')
                until(lambda: target.exists() and f"new:{port}" in target.read_text(), deadline - time.monotonic(),
                      "a file despite other writes")
        finally:
            end.set()
            writer.join()
            keeper.terminate()


def has_ipv6():
    try:
        socket.socket(socket.AF_INET6).close()
        return True
    except OSError:
        return False


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kvctl", required=True)
    parser.add_argument("--kvd", required=True)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kvctl_services.") as folder:
        dns = free_port()
        member = Member(options.kvd, "m1", os.path.join(folder, "m1"), os.path.join(folder, "m1.log"),
                        flags=["--unsafe-no-fsync", f"--listen-dns=127.0.0.1:{dns}" + (f",[::]:{dns}" if has_ipv6() else "")])
        member.start()
        try:
            until(member.serves)
            kvctl = Kvctl(options.kvctl, f"127.0.0.1:{member.client}")
            services(kvctl, dns, folder)
            templates(kvctl, folder)
            template_of_the_docs(kvctl, member, folder)
            dns_under_attack(member, dns)
        finally:
            member.end()
    print(f"{terminal.failures} failed" if terminal.failures else "all passed")
    sys.exit(1 if terminal.failures else 0)


if __name__ == "__main__":
    main()
