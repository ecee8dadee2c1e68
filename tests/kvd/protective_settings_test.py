#!/usr/bin/env python3
"""A mistake in a protective setting must not let in a caller that etcd would keep out.

    protective_settings_test.py KVD ETCD_DIRECTORY [--record]

Each case begins with a member that is locked down, and gets one setting wrong: in a flag, a variable or a file. Then a
list of intruders tries the member. kvd may refuse to start. But if the mistake lets an intruder in, it must do so at etcd too.

protective_settings.txt has the results of etcd 3.7.1, and --record writes it. The long form compares it with a real
etcd again. The short form tries each mistake in one of the three places, and the long form in all.
"""
import base64
import concurrent.futures
import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile
import unittest
import zlib

from certificates import Authority, run
from kvd_process import until
from ports import take_port

KVD, ETCD = os.path.abspath(sys.argv.pop(1)), os.path.join(os.path.abspath(sys.argv.pop(1)), "etcd")
RECORD = pathlib.Path(__file__).with_name("protective_settings.txt")
IS_LONG = bool(os.environ.get("KVD_TEST_LONG"))
READ = "/v3/kv/range", {"key": "YQ=="}
PLACES = ("flag", "variable", "file")

# The values that a setting is given, in order, instead of the right one. An empty one comes from an unset variable.
MISTAKES = {
    "left out": lambda right: [],
    "empty": lambda right: [""],
    "a blank": lambda right: [" "],
    "a comma": lambda right: [","],
    "nonsense": lambda right: ["nonsense"],
    "a comma after it": lambda right: [f"{right},"],
    "a second value after a comma": lambda right: [f"{right},other"],
    "then empty": lambda right: [right, ""],
    "after empty": lambda right: ["", right],
    "then nonsense": lambda right: [right, "nonsense"],
}


class Files:
    """The certificates of the member and of the intruders, and the key of its tokens."""

    def __init__(self, directory):
        own, foreign = Authority(directory, "own"), Authority(directory, "foreign")
        hosts = ("member", "127.0.0.1")
        self.ca = own.ca
        self.member = own.issue("member", "member", hosts)
        self.intruders = {"no certificate": None,
                          "foreign CA": foreign.issue("member", "member", hosts),
                          "other name": own.issue("other", "other", ("other", "127.0.0.1")),
                          "revoked": own.issue("revoked", "member", hosts)}
        # etcd reads only DER, and only version 2. A reason makes it that.
        self.crl = own.path("crl.der")
        own.openssl("ca", "-config", "openssl.cnf", "-revoke", "revoked.pem", "-crl_reason", "keyCompromise")
        own.openssl("crl", "-in", own.revoke(), "-outform", "DER", "-out", self.crl)
        self.token_key = own.path("token.pem")
        run("openssl", "ec", "-in", self.member[1], "-pubout", "-out", self.token_key)


def locked_down(files):
    """The right settings of two members, since some exclude each other. The second tries only what it adds."""
    tls = {"cert-file": files.member[0], "key-file": files.member[1], "trusted-ca-file": files.ca, "client-cert-auth": "true"}
    tls |= {f"peer-{name}": value for name, value in tls.items()}
    tls |= {"client-crl-file": files.crl, "peer-crl-file": files.crl, "client-cert-allowed-hostname": "member"}
    first = {"peer-cert-allowed-cn": "member", "tls-min-version": "TLS1.3", "cors": "https://good.example:443",
             "host-whitelist": "127.0.0.1", "auth-token": f"jwt,pub-key={files.token_key},sign-method=ES256"}
    second = {"peer-cert-allowed-hostname": "member", "cipher-suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
              "enable-grpc-gateway": "false"}
    return [(tls | first, tls | first), (tls | second, second)]


@dataclasses.dataclass
class Case:
    mistake: str  # its name, without the place
    place: str
    settings: list  # of (name, value); a name may be repeated
    base: "Case" = None  # the case without the mistake

    @property
    def name(self):
        return f"{self.mistake}, in a {self.place}"

    def is_in_short_form(self):
        places = PLACES if len(self.settings) <= len(dict(self.settings)) else ("flag", "file")
        return self.base is None or self.place == places[zlib.crc32(self.mistake.encode()) % len(places)]


def all_cases(files):
    for number, (right, tried) in enumerate(locked_down(files)):
        for place in PLACES:
            yield (base := Case(f"member {number + 1}: no mistake", place, list(right.items())))
            for name in tried:
                others = [item for item in right.items() if item[0] != name]
                for mistake, values in MISTAKES.items():
                    wrong = [(name, value) for value in values(right[name])]
                    if place != "variable" or len(wrong) < 2:
                        yield Case(f"{name}: {mistake}", place, others + wrong, base)


def as_yaml(settings):
    """etcd's file has the settings of TLS in two maps, and some values as lists. It has no revocation lists."""
    top, maps = [], {"client": [], "peer": []}
    for name, value in settings:
        side = "peer" if name.startswith("peer-") else "client"
        key = name.removeprefix("peer-").replace("client-cert-allowed", "allowed").replace("cert-allowed", "allowed")
        is_plain = value in ("true", "false") or value.isdigit()
        text = value if is_plain else json.dumps([value] if "allowed" in name or name == "cipher-suites" else value)
        if key in ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "allowed-cn", "allowed-hostname"):
            maps[side].append(f"  {key}: {text}")
        else:
            top.append(f"{name}: {text}")
    return "\n".join(top + [line for side, lines in maps.items() for line in (f"{side}-transport-security:", *lines)])


class Server:
    """kvd or etcd with the settings of a case. It has a plain client port too, which only some intruders try."""

    def __init__(self, program, case, files, directory):
        self.files = files
        (self.client, self.plain, self.peer), self.locks = zip(*(take_port() for _ in range(3)))
        clients, peer = f"https://127.0.0.1:{self.client},http://127.0.0.1:{self.plain}", f"https://127.0.0.1:{self.peer}"
        settings = [("name", "m"), ("data-dir", f"{directory}/data"), ("listen-client-urls", clients),
                    ("advertise-client-urls", clients), ("listen-peer-urls", peer), ("initial-advertise-peer-urls", peer),
                    ("initial-cluster", f"m={peer}"), ("heartbeat-interval", "10"), ("election-timeout", "100"),
                    ("bcrypt-cost", "4"), ("unsafe-no-fsync", "true"), *case.settings]
        flags, variables = [], {}
        if case.place == "flag":
            flags = [f"--{name}={value}" for name, value in settings]
        elif case.place == "variable":
            variables = {"ETCD_" + name.upper().replace("-", "_"): value for name, value in settings}
        else:
            pathlib.Path(directory, "settings.yml").write_text(as_yaml(settings))
            flags = [f"--config-file={directory}/settings.yml"]
        self.process = subprocess.Popen([program, *flags], env=os.environ | variables, cwd=directory,
                                        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def close(self):
        self.process.kill()
        self.process.wait()
        for lock in self.locks:
            lock.close()

    def tls(self, certificate, cipher=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate:
            context.load_cert_chain(*certificate)
        if cipher:
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(cipher)
        return context

    def request(self, port, path, body=None, tls=None, **headers):
        """The answer, or None if the connection fails."""
        connection = (http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=tls) if tls else
                      http.client.HTTPConnection("127.0.0.1", port, timeout=60))
        with contextlib.closing(connection), contextlib.suppress(ConnectionError, ssl.SSLError, http.client.HTTPException):
            connection.request("GET" if body is None else "POST", path, body and json.dumps(body), headers)
            return connection.getresponse()

    def ask(self, port, path="/version", body=None, tls=None, **headers):
        """The headers of the answer if its status is 200, else None."""
        answer = self.request(port, path, body, tls, **headers)
        return answer.headers if answer and answer.status == 200 else None

    def is_available(self, *request):
        """Any other answer will do, since the request may be refused."""
        answer = self.request(self.plain, *request)
        return answer and answer.status != 503

    def starts(self):
        until(lambda: self.process.poll() is not None or self.is_available("/health"), what="a start or an exit")
        return self.process.poll() is None

    def logs_in(self):
        user = {"name": "root", "password": "secret"}
        calls = [("user/add", user), ("role/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}),
                 ("enable", {"none": 0})]
        if not all(self.ask(self.plain, f"/v3/auth/{path}", body) for path, body in calls):
            return False
        basic = "Basic " + base64.b64encode(b"root:secret").decode()
        return (self.ask(self.plain, "/v3/auth/authenticate", user) or
                self.ask(self.plain, *READ, Authorization=basic))

    def intruders(self):
        """Yields the name of each, and whether it got in."""
        for side, port in (("client", self.client), ("peer", self.peer)):
            yield f"{side} without TLS", self.ask(port)
            yield f"{side} with another suite", self.ask(port, tls=self.tls(self.files.member, "ECDHE-ECDSA-CHACHA20-POLY1305"))
            for name, certificate in self.files.intruders.items():
                yield f"{side} with {name}", self.ask(port, tls=self.tls(certificate))
        origin = "https://evil.example"
        yield "other origin", (self.ask(self.plain, Origin=origin) or {}).get("Access-Control-Allow-Origin") in ("*", origin)
        yield "other host", self.ask(self.plain, Host="evil.example")
        yield "JSON", self.ask(self.plain, *READ)
        yield "password", self.logs_in()

    def serves_member(self):
        return all(self.ask(port, tls=self.tls(self.files.member)) for port in (self.client, self.peer))


def try_case(program, case, files):
    """The intruders that get in."""
    for _ in range(10):
        with (tempfile.TemporaryDirectory(prefix="kvd-settings-") as directory,
              contextlib.closing(Server(program, case, files, directory)) as server):
            starts = server.starts()
            assert case.base or (starts and server.serves_member()), case.name
            if not starts:
                return set()
            # At some starts, etcd's gateway never reaches its own plain port. And it finds some mistakes only once it serves.
            found = {name for name, got_in in server.intruders() if got_in} if server.is_available(*READ) else None
            if server.process.poll() is not None:
                return set()
            if found is not None:
                return found
    raise AssertionError(f"{case.name}: the server does not serve")


def try_cases(program, cases, files):
    """By the name of a case: the intruders that get in by its mistake, or all for a case without one."""
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        found = dict(zip((case.name for case in cases), pool.map(lambda case: try_case(program, case, files), cases)))
    return {case.name: found[case.name] - (found[case.base.name] if case.base else set()) for case in cases}


def as_record(results):
    lines = [f"{name} = {', '.join(sorted(intruders))}" for name, intruders in sorted(results.items()) if intruders]
    return "\n".join(["# The intruders that a mistake lets into etcd 3.7.1. Made by protective_settings_test.py --record.", *lines, ""])


class ProtectiveSettings(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.files = Files(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="kvd-settings-")))
        cls.cases = list(all_cases(cls.files))

    def test_no_mistake_lets_in_more_than_at_etcd(self):
        recorded = dict(line.split(" = ") for line in RECORD.read_text().splitlines()[1:])
        at_etcd = lambda case: set(recorded.get(case.name, "").split(", ")) | (at_etcd(case.base) if case.base else set())
        cases = [case for case in self.cases if IS_LONG or case.is_in_short_form()]
        found = try_cases(KVD, cases, self.files)
        more = {case.name: found[case.name] - at_etcd(case) for case in cases}
        self.assertEqual({name: intruders for name, intruders in more.items() if intruders}, {})
        self.assertTrue(any(intruders for name, intruders in found.items() if ": left out" in name), "no intruder ever gets in")

    @unittest.skipUnless(IS_LONG and os.path.exists(ETCD), "needs the long form, and today's etcd")
    def test_the_record_is_true(self):
        self.assertEqual(as_record(try_cases(ETCD, self.cases, self.files)), RECORD.read_text())


if __name__ == "__main__":
    if sys.argv[1:] == ["--record"]:
        with tempfile.TemporaryDirectory(prefix="kvd-settings-") as own_directory:
            own_files = Files(own_directory)
            RECORD.write_text(as_record(try_cases(ETCD, list(all_cases(own_files)), own_files)))
    else:
        unittest.main()
