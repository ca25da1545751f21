"""One history after a recovery, a restore or a start from an old copy."""

import shutil

from network import HostsTest, wait_until


class Generations(HostsTest):
    def setUp(self):
        super().setUp()
        self.start_cluster()

    def token(self):
        return int(self.kvctl("lock", "l", "--", "printenv", "KVRAFT_FENCING_TOKEN").stdout)

    def assert_one_cluster(self, greeting):
        def agree():
            read = ["get", "greeting", "--timeout", "2s", "--endpoints"]
            values = {self.kvctl(*read, name, check=False).stdout.strip() for name in self.NAMES}
            return values == {greeting} and self.count_unready() == 0

        wait_until(f"all hosts serve {greeting}", agree)
        self.assertEqual(sorted(self.members()), self.NAMES)

    def test_old_hosts_that_return_first_cannot_undo_a_recovery(self):
        self.stop(*self.NAMES)
        self.kvctl("cluster", "recover", "--data", self.data("h1"), "--yes")
        self.start("h1")
        self.wait_ready("h1")
        self.kvctl("put", "greeting", "recovered")
        self.stop("h1")
        self.start("h2", "h3")
        self.wait_ready("h2", "h3")
        old_token = self.token()
        self.start("h1")
        self.assert_one_cluster("recovered")
        self.assertGreater(self.token(), old_token)
        self.assertEqual(len(list(self.directory.glob("h?/data/former-log-*"))), 2)

    def test_a_restore_on_every_host_gives_one_cluster_with_higher_tokens(self):
        self.kvctl("snapshot", "save", "backup.snap")
        old_token = [self.token() for _ in range(3)][-1]
        watch = self.spawn_kvctl("watch", "greeting", "--rev", "1", "--timeout", "60s")
        self.assertIn("greeting", watch.stdout.readline())
        self.wipe(*self.NAMES)
        for name in self.NAMES:
            self.restore(name)
        self.start(*self.NAMES)
        self.assert_one_cluster("hello")
        self.assertGreater(self.token(), old_token)
        self.assertRegex(watch.communicate(timeout=60)[1], "cluster|compacted")
        self.assertNotEqual(watch.returncode, 0)

    def test_a_restore_does_not_replace_a_running_cluster(self):
        self.kvctl("snapshot", "save", "backup.snap")
        self.kvctl("put", "greeting", "newer")
        self.wipe("h1")
        self.assertIn("still has the data", self.restore("h1", check=False).stderr)
        self.assert_no_log("h1")
        self.stop("h2", "h3")
        self.restore("h1")
        self.start("h2", "h3", "h1")
        self.assert_waits("h1", "still has the data")
        self.assertEqual(self.get("greeting"), "newer")

    def test_a_recovery_asks_with_the_certificate_of_its_node(self):
        self.stop("h1")
        for variable in "KVRAFT_CACERT", "KVRAFT_CERT", "KVRAFT_KEY":
            del self.environment[variable]
        recover = "cluster", "recover", "--data", self.data("h1"), "--yes"
        self.assertIn("nothing was changed", self.kvctl(*recover, check=False).stderr)
        # Under systemd, the certificate exists only while the node runs.
        shutil.rmtree(self.directory / "pki/tls/h1")
        self.assertIn("pass --cacert", self.kvctl(*recover, "--dry-run").stderr)
        admin = self.directory / "pki/tls/root"
        tls = "--cacert", admin / "ca.crt", "--cert", admin / "tls.crt", "--key", admin / "tls.key"
        self.assertIn("nothing was changed", self.kvctl(*recover, *tls, check=False).stderr)

    def test_two_recoveries_stop_each_other_until_one_is_given_up(self):
        self.stop(*self.NAMES)
        for name in "h1", "h2":
            self.kvctl("cluster", "recover", "--data", self.data(name), "--yes")
        self.start("h1", "h2")
        for name in "h1", "h2":
            self.assert_waits(name, "hosts-disagree")
        self.assert_status_warns("hosts-disagree")
        self.wipe("h2")
        self.data("h2").with_suffix(".cluster").unlink()
        self.start("h2", "h3")
        self.assert_one_cluster("hello")

    def test_an_old_copy_of_a_follower_joins_under_a_new_id(self):
        follower = min(set(self.NAMES) - {self.leader()})
        log, copy = self.data(follower) / "log", self.directory / "copy"
        self.stop(follower)
        shutil.copytree(log, copy)
        self.kvctl("put", "greeting", "newer")
        self.start(follower)
        self.assert_one_cluster("newer")
        self.stop(follower)
        shutil.rmtree(log)
        copy.rename(log)
        self.start(follower)
        self.assert_one_cluster("newer")
        self.assertEqual(self.members()[follower], 4)
        self.assertIn("old copy", self.nodes[follower].output())

    def test_a_restarted_node_without_a_leader_denies_no_key(self):
        self.stop(*self.NAMES)
        self.start("h1")
        self.assert_waits("h1", "no answer from")
        read = self.kvctl("get", "greeting", "--stale", "--timeout", "2s", check=False)
        self.assertEqual(read.returncode, 3, read)

    def test_a_survivor_keeps_its_data_under_a_new_name(self):
        self.assert_one_cluster("hello")
        self.stop(*self.NAMES)
        self.add_hosts(["h4"])
        (self.directory / "h1").rename(self.directory / "h4")
        self.command[-1] = "h4"
        self.start("h4")
        self.assert_refuses("h4", "--host h4")
        self.kvctl("cluster", "recover", "--data", self.data("h4"), "--host", "h4", "--yes")
        self.start("h4")
        self.wait_ready("h4")
        self.assertEqual(self.get("greeting", "--endpoints", "h4"), "hello")
