#!/usr/bin/env python3
"""A first start that does not get far. The next one must neither begin a cluster of its own, nor delete or hide data.

usage: first_start_test.py KVD KVCTL
"""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from certificates import Authority
from kvd_process import Member, Refused, free_port, succeeds, until

KVD, KVCTL = (os.path.abspath(sys.argv.pop(1)) for _ in range(2))


def url(member, host="127.0.0.1"):
    return f"http://{host}:{member.peer}"


def listed(*members, host="127.0.0.1"):
    return "--initial-cluster=" + ",".join(f"{member.name}={url(member, host)}" for member in members)


class FirstStart(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory(prefix="kvd-first-start-"))

    def path(self, name):
        return os.path.join(self.directory, name)

    def member(self, name):
        member = Member(KVD, name, self.path(name), self.path(name + ".log"))
        self.addCleanup(member.end)
        return member

    def start(self, member, *flags):
        member.flags = [f"--initial-advertise-peer-urls={url(member)}", *flags]
        return member.start()

    def serving(self, member):
        until(lambda: not member.running() or member.serves(), 60, f"{member.name} serves")
        self.assertTrue(member.running(), member.log())
        return member

    def refusal(self, member):
        until(lambda: not member.running() or member.serves(), 60, f"{member.name} ends")
        self.assertEqual(member.process.poll(), 1, member.log())
        return member.log().splitlines()[-1]

    def stop_while_it_waits(self, member):
        until(lambda: "member started" in member.log(), 60, "the start")
        self.assertEqual(member.end(signal.SIGTERM), 0)

    def expect_one_cluster(self, first, second):
        self.serving(first).put("k", "v", timeout=60)
        self.assertEqual(self.serving(second).get("k"), "v")

    def registry(self, size):
        service = self.serving(self.start(self.member("service")))
        service.put("/_etcd/registry/t/_config/size", str(size), timeout=60)
        return f"--discovery-endpoints=127.0.0.1:{service.client}", "--discovery-token=t"

    def test_a_restart_without_the_first_members_keeps_them(self):
        a, b = self.member("a"), self.member("b")
        self.stop_while_it_waits(self.start(a, listed(a, b)))
        self.start(a)  # as scripts do that find a data directory
        self.expect_one_cluster(a, self.start(b, listed(a, b)))

    def test_a_restart_with_other_first_members_takes_those(self):
        a, b = self.member("a"), self.member("b")
        self.stop_while_it_waits(self.start(a, listed(a, self.member("typo"))))
        self.expect_one_cluster(self.start(a, listed(a, b)), self.start(b, listed(a, b)))

    def test_a_first_member_that_never_met_the_others_may_join_them(self):
        a, b, c = members = [self.member(name) for name in "abc"]
        self.stop_while_it_waits(self.start(a, listed(*members)))
        self.expect_one_cluster(self.start(b, listed(*members)), self.start(c, listed(*members)))
        self.assertEqual(self.serving(self.start(a, listed(*members), "--initial-cluster-state=existing")).get("k"), "v")

    def test_more_replicas_found_no_second_cluster(self):
        old, *new = members = [self.member(name) for name in "abc"]
        self.serving(self.start(old, "--max-learners=2")).put("k", "v", timeout=60)
        for member in new:
            self.start(member, listed(*members))
        self.expect_waiting(new, "To join that cluster")
        for member in new:
            member.end()
            old.call("/v3/cluster/member/add", {"peerURLs": [url(member)], "isLearner": True}, timeout=60)
        for member in new:
            self.start(member, listed(*members), "--initial-cluster-state=existing")
            self.assertEqual(self.serving(member).get("k"), "v")

    def test_a_founder_without_its_disk_stops_although_its_flags_give_other_ids(self):
        a, b = self.serving(self.start(self.member("a"), "--initial-cluster-token=restored")), self.member("b")
        a.call("/v3/cluster/member/add", {"peerURLs": [url(b)]}, timeout=60)
        self.serving(self.start(b, listed(a, b), "--initial-cluster-state=existing"))
        self.empty(a)
        self.assertEqual(self.start(a, "--initial-cluster-token=first").process.wait(timeout=60), 1)
        self.assertIn("Is its disk mounted?", a.log().splitlines()[-1])
        b.end()
        os.remove(a.data_dir + "/REMOVED")  # as the message says for a cluster that is meant to be separate
        self.serving(a.start())

    def grown_cluster(self, *flags):
        """Three first members and two that were added."""
        first = [self.member(name) for name in "abc"]
        for member in first:
            self.start(member, listed(*first), *flags)
        members = [self.serving(member) for member in first]
        for member in map(self.member, "de"):
            succeeds(lambda: first[0].call("/v3/cluster/member/add", {"peerURLs": [url(member)]}))
            members.append(member)
            self.serving(self.start(member, listed(*members), "--initial-cluster-state=existing"))
        return members

    def remove(self, member, at):
        own_id = member.call("/v3/maintenance/status", {}, timeout=60)["header"]["member_id"]
        succeeds(lambda: not member.running() or at.call("/v3/cluster/member/remove", {"ID": own_id}))
        member.end()

    def empty(self, member):
        member.end()
        shutil.rmtree(member.data_dir)

    def expect_waiting(self, members, why):
        for member in members:
            until(lambda: why in member.log() or member.serves(), 60, "the end of its patience")
            self.assertFalse(member.serves())

    def test_a_quorum_of_the_first_members_founds_no_cluster_beside_the_grown_one(self):
        a, b, c, *_ = self.grown_cluster()
        c.end()
        for member in a, b:
            self.empty(member)
        self.expect_waiting([a.start()], "this cluster exists already")
        self.expect_waiting([b.start(), a], "this cluster exists already")

    def test_nor_do_they_if_that_cluster_has_other_ids_than_their_flags_give(self):
        a, b, c, *_ = self.grown_cluster("--initial-cluster-token=restored")
        c.end()
        for member in a, b:
            self.empty(member)
        self.expect_waiting([self.start(member, listed(a, b, c)) for member in (a, b)], "this cluster exists already")

    def begin_again_unheard(self, *flags):
        """Returns the first members and the added ones, which call only when the former serve."""
        a, b, c, *added = self.grown_cluster()
        for member in added:
            member.process.send_signal(signal.SIGSTOP)
        for member in a, b, c:
            self.empty(member)
        for member in [self.start(member, listed(a, b, c), *flags) for member in (a, b, c)]:
            self.serving(member)
        for member in added:
            member.process.send_signal(signal.SIGCONT)
        return [a, b, c], added

    def test_all_first_members_stop_if_they_have_begun_again_beside_added_ones(self):
        first, added = self.begin_again_unheard()
        for member in first:
            self.assertEqual(member.process.wait(timeout=60), 1)
            self.assertIn("knows it from a cluster that exists", member.log().splitlines()[-1])
        self.assertIn("knows it from a cluster that exists", self.refusal(first[0].start()))
        self.assertTrue(all(member.running() for member in added))

    def test_leftovers_do_not_stop_a_cluster_with_another_token(self):
        first, added = self.begin_again_unheard("--initial-cluster-token=rebuilt")
        until(lambda: added[0].log().count("cluster id mismatch") >= len(first), 60, "its calls")
        for member in first:
            succeeds(lambda: member.put("k", "v"))

    def start_removed(self, member):
        """On an empty disk. Returns the exit code: 1 within a second of its removal, and 3 once its hello is refused."""
        self.empty(member)
        code = member.start().process.wait(timeout=60)
        self.assertIn("was removed", member.log().splitlines()[-1])
        return code

    def test_the_refusal_of_a_hello_is_remembered_too(self):
        a, b, c, *_ = self.grown_cluster()
        for member in b, c:
            self.remove(member, a)
        for member in b, c:
            until(lambda: self.start_removed(member) == 3, 60, "a refused hello")
        a.end()
        self.expect_waiting([b.start(), c.start()], "has met a cluster before")

    def test_a_refusal_is_remembered_until_all_first_members_are_empty(self):
        a, b, c, *added = self.grown_cluster()
        for member in b, c:
            self.remove(member, a)
        for member in b, c:
            self.assertIn(self.start_removed(member), (1, 3))
        a.end()
        self.expect_waiting([b.start(), c.start()], "has met a cluster before")
        for member in a, *added:
            self.empty(member)
        self.expect_one_cluster(a.start(), b)

    def lose_one_disk_beside_a_late_member(self):
        """Only the first member has the data, and it is down. The third has met it, but was never let in."""
        a, b, c = members = [self.member(name) for name in "abc"]
        self.expect_one_cluster(self.start(a, listed(*members)), self.start(b, listed(*members)))
        self.empty(b)
        self.expect_waiting([self.start(c, listed(*members))], "this cluster exists already")
        a.end()
        return members

    def expect_the_first_history(self, a, b, c):
        self.expect_waiting([b.start()], "another member has met a cluster")
        a.start()
        self.assertIn("has already been bootstrapped", self.refusal(b))
        self.assertEqual(self.serving(c).get("k"), "v")

    def test_an_emptied_member_founds_no_cluster_with_one_that_came_late(self):
        self.expect_the_first_history(*self.lose_one_disk_beside_a_late_member())

    def test_nor_does_it_after_a_restart_of_that_one(self):
        a, b, c = self.lose_one_disk_beside_a_late_member()
        c.end()
        c.start()
        until(lambda: c.log().count("member started") == 2, 60, "the restart")
        self.expect_waiting([b.start()], "another member has met a cluster")

    def lose_two_disks(self):
        a, b, c = members = [self.member(name) for name in "abc"]
        for member in [self.start(member, listed(*members)) for member in members]:
            self.serving(member)
        self.empty(b)
        self.empty(c)
        return members

    def refuse(self, members, *flags):
        for member in [self.start(member, *flags) for member in members]:
            self.refusal(member)

    def test_a_refused_join_is_remembered(self):
        a, *empty = members = self.lose_two_disks()
        self.refuse(empty, listed(*members), "--initial-cluster-state=existing")
        a.end()
        self.expect_waiting([self.start(member, listed(*members)) for member in empty], "has met a cluster before")

    def test_members_that_are_told_of_an_existing_cluster_begin_none_without_the_rest(self):
        a, b, _ = members = [self.member(name) for name in "abc"]
        for member in a, b:
            self.stop_while_it_waits(self.start(member, listed(*members)))
        self.expect_waiting([self.start(member, "--initial-cluster-state=existing") for member in (a, b)], "together with all")

    def test_a_start_with_another_token_makes_no_refusal_forgotten(self):
        a, *empty = members = self.lose_two_disks()
        self.refuse(empty, listed(*members))
        self.refuse(empty, listed(*members), "--initial-cluster-token=other")
        a.end()
        self.expect_waiting([self.start(member, listed(*members)) for member in empty], "has met a cluster before")

    def test_a_refused_member_gives_no_empty_backup(self):
        _, b, _ = members = self.lose_two_disks()
        self.refuse([b], listed(*members))
        saved = subprocess.run([KVCTL, "snapshot", "save", "--data-dir", b.data_dir, self.path("backup")],
                               capture_output=True, text=True, timeout=60)
        self.assertNotEqual(saved.returncode, 0)
        self.assertFalse(os.path.exists(self.path("backup")))

    def test_a_member_does_not_take_its_own_answer_for_that_of_another(self):
        a, b = self.member("a"), self.member("b")
        self.start(a, listed(a, b), f"--listen-peer-urls={url(a)},{url(b)}")
        until(lambda: "leads to member" in a.log() or "may vote now" in a.log(), 60, "the end of its patience")
        self.assertNotIn("may vote now", a.log())

    def test_members_with_revoked_certificates_found_no_second_cluster(self):
        a, b, c = members = [self.member(name) for name in "abc"]
        authority = Authority(self.directory, "ca")
        for member in members:
            certificate, key = authority.issue(member.name, member.name)
            own = url(member).replace("http", "https")
            member.flags = [listed(*members).replace("http", "https"), f"--listen-peer-urls={own}", f"--peer-cert-file={certificate}",
                            f"--peer-key-file={key}", f"--peer-trusted-ca-file={authority.ca}"]
        a.flags.append("--peer-crl-file=" + authority.revoke("b", "c"))
        a.start()
        until(lambda: "member started" in a.log(), 60, "the start")
        self.expect_waiting([b.start(), c.start()], "has met a cluster before")

    def founder_without_its_disk(self):
        """Returns it, and the member that it has added."""
        a, b = self.serving(self.start(self.member("a"))), self.member("b")
        a.call("/v3/cluster/member/add", {"peerURLs": [url(b)]}, timeout=60)
        self.serving(self.start(b, listed(a, b), "--initial-cluster-state=existing"))
        self.empty(a)
        return a, b

    def expect_stop_beside_its_cluster(self, member):
        self.assertEqual(member.process.wait(timeout=60), 1)
        self.assertIn("knows it from a cluster that exists", member.log().splitlines()[-1])

    def test_a_founder_without_its_disk_stops_although_it_was_restarted_first(self):
        a, b = self.founder_without_its_disk()
        b.process.send_signal(signal.SIGSTOP)
        self.serving(a.start()).end()
        self.serving(a.start())
        b.process.send_signal(signal.SIGCONT)
        self.expect_stop_beside_its_cluster(a)

    def test_but_no_local_process_stops_a_founder_on_localhost_that_has_users(self):
        a, b = self.founder_without_its_disk()
        b.process.send_signal(signal.SIGSTOP)
        self.serving(a.start()).call("/v3/auth/user/add", {"name": "root", "password": "p"}, timeout=60)
        a.call("/v3/auth/user/grant", {"user": "root", "role": "root"}, timeout=60)
        a.call("/v3/auth/enable", {}, timeout=60)
        b.process.send_signal(signal.SIGCONT)
        until(lambda: not a.running() or "a local process claims" in a.log(), 60, "its hello")
        self.assertIn("token", self.serving(a).call("/v3/auth/authenticate", {"name": "root", "password": "p"}, timeout=60))

    def test_and_although_its_unit_still_forces_a_new_cluster(self):
        a, _ = self.founder_without_its_disk()
        for _ in range(3):
            self.expect_stop_beside_its_cluster(self.start(a, "--force-new-cluster"))

    def test_a_founder_that_crashes_does_not_stop_for_a_member_that_it_has_added(self):
        a, b = self.serving(self.start(self.member("a"))), self.member("b")
        a.call("/v3/cluster/member/add", {"peerURLs": [url(b)]}, timeout=60)
        self.serving(self.start(b, listed(a, b), "--initial-cluster-state=existing"))
        a.end()
        self.expect_one_cluster(a.start(), b)

    def test_a_discovered_member_without_its_disk_is_refused_at_each_start(self):
        discovery = self.registry(2)
        a, b = (self.start(self.member(name), *discovery) for name in "ab")
        self.expect_one_cluster(a, b)
        a.end()
        shutil.rmtree(a.data_dir)
        first = self.refusal(a.start())
        self.assertEqual(self.refusal(a.start()), first)

    def test_it_joins_by_discovery_once_it_has_been_added_again(self):
        discovery = self.registry(3)
        a, b, c = (self.start(self.member(name), *discovery) for name in "abc")
        self.expect_one_cluster(a, b)
        old_id = self.serving(c).call("/v3/maintenance/status", {})["header"]["member_id"]
        c.end()
        shutil.rmtree(c.data_dir)
        self.refusal(c.start())
        for change, request in ("remove", {"ID": old_id}), ("add", {"peerURLs": [url(c)]}):
            def is_accepted():
                with contextlib.suppress(Refused):  # until the members have been connected for a while
                    return a.call("/v3/cluster/member/" + change, request, timeout=60)
            until(is_accepted, 60, change)
        self.assertEqual(self.serving(self.start(c, *discovery, "--initial-cluster-state=existing")).get("k"), "v")

    def test_a_member_that_knows_the_first_members_needs_no_discovery(self):
        a, b = self.member("a"), self.member("b")
        gone = "--discovery-endpoints=127.0.0.1:1", "--discovery-token=t"
        self.stop_while_it_waits(self.start(a, listed(a, b)))
        self.expect_one_cluster(self.start(a, *gone), self.start(b, listed(a, b)))
        a.end()
        shutil.rmtree(self.path("a/state"))  # the log has everything
        self.assertEqual(self.serving(a.start()).get("k"), "v")

    def test_discovery_is_used_after_a_start_that_was_refused(self):
        a, b = self.member("a"), self.member("b")
        self.assertIn("does not contain this member", self.refusal(self.start(a, listed(b))))
        discovery = self.registry(2)
        self.expect_one_cluster(self.start(a, *discovery), self.start(b, *discovery))

    def test_a_log_that_was_begun_below_a_mount_point_costs_no_state(self):
        a, b = self.member("a"), self.member("b")
        self.start(b, listed(a, b))
        self.expect_one_cluster(self.start(a, listed(a, b), "--wal-dir=" + self.path("wal")), b)
        self.assertEqual(a.end(signal.SIGTERM), 0)

        def mount(name):
            shutil.rmtree(self.path(name))
            os.rename(self.path(name + ".disk"), self.path(name))

        for name in "a", "wal":
            os.rename(self.path(name), self.path(name + ".disk"))
        self.refusal(a.start())
        mount("a")
        tables = sorted(os.listdir(self.path("a/state")))
        self.assertIn("Is the disk of --wal-dir mounted?", self.refusal(a.start()))
        self.assertEqual(sorted(os.listdir(self.path("a/state"))), tables)
        mount("wal")
        self.assertEqual(self.serving(a.start()).get("k"), "v")

    def test_a_refused_start_hides_no_data_of_etcd(self):
        a = self.member("a")
        self.refusal(self.start(a, listed(self.member("b"))))
        os.makedirs(self.path("a/member/snap"))
        open(self.path("a/member/snap/db"), "x").close()
        self.assertIn("To convert etcd's data, move", self.refusal(self.start(a)))

    def test_nor_does_one_that_has_waited_for_the_others(self):
        a = self.member("a")
        self.stop_while_it_waits(self.start(a, listed(a, self.member("b"))))
        os.makedirs(self.path("a/member/snap"))
        open(self.path("a/member/snap/db"), "x").close()
        self.assertIn("To convert etcd's data, move", self.refusal(a.start()))

    def test_a_name_and_its_address_are_the_same_peer_url(self):
        a, b = self.member("a"), self.member("b")
        self.serving(self.start(a, listed(a, host="localhost")))
        a.call("/v3/cluster/member/add", {"peerURLs": [url(b, "localhost")], "isLearner": True}, timeout=60)
        wrong_port = f"--initial-cluster=a={url(a)},b=http://127.0.0.1:{free_port()}"
        self.assertIn("has no member with the peer URLs", self.refusal(self.start(b, wrong_port, "--initial-cluster-state=existing")))
        self.start(b, listed(a, b), "--initial-cluster-state=existing")
        until(lambda: "b" in (one.get("name") for one in a.call("/v3/cluster/member/list", {})["members"]), 60, "b has joined")

    def test_a_restore_takes_the_configuration_file_from_the_environment(self):
        old = self.serving(self.start(self.member("old")))
        subprocess.run([KVCTL, f"--endpoints=127.0.0.1:{old.client}", "snapshot", "save", self.path("backup")], check=True, capture_output=True)
        a, b = self.member("a"), self.member("b")
        members = f"initial-cluster: 'a={url(a)},b={url(b)}'"
        # yaml-cpp alone would miss both lines.
        for member, variable, line in (a, "KVD_CONFIG_FILE", f"<<: {{{members}}}"), (b, "ETCD_CONFIG_FILE", f"# all\r{members}"):
            with open(self.path("settings.yml"), "w", encoding="utf-8") as file:
                file.write(f"name: {member.name}\ninitial-advertise-peer-urls: {url(member)}\n{line}\n")
            subprocess.run([KVCTL, "snapshot", "restore", self.path("backup")], check=True, capture_output=True,
                           env={variable: self.path("settings.yml"), "KVD_DEFAULT_DATA_DIR": member.data_dir})
        self.expect_one_cluster(self.start(a), self.start(b))

    def test_a_restore_refuses_the_discovery_in_etcds_file(self):
        with open(self.path("settings.yml"), "w", encoding="utf-8") as file:
            file.write("discovery-config: {token: t, client: {endpoints: ['127.0.0.1:1']}}\n")
        done = subprocess.run([KVCTL, "snapshot", "restore", "backup", "--config-file", self.path("settings.yml")], capture_output=True, text=True)
        self.assertIn("give --initial-cluster", done.stderr)

    def test_and_a_file_that_kvd_would_refuse(self):
        for text, words in (("initial-cluster: ''\n", "is empty"), ("name: 'a\ninitial-cluster: a=http://a:1\n", "a quote is not closed"),
                            ("intial-cluster: a=http://a:1\n", "did you mean initial-cluster?"),
                            ("INITIAL_CLUSTER_TOKEN: a\n", "did you mean initial-cluster-token?"),
                            ("wal_dir: a\n", "did you mean wal-dir?"),
                            ("<<: {datadir: a}\n", "did you mean data-dir?")):
            with open(self.path("settings.yml"), "w", encoding="utf-8") as file:
                file.write(text)
            done = subprocess.run([KVCTL, "snapshot", "restore", "backup", "--config-file", self.path("settings.yml")], capture_output=True, text=True)
            self.assertIn(words, done.stderr)

    def test_but_it_takes_no_setting_of_kvd_for_a_misspelt_one(self):
        flags = set(re.findall(r"^ +--([a-z0-9-]+)", subprocess.check_output([KVD, "--help"], text=True), re.MULTILINE))
        self.assertLessEqual({"initial-cluster-state", "wal-dir"}, flags)
        with open(self.path("settings.yml"), "w", encoding="utf-8") as file:
            file.writelines(f"{flag}:\n" for flag in flags)
        done = subprocess.run([KVCTL, "snapshot", "restore", self.path("no-backup"), "--config-file", self.path("settings.yml")],
                              capture_output=True, text=True)
        self.assertIn("no-backup", done.stderr)

    def test_kvctl_shows_no_password_of_an_endpoint_that_is_not_up(self):
        done = subprocess.run([KVCTL, "--endpoints=http://alice:secret@127.0.0.1:1", "--dial-timeout=100ms", "get", "a"],
                              capture_output=True, text=True)
        self.assertIn("http://alice:xxxxx@127.0.0.1:1", done.stderr)
        self.assertNotIn("secret", done.stderr)


if __name__ == "__main__":
    unittest.main()
