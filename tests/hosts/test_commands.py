"""kvctl without a supervisor."""

import json
import signal

from network import ROOT, HostsTest, http_get, run, wait_until

SSH = "--ssh", "h1,h2,h3"


class Commands(HostsTest):
    def setUp(self):
        super().setUp()
        self.start_cluster()

    def test_every_kind_of_command_takes_the_same_endpoint(self):
        del self.environment["KVRAFT_ENDPOINTS"]
        one = "--endpoints", "https://h2:2379"
        status = self.json("cluster", "status", *one)
        self.assertEqual((status["health"], len(status["nodes"])), ("ready", 3))
        self.assertIn("h3:2379", self.kvctl(*one, "cluster", "status").stdout)
        lease = self.kvctl("lease", "grant", "60", "-o", "name", *one).stdout.strip()
        self.kvctl("put", "leased", "1", "--lease", lease, *one)
        self.assertIn("greeting", self.kvctl("export", *one).stdout)
        self.assertEqual(self.json("bench", "--duration", "1s", *one)["errors"], 0)
        follower = 1 + status["leader"] % 3
        self.assertEqual(self.json("leader", "transfer", follower, *one)["to"], follower)
        self.kvctl("snapshot", "now", *one)
        for name in "a", "b", "c":
            self.kvctl("snapshot", "save", f"{name}.snap", "--keep", "2", *one)
        self.assertEqual(sorted(it.stem for it in self.directory.glob("*.snap")), ["b", "c"])
        self.assertGreater(self.json("snapshot", "inspect", "c.snap")["keys"], 1)
        for command, code, reason in [
            ("node kill 1", 1, "systemctl or kubectl"),
            ("member add", 1, "joins and gets its vote by itself"),
            ("chaos isolate 1", 1, "--ssh"),
            ("chaos kill 1 --exec true", 1, "systemctl or kubectl"),
            ("chaos isolate 1 --exec /missing", 1, "`/missing` failed"),
            ("verify --faults partition", 2, "--ssh"),
            ("cluster down", 2, "only on this machine"),
        ]:
            refused = self.kvctl(*command.split(), *one, check=False)
            self.assertEqual((refused.returncode, reason in refused.stderr), (code, True), refused)
        self.stop("h3")
        status = self.kvctl("cluster", "status", *one)
        self.assertIn("node 3 is unresponsive (h3:2379: no process is listening)", status.stderr)
        self.assertEqual(self.kvctl("top", "--endpoints", "h3", check=False).returncode, 3)
        self.kvctl("member", "remove", "3", *one)
        self.assertEqual(self.kvctl("member", "list", "-o", "name", *one).stdout, "1\n2\n")

    def test_top_and_the_console_show_the_nodes(self):
        console = self.spawn_kvctl("console", "--no-open")
        self.assertEqual(http_get(console.stdout.readline().strip())[0], 200)
        console.send_signal(signal.SIGINT)
        self.assertEqual(console.wait(30), 0)
        tmux = lambda *words: run(
            "tmux", "-S", self.directory / "tmux", *words, env=self.environment
        )
        tmux("new-session", "-d", "-x", "120", "-y", "30", "kvctl top")
        screen = lambda: tmux("capture-pane", "-p").stdout
        wait_until("top shows the roles", lambda: screen().count("follower") == 2)
        self.stop("h3")
        wait_until("top shows the loss", lambda: "degraded: 2 of 3" in screen())
        tmux("send-keys", "q")
        wait_until("top has ended", lambda: not any((self.directory / "tmp").iterdir()))

    def test_admin_requests_need_the_rights_of_a_user(self):
        self.kvctl("certs", "issue", "alice", "--dir", "pki")
        for user in "root", "alice":
            self.kvctl("user", "add", user, "--no-password")
        self.kvctl("user", "grant-role", "root", "root")
        self.kvctl("auth", "enable")
        alice = "--cert", "pki/tls/alice/tls.crt", "--key", "pki/tls/alice/tls.key"
        self.kvctl("cluster", "wait", *alice)
        for command in "snapshot save s", "leader transfer", "member remove 1":
            denied = self.kvctl(*command.split(), *alice, check=False)
            self.assertIn("permission denied", denied.stderr)
        self.assertEqual(len(self.members()), 3)
        self.kvctl("snapshot", "save", "s")

    def test_a_fault_outlasts_the_command_and_a_restart_of_its_node(self):
        self.kvctl("chaos", "isolate", "3", *SSH)
        self.stop("h3")
        self.start("h3")
        self.assert_waits("h3", "no leader")
        self.assertIn("1 injected faults are active at startup", self.nodes["h3"].output())
        self.assertIn("isolate", self.kvctl("chaos", "status").stdout)
        self.assertIn("--yes", self.kvctl("chaos", "isolate", "2", *SSH, check=False).stderr)
        self.assertIn("healed fault 1", self.kvctl("chaos", "heal", *SSH).stdout)
        self.wait_ready(*self.NAMES)
        self.assertEqual(self.json("chaos", "status")["faults"], [])

    def test_verify_injects_faults_through_ssh(self):
        verify = self.spawn_kvctl("verify", "--duration", "45s", "--yes", "-o", "json", *SSH)

        def has_ended():
            # A disk fault may stop a node, which systemd would start again.
            self.start(*[name for name, node in self.nodes.items() if node.child.poll() == 1])
            return verify.poll() is not None

        wait_until("verify has ended", has_ended, seconds=180)
        output, errors = verify.communicate()
        self.assertEqual(verify.returncode, 0, errors + output)
        self.assertGreater(sum(row["injected"] for row in json.loads(output)["faults"]), 3)

    def test_a_scenario_runs_through_ssh(self):
        scenario = ROOT / "ops/scenarios/hosts/isolated-leader.toml"
        self.assertEqual(self.json("chaos", "run", scenario, *SSH)["verdict"], "valid")
