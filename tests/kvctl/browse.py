#!/usr/bin/env python3
"""kvctl's full-screen view, in a real terminal: tmux types the keys and reads the screen."""

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time

import terminal
from golden import free_ports, server
from terminal import Kvctl, check


class Tmux:
    """One terminal of 100 columns and 24 rows, on a tmux server of its own."""

    def __init__(self, folder, kvctl):
        self.folder, self.kvctl, self.started = folder, kvctl, 0

    @property
    def socket(self):
        return os.path.join(self.folder, f"tmux{self.started}")  # a server that ends still has the one before

    def tmux(self, *args):
        return subprocess.run(["tmux", "-S", self.socket, "-f", "/dev/null", *args], capture_output=True, text=True,
                              timeout=60, check=False)

    def start(self, *args, **variables):
        self.started += 1
        env = {**self.kvctl.env(variables), "LC_ALL": "C.UTF-8"}
        words = ["env", "-u", "TMUX", *(f"{k}={v}" for k, v in variables.items()), *self.kvctl.argv(args)]
        # What the program prints at the end stays to be read.
        command = f"{shlex.join(words)}; echo ended with $?; exec sleep 1000"
        done = subprocess.run(["tmux", "-S", self.socket, "-f", "/dev/null", "new-session", "-d", "-x", "100", "-y", "24",
                               command], env=env, capture_output=True, text=True, timeout=60, check=False)
        check("tmux starts", done.returncode == 0, done)

    def screen(self):
        return self.tmux("capture-pane", "-p").stdout

    def until(self, what, *texts, without=()):
        """Waits until all texts are on the screen, and none of the others."""
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            seen = self.screen()
            if all(text in seen for text in texts) and not any(text in seen for text in without):
                return seen
            time.sleep(0.05)
        sys.exit(f"FAILED  {what}\n{self.screen()}")

    def type(self, *keys):
        self.tmux("send-keys", *keys)

    def stop(self):
        self.tmux("kill-server")


def walks_through_folders(screen):
    screen.start()
    seen = screen.until("the first folder with several entries is shown", "/config/", "db", "web/", "revision")
    check("the first value is beside it", '"port": 5432' in seen, seen)
    screen.type("End", "Enter")
    screen.until("Enter opens a folder", "/config/web/", "banner", "Hello")
    screen.type("Left")
    screen.until("Left leads back", "/config/ ", "web/", "limit")
    screen.type("/", "web", "Enter")
    screen.until("/ filters", '1 entry with "web"', without=["db"])
    screen.type("Escape")
    screen.until("Escape shows all again", "db", "web/")


def changes_keys(screen, kvctl, scratch):
    editor = os.path.join(scratch, "editor")
    with open(editor, "w", encoding="utf-8") as script:
        script.write("#!/bin/sh\necho edited > $1\n")
    os.chmod(editor, 0o755)
    screen.stop()
    screen.start("browse", "/config/", EDITOR=editor, VISUAL="")
    screen.until("a prefix can be given", "/config/ ", "db")
    screen.type("e")
    screen.until("e edits", "version 2", "edited")
    screen.type("n")
    screen.until("n asks for a name", "New key: /config/")
    screen.type("new", "Enter")
    screen.until("and makes the key", "new", without=["New key:"])  # the prompt shows the name before it is written
    check("which is there", kvctl.piped("get", "/config/new", "--print-value-only").stdout == "edited\n")
    screen.type("d")
    screen.until("d asks", "Delete /config/db? Type y:")
    screen.type("n", "Enter")
    screen.until("and takes no for an answer", "Nothing was deleted.", "db")
    screen.type("d", "y", "Enter")
    screen.until("y deletes", "Deleted 1 key.")
    check("and the key is gone", kvctl.piped("get", "/config/db").stdout == "")
    kvctl.piped("put", "/config/a-live-one", "x")
    screen.until("a change elsewhere is seen at once", "a-live-one")


def shows_the_rest(screen, kvctl):
    screen.type("Home", "h")
    screen.until("h shows the history", "History of /config/a-live-one", "created")
    screen.type("Escape", "w")
    screen.until("w shows changes", "Changes in /config/", "put      /config/a-live-one = x")
    screen.type("q", "m")
    screen.until("m shows the members", "leader m1 in term", "PUTS/S")
    screen.type("q", "l")
    screen.until("l shows the leases", "LEASE", "LEFT")
    screen.type("q", "?")
    screen.until("? explains", "deletes it, or all keys of a folder")
    screen.type("q", "q")
    screen.until("q ends it", "ended with 0")

    screen.stop()
    screen.start("browse", "--read-only", "/config/")
    screen.until("a read-only view says so", "read-only", "a-live-one")
    screen.type("d")
    screen.until("and deletes nothing", "This view is read-only.")
    check("whatever is typed", kvctl.piped("get", "/config/a-live-one").stdout != "")


def shows_a_long_value(screen, kvctl):
    kvctl.piped("put", "/long/text", "".join(f"line {n}.\n" for n in range(100)))
    screen.stop()
    screen.start("browse", "/long/")
    screen.until("the beginning of a value is beside its key", "line 0.", without=["line 99."])
    screen.type("Enter", "End")
    screen.until("Enter opens it, and it scrolls", "/long/text", "line 99.", without=["line 0."])


def shows_deep_json_as_it_is(screen, kvctl):
    kvctl.piped("put", "/deep/json", stdin='{"a":' + "[" * 200_000 + "]" * 200_000 + ',"b":1}')
    screen.stop()
    screen.start("browse", "/deep/")
    screen.until("the beginning of deep JSON is shown", '{"a":[[[')
    screen.type("Enter", "End")
    screen.until("and Enter shows all of it", "]]]", without=["[[["])


def keeps_wide_characters_beside_the_list(screen, kvctl):
    kvctl.piped("put", "/wide/a", "日" * 45 + "終")
    for name in ("second", "third"):
        kvctl.piped("put", f"/wide/{name}", "x")
    screen.stop()
    screen.start("browse", "/wide/")
    seen = screen.until("a wide value is shown", "終")
    check("and covers no name", "second" in seen and "third" in seen, seen)


def completed(kvctl, *words):
    return subprocess.run([kvctl.binary, "__complete", *words], env=kvctl.env({"KVCTL_ENDPOINTS": kvctl.endpoint}),
                          capture_output=True, text=True, timeout=60, check=False).stdout.split()


def reaches_all_of_a_large_folder(screen, kvctl):
    keys = [{"key": f"/flat/k{n:06}", "value": ""} for n in range(5100)]
    kvctl.piped("import", "-", stdin=json.dumps({"kvctl_export": 1, "keys": keys, "count": len(keys)}))
    # Tab offers nothing after half a second, which a busy machine may cause.
    tries = (completed(kvctl, "get", "/flat/") for _ in range(50))
    offered = next(filter(None, tries), [])
    check("Tab inserts only what all keys begin with", os.path.commonprefix(offered) == "/flat/k00", offered[-3:])
    for key in ("--endpoints=evil:1", "\u009b2J"):
        kvctl.piped("put", "--", key, "")
    offered = next(filter(None, (completed(kvctl, "get", "") for _ in range(50))), [])
    check("Tab offers no flag and no control", offered and not any(word[0] in "-\u009b" for word in offered), offered)
    for key in ("--endpoints=evil:1", "\u009b2J"):
        kvctl.piped("del", "--", key)
    screen.stop()
    screen.start("browse", "/flat/", "--command-timeout=60s")
    screen.until("a large folder is read in part", "5000 or more entries")
    screen.type("/", "05099", "Enter")
    screen.until("/ searches all its names", '1 entry with "05099"', "k005099")
    screen.type("Escape")
    screen.until("Escape shows the first part again", "5000 or more entries")
    screen.type("End", "End")
    screen.until("the list goes on at its end", "5100 entries", "k005099")


def top_fits_the_terminal(screen, kvctl):
    for n in range(10):
        kvctl.piped("put", "--ttl", "1000", f"/leased/{n}", "x")
    screen.stop()
    screen.start("top", "--leases", "--interval", "1h")
    screen.until("top lists leases", "FIRST KEY")
    screen.type("?")
    seen = screen.until("and explains", "the slowest first")
    check("without scrolling its first lines away", "1 endpoint, leader" in seen and "more lines" in seen, seen)


def opens_on_what_a_user_may_read(screen, kvctl):
    for command in ("user add root:x", "user grant-role root root", "user add alice:hers", "role add r",
                    "user grant-role alice r", "role grant-permission r read /config/web/ --prefix",
                    "role grant-permission r readwrite /wide/second", "role grant-permission r write /long/ --prefix",
                    "auth enable"):
        done = kvctl.piped(*command.split(), "--command-timeout=60s")
        check(command, done.returncode == 0, done)
    alice = ("--user", "alice:hers", "--command-timeout=60s", "--dial-timeout=60s")
    screen.stop()
    screen.start(*alice)
    screen.until("a user sees the folders that she may read", "2 entries", "config/", "wide/", "web/", without=["limit"])
    kvctl.piped(*alice, "put", "/wide/second", "hers")
    screen.type("w")
    screen.until("and their changes", "/wide/second = hers")
    screen.stop()
    screen.start("browse", "/long/", *alice)
    screen.until("another folder is refused", "permission denied", "kvctl browse PREFIX", "ended with 1")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kvctl", required=True)
    parser.add_argument("--kvd", required=True)
    options = parser.parse_args()
    client, peer = free_ports(2)
    with tempfile.TemporaryDirectory(prefix="kvctl_browse.") as scratch, server(options.kvd, client, peer, peer):
        kvctl = Kvctl(os.path.abspath(options.kvctl), f"127.0.0.1:{client}")
        for key, value in (("/config/db", '{"port":5432}'), ("/config/limit", "7"), ("/config/web/banner", "Hello")):
            kvctl.piped("put", key, value)
        screen = Tmux(scratch, kvctl)
        try:
            walks_through_folders(screen)
            changes_keys(screen, kvctl, scratch)
            shows_the_rest(screen, kvctl)
            shows_a_long_value(screen, kvctl)
            shows_deep_json_as_it_is(screen, kvctl)
            keeps_wide_characters_beside_the_list(screen, kvctl)
            top_fits_the_terminal(screen, kvctl)
            reaches_all_of_a_large_folder(screen, kvctl)
            opens_on_what_a_user_may_read(screen, kvctl)
        finally:
            screen.stop()
    print(f"{terminal.failures} failed" if terminal.failures else "all passed")
    sys.exit(1 if terminal.failures else 0)


if __name__ == "__main__":
    main()
