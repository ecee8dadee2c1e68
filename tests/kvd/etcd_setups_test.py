#!/usr/bin/env python3
"""kvd in place of etcd, started with the command lines, environments and files that users have for etcd."""
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

from certificates import Authority
from kvd_process import Member, cluster, free_port, until

KVD, BUILT = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))

# The flags that `etcd --help` of 3.7.1 lists and Debian's does not.
NEWER_FLAGS = """
listen-client-http-urls memory-mlock backend-bbolt-freelist-type socket-reuse-port socket-reuse-address enable-grpc-gateway
raft-read-timeout raft-write-timeout feature-gates discovery-token discovery-endpoints discovery-dial-timeout
discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport
discovery-insecure-skip-tls-verify discovery-cert discovery-key discovery-cacert discovery-user discovery-password
v2-deprecation client-cert-file client-key-file peer-client-cert-file peer-client-key-file self-signed-cert-validity
tls-min-version tls-max-version log-format enable-log-rotation log-rotation-config-json warning-unary-request-duration
enable-distributed-tracing distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id
distributed-tracing-sampling-rate corrupt-check-time compact-hash-check-time compaction-batch-limit
peer-skip-client-san-verification watch-progress-notify-interval warning-apply-duration
bootstrap-defrag-threshold-megabytes max-learners compaction-sleep-interval downgrade-check-time snapshot-catchup-entries
unsafe-no-fsync experimental-compact-hash-check-enabled experimental-distributed-tracing-address experimental-max-learners
experimental-memory-mlock experimental-snapshot-catchup-entries experimental-txn-mode-write-with-shared-buffer
experimental-set-member-localaddr log-output
""".split()

STATIC_POD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "deploy", "kubernetes", "static-pod.yaml")


class EtcdSetups(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-setups-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.client, self.peer, self.metrics = (f"http://127.0.0.1:{free_port()}" for _ in range(3))
        self.data = os.path.join(self.directory, "data")
        self.log = os.path.join(self.directory, "log")

    def start(self, *flags, env=None, health=None):
        """Starts kvd and waits until `health` answers; returns its log."""
        clean = {name: value for name, value in os.environ.items() if not name.startswith(("KVD_", "ETCD_"))}
        with open(self.log, "wb") as log:
            process = subprocess.Popen([KVD, *flags], cwd=self.directory, env={**clean, **(env or {})}, stdout=log, stderr=log)

        def end():
            process.kill()
            process.wait()

        self.addCleanup(end)
        until(lambda: process.poll() is not None or self.get((health or self.client) + "/health"), what="health")
        self.assertIsNone(process.poll(), self.logged())
        self.process = process
        return self.logged()

    def logged(self):
        with open(self.log, errors="replace") as file:
            return file.read()

    def get(self, url):
        try:
            with urllib.request.urlopen(url, timeout=5) as answer:
                return answer.read().decode()
        except OSError:
            return None

    def test_every_flag_of_etcd_is_known(self):
        flags = set()
        for etcd in filter(shutil.which, ("etcd", os.path.join(BUILT, "etcd"))):
            text = subprocess.run([etcd, "--help"], capture_output=True, text=True, timeout=20)
            flags.update(re.findall(r"^  --([a-z0-9-]+)", text.stdout + text.stderr, re.MULTILINE))
        self.assertGreater(len(flags), 70)
        for flag in sorted(flags | set(NEWER_FLAGS)):
            done = subprocess.run([KVD, f"--{flag}=", "--version"], capture_output=True, text=True, timeout=20)
            self.assertEqual(done.returncode, 0, f"--{flag}=: {done.stderr}")
            done = subprocess.run([KVD, f"--{flag}=no such value", "--name="], capture_output=True, text=True, timeout=20,
                                  env={"KVD_LISTEN_PEER_URLS": "none: so it does not start"})
            self.assertNotIn("unknown flag", done.stderr)

    def member(self, name, *flags):
        member = Member(KVD, name, os.path.join(self.directory, name), os.path.join(self.directory, name + ".log"), flags)
        self.addCleanup(member.end)
        return member.start()

    def test_a_member_with_data_ignores_discovery_and_proxy_of_etcd_2(self):
        flags = "--discovery=https://discovery.invalid/token", "--proxy=on"
        old = self.member("old")
        until(old.serves)
        old.put("a", "1")
        old.end()
        old.flags = flags
        until(old.start().serves)
        self.assertEqual(old.get("a"), "1")
        self.assertEqual(old.log().count("has no effect: this member has data"), 2)

    def test_members_find_each_other_by_a_discovery_service(self):
        service = self.member("service")
        until(service.serves)
        flags = f"--discovery-endpoints=http://127.0.0.1:{service.client}", "--discovery-token=t", "--discovery-user=u:secret"

        def refusal(name, *more):
            member = self.member(name, *flags, *more)
            self.assertEqual(member.process.wait(timeout=60), 1)
            return member.log()

        self.assertIn("must hold the number of members", refusal("early"))
        service.put("/_etcd/registry/t/_config/size", "2")
        first = self.member("first", *flags)
        until(lambda: "1 of 2 members" in first.log())
        first.process.terminate()
        self.assertEqual(first.process.wait(timeout=60), 0)
        first.start()
        self.assertIn("the same --name", refusal("twin", "--name=first"))
        second = self.member("second", *flags)
        until(lambda: first.serves() and second.serves())
        first.put("a", "1")
        self.assertEqual(second.get("a"), "1")
        self.assertIn("the cluster is full", refusal("late"))
        self.assertNotIn("secret", first.log() + self.get(f"http://127.0.0.1:{first.client}/debug/vars"))
        service.end()
        first.end()
        until(first.start().serves, what="a start without the service")

    def test_the_first_election_comes_sooner_with_tick_advance(self):
        """Without it, no member may stand before a whole timeout has passed. With it, that is a matter of chance."""

        def elects_within_a_timeout(advance):
            members = cluster(KVD, tempfile.mkdtemp(dir=self.directory), 3,
                              flags=["--election-timeout=3000", f"--initial-election-tick-advance={advance}"])
            deadline = time.monotonic() + 2.8
            try:
                for member in members:
                    member.start()
                until(lambda: time.monotonic() > deadline or any("ready to serve" in member.log() for member in members))
                return time.monotonic() <= deadline
            finally:
                for member in members:
                    member.end()

        self.assertFalse(elects_within_a_timeout("false"))
        until(lambda: elects_within_a_timeout("true"), what="an early election")

    def test_a_hash_is_the_same_after_its_revision_is_compacted(self):
        member = self.member("m")
        until(member.serves)
        for revision in (5, 9):
            for i in range(5):
                member.put("a", str(i))
            before = member.call("/v3/maintenance/hashkv", {"revision": revision})
            member.call("/v3/kv/compaction", {"revision": revision, "physical": True})
            self.assertEqual(member.call("/v3/maintenance/hashkv", {"revision": revision}), before)
            self.assertEqual(member.call("/v3/maintenance/hashkv", {})["compact_revision"], str(revision))
        until(lambda: "db_compaction_total_duration_milliseconds_count 2" in self.get(f"http://127.0.0.1:{member.client}/metrics"))

    def put_and_get(self, url, **options):
        """By the JSON gateway."""
        for path, body, expected in (("put", '{"key":"YQ==","value":"Yg=="}', '"revision"'),
                                     ("range", '{"key":"YQ=="}', '"value":"Yg=="')):
            with urllib.request.urlopen(f"{url}/v3/kv/{path}", body.encode(), timeout=10, **options) as answer:
                self.assertIn(expected, answer.read().decode())

    def test_kubeadm(self):
        """The manifest in deploy/, which is kubeadm's, with other addresses and directories."""
        authority = Authority(self.directory, "pki")
        for name in ("server", "peer", "client"):
            authority.issue(name, cn=name)
        with open(STATIC_POD) as file:
            flags = re.findall(r"^    - (--.*)$", file.read(), re.MULTILINE)
        self.assertGreater(len(flags), 15)
        client, local, peer = (free_port() for _ in range(3))
        places = [("https://127.0.0.1:2379", f"https://127.0.0.1:{local}"), ("http://127.0.0.1:2381", self.metrics),
                  ("192.0.2.10:2379", f"127.0.0.1:{client}"), ("192.0.2.10:2380", f"127.0.0.1:{peer}"),
                  ("/var/lib/etcd", self.data), ("/etc/kubernetes/pki/etcd/ca.crt", authority.ca),
                  ("/etc/kubernetes/pki/etcd", authority.directory), (".crt", ".pem"), (".key", "-key.pem")]
        for old, new in places:
            flags = [flag.replace(old, new) for flag in flags]
        logged = self.start(*flags, health=self.metrics)
        self.assertNotIn("has no effect", logged)
        self.assertNotIn("without TLS", logged)
        # The addresses that the manifest's probes use.
        self.assertEqual(json.loads(self.get(self.metrics + "/health"))["health"], "true")
        self.assertIsNotNone(self.get(self.metrics + "/livez"))
        self.assertIsNotNone(self.get(self.metrics + "/readyz?verbose"))
        self.assertIn("etcd_server_has_leader 1", self.get(self.metrics + "/metrics"))
        self.assertIsNone(self.get(self.metrics + "/v2/keys/"))
        self.assertIsNone(self.get(self.metrics + "/version/none"))
        api_server = ssl.create_default_context(cafile=authority.ca)
        api_server.load_cert_chain(authority.path("client.pem"), authority.path("client-key.pem"))
        for port in (client, local):
            self.put_and_get(f"https://127.0.0.1:{port}", context=api_server)

    def test_setups_that_are_published(self):
        port = self.client.rsplit(":", 1)[1]
        own_peer = {"ETCD_LISTEN_PEER_URLS": self.peer, "ETCD_INITIAL_ADVERTISE_PEER_URLS": self.peer}
        everywhere = {"ETCD_LISTEN_CLIENT_URLS": f"http://0.0.0.0:{port}", "ETCD_ADVERTISE_CLIENT_URLS": self.client}
        setups = {
            "kubespray's etcd.env": ([], {
                **everywhere, **own_peer, "ETCD_NAME": "etcd1", "ETCD_INITIAL_CLUSTER": f"etcd1={self.peer}",
                "ETCD_INITIAL_CLUSTER_STATE": "new", "ETCD_INITIAL_CLUSTER_TOKEN": "k8s_etcd", "ETCD_METRICS": "basic",
                "ETCD_ELECTION_TIMEOUT": "5000", "ETCD_HEARTBEAT_INTERVAL": "250", "ETCD_PROXY": "off",
                "ETCD_AUTO_COMPACTION_RETENTION": "8", "ETCD_SNAPSHOT_COUNT": "100000", "ETCD_MAX_SNAPSHOTS": "5",
                "ETCD_MAX_WALS": "5", "ETCD_QUOTA_BACKEND_BYTES": "2147483648", "ETCD_MAX_REQUEST_BYTES": "1572864",
                "ETCD_LOG_LEVEL": "info", "ETCD_ENABLE_V2": "true", "ETCD_PEER_CLIENT_CERT_AUTH": "False",
                "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "True"}),
            "Bitnami's image, as APISIX's documentation runs it": ([], {
                **everywhere, **own_peer, "ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_ENABLE_V2": "true",
                "ETCD_ROOT_PASSWORD": "a secret", "ETCD_ON_K8S": "yes", "ETCD_SNAPSHOTS_DIR": "/snapshots"}),
            "Milvus' Compose file": (
                [f"-advertise-client-urls={self.client}", "-listen-client-urls", f"http://0.0.0.0:{port}"],
                {**own_peer, "ETCD_AUTO_COMPACTION_MODE": "revision", "ETCD_AUTO_COMPACTION_RETENTION": "1000",
                 "ETCD_QUOTA_BACKEND_BYTES": "4294967296", "ETCD_SNAPSHOT_COUNT": "50000"}),
            "Patroni's documentation": (["--enable-v2=true", f"--listen-client-urls={self.client}"], own_peer),
            "a Helm chart's arguments": (
                ["--name=$(HOSTNAME)", f"--listen-peer-urls={self.peer}", f"--listen-client-urls=http://0.0.0.0:{port}",
                 f"--advertise-client-urls={self.client}", f"--initial-advertise-peer-urls={self.peer}",
                 f"--initial-cluster=$(HOSTNAME)={self.peer}", "--initial-cluster-token=etcd-cluster-1",
                 "--initial-cluster-state=new", "--auto-tls=false", "--peer-auto-tls=false", "--logger=zap",
                 "--log-outputs=stderr", "--election-timeout=2500", "--heartbeat-interval=250"], {}),
        }
        for number, (name, (flags, env)) in enumerate(setups.items()):
            with self.subTest(name):
                logged = self.start(*flags, f"--data-dir={self.data}{number}", env=env)
                self.assertNotIn("a secret", logged)
                self.put_and_get(self.client)
                self.process.terminate()
                self.assertEqual(self.process.wait(timeout=30), 0)

    def test_both_schemes_on_one_port_and_a_unix_socket(self):
        authority = Authority(self.directory, "pki")
        cert, key = authority.issue("server")
        path = os.path.join(self.directory, "kvd.sock:0")
        secure = self.client.replace("http://", "https://")
        self.start(f"--listen-client-urls={self.client},{secure},unix://{path}", f"--advertise-client-urls={secure}",
                   f"--listen-peer-urls={self.peer}", f"--data-dir={self.data}", f"--cert-file={cert}", f"--key-file={key}")
        self.assertIn("http and https share a port", self.logged())
        self.put_and_get(self.client)
        self.put_and_get(secure, context=ssl.create_default_context(cafile=authority.ca))
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        self.addCleanup(connection.close)
        connection.sock.connect(path)
        connection.request("POST", "/v3/kv/range", '{"key":"YQ=="}')
        self.assertIn(b'"value":"Yg=="', connection.getresponse().read())

    def test_members_talk_over_unix_sockets(self):
        peers = {"a": "unix://localhost:2380", "b": f"unixs://{self.directory}/b.sock"}
        clients = {"a": self.client, "b": self.metrics}

        def start(name, *names):
            self.log = os.path.join(self.directory, name + ".log")
            self.start(f"--name={name}", f"--listen-client-urls={clients[name]}", f"--listen-peer-urls={peers[name]}",
                       "--initial-cluster=" + ",".join(f"{one}={peers[one]}" for one in names), "--peer-auto-tls",
                       "--initial-cluster-state=" + ("existing" if names[1:] else "new"), health=clients[name])

        start("a", "a")
        added = json.dumps({"peerURLs": [peers["b"]]}).encode()
        urllib.request.urlopen(self.client + "/v3/cluster/member/add", added, timeout=60).close()
        for end in signal.SIGKILL, signal.SIGTERM:  # the first leaves the socket's file behind
            start("b", "a", "b")
            self.put_and_get(clients["b"])
            self.process.send_signal(end)
            self.process.wait(timeout=60)
        self.assertNotIn("b.sock", os.listdir(self.directory))

    def test_gateway_passes_connections_to_a_member_that_is_up(self):
        self.start(f"--listen-client-urls={self.client}", f"--listen-peer-urls={self.peer}", f"--data-dir={self.data}")
        own = f"127.0.0.1:{free_port()}"
        down = f"127.0.0.1:{free_port()}"
        gateway = subprocess.Popen([KVD, "gateway", "start", f"--endpoints={down},{own},{self.client}",
                                    f"--listen-addr={own}"], stderr=subprocess.PIPE, text=True)
        self.addCleanup(gateway.stderr.close)
        self.addCleanup(gateway.wait)
        self.addCleanup(gateway.kill)
        self.assertIn("ready to proxy client requests", gateway.stderr.readline())
        with socket.create_connection(("127.0.0.1", int(own.split(":")[1])), timeout=60) as silent:
            silent.sendall(b"GET /version HTTP/1.1\r\nHost: h\r\n\r\n")
            self.assertIn(b"200", silent.recv(100))
            files = len(os.listdir(f"/proc/{gateway.pid}/fd"))
            silent.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            until(lambda: len(os.listdir(f"/proc/{gateway.pid}/fd")) <= files - 2, what="it closes after the member")
        for _ in range(4):
            self.put_and_get(f"http://{own}")
        gateway.terminate()
        self.assertEqual(gateway.wait(timeout=30), 0)
        log = gateway.stderr.read()
        self.assertIn(f"member={down}", log)
        self.assertIn("this is the gateway itself", log)

    def test_one_host_does_not_keep_all_connections_of_the_gateway(self):
        self.crowd_the_gateway(["prlimit", "--nofile=128"], [])

    def test_the_gateway_can_be_full_before_its_member_is(self):
        self.crowd_the_gateway([], ["--max-connections=40"])

    def test_a_flood_of_connections_leaves_the_gateway_ports_to_dial_from(self):
        member, port = self.member("m"), free_port()
        until(member.serves)
        words = ["gateway", "start", f"--endpoints=127.0.0.1:{member.client}", f"--listen-addr=127.0.0.1:{port}"]
        gateway = self.enterContext(subprocess.Popen([KVD, *words], stderr=subprocess.PIPE))
        self.addCleanup(gateway.kill)
        self.assertIn(b"ready to proxy client requests", gateway.stderr.readline())

        def ask_and_close_first(request):
            with socket.create_connection(("127.0.0.1", port), 60, ("127.0.0.2", 0)) as client:
                client.sendall(request)
                client.shutdown(socket.SHUT_WR)
                with contextlib.suppress(ConnectionError):
                    return client.recv(100)

        self.assertIn(b" 404 ", ask_and_close_first(b"GET /v2/keys/k HTTP/1.1\r\nHost: h\r\n\r\n"))
        for _ in range(8000):
            ask_and_close_first(b"")
        with open("/proc/net/tcp", encoding="ascii") as sockets:
            waiting = sum(line.split()[2:4] == [f"0100007F:{member.client:04X}", "06"] for line in sockets)
        self.assertLess(waiting, 6100)
        self.put_and_get(f"http://127.0.0.1:{port}")

    def test_the_gateway_frees_the_places_of_clients_that_have_left_a_silent_member(self):
        silent, port = self.enterContext(socket.create_server(("127.0.0.1", 0))), free_port()
        words = ["gateway", "start", f"--endpoints=127.0.0.1:{silent.getsockname()[1]}", f"--listen-addr=127.0.0.1:{port}"]
        gateway = self.enterContext(subprocess.Popen([KVD, *words], stderr=subprocess.PIPE))
        self.addCleanup(gateway.kill)
        self.assertIn(b"ready to proxy client requests", gateway.stderr.readline())

        def connect_and_end_output():
            client = self.enterContext(socket.create_connection(("127.0.0.1", port), 60))
            client.shutdown(socket.SHUT_WR)
            passed_on = self.enterContext(silent.accept()[0])
            self.assertEqual(passed_on.recv(1), b"")
            return client, passed_on

        reader, to_reader = connect_and_end_output()
        files = len(os.listdir(f"/proc/{gateway.pid}/fd"))
        leaver, _ = connect_and_end_output()
        leaver.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 1)  # its kernel forgets it after a second
        leaver.close()
        until(lambda: len(os.listdir(f"/proc/{gateway.pid}/fd")) <= files, seconds=60, what="its place is free")
        to_reader.sendall(b"late")
        self.assertEqual(reader.recv(4), b"late")

    def crowd_the_gateway(self, wrapper, flags):
        member, port = self.member("m"), free_port()
        until(member.serves)
        words = ["gateway", "start", f"--endpoints=127.0.0.1:{member.client}", f"--listen-addr=127.0.0.1:{port}", *flags]
        gateway = self.enterContext(subprocess.Popen([*wrapper, KVD, *words], stderr=subprocess.PIPE))
        self.addCleanup(gateway.kill)
        self.assertIn(b"ready to proxy client requests", gateway.stderr.readline())
        for _ in range(100):
            watcher = self.enterContext(socket.create_connection(("127.0.0.1", port), 60, ("127.0.0.2", 0)))
            watcher.sendall(b"GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: h\r\n\r\n")
        for _ in range(10):
            other = self.enterContext(socket.create_connection(("127.0.0.1", port), 60, ("127.0.0.3", 0)))
            other.sendall(b"GET /version HTTP/1.1\r\nHost: h\r\n\r\n")
            self.assertIn(b" 200 ", other.recv(100))
        with contextlib.suppress(ConnectionError):
            self.assertEqual(watcher.recv(100), b"", "the crowd's last connection got a place")

    def test_an_address_may_be_spelled_in_several_ways(self):
        mapped = lambda url: url.replace("127.0.0.1", "[::ffff:127.0.0.1]")
        self.start(f"--data-dir={self.data}", f"--listen-client-urls={mapped(self.client)}", f"--advertise-client-urls={self.client}",
                   f"--listen-peer-urls={mapped(self.peer)}", f"--initial-advertise-peer-urls={self.peer}",
                   f"--initial-cluster=default={mapped(self.peer)}")

    def test_a_mapped_address_can_be_listened_on_with_tls(self):
        peer = self.peer.replace("http://127.0.0.1", "https://[::ffff:127.0.0.1]")
        self.start(f"--data-dir={self.data}", f"--listen-client-urls={self.client}", f"--listen-peer-urls={peer}", "--peer-auto-tls")

    def test_gateway_knows_itself_under_any_loopback_address(self):
        for listen in "127.0.1.1", "0.0.0.0", "[::ffff:127.0.1.1]":  # Debian gives the first to the host's name
            port = free_port()
            words = ["gateway", "start", f"--endpoints=127.0.1.1:{port}", f"--listen-addr={listen}:{port}"]
            with subprocess.Popen([KVD, *words], stderr=subprocess.PIPE, text=True) as gateway:
                try:
                    self.assertIn("ready to proxy client requests", gateway.stderr.readline())
                    with socket.create_connection(("127.0.1.1", port), timeout=60):
                        self.assertIn("this is the gateway itself", gateway.stderr.readline())
                finally:
                    gateway.kill()

    def test_environment_of_containers_and_of_Debian(self):
        logged = self.start(env={
            "ETCD_NAME": "from-environment", "ETCD_DATA_DIR": self.data, "ETCD_LISTEN_CLIENT_URLS": self.client,
            "ETCD_ADVERTISE_CLIENT_URLS": self.client, "ETCD_LISTEN_PEER_URLS": self.peer,
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": self.peer, "ETCD_INITIAL_CLUSTER": f"from-environment={self.peer}",
            "ETCD_INITIAL_CLUSTER_TOKEN": "", "ETCD_CERT_FILE": "", "ETCD_MAX_WALS": "5", "ETCD_LOGGER": "zap",
            "ETCD_LOG_OUTPUTS": "stderr", "ETCD_ENABLE_V2": "true"})
        self.assertRegex(logged.splitlines()[0], "starting kvd version=.* name=from-environment")
        self.assertIn("ETCD_MAX_WALS: --max-wals has no effect in kvd", logged)
        self.assertTrue(os.path.isdir(self.data))

    def test_file_with_all_that_samples_have(self):
        path = os.path.join(self.directory, "etcd.yml")
        wal = os.path.join(self.directory, "wal")
        with open(path, "w") as file:
            file.write(f"""
name: 'from-file'
data-dir: {self.data}
wal-dir: {wal}
snapshot-count: 10000
quota-backend-bytes: 0
listen-peer-urls: {self.peer}
listen-client-urls: {self.client}
max-snapshots: 5
cors:
initial-advertise-peer-urls: {self.peer}
advertise-client-urls: {self.client}
discovery:
discovery-fallback: 'proxy'
initial-cluster:
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
enable-grpc-gateway: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  client-cert-auth: false
  allowed-cn:
peer-transport-security:
socket-options:
  reuse-address: true
discovery-config:
  token:
  client:
    dial-timeout: 2000000000
    secure:
      insecure-transport: true
grpc-keepalive-min-time: 5000000000
max-request-bytes: 104857600
max-concurrent-streams: 4294967295
compaction-batch-limit: 0
feature-gates: StopGRPCServiceOnDefrag=true
log-level: panic
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
""")
        self.start(f"--config-file={path}")
        self.assertTrue(os.path.exists(os.path.join(wal, "log", "kvd.lock")), "the log is in --wal-dir")

    def test_file_with_the_numbers_of_helm_and_a_merged_map(self):
        path = os.path.join(self.directory, "etcd.yml")
        with open(path, "w") as file:
            file.write(f"""
data-dir: /dev/null/replaced
<<: {{name: merged, data-dir: {self.data}, listen-peer-urls: {self.peer}}}
name: 1e3
listen-client-urls: {self.client}
quota-backend-bytes: 8.589934592e+09
max-request-bytes: 1_000_000
grpc-keepalive-min-time: 5e+09
""")
        self.assertIn("name=1e3", self.start(f"--config-file={path}"))
        self.assertTrue(os.path.isdir(self.data))
        with urllib.request.urlopen(self.client + "/metrics", timeout=60) as metrics:
            self.assertRegex(metrics.read(), rb"\netcd_server_quota_backend_bytes 8589934592\n")

    def test_repeated_flags_and_log_files(self):
        file = os.path.join(self.directory, "kvd.log")
        self.start("--name=first", "--name", "last", f"--data-dir={self.data}", f"--listen-client-urls={self.client}/",
                   f"--listen-peer-urls={self.peer}", "--log-outputs=" + file, "--enable-log-rotation", "--logger=zap",
                   "--log-rotation-config-json", '{"maxsize": 1, "maxbackups": 2}', "--initial-cluster-token=")
        self.assertEqual(self.logged(), "")
        with open(file) as log:
            self.assertIn("name=last", log.read())

    def test_unusual_values_that_start_etcd(self):
        logged = self.start(
            f"--data-dir={self.data}", f"--listen-client-urls={self.client}", f"--listen-peer-urls={self.peer}",
            "--auto-compaction-retention=0s", "--client-cert-auth", "--peer-client-cert-auth", "--cert-file", "/none",
            "--key-file=/none", "--cert-file=", "--key-file", "", "--log-level=WARNING", "--enable-log-rotation",
            '--log-rotation-config-json={"maxsize": 0}', "--auth-token-ttl=0", "--heartbeat-interval=5",
            "--cipher-suites=TLS_AES_128_GCM_SHA256", "--force-new-cluster")
        self.assertIn("--client-cert-auth does not protect this member", logged)
        self.assertIn("--force-new-cluster has no effect", logged)
        self.put_and_get(self.client)

    def test_a_running_etcd_is_an_error_that_allows_a_restart(self):
        etcd = Member("etcd", "m", self.data, self.log)
        etcd.flags = [f"--advertise-client-urls=http://127.0.0.1:{etcd.client}"]
        self.addCleanup(etcd.end)
        until(etcd.start().serves)
        beside = self.member("beside", f"--data-dir={self.data}")
        self.assertEqual(beside.process.wait(timeout=60), 1)
        self.assertIn("etcd is running", beside.log())

    def test_a_command_for_etcds_image_may_begin_with_the_program(self):
        self.start("/usr/local/bin/etcd", f"--data-dir={self.data}", f"--listen-client-urls={self.client}",
                   f"--listen-peer-urls={self.peer}")

    def test_proxies_in_units_of_type_notify(self):
        for proxy in "gateway", "grpc-proxy":
            path = os.path.join(self.directory, proxy)
            with self.subTest(proxy), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                manager.bind(path)
                manager.settimeout(60)
                process = subprocess.Popen(
                    [KVD, proxy, "start", f"--endpoints={self.client}", f"--listen-addr=127.0.0.1:{free_port()}"],
                    env={"NOTIFY_SOCKET": path, "WATCHDOG_USEC": "200000"}, stderr=subprocess.DEVNULL)
                self.addCleanup(process.wait)
                self.addCleanup(process.kill)
                self.assertEqual([manager.recv(100) for _ in range(3)], [b"READY=1", b"WATCHDOG=1", b"WATCHDOG=1"])
                process.terminate()
                while manager.recv(100) != b"STOPPING=1":
                    pass
                self.assertEqual(process.wait(timeout=60), 0)

    def test_unit_of_type_notify(self):
        path = os.path.join(self.directory, "notify")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(path)
            manager.settimeout(30)
            self.start(f"--data-dir={self.data}", f"--listen-client-urls={self.client}", f"--listen-peer-urls={self.peer}",
                       env={"NOTIFY_SOCKET": path, "WATCHDOG_USEC": "200000"})
            heard = []
            while heard.count(b"WATCHDOG=1") < 3 or b"READY=1" not in heard:
                heard.append(manager.recv(100))
            self.process.terminate()
            while heard[-1] != b"STOPPING=1":
                heard.append(manager.recv(100))
            self.assertEqual(self.process.wait(timeout=30), 0)


if __name__ == "__main__":
    unittest.main()
