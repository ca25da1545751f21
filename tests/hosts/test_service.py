"""A node as a service of its operating system, and the operator's tools around it."""

import re
import signal
import socket
import subprocess

from network import ROOT, HostsTest, run, wait_until


class Service(HostsTest):
    def test_it_notifies_an_abstract_socket_and_survives_a_hangup(self):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("\0kvraft")
            systemd.settimeout(30)
            # An abstract socket belongs to one network namespace, so the node runs in this one.
            node = subprocess.Popen(
                ["kvnode", "run", "--peers", "127.0.0.1", "--insecure", "--data", self.data("h1")],
                env=self.environment | {"NOTIFY_SOCKET": "@kvraft"},
                stderr=subprocess.DEVNULL,
            )
            self.addCleanup(node.kill)
            wait_until("it is ready", lambda: b"READY=1\nSTATUS=ready" in systemd.recv(4096))
        node.send_signal(signal.SIGHUP)
        run("kvctl", "put", "k", "v", "--endpoints", "127.0.0.1")
        node.terminate()
        self.assertEqual(node.wait(30), 0)

    def test_systemd_may_restart_a_member_whose_address_is_late(self):
        self.command[3:] = [self.network.addresses["h1"], "--insecure"]
        self.scheme = "http"
        self.start("h1")
        self.wait_ready("h1")
        self.stop("h1")
        self.network.change_address("h1")
        self.start("h1")
        self.assertEqual(self.nodes["h1"].child.wait(30), 1)

    def test_a_name_may_have_only_an_ipv6_address(self):
        run("ip", "address", "add", "fd00::1/64", "dev", "br0", "nodad")
        run("ip", "-n", "h1", "address", "add", "fd00::2/64", "dev", "eth0", "nodad")
        self.network.hosts_file.write_text("fd00::2 h1\n")
        self.network.addresses["h1"] = "[fd00::2]"
        self.start_alone()
        self.kvctl("put", "k", "v")

    def test_the_directory_of_etcd_is_refused(self):
        (self.data("h1") / "member/wal").mkdir(parents=True)
        self.start("h1")
        self.assert_refuses("h1", "the data of etcd")
        self.assertEqual([it.name for it in self.data("h1").iterdir()], ["member"])

    def test_a_purge_keeps_volumes(self):
        script = (ROOT / "ops/make/package/debian/postrm").read_text().replace("userdel", "true")
        for path in "/var/lib/kvraft", "/etc/kvraft":
            script = script.replace(path, f"{self.directory}{path}")
        top = self.directory / "var/lib/kvraft"
        (top / "data/log").mkdir(parents=True)
        for volume in top, top / "data":
            run("mount", "--bind", volume, volume)
            self.assertIn("was kept", run("sh", "-c", script, "postrm", "purge").stderr)
            run("umount", volume)
            self.assertTrue((top / "data/log").exists())
        run("sh", "-c", script, "postrm", "purge")
        self.assertFalse(top.exists())

    def test_a_held_version_is_named_when_it_prevents_users(self):
        self.start_alone(KVRAFT_MAX_VERSION=4)
        refused = self.kvctl("user", "add", "root", "--no-password", check=False)
        self.assertIn("version", refused.stderr)

    def test_audit_env_and_dashboards_need_no_supervisor(self):
        self.start_alone(arguments=["--no-client-certificates"])
        self.enable_users()
        audit = "audit", "--admin", "--data", self.data("h1")
        wait_until("the log has the user", lambda: "root" in self.kvctl(*audit).stdout)
        self.assertRegex(self.kvctl("env").stdout, "ETCDCTL_ENDPOINTS=.?https://h1:2379")
        metrics = self.probe("h1", "metrics")[1]
        for dashboard in (ROOT / "dashboards").glob("*.json"):
            if dashboard.stem == "runbooks":
                continue
            source = re.search(r"label_values\((\w+).*, cluster\)", dashboard.read_text())
            self.assertIn(source[1], metrics)
        del self.environment["KVRAFT_CERT"], self.environment["KVRAFT_KEY"]
        refused = self.kvctl("cluster", "status", check=False).stderr
        self.assertIn("user", refused)
        self.assertNotIn("no node answers", refused)

    def test_any_one_host_gives_a_backup_and_keep_spares_other_clusters(self):
        self.start(*self.NAMES, arguments=["--advertise-client", "127.0.0.1:9"])
        self.wait_ready(*self.NAMES)
        for name in self.NAMES:
            save = ["kvctl", "snapshot", "save", "-", "--endpoints", name]
            streamed = subprocess.check_output(save, env=self.environment)
        (self.directory / "backup.snap").write_bytes(streamed)
        self.wipe(*self.NAMES)
        self.restore("h1")
        self.start_alone()
        for name in "a", "b":
            self.kvctl("snapshot", "save", f"{name}.snap", "--keep", "1")
        self.assertEqual(sorted(it.stem for it in self.directory.glob("*.snap")), ["b", "backup"])

    def test_a_host_cannot_stop_while_the_quorum_depends_on_it(self):
        self.start_cluster()
        wait = "cluster", "wait", "--timeout", "1s", "--can-stop"
        self.kvctl(*wait, "h1")
        self.stop("h1")
        self.kvctl("put", "k", "v", "--timeout", "20s")
        self.wait_ready("h2", "h3")
        codes = [self.kvctl(*wait, name, check=False).returncode for name in ["h1", "h2", "h9"]]
        self.assertEqual(codes, [0, 3, 2])
