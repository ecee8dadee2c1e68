#!/usr/bin/python3
"""The documented calls of python3-etcd3, Debian's Python client for etcd, against one member.

usage: etcd3_test.py SERVER [unittest's arguments]
    SERVER is etcd, or kvd, which is expected not to know the calls in NOT_YET.

Left out: `filters` of watches, which this version of the package can't send (it assigns to a repeated field), and
TLS. Watch callbacks run on one thread of the package.
"""
import io
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

try:
    import etcd3
    import etcd3.events
    import grpc
except ImportError as missing:
    print(f"SKIPPED: {missing} (Debian's package python3-etcd3)")
    sys.exit(77)

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "harness"))
from ports import take_port  # noqa: E402

# Calls that kvd does not serve yet, by the test that makes them.
NOT_YET = {
}

SERVER = None
SECONDS = 15  # for expected events


class Member:
    """A server with its own data, on ports that no other test uses."""

    def __init__(self, program):
        self.directory = tempfile.mkdtemp(prefix="kvd-python-")
        self.locks = []
        self.port, peer_port = self.take_port(), self.take_port()
        client, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{peer_port}"
        self.peer_url = peer
        flags = ["--name=m0", f"--data-dir={self.directory}/m0", f"--listen-client-urls={client}",
                 f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                 f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=m0={peer}"]
        # progress notifications every 300 ms, where that can be set
        help = subprocess.run([program, "--help"], capture_output=True, text=True)
        known = [flag for flag in ("--watch-progress-notify-interval", "--experimental-watch-progress-notify-interval")
                 if flag in help.stdout + help.stderr]
        self.tells_progress = bool(known)
        if known:
            flags.append(f"{known[0]}=300ms")
        self.log = open(f"{self.directory}/log", "wb")
        self.process = subprocess.Popen([program, *flags], stdout=self.log, stderr=self.log)

    def take_port(self):
        port, lock = take_port()
        self.locks.append(lock)
        return port

    def wait_ready(self):
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline and self.process.poll() is None:
            try:
                with etcd3.client(host="127.0.0.1", port=self.port, timeout=1) as client:
                    client.get("ready?")
                return
            except etcd3.exceptions.Etcd3Exception:
                time.sleep(0.05)
        raise AssertionError("the server does not serve:\n" + self.last_words())

    def last_words(self):
        with open(f"{self.directory}/log", errors="replace") as log:
            return log.read()[-3000:]

    def end(self):
        ended = self.process.poll()
        self.process.kill()
        self.process.wait()
        self.log.close()
        for lock in self.locks:
            lock.close()
        shutil.rmtree(self.directory)
        if ended is not None:
            raise AssertionError(f"the server has ended by itself: {ended}")


class ServerTest(unittest.TestCase):
    """One member for all tests; each uses only keys under its own name."""

    @classmethod
    def setUpClass(cls):
        cls.member = Member(SERVER)
        cls.addClassCleanup(cls.member.end)
        cls.member.wait_ready()

    def setUp(self):
        self.etcd = self.connect()
        self.prefix = f"/{self.id()}/"
        self.key = self.prefix + "key"

    def connect(self, **options):
        client = etcd3.client(host="127.0.0.1", port=self.member.port, timeout=SECONDS, **options)
        self.addCleanup(client.close)
        return client

    def values(self, found):
        return [(value.decode(), metadata.key.decode()[len(self.prefix):]) for value, metadata in found]

    def take(self, events, count):
        """The next events of an iterator; its watch is canceled when they don't arrive in time."""
        taken = []

        def read():
            for event in events:
                taken.append(event)
                if len(taken) == count:
                    return

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        reader.join(SECONDS)
        self.assertEqual(count, len(taken), "events within the time")
        return taken

    def described(self, events):
        kinds = {etcd3.events.PutEvent: "PUT", etcd3.events.DeleteEvent: "DELETE"}
        return [(kinds[type(e)], e.key.decode()[len(self.prefix):], e.value.decode()) for e in events]

    def next_revision(self):
        return self.etcd.get_response(self.key).header.revision + 1

    def eventually(self, holds, what):
        deadline = time.monotonic() + SECONDS
        while not holds():
            self.assertLess(time.monotonic(), deadline, f"not in time: {what}")
            time.sleep(0.02)


class Keys(ServerTest):
    def test_put_and_get(self):
        self.assertEqual((None, None), self.etcd.get(self.key))
        first = self.etcd.put(self.key, "one")
        second = self.etcd.put(self.key, b"two \x00\xff", prev_kv=True)
        self.assertEqual(b"one", second.prev_kv.value)
        self.assertEqual(first.header.revision + 1, second.header.revision)
        value, metadata = self.etcd.get(self.key)
        self.assertEqual(b"two \x00\xff", value)
        self.assertEqual(self.key.encode(), metadata.key)
        self.assertEqual(first.header.revision, metadata.create_revision)
        self.assertEqual(second.header.revision, metadata.mod_revision)
        self.assertEqual((2, 0), (metadata.version, metadata.lease_id))
        self.assertEqual(second.header.revision, metadata.response_header.revision)
        self.assertEqual(value, self.etcd.get(self.key, serializable=True)[0])
        self.assertEqual(1, self.etcd.get_response(self.key).count)

    def test_get_ranges(self):
        for key, value in [("c", "1"), ("a", "3"), ("b", "2")]:
            self.etcd.put(self.prefix + key, value)
        self.etcd.put(self.prefix + "a", "4")
        prefix = self.prefix
        self.assertEqual([("4", "a"), ("2", "b"), ("1", "c")], self.values(self.etcd.get_prefix(prefix)))
        self.assertEqual([("4", "a"), ("2", "b")], self.values(self.etcd.get_range(prefix, prefix + "c")))
        for order, target, keys in [("ascend", "key", "abc"), ("descend", "key", "cba"), ("ascend", "value", "cba"),
                                    ("descend", "version", "abc"), ("ascend", "create", "cab"), ("descend", "mod", "abc")]:
            with self.subTest(order=order, target=target):
                found = self.etcd.get_prefix(prefix, sort_order=order, sort_target=target)
                self.assertEqual(keys, "".join(key for _, key in self.values(found)))
        self.assertEqual([("", "a"), ("", "b"), ("", "c")], self.values(self.etcd.get_prefix(prefix, keys_only=True)))
        everything = {metadata.key for _, metadata in self.etcd.get_all()}
        self.assertLessEqual({(prefix + k).encode() for k in "abc"}, everything)
        self.assertEqual(len(everything), self.etcd.get_all_response(keys_only=True).count)

    def test_delete(self):
        self.assertFalse(self.etcd.delete(self.key))
        self.etcd.put(self.key, "value")
        response = self.etcd.delete(self.key, prev_kv=True, return_response=True)
        self.assertEqual((1, b"value"), (response.deleted, response.prev_kvs[0].value))
        for key in ("a", "b"):
            self.etcd.put(self.prefix + key, "")
        self.assertEqual(2, self.etcd.delete_prefix(self.prefix).deleted)
        self.assertEqual([], list(self.etcd.get_prefix(self.prefix)))

    def test_replace_and_put_if_not_exists(self):
        self.assertTrue(self.etcd.put_if_not_exists(self.key, "1"))
        self.assertFalse(self.etcd.put_if_not_exists(self.key, "2"))
        self.assertFalse(self.etcd.replace(self.key, "2", "3"))
        self.assertTrue(self.etcd.replace(self.key, "1", "3"))
        self.assertEqual(b"3", self.etcd.get(self.key)[0])

    def test_transaction(self):
        other, gone = self.prefix + "other", self.prefix + "gone"
        self.etcd.put(gone + "1", "")
        self.etcd.put(gone + "2", "old")
        put = self.etcd.put(self.key, "doot")
        t = self.etcd.transactions
        succeeded, responses = self.etcd.transaction(
            compare=[t.value(self.key) == "doot", t.version(self.key) > 0, t.create(self.key) < put.header.revision + 1,
                     t.mod(self.key) == put.header.revision, t.version(other) == 0, t.value(self.key) != "other"],
            success=[t.put(self.key, "success", prev_kv=True), t.get(self.key), t.put(other, "x"),
                     t.delete(gone, etcd3.utils.increment_last_byte(gone.encode()), prev_kv=True),
                     t.txn([t.value(self.key) == "doot"], [t.get(other)], [t.put(self.prefix + "never", "")])],
            failure=[t.put(self.key, "failure")])
        self.assertTrue(succeeded)
        self.assertEqual(b"doot", responses[0].response_put.prev_kv.value)
        self.assertEqual([("success", "key")], self.values(responses[1]))
        self.assertEqual([b"", b"old"], [kv.value for kv in responses[3].response_delete_range.prev_kvs])
        self.assertTrue(responses[4].response_txn.succeeded)
        succeeded, responses = self.etcd.transaction(
            compare=[t.version(gone + "1") > 0], success=[], failure=[t.get(gone + "1")])
        self.assertFalse(succeeded)
        self.assertEqual([[]], responses)

    def test_compact(self):
        first = self.etcd.put(self.key, "1").header.revision
        second = self.etcd.put(self.key, "2").header.revision
        self.etcd.compact(first)
        self.etcd.compact(second, physical=True)
        # The package passes on errors that it has no name for.
        with self.assertRaises(grpc.RpcError) as caught:
            self.etcd.compact(first)
        self.assertEqual(grpc.StatusCode.OUT_OF_RANGE, caught.exception.code())
        self.assertEqual("etcdserver: mvcc: required revision has been compacted", caught.exception.details())


class Watches(ServerTest):
    def test_watch(self):
        events, cancel = self.etcd.watch(self.key)
        self.etcd.put(self.key, "1")
        self.etcd.put(self.key + "elsewhere", "2")
        self.etcd.delete(self.key)
        taken = self.take(events, 2)
        self.assertEqual([("PUT", "key", "1"), ("DELETE", "key", "")], self.described(taken))
        self.assertEqual((1, taken[0].mod_revision), (taken[0].version, taken[0].create_revision))
        cancel()
        self.assertEqual([], list(events))

    def test_watch_prefix(self):
        events, cancel = self.etcd.watch_prefix(self.prefix)
        self.addCleanup(cancel)
        for key in "ba":
            self.etcd.put(self.prefix + key, "1")
        self.etcd.delete_prefix(self.prefix)
        self.assertEqual([("PUT", "b", "1"), ("PUT", "a", "1"), ("DELETE", "a", ""), ("DELETE", "b", "")],
                         self.described(self.take(events, 4)))

    def test_watch_of_the_past(self):
        revision = self.etcd.put(self.key, "1").header.revision
        self.etcd.put(self.key, "2")
        events, cancel = self.etcd.watch(self.key, start_revision=revision)
        self.addCleanup(cancel)
        self.assertEqual([("PUT", "key", "1"), ("PUT", "key", "2")], self.described(self.take(events, 2)))

    def test_watch_previous_values(self):
        events, cancel = self.etcd.watch(self.key, prev_kv=True)
        self.addCleanup(cancel)
        self.etcd.put(self.key, "1")
        self.etcd.put(self.key, "2")
        self.etcd.delete(self.key)
        taken = self.take(events, 3)
        self.assertEqual([b"", b"1", b"2"], [event.prev_value for event in taken])

    def test_watch_responses(self):
        responses, cancel = self.etcd.watch_prefix_response(self.prefix)
        self.addCleanup(cancel)
        t = self.etcd.transactions
        self.etcd.transaction([], [t.put(self.prefix + "a", "1"), t.put(self.prefix + "b", "2")], [])
        response = self.take(responses, 1)[0]
        self.assertEqual([("PUT", "a", "1"), ("PUT", "b", "2")], self.described(response.events))
        self.assertEqual(response.events[0].mod_revision, response.header.revision)

    def test_watch_once(self):
        def later(key):
            """Returns the options of a watch that sees the write, even if it begins after it."""
            options = {"timeout": SECONDS, "start_revision": self.next_revision()}
            writer = threading.Timer(0.2, lambda: self.etcd.put(key, "late"))
            writer.start()
            self.addCleanup(writer.join)
            return options

        self.assertEqual([("PUT", "key", "late")], self.described([self.etcd.watch_once(self.key, **later(self.key))]))
        self.assertEqual([("PUT", "a", "late")],
                         self.described([self.etcd.watch_prefix_once(self.prefix + "a", **later(self.prefix + "a"))]))
        self.assertEqual(1, len(self.etcd.watch_once_response(self.key, **later(self.key)).events))
        self.assertEqual(1, len(self.etcd.watch_prefix_once_response(self.prefix, **later(self.key)).events))
        with self.assertRaises(etcd3.exceptions.WatchTimedOut):
            self.etcd.watch_once(self.prefix + "quiet", timeout=0.3)

    def test_watch_callbacks(self):
        seen = []

        def callback(answer):  # called with the error when the client is closed
            if not isinstance(answer, Exception):
                seen.extend(answer.events)

        one = self.etcd.add_watch_callback(self.key, callback)
        many = [self.etcd.add_watch_prefix_callback(f"{self.prefix}{i:03}", callback) for i in range(100)]
        self.assertEqual(101, len({one, *many}), "ids differ")
        self.etcd.put(self.key, "1")
        for i in range(100):
            self.etcd.put(f"{self.prefix}{i:03}", "2")
        self.eventually(lambda: len(seen) == 101, "every callback is called")
        self.etcd.cancel_watch(one)
        self.etcd.put(self.key, "3")
        self.etcd.put(self.prefix + "000", "4")
        self.eventually(lambda: len(seen) == 102, "the others are called")
        self.assertEqual([("PUT", "000", "4")], self.described(seen[101:]))

    def test_watch_of_compacted_history(self):
        first = self.etcd.put(self.key, "1").header.revision
        second = self.etcd.put(self.key, "2").header.revision
        self.etcd.compact(second)
        events, _ = self.etcd.watch(self.key, start_revision=first)
        with self.assertRaises(etcd3.exceptions.RevisionCompactedError) as caught:
            next(events)
        self.assertEqual(second, caught.exception.compacted_revision)

    def test_watch_progress(self):
        if not self.member.tells_progress:
            self.skipTest("the interval of progress notifications can't be set here, and is 10 minutes")
        responses, cancel = self.etcd.watch_response(self.key, progress_notify=True)
        self.addCleanup(cancel)
        last = self.etcd.put(self.prefix + "elsewhere", "").header.revision
        # If the put is slow, notifications from before it come first.
        response = self.take((one for one in responses if one.events or one.header.revision >= last), 1)[0]
        self.assertEqual(([], last), (response.events, response.header.revision))


class Leases(ServerTest):
    def test_lease(self):
        lease = self.etcd.lease(300)
        self.assertEqual(300, lease.ttl)
        self.etcd.put(self.key, "value", lease=lease)
        self.etcd.put(self.prefix + "by id", "value", lease=lease.id)
        self.assertTrue(self.etcd.put_if_not_exists(self.prefix + "in a transaction", "value", lease=lease))
        self.assertEqual(lease.id, self.etcd.get(self.key)[1].lease_id)
        self.assertEqual(300, lease.granted_ttl)
        self.assertLessEqual(lease.remaining_ttl, 300)
        self.assertGreater(lease.remaining_ttl, 250)
        self.assertEqual([self.prefix + k for k in ("by id", "in a transaction", "key")],
                         sorted(key.decode() for key in lease.keys))
        self.assertEqual([300], [answer.TTL for answer in lease.refresh()])
        self.assertEqual([lease.id], [answer.ID for answer in self.etcd.refresh_lease(lease.id)])
        lease.revoke()
        self.assertEqual([], list(self.etcd.get_prefix(self.prefix)))
        self.assertEqual(-1, self.etcd.get_lease_info(lease.id).TTL)
        self.assertEqual([0], [answer.TTL for answer in lease.refresh()])
        with self.assertRaises(grpc.RpcError) as caught:
            self.etcd.revoke_lease(lease.id)
        self.assertEqual((grpc.StatusCode.NOT_FOUND, "etcdserver: requested lease not found"),
                         (caught.exception.code(), caught.exception.details()))

    def test_lease_with_an_id(self):
        lease = self.etcd.lease(300, lease_id=4711)
        self.addCleanup(lease.revoke)
        self.assertEqual(4711, lease.id)
        with self.assertRaises(etcd3.exceptions.PreconditionFailedError):
            self.etcd.lease(300, lease_id=4711)

    def test_lease_expires(self):
        began = time.monotonic()
        lease = self.etcd.lease(4)
        self.etcd.put(self.key, "value", lease=lease)
        self.eventually(lambda: self.etcd.get(self.key)[0] is None, "the key goes with its lease")
        self.assertGreater(time.monotonic() - began, 4)

    def test_lock(self):
        name = self.id()
        with self.etcd.lock(name, ttl=20) as lock:
            self.assertTrue(lock.is_acquired())
            self.assertEqual([20], [answer.TTL for answer in lock.refresh()])
            self.assertEqual([("/locks/" + name).encode()], list(lock.lease.keys))
            self.assertFalse(self.connect().lock(name, ttl=20).is_acquired())
        self.assertFalse(lock.is_acquired())
        self.assertTrue(lock.acquire(timeout=0))
        self.assertTrue(lock.release())
        self.assertFalse(lock.release())

    def test_lock_waits_for_its_turn(self):
        first, second = self.etcd.lock(self.id(), ttl=60), self.connect().lock(self.id(), ttl=60)
        self.assertTrue(first.acquire())
        release = threading.Timer(0.5, first.release)
        release.start()
        self.addCleanup(release.join)
        self.acquire_contended(second)
        self.assertTrue(second.is_acquired())

    def test_lock_of_a_dead_holder(self):
        first, second = self.etcd.lock(self.id(), ttl=2), self.connect().lock(self.id(), ttl=60)
        self.assertTrue(first.acquire())
        self.acquire_contended(second)
        self.assertFalse(first.is_acquired())
        self.assertFalse(first.release(), "who has lost a lock does not release it")

    def acquire_contended(self, lock):
        """Acquires a lock that another client holds. The package's own wait does not work with this Debian's tenacity
        (its wait() is called with one argument, and takes two), so the test waits with the same watch itself."""
        while True:
            revision = self.next_revision()  # the lock may be given back between the attempt and the watch
            if lock.acquire(timeout=0):
                return
            try:
                self.etcd.watch_once(lock.key, timeout=SECONDS, start_revision=revision)
            except etcd3.exceptions.WatchTimedOut:
                self.fail("the lock is not given back")


class Cluster(ServerTest):
    def test_status_and_members(self):
        members = list(self.etcd.members)
        self.assertEqual(1, len(members))
        self.assertEqual([self.member.peer_url], list(members[0].peer_urls))
        self.eventually(lambda: list(next(iter(self.etcd.members)).client_urls) ==
                        [f"http://127.0.0.1:{self.member.port}"], "the member tells its address")
        status = self.etcd.status()
        self.assertEqual((members[0].id, "m0"), (status.leader.id, status.leader.name))
        self.assertRegex(status.version, r"^3\.\d+\.\d+")
        self.assertGreater(status.db_size, 0)
        self.assertGreater(status.raft_index, 0)
        self.assertGreater(status.raft_term, 0)

    def test_hash(self):
        before = self.etcd.hash()
        self.assertEqual(before, self.etcd.hash())
        self.etcd.put(self.key, "value")
        self.assertNotEqual(before, self.etcd.hash())

    def test_defragment(self):
        self.etcd.put(self.key, "value")
        self.etcd.defragment()
        self.assertEqual(b"value", self.etcd.get(self.key)[0])

    def test_alarms(self):
        member = next(iter(self.etcd.members))
        self.assertEqual([], list(self.etcd.list_alarms()))
        self.assertEqual([member.id], [alarm.member_id for alarm in self.etcd.create_alarm(member_id=member.id)])
        self.assertEqual([member.id], [alarm.member_id for alarm in member.active_alarms])
        with self.assertRaises(grpc.RpcError) as caught:
            self.etcd.put(self.key, "value")
        self.assertEqual("etcdserver: mvcc: database space exceeded", caught.exception.details())
        self.etcd.disarm_alarm(member_id=member.id)
        self.assertEqual([], list(self.etcd.list_alarms()))
        self.etcd.put(self.key, "value")

    def test_snapshot(self):
        self.etcd.put(self.key, "value")
        file = io.BytesIO()
        self.etcd.snapshot(file)
        self.assertGreater(len(file.getvalue()), 1000)


class Change(ServerTest):
    """Uses its own member, because other tests can't use it afterwards."""

    def test_members_change(self):
        added = self.etcd.add_member(["http://127.0.0.1:1"])
        self.assertEqual(["http://127.0.0.1:1"], list(added.peer_urls))
        # With only one of two members up there is no quorum.


class Password(ServerTest):
    def test_password(self):
        subprocess.run(["etcdctl", f"--endpoints=127.0.0.1:{self.member.port}", "user", "add", "root:secret"], check=True,
                       env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True)
        subprocess.run(["etcdctl", f"--endpoints=127.0.0.1:{self.member.port}", "auth", "enable"], check=True,
                       env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True)
        with self.assertRaises(grpc.RpcError):
            self.etcd.get(self.key)
        root = self.connect(user="root", password="secret")
        # This gRPC sends credentials of a call over TLS only; the token is in the call's metadata as well.
        root.call_credentials = None
        root.put(self.key, "value")
        self.assertEqual(b"value", root.get(self.key)[0])
        with self.assertRaises(grpc.RpcError):
            self.connect(user="root", password="wrong")


def expect_unknown(name, what):
    """Wraps a test that is expected to fail because the server does not know a call."""
    def wrap(run):
        def test(self):
            try:
                run(self)
            except grpc.RpcError as error:
                if error.code() == grpc.StatusCode.UNIMPLEMENTED:
                    self.skipTest(f"NOT YET: kvd does not serve {what}: {error.details()}")
                raise
            except subprocess.CalledProcessError as error:
                if b"Unimplemented" in error.stderr:
                    self.skipTest(f"NOT YET: kvd does not serve {what}")
                raise
            self.fail(f"kvd serves {what} now: take {name} off NOT_YET")
        return test
    return wrap


def closed_under_watch(failure):
    """The package's watch thread does not know that its client was closed, and fails. That error is expected."""
    if "Channel closed" not in str(failure.exc_value):
        sys.__excepthook__(failure.exc_type, failure.exc_value, failure.exc_traceback)


def main():
    global SERVER
    SERVER = sys.argv.pop(1)
    threading.excepthook = closed_under_watch
    if os.path.basename(SERVER) == "kvd":
        for kind in (Keys, Watches, Leases, Cluster, Change, Password):
            for name, what in NOT_YET.items():
                if name in vars(kind):
                    setattr(kind, name, expect_unknown(name, what)(getattr(kind, name)))
    unittest.main(verbosity=2)


if __name__ == "__main__":
    main()
