#!/usr/bin/env python3
"""TLS as a user sees it: stock etcdctl and curl, certificates that change, and clients that must be refused."""
import concurrent.futures
import contextlib
import os
import re
import select
import shutil
import signal
import socket
import ssl
import stat
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from certificates import Authority
from http2 import ACK, PREFACE, SETTINGS, frame
from kvd_process import Member, Refused, Unreachable, cluster, until
from tls_case import KVD, KVCTL, PATIENCE_S, TlsCase, eventually, free_ports


class Tls(TlsCase):
    def serial(self, port):
        """The serial number of the certificate that the server shows."""
        context = ssl.create_default_context(cafile=self.ca.ca)
        with socket.create_connection(("127.0.0.1", port), timeout=10) as raw:
            with context.wrap_socket(raw, server_hostname="localhost") as s:
                return s.getpeercert()["serialNumber"]

    # ---- clients ----

    def test_stock_etcdctl_works_with_and_without_a_certificate(self):
        for port, who in ((self.serve(), None), (self.serve_known(), self.alice)):
            done = self.etcdctl(port, "put", "a", "1", who=who)
            self.assertEqual(done.stdout, "OK\n", done.stderr)
            self.assertEqual(self.etcdctl(port, "get", "a", who=who).stdout, "a\n1\n")
            self.assertIn("is healthy", self.etcdctl(port, "endpoint", "health", who=who).stderr)
            top = self.etcdctl(port, "top", "--once", "--interval", "100ms", who=who, tool=KVCTL)  # reads /metrics itself
            self.assertIn("leader", top.stdout, top)
            self.assertNotIn("can't be read", top.stdout, top)

    def is_accepted(self, port, who):
        return "etcdserver" in self.curl(f"https://127.0.0.1:{port}/version", who=who).stdout

    def test_two_trusted_cas_may_have_one_name(self):
        old, new, false = (Authority(tempfile.mkdtemp(dir=self.directory), "same") for _ in range(3))
        both = Path(self.directory, "both.pem")
        both.write_text(Path(old.ca).read_text() + Path(new.ca).read_text())
        port = self.serve("--client-cert-auth", trusted_ca_file=both)
        clients = [ca.issue("alice", cn="alice", key_ids=False) for ca in (old, new, false)]
        self.assertEqual([self.is_accepted(port, who) for who in clients], [True, True, False])

    def test_kvctl_finds_the_second_of_two_cas_with_one_name(self):
        old, new, false = (Authority(tempfile.mkdtemp(dir=self.directory), "same") for _ in range(3))
        both = Path(self.directory, "both.pem")
        both.write_text(Path(old.ca).read_text() + Path(new.ca).read_text())
        for ca in old, new, false:
            certificate, key = ca.issue("server", key_ids=False)
            port = self.start(cert_file=certificate, key_file=key)
            put = self.etcdctl(port, "put", "a", "1", ca=both, tool=KVCTL)
            if ca is false:
                self.assertIn("certificate verify failed", put.stderr)
                continue
            self.assertEqual(put.stdout, "OK\n", put.stderr)
            top = self.etcdctl(port, "top", "--once", "--interval", "100ms", ca=both, tool=KVCTL)  # reads /metrics itself
            self.assertIn("leader", top.stdout, top)
            self.assertNotIn("can't be read", top.stdout, top)

    def test_kvctl_judges_a_server_as_etcdctl_does(self):
        def chain(issuer, issued):
            Path(issued[0]).write_text(Path(issued[0]).read_text() + Path(issuer).read_text())
            return issued

        middle, rogue = Authority(self.directory, "middle"), Authority(self.directory, "alice")
        middle.openssl("req", "-x509", "-key", "ca-key.pem", "-subj", "/CN=middle", "-CA", self.ca.ca, "-CAkey", self.ca.path("ca-key.pem"),
                       "-out", "ca.pem")
        for source, name in zip(self.alice, ("ca.pem", "ca-key.pem")):
            shutil.copy(source, rogue.path(name))
        pool, runs = self.enterContext(concurrent.futures.ThreadPoolExecutor(14)), []
        for what, files, trusted, is_good in (
                ("an intermediate CA", chain(middle.ca, middle.issue("whole")), self.ca.ca, True),
                ("only that is trusted", middle.issue("alone"), middle.ca, True),
                ("it is missing", middle.issue("alone"), self.ca.ca, False),
                ("the server shows its own root", chain(self.other.ca, self.other.issue("rooted")), self.ca.ca, False),
                ("a user has signed", chain(rogue.ca, rogue.issue("forged")), self.ca.ca, False),
                ("a user's certificate", self.ca.issue("user", cn="user", usages="clientAuth"), self.ca.ca, False),
                ("only a CN", self.ca.issue("common", cn="localhost", hosts=()), self.ca.ca, False)):
            port = self.start(cert_file=files[0], key_file=files[1])
            for tool in KVCTL, "etcdctl":  # at once, because each fails only after its timeout
                runs.append((what, is_good, pool.submit(self.etcdctl, port, "put", "a", "1", ca=trusted, host="localhost", tool=tool)))
        for what, is_good, run in runs:
            self.assertEqual(run.result().returncode == 0, is_good, (what, run.result()))

    def test_name_constraints_apply_to_hosts_and_not_to_users(self):
        ca = Authority(self.directory, "narrow", "-addext", "nameConstraints=critical,permitted;DNS:corp.example")
        port = self.serve("--client-cert-auth", trusted_ca_file=ca.ca)
        self.assertTrue(self.is_accepted(port, ca.issue("user", cn="john.doe", hosts=())))
        self.assertFalse(self.is_accepted(port, ca.issue("host", cn="host", hosts=("other.example",))))

    def test_an_idle_client_may_ping_as_with_etcd(self):
        context = ssl.create_default_context(cafile=self.ca.ca)
        context.set_alpn_protocols(["h2"])
        raw = socket.create_connection(("127.0.0.1", self.serve()), timeout=60)
        client = self.enterContext(context.wrap_socket(raw, server_hostname="localhost"))
        client.sendall(PREFACE + frame(SETTINGS, 0, 0))
        ping, received = 6, b""
        for number in range(10):
            client.sendall(frame(ping, 0, 0, b"%08d" % number))
            while frame(ping, ACK, 0, b"%08d" % number) not in received:
                more = client.recv(1000)
                self.assertTrue(more, received)
                received += more

    def test_etcdctl_without_a_good_certificate_is_refused(self):
        port = self.serve_known()
        late = self.ca.issue("late", cn="alice", hosts=(), expired=True)
        for who in (None, self.foreign, late):
            done = self.etcdctl(port, "put", "a", "1", who=who)
            self.assertNotEqual(done.returncode, 0, who)
            self.assertNotIn("OK", done.stdout)
        done = self.etcdctl(port, "get", "a", who=self.alice)
        self.assertEqual((done.returncode, done.stdout), (0, ""), done.stderr)

    def test_clients_refuse_a_server_they_cannot_verify(self):
        port = self.serve()
        wrong_ca = self.etcdctl(port, "get", "a", ca=self.other.ca)
        self.assertNotEqual(wrong_ca.returncode, 0)
        only_name = self.ca.issue("only-name", hosts=("db.example",))
        named = self.start(cert_file=only_name[0], key_file=only_name[1])
        for tool in ("etcdctl", KVCTL):
            self.assertNotEqual(self.etcdctl(port, "get", "a", ca=self.other.ca, tool=tool).returncode, 0, tool)
            wrong_host = self.etcdctl(named, "put", "a", "1", tool=tool)
            self.assertNotEqual(wrong_host.returncode, 0, tool)
        self.assertNotEqual(self.curl(f"https://127.0.0.1:{named}/version").returncode, 0)
        expired = self.ca.issue("expired-server", expired=True)
        old = self.start(cert_file=expired[0], key_file=expired[1])
        self.assertIn("has expired", self.said())
        for tool in ("etcdctl", KVCTL):
            self.assertNotEqual(self.etcdctl(old, "put", "a", "1", tool=tool).returncode, 0, tool)

    def test_kvctl_takes_its_files_from_pipes(self):
        line = 'exec "$0" --endpoints=127.0.0.1:$1 --cacert <(cat "$2") --cert <(cat "$3") --key <(cat "$4") endpoint health --cluster'
        done = subprocess.run(["bash", "-c", line, KVCTL, str(self.serve_known()), self.ca.ca, *self.alice],
                              capture_output=True, text=True, timeout=60)
        self.assertIn("is healthy", done.stdout, done)

    def test_kvctl_works_over_tls(self):
        port = self.serve_known()
        for scheme in ("https://", ""):
            done = self.etcdctl(port, "put", "a", "1", who=self.alice, tool=KVCTL, scheme=scheme)
            self.assertEqual(done.stdout, "OK\n", done.stderr)
        self.assertIn("is healthy", self.etcdctl(port, "endpoint", "health", who=self.alice, tool=KVCTL).stdout)
        self.assertNotEqual(self.etcdctl(port, "put", "a", "1", who=self.foreign, tool=KVCTL).returncode, 0)
        variables = {**os.environ, "ETCDCTL_CACERT": self.ca.ca, "ETCDCTL_CERT": self.alice[0],
                     "KVCTL_KEY": self.alice[1], "KVCTL_ENDPOINTS": f"https://localhost:{port}"}
        done = subprocess.run([KVCTL, "get", "a"], capture_output=True, text=True, timeout=60, env=variables)
        self.assertEqual(done.stdout, "a\n1\n", done.stderr)
        unverified = self.serve()
        done = subprocess.run([KVCTL, "--endpoints", f"https://127.0.0.1:{unverified}", "--insecure-skip-tls-verify",
                               "put", "a", "1"], capture_output=True, text=True, timeout=60)
        self.assertEqual(done.stdout, "OK\n", done.stderr)

    def test_kvctl_accepts_a_wildcard_above_one_label_for_grpc_and_http(self):
        inside = ["unshare", "--map-root-user", "--mount"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            self.skipTest("namespaces are not allowed here")
        files = self.ca.issue("wildcard", hosts=("*.lan", "*.my_net.test", "127.0.0.1"))
        port = self.start(cert_file=files[0], key_file=files[1])
        with open(self.ca.path("hosts"), "w") as hosts:
            hosts.write("127.0.0.1 m1.lan m1.other m_1.my_net.test\n")

        def status(host):
            return subprocess.run([*inside, "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts.name, KVCTL,
                                   f"--endpoints=https://{host}:{port}", "--cacert", self.ca.ca, "endpoint", "status"],
                                  capture_output=True, text=True, timeout=60)

        # The last column comes by HTTP.
        self.assertTrue(eventually(lambda: ", kvd " in status("m1.lan").stdout))
        self.assertEqual(0, status("m_1.my_net.test").returncode)
        self.assertNotEqual(0, status("m1.other").returncode)

    def test_curl_speaks_http1_and_http2_and_the_gateway(self):
        port = self.serve_known()
        for version in ("--http1.1", "--http2"):
            done = self.curl(f"https://localhost:{port}/version", version, "-w", " %{http_version}", who=self.alice)
            self.assertIn("etcdserver", done.stdout, done.stderr)
            self.assertTrue(done.stdout.endswith(" 1.1" if version == "--http1.1" else " 2"), done.stdout)
            done = self.curl(f"https://localhost:{port}/v3/kv/put", version, "-d", '{"key":"Zm9v","value":"YmFy"}',
                             who=self.alice)
            self.assertIn('"revision"', done.stdout, done.stderr)

    def test_versions_below_1_2_are_refused_and_bounds_are_kept(self):
        port = self.serve()
        url = f"https://localhost:{port}/version"
        self.assertNotEqual(self.curl(url, "--tlsv1.0", "--tls-max", "1.1", "--ciphers", "DEFAULT@SECLEVEL=0").returncode, 0)
        self.assertEqual(self.curl(url, "--tls-max", "1.2").returncode, 0)
        strict = self.serve(tls_min_version="TLS1.3")
        self.assertNotEqual(self.curl(f"https://localhost:{strict}/version", "--tls-max", "1.2").returncode, 0)
        self.assertEqual(self.curl(f"https://localhost:{strict}/version").returncode, 0)
        choosy = self.serve(tls_max_version="TLS1.2", cipher_suites="TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
        url = f"https://localhost:{choosy}/version"
        self.assertEqual(self.curl(url).returncode, 0)
        self.assertNotEqual(self.curl(url, "--ciphers", "ECDHE-ECDSA-AES256-GCM-SHA384").returncode, 0)

    def test_the_key_exchange_by_rsa_must_be_asked_for(self):
        cert, key = (os.path.join(self.directory, name) for name in ("rsa.pem", "rsa.key"))
        self.ca.openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rsa", "-keyout", key, "-out", cert)

        def agrees(port, suite):
            return self.curl(f"https://localhost:{port}/version", "-k", "--tls-max", "1.2", "--ciphers", suite).returncode == 0

        usual = self.start(cert_file=cert, key_file=key)
        self.assertTrue(agrees(usual, "ECDHE-RSA-AES128-GCM-SHA256"))
        self.assertFalse(agrees(usual, "AES128-GCM-SHA256"))
        old = self.start(cert_file=cert, key_file=key, cipher_suites="TLS_RSA_WITH_AES_128_GCM_SHA256")
        self.assertTrue(agrees(old, "AES128-GCM-SHA256"))

    def test_plain_http_on_a_tls_port_is_told_so(self):
        done = self.curl(f"http://localhost:{self.serve()}/version", "-w", " %{http_code}")
        self.assertEqual(done.stdout, "Client sent an HTTP request to an HTTPS server.\n 400", done.stderr)

    def test_h2load_is_served(self):
        if not shutil.which("h2load"):
            self.skipTest("h2load is not installed")
        done = subprocess.run(["h2load", "-n500", "-c5", "-m10", f"https://127.0.0.1:{self.serve()}/version"],
                              capture_output=True, text=True, timeout=60)
        self.assertIn("500 succeeded, 0 failed", done.stdout, done.stderr)

    # ---- certificates that change ----

    def test_the_end_of_a_certificate_is_a_metric_that_follows_a_renewal(self):
        """O1. No connection uses the certificate."""
        files = self.ca.issue("ending", expired=True)
        url = f"http://127.0.0.1:{free_ports(1)[0]}"
        self.start(cert_file=files[0], key_file=files[1], listen_metrics_urls=url)

        def end():
            page = self.curl(url + "/metrics").stdout
            return float(re.search(r"^kvd_tls_certificate_expiry_timestamp_seconds\{.*\} (\S+)$", page, re.M)[1])

        self.assertTrue(0 < end() < time.time())
        self.ca.issue("ending")
        self.assertTrue(eventually(lambda: end() > time.time()))

    def test_kvctl_without_a_certificate_is_told_to_give_one(self):
        """H3"""
        done = self.etcdctl(self.serve_known(), "get", "a", "--dial-timeout=2s", tool=KVCTL)
        self.assertIn("--cert ", done.stderr)

    def test_a_watch_lives_through_a_rotation(self):
        files = self.ca.issue("rotating")
        port = self.start(cert_file=files[0], key_file=files[1])
        before = self.serial(port)
        watch = subprocess.Popen(["etcdctl", "--endpoints", f"https://127.0.0.1:{port}", "--cacert", self.ca.ca,
                                  "watch", "a"], stdout=subprocess.PIPE, env={**os.environ, "ETCDCTL_API": "3"})
        self.addCleanup(watch.stdout.close)
        self.addCleanup(watch.wait)
        self.addCleanup(watch.kill)

        def next_event():
            text = ""  # etcdctl writes its three lines one by one
            while text.count("\n") < 3 and select.select([watch.stdout], [], [], PATIENCE_S)[0]:
                if not (byte := os.read(watch.stdout.fileno(), 1)):
                    break
                text += byte.decode()
            return text

        def put_until_seen(value):
            # The watch may begin after the first put.
            for _ in range(PATIENCE_S):
                self.assertEqual(self.etcdctl(port, "put", "a", value).stdout, "OK\n")
                if select.select([watch.stdout], [], [], 1)[0]:
                    return next_event()
            return ""

        self.assertIn("before", put_until_seen("before"))
        self.ca.issue("rotating")
        self.assertTrue(eventually(lambda: self.serial(port) != before))
        self.assertEqual(self.etcdctl(port, "put", "a", "after").stdout, "OK\n")
        seen = next_event()
        while seen and "after" not in seen:
            seen = next_event()
        self.assertIn("after", seen)
        self.assertIsNone(watch.poll())

    def test_a_certificate_revoked_while_the_server_runs_is_refused_on_every_listener(self):
        bob = self.ca.issue("bob", cn="bob", hosts=())
        first, second = free_ports(2)
        self.serve_known(client_crl_file=self.ca.revoke(),
                         listen_client_urls=f"https://127.0.0.1:{first},https://127.0.0.1:{second}")
        for port in (first, second):
            self.assertEqual(self.etcdctl(port, "put", "a", "1", who=bob).returncode, 0)
        self.ca.revoke("bob")
        for port in (first, second):
            url = f"https://localhost:{port}/version"
            self.assertTrue(eventually(lambda url=url: self.curl(url, who=bob).returncode != 0))
            self.assertNotEqual(self.etcdctl(port, "put", "a", "1", who=bob).returncode, 0)
            self.assertEqual(self.etcdctl(port, "put", "a", "1", who=self.alice).stdout, "OK\n")
        self.assertIn("certificate revoked", self.said())

    def test_only_clients_with_an_allowed_common_name_are_served(self):
        bob = self.ca.issue("bob", cn="bob", hosts=())
        port = self.serve_known(client_cert_allowed_cn="carol,alice")
        self.assertEqual(self.curl(f"https://localhost:{port}/version", who=self.alice).returncode, 0)
        self.assertNotEqual(self.curl(f"https://localhost:{port}/version", who=bob).returncode, 0)

    # ---- certificates of its own ----

    def test_auto_tls_works_with_curl_k_and_hides_its_key(self):
        before = os.umask(0)  # the widest: the modes must not come from the shell
        try:
            port = self.start("--auto-tls")
        finally:
            os.umask(before)
        done = self.curl(f"https://127.0.0.1:{port}/health", "-k")
        self.assertIn('"true"', done.stdout, done.stderr)
        data = os.path.join(self.directory, f"data-{port}")
        mode = lambda path: stat.S_IMODE(os.stat(path).st_mode)
        for part in ("", "fixtures", "fixtures/client"):
            self.assertEqual(mode(os.path.join(data, part)), 0o700, part)
        self.assertEqual(mode(os.path.join(data, "fixtures/client/key.pem")), 0o600)
        # A client that has the certificate can trust it.
        own = os.path.join(data, "fixtures/client/cert.pem")
        self.assertEqual(self.etcdctl(port, "put", "a", "1", ca=own).stdout, "OK\n")

    # ---- peers ----

    def test_three_members_with_peer_tls_elect_and_replicate(self):
        ports, logs = self.cluster(lambda i: self.peer_flags(self.ca.issue(f"node{i}", cn="node")))
        self.assertTrue(eventually(lambda: '"revision"' in self.put(ports[0], "YmFy").stdout), self.said(logs[0]))
        for port in ports[:3]:
            self.assertTrue(eventually(lambda port=port: self.has(port, "YmFy")))
        # A peer without a certificate, or without TLS, gets no answer.
        with socket.create_connection(("127.0.0.1", ports[3]), timeout=10) as s:
            s.sendall(b"KVDRAFT\0" + b"\0" * 56)
            s.settimeout(PATIENCE_S)
            self.assertNotIn(b"KVDWELC", s.recv(4096))
        context = ssl.create_default_context(cafile=self.ca.ca)
        with self.assertRaises((ssl.SSLError, ConnectionError)):
            with socket.create_connection(("127.0.0.1", ports[3]), timeout=PATIENCE_S) as raw:
                with context.wrap_socket(raw, server_hostname="localhost") as s:
                    s.sendall(b"KVDRAFT\0" + b"\0" * 56)
                    if not s.recv(4096):
                        raise ConnectionError("closed")

    def test_a_member_with_a_foreign_certificate_is_kept_out(self):
        foreign = self.other.issue("node", cn="node")
        ports, logs = self.cluster(
            lambda i: self.peer_flags(foreign if i == 2 else self.ca.issue(f"node{i}", cn="node")))
        self.assertTrue(eventually(lambda: '"revision"' in self.put(ports[0], "YmFy").stdout), self.said(logs[0]))
        self.assertTrue(eventually(lambda: self.has(ports[1], "YmFy")))
        self.assertTrue(eventually(lambda: "can't connect to a peer" in self.said(logs[2])))
        self.assertFalse(self.has(ports[2], "YmFy"))
        self.assertNotIn("connected to a peer", self.said(logs[2]))

    def test_name_constraints_do_not_apply_to_the_common_name_of_a_member(self):
        ca = Authority(self.directory, "of-peers", "-addext", "nameConstraints=critical,permitted;DNS:corp.example")
        files = ca.issue("node", cn="etcd.peer", hosts=("127.0.0.1",))
        ports, logs = self.cluster(lambda _: self.peer_flags(files, f"--peer-trusted-ca-file={ca.ca}"))
        self.assertTrue(eventually(lambda: '"revision"' in self.put(ports[0], "YmFy").stdout), self.said(logs[0]))

    def test_a_revoked_member_is_kept_out(self):
        nodes = [self.ca.issue(f"node{i}", cn="node") for i in range(3)]
        crl = self.ca.revoke("node2")
        ports, logs = self.cluster(lambda i: self.peer_flags(nodes[i], f"--peer-crl-file={crl}"))
        self.assertTrue(eventually(lambda: '"revision"' in self.put(ports[0], "YmFy").stdout), self.said(logs[0]))
        self.assertTrue(eventually(lambda: "certificate revoked" in self.said(logs[0])), self.said(logs[0]))
        self.assertFalse(self.has(ports[2], "YmFy"))
        self.assertNotIn("connected to a peer", self.said(logs[2]))

    def test_peers_move_from_http_to_https_as_the_runbook_says(self):
        """H5"""
        members = cluster(KVD, self.directory, 3, flags=["--unsafe-no-fsync"])
        urls = {member: f"https://127.0.0.1:{port}" for member, port in zip(members, free_ports(3))}
        for member in members:
            member.flags.append(f"--initial-advertise-peer-urls=http://127.0.0.1:{member.peer}")
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in members))

        def restart(member, listen):
            member.end(signal.SIGTERM)
            members[members.index(member) - 1].put("k", listen, timeout=60)
            member.flags += [*self.peer_flags(self.server), f"--listen-peer-urls={listen}"]
            until(member.start().serves)
            self.assertEqual(member.get("k"), listen)

        for member in members:
            restart(member, f"http://127.0.0.1:{member.peer},{urls[member]}")
        for member in members:
            own = member.call("/v3/maintenance/status", {})["header"]["member_id"]
            member.call("/v3/cluster/member/update", {"ID": own, "peerURLs": [urls[member]]}, timeout=60)
            until(lambda: all(member.serves() for member in members))
        for member in members:
            restart(member, urls[member])

        # A new member must answer at the new URLs, although no flag of the others names them.
        late = Member(KVD, "late", self.directory + "/late", self.directory + "/late.log")
        url = f"https://127.0.0.1:{late.peer}"

        def added():
            with contextlib.suppress(Refused):  # while the members have not been connected for long
                members[0].call("/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True}, timeout=60)
            return len(members[0].call("/v3/cluster/member/list", {})["members"]) == 4

        until(added)
        listed = ",".join(f"{member.name}={one}" for member, one in {**urls, late: url}.items())
        late.flags = [*self.peer_flags(self.server), f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}",
                      f"--initial-cluster={listed}", "--initial-cluster-state=existing", "--unsafe-no-fsync"]
        self.addCleanup(late.start().end)

        def has_the_key():
            with contextlib.suppress(Refused, Unreachable):
                return late.get("k", serializable=True)

        until(has_the_key, seconds=60)

    def test_peer_auto_tls_makes_a_cluster(self):
        ports, logs = self.cluster(lambda i: ["--peer-auto-tls"])
        self.assertTrue(eventually(lambda: '"revision"' in self.put(ports[0], "YmFy").stdout), self.said(logs[0]))
        for port in ports[:3]:
            self.assertTrue(eventually(lambda port=port: self.has(port, "YmFy")))
        key = os.path.join(self.directory, "m0", "fixtures", "peer", "key.pem")
        self.assertEqual(stat.S_IMODE(os.stat(key).st_mode), 0o600)

    # ---- flags ----

    def refused(self, *flags):
        done = subprocess.run([KVD, f"--data-dir={self.directory}/x", *flags], capture_output=True, text=True, timeout=30)
        self.assertEqual(done.returncode, 1, done.stderr)
        return [line for line in done.stderr.splitlines() if line.startswith("kvd: ")][0]

    def test_flags_that_do_not_fit_are_refused_in_words(self):
        https = "--listen-client-urls=https://127.0.0.1:0"
        self.assertEqual(self.refused(https),
                         "kvd: https://127.0.0.1:0 needs --cert-file and --key-file, or --auto-tls")
        self.assertIn("go together", self.refused(https, f"--cert-file={self.server[0]}"))
        self.assertIn("does not belong to", self.refused(https, f"--cert-file={self.server[0]}",
                                                         f"--key-file={self.alice[1]}"))
        self.assertEqual(self.refused(https, "--auto-tls", "--client-cert-auth"),
                         "kvd: --client-cert-auth needs --trusted-ca-file")
        self.assertIn("TLS1.2, TLS1.3", self.refused("--tls-min-version=TLS1.1"))
        self.assertIn("greater than max", self.refused("--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"))
        self.assertIn("unexpected TLS cipher suite", self.refused("--cipher-suites=NONSENSE"))
        self.assertIn("No such file", self.refused(https, "--cert-file=/nowhere.pem", "--key-file=/nowhere.pem"))

    def test_the_maps_of_etcds_file_are_read(self):
        path = os.path.join(self.directory, "kvd.yaml")
        with open(path, "w") as f:
            f.write(f"client-transport-security:\n  cert-file: {self.server[0]}\n  key-file: {self.server[1]}\n"
                    f"  client-cert-auth: true\n  trusted-ca-file: {self.ca.ca}\n"
                    "peer-transport-security:\n  auto-tls: true\n")
        peer = free_ports(1)[0]
        port = self.start(config_file=path, listen_peer_urls=f"https://127.0.0.1:{peer}")
        self.assertEqual(self.etcdctl(port, "put", "a", "1", who=self.alice).stdout, "OK\n")
        self.assertNotEqual(self.etcdctl(port, "put", "a", "1").returncode, 0)
        self.assertNotEqual(self.curl(f"https://localhost:{peer}/", "-k").returncode, 35)  # the handshake succeeds


if __name__ == "__main__":
    unittest.main()
