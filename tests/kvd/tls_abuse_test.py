#!/usr/bin/env python3
"""Handshakes that once cost a member far more than their sender, and settings that let the wrong certificate in.

Usage: tls_abuse_test.py KVD KVCTL
"""
import collections
import contextlib
import glob
import http.client
import itertools
import os
import re
import resource
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

from hanging_mount import let_hang
from tls_case import PATIENCE_S, TlsCase, eventually, free_ports

ALERT, HANDSHAKE = 21, 22
X25519, FFDHE8192 = 29, 260


def sized(width, data):
    return len(data).to_bytes(width, "big") + data


def extension(number, data):
    return struct.pack(">H", number) + sized(2, data)


def message(kind, body):
    data = bytes([kind]) + sized(3, body)
    return b"".join(bytes([HANDSHAKE, 3, 3]) + sized(2, data[at:at + 16384]) for at in range(0, len(data), 16384))


def hello(suite, group, extensions):
    extensions += extension(10, sized(2, struct.pack(">H", group))) + extension(13, sized(2, b"\4\3"))
    return message(1, b"\3\3" + os.urandom(32) + b"\0" + sized(2, suite) + b"\1\0" + sized(2, extensions))


def hello_13(group, share, more=b""):
    shares = extension(51, sized(2, struct.pack(">H", group) + sized(2, share)))
    return hello(b"\x13\x01", group, extension(43, sized(1, b"\3\4")) + shares + more)


def der(tag, data=b""):
    return bytes([tag]) + (b"" if len(data) < 128 else b"\x81" if len(data) < 256 else b"\x82") + sized(1 + (len(data) > 255), data)


def flight(*certificates):
    """A hello of TLS 1.2, and the client's chain."""
    chain = sized(3, b"".join(sized(3, one) for one in certificates))
    return hello(b"\xc0\x2b", 23, extension(11, b"\1\0")) + message(11, chain)


def made_up_certificate(key, issuer=b"", extensions=b""):
    algorithm = der(48, der(6, bytes.fromhex("2a8648ce3d040302")))
    validity = der(48, der(23, b"200101000000Z") + der(23, b"400101000000Z"))
    signed = der(0xa0, der(2, b"\2")) + der(2, b"\1") + algorithm + der(48, issuer) + validity + der(48) + key
    return der(48, der(48, signed + der(0xa3, der(48, extensions))) + algorithm + der(3, b"\0"))


def long_name(attributes):
    return der(49, der(48, der(6, b"\x2a") + der(12)) * attributes)


def key_on_its_own_curve():
    """Square roots take long modulo this prime, and each compressed point needs one."""
    def integer(n):
        return der(2, n.to_bytes(n.bit_length() // 8 + 1, "big"))

    prime = next(p for p in (k << 652 | 1 for k in range(1, 512, 2)) if pow(3, p - 1, p) == 1)
    root = next(z for z in range(2, 99) if pow(z, prime >> 1, prime) == prime - 1)
    point = b"\2" + bytes((prime.bit_length() + 7) // 8)
    field = der(48, der(6, bytes.fromhex("2a8648ce3d0101")) + integer(prime))
    curve = integer(1) + field + der(48, der(4, b"\1") + der(4, (root * root).to_bytes(2, "big"))) + der(4, point) + integer(3)
    return der(48, der(48, der(6, bytes.fromhex("2a8648ce3d0201")) + der(48, curve)) + der(3, b"\0" + point))


def wait_until_closed(connection):
    with contextlib.suppress(ConnectionError):
        while connection.recv(65536):
            pass


class TlsAbuse(TlsCase):
    def both_ports(self, *flags):
        """A member whose client port and peer port ask for certificates of one CA."""
        peer, = free_ports(1)
        url = f"https://127.0.0.1:{peer}"
        client = self.serve("--client-cert-auth", *self.peer_flags(self.server), *flags, trusted_ca_file=self.ca.ca,
                            listen_peer_urls=url, initial_advertise_peer_urls=url)
        return client, peer

    def send(self, port, data):
        connection = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        self.addCleanup(connection.close)
        with contextlib.suppress(ConnectionError):
            connection.sendall(data)
        return connection

    def public_key(self):
        return subprocess.check_output(["openssl", "pkey", "-in", self.alice[1], "-pubout", "-outform", "DER"])

    def refuses_on_both_ports(self, data, reason):
        for count, port in enumerate(self.both_ports(), 1):
            self.send(port, data)
            self.assertTrue(eventually(lambda: self.said().count(reason) == count), self.said())

    def test_a_handshake_of_endless_empty_records_is_ended(self):
        early_data = extension(42, b"")
        self.refuses_on_both_ports(hello_13(X25519, os.urandom(32), early_data) + b"\x17\3\3\0\0" * 20000,
                                   "the handshake is too long")

    def test_a_refused_client_that_goes_on_sending_is_disconnected(self):
        connection = self.send(self.serve(), b"not TLS")
        with self.assertRaises(ConnectionError):
            for _ in range(128):
                connection.sendall(bytes(1 << 20))

    def test_a_connection_that_lingers_keeps_no_state_of_tls(self):
        port = self.serve()
        context = ssl.create_default_context(cafile=self.ca.ca)
        clients = []
        for _ in range(100):
            plain = socket.socket()
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
            plain.settimeout(PATIENCE_S)
            plain.connect(("127.0.0.1", port))
            clients.append(self.enterContext(context.wrap_socket(plain, server_hostname="127.0.0.1")))
            clients[-1].sendall(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")

        def takes_little():
            page = self.curl(f"https://127.0.0.1:{port}/metrics").stdout
            connections, held = (float(re.search(rf"\nkvd_client_{name} (.*)", page)[1]) for name in ("connections", "memory_bytes"))
            return connections > len(clients) and 0 < held < len(clients) * (8 << 10)

        self.assertTrue(eventually(takes_little))
        with clients[-1].makefile("rb") as answer:
            head, _, body = answer.read().partition(b"\r\n\r\n")
        self.assertIn(b"content-length: %d\r\n" % len(body), head.lower() + b"\r\n")

    def test_a_long_chain_is_refused_before_it_is_decoded(self):
        self.refuses_on_both_ports(flight(*[made_up_certificate(self.public_key())] * 120), "excessive message size")

    def test_so_is_one_of_many_certificates(self):
        self.refuses_on_both_ports(flight(*[made_up_certificate(self.public_key())] * 17), "too many parts")

    def test_so_is_one_of_many_attributes(self):
        self.refuses_on_both_ports(flight(made_up_certificate(self.public_key(), long_name(2000))), "too many parts")

    def test_also_if_their_list_claims_to_have_no_parts(self):
        self.refuses_on_both_ports(flight(made_up_certificate(self.public_key(), b"\x11" + long_name(2000)[1:])), "is malformed")

    def test_so_is_a_key_on_its_own_curve(self):
        def cpu_s():
            return sum(map(int, Path(f"/proc/{self.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

        ports, chain = self.both_ports(), flight(*[made_up_certificate(key_on_its_own_curve())] * 16)
        before = cpu_s()
        for port in ports:
            wait_until_closed(self.send(port, chain))
        self.assertLess(cpu_s() - before, 1)  # OpenSSL would take 9
        self.assertIn("on a named curve", self.said())

    def test_also_in_tls_13(self):
        self.ca.openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-pkeyopt", "ec_param_enc:explicit",
                        "-nodes", "-subj", "/CN=odd", "-keyout", "odd-key.pem", "-out", "odd.pem")
        chain = Path(self.ca.path("chain.pem"))
        chain.write_text(Path(self.alice[0]).read_text() + Path(self.ca.path("odd.pem")).read_text())
        url = f"https://127.0.0.1:{self.serve_known()}/version"
        self.assertNotEqual(self.curl(url, "--tlsv1.3", who=(str(chain), self.alice[1])).returncode, 0)
        self.assertTrue(eventually(lambda: "on a named curve" in self.said()), self.said())

    def test_the_extensions_of_a_made_up_certificate_are_not_interpreted(self):
        def peak_mib():
            return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[1]) >> 10

        # OpenSSL copies the long name of its issuer for each of these distribution points.
        points = der(48, der(6, b"\x55\x1d\x1f") + der(4, der(48, bytes.fromhex("3004a002a100") * 2000)))
        ports = self.both_ports()
        before = peak_mib()
        for port in ports:
            wait_until_closed(self.send(port, flight(made_up_certificate(self.public_key(), long_name(500), points))))
        self.assertIn("unable to get local issuer certificate", self.said())
        self.assertLess(peak_mib() - before, 50)  # OpenSSL would take 95 on each port

    def test_what_a_client_appends_to_its_chain_is_counted(self):
        def get(context, path):
            connection = http.client.HTTPSConnection("localhost", port, timeout=60, context=context)
            self.addCleanup(connection.close)
            connection.request("GET", path)
            return connection.getresponse().read().decode()

        def counted_and_taken():
            return (float(re.search(r"\nkvd_client_memory_bytes (\S+)", get(context, "/metrics"))[1]),
                    int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[1]) << 10)

        key = self.public_key()
        many_hosts = der(48, der(6, b"\x55\x1d\x11") + der(4, der(48, der(0x82) * 4000)))
        for junk in made_up_certificate(key, issuer=long_name(480)), made_up_certificate(key, extensions=many_hosts):
            port, chain = self.serve_known(), Path(self.ca.path("chain.pem"))
            chain.write_text(Path(self.alice[0]).read_text() + ssl.DER_cert_to_PEM_cert(junk))
            context = ssl.create_default_context(cafile=self.ca.ca)
            context.load_cert_chain(chain, self.alice[1])
            _, before = counted_and_taken()
            for _ in range(400):
                get(context, "/version")

            def is_counted():
                counted, taken = counted_and_taken()
                return taken - before < counted + (8 << 20)

            self.assertTrue(eventually(is_counted))
            self.doCleanups()

    def test_a_long_revocation_list_that_is_invalid_is_not_read_every_second(self):
        def bytes_read_once(condition):
            self.assertTrue(eventually(lambda: self.curl(f"https://localhost:{port}/version", who=self.alice) and condition()))
            return int(Path(f"/proc/{self.pid}/io").read_text().split()[1])

        crl, new = Path(self.directory, "crl.pem"), Path(self.directory, "new.pem")
        shutil.copy(self.ca.revoke(), crl)
        port = self.serve_known(client_crl_file=crl)
        size = new.write_text(crl.read_text() * (7_000_000 // crl.stat().st_size) + "-----BEGIN X509 CRL-----\n")
        new.rename(crl)
        before = bytes_read_once(lambda: "still using the old ones" in self.said())
        end = time.monotonic() + 3
        self.assertLess(bytes_read_once(lambda: time.monotonic() > end) - before, size)
        bob = self.ca.issue("bob", cn="bob", hosts=())
        os.rename(self.ca.revoke("bob"), crl)
        self.assertTrue(eventually(lambda: self.curl(f"https://localhost:{port}/version", who=bob).returncode != 0))

    def test_a_revocation_list_is_read_again_although_it_keeps_its_size_and_its_time(self):
        def write(source):
            crl.write_text(Path(source).read_text().ljust(10_000, "\n"))
            os.utime(crl, (1, 1))

        crl, carol = Path(self.directory, "crl.pem"), self.ca.issue("carol", cn="carol", hosts=())
        write(self.ca.revoke())
        url = f"https://localhost:{self.serve_known(client_crl_file=crl)}/version"
        self.assertEqual(self.curl(url, who=carol).returncode, 0)
        write(self.ca.revoke("carol"))
        self.assertTrue(eventually(lambda: self.curl(url, who=carol).returncode != 0))

    def test_a_folder_of_tls_files_that_hangs_stops_no_connection(self):
        (folder := Path(self.directory, "tls")).mkdir()
        crl, dave = shutil.copy(self.ca.revoke(), folder), self.ca.issue("dave", cn="dave", hosts=())
        url = f"https://localhost:{self.serve_known(client_crl_file=crl)}/version"
        mount_anew = let_hang(self, folder)
        self.assertTrue(eventually(lambda: self.curl(url, who=dave).check_returncode() or "slow to read, or hang" in self.said()))
        self.assertIn("etcdserver", self.curl(url, who=dave).stdout)
        mount_anew()
        os.rename(self.ca.revoke("dave"), crl)
        self.assertTrue(eventually(lambda: self.curl(url, who=dave).returncode != 0), "the look that still hangs is replaced")

    def test_a_chain_leads_through_cas_only(self):
        def issue(name, issuer, extension):
            Path(self.ca.path("ext")).write_text(extension + "\n")
            self.ca.openssl("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                            "-keyout", f"{name}-key.pem", "-out", "csr")
            self.ca.openssl("x509", "-req", "-in", "csr", "-CA", f"{issuer}.pem", "-CAkey", f"{issuer}-key.pem", "-set_serial", "1",
                            "-extfile", "ext", "-out", f"{name}.pem")

        def gets_in(port, *chain):
            file = Path(self.ca.path("chain.pem"))
            file.write_text("".join(Path(self.ca.path(f"{name}.pem")).read_text() for name in chain))
            who = str(file), self.ca.path(f"{chain[0]}-key.pem")
            return self.curl(f"https://127.0.0.1:{port}/version", who=who).returncode == 0

        for name, issuer, is_ca in ("upper", "ca", True), ("lower", "upper", True), ("user", "lower", False), ("forged", "user", False):
            issue(name, issuer, f"basicConstraints=CA:{str(is_ca).upper()}")
        port = self.serve("--client-cert-auth", trusted_ca_file=self.ca.ca)
        self.assertTrue(gets_in(port, "user", "lower", "upper"))
        self.assertTrue(gets_in(port, "user", "ca", "upper", "forged", "lower"))
        self.assertFalse(gets_in(port, "user", "lower"))
        self.assertFalse(gets_in(port, "forged", "user", "lower", "upper"))
        # Any certificate of the file is trusted, also one that is no root.
        for trusted in "lower", "user":
            self.assertTrue(gets_in(self.serve("--client-cert-auth", trusted_ca_file=self.ca.path(f"{trusted}.pem")), "user"))
        # But only basicConstraints lets it sign others.
        for extension in "keyUsage=digitalSignature,keyCertSign", "nsCertType=client,sslCA":
            issue("pinned", "ca", extension)
            issue("forged", "pinned", "basicConstraints=CA:FALSE")
            port = self.serve("--client-cert-auth", trusted_ca_file=self.ca.path("pinned.pem"))
            self.assertTrue(gets_in(port, "pinned"), extension)
            self.assertFalse(gets_in(port, "forged", "pinned"), extension)

    def test_key_exchanges_in_finite_fields_are_refused(self):
        # The system's settings may already leave them out.
        with mock.patch.dict(os.environ, OPENSSL_CONF=os.devnull):
            ports = self.both_ports()
        for port in ports:
            self.assertEqual(self.send(port, hello_13(X25519, os.urandom(32))).recv(1)[0], HANDSHAKE)
            self.assertEqual(self.send(port, hello_13(FFDHE8192, (4).to_bytes(1024, "big"))).recv(1)[0], ALERT)

    def test_a_hello_with_thousands_of_names_of_cas_is_refused(self):
        def names(count):
            return extension(47, sized(2, sized(2, b"\x30\0") * count))

        for port in self.both_ports():
            self.assertEqual(self.send(port, hello_13(X25519, os.urandom(32), names(10))).recv(1)[0], HANDSHAKE)
            self.assertEqual(self.send(port, hello_13(X25519, os.urandom(32), names(7000))).recv(1)[0], ALERT)

    def test_costly_handshakes_leave_most_of_the_peer_thread_to_the_members(self):
        _, peer = self.both_ports()

        def cpu_s():
            for path in glob.glob(f"/proc/{self.pid}/task/*/stat"):
                with contextlib.suppress(OSError), open(path) as file:
                    fields = file.read().split()
                    if fields[1] == "(kvd-peers)":
                        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

        chain = flight(*[made_up_certificate(self.public_key())] * 16)
        began, before = time.monotonic(), cpu_s()
        for connection in [self.send(peer, chain) for _ in range(60)]:
            wait_until_closed(connection)
        # The share is a quarter by construction, and load only lowers it. 0.03 s are for the rounding of ticks.
        self.assertLess(cpu_s() - before, 0.6 * (time.monotonic() - began) + 0.03)

    def test_replayed_hellos_are_answered_at_a_limited_rate(self):
        replayed = hello_13(X25519, os.urandom(32))
        for port, at_once, each_second in zip(self.both_ports("--io-threads=1"), (500, 100), (500, 200)):
            began = time.monotonic()
            for _ in range(0, at_once + 2 * each_second, 10):
                for connection in [self.send(port, replayed) for _ in range(10)]:
                    with connection:
                        self.assertEqual(connection.recv(1)[0], HANDSHAKE)
            self.assertGreater(time.monotonic() - began, 1.9)  # load only makes it longer

    def flood(self, port, sources, silent=()):
        """Sends costly handshakes until the test ends. Returns a function that waits until each source has come again."""
        chain = flight(*[made_up_certificate(self.public_key())] * 16)
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        ended, rounds = threading.Event(), threading.Semaphore(0)

        def run():
            with contextlib.ExitStack() as stack:
                kept = collections.deque()
                stack.callback(lambda: [connection.close() for connection in kept])
                for source in itertools.takewhile(lambda _: not ended.wait(0.001), itertools.cycle(sources)):
                    with contextlib.suppress(OSError):
                        kept.append(socket.create_connection(("127.0.0.1", port), 5, (source, 0)))
                        kept[-1].sendall(b"" if source in silent else chain)
                    if len(kept) > 2048:
                        kept.popleft().close()
                    if source == sources[-1]:
                        rounds.release()

        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(ended.set)
        return rounds.acquire

    def gets_in_from(self, source, port):
        context = ssl.create_default_context(cafile=self.ca.ca)
        context.load_cert_chain(*self.alice)
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 60, (source, 0)) as connection:
            with context.wrap_socket(connection, server_hostname="localhost") as secure:
                secure.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
                return b" 200 " in secure.recv(100)
        return False

    def test_new_clients_and_known_hosts_pass_a_flood_from_many_networks(self):
        port = self.serve("--client-cert-auth", trusted_ca_file=self.ca.ca)
        known = "127.1.7.2"  # in a network of the flood
        self.assertTrue(self.gets_in_from(known, port))
        next_round = self.flood(port, [f"127.{1 + n // 256}.{n % 256}.1" for n in range(1024)])
        for _ in range(3):
            next_round()
        # A loaded machine may lose a few. Without the preference nearly all are lost.
        self.assertGreaterEqual(sum(self.gets_in_from(known, port) for _ in range(6)), 5)
        self.assertGreaterEqual(sum(self.gets_in_from(f"127.9.{n}.1", port) for n in range(6)), 5)

    def test_priority_clients_pass_a_flood_that_never_repeats_a_network(self):
        port = self.serve("--client-cert-auth", "--priority-clients=127.250.0.0/24", trusted_ca_file=self.ca.ca)
        self.flood(port, [f"127.{1 + n // 256}.{n % 256}.1" for n in range(60_000)])
        self.assertTrue(eventually(lambda: "too many connections are waiting" in self.said()))
        for host in range(1, 11):
            self.assertTrue(self.gets_in_from(f"127.250.0.{host}", port))

    def joins_in_a_flood_from_its_network(self, silent_hosts):
        self.alice = self.server  # the peer port answers only a member's certificate
        _, port = self.both_ports()
        crowd = [f"127.1.7.{n}" for n in range(1, 201)]
        next_round = self.flood(port, crowd, silent=crowd[:silent_hosts])
        for _ in range(10):
            next_round()
        self.assertGreaterEqual(sum(self.gets_in_from(f"127.1.7.{n}", port) for n in range(201, 207)), 5)

    def test_a_new_member_passes_a_flood_from_its_own_network(self):
        self.joins_in_a_flood_from_its_network(silent_hosts=0)

    def test_also_if_many_of_the_flood_send_nothing(self):
        self.joins_in_a_flood_from_its_network(silent_hosts=100)

    def passes_a_flood_that_never_repeats_a_network(self, host, peer_port):
        self.alice = self.server
        self.flood(peer_port, [f"127.{1 + n // 256}.{n % 256}.1" for n in range(60_000)])
        self.assertTrue(eventually(lambda: "too many connections are waiting" in self.said()))
        self.assertGreaterEqual(sum(self.gets_in_from(host, peer_port) for _ in range(6)), 5)

    def test_the_host_of_an_added_member_passes_a_flood_that_never_repeats_a_network(self):
        client, port = self.both_ports()
        added = self.curl(f"https://127.0.0.1:{client}/v3/cluster/member/add", "-d",
                          '{"peerURLs": ["https://127.249.0.1:1", "https://127.250.0.1:1"], "isLearner": true}', who=self.alice)
        self.assertIn("127.250.0.1", added.stdout)
        self.passes_a_flood_that_never_repeats_a_network("127.250.0.1", port)

    def test_so_does_after_a_restart_the_host_that_a_peer_connected_from(self):
        # Connections to 127.250.0.x come from 127.0.0.1.
        ports = free_ports(2)
        urls = [f"https://127.250.0.{i + 1}:{port}" for i, port in enumerate(ports)]
        certificate = self.ca.issue("behind-nat", hosts=("localhost", "127.0.0.1", "127.250.0.1", "127.250.0.2"))

        def start(i):
            self.serve(*self.peer_flags(certificate), wait=False, name=f"m{i}", initial_cluster=f"m0={urls[0]},m1={urls[1]}",
                       listen_peer_urls=f"https://0.0.0.0:{ports[i]}", initial_advertise_peer_urls=urls[i],
                       data_dir=f"{self.directory}/m{i}")
            return self.pid

        pids = start(0), start(1)
        self.assertTrue(eventually(Path(self.directory, "m0/log/PEER_HOSTS").exists), self.said())
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        start(0)
        self.assertTrue(eventually(lambda: self.gets_in_from("127.0.0.1", ports[0])), self.said())
        self.passes_a_flood_that_never_repeats_a_network("127.0.0.1", ports[0])

    def test_a_ca_that_clients_and_peers_share_is_warned_of(self):
        self.both_ports()
        self.assertIn("clients and peers share a CA", self.said())
        self.both_ports("--peer-cert-allowed-hostname=localhost")
        self.assertNotIn("share a CA", self.said())
        self.serve("--client-cert-auth", *self.peer_flags(self.server), trusted_ca_file=self.other.ca)
        self.assertNotIn("share a CA", self.said())

    def test_a_key_with_a_wrong_bit_does_not_replace_the_good_one(self):
        own = self.ca.issue("bit")
        port = self.start(cert_file=own[0], key_file=own[1])
        key = bytearray(subprocess.check_output(["openssl", "ec", "-in", own[1], "-outform", "DER"], stderr=subprocess.DEVNULL))
        key[20] ^= 1  # in the private number
        Path(own[1] + ".new").write_text(ssl.DER_cert_to_PEM_cert(bytes(key)).replace("CERTIFICATE", "EC PRIVATE KEY"))
        os.rename(own[1] + ".new", own[1])

        def is_refused():
            self.assertEqual(self.curl(f"https://127.0.0.1:{port}/version").returncode, 0)
            return "is damaged" in self.said()

        self.assertTrue(eventually(is_refused), self.said())

    def test_a_wrong_key_does_not_hold_back_a_revocation(self):
        own, victim = self.ca.issue("own"), self.ca.issue("victim", cn="victim", hosts=())
        port = self.start("--client-cert-auth", cert_file=own[0], key_file=own[1], trusted_ca_file=self.ca.ca,
                          client_crl_file=self.ca.revoke())

        def gets_in(who):
            return self.curl(f"https://127.0.0.1:{port}/version", who=who).returncode == 0

        self.assertTrue(eventually(lambda: gets_in(victim)))
        shutil.copy(self.alice[1], own[1])
        self.ca.revoke("victim")
        self.assertTrue(eventually(lambda: not gets_in(victim) and "certificate revoked" in self.said()), self.said())
        self.assertTrue(eventually(lambda: gets_in(self.alice)))


if __name__ == "__main__":
    unittest.main()
