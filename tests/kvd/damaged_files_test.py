#!/usr/bin/env python3
"""Files that are damaged, or that somebody has prepared, are refused in words. None passes for sound, and none does harm.

usage: damaged_files_test.py KVD KVCTL
"""
import base64
import ctypes
import itertools
import mmap
import os
import re
import shutil
import signal
import struct
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

from kvd_process import Member, Refused, b64, cluster, succeeds, until
from with_member import KVD, KVCTL, WithMember, kvctl


def flip(path, at, bits):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ bits]))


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

    def test_a_backup_needs_no_hard_links_and_never_has_an_empty_table(self):
        def save(*injected):
            return subprocess.run(["strace", "-o", trace, *injected, KVCTL, "snapshot", "save", f"--data-dir={self.data}", self.backup],
                                  capture_output=True, timeout=120).returncode == 0

        self.start()
        self.member.put("k", "v")
        self.member.end(signal.SIGTERM)
        trace = self.directory / "trace"
        (self.data / "state/@eaDir").mkdir()  # as on a NAS
        self.assertTrue(save("-e", "inject=link,linkat:error=EPERM"))
        kvctl("snapshot", "status", self.backup).check_returncode()
        self.assertTrue(save("-e", "newfstatat"))
        looks = [number for number, call in enumerate(trace.read_text().splitlines(), 1) if re.search(r"checkpoint/\d+\.sst", call)]
        for number in looks[-4:]:
            if save("-e", f"inject=newfstatat:error=EIO:when={number}"):
                kvctl("snapshot", "status", self.backup).check_returncode()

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

    def zero_last_sector(self):
        size = self.path().stat().st_size
        os.truncate(self.path(), (size - 1) // 512 * 512)
        os.truncate(self.path(), size)

    def test_a_torn_last_record_loses_nothing(self):
        self.start()
        for number in itertools.count():  # until a flush's records end well within a further sector
            before = self.path().stat().st_size
            self.member.put("k", str(number))
            self.save()
            if before + 20 < (size := self.path().stat().st_size) // 512 * 512 < size - 20:
                break
        self.member.end()
        self.zero_last_sector()
        kvctl("snapshot", "save", f"--data-dir={self.data}", self.directory / "cold.db").check_returncode()
        for _ in range(2):
            self.assertTrue(self.start(), self.member.log())
            self.assertEqual(self.member.get("k"), str(number))
            self.member.end()
        self.assertIn("ignoring the torn last record", self.member.log())

    def mount_an_image(self):
        """The data directory is on it from now on. Changes of that file reach the disk, but not the kernel's cache."""
        image, mount = self.directory / "image", self.directory / "mount"
        mount.mkdir()
        made = subprocess.run(["sh", "-c", 'mkfs.ext4 -q -b 4096 "$0" 200M && mount -o loop "$0" "$1"', image, mount], capture_output=True)
        if made.returncode != 0:
            self.skipTest("needs a loop device")
        self.addCleanup(subprocess.run, ["umount", "--lazy", mount], check=True)
        self.data = mount / "data"
        self.member.data_dir = str(self.data)
        return image

    def test_a_merge_that_only_the_cache_has_recorded_costs_no_table(self):
        image = self.mount_an_image()
        self.start()
        for value in "ab":
            self.member.put("k", value)
            self.save()
        inputs = {table: table.read_bytes() for table in self.data.glob("state/*.sst")}
        before_merge = self.path().stat().st_size
        self.member.call("/v3/maintenance/defragment", {}, timeout=60)
        self.member.end()
        self.member.flags.append("--min-free-bytes=1000000000")

        def keeps_the_inputs():
            for table, content in inputs.items():
                table.write_bytes(content)
            waits = self.member.log().count("waiting for free space")
            self.member.start()
            until(lambda: self.member.log().count("waiting for free space") > waits, what="the member waits")
            self.member.end()
            return all(table.exists() for table in inputs)

        self.assertFalse(keeps_the_inputs())
        recorded = self.path().read_bytes()
        with open(image, "r+b") as file, mmap.mmap(file.fileno(), 0) as disk:  # as after a sync that has failed
            for at in range(before_merge // 4096 * 4096, len(recorded), 4096):
                self.assertGreater(block := disk.find(recorded[at:at + 4096].ljust(4096, b"\0")), 0)
                disk[block:block + 4096] = recorded[:before_merge][at:].ljust(4096, b"\0")
        self.assertEqual(self.path().read_bytes(), recorded)
        self.assertTrue(keeps_the_inputs())

    def test_zeros_over_what_only_the_state_has_are_damage(self):
        self.make_backup()
        self.restore()
        tables, size = sorted(self.data.glob("state/*.sst")), self.path().stat().st_size
        os.truncate(self.path(), 512)
        os.truncate(self.path(), size)
        self.expect_refusal("damaged")
        self.assertEqual(sorted(self.data.glob("state/*.sst")), tables)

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

    def test_nor_does_a_lost_end_while_the_log_is_not_mounted(self):
        self.start()
        self.member.put("old", "v")
        self.save()
        earlier = self.path().stat().st_size
        self.member.put("new", "v")
        self.member.end(signal.SIGTERM)
        shutil.rmtree(self.data / "log")
        sound = shutil.copytree(self.data, self.directory / "sound")
        kvctl("defrag", f"--data-dir={sound}").check_returncode()
        os.truncate(self.path(), earlier)
        tables = sorted(self.data.glob("state/*.sst"))
        for _ in range(2):
            self.assertIn("only the raft log can show", kvctl("defrag", f"--data-dir={self.data}").stderr)
            self.assertFalse(self.start())  # that leaves an empty log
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

    def test_a_member_does_not_serve_beside_a_restore_that_began_after_its_first_look(self):
        trace, program = self.directory / "trace", self.directory / "paused"
        trace.touch()
        program.write_text(f'#!/bin/sh\nexec strace -D -o {trace} -e mkdir -e inject=mkdir:signal=STOP:when=1 {KVD} "$@"\n')
        program.chmod(0o700)
        self.member = Member(program, "m", str(self.data), str(self.directory / "m.log")).start()
        self.addCleanup(self.member.end)
        until(lambda: "stopped by SIGSTOP" in trace.read_text())
        (self.data / "restoring").mkdir(parents=True)
        self.member.process.send_signal(signal.SIGCONT)
        until(lambda: not self.member.running() or self.member.serves())
        self.assertIn("was not finished", self.member.log())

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

    def test_input_that_can_not_be_read_is_an_error(self):
        self.start()
        for command, text in (["put", "k"], b"a part"), (["import", "-"], b'{"keys": ['), (["import", "-"], b"keys:\n"):
            ours, theirs = (self.enterContext(end) for end in socket.socketpair())
            ours.sendall(text)
            theirs.sendall(b"unread")  # so the close is a reset
            ours.close()
            done = subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{self.member.client}", *command], stdin=theirs,
                                  capture_output=True, text=True, timeout=60)
            self.assertGreater(done.returncode, 0, done.stderr)
            self.assertIn("can't be read", done.stderr)
        self.assertIsNone(self.member.get("k"))

    def test_an_export_with_large_neighbours_is_imported(self):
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
