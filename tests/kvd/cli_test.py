#!/usr/bin/env python3
"""The daemon as a user sees it: errors in one line with exit code 1, one-command start, stop within a second."""
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "harness"))
from ports import free_port  # noqa: E402

KVD = os.path.abspath(sys.argv.pop(1))


class Daemon:
    """A kvd that is stopped at the end of the test, and its log lines."""

    def __init__(self, *flags, cwd, env=None):
        self.process = subprocess.Popen([KVD, *flags], cwd=cwd, stderr=subprocess.PIPE, env=env)
        self.log = b""

    def wait_for(self, text, seconds=60):
        deadline = time.monotonic() + seconds
        while text.encode() not in self.log:
            left = deadline - time.monotonic()
            ready, _, _ = select.select([self.process.stderr], [], [], max(0, left))
            chunk = os.read(self.process.stderr.fileno(), 65536) if ready else b""
            if not chunk:
                raise AssertionError(f"{text!r} did not come; the log: {self.log.decode()}")
            self.log += chunk

    def stop(self, number=signal.SIGTERM):
        began = time.monotonic()
        self.process.send_signal(number)
        code = self.process.wait(timeout=10)
        return code, time.monotonic() - began

    def end(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.process.stderr.close()


class Cli(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-cli-")
        self.addCleanup(shutil.rmtree, self.directory)

    def flags(self, **changes):
        client, peer = free_port(), free_port()
        self.client_url = f"http://127.0.0.1:{client}"
        flags = {"listen-client-urls": self.client_url, "listen-peer-urls": f"http://127.0.0.1:{peer}",
                 "data-dir": os.path.join(self.directory, "data")}
        flags.update(changes)
        return [f"--{name}={value}" for name, value in flags.items()]

    def start(self, *flags, env=None):
        daemon = Daemon(*flags, cwd=self.directory, env=env)
        self.addCleanup(daemon.end)
        return daemon

    def refused(self, *flags):
        """Runs kvd with flags that must be refused; returns the one line that it prints."""
        done = subprocess.run([KVD, *flags], cwd=self.directory, capture_output=True, errors="replace", timeout=20)
        self.assertEqual(done.returncode, 1, done.stderr)
        lines = [line for line in done.stderr.splitlines() if line.startswith("kvd: ")]
        self.assertEqual(len(lines), 1, done.stderr)
        return lines[0]

    def get(self, path):
        with urllib.request.urlopen(self.client_url + path, timeout=5) as answer:
            return answer.read().decode()

    def test_unknown_flag_gets_a_suggestion(self):
        self.assertEqual(self.refused("--data-dri=x"), "kvd: unknown flag --data-dri; did you mean --data-dir?")
        self.assertEqual(os.listdir(self.directory), [], "nothing may be made before the flags are known to be right")

    def test_last_of_a_repeated_key_in_the_file_counts(self):
        with open(os.path.join(self.directory, "kvd.yml"), "w") as file:
            file.write("name: first\nname: last\n")
        self.start(*self.flags(), "--config-file=kvd.yml").wait_for("member started name=last")

    def test_wrong_url_is_named(self):
        self.assertIn("localhost:2379", self.refused("--listen-client-urls=localhost:2379"))

    def test_names_and_urls_must_be_utf8(self):
        for flag in (b"--name=m\xfcnchen", b"--advertise-client-urls=http://m\xfcnchen:2379"):
            self.assertIn("not UTF-8", self.refused(*self.flags(), os.fsdecode(flag)))

    def test_too_many_first_members_are_refused(self):
        members = ",".join(f"m{n}=http://127.0.0.1:{1000 + n}" for n in range(65))
        self.assertIn("the limit is 64", self.refused(*self.flags(), "--name=m0", f"--initial-cluster={members}",
                                                      "--initial-advertise-peer-urls=http://127.0.0.1:1000"))

    def test_data_directory_that_cannot_be_made_is_named(self):
        line = self.refused(*self.flags(**{"data-dir": "/proc/nowhere/data"}))
        self.assertIn("/proc/nowhere/data", line)

    def test_data_directory_that_is_a_file_is_named(self):
        path = os.path.join(self.directory, "file")
        open(path, "w").close()
        self.assertIn(path, self.refused(*self.flags(**{"data-dir": path})))

    def test_port_in_use_is_named(self):
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            port = taken.getsockname()[1]
            url = f"http://127.0.0.1:{port}"
            self.assertIn(str(port), self.refused(*self.flags(**{"listen-client-urls": url})))
            self.assertIn(str(port), self.refused(*self.flags(**{"listen-peer-urls": url})))

    def test_console_can_be_turned_off(self):
        self.start(*self.flags(ui="off")).wait_for("ready to serve client requests")
        with self.assertRaisesRegex(OSError, "404"):
            self.get("/ui/")
        self.assertNotIn("/ui/", self.get("/"))

    def test_second_member_on_one_directory_is_refused(self):
        first = self.start(*self.flags())
        first.wait_for("ready to serve client requests")
        line = self.refused(*self.flags())
        self.assertIn(os.path.join(self.directory, "data"), line)

    def test_starts_serves_and_stops_within_a_second(self):
        daemon = self.start(*self.flags())
        daemon.wait_for("ready to serve client requests")
        self.assertEqual(json.loads(self.get("/health")), {"health": "true", "reason": ""})
        self.assertIn("etcdserver", json.loads(self.get("/version")))
        self.assertIn("etcd_server_has_leader 1", self.get("/metrics"))
        mode = os.stat(os.path.join(self.directory, "data")).st_mode & 0o777
        self.assertEqual(mode, 0o700, "the data directory is nobody else's")
        code, seconds = daemon.stop()
        self.assertEqual(code, 0)
        self.assertLess(seconds, 1.0)

    def test_variables_and_config_file_are_read(self):
        path = os.path.join(self.directory, "kvd.yaml")
        with open(path, "w") as file:
            file.write("name: from-file\nlog-format: json\n")
        daemon = self.start(*self.flags(), env={**os.environ, "KVD_CONFIG_FILE": path})
        daemon.wait_for("ready to serve client requests")
        daemon.stop()
        for line in daemon.log.decode().splitlines():
            json.loads(line)
        self.assertIn('"name":"from-file"', daemon.log.decode())
        self.assertIn(f'"environment":"--config-file={path}","config_file":"--name=from-file --log-format=json"',
                      daemon.log.decode())

    def test_help_and_version(self):
        shown = subprocess.run([KVD, "--help"], capture_output=True, text=True, timeout=10)
        self.assertEqual(shown.returncode, 0)
        self.assertIn("--initial-cluster", shown.stdout)
        for command in ("gateway", "grpc-proxy"):
            self.assertIn(f"\n  kvd {command} start ", shown.stdout)
            own = subprocess.run([KVD, command, "start", "--help"], capture_output=True, text=True, timeout=10)
            self.assertEqual((own.returncode, "--endpoints" in own.stdout), (0, True))
        version = subprocess.run([KVD, "--version"], capture_output=True, text=True, timeout=10)
        self.assertEqual(version.returncode, 0)
        self.assertRegex(version.stdout, r"^kvd \d+\.\d+\.\d+ ")


if __name__ == "__main__":
    unittest.main()
