#!/usr/bin/env python3
"""etcd 2's --discovery and --proxy."""
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import sys
import tempfile
import unittest

from kvd_process import Member, free_port, until

KVD = os.path.abspath(sys.argv.pop(1))


def ask(member, method, path, body=None, headers=None):
    """The status and the body of the answer."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=30)) as connection:
        connection.request(method, path, body, headers or {"Content-Type": "application/x-www-form-urlencoded"})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def ask_health(member):
    try:
        return ask(member, "GET", "/health")[0] == 200
    except OSError:
        return False


def ids(member):
    return {one["id"] for one in json.loads(ask(member, "GET", "/v2/members")[1])["members"]}


def peers_file(proxy):
    return pathlib.Path(proxy.data_dir, "proxy", "cluster")


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-v2-discovery-")
        self.addCleanup(shutil.rmtree, self.directory)

    def start(self, name, *flags, program=KVD, peer=None):
        path = os.path.join(self.directory, name)
        member = Member(program, name, path, path + ".log", peer=peer)
        member.flags = [f"--advertise-client-urls=http://127.0.0.1:{member.client}", "--enable-v2",
                        f"--initial-advertise-peer-urls=http://127.0.0.1:{member.peer}", *flags]
        self.addCleanup(member.end)
        return member.start()

    def serving(self, member):
        until(lambda: not member.running() or ask_health(member), what=f"{member.name} serves")
        self.assertTrue(member.running(), member.log())
        return member

    def refusal(self, name, *flags):
        member = self.start(name, *flags)
        self.assertEqual(member.process.wait(timeout=60), 1)
        self.assertFalse(os.path.exists(member.data_dir))
        return member.log()


class Discovery(Case):
    def service(self, size, program=KVD):
        peer = free_port()
        service = self.serving(
            self.start("service", f"--initial-cluster=service=http://127.0.0.1:{peer}", program=program, peer=peer))
        self.assertEqual(ask(service, "PUT", "/v2/keys/secret/_config/size", f"value={size}")[0], 201)
        return service, f"--discovery=http://127.0.0.1:{service.client}/v2/keys/secret"

    def test_the_first_form_the_cluster_and_the_others_become_proxies(self):
        service, flag = self.service(2)
        first, second, asked = self.start("first", flag), self.start("second", flag), self.start("asked", flag, "--proxy=on")
        self.serving(first).put("a", "1")
        self.assertEqual(self.serving(second).get("a"), "1")
        late = self.start("late", flag)
        nodes = json.loads(ask(service, "GET", "/v2/keys/secret")[1])["node"]["nodes"]
        for proxy in asked, late:
            self.assertEqual(ids(self.serving(proxy)), {node["key"].split("/")[-1] for node in nodes})
            until(peers_file(proxy).exists)
        service.end()
        for one in first, late:
            one.end()
            self.assertEqual(self.serving(one.start()).get("a"), "1")

    @unittest.skipUnless(shutil.which("etcd"), "needs etcd 3.4")
    def test_etcd_can_be_the_service(self):
        _, flag = self.service(1, program="etcd")
        self.serving(self.start("only", flag))
        self.assertIn("the cluster is full", self.refusal("late", flag, "--discovery-fallback=exit"))

    def test_mistakes_start_no_cluster(self):
        _, flag = self.service(2)
        self.assertIn("must hold the number of members", self.refusal("unknown", flag + "x"))
        self.assertIn("the URL must look like", self.refusal("bad", "--discovery=token"))
        self.assertIn("give only one of", self.refusal("both", flag, "--initial-cluster=both=http://127.0.0.1:1"))
        first = self.start("first", flag)
        until(lambda: "1 of 2 members" in first.log())
        self.assertIn("the same --name", self.refusal("twin", flag, "--name=first"))
        self.assertEqual(first.end(signal.SIGTERM), 0)
        self.assertNotIn("secret", first.log())


class Proxy(Case):
    def pair(self, *flags):
        peer = free_port()
        cluster = f"--initial-cluster=m=http://127.0.0.1:{peer}"
        member = self.serving(self.start("m", cluster, peer=peer))
        # A proxy does not need its peer port, so that may be taken.
        return member, self.serving(self.start("proxy", cluster, *flags, peer=peer))

    def test_it_follows_the_members(self):
        member, proxy = self.pair("--proxy=on", "--proxy-refresh-interval=100")
        self.assertEqual(ask(proxy, "PUT", "/v2/keys/a", "value=1")[0], 201)
        self.assertEqual(ask(member, "GET", "/v2/keys/a")[0], 200)
        self.assertEqual(json.loads(peers_file(proxy).read_text()), {"PeerURLs": [f"http://127.0.0.1:{member.peer}"]})
        member.end()
        member.client = free_port()
        member.flags.append(f"--advertise-client-urls=http://127.0.0.1:{member.client}")
        self.serving(member.start())
        self.assertEqual(ask(self.serving(proxy), "GET", "/v2/keys/a")[0], 200)
        self.assertEqual(os.listdir(proxy.data_dir), ["proxy"])
        self.assertEqual(proxy.end(signal.SIGTERM), 0)

    def test_it_needs_no_url_to_advertise(self):
        _, proxy = self.pair("--proxy=on")
        proxy.end()
        proxy.flags = [*proxy.flags[1:], f"--listen-client-urls=http://0.0.0.0:{proxy.client}"]
        self.serving(proxy.start())

    def test_readonly_lets_no_write_through(self):
        member, proxy = self.pair("--proxy=readonly")
        self.assertEqual(ask(proxy, "PUT", "/v2/keys/a", "value=1")[0], 501)
        self.assertEqual(ask(proxy, "POST", "/v3/kv/put", '{"key":"YQ=="}')[0], 501)
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}
        self.assertEqual(ask(member, "GET", "/v3/kv/put", headers=upgrade)[0], 101)
        self.assertNotEqual(ask(proxy, "GET", "/v3/kv/put", headers=upgrade)[0], 101)
        with socket.create_connection(("127.0.0.1", proxy.client), timeout=30) as raw, raw.makefile("rb") as answers:
            raw.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"
                        b"PUT /v2/keys/a?value=1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            self.assertIn(b"etcdserver", answers.read())
        self.assertEqual(ask(proxy, "GET", "/v2/keys/a?quorum=true")[0], 404)
        self.assertEqual(ask(proxy, "GET", "/version", headers={f"x{number}": "" for number in range(300)})[0], 431)

    def test_what_it_cannot_do_is_refused(self):
        self.assertIn("--proxy needs members", self.refusal("alone", "--proxy=on"))
        self.assertIn("serves only http://",
                      self.refusal("tls", "--proxy=on", "--auto-tls", f"--listen-client-urls=https://127.0.0.1:{free_port()}"))


if __name__ == "__main__":
    unittest.main()
