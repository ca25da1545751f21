"""Standalone nodes while addresses change, disks are lost and the network splits."""

import re
import shutil
import socket

from network import HostsTest, Monitor, run, wait_until

FOUNDERS = {"h1": 1, "h2": 2, "h3": 3}


class Hosts(HostsTest):
    def test_identical_flags_found_a_cluster_that_survives_new_addresses(self):
        self.start("h3", "h2")
        self.assert_waits("h2", "a new cluster needs every host")
        self.start("h1")
        self.wait_ready(*self.NAMES)
        self.assertEqual(self.members(), FOUNDERS)
        self.kvctl("put", "greeting", "hello")
        for restarts in False, True:
            if restarts:
                self.stop(*self.NAMES)
            for name in self.NAMES:
                self.network.change_address(name)
            self.network.publish()
            if restarts:
                self.start(*self.NAMES)

            def serves():
                # A node is still ready for a moment after it has lost its connections.
                has_written = self.kvctl("put", "k", "v", "--timeout", "1s", check=False)
                return has_written.returncode == 0 and self.count_unready() == 0

            wait_until("the cluster is ready at its new addresses", serves, seconds=10)
            self.assertEqual((self.members(), self.get("greeting")), (FOUNDERS, "hello"))

    def test_a_wiped_host_rejoins_under_a_new_number(self):
        self.start_cluster()
        with self.verified_load():
            self.wipe("h1")
            self.start("h1")
            self.wait_ready("h1")
            # This time only the log is lost, and the file that names the node stays.
            self.stop("h1")
            shutil.rmtree(self.data("h1") / "log")
            self.start("h1")
            self.wait_ready("h1")
        self.assertEqual(self.members(), FOUNDERS | {"h1": 5})
        self.assertEqual(self.get("greeting", "--stale", "--node", "5"), "hello")

    def test_a_wiped_host_that_reaches_no_peer_founds_nothing(self):
        self.start_cluster()
        self.wipe("h1")
        self.data("h1").with_suffix(".cluster").unlink()
        with self.network.partition("h1"):
            self.start("h1")
            self.assert_waits("h1", "no answer from h2")
            self.assert_no_log("h1")
        self.wait_ready("h1")
        self.assertEqual(self.members(), FOUNDERS | {"h1": 4})

    def test_two_wiped_hosts_wait_until_the_survivor_is_recovered(self):
        self.start_cluster()
        recover = "cluster", "recover", "--data", self.data("h3")
        self.assertIn("has a quorum", self.kvctl(*recover, "--yes", check=False).stderr)
        self.assertEqual(self.get("greeting", "--endpoints", "h3"), "hello")
        self.wipe("h1", "h2")
        self.assert_waits("h3", "no answer from h1")
        self.start("h1", "h2")
        self.assert_waits("h1", "kvctl cluster recover")
        self.assertIn("LOST", self.kvctl(*recover, "--dry-run").stdout)
        self.assert_waits("h3", "h1:2380 has no data")
        self.assert_no_log("h1", "h2")
        self.kvctl(*recover, "--yes")
        self.wait_ready(*self.NAMES)
        self.assertEqual(sorted(self.members().values()), [3, 4, 5])
        self.assertEqual(self.get("greeting"), "hello")

    def test_a_recovery_suspends_a_node_that_opens_its_socket_late(self):
        self.start_cluster()
        self.stop("h1", "h2")
        self.assert_waits("h3", "no answer from h1")
        control, hidden = self.data("h3") / "control.sock", self.data("h3") / "hidden.sock"
        control.rename(hidden)
        recover = self.spawn_kvctl("cluster", "recover", "--data", self.data("h3"), "--dry-run")
        wait_until("the command waits", (self.data("h3") / "maintenance.lock").exists)
        hidden.rename(control)
        _, errors = recover.communicate(timeout=120)
        self.assertEqual(recover.returncode, 0, errors)
        self.assertIn("node 3 is suspended", errors)

    def test_no_cluster_appears_while_no_volume_is_mounted(self):
        self.start_cluster()
        self.stop(*self.NAMES)
        for name in self.NAMES:
            self.data(name).rename(self.directory / name / "volume")
        self.start(*self.NAMES)
        for name in self.NAMES:
            self.assert_waits(name, "Is its volume mounted?")
        self.stop(*self.NAMES)
        self.assert_no_log(*self.NAMES)
        self.wipe(*self.NAMES)
        for name in self.NAMES:
            (self.directory / name / "volume").rename(self.data(name))
        self.start(*self.NAMES)
        self.assertEqual((self.members(), self.get("greeting")), (FOUNDERS, "hello"))

    def test_a_replaced_volume_is_set_aside_when_it_returns(self):
        self.start_cluster()
        self.stop("h2")
        volume = self.data("h2").rename(self.directory / "volume")
        self.start("h2")
        self.wait_ready("h2")
        self.wipe("h2")
        volume.rename(self.data("h2"))
        self.start("h2")
        self.wait_ready("h2")
        self.assertEqual(self.members(), FOUNDERS | {"h2": 5})
        self.assertEqual(len(list(self.data("h2").glob("former-log-*"))), 1)

    def test_a_rolling_restart_is_valid_and_leaves_at_most_one_node_unready(self):
        self.start_cluster()
        with self.verified_load(), Monitor(self.count_unready) as unready:
            for name in self.NAMES:
                self.stop(name)
                self.start(name)
                self.wait_ready(name)
        self.assertEqual(max(unready), 1)

    def test_the_cluster_recovers_from_a_partition(self):
        self.start_cluster()
        leader = self.leader()
        others = [name for name in self.NAMES if name != leader]
        with self.verified_load(), self.network.partition(leader):
            self.assert_waits(leader, "no answer from")
            self.kvctl("put", "during", "it", "--endpoints", ",".join(others), "--timeout", "20s")
            lone = self.kvctl(
                "put", "k", "v", "--endpoints", leader, "--timeout", "1s", check=False
            )
            self.assertEqual(lone.returncode, 3)
        self.assertEqual(self.get("during", "--stale", "--endpoints", leader), "it")

    def test_the_cluster_grows_and_shrinks_with_its_peers_file(self):
        peers = self.directory / "etc/peers"
        peers.parent.mkdir()
        peers.write_text("h1\nh2\nh3\n")
        self.command = ["kvnode", "run", "--peers-file", peers]
        self.start_cluster()
        self.add_hosts(["h4", "h5"])
        longer = peers.with_name("longer")
        longer.write_text("h1,h2,h3,h4,h5")
        self.start("h4", "h5")
        self.assert_refuses("h4", "not among the peers")
        self.assert_refuses("h5", "not among the peers")
        self.command[-1] = longer
        self.start("h4", "h5")
        self.assert_waits("h4", "h4:2380 is not among the peers of")
        shutil.copy(longer, peers.with_name("new")).replace(peers)
        self.wait_ready("h4", "h5")
        self.assertEqual(sorted(self.members().values()), [1, 2, 3, 4, 5])
        self.assertEqual(self.kvctl("member", "retain", "h1,h2,h33", check=False).returncode, 2)
        self.assertEqual(self.json("member", "retain", "h1,h2,h3")["removed"], [4, 5])
        for name in "h4", "h5":
            self.assert_waits(name, "was removed")
        self.assertEqual(self.members(), FOUNDERS)

    def test_a_backup_becomes_a_new_cluster(self):
        self.start_cluster()
        self.kvctl("snapshot", "save", "saved.snap")
        self.wipe(*self.NAMES)
        self.start(*self.NAMES)
        self.assert_waits("h2", "Is its volume mounted?")
        self.stop(*self.NAMES)
        self.kvctl("snapshot", "restore", "saved.snap", "--data", self.data("h2"), "--host", "h2")
        for name in self.NAMES:
            self.data(name).with_suffix(".cluster").unlink()
        self.start(*self.NAMES)
        self.wait_ready(*self.NAMES)
        self.assertEqual((len(self.members()), self.get("greeting")), (3, "hello"))

    def test_one_host_holds_a_new_version_back(self):
        version = lambda: re.search(
            r"\nkvraft_machine_version (\d+)", self.probe("h1", "metrics")[1]
        )[1]
        self.start("h1", "h2")
        self.start("h3", arguments=["--max-version", "5"])
        self.wait_ready(*self.NAMES)
        wait_until("version 5 is enabled", lambda: version() == "5")
        self.assertEqual(self.json("verify", "--duration", "2s")["verdict"], "valid")
        self.assertEqual(version(), "5")
        self.stop("h3")
        self.start("h3")
        wait_until("the next version is enabled", lambda: version() != "5")

    def test_systemd_hears_ready_before_there_is_a_cluster(self):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(str(self.directory / "notify"))
            systemd.settimeout(30)
            self.start("h1", NOTIFY_SOCKET=self.directory / "notify")
            self.assertRegex(systemd.recv(4096).decode(), "READY=1\nSTATUS=waiting: ")
            self.start("h2", "h3")
            wait_until("the status changes", lambda: b"=ready as node 1" in systemd.recv(4096))

    def test_bound_and_advertised_ports_may_differ(self):
        self.command = ["kvnode", "run", "--peers", "h1:7000"]
        ports = "--peer-port 2380 --advertise-client kv.example:443".split()
        self.start("h1", arguments=ports)
        self.wait_ready("h1")
        self.assertEqual(self.json("cluster", "status")["hosts"], {"1": "h1:7000"})
        admin = self.directory / "pki/tls/root"
        tls = "--cacert", admin / "ca.crt", "--cert", admin / "tls.crt", "--key", admin / "tls.key"
        url = "https://h1:2379/v3/cluster/member/list"
        members = lambda: run("curl", "--noproxy", "*", "-sd", "{}", *tls, url).stdout
        wait_until("the client URL is announced", lambda: "https://kv.example:443" in members())
