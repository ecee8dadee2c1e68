#!/usr/bin/env python3
"""Files that are damaged, or that somebody has prepared, are refused in words. None passes for sound, and none does harm.

usage: damaged_files_test.py KVD KVCTL
"""
import base64
import contextlib
import ctypes
import os
import re
import shutil
import signal
import stat
import struct
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from kvd_process import Member, Refused, b64, cluster, succeeds, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))
NOBODY = 65534
HAS_LANDLOCK = ctypes.CDLL(None).syscall(444, None, 0, 1) >= 2  # landlock_create_ruleset(), asked for its version


def kvctl(*arguments, **settings):
    return subprocess.run([KVCTL, *arguments], capture_output=True, text=True, timeout=120, **settings)


def flip(path, at, bits):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ bits]))


class WithMember(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-damaged-")))
        self.data, self.backup = self.directory / "data", self.directory / "backup.db"
        self.member = Member(KVD, "m", str(self.data), str(self.directory / "m.log"))
        self.addCleanup(self.member.end)

    def start(self):
        self.member.end()
        self.member.start()
        until(lambda: not self.member.running() or self.member.serves(), what="the member serves or ends")
        return self.member.running()

    def expect_refusal(self, words):
        self.assertFalse(self.start())
        self.assertEqual(self.member.process.returncode, 1, self.member.log())
        self.assertIn(words, self.member.log())

    def save(self):
        return kvctl(f"--endpoints=127.0.0.1:{self.member.client}", "snapshot", "save", self.backup)

    def make_backup(self):
        self.start()
        self.member.put("k", "v")
        self.assertEqual(self.save().returncode, 0)
        self.member.end(signal.SIGTERM)
        shutil.rmtree(self.data)

    def restore(self, *flags):
        return kvctl("snapshot", "restore", self.backup, "--name=m", f"--data-dir={self.data}", *flags)


class RaftLog(WithMember):
    def test_values_that_look_like_frames_do_not_spoil_it(self):
        xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
        xxh3.restype, xxh3.argtypes = ctypes.c_uint64, [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64]

        def frame(wal):
            header, body = struct.pack("<4sIQQQ", b"kvFL", 8, wal, 7, 1), bytes(8)
            return header + struct.pack("<Q", xxh3(header, len(header), xxh3(body, len(body), 0))) + body

        def newest_is_reused_and_has_no_frame():
            newest = max(self.data.glob("log/*.log"))
            with open(newest, "rb") as file:
                start = file.read(1 << 20)
            return len(start) == 1 << 20 and frame(1) in start and (start[4:8] == bytes(4) or
                                                                    struct.unpack_from("<Q", start, 8)[0] != int(newest.stem))

        at_each_alignment = (b"".join(map(frame, range(1, 200))) + b".") * 8
        value = base64.b64encode(at_each_alignment * 13).decode()
        self.start()
        for _ in range(200):
            self.member.call("/v3/kv/put", {"key": b64("k"), "value": value}, timeout=60)
            self.member.get("other")
            if newest_is_reused_and_has_no_frame():
                break
        else:
            self.fail("the log never paused at the beginning of a reused file")
        self.member.end(signal.SIGKILL)
        self.assertTrue(self.start(), self.member.log())

    def test_its_loss_is_noticed_before_the_state_was_ever_flushed(self):
        self.start()
        self.member.put("k", "v")
        self.member.end(signal.SIGKILL)
        shutil.rmtree(self.data / "log")
        self.expect_refusal("has a state but no log")

    def test_the_state_of_another_cluster_does_not_continue_it(self):
        other = Member(KVD, "other", str(self.directory / "other"), str(self.directory / "other.log"),
                       ["--initial-cluster-token=other"]).start()
        self.addCleanup(other.end)
        until(other.serves)
        other.end(signal.SIGTERM)
        self.start()
        for number in range(20):
            self.member.put(f"k{number}", "v")
        self.member.end(signal.SIGTERM)
        shutil.rmtree(self.data / "state")
        shutil.move(self.directory / "other/state", self.data)
        self.expect_refusal("the state and the log are of different clusters")
        self.assertIn("different clusters", kvctl("snapshot", "save", f"--data-dir={self.data}", self.backup).stderr)

    def restore_the_moment_before_a_put(self):
        self.start()
        self.assertEqual(self.save().returncode, 0)
        self.member.put("mistake", "v")
        self.member.end(signal.SIGTERM)
        url, new = f"http://127.0.0.1:{self.member.peer}", self.directory / "new"
        kvctl("snapshot", "restore", self.backup, "--name=m", f"--data-dir={new}", f"--initial-cluster=m={url}",
              f"--initial-advertise-peer-urls={url}").check_returncode()
        return new

    def test_a_restored_state_does_not_continue_the_old_log(self):
        new = self.restore_the_moment_before_a_put()
        shutil.rmtree(self.data / "state")
        shutil.move(new / "state", self.data)
        self.expect_refusal("the state and the log are of different histories")
        self.assertIn("different histories", kvctl("snapshot", "save", f"--data-dir={self.data}", self.backup).stderr)

    def test_a_received_state_of_the_old_cluster_does_not_replace_a_restored_one(self):
        new = self.restore_the_moment_before_a_put()
        received = self.data / "state-0000000000000001"
        shutil.move(self.data / "state", received)
        shutil.rmtree(self.data / "log")
        shutil.copytree(new, self.data, dirs_exist_ok=True)
        self.expect_refusal("is from before the restore")
        shutil.rmtree(received)
        self.assertTrue(self.start())
        self.assertIsNone(self.member.get("mistake"))


class Crash(WithMember):
    def test_the_state_is_saved_without_a_lost_log(self):
        self.start()
        self.member.put("k", "v")
        self.member.end(signal.SIGTERM)
        shutil.rmtree(self.data / "log")
        self.expect_refusal("keep the directory")
        save = "snapshot", "save", f"--data-dir={self.data}", self.backup
        self.assertIn("--without-log", kvctl(*save).stderr)
        self.assertIn("ends at revision 2", kvctl(*save, "--without-log").stderr)
        shutil.rmtree(self.data)
        restored = kvctl("snapshot", "restore", self.backup, f"--data-dir={self.data}", "--name=m")
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.assertTrue(self.start())
        self.assertEqual(self.member.get("k"), "v")

    def test_a_state_that_was_put_aside_is_not_saved_with_the_log_of_its_successor(self):
        wal, aside = self.directory / "wal", self.directory / "aside"
        self.member.flags = [f"--wal-dir={wal}"]
        self.start()
        self.member.end(signal.SIGTERM)
        self.data.rename(aside)
        wal.rename(self.directory / "wal-aside")
        self.assertTrue(self.start())
        self.member.end(signal.SIGTERM)
        self.assertIn("have the same raft log", kvctl("snapshot", "save", f"--data-dir={aside}", self.backup).stderr)

    def test_no_read_sees_the_state_from_before_the_replay(self):
        self.start()
        for number in range(400):
            self.member.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"{number}/{i}")}} for i in range(128)]}, timeout=60)
        self.member.put("last", "v", timeout=60)
        self.member.end()
        self.member.start()
        answer = succeeds(lambda: self.member.call("/v3/kv/range", {"key": b64("last"), "serializable": True}))
        self.assertEqual(answer.get("count"), "1")


class Manifest(WithMember):
    """RocksDB takes a record that seems to pass the end of this file for a torn write."""

    def path(self):
        return self.data / "state" / (self.data / "state/CURRENT").read_text().strip()

    def records(self):
        content, at = self.path().read_bytes(), 0
        while at < len(content):
            yield at
            at += 7 + struct.unpack_from("<H", content, at + 4)[0]

    def lengthen(self, record):
        flip(self.path(), record + 5, 0x40)

    def test_damage_gives_no_backup_of_an_old_state(self):
        self.start()
        self.member.put("old", "v")
        self.save()
        later = self.path().stat().st_size
        self.member.put("new", "v")
        self.save()
        self.lengthen(later)
        self.assertIn("is damaged", self.save().stderr)

    def test_damage_costs_no_table(self):
        self.make_backup()
        for from_end in range(1, 5):  # the last records may name no table
            shutil.rmtree(self.data, ignore_errors=True)
            self.restore()
            self.lengthen(list(self.records())[-from_end])
            tables = sorted(self.data.glob("state/*.sst"))
            defragmented = kvctl("defrag", f"--data-dir={self.data}")
            if defragmented.returncode != 0:
                break
        self.assertIn("the state is damaged", defragmented.stderr)
        self.expect_refusal("the state is damaged")
        self.assertEqual(sorted(self.data.glob("state/*.sst")), tables)

    def test_nor_does_damage_in_any_record_of_a_first_manifest(self):
        self.member.flags += ["--snapshot-count=10", "--snapshot-catchup-entries=1"]
        sound = self.directory / "sound"
        for puts in 100, 1000, 10_000:  # until the log was cut, which takes a moment
            for directory in self.data, sound:
                shutil.rmtree(directory, ignore_errors=True)
            self.start()
            for number in range(puts):
                self.member.put(f"k{number}", "v")
            self.member.end(signal.SIGTERM)
            shutil.copytree(self.data, sound)
            shutil.rmtree(self.data / "state")
            if not self.start():
                break
            self.member.end()
        self.expect_refusal("the state is damaged")
        shutil.copytree(sound / "state", self.data / "state")
        for record in list(self.records())[:8]:
            shutil.rmtree(self.data)
            shutil.copytree(sound, self.data)
            tables = sorted(self.data.glob("state/*.sst"))
            self.lengthen(record)
            self.expect_refusal("damaged")
            self.assertEqual(sorted(self.data.glob("state/*.sst")), tables)


class Table(unittest.TestCase):
    def setUp(self):
        self.members = cluster(KVD, self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-damaged-")), 3, flags=["--log-cache-bytes=1MiB"])
        for member in self.members:
            self.addCleanup(member.start().end)
        until(lambda: all(member.serves() for member in self.members), what="the cluster serves")
        for number in range(40):
            self.members[0].put(f"k{number}", os.urandom(10_000).hex(), timeout=60)
        for member in self.members:
            member.get("k0")
            member.call("/v3/maintenance/defragment", {}, timeout=60)  # writes the tables

    def status(self, member):
        return member.call("/v3/maintenance/status", {})

    def leader(self):
        def find():
            return [one for one in self.members if (status := self.status(one)).get("leader") == status["header"]["member_id"]]
        until(find, what="a leader")
        return (find() or [self.leader()])[0]

    def damage(self, member):
        table = max(Path(member.data_dir).glob("state*/*.sst"), key=lambda path: path.stat().st_size)
        flip(table, table.stat().st_size // 2, 1)

    def expect_damage(self, member):
        until(lambda: member.health()["reason"] == "STATE DAMAGED", what="the member reports its damage")

    def save(self, member):
        with tempfile.TemporaryDirectory(prefix="kvd-damaged-") as directory:
            return kvctl(f"--endpoints=127.0.0.1:{member.client}", "snapshot", "save", f"{directory}/backup.db")

    def test_a_leader_that_meets_damage_says_so_and_hands_over(self):
        damaged = self.leader()
        self.damage(damaged)
        with self.assertRaisesRegex(Refused, "Corruption"):
            damaged.call("/v3/maintenance/hashkv", {}, timeout=60)
        self.expect_damage(damaged)
        self.assertEqual(damaged.health("?serializable=true")["health"], "true")
        doctor = kvctl("--endpoints=" + ",".join(f"127.0.0.1:{one.client}" for one in self.members), "doctor")
        self.assertIn(f"the files of {damaged.name} are damaged", doctor.stdout)
        until(lambda: self.leader() is not damaged, what="another member leads")

    def test_a_leader_that_meets_damage_in_its_log_ends_in_words(self):
        behind = self.members.pop()
        behind.end()
        for _ in range(50):
            succeeds(lambda: self.members[0].put("large", os.urandom(500_000).hex(), timeout=60))
        damaged = self.leader()
        [table] = until(lambda: sorted(Path(damaged.data_dir).glob("log/*.sst"))[:-1][:1], what="a finished table")
        flip(table, table.stat().st_size // 2, 1)
        behind.start()
        self.assertEqual(damaged.process.wait(timeout=120), 1)
        self.assertRegex(damaged.log().splitlines()[-1], "^kvd: stopped: the raft log in .* is damaged")
        until(behind.has_applied_all, seconds=120, what="the others go on")

    def test_damage_that_a_backup_meets_counts_and_no_damaged_member_is_chosen(self):
        first = self.leader()
        second, sound = (one for one in self.members if one is not first)
        for member in second, first:
            self.damage(member)
            self.assertNotEqual(self.save(member).returncode, 0)
            self.expect_damage(member)
        until(lambda: self.leader() is sound, what="the sound member leads")
        chosen = f'{int(self.status(second)["header"]["member_id"]):x}'
        self.assertEqual([line for line in first.log().splitlines() if "transferring" in line and chosen in line], [])


@unittest.skipUnless(os.geteuid() == 0, "needs root, to work for another user")
class LinksOfTheOwner(WithMember):
    def setUp(self):
        super().setUp()
        self.make_backup()
        self.elsewhere, self.wal = self.directory / "elsewhere", self.directory / "wal"
        (self.elsewhere / "log").mkdir(parents=True)
        (self.elsewhere / "log/secret").write_text("root's")
        for directory in self.data, self.wal:
            directory.mkdir()
            os.chown(directory, NOBODY, NOBODY)

    def expect_no_harm(self, done):
        self.assertEqual({str(p.relative_to(self.elsewhere)): p.stat().st_uid for p in self.elsewhere.rglob("*")},
                         {"log": 0, "log/secret": 0})
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertNotIn("/proc", done.stderr)

    def test_a_restore_follows_none(self):
        for link in self.data / "restoring", self.wal / "restoring", self.wal / "log":
            with self.subTest(link):
                link.symlink_to(self.elsewhere)
                self.expect_no_harm(self.restore(f"--wal-dir={self.wal}"))
                link.unlink()

    def test_a_restore_deletes_no_directory_of_root_that_the_user_has_renamed(self):
        for home in self.data, self.wal:
            moved = self.elsewhere.rename(home / "restoring")
            done = self.restore(f"--wal-dir={self.wal}")
            moved.rename(self.elsewhere)
            self.expect_no_harm(done)

    def test_the_owner_restores_into_no_directory_that_a_third_user_has_laid(self):
        self.data.chmod(0o777)
        laid = self.data / "restoring"
        laid.mkdir()
        laid.chmod(0o777)
        os.chown(laid, NOBODY - 1, NOBODY - 1)
        self.assertIn("another user can write in", self.restore().stderr)
        self.assertEqual(list(self.data.rglob("*")), [laid])

    def test_the_owner_makes_a_missing_wal_dir(self):
        done = self.restore(f"--wal-dir={self.elsewhere}/wal")
        self.expect_no_harm(done)
        self.assertIn("belongs to root", done.stderr)
        self.assertEqual(os.listdir(self.data), [])
        self.restore(f"--wal-dir={self.wal}/new/wal").check_returncode()
        self.assertEqual({path.stat().st_uid for path in self.wal.rglob("*")}, {NOBODY})

    @unittest.skipUnless(HAS_LANDLOCK, "needs Landlock")
    def test_the_restore_then_reaches_nothing_beside_it(self):
        self.directory.chmod(0o755)
        other = self.wal / "other/state"
        other.mkdir(parents=True)
        for directory in other, other.parent:
            os.chown(directory, NOBODY, NOBODY)
        trace = self.directory / "trace"
        trace.touch()
        with subprocess.Popen(["strace", "-Df", "-o", trace, "-e", "flock", "-e", "inject=flock:signal=STOP:when=1", KVCTL, "snapshot", "restore",
                               self.backup, f"--data-dir={self.data}", f"--wal-dir={self.wal}/new"], stderr=subprocess.DEVNULL) as restore:
            self.addCleanup(restore.kill)
            stopped = until(lambda: re.search(r"(\d+) +--- stopped by SIGSTOP", trace.read_text()))
            (self.data / "restoring").rename(self.data / ".aside")
            (self.data / "restoring").symlink_to("../wal/other")
            os.kill(int(stopped[1]), signal.SIGCONT)
        self.assertTrue(other.is_dir())

    def test_the_owner_restores_a_backup_in_etcds_format_that_only_root_may_read(self):
        self.member.data_dir = str(self.directory / "source")
        self.start()
        subprocess.run(["etcdctl", f"--endpoints=127.0.0.1:{self.member.client}", "snapshot", "save", self.backup],
                       check=True, capture_output=True, timeout=120)
        self.backup.chmod(0o600)
        self.assertIn("Restored revision 1", self.restore().stderr)

    def hanging_reader(self, *command, before=()):
        """kvctl, and the id of the process that has opened the log's CURRENT. That is a pipe, so it waits there."""
        def readers():
            for pid in process.pid, *map(int, Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()):
                with contextlib.suppress(OSError):
                    if any(fd.readlink() == pipe for fd in Path(f"/proc/{pid}/fd").iterdir()):
                        yield pid

        pipe = self.data / "log/CURRENT"
        pipe.unlink()
        os.mkfifo(pipe)
        os.chown(pipe, NOBODY, NOBODY)
        self.addCleanup(os.close, os.open(pipe, os.O_RDWR))
        process = self.enterContext(subprocess.Popen([*before, KVCTL, *command], env={**os.environ, "TMPDIR": str(self.directory)},
                                                     stderr=subprocess.PIPE, text=True))
        self.addCleanup(process.kill)
        return process, until(lambda: list(readers()), what="the log is opened")[0]

    def test_the_users_files_are_parsed_by_a_process_that_can_not_become_root(self):
        self.restore()
        for command in (("snapshot", "status", self.data), ("hashkv", self.data), ("defrag", f"--data-dir={self.data}"),
                        ("snapshot", "save", f"--data-dir={self.data}", self.directory / "cold.db")):
            with self.subTest(command):
                process, reader = self.hanging_reader(*command)
                self.assertIn("Uid:" + f"\t{NOBODY}" * 4, Path(f"/proc/{reader}/status").read_text())
                os.kill(reader, signal.SIGKILL)
                self.assertIn("has ended: Killed", process.communicate(timeout=120)[1])
                self.assertEqual([*self.directory.glob("kvd-*"), *self.directory.glob("cold.*")], [])

    def leaks_through(self, link, **settings):
        """Whether a defragmentation copies the file behind that link into the new tables, as RocksDB does with IDENTITY."""
        (self.data / "state/IDENTITY").unlink()
        (self.data / "state/IDENTITY").symlink_to(link)
        kvctl("defrag", f"--data-dir={self.data}", **settings)
        return any(b"root's" in table.read_bytes() for table in self.data.glob("state/*.sst"))

    def test_that_process_does_not_keep_roots_working_directory(self):
        self.restore()
        self.assertFalse(self.leaks_through("/proc/self/cwd/log/secret", cwd=self.elsewhere))

    @unittest.skipUnless(HAS_LANDLOCK, "needs Landlock")
    def test_nor_does_it_reach_the_volume_of_another_container_with_its_user_id(self):
        self.restore()
        self.directory.chmod(0o701)  # as Docker's directory of volumes
        volume = self.directory / "docker/volumes"
        volume.mkdir(parents=True)
        volume.parent.chmod(0o710)
        self.data, other = self.data.rename(volume / "own"), self.elsewhere.rename(volume / "other")
        for path in other, *other.rglob("*"):
            os.chown(path, NOBODY, NOBODY)
        self.assertFalse(self.leaks_through("../../other/log/secret"))
        shutil.rmtree(self.data / "log")
        (self.data / "log").symlink_to("../other/log")
        self.assertFalse(self.leaks_through("../log/secret"))
        for wide in "/", self.directory:  # the user may read all of the log
            os.chown(self.directory, NOBODY, NOBODY)
            (self.data / "log").unlink()
            (self.data / "log").symlink_to(wide)
            self.assertFalse(self.leaks_through("../../other/log/secret"))

    def test_root_follows_no_link_of_the_user_to_where_that_user_has_no_path(self):
        self.restore()
        member = Member(KVD, "m", str(self.directory / "running"), str(self.directory / "running.log"))
        self.addCleanup(member.end)
        until(member.start().serves)
        link, template = self.wal / "link", self.directory / "template"
        link.symlink_to(self.data)
        template.write_text("new")
        for mode, is_refused in (0o700, True), (0o755, False):
            self.directory.chmod(mode)
            for command in ("snapshot", "status", link), ("template", "--once", f"{template}:{link}/rendered"):
                done = kvctl(f"--endpoints=127.0.0.1:{member.client}", *command)
                self.assertEqual((done.returncode != 0, "another user's link" in done.stderr), (is_refused,) * 2, done.stderr)

    def test_root_follows_no_link_out_of_its_own_state(self):
        self.restore()
        for path in self.data.rglob("*"):  # as with fsGroup in Kubernetes
            os.chown(path, 0, NOBODY)
            path.chmod(0o770)
        for command in ("defrag", f"--data-dir={self.data}"), ("snapshot", "status", self.data):
            self.assertIn("others can write in", kvctl(*command).stderr)
        (self.data / "state").chmod(0o700)  # as after `cp -r`
        save = "snapshot", "save", f"--data-dir={self.data}", self.directory / "cold.db"
        self.assertIn(f"others can write in {self.data}/log", kvctl(*save).stderr)
        kvctl(*save, "--without-log").check_returncode()
        (self.data / "log").chmod(0o700)
        kvctl("defrag", f"--data-dir={self.data}").check_returncode()
        self.assertFalse(self.leaks_through(self.elsewhere / "log/secret"))

    def test_that_process_ends_with_kvctl(self):
        def has_ended():
            with contextlib.suppress(OSError):
                return "State:\tZ" in Path(f"/proc/{reader}/status").read_text()
            return True

        self.restore()
        process, reader = self.hanging_reader("defrag", f"--data-dir={self.data}", before=["setpriv", "--bounding-set=-kill"])
        process.kill()
        until(has_ended)

    def test_a_users_backup_is_read_as_that_user_who_need_not_be_able_to_open_it(self):
        os.chown(self.backup, NOBODY, NOBODY)
        self.backup.chmod(0)  # as on a FUSE mount that only root may use
        trace = self.directory / "trace"
        for command in ("snapshot", "status", self.backup), ("hashkv", self.backup):
            subprocess.run(["strace", "-ff", "-o", trace, "-e", "setresuid,pread64", KVCTL, *command],
                           check=True, capture_output=True, timeout=120)
            calls = {path: path.read_text() for path in self.directory.glob("trace.*")}
            self.assertTrue(any(f"setresuid({NOBODY}" in text and "pread64(" in text for text in calls.values()))
            for path in calls:
                path.unlink()
            subprocess.run(["setpriv", "--bounding-set=-setuid", KVCTL, *command], check=True, capture_output=True, timeout=120)

    def test_roots_own_link_is_followed_in_the_users_folder_if_it_leads_to_a_name_beside_it(self):
        self.backup.rename(self.wal / "17.db")
        (self.wal / "closed").mkdir(0o700)
        shutil.copy(self.wal / "17.db", self.wal / "closed")
        for name, target, code in (("latest.db", "17.db", 0), ("up.db", "../wal/17.db", 1), ("down.db", "closed/17.db", 1),
                                   ("users.db", "17.db", 1)):
            (self.wal / name).symlink_to(target)
            if name == "users.db":
                os.lchown(self.wal / name, NOBODY, NOBODY)
            self.assertEqual(kvctl("snapshot", "status", self.wal / name).returncode, code, name)

    def test_no_command_follows_the_users_link_to_a_file_or_a_folder_of_root(self):
        self.restore()
        member = Member(KVD, "m", str(self.directory / "running"), str(self.directory / "running.log"))
        self.addCleanup(member.end)
        until(member.start().serves)
        member.put("k", "v")
        (self.wal / "link").symlink_to(self.elsewhere / "log")
        secret, template = self.wal / "link/secret", self.directory / "template"
        template.write_text("new")
        for command in (("snapshot", "save", secret), ("snapshot", "save", f"--data-dir={self.data}", secret), ("export", "-o", secret),
                        ("import", secret), ("template", secret), ("template", "--dry-run", f"{template}:{secret}")):
            with self.subTest(command):
                done = kvctl(f"--endpoints=127.0.0.1:{member.client}", *command)
                self.assertIn("another user's link", done.stderr)
                self.assertEqual((done.stdout, secret.read_bytes()), ("", b"root's"))
            secret.write_text("root's")

    def test_root_takes_over_no_directory_that_the_user_has_filled(self):
        os.chown(self.data, 0, NOBODY)
        self.data.chmod(0o770)
        for home in self.data, self.wal:
            laid = home / "restoring"
            laid.mkdir()
            (laid / "link").symlink_to(self.elsewhere)
            os.chown(laid, NOBODY, NOBODY)
            done = self.restore(f"--wal-dir={self.wal}")
            self.expect_no_harm(done)
            self.assertIn("another user can write in", done.stderr)
            self.assertEqual((laid.stat().st_uid, os.listdir(laid)), (NOBODY, ["link"]))
            shutil.rmtree(laid)

    def test_root_gives_no_data_to_a_user_who_has_taken_the_name_in_a_public_directory(self):
        public = self.directory / "tmp"
        taken = public / "taken"
        (taken / "inner").mkdir(parents=True)
        public.chmod(0o1777)
        for directory in taken, taken / "inner":
            os.chown(directory, NOBODY, NOBODY)
        (public / "moved").symlink_to(self.data)  # root has once made that link in a folder of the user
        for data, wal in (taken, self.wal), (taken / "inner", self.wal), (self.data, taken), (public / "moved", self.wal):
            done = kvctl("snapshot", "restore", self.backup, f"--data-dir={data}", f"--wal-dir={wal}")
            self.assertIn("any user could have made", done.stderr)
            self.assertEqual([*taken.rglob("*"), *self.data.iterdir(), *self.wal.iterdir()], [taken / "inner"])
        for here, data in (taken, "inner"), (taken / "inner", "."):
            self.assertIn("any user could have made", kvctl("snapshot", "restore", self.backup, f"--data-dir={data}", cwd=here).stderr)
        for new in public / "new", taken / "new":  # these stay root's
            kvctl("snapshot", "restore", self.backup, f"--data-dir={new}").check_returncode()
            self.assertEqual((new / "state").stat().st_uid, 0)
        public.chmod(0o1755)  # now only root can make a name there
        kvctl("snapshot", "restore", self.backup, "--data-dir=inner", cwd=taken).check_returncode()

    def test_a_restore_follows_no_link_to_an_archived_log_that_the_user_does_not_own(self):
        place, data = self.directory / "backups", self.directory / "archiving"
        member = Member(KVD, "m", str(data), str(self.directory / "archiving.log"))
        self.addCleanup(member.end)
        member.flags = ["--backup-schedule=every 1h keep 2", f"--backup-to={place}", "--backup-log-interval=1s"]
        until(member.start().serves)
        until(lambda: list(place.glob("*.backup")), what="the first backup is made")
        member.put("secret", "v")

        def restore():
            shutil.rmtree(self.data, ignore_errors=True)
            return kvctl("snapshot", "restore", "--latest", place, f"--data-dir={self.data}")

        until(lambda: "Restored revision 2" in restore().stderr, what="the put is archived")
        member.end()
        own = self.wal / "data"
        own.mkdir()
        os.chown(own, NOBODY, NOBODY)  # who can't open the log
        self.assertIn("Restored revision 2", kvctl("snapshot", "restore", "--latest", place, f"--data-dir={own}").stderr)
        for log in list(place.glob("*.log")):
            log.symlink_to(log.rename(self.elsewhere / log.name))
        self.assertIn("Restored revision 2", restore().stderr)  # the links are root's own
        os.chown(place, NOBODY, NOBODY)
        self.assertIn("another user's link", restore().stderr)
        self.assertFalse(self.data.exists())
        self.assertIn("another user's link", kvctl("snapshot", "list", "--verify", place).stderr)

    def test_root_believes_no_owner_on_a_file_system_that_a_user_has_mounted(self):
        def restore(mounter, data):
            return subprocess.run(["unshare", "--mount", sys.executable, Path(__file__).with_name("lying_fuse.py"), str(mounter), self.wal,
                                   self.elsewhere, KVCTL, "snapshot", "restore", self.backup, f"--data-dir={data}"],
                                  capture_output=True, text=True, timeout=120)

        done = restore(NOBODY, self.wal)
        if done.returncode == 77 or done.stderr.startswith("unshare:"):
            self.skipTest("FUSE can't be mounted here")
        self.assertIn("another user can write in", done.stderr)
        done = restore(NOBODY, self.wal / "link/new")
        self.expect_no_harm(done)
        self.assertIn("another user's link", done.stderr)
        self.assertIn("Restored revision", restore(0, self.wal / "link/new").stderr)

    def test_a_plain_user_is_told_what_is_wrong(self):
        self.directory.chmod(0o755)
        self.backup.chmod(0o644)
        program = shutil.copy(KVCTL, self.directory)
        for backup, wal, words in ("", self.wal, "No such file"), (self.backup, self.directory / "new", "Permission denied"):
            done = subprocess.run([program, "snapshot", "restore", backup, f"--data-dir={self.data}", f"--wal-dir={wal}"],
                                  user=NOBODY, group=NOBODY, extra_groups=[], capture_output=True, text=True, timeout=60)
            self.assertIn(words, done.stderr)

    def test_nor_one_to_a_backup_that_the_user_does_not_own(self):
        self.directory.chmod(0o755)
        real, self.backup = self.backup, self.wal / "nightly.db"
        self.backup.symlink_to(real)
        self.assertIn("another user's link", self.restore().stderr)
        os.chown(real, NOBODY, NOBODY)
        self.assertEqual(self.restore().returncode, 0)

    def test_nor_in_a_directory_of_root_that_a_group_may_write(self):
        os.chown(self.data, 0, NOBODY)
        self.data.chmod(0o770)
        (self.data / "restoring").symlink_to(self.elsewhere)
        self.expect_no_harm(self.restore())

    def test_a_defragmentation_follows_none(self):
        self.restore()
        (self.data / "state/LOCK").unlink()
        (self.data / "state/LOCK").symlink_to(self.elsewhere / "made")
        self.expect_no_harm(kvctl("defrag", f"--data-dir={self.data}"))

    def test_a_backup_of_the_directory_takes_in_no_file_of_root(self):
        self.restore()
        secret, identity = self.directory / "secret", self.data / "state/IDENTITY"
        secret.write_text("of root")
        secret.chmod(0o644)
        for lay_link in identity.symlink_to, identity.hardlink_to:
            identity.unlink(missing_ok=True)
            lay_link(secret)
            done = kvctl("snapshot", "save", f"--data-dir={self.data}", "--without-log", self.directory / "cold.db")
            self.assertIn("IDENTITY is a link", done.stderr)

    def test_nor_the_data_of_another_member(self):
        self.restore()
        theirs, own, cold = self.elsewhere / "data", self.directory / "own", self.directory / "cold.db"
        shutil.copytree(self.data, theirs)
        self.data.rename(own)
        for pattern, owner in ("state", NOBODY), ("state/*.sst", NOBODY), ("state/*.sst", 0), ("log", NOBODY):
            with self.subTest(pattern, owner=owner):
                shutil.rmtree(self.data, ignore_errors=True)
                subprocess.run(["cp", "-a", own, self.data], check=True)
                os.chown(self.data, owner, owner)
                for path in list(self.data.glob(pattern)):
                    subprocess.run(["rm", "-r", path], check=True)
                    path.symlink_to(theirs / path.relative_to(self.data))
                for command in ("save", f"--data-dir={self.data}", cold), ("status", self.data), ("hashkv", self.data):
                    done = kvctl("snapshot", *command)
                    self.assertGreater(done.returncode, 0, done.stdout)
                    self.assertNotIn("/proc", done.stderr)
                self.assertFalse(cold.exists())

    def test_the_data_directory_may_be_a_link_only_to_one_of_that_user(self):
        self.directory.chmod(0o755)
        link = self.wal / "member"
        link.symlink_to("../data/")
        for owner, code in (NOBODY - 1, 1), (NOBODY, 0):
            os.chown(self.wal, owner, owner)
            for command in (("snapshot", "restore", self.backup, f"--data-dir={link}"), ("defrag", f"--data-dir={link}"),
                            ("snapshot", "status", link)):
                done = kvctl(*command)
                self.assertEqual((done.returncode, "another user's link" in done.stderr), (code, code == 1), done.stderr)
                if "restore" in command and code == 1:
                    self.restore()
            for part in "state", "log":
                shutil.rmtree(self.data / part)

    def test_turning_the_folder_of_a_backup_gets_the_owner_no_directory_of_root(self):
        def turn_during(save):
            while save.poll() is None:
                for made in public.glob("kvd-*"):
                    (trap / made.name).mkdir()
                    (trap / made.name / "work").symlink_to(self.elsewhere)
                    while save.poll() is None and not (made / "work").exists():
                        pass
                    (self.wal / "turned").symlink_to(trap)
                    return (self.wal / "turned").rename(self.wal / "30")
            return None

        self.restore()
        trap = self.wal / "trap"
        trap.mkdir()
        for number in range(30):  # long links make each lookup slow
            (self.wal / str(number)).symlink_to("trap/../" * 400 + str(number + 1))
        for attempt in range(15):
            public = self.directory / f"public{attempt}"
            public.mkdir(0o755)
            (self.wal / "30").unlink(missing_ok=True)
            (self.wal / "30").symlink_to(public)
            with subprocess.Popen([KVCTL, "snapshot", "save", f"--data-dir={self.data}", self.wal / "0/cold.db"],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as save:
                turn_during(save)
            self.assertEqual((self.elsewhere.stat().st_uid, os.listdir(self.elsewhere)), (0, ["log"]))

    def test_without_proc_root_works_only_in_its_own_directories(self):
        def without_proc(*arguments):
            return subprocess.run(["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "-", KVCTL, "snapshot", *arguments],
                                  capture_output=True, text=True, timeout=120)

        if not without_proc("--help").stdout:
            self.skipTest("kvctl can't be run without /proc here")
        self.assertIn("mount /proc", without_proc("restore", self.backup, f"--data-dir={self.data}").stderr)
        self.restore()
        self.assertIn("mount /proc", without_proc("status", self.data).stderr)
        own = self.directory / "own"
        for command in ("restore", self.backup, f"--data-dir={own}"), ("save", f"--data-dir={own}", self.directory / "cold.db"):
            done = without_proc(*command)
            self.assertEqual(done.returncode, 0, done.stderr)

    def test_root_saves_the_owners_data_where_the_owner_can_not_write(self):
        self.restore()
        cold = self.directory / "cold.db"
        os.chown(self.data, 0, NOBODY - 1)  # the member would pass it by a further group
        self.data.chmod(0o770)
        for done in kvctl("snapshot", "save", f"--data-dir={self.data}", cold, umask=0o277), kvctl("snapshot", "status", cold):
            self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual((cold.stat().st_uid, list(self.directory.glob("kvd-*"))), (0, []))

    def test_a_log_is_read_if_it_is_the_owners_and_never_skipped(self):
        self.restore(f"--wal-dir={self.wal}")
        self.assertIn("does not follow", kvctl("snapshot", "status", self.data).stderr)  # nor could the member reach it
        self.directory.chmod(0o755)
        self.assertEqual(kvctl("snapshot", "status", self.data).returncode, 0)
        os.chown(self.wal / "log", 0, 0)
        for command in ("snapshot", "status", self.data), ("defrag", f"--data-dir={self.data}"):
            self.assertIn("does not follow", kvctl(*command).stderr)

    def test_so_is_that_of_a_member_that_reaches_it_by_a_mount_of_its_own(self):
        self.restore(f"--wal-dir={self.wal}")
        self.member.flags, self.member.user = [f"--wal-dir={self.wal}"], NOBODY
        self.directory.chmod(0o755)
        self.assertTrue(self.start())
        self.member.end(signal.SIGTERM)
        self.directory.chmod(0o700)  # as /var/lib/private, for DynamicUser
        for command in ("snapshot", "status", self.data), ("defrag", f"--data-dir={self.data}"):
            kvctl(*command).check_returncode()

    def test_so_is_that_of_a_member_that_runs_as_root_in_the_users_folder(self):
        self.member.flags = [f"--wal-dir={self.directory}/roots-wal"]
        self.assertTrue(self.start())
        self.member.end(signal.SIGTERM)
        for command in ("snapshot", "status", self.data), ("defrag", f"--data-dir={self.data}"):
            kvctl(*command).check_returncode()

    def test_no_device_is_opened(self):
        self.restore()
        device = self.data / "state/000000.dbtmp"
        os.mknod(device, stat.S_IFCHR | 0o666, os.stat("/dev/null").st_rdev)
        self.assertIn(f"{device} is a device", kvctl("defrag", f"--data-dir={self.data}").stderr)

    def test_no_link_leads_root_to_the_mounts_of_a_process_or_out_of_tmp(self):
        shared = self.directory / "shared"
        shared.mkdir()
        shared.chmod(0o1777)
        for link, target in (self.wal / "link", f"/proc/{os.getpid()}/root{self.data}"), (shared / "link", self.data):
            link.symlink_to(target)
            os.lchown(link, NOBODY, NOBODY)
            self.assertIn("another user's link", kvctl("snapshot", "restore", self.backup, f"--data-dir={link}").stderr)

    def test_a_restore_makes_no_directory_behind_a_link_that_it_refuses(self):
        (self.wal / "link").symlink_to(self.elsewhere)
        self.expect_no_harm(self.restore(f"--wal-dir={self.wal}/link/new/wal"))

    def test_without_links_all_belongs_to_the_owner_who_need_not_reach_it(self):
        self.restore(f"--wal-dir={self.wal}").check_returncode()
        self.directory.chmod(0o755)
        kvctl("defrag", f"--data-dir={self.data}").check_returncode()
        self.assertEqual({p.stat().st_uid for top in (self.data, self.wal) for p in top.rglob("*")}, {NOBODY})
        self.member.user = NOBODY
        self.assertTrue(self.start(), self.member.log())
        self.assertEqual(self.member.get("k"), "v")


class OtherFiles(WithMember):
    def test_no_restore_goes_where_its_wal_dir_would_delete_it(self):
        self.make_backup()
        for name in "restoring", "log":
            done = kvctl("snapshot", "restore", self.backup, f"--data-dir={self.data}/{name}", f"--wal-dir={self.data}")
            self.assertIn("which a restore replaces", done.stderr)

    def test_a_restore_that_is_overtaken_leaves_the_finished_one_alone(self):
        self.make_backup()
        trace = self.directory / "trace"
        # The late one is stopped after it has found the directory empty: before it makes `restoring`, or takes the lock.
        for call, last_words in ("getdents64", "not empty"), ("flock", "another restore"):
            with self.subTest(call):
                shutil.rmtree(self.data, ignore_errors=True)
                self.data.mkdir()
                trace.write_text("")
                stop = "signal=STOP:when=2" if call == "getdents64" else "retval=0:signal=STOP"
                with subprocess.Popen(["strace", "-D", "-o", trace, "-e", call, "-e", f"inject={call}:{stop}", KVCTL, "snapshot", "restore",
                                       self.backup, f"--data-dir={self.data}"], stderr=subprocess.PIPE, text=True) as late:
                    try:
                        until(lambda: "stopped by SIGSTOP" in trace.read_text())
                        self.restore().check_returncode()
                    finally:
                        late.send_signal(signal.SIGCONT)
                    self.assertIn(last_words, late.communicate(timeout=120)[1])
                self.assertEqual(sorted(os.listdir(self.data)), ["log", "state"])

    def test_a_pipe_is_no_backup(self):
        os.mkfifo(self.backup)
        for done in self.restore(), kvctl("snapshot", "status", self.backup), kvctl("hashkv", self.backup):
            self.assertIn("is not a file", done.stderr)

    def test_the_status_of_a_backup_in_etcds_format_checks_its_sum(self):
        self.start()
        self.member.put("k", "a long value")
        subprocess.run(["etcdctl", f"--endpoints=127.0.0.1:{self.member.client}", "snapshot", "save", self.backup],
                       check=True, capture_output=True, timeout=120)
        self.assertEqual(kvctl("snapshot", "status", self.backup).returncode, 0)
        flip(self.backup, self.backup.read_bytes().index(b"a long value"), 2)
        for command in ["snapshot", "status"], ["hashkv"]:
            self.assertIn("SHA-256 does not match", kvctl(*command, self.backup).stderr)

    def test_an_export_that_is_cut_off_is_not_imported(self):
        self.start()
        self.member.put("k", "one\ntwo\n")
        export, at = self.directory / "keys.yaml", f"--endpoints=127.0.0.1:{self.member.client}"
        kvctl(at, "export", "-o", export)
        export.write_text(export.read_text().split("two")[0])
        self.assertIn("incomplete", kvctl(at, "import", "--overwrite", export).stderr)
        self.assertEqual(self.member.get("k"), "one\ntwo\n")

    def test_one_with_large_neighbours_is(self):
        self.start()
        for key, size in ("a", 400_000), ("b", 1_300_000):
            self.member.put(key, "x" * size, timeout=60)
        export, at = self.directory / "keys.json", f"--endpoints=127.0.0.1:{self.member.client}"
        kvctl(at, "export", "-o", export)
        kvctl(at, "del", "a", "c")
        self.assertEqual(kvctl(at, "import", export).returncode, 0)
        self.assertEqual(len(self.member.get("b")), 1_300_000)

    def test_no_part_of_a_configuration_is_dropped(self):
        file = self.directory / "kvd.yml"
        self.member.flags = [f"--config-file={file}"]
        for start, words in (("initial-cluster-token: 'open\n", "a quote is not closed"),
                             (",name: a\n", "line 1 does not fit"),
                             ("  name: a\n", "line 2 does not fit"),
                             ("%ame: a\n", "line 1 does not fit"),
                             ("name: a\n%YAML 1.2\n", "line 2 does not fit"),
                             ("peer-transport-security:\n !client-cert-auth: \n  key-file: a\n", "line 2 has ! or &"),
                             ("peer-transport-security:\n  &lient-cert-auth:\n", "line 2 has ! or &"),
                             *((f"# a comment{end}quota-backend-bytes: many\n", "quota-backend-bytes")
                               for end in "\r\x85\u2028\u2029"),
                             ("discovery-config: &a\n  config: *a\n  auth: *a\n" + "".join(f"  k{n}: 1\n" for n in range(5000)),
                              "too many settings"),
                             ("cors:\n- a: b\n", "cors must be a value or a list of values"),
                             ("# a lost sector" + "\0" * 512 + "\n", "line 1 has a control character"),
                             (f"name: &a {'x' * 100_000}\ncors: [{'*a,' * 100}]\n", "cors is too long")):
            with self.subTest(words):
                file.write_text(start + "client-cert-auth: false\n")
                self.expect_refusal(words)
        file.unlink()
        file.mkdir()
        self.expect_refusal("can't be read")


if __name__ == "__main__":
    unittest.main(verbosity=2)
