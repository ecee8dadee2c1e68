"""What the tests of kvd grpc-proxy share. It takes the paths of kvd and kvctl from the command line."""
import http.client
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request

from json_stream import JsonStream
from kvd_process import Member, free_port, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))


def peak_mib(process):
    with open(f"/proc/{process.pid}/status", encoding="utf-8") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) >> 10


class ProxyCase(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-proxy-")
        self.addCleanup(shutil.rmtree, self.directory)

    def member(self, *flags):
        member = Member(KVD, "m", os.path.join(self.directory, "m"), os.path.join(self.directory, "m.log"), flags).start()
        self.addCleanup(member.end)
        until(member.serves, what="the member serves")
        return member

    def etcd(self):
        etcd = Member(None, "etcd", None, None)
        url = f"http://127.0.0.1:{etcd.client}"
        words = ["etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{etcd.peer}"]
        self.addCleanup(self.enterContext(subprocess.Popen(words, cwd=self.directory, stderr=subprocess.DEVNULL)).kill)
        return etcd

    def proxy(self, member, *flags, check_health=True):
        port = free_port()
        self.port, self.at = port, f"127.0.0.1:{port}"
        endpoints = [f"--endpoints=127.0.0.1:{member.client}"] if member else []
        with open(os.path.join(self.directory, "proxy.log"), "wb") as log:
            process = subprocess.Popen(
                [KVD, "grpc-proxy", "start", *endpoints, f"--listen-addr={self.at}",
                 f"--advertise-client-url={self.at}", *flags], stdout=log, stderr=log, cwd=self.directory)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        until(lambda: "true" in self.page("/health") if check_health else self.page("/metrics"), what="the proxy serves")
        return process

    def page(self, path):
        try:
            with urllib.request.urlopen(f"http://{self.at}{path}", timeout=5) as answer:
                return answer.read().decode()
        except OSError:
            return ""

    def metric(self, name):
        found = re.search(rf"^{name}(?:{{.*}})? ([0-9.e+]+)$", self.page("/metrics"), re.MULTILINE)
        return float(found.group(1)) if found else 0

    def ctl(self, *arguments, text=None, check=True):
        done = subprocess.run([KVCTL, "--endpoints", self.at, *arguments], capture_output=True, text=True, timeout=30, input=text)
        if check:
            self.assertEqual(done.returncode, 0, f"{arguments}: {done.stderr}")
        return done.stdout if check else done.stderr

    def stream(self):
        return self.enterContext(JsonStream(int(self.at.split(":")[1])))

    def web(self):
        """A function that makes JSON calls on a connection of its own, and returns their status and body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        self.addCleanup(connection.close)

        def call(path, body, headers=None):
            connection.request("POST", path, json.dumps(body), headers or {})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        return call

    def count(self, member, name, method):
        with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
            return sum(map(float, re.findall(rf'^{name}{{.*"{method}".*}} (.+)$', answer.read().decode(), re.MULTILINE)))

    def watchers(self, member):
        with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
            return int(re.search(r"^etcd_debugging_mvcc_watcher_total (\d+)", answer.read().decode(), re.MULTILINE)[1])

    def enable_auth(self, member):
        member.call("/v3/auth/user/add", {"name": "root", "password": "password"})
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.call("/v3/auth/enable", {})
        return member.call("/v3/auth/authenticate", {"name": "root", "password": "password"})["token"]
