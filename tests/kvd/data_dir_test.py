#!/usr/bin/env python3
"""What kvd does with its data directory: it starts there, or says in one line why not and changes nothing."""
import glob
import hashlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.error
import urllib.request

from kvd_process import Member, free_port, until

KVD, KVCTL = (os.path.abspath(path) for path in sys.argv[1:3])
del sys.argv[1:3]
NOBODY = 65534


def tree(path):
    """Everything at and below `path`: name, inode number, owner, mode, size, times and content."""
    found = []
    for at, directories, files in os.walk(path):
        for name in [".", *directories, *files]:
            one = os.path.join(at, name)
            s = os.lstat(one)
            content = b""
            if os.path.isfile(one):
                with open(one, "rb") as file:
                    content = hashlib.sha256(file.read()).digest()
            found.append((one, s.st_ino, s.st_uid, s.st_gid, s.st_mode, s.st_size, s.st_mtime_ns, s.st_ctime_ns, content))
    return sorted(found)


def kvctl(*args, **more):
    return subprocess.run([KVCTL, *args], capture_output=True, text=True, timeout=120, **more)


class DataDirectory(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="kvd-data-dir-")
        self.addCleanup(shutil.rmtree, self.directory)

    def member(self, data_dir, *flags, **more):
        member = Member(KVD, "m", data_dir, os.path.join(self.directory, "m.log"), flags, **more)
        self.addCleanup(lambda: member.process and member.end())
        return member

    def refused(self, data_dir, *flags, **more):
        """Starts a member that must refuse to start; returns the one line that it prints."""
        before = tree(data_dir)
        member = self.member(data_dir, *flags, **more).start()
        self.assertEqual(1, member.process.wait(timeout=60), member.log())
        self.assertEqual(before, tree(data_dir), "a refused start changes nothing")
        lines = [line for line in member.log().splitlines() if line.startswith("kvd: ")]
        self.assertEqual(1, len(lines), member.log())
        return lines[0]

    def test_files_of_others_are_named(self):
        data_dir = os.path.join(self.directory, "data")
        os.mkdir(data_dir)
        with open(os.path.join(data_dir, "notes.txt"), "w") as file:
            file.write("of somebody else\n")
        self.assertIn("no data of kvd: notes.txt", self.refused(data_dir))

    def test_a_directory_that_others_may_write_is_warned_of(self):
        data_dir = os.path.join(self.directory, "data")
        os.mkdir(data_dir)
        for mode, warns in (0o755, False), (0o777, True):
            os.chmod(data_dir, mode)
            member = self.member(data_dir).start()
            until(member.serves)
            member.end()
            self.assertEqual("other users can delete this member's data" in member.log(), warns)

    def test_a_fifo_in_place_of_a_file_is_named(self):
        data_dir = os.path.join(self.directory, "data")
        member = self.member(data_dir).start()
        until(member.serves)
        member.end()
        os.remove(data_dir + "/state/CURRENT")
        for name in "state/CURRENT", "NEW", "REMOVED":
            os.mkfifo(f"{data_dir}/{name}")
            self.assertEqual(1, member.start().process.wait(timeout=60))
            self.assertIn(f"{name} is not a regular file", member.log())
            os.remove(f"{data_dir}/{name}")

    @unittest.skipUnless(os.geteuid() == 0, "needs root, to be another user")
    def test_directory_of_another_user_is_named_with_what_to_do(self):
        os.chmod(self.directory, 0o755)
        data_dir = os.path.join(self.directory, "data")
        member = self.member(data_dir).start()
        until(member.serves, what="the member serves", seconds=60)
        member.end(signal.SIGTERM)
        looked = kvctl("hashkv", data_dir, user=NOBODY)
        self.assertEqual(1, looked.returncode)
        self.assertIn(f"{data_dir} belongs to root (mode 0700), this process runs as nobody", looked.stderr)
        # First run as root, then as a service; and again after only the top directory was given to the service's user.
        os.remove(member.log_path)
        for whose in (data_dir, os.path.join(data_dir, "log")):
            line = self.refused(data_dir, user=NOBODY)
            self.assertIn(f"{whose} belongs to root (mode 0700), this process runs as nobody", line)
            self.assertTrue(line.endswith(f"chown -R nobody {data_dir}"), line)
            os.remove(member.log_path)
            os.chown(data_dir, NOBODY, NOBODY)
        subprocess.run(["chown", "-R", "nobody", data_dir], check=True)
        member.user = NOBODY
        member.start()
        until(member.serves, what="the member serves its new owner", seconds=60)

    def test_nothing_is_made_while_a_port_is_taken(self):
        data_dir = os.path.join(self.directory, "data")
        with socket.create_server(("127.0.0.1", 0)) as taken:
            port = taken.getsockname()[1]
            for flag, which in (("--listen-client-urls", "client"), ("--listen-peer-urls", "peer")):
                line = self.refused(data_dir, "--auto-tls", "--peer-auto-tls", **{which: port})
                self.assertIn(f"can't listen on http://127.0.0.1:{port} ({flag})", line)
                self.assertIn("Address already in use", line)
                self.assertFalse(os.path.exists(data_dir))
                os.remove(os.path.join(self.directory, "m.log"))

    def test_a_log_that_is_missing_in_the_wal_dir_is_named(self):
        data_dir, wal = (os.path.join(self.directory, name) for name in ("data", "wal"))
        member = self.member(data_dir, f"--wal-dir={wal}").start()
        until(member.serves, what="the member serves", seconds=60)
        member.put("k", "v", timeout=60)
        member.end(signal.SIGTERM)
        os.rename(wal, wal + ".away")
        for flags in ([], [f"--wal-dir={wal}"]):
            os.remove(member.log_path)
            self.assertIn(f"was started with --wal-dir, but its raft log is not in {wal}/log", self.refused(data_dir, *flags))
        os.rename(wal + ".away", wal)
        member.flags = []
        until(member.start().serves, what="the member finds its log without the flag", seconds=60)
        self.assertEqual("v", member.get("k"))

    def started_with_a_key(self, data_dir, *flags):
        member = self.member(data_dir, *flags).start()
        until(member.serves, what="the member serves", seconds=60)
        member.put("k", "v", timeout=60)
        return member

    def test_a_wal_dir_within_the_members_own_files_is_not_used(self):
        for number, place in enumerate(("restoring", "state/wal", "log", "converting", "snapshots/incoming")):
            data_dir = os.path.join(self.directory, str(number))
            member = self.started_with_a_key(data_dir, f"--wal-dir={data_dir}/{place}")
            member.end()
            self.assertIn("--wal-dir is not used", member.log())
            self.assertFalse(os.path.islink(f"{data_dir}/log"))
            until(member.start().serves, what="the member serves again", seconds=60)
            self.assertEqual("v", member.get("k"))
            member.end()
            os.remove(member.log_path)

    def test_a_member_whose_log_was_deleted_takes_no_writes_and_gives_its_data(self):
        data_dir, backup, restored = (os.path.join(self.directory, name) for name in ("data", "backup", "restored"))
        member = self.started_with_a_key(data_dir)
        ctl = lambda *args: kvctl(f"--endpoints=127.0.0.1:{member.client}", "--user=root:password", *args)
        member.call("/v3/auth/user/add", {"name": "root", "password": "password"}, timeout=60)
        member.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        member.call("/v3/auth/enable", {}, timeout=60)
        shutil.rmtree(f"{data_dir}/log")
        until(lambda: "the raft log was deleted" in member.log(), what="the member notices", seconds=60)
        self.assertIn("raft log was deleted", ctl("put", "k", "lost").stderr)
        self.assertIn("Deleted log", ctl("doctor").stdout)
        with self.assertRaises(urllib.error.HTTPError) as unhealthy:
            urllib.request.urlopen(f"http://127.0.0.1:{member.client}/health", timeout=60)
        self.assertIn(b"LOG DELETED", unhealthy.exception.read())
        for liveness in ("livez", "health?serializable=true"):
            urllib.request.urlopen(f"http://127.0.0.1:{member.client}/{liveness}", timeout=60).close()
        ctl("snapshot", "save", backup).check_returncode()
        member.end()
        kvctl("snapshot", "restore", backup, f"--data-dir={restored}").check_returncode()
        member = self.member(restored).start()
        until(lambda: ctl("get", "k", "--print-value-only").stdout == "v\n", what="the key is there", seconds=60)

    def test_so_does_one_whose_state_was_deleted_too(self):
        data_dir = os.path.join(self.directory, "data")
        member = self.started_with_a_key(data_dir)
        for name in ("state", "log"):
            shutil.rmtree(f"{data_dir}/{name}")
        until(lambda: "the raft log was deleted" in member.log(), what="the member notices", seconds=60)
        ctl = lambda *args: kvctl(f"--endpoints=127.0.0.1:{member.client}", *args)
        self.assertIn("raft log was deleted", ctl("put", "k", "lost").stderr)
        self.assertIn("were deleted", ctl("snapshot", "save", f"{self.directory}/backup").stderr)
        self.assertIn("was deleted", ctl("defrag").stderr)
        ctl("export", "", "-o", f"{self.directory}/keys.json").check_returncode()
        with open(f"{self.directory}/keys.json") as exported:
            self.assertIn('"v"', exported.read())

    def test_write_ahead_logs_that_a_cleaner_has_deleted_are_written_again(self):
        data_dir = os.path.join(self.directory, "data")
        member = self.started_with_a_key(data_dir)
        for value in ("first", "second"):
            for path in glob.glob(f"{data_dir}/*/*.log"):
                os.remove(path)
            until(lambda: glob.glob(f"{data_dir}/log/*.log"), what="a new one", seconds=60)
            member.put(value, "v", timeout=60)
        member.end()
        until(member.start().serves, what="the member serves again", seconds=60)
        self.assertEqual(["v"] * 3, [member.get(key) for key in ("k", "first", "second")])

    def test_so_is_an_older_one_alone_and_at_a_stop(self):
        data_dir = os.path.join(self.directory, "data")
        member = self.started_with_a_key(data_dir)
        member.end()
        until(member.start().serves, what="the member serves again", seconds=60)
        os.remove(min(glob.glob(f"{data_dir}/log/*.log")))
        member.end(signal.SIGTERM)
        until(member.start().serves, what="the member serves a third time", seconds=60)
        self.assertEqual("v", member.get("k"))

    def test_a_member_stops_when_another_directory_takes_the_place_of_its_own(self):
        data_dir, copy, aside = (os.path.join(self.directory, name) for name in ("data", "copy", "aside"))
        member = self.started_with_a_key(data_dir)
        member.end()
        shutil.copytree(data_dir, copy)
        until(member.start().serves, what="the member serves again", seconds=60)
        member.process.send_signal(signal.SIGSTOP)  # so that it needs no new file between the two
        os.rename(data_dir, aside)
        os.rename(copy, data_dir)
        member.process.send_signal(signal.SIGCONT)
        self.assertNotEqual(0, member.process.wait(timeout=60))
        for directory in (data_dir, aside):
            member = self.member(directory).start()
            until(member.serves, what=f"a member serves in {directory}", seconds=60)
            self.assertEqual("v", member.get("k"))
            member.end()

    def test_so_it_does_for_a_copy_that_links_to_the_same_log(self):
        data_dir, wal, copy, aside = (os.path.join(self.directory, name) for name in ("data", "wal", "copy", "aside"))
        member = self.started_with_a_key(data_dir, f"--wal-dir={wal}")
        member.end()
        shutil.copytree(data_dir, copy, symlinks=True)
        until(member.start().serves, what="the member serves again", seconds=60)
        member.put("k", "newer", timeout=60)
        member.process.send_signal(signal.SIGSTOP)
        os.rename(data_dir, aside)
        os.rename(copy, data_dir)
        member.process.send_signal(signal.SIGCONT)
        self.assertNotEqual(0, member.process.wait(timeout=60))
        shutil.rmtree(data_dir)
        os.rename(aside, data_dir)
        until(member.start().serves, what="the member serves in its own directory", seconds=60)
        self.assertEqual("newer", member.get("k"))

    def test_a_new_member_does_not_begin_beside_a_log_of_etcd(self):
        data_dir, wal = (os.path.join(self.directory, name) for name in ("data", "wal"))
        os.mkdir(data_dir)
        os.mkdir(wal)
        open(f"{wal}/0000000000000000-0000000000000000.wal", "w").close()
        self.assertIn("has a log of etcd", self.refused(data_dir, f"--wal-dir={wal}"))

    def test_its_own_logs_may_be_in_a_subdirectory_but_no_other_data_under_a_similar_name(self):
        data_dir = os.path.join(self.directory, "data")
        os.makedirs(f"{data_dir}/logs")
        self.started_with_a_key(data_dir, f"--log-outputs={data_dir}/logs/kvd.log", f"--audit-log={data_dir}/logs/audit.log").end()
        above = os.path.join(self.directory, "above")
        os.mkdir(above)
        os.rename(data_dir, f"{above}/m1.etcd")
        self.assertIn("m1.etcd", self.refused(above, f"--wal-dir={above}/m1"))

    def test_a_default_directory_does_not_hide_the_one_in_use(self):
        member = Member(KVD, "m1", f"{self.directory}/m1.etcd", f"{self.directory}/m1.log")
        self.addCleanup(member.end)
        until(member.start().serves)
        member.end()
        shutil.copytree(member.data_dir, f"{self.directory}/m1.kvd")
        started = subprocess.run([KVD, "--name=m1"], cwd=self.directory, capture_output=True, text=True, timeout=60)
        self.assertIn("both m1.etcd and m1.kvd exist: give --data-dir", started.stderr)

    def start_without_data_dir(self, *flags):
        """Returns the reason why it is refused."""
        ports = [f"--listen-{kind}-urls=http://127.0.0.1:{free_port()}" for kind in ("client", "peer")]
        started = subprocess.run([KVD, "--name=m1", *ports, *flags], cwd=self.directory, capture_output=True, text=True, timeout=60)
        return started.stderr.splitlines()[-1]

    def test_nor_does_the_one_that_a_refused_start_has_left(self):
        self.assertIn("needs --initial-cluster", self.start_without_data_dir("--initial-cluster-state=existing"))
        os.mkdir(f"{self.directory}/m1.etcd")
        self.assertIn("both m1.etcd and m1.kvd exist", self.start_without_data_dir())

    def test_none_is_made_beside_a_link_to_etcds_volume_that_is_not_mounted(self):
        os.symlink("volume/m1.etcd", f"{self.directory}/m1.etcd")
        self.assertIn("m1.etcd", self.start_without_data_dir())
        self.assertEqual(os.listdir(self.directory), ["m1.etcd"])

    def test_a_copy_of_a_data_directory_does_not_write_to_the_log_of_the_original(self):
        data_dir, wal, copy, moved = (os.path.join(self.directory, name) for name in ("data", "wal", "copy", "moved"))

        def serve(directory, value):
            member = self.member(directory, *([f"--wal-dir={wal}"] if directory == data_dir else [])).start()
            until(member.serves, what=f"{directory} serves", seconds=60)
            before = member.get("k")
            member.put("k", value, timeout=60)
            member.end(signal.SIGTERM)
            os.remove(member.log_path)
            return before

        serve(data_dir, "original")
        shutil.copytree(data_dir, copy, symlinks=True)
        before = tree(wal)
        self.assertIn(f"have the same raft log, {os.path.realpath(wal)}/log", self.refused(copy))
        stray = self.member(os.path.join(self.directory, "typo"), f"--wal-dir={wal}").start()
        self.assertEqual(1, stray.process.wait(timeout=60))
        self.assertIn(f"holds the raft log of the member in {os.path.realpath(data_dir)}", stray.log())
        self.assertEqual(before, tree(wal))
        # What the message advises works, and so does a move.
        shutil.copytree(wal, wal + ".copy")
        os.remove(f"{copy}/log")
        os.symlink(f"{wal}.copy/log", f"{copy}/log")
        self.assertEqual("original", serve(copy, "copied"))
        os.rename(data_dir, moved)
        self.assertEqual("original", serve(moved, "moved"))
        shutil.copytree(moved, data_dir, symlinks=True)
        self.assertIn(f"delete the link {os.path.realpath(moved)}/log", self.refused(data_dir))
        os.remove(f"{moved}/log")
        self.assertEqual("moved", serve(data_dir, "replaced"))

    def test_flags_of_another_first_cluster_are_told(self):
        member = self.member(os.path.join(self.directory, "data")).start()
        until(member.serves, what="the member serves", seconds=60)
        member.end(signal.SIGTERM)
        own = f"m=http://127.0.0.1:{member.peer}"
        member.flags = [f"--initial-cluster={own},m2=http://127.0.0.1:1,m3=http://127.0.0.1:2"]
        member.start()
        until(member.serves, what="the member serves again", seconds=60)
        told = [line for line in member.log().splitlines() if "--initial-cluster is not used" in line]
        self.assertEqual(1, len(told), member.log())
        self.assertIn(f"in_use={own} ", told[0])
        self.assertIn(f"not_used={own},m2=http://127.0.0.1:1,m3=http://127.0.0.1:2", told[0])

    def test_what_member_add_prints_starts_the_member(self):
        """The printed environment is used unchanged, while the member list has an added member that has not started."""
        first = self.member(os.path.join(self.directory, "data")).start()
        until(first.serves, what="the first member serves", seconds=60)

        def add(name, *flags, urls=1):
            done = kvctl("--endpoints", f"127.0.0.1:{first.client}", "member", "add", name, *flags,
                         "--peer-urls=" + ",".join(f"http://127.0.0.1:{free_port()}" for _ in range(urls)))
            self.assertEqual(0, done.returncode, done.stderr)
            return dict(re.findall(r'^(ETCD_\w+)="(.*)"$', done.stdout, re.M))
        add("late", "--learner", urls=2)
        printed = add("m5")
        self.assertIn(",=http://", "," + printed["ETCD_INITIAL_CLUSTER"])
        with open(os.path.join(self.directory, "m5.log"), "ab") as log:
            second = subprocess.Popen(
                [KVD, f"--data-dir={self.directory}/m5", f"--listen-client-urls=http://127.0.0.1:{free_port()}",
                 f"--listen-peer-urls={printed['ETCD_INITIAL_ADVERTISE_PEER_URLS']}"],
                stdout=log, stderr=log, env={**os.environ, **printed})
        try:
            # A write needs both members now.
            until(lambda: kvctl("--endpoints", f"127.0.0.1:{first.client}", "put", "k", "v").returncode == 0,
                  what="the new member votes", seconds=90)
            # It tells its name by a write of its own, which may come later.
            row = f"started, m5, {printed['ETCD_INITIAL_ADVERTISE_PEER_URLS']}"
            until(lambda: row in kvctl("--endpoints", f"127.0.0.1:{first.client}", "member", "list").stdout,
                  what=f'"{row}" in the list', seconds=60)
        finally:
            second.kill()
            second.wait()

    def test_member_begins_on_a_fresh_volume(self):
        data_dir = os.path.join(self.directory, "data")
        os.makedirs(os.path.join(data_dir, "lost+found"))
        os.makedirs(os.path.join(data_dir, ".snapshot"))
        member = self.member(data_dir, "--auto-tls").start()
        until(member.serves, what="the member serves", seconds=60)

    def member_of_nobody(self):
        """A member that runs like a service, without privileges, while root inspects its directory."""
        os.chmod(self.directory, 0o755)
        data_dir = os.path.join(self.directory, "data")
        os.mkdir(data_dir, 0o700)
        os.chown(data_dir, NOBODY, NOBODY)
        member = self.member(data_dir, "--write-buffer-bytes=4000000", user=NOBODY).start()
        until(member.serves, what="the member serves", seconds=60)
        return member

    @unittest.skipUnless(os.geteuid() == 0, "needs root, to be another user")
    def test_looking_changes_nothing_and_the_member_goes_on(self):
        member = self.member_of_nobody()
        for i in range(20):
            member.put(f"k{i}", "x" * 500_000)
        member.end(signal.SIGKILL)
        before = tree(member.data_dir)
        saved = os.path.join(self.directory, "cold.db")
        looked = [kvctl("hashkv", member.data_dir), kvctl("snapshot", "status", member.data_dir),
                  kvctl("snapshot", "save", "--data-dir", member.data_dir, saved), kvctl("hashkv", saved)]
        for done in looked:
            self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual(looked[0].stdout, looked[3].stdout)
        self.assertEqual(before, tree(member.data_dir))
        self.assertEqual({"cold.db", "data", "m.log"}, set(os.listdir(self.directory)))
        # Enough for the log to switch to its next files, which are reused ones.
        member.start()
        until(member.serves, what="the member serves again", seconds=60)
        for i in range(80):
            member.put(f"k{i % 10}", "y" * 1_000_000, timeout=60)
        self.assertTrue(member.running(), member.log()[-2000:])


if __name__ == "__main__":
    unittest.main(verbosity=2)
