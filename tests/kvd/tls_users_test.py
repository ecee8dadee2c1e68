#!/usr/bin/python3
"""TLS together with users, with Python's client, and with joining members: end to end, through real processes.

Requests about users go to Debian's etcd first, if it is installed: kvd's answers must be the same.
"""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import unittest

from json_stream import JsonStream
from tls_case import KVD, KVCTL, PATIENCE_S, TlsCase, eventually, free_ports

DENIED = "etcdserver: permission denied"


class CertificateUsers(TlsCase):
    def must(self, port, *command, **settings):
        done = self.etcdctl(port, *command, **settings)
        self.assertEqual(done.returncode, 0, f"{command}: {done.stderr}")
        return done.stdout

    def refused(self, port, *command, **settings):
        done = self.etcdctl(port, *command, **settings)
        self.assertNotEqual(done.returncode, 0, f"{command}: {done.stdout}")
        return done.stdout + done.stderr

    def with_users(self, program):
        """A member that knows root and alice by their certificates, and bob by his password. Alice may use a/."""
        port = self.serve_known(program=program, bcrypt_cost=4)
        self.root_user = self.ca.issue("root", cn="root", hosts=())
        for command in ("user add root --no-password", "user grant-role root root", "user add alice --no-password",
                        "role add of-a", "role grant-permission of-a readwrite a/ --prefix=true",
                        "user grant-role alice of-a", "user add bob:secret", "role add of-b",
                        "role grant-permission of-b readwrite b/ --prefix=true", "user grant-role bob of-b",
                        "auth enable"):
            self.must(port, *command.split(), who=self.alice)
        return port

    def name_is_the_user(self, program):
        port = self.with_users(program)
        alice, root = self.alice, self.root_user
        self.assertEqual(self.must(port, "put", "a/1", "x", who=alice), "OK\n")
        self.assertEqual(self.must(port, "get", "a/1", who=alice), "a/1\nx\n")
        for command in (("put", "b/1", "x"), ("get", "b/1"), ("del", "b/1"), ("get", "a/", "b0"), ("user", "list"),
                        ("role", "get", "of-b"), ("auth", "disable"), ("put", "a", "x")):
            self.assertIn(DENIED, self.refused(port, *command, who=alice), command)
        self.assertIn("alice", self.must(port, "user", "list", who=root))
        # A token takes precedence over a certificate.
        self.assertEqual(self.must(port, "--user", "bob:secret", "put", "b/1", "y", who=alice), "OK\n")
        self.assertIn(DENIED, self.refused(port, "--user", "bob:secret", "put", "a/1", "y", who=alice))
        mallory = self.ca.issue("mallory", cn="mallory", hosts=())
        self.assertIn(DENIED, self.refused(port, "put", "a/1", "z", who=mallory))
        # A certificate without a name counts as an unknown user, or as no user where root is required.
        nobody = self.ca.issue("nobody", hosts=())
        for command in (("put", "a/1", "z"), ("get", "a/1"), ("del", "a/1"), ("watch", "a/1")):
            self.assertIn(DENIED, self.refused(port, *command, who=nobody), command)
        self.assertIn("etcdserver: user name is empty", self.refused(port, "user", "add", "eve:secret", who=nobody))
        # In a transaction and on a watch as in plain calls.
        txn = subprocess.run(["etcdctl", "--endpoints", f"https://127.0.0.1:{port}", "--cacert", self.ca.ca, "--cert",
                              alice[0], "--key", alice[1], "txn"], input="\n\nput a/2 x\nget b/1\n\n\n",
                             capture_output=True, text=True, timeout=60, env={**os.environ, "ETCDCTL_API": "3"})
        self.assertIn(DENIED, txn.stdout + txn.stderr)
        self.assertEqual(self.must(port, "get", "a/2", who=alice), "")
        # A revoked permission no longer applies to the next call.
        self.must(port, "role", "revoke-permission", "of-a", "a/", "--prefix=true", who=root)
        self.assertIn(DENIED, self.refused(port, "put", "a/1", "late", who=alice))
        self.assertEqual(self.must(port, "get", "a/1", who=root), "a/1\nx\n")
        return port

    def test_etcd_answers_so(self):
        if not shutil.which("etcd"):
            self.skipTest("etcd is not installed")
        self.name_is_the_user("etcd")

    def test_the_name_in_a_certificate_is_the_user(self):
        port = self.name_is_the_user(KVD)
        # A gateway's certificate identifies the gateway, not its users.
        done = self.curl(f"https://localhost:{port}/v3/kv/range", "-d", '{"key":"YS8x"}', who=self.root_user)
        self.assertIn("user name is empty", done.stdout)

    def test_kvctl_is_the_user_of_its_certificate(self):
        port = self.with_users(KVD)
        self.assertEqual(self.must(port, "put", "a/1", "x", who=self.alice, tool=KVCTL), "OK\n")
        self.assertIn(DENIED, self.refused(port, "put", "b/1", "x", who=self.alice, tool=KVCTL))
        self.assertIn("bob", self.must(port, "user", "list", who=self.root_user, tool=KVCTL))

    def test_a_separate_grpc_gateway_lends_its_certificate_to_no_client(self):
        port = self.with_users(KVD)
        empty = os.path.join(self.directory, "empty-message")
        with open(empty, "wb") as file:
            file.write(bytes(5))
        call = [f"https://localhost:{port}/etcdserverpb.Auth/UserList", "--http2", "-D-", "-o/dev/null", "--data-binary", f"@{empty}",
                "-H", "content-type: application/grpc", "-H", "te: trailers"]
        self.assertIn("grpc-status: 0", self.curl(*call, who=self.root_user).stdout)
        self.assertIn("user name is empty", self.curl(*call, "-H", "grpcgateway-accept: */*", who=self.root_user).stdout)

    def test_kvctl_prefers_the_url_with_tls_that_a_member_advertises(self):
        plain = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        plain.setblocking(False)
        port = self.serve(advertise_client_urls=f"http://127.0.0.1:{plain.getsockname()[1]},https://127.0.0.1:{free_ports(1)[0]}")
        self.must(port, "user", "add", "root:secret", tool=KVCTL)
        self.must(port, "auth", "enable", tool=KVCTL)
        self.assertIn("the certificate of default", self.etcdctl(port, "--user=root:secret", "doctor", tool=KVCTL).stdout)
        self.assertRaises(BlockingIOError, plain.accept)

    def test_and_sends_no_login_to_a_member_that_has_none(self):
        def logins():
            page = self.curl(f"{plain[1]}/metrics").stdout
            return sum(map(float, re.findall(r'(?m)^grpc_server_started_total{.*"Authenticate".*} (.+)$', page)))

        front, *ports = free_ports(5)
        plain, peers = ([f"http://127.0.0.1:{port}" for port in pair] for pair in (ports[:2], ports[2:]))
        for i, listen in enumerate((f"https://127.0.0.1:{front},{plain[0]}", plain[1])):
            self.serve(wait=i == 1, name=f"m{i}", listen_client_urls=listen, advertise_client_urls=plain[i],
                       listen_peer_urls=peers[i], initial_advertise_peer_urls=peers[i], initial_cluster=f"m0={peers[0]},m1={peers[1]}")
        self.assertTrue(eventually(lambda: self.etcdctl(front, "get", "k", tool=KVCTL).returncode == 0))
        self.must(front, "user", "add", "root:secret", tool=KVCTL)
        self.must(front, "auth", "enable", tool=KVCTL)
        self.assertTrue(eventually(lambda: "user name is empty" in self.curl(f"{plain[1]}/v3/maintenance/status", "-d", "{}").stdout))
        found = self.etcdctl(front, "--user=root:secret", "doctor", tool=KVCTL).stdout
        self.assertRegex(found, "without TLS:\\s+m1")
        self.assertNotIn("missing", found)
        self.assertIn("2 of 2 members answer", found)
        self.assertRegex(self.must(front, "--user=root:secret", "--color=always", "member", "list", tool=KVCTL), r"m1 +\S*up")
        self.assertEqual(logins(), 0)
        found = self.etcdctl(front, "--user=root:secret", f"--endpoints={plain[1]}", "doctor", tool=KVCTL).stdout
        self.assertNotIn("without TLS", found)
        self.assertGreater(logins(), 0)

    def test_the_proxy_refuses_a_renewed_certificate_that_has_a_name(self):
        port = self.with_users(KVD)
        peer, front = free_ports(2)
        cert, key = self.ca.issue("proxy", hosts=())
        log = os.path.join(self.directory, "proxy.log")
        command = [KVD, "grpc-proxy", "start", f"--endpoints=https://127.0.0.1:{port}", f"--cacert={self.ca.ca}",
                   f"--listen-addr=127.0.0.1:{front}", f"--cert={cert}", f"--key={key}"]
        with open(log, "wb") as file:
            proxy = subprocess.Popen(command, stderr=file)
        self.addCleanup(proxy.wait)
        self.addCleanup(proxy.kill)

        def list_users():
            """What a stranger gets, once the proxy has a connection."""
            answers = []

            def answered():
                answers.append(self.curl(f"http://127.0.0.1:{front}/v3/auth/user/list", "-d", "{}").stdout)
                return "user name is empty" in answers[-1] or "alice" in answers[-1]

            self.assertTrue(eventually(answered), answers[-1])
            return answers[-1]

        def restart_member(*flags):
            os.kill(self.pid, signal.SIGKILL)
            os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
            self.serve("--client-cert-auth", *flags, trusted_ca_file=self.ca.ca,
                       listen_client_urls=f"https://127.0.0.1:{port}", listen_peer_urls=f"http://127.0.0.1:{peer}",
                       data_dir=os.path.join(self.directory, f"data-{port}"))

        self.assertIn("user name is empty", list_users())
        revoked = self.ca.revoke("proxy")
        self.ca.issue("proxy", cn="root", hosts=())
        self.assertTrue(eventually(lambda: "must have no Common Name" in self.said(log)), self.said(log))
        restart_member()
        self.assertIn("user name is empty", list_users())
        refused = subprocess.run(command, capture_output=True, text=True, timeout=60)
        self.assertIn("must have no Common Name", refused.stderr)
        self.assertEqual(1, refused.returncode)
        # A good certificate is used: the member no longer accepts the first one.
        self.ca.issue("proxy", hosts=())
        self.assertTrue(eventually(lambda: "using the renewed certificate" in self.said(log)), self.said(log))
        restart_member(f"--client-crl-file={revoked}")
        self.assertIn("user name is empty", list_users())

    def proxy(self, port, *flags, **environment):
        (front,) = free_ports(1)
        with open(os.path.join(self.directory, "proxy.log"), "wb") as log:
            proxy = subprocess.Popen([KVD, "grpc-proxy", "start", f"--endpoints=https://localhost:{port}",
                                      f"--listen-addr=127.0.0.1:{front}", *flags], stderr=log, env=os.environ | environment)
        self.addCleanup(proxy.wait)
        self.addCleanup(proxy.kill)
        self.assertTrue(eventually(lambda: '"true"' in self.curl(f"http://127.0.0.1:{front}/health").stdout))
        return proxy, front

    def assert_joined_watches_work(self, front):
        with JsonStream(front) as stream:
            stream.socket.settimeout(PATIENCE_S)
            stream.send({"create_request": {"key": "aw=="}})
            self.assertTrue(stream.result()["created"])
            for value in "c21hbGw=", "YWJj" * 300_000:
                self.curl(f"http://127.0.0.1:{front}/v3/kv/put", "-d", "@" + self.body({"key": "aw==", "value": value}))
                self.assertEqual(value, stream.result()["events"][0]["kv"]["value"])

    def body(self, message):
        path = os.path.join(self.directory, "body.json")
        with open(path, "w", encoding="utf-8") as file:
            json.dump(message, file)
        return path

    def test_joined_watches_of_the_proxy_work_with_every_tls_that_its_calls_work_with(self):
        for curve, flags in (("P-384", []), ("P-256", ["--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"])):
            with self.subTest(curve=curve, flags=flags):
                cert, key = self.ca.issue("member", curve=curve)
                port = self.start("--tls-max-version=TLS1.2", *flags, cert_file=cert, key_file=key)
                self.assert_joined_watches_work(self.proxy(port, f"--cacert={self.ca.ca}")[1])
        self.assert_joined_watches_work(self.proxy(self.serve(), SSL_CERT_FILE=self.ca.ca)[1])

    def test_the_proxy_gives_up_a_handshake_that_hangs(self):
        _, front = self.proxy(port := self.serve(), f"--cacert={self.ca.ca}")
        with JsonStream(front) as stream:
            stream.send({"create_request": {"key": "aw=="}})
            stream.result()
            os.kill(self.pid, signal.SIGKILL)
            os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
            with socket.create_server(("127.0.0.1", port)) as silent:
                silent.settimeout(PATIENCE_S)
                with silent.accept()[0] as connection, contextlib.suppress(ConnectionResetError):
                    connection.settimeout(2 * PATIENCE_S)
                    while connection.recv(4096):
                        pass

    def test_the_proxy_lends_its_certificate_to_no_other_process(self):
        cert, key = self.ca.issue("proxy", hosts=())
        proxy, front = self.proxy(self.serve_known(), f"--cacert={self.ca.ca}", f"--cert={cert}", f"--key={key}")
        self.assert_joined_watches_work(front)
        files = {os.path.realpath(path).rsplit("/", 1)[1] for path in glob.glob(f"/proc/{proxy.pid}/fd/*")}
        with open("/proc/net/unix", encoding="utf-8") as table:
            (name,) = {row[7] for row in map(str.split, table) if f"socket:[{row[6]}]" in files and len(row) > 7}
        with socket.socket(socket.AF_UNIX) as stranger:
            stranger.settimeout(PATIENCE_S)
            stranger.connect("\0" + name[1:])
            with contextlib.suppress(ConnectionError):
                stranger.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
                self.assertEqual(b"", stranger.recv(100))

    def test_nor_to_a_foreign_web_page(self):
        cert, key = self.ca.issue("proxy", hosts=())
        _, front = self.proxy(self.serve_known(), f"--cacert={self.ca.ca}", f"--cert={cert}", f"--key={key}")
        put = [f"http://127.0.0.1:{front}/v3/kv/put", "-d", '{"key":"aw=="}']
        self.assertIn('"revision"', self.curl(*put).stdout)
        self.assertNotIn('"revision"', self.curl(*put, "-H", "Origin: https://evil.example").stdout)
        rebound = ["-H", f"Origin: http://evil.example:{front}", "-H", f"Host: evil.example:{front}"]
        self.assertNotIn('"revision"', self.curl(*put, *rebound).stdout)

    def test_a_foreign_web_page_does_not_get_the_certificate_of_its_browser(self):
        port = self.serve("--cors=*,https://good.example", trusted_ca_file=self.ca.ca)
        url, plain = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{port}"
        for version in "--http1.1", "--http2":
            for origin, is_allowed in ("https://evil.example", False), ("https://good.example", True), (url, True), (plain, False):
                def ask(path, *flags):
                    return self.curl(url + path, version, "-i", "-H", f"Origin: {origin}", *flags, who=self.alice).stdout

                self.assertEqual('"revision"' in ask("/v3/kv/put", "-d", '{"key":"aw=="}'), is_allowed, origin)
                for head in ask("/etcdserverpb.KV/Put", "-X", "OPTIONS"), ask("/v2/keys/"):
                    self.assertEqual("access-control-allow-origin" in head.lower(), "good" in origin, head)

    def test_a_page_of_the_same_host_is_foreign_if_its_browser_says_so(self):
        url = f"https://127.0.0.1:{self.serve()}"
        for site, is_allowed in ("same-origin", True), ("same-site", False), ("cross-site", False):
            answer = self.curl(url + "/v2/keys/k?value=v", "-u", "root:secret", "-X", "PUT", "-H", f"Origin: {url}",
                               "-H", f"Sec-Fetch-Site: {site}").stdout
            self.assertEqual(("modifiedIndex" in answer, "may not write here" in answer), (is_allowed, not is_allowed), answer)

    def test_no_answer_to_a_login_is_left_in_the_cache_of_a_browser(self):
        url = f"https://127.0.0.1:{self.serve()}/v2/keys/"
        for login in ["-u", "root:secret"], ["-H", "Authorization: token"]:
            self.assertIn("cache-control: no-store", self.curl(url, "-i", *login).stdout.lower())

    def python(self, port, **more):
        try:
            import etcd3
        except ImportError as missing:
            self.skipTest(f"{missing} (Debian's package python3-etcd3)")
        # Never closed: its watch thread, which can't be waited for, would print an error into the test's output.
        return etcd3.client(host="127.0.0.1", port=port, ca_cert=self.ca.ca, cert_cert=self.alice[0],
                            cert_key=self.alice[1], timeout=20, **more)

    def test_pythons_client_works_over_tls(self):
        client = self.python(self.serve_known())
        client.put("a/1", "x")
        self.assertEqual(client.get("a/1")[0], b"x")
        lease = client.lease(60)
        client.put("a/2", "y", lease=lease)
        done, _ = client.transaction(compare=[client.transactions.value("a/1") == "x"],
                                     success=[client.transactions.put("a/3", "z")], failure=[])
        self.assertTrue(done)
        events, cancel = client.watch_prefix("a/", start_revision=1)
        self.assertEqual([next(events).key for _ in range(3)], [b"a/1", b"a/2", b"a/3"])
        cancel()
        # Larger than a TLS record and than an HTTP/2 frame.
        client.put("large", "v" * 1_000_000)
        self.assertEqual(client.get("large")[0], b"v" * 1_000_000)
        lease.revoke()
        self.assertIsNone(client.get("a/2")[0])

    def test_pythons_client_is_the_user_of_its_certificate_or_of_its_token(self):
        port = self.with_users(KVD)
        alice = self.python(port)
        alice.put("a/1", "x")
        with self.assertRaises(Exception) as refused:
            alice.put("b/1", "x")
        self.assertIn(DENIED, str(refused.exception) + repr(refused.exception))
        bob = self.python(port, user="bob", password="secret")
        bob.put("b/1", "y")
        self.assertEqual(bob.get("b/1")[0], b"y")


class JoiningPeers(TlsCase):
    def setUp(self):
        super().setUp()
        self.ports, self.logs = self.cluster(lambda i: self.peer_flags(self.ca.issue(f"node{i}", cn="node")))
        self.assertTrue(eventually(lambda: '"revision"' in self.put(self.ports[0], "YmFy").stdout), self.said(self.logs[0]))

    def join(self, files):
        """Adds a member and starts it with these certificates. Returns its client port and its log."""
        client, peer = free_ports(2)
        url = f"https://127.0.0.1:{peer}"
        add = [KVCTL, "--endpoints", f"127.0.0.1:{self.ports[0]}", "member", "add", "m3", f"--peer-urls={url}", "--learner"]
        # Refused until all members are connected to each other.
        self.assertTrue(eventually(lambda: subprocess.run(add, capture_output=True, timeout=60).returncode == 0))
        names = [f"m{i}=https://127.0.0.1:{self.ports[3 + i]}" for i in range(3)] + [f"m3={url}"]
        self.start(*self.peer_flags(files), wait=False, name="m3", listen_client_urls=f"http://127.0.0.1:{client}",
                   advertise_client_urls=f"http://127.0.0.1:{client}", listen_peer_urls=url,
                   initial_advertise_peer_urls=url, initial_cluster=",".join(names), initial_cluster_state="existing",
                   data_dir=os.path.join(self.directory, "m3"))
        return client, self.log

    def test_a_member_joins_over_peer_tls(self):
        client, log = self.join(self.ca.issue("node3", cn="node"))
        self.assertTrue(eventually(lambda: self.has(client, "YmFy")), self.said(log))
        self.assertIn('"revision"', self.put(client, "YmF6").stdout)
        for port in self.ports[:3]:
            self.assertTrue(eventually(lambda port=port: self.has(port, "YmF6")))

    def test_a_member_whose_certificate_is_of_another_authority_does_not_join(self):
        client, log = self.join(self.other.issue("node", cn="node"))
        self.assertTrue(eventually(lambda: "unknown ca" in self.said(log)), self.said(log))
        self.assertFalse(self.has(client, "YmFy"))
        # The other members continue undisturbed.
        self.assertIn('"revision"', self.put(self.ports[1], "YmF6").stdout)


if __name__ == "__main__":
    unittest.main()
