#!/usr/bin/env python3
"""Runs the scripts of `kvctl completion` in the real shells, if they are installed."""

import argparse
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from golden import free_ports, server

# What is typed, and what the shell must offer for it.
CASES = [
    (["endp"], ["endpoint"]),
    (["endpoint", ""], ["health", "status", "hashkv"]),
    (["endpoint", "h"], ["health", "hashkv"]),
    (["put", "--ignore-v"], ["--ignore-value"]),
    (["get", "--write-out", "p"], ["protobuf"]),
    (["completion", ""], ["bash", "fish", "zsh"]),
]


# The same where kvd answers with its keys.
KEYS = ["/config/db", "/config/web/1", "/config/web/2", "/config/web/deep/er", "host:1", "two words", "shell$(id)'\"", "shout!"]
KEY_CASES = [
    (["get", "/"], ["/config/"]),
    (["get", "--prefix", "/config/"], ["/config/db", "/config/web/"]),
    (["edit", "/config/web/"], ["/config/web/1", "/config/web/2", "/config/web/deep/"]),
    (["make-mirror", "--prefix", "/config/d"], ["/config/db"]),
]


def quoted(word):
    return "'" + word.replace("'", "'\\''") + "'"


def bash(words):
    return ["bash", "--norc", "-c", f"""
source <(kvctl completion bash) || exit 1
COMP_WORDS=(kvctl {' '.join(map(quoted, words))})
COMP_CWORD={len(words)}
_kvctl
printf '%s\\n' "${{COMPREPLY[@]}}"
"""]


# _describe is zsh's own and only works while a line is edited: here it prints what it is given.
def zsh(words):
    return ["zsh", "-f", "-c", f"""
compdef() {{ [[ "$*" == "_kvctl kvctl" ]] || exit 1 }}
compadd() {{ [[ "$1 $2 $3" == "-S  --" ]] || exit 1; shift 3; print -rl -- "$@" }}
_describe() {{ local -a all; all=("${{(@P)2}}"); print -rl -- "${{all[@]%%:*}}" }}
_files() {{ print files }}
source <(kvctl completion zsh) || exit 1
words=(kvctl {' '.join(map(quoted, words))})
CURRENT={len(words) + 1}
_kvctl
"""]


def fish(words):
    return ["fish", "--no-config", "-c",
            f"kvctl completion fish | source; complete -C {quoted('kvctl ' + ' '.join(words))}"]


def offered_by(shell, words, environment, home):
    """What a shell offers, and what went wrong."""
    done = subprocess.run(shell(words), env=environment, text=True, capture_output=True, timeout=60, cwd=home)
    # fish shows a description after a tab.
    words = [line.split("\t")[0] for line in done.stdout.splitlines() if line]
    return (sorted(words) if done.returncode == 0 else None), done.stderr


def wrong_in_readline(kvctl, home):
    """Types into an interactive bash, with a kvctl that offers one hostile key. Returns the number of failures."""
    key = "/d/x;touch ran;$(touch ran)';touch ran;#"
    script = subprocess.run([kvctl, "completion", "bash"], capture_output=True, text=True, check=True).stdout
    folder = pathlib.Path(home, "readline")
    folder.mkdir()
    (folder / "script").write_text(script)
    (folder / "kvctl").write_text('#!/bin/sh\nif [ "$1" = __complete ]; then echo "$KEY"; else echo "$2" > got; fi\n')
    (folder / "kvctl").chmod(0o755)
    failed = 0
    for typed in ("/d", "'/d", '"/d', "'/d/'", '"/d/"', "/d/'x", "'/d/'\"x", "\"/d/\"'x"):
        (folder / "got").write_text("")
        subprocess.run(["bash", "--norc", "-i"], input=f"source script\nkvctl get {typed}\t\n", text=True, cwd=folder,
                       env={"PATH": f"{folder}:{os.environ['PATH']}", "HOME": home, "KEY": key, "TERM": "dumb"},
                       capture_output=True, start_new_session=True, timeout=60, check=False)
        got, ran = (folder / "got").read_text(), (folder / "ran").exists()
        (folder / "ran").unlink(missing_ok=True)
        if ran or got != key + "\n":
            failed += 1
            print(f"bash: {typed}: completes to {got!r}; a command in the key ran: {ran}")
    return failed


@contextlib.contextmanager
def keys_of(kvd, kvctl):
    """The variables that lead to a member with KEYS; none without kvd."""
    if kvd is None:
        yield None
        return
    client, peer = free_ports(2)
    with server(kvd, client, peer, peer):
        variables = {"KVCTL_ENDPOINTS": f"127.0.0.1:{client}"}
        for key in KEYS:
            subprocess.run([kvctl, "put", key, "x"], env={**os.environ, **variables}, capture_output=True, check=True)
        yield variables


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--kvctl", type=pathlib.Path, required=True)
    parser.add_argument("--kvd", type=pathlib.Path, help="to complete keys, too")
    options = parser.parse_args()
    kvctl = options.kvctl.resolve()
    ran = []
    failed = 0
    with tempfile.TemporaryDirectory() as home, keys_of(options.kvd, kvctl) as variables:
        environment = {**os.environ, "PATH": f"{kvctl.parent}:{os.environ['PATH']}", "HOME": home,
                       "XDG_CONFIG_HOME": home, "XDG_DATA_HOME": home, "KVCTL_ENDPOINTS": "127.0.0.1:1", **(variables or {})}
        for shell in (bash, zsh, fish):
            if not shutil.which(shell.__name__):
                print(f"{shell.__name__} is not installed: not run")
                continue
            ran.append(shell.__name__)
            cases = CASES + (KEY_CASES if variables else [])
            if shell is bash:  # which splits such a word, and expects only the last part
                failed += wrong_in_readline(kvctl, home)
                cases = cases + [(["get", "--write-out", "=", "t"], ["table"])]
                if variables:
                    cases += [(["get", "host", ":"], ["1"]), (["get", "tw"], ["two\\ words"]), (["get", "'tw"], ["two words"])]
                    # What the shell would run is escaped for the quotes that are open.
                    cases += [(["get", '"she'], ["shell\\$(id)'\\\""]), (["get", "'she"], ["shell$(id)'\\''\""]),
                              (["get", "she"], ["shell\\$\\(id\\)\\'\\\""]), (["get", '"sho'], [])]
            else:
                cases = cases + [(["get", "--write-out=t"], ["--write-out=table"])]
            for words, wanted in cases:
                # Tab waits only half a second for keys and then offers nothing, which a busy machine may cause.
                for _ in range(10):
                    offered, errors = offered_by(shell, words, environment, home)
                    if offered != [] or not wanted:
                        break
                if offered != sorted(wanted):
                    failed += 1
                    print(f"{shell.__name__}: {words}: offers {offered}, not {wanted}\n{errors}")
            # The README makes kvctl an alias for a program that is not in $PATH.
            *program, script = shell(["endp"])
            script = f"alias kvctl={kvctl}\n" + script.replace("kvctl completion", f"{kvctl} completion")
            offered, errors = offered_by(lambda _: [*program, script], [], {**environment, "PATH": "/usr/bin:/bin"}, home)
            if offered != ["endpoint"]:
                failed += 1
                print(f"{shell.__name__}: with an alias: offers {offered}\n{errors}")
    print(f"shells: {', '.join(ran)}")
    print(f"{len(ran)} passed, {failed} failed")
    return 1 if failed or not ran else 0


if __name__ == "__main__":
    sys.exit(main())
