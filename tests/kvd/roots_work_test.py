#!/usr/bin/env python3
"""Root runs kvctl on files that a user or a container controls. They gain nothing by links, renames or devices.

usage: roots_work_test.py KVD KVCTL
"""
import contextlib
import ctypes
import fcntl
import os
import re
import shutil
import signal
import stat
import struct
import subprocess
import sys
import unittest
from pathlib import Path

from kvd_process import Member, until
from with_member import KVD, KVCTL, WithMember, kvctl

NOBODY = 65534
LIBC = ctypes.CDLL(None)
HAS_LANDLOCK = LIBC.syscall(444, None, 0, 1) >= 2  # landlock_create_ruleset(), asked for its version
# open_tree() with OPEN_TREE_CLONE and OPEN_TREE_CLOEXEC; mount_setattr() with MOUNT_ATTR_NOSYMFOLLOW
CAN_SEAL = LIBC.syscall(442, LIBC.syscall(428, -1, b"/usr", 1 | os.O_CLOEXEC), b"", 0x1000, (ctypes.c_uint64 * 4)(0x200000), 32) == 0


@unittest.skipUnless(os.geteuid() == 0, "needs root, to work for another user")
class WithOwner(WithMember):
    def setUp(self):
        super().setUp()
        self.make_backup()
        self.elsewhere, self.wal = self.directory / "elsewhere", self.directory / "wal"
        (self.elsewhere / "log").mkdir(parents=True)
        (self.elsewhere / "log/secret").write_text("root's")
        for directory in self.data, self.wal:
            directory.mkdir()
            os.chown(directory, NOBODY, NOBODY)

    def expect_no_harm(self, done, code=1):
        self.assertEqual({str(p.relative_to(self.elsewhere)): p.lstat().st_uid for p in self.elsewhere.rglob("*")},
                         {"log": 0, "log/secret": 0})
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertNotIn("/proc", done.stderr)

    @contextlib.contextmanager
    def paused(self, *command, before=()):
        """Runs kvctl until it has checked the member's files, and opens the log's CURRENT. A lease on that file holds it there.

        Yields the process, and the id of the one that waits. Sets `self.done` when kvctl has ended.
        """
        def waiting():
            return re.search(r"-> LEASE +BREAKER +READ +(\d+)", "".join(
                lock for lock in re.split(r"(?m)^(?=\d+: [^-\s])", Path("/proc/locks").read_text()) if f":{inode} " in lock))

        signal.signal(signal.SIGIO, signal.SIG_IGN)
        with open(self.data / "log/CURRENT") as current:
            inode = os.fstat(current.fileno()).st_ino
            fcntl.fcntl(current, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            process = self.enterContext(subprocess.Popen([*before, KVCTL, *command], env={**os.environ, "TMPDIR": str(self.directory)},
                                                         stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
            self.addCleanup(process.kill)
            yield process, int(until(waiting, what="the log is opened")[1])
        errors = process.communicate(timeout=120)[1]
        self.done = subprocess.CompletedProcess(command, process.returncode, stderr=errors)

    def tables_have_secret(self):
        """RocksDB copies the file IDENTITY into its new tables."""
        return any(b"root's" in table.read_bytes() for table in self.data.glob("state/*.sst"))


class LinksOfTheOwner(WithOwner):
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

    def test_the_users_files_are_parsed_by_a_process_that_can_not_become_root(self):
        self.restore()
        for command in (("snapshot", "status", self.data), ("hashkv", self.data), ("defrag", f"--data-dir={self.data}"),
                        ("snapshot", "save", f"--data-dir={self.data}", self.directory / "cold.db")):
            with self.subTest(command):
                with self.paused(*command) as (_, reader):
                    self.assertIn("Uid:" + f"\t{NOBODY}" * 4, Path(f"/proc/{reader}/status").read_text())
                    os.kill(reader, signal.SIGKILL)
                self.assertIn("has ended: Killed", self.done.stderr)
                self.assertEqual([*self.directory.glob("kvd-*"), *self.directory.glob("cold.*")], [])

    def leaks_through(self, link, **settings):
        """Whether a defragmentation copies the file behind that link into the new tables."""
        (self.data / "state/IDENTITY").unlink()
        (self.data / "state/IDENTITY").symlink_to(link)
        kvctl("defrag", f"--data-dir={self.data}", **settings)
        return self.tables_have_secret()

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
        with self.paused("defrag", f"--data-dir={self.data}", before=["setpriv", "--bounding-set=-kill"]) as (process, reader):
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

    def test_nor_a_pipe(self):
        self.restore()
        for pipe in self.data / "log/DATA_DIR", self.data / "log/CURRENT":
            pipe.unlink(missing_ok=True)
            os.mkfifo(pipe)
            self.assertIn(f"{pipe} is a device, a pipe", kvctl("snapshot", "status", self.data).stderr)
            pipe.unlink()

    def test_nor_one_among_the_files_of_other_commands(self):
        until(self.member.start().serves)
        device, template, trace = self.wal / "file.part", self.directory / "template", self.directory / "trace"
        template.write_text("new")
        for command in (("snapshot", "save", self.wal / "file"), ("export", "-o", self.wal / "file"), ("import", device),
                        ("template", "--once", device), ("template", "--once", f"{template}:{device}")):
            with self.subTest(command):
                device.unlink(missing_ok=True)
                os.mknod(device, stat.S_IFCHR | 0o666, os.stat("/dev/null").st_rdev)
                subprocess.run(["strace", "-fyy", "-o", trace, "-e", "openat", KVCTL, f"--endpoints=127.0.0.1:{self.member.client}", *command],
                               capture_output=True, timeout=120)
                self.assertEqual([line for line in trace.read_text().splitlines() if "part<char" in line and "O_PATH" not in line], [])

    def test_a_template_keeps_the_acl_of_its_file_and_takes_none_from_the_folder(self):
        until(self.member.start().serves)
        entries = (1, 6, -1), (2, 4, NOBODY), (4, 0, -1), (16, 4, -1), (32, 0, -1)  # setfacl -m u:nobody:r
        name, acl = "system.posix_acl_access", struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        template, own, plain = (self.directory / file for file in ("template", "own", "plain"))
        for file in template, own, plain:
            file.write_text(file.name)
        try:
            os.setxattr(own, name, acl)
        except OSError:
            self.skipTest("this file system has no ACLs")
        render = f"--endpoints=127.0.0.1:{self.member.client}", "template", "--once"
        kvctl(*render, f"{template}:{own}").check_returncode()
        self.assertEqual((own.read_text(), os.getxattr(own, name)), ("template", acl))
        own.write_text("old")
        os.chown(own, NOBODY, NOBODY)
        kvctl(*render, "--check", f"rm {own}", f"{template}:{own}").check_returncode()
        self.assertEqual(os.getxattr(own, name), acl, "also if the old file is gone after the check")
        os.setxattr(self.directory, "system.posix_acl_default", acl)
        kvctl(*render, f"{template}:{plain}").check_returncode()
        self.assertNotIn(name, os.listxattr(plain))
        kvctl(*render, f"{template}:{self.directory}/new").check_returncode()
        self.assertEqual((self.directory / "new").stat().st_mode & 0o777, 0o640, "but a new file does")

    def test_a_user_who_cannot_keep_the_group_of_a_templates_file_does_not_open_it_to_its_own(self):
        def acl(of_group):
            entries = (1, 6, -1), (2, 4, 4242), (4, of_group, -1), (16, 4, -1), (32, 0, -1)
            return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)

        until(self.member.start().serves)
        self.directory.chmod(0o755)
        (folder := self.directory / "theirs").mkdir()
        template, plain, shared = (folder / name for name in ("template", "plain", "shared"))
        for file in template, plain, shared:
            file.write_text(file.name)
            file.chmod(0o640)
        for path in folder, template, plain, shared:
            os.chown(path, NOBODY, 4242)
        try:
            os.setxattr(shared, "system.posix_acl_access", acl(4))
        except OSError:
            self.skipTest("this file system has no ACLs")
        subprocess.run([shutil.copy(KVCTL, folder), f"--endpoints=127.0.0.1:{self.member.client}", "template", "--once",
                        f"{template}:{plain}", f"{template}:{shared}"], user=NOBODY, group=NOBODY, extra_groups=[], check=True, timeout=120)
        self.assertEqual((plain.stat().st_mode & 0o777, os.getxattr(shared, "system.posix_acl_access")), (0o600, acl(0)))

    def test_the_owner_gets_a_new_file_only_after_root_has_checked_it(self):
        until(self.member.start().serves)
        template, script = self.directory / "template", self.directory / "script"
        template.write_text("#!/bin/sh\nstat -c %u:%a $0\n")
        for owner, check, seen in (NOBODY, "sh {}", "0:600\n"), (0, "{}", "0:750\n"):
            script.write_text("old")
            script.chmod(0o750)
            os.chown(script, owner, owner)
            done = kvctl(f"--endpoints=127.0.0.1:{self.member.client}", "template", "--once", "--check", check, f"{template}:{script}")
            self.assertEqual((done.stdout, script.stat().st_uid, stat.S_IMODE(script.stat().st_mode)), (seen, owner, 0o750), done.stderr)

    def test_a_filter_that_kills_at_unknown_system_calls_stops_no_command(self):
        def kill_at_new_calls():
            load_number, if_at_least, give = 0x20, 0x35, 0x06
            rules = [(load_number, 0, 0, 0), (if_at_least, 0, 3, 428), (if_at_least, 1, 0, 442),  # 428: open_tree()
                     (if_at_least, 1, 0, 429), (give, 0, 0, 0x80000000), (give, 0, 0, 0x7FFF0000)]  # 442 and up: mount_setattr(), Landlock
            code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
            assert LIBC.prctl(22, 2, struct.pack("HP", len(rules), ctypes.addressof(code)), 0, 0) == 0  # PR_SET_SECCOMP

        for command in ("snapshot", "restore", self.backup, f"--data-dir={self.data}"), ("defrag", f"--data-dir={self.data}"):
            done = kvctl(*command, preexec_fn=kill_at_new_calls)
            self.assertEqual(done.returncode, 0, done.stderr)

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


@unittest.skipUnless(CAN_SEAL, "needs Linux 5.14 and CAP_SYS_ADMIN")
class ContainerWithRootsId(WithOwner):
    """Its files pass for root's own, and it changes them while kvctl runs."""

    def setUp(self):
        super().setUp()
        os.chown(self.data, 0, 0)

    def test_a_defragmentation_follows_no_late_link(self):
        self.restore()
        for name, target, code in ("IDENTITY", "log/secret", 0), ("LOCK", "made", 1):  # RocksDB replaces the first
            link = self.data / "state" / name
            with self.subTest(name):
                with self.paused("defrag", f"--data-dir={self.data}"):
                    link.unlink()
                    link.symlink_to(self.elsewhere / target)
                self.assertFalse(self.tables_have_secret())
                self.expect_no_harm(self.done, code)
        self.assertIn("Root follows no link", self.done.stderr)

    def test_nor_does_it_open_a_late_device(self):
        for owner in 0, NOBODY:
            with self.subTest(owner):
                os.chown(self.data, owner, owner)
                self.restore()
                device = self.data / "state/LOCK"
                with self.paused("defrag", f"--data-dir={self.data}"):
                    device.unlink()
                    os.mknod(device, stat.S_IFCHR, os.stat("/dev/null").st_rdev)
                    device.chmod(0o666)
                for part in "state", "log":
                    shutil.rmtree(self.data / part)
                self.assertIn("LOCK: Permission denied", self.done.stderr)

    def test_a_backup_into_its_volume_follows_no_link_in_the_temporary_directory(self):
        self.restore()
        with self.paused("snapshot", "save", f"--data-dir={self.data}", self.data / "cold.db"):
            [work] = self.data.glob("kvd-*/work")
            (work / "state").symlink_to(self.elsewhere)
        self.expect_no_harm(self.done, code=5)

    def test_nor_one_in_its_checkpoint(self):
        self.restore()
        shutil.rmtree(self.data / "log")
        (self.data / "log").symlink_to(self.elsewhere)
        trace, cold = self.directory / "trace", self.data / "cold.db"
        trace.touch()
        # Only the checkpoint gets a chmod().
        with subprocess.Popen(["strace", "-Df", "-o", trace, "-e", "chmod", "-e", "inject=chmod:signal=STOP", KVCTL, "snapshot", "save",
                               f"--data-dir={self.data}", "--without-log", cold], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as save:
            self.addCleanup(save.kill)
            stopped = until(lambda: re.search(r"(\d+) +--- stopped by SIGSTOP", trace.read_text()))
            [checkpoint] = self.data.glob("kvd-*/work/checkpoint")
            (checkpoint / "STOLEN").symlink_to(self.elsewhere / "log/secret")
            os.kill(int(stopped[1]), signal.SIGCONT)
        self.assertEqual((save.returncode, cold.exists()), (5, False))

    def test_root_does_not_go_on_without_its_mount_when_the_container_has_used_up_their_limit(self):
        self.restore()
        limited = "unshare", "-Urm", "sh", "-c", 'echo 0 > /proc/sys/user/max_mnt_namespaces && exec "$@"', "-"
        if subprocess.run([*limited, "true"], capture_output=True).returncode != 0:
            self.skipTest("a user namespace is not allowed here")
        for command in ("defrag", f"--data-dir={self.data}"), ("snapshot", "restore", self.backup, f"--data-dir={self.directory}/new"):
            done = subprocess.run([*limited, KVCTL, *command], capture_output=True, text=True, timeout=120)
            self.assertIn("user.max_mnt_namespaces is reached", done.stderr)

    def test_a_restore_follows_no_late_link(self):
        trace = self.directory / "trace"
        trace.touch()
        with subprocess.Popen(["strace", "-D", "-o", trace, "-e", "mkdir,mkdirat", "-e", "inject=mkdir,mkdirat:signal=STOP:when=2", KVCTL,
                               "snapshot", "restore", self.backup, f"--data-dir={self.data}"], stderr=subprocess.PIPE, text=True) as restore:
            try:
                until(lambda: "stopped by SIGSTOP" in trace.read_text())
                (self.data / "restoring/state").rmdir()
                (self.data / "restoring/state").symlink_to(self.elsewhere)
            finally:
                restore.send_signal(signal.SIGCONT)
            errors = restore.communicate(timeout=120)[1]
        self.expect_no_harm(subprocess.CompletedProcess([], restore.returncode, stderr=errors))

    def test_no_backup_has_the_state_or_the_log_of_another_member(self):
        self.restore()
        theirs = shutil.copytree(self.data, self.elsewhere / "data")
        for part, words in ("log", "of another member"), ("state", "Root follows no link"):
            with self.subTest(part):
                shutil.rmtree(self.data / part)
                (self.data / part).symlink_to(theirs / part)
                self.assertIn(words, kvctl("snapshot", "save", f"--data-dir={self.data}", self.data / "cold.db").stderr)

    def test_nor_does_its_log_lead_to_a_mount_of_its_own(self):
        self.restore()
        (self.data / "log").rename(self.wal / "log")
        container = self.enterContext(subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        container.stdout.readline()
        (self.data / "log").symlink_to(f"/proc/{container.pid}/root{self.wal}/log")
        self.assertIn("of another namespace", kvctl("snapshot", "status", self.data).stderr)

    def test_the_name_of_its_link_does_not_become_a_command_of_a_template(self):
        until(self.member.start().serves)
        template, link = self.directory / "template", self.wal / "app.conf"
        template.write_text("new")
        os.chown(self.wal, 0, 0)
        link.symlink_to("x;cd elsewhere;touch made;#")
        self.expect_no_harm(kvctl(f"--endpoints=127.0.0.1:{self.member.client}", "template", "--once", "--check", "grep -q 'new' {}",
                                  f"{template}:{link}", cwd=self.directory), code=6)

    def test_roots_own_member_is_saved_after_its_data_directory_was_renamed(self):
        self.member.flags = [f"--wal-dir={self.directory}/roots-wal"]
        self.assertTrue(self.start())
        self.member.end(signal.SIGTERM)
        renamed = self.data.rename(self.directory / "broken")
        kvctl("snapshot", "save", f"--data-dir={renamed}", self.backup).check_returncode()


if __name__ == "__main__":
    unittest.main(verbosity=2)
