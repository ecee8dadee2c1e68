#!/usr/bin/env python3
"""Three members that find each other through DNS (--discovery-srv), with a name server of their own. The test runs in its
own network and mount namespaces; exits with 77, "skipped", where these are not allowed.

usage: dns_discovery_test.py KVD KVCTL
"""
import collections
import os
import select
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

from kvd_process import Member, until

PORTS = (12380, 22380, 32380)
RECORDS = "_etcd-server-blue._tcp.cluster.test"
HOST = "member.cluster.test"
RANKED = {4001: 100, 4002: 5, 4003: 5}  # ports and their priorities
QUESTIONS = collections.Counter()


def name(text):
    return b"".join(bytes([len(label)]) + label.encode() for label in text.split(".")) + b"\0"


def serve_dns(server):
    """Answers questions for RECORDS with a member on each port, those for HOST with 127.0.0.1, and all others with "no such name"."""
    while True:
        question, client = server.recvfrom(512)
        asked = question[12:question.index(b"\0", 12) + 1]
        kind = question[12 + len(asked):16 + len(asked)]
        answers = [] if asked not in (name(RECORDS), name("_etcd-client._tcp.cluster.test"),
                                      name("_etcd-client-ssl._tcp.cluster.test")) else [
            b"\xc0\x0c" + struct.pack("!HHIHHHH", 33, 1, 60, 6 + len(name("localhost")), 0, 0, port) + name("localhost")
            for port in PORTS]
        if asked == name("_etcd-client._tcp.ranked.test"):
            answers = [b"\xc0\x0c" + struct.pack("!HHIHHHH", 33, 1, 60, 6 + len(name(HOST)), priority, 0, port) + name(HOST)
                       for port, priority in RANKED.items()]
        if asked == name(HOST) and kind[:2] == b"\0\1":
            QUESTIONS[HOST] += 1
            answers = [b"\xc0\x0c" + struct.pack("!HHIH4B", 1, 1, 60, 4, 127, 0, 0, 1)]
        head = question[:2] + struct.pack("!HHHHH", 0x8180 if answers else 0x8183, 1, len(answers), 0, 0)
        server.sendto(head + asked + kind + b"".join(answers), client)


def gateway_keeps_addresses_for_a_second(program, member):
    words = [program, "gateway", "start", f"--endpoints={HOST}:{member.client}", "--listen-addr=127.0.0.1:23790"]
    with subprocess.Popen(words, stderr=subprocess.PIPE) as gateway:
        try:
            assert b"ready to proxy" in gateway.stderr.readline()
            began = time.monotonic()
            for _ in range(200):
                with socket.create_connection(("127.0.0.1", 23790), 60) as client:
                    client.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                    assert b" 200 " in client.recv(100)
            assert 0 < QUESTIONS[HOST] < 10 + time.monotonic() - began, QUESTIONS
        finally:
            gateway.kill()


def gateway_follows_priorities(program):
    listeners = [socket.create_server(("127.0.0.1", port)) for port in RANKED]

    def next_port():
        with socket.create_connection(("127.0.0.1", 23791), 60):
            with select.select(listeners, [], [], 60)[0][0].accept()[0] as passed:
                return passed.getsockname()[1]

    words = [program, "gateway", "start", "--discovery-srv=ranked.test", "--listen-addr=127.0.0.1:23791"]
    for command in "gateway", "grpc-proxy":  # the records are plain
        refused = subprocess.run([program, command, *words[2:]], capture_output=True, text=True, timeout=60)
        assert "see --insecure-discovery" in refused.stderr, refused.stderr
        with subprocess.Popen([program, command, *words[2:], "--endpoints=127.0.0.1:1"], stderr=subprocess.PIPE) as other:
            is_ready = any(b"ready to proxy" in line for line in other.stderr)
            other.kill()
        assert is_ready, command
    with subprocess.Popen([*words, "--insecure-discovery"], stderr=subprocess.PIPE) as gateway:
        try:
            assert b"ready to proxy" in gateway.stderr.readline()
            ports = collections.Counter(next_port() for _ in range(12))
            assert ports == {4002: 6, 4003: 6}, ports
            while len(listeners) > 1:
                listeners.pop().close()
            assert next_port() == 4001
        finally:
            gateway.kill()


def main():
    if "KVD_IN_NAMESPACE" not in os.environ:
        inside = ["unshare", "--map-root-user", "--net", "--mount"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            print("SKIPPED: namespaces are not allowed here")
            return 77
        return subprocess.run([*inside, sys.executable, "-B", *sys.argv],
                              env={**os.environ, "KVD_IN_NAMESPACE": "1"}).returncode
    program = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory(prefix="kvd-dns-") as directory:
        resolver = os.path.join(directory, "resolv.conf")
        with open(resolver, "w") as file:
            file.write("nameserver 127.0.0.1\n")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind(("127.0.0.1", 53))
        threading.Thread(target=serve_dns, args=(server,), daemon=True).start()

        flags = ["--discovery-srv=cluster.test", "--discovery-srv-name=blue"]
        members = [Member(program, f"m{i}", os.path.join(directory, f"m{i}"), os.path.join(directory, f"m{i}.log"), flags,
                          peer=port) for i, port in enumerate(PORTS)]
        stranger = Member(program, "stranger", os.path.join(directory, "s"), os.path.join(directory, "s.log"), flags)
        try:
            for member in members:
                member.start()
            until(lambda: all(member.serves() for member in members), what="three members that serve")
            members[0].put("a", "b")
            assert members[2].get("a") == "b"
            listed = members[1].call("/v3/cluster/member/list", {})["members"]
            assert sorted(m["peerURLs"][0] for m in listed) == [f"http://localhost:{port}" for port in PORTS], listed
            assert stranger.start().process.wait(timeout=30) == 1
            assert "no record is for this member" in stranger.log(), stranger.log()
            # DNS can't take TLS away from a proxy.
            proxy = subprocess.run([program, "grpc-proxy", "start", "--discovery-srv=cluster.test", "--cacert=ca.pem"],
                                   capture_output=True, text=True, timeout=30)
            assert "no SRV records for clients there that use TLS" in proxy.stderr, proxy.stderr
            words = ["--discovery-srv=cluster.test", "--insecure-discovery=false", "get", "a"]
            kvctl = subprocess.run([sys.argv[2], *words], capture_output=True, text=True, timeout=60)
            assert "that name a host in that domain" in kvctl.stderr, kvctl.stderr
            gateway_keeps_addresses_for_a_second(program, members[0])
            gateway_follows_priorities(program)
            # Later starts need no name server.
            server.close()
            members[0].end()
            until(members[0].start().serves, what="a member that has started before")
        except BaseException:
            for member in members:
                print(member.log())
            raise
        finally:
            for member in members:
                member.end()
    print("1 passed, 0 failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
