"""Mistakes of operators. Each is refused or waited for, and none creates a second cluster."""

import glob
import shutil

from network import HostsTest, run, wait_until


class BadInput(HostsTest):
    def test_a_wrong_command_is_refused(self):
        for command, reason in [
            ("--peers h1,h2,H1", "h1:2380 is listed twice"),
            ("--peers h2,h3,h4", "this host, h1, is not among the peers"),
            ("--peers h1;h2", "not a valid address"),
            ("--peers-file /missing", "/missing: cannot read the hosts"),
            ("--peers h1 --tls /missing", "kvctl certs hosts"),
            ("--peers h1 --cluster-file /missing/file", "--cluster-file"),
        ]:
            self.command = ["kvnode", "run", *command.split()]
            self.start("h1")
            self.assert_refuses("h1", reason)
        unprotected = run("kvnode", "run", "--peers", "h1", check=False)
        self.assertEqual((unprotected.returncode, "--insecure" in unprotected.stderr), (78, True))

    def test_a_list_that_cannot_found_a_cluster_is_waited_for(self):
        self.scheme, address = "http", self.network.addresses["h2"]
        for peers, reason in [
            ("h1,h2,nowhere", "cannot look up nowhere"),
            ("h1,h2", "needs an odd number of hosts"),
            (f"h1,h2,{address}", "a host is listed twice"),
        ]:
            self.command = ["kvnode", "run", "--insecure", "--peers", peers]
            self.start("h1", "h2")
            self.assert_waits("h1", reason)
            self.stop("h1", "h2")
            self.assert_no_log("h1", "h2")

    def test_two_hosts_that_are_first_in_their_lists_found_nothing(self):
        self.add_hosts(["h4"])
        self.start("h1", "h3")
        self.command[-1] = "h2,h3,h4"
        self.start("h2", "h4")
        for name in "h1", "h2":
            self.assert_waits(name, "the same list on every host")
        self.assert_no_log(*self.nodes)

    def test_a_volume_of_another_cluster_or_host_is_not_used(self):
        self.start_cluster()
        self.stop(*self.NAMES)
        foreign = shutil.move(self.directory / "h1", self.directory / "foreign") / "data"
        for name in "h2", "h3":
            shutil.rmtree(self.directory / name)
        self.start_cluster()
        self.stop("h1", "h2")
        self.start("h2", KVRAFT_DATA=self.data("h1"))
        self.assert_refuses("h2", "has the data of h1:2380, but this host is h2:2380")
        self.start("h2")
        self.wipe("h1")
        foreign.rename(self.data("h1"))
        self.start("h1")
        self.assert_refuses("h1", "says that this host belongs to cluster", "the right volume")
        memory = self.data("h1").with_suffix(".cluster")
        memory.unlink()
        self.start("h1")
        self.assert_waits("h1", "but h2:2380 that of cluster")
        self.assertEqual(memory.read_text(), "")
        self.assert_status_warns("that of cluster")

    def test_a_node_with_the_certificate_of_another_is_refused(self):
        self.start_cluster()
        tls = self.directory / "pki/tls"
        self.stop("h3")
        self.start("h3", KVRAFT_TLS=tls / "h2")
        self.assert_refuses("h3", "is for h2, but this host is h3")
        # A node that believes to be on h2 accepts that certificate, so its peers must check too.
        (self.data("h3") / "host.json").unlink()
        self.start("h3", KVRAFT_TLS=tls / "h2", KVRAFT_HOST="h2")
        log = self.nodes["h1"].output
        wait_until("h1 refuses h3's messages", lambda: "but its certificate" in log())
        self.assertRegex(log(), "claims to be node 3 at .*h3:2380, but its certificate .* for h2")

    def test_a_host_with_the_name_of_a_member_does_not_replace_it(self):
        self.start_cluster()
        if self.leader() == "h2":
            self.kvctl("leader", "transfer", "1")
        self.add_hosts(["h4"])
        self.start("h4", arguments=["--host", "h2"], KVRAFT_TLS=self.directory / "pki/tls/h2")
        self.assert_waits("h4", "another process answers at h2:2380")
        self.assertEqual(self.members()["h2"], 2)

    def test_a_clock_that_is_ten_minutes_off_is_named(self):
        [library] = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        self.start("h1", "h2")
        self.start("h3", LD_PRELOAD=library, FAKETIME="-10m", FAKETIME_DONT_FAKE_MONOTONIC="1")
        self.wait_ready(*self.NAMES)
        self.assertRegex(self.nodes["h1"].output(), "the clock of h3:2380 is (9m|10m).* behind")
        # Durations travel, so the fault ends on time on h3 too.
        self.kvctl("chaos", "isolate", "3", "--for", "4s", "--ssh", "h3")
        self.assertEqual(len(self.json("chaos", "status", "--endpoints", "h3")["faults"]), 1)
        self.assert_waits("h3", "leader")
        self.wait_ready("h3")

    def test_a_full_volume_is_waited_for(self):
        self.data("h2").mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", "size=1m", "volume", self.data("h2"))
        self.addCleanup(run, "umount", "--lazy", self.data("h2"))
        self.start(*self.NAMES)
        self.assert_waits("h1", "is full")
        self.assert_no_log(*self.NAMES)
        run("mount", "-o", "remount,size=1g", self.data("h2"))
        self.wait_ready(*self.NAMES)
