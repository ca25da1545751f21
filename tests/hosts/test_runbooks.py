"""The standalone form of each runbook, as written, on hosts that run the unit under systemd."""

import shutil
import textwrap
import unittest
from pathlib import Path

from machine import Machine
from network import ROOT, HostsTest, run, wait_until

MARK = "**Standalone.**"
DATA = "/var/lib/kvraft/data"

# Another user is root only within the namespaces, which then know no further users.
IS_ROOT = Path("/proc/self/uid_map").read_text().split()[2] != "1"

# Stand-ins that enter a host's namespaces instead of connecting to it.
SSH = """#!/bin/sh
while [ "${1#-}" != "$1" ]; do [ "$1" = -o ] && shift; shift; done
pid=$(cat "$(dirname "$0")/$1.pid"); shift
exec nsenter --target "$pid" --all --root --wd env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin \\
    HOME=/root sh -c "cd; $*"
"""
SCP = """#!/bin/bash
set -e
target=${!#}
for file in "${@:1:$#-1}"; do
    ssh "${target%%:*}" "cat > ${target#*:}$(basename "$file")" < "$file"
done
"""

# Steps that no test follows, each with the reason.
SKIPPED = {
    ("access", "If a password"): "it asks for passwords on a terminal",
    ("etcd-members", ""): "it needs etcd, and tests/live/etcd_members covers it",
    ("hosts-disagree", "Read a log"): "it runs on a copy, without a cluster",
    ("violation", "2. Confirm"): "it needs no cluster",
}


def steps(page):
    """Returns the heading and the commands of each step, for a standalone cluster."""
    text = (ROOT / f"ops/runbooks/{page}.md").read_text()
    if f"{MARK} This page does not apply" in text:
        return []
    found, kept, last = [], 0, ""
    for passage in text.split("\n\n"):
        if passage.startswith("#"):
            found.append((passage.lstrip("# "), []))
            kept = 0
        elif passage.startswith(MARK):
            del found[-1][1][kept:]
        elif passage.startswith("    "):
            found[-1][1].append(textwrap.dedent(passage))
            if last.startswith(MARK):
                kept = len(found[-1][1])
        last = passage
    skipped = tuple(heading for at, heading in SKIPPED if at == page)
    return [(name, "\n".join(it)) for name, it in found if it and not name.startswith(skipped)]


@unittest.skipUnless(IS_ROOT, "booting systemd needs root")
class Runbooks(HostsTest):
    # Pages that stop the cluster or change its members, and so have a test of their own.
    DISRUPTIVE = {"certificates", "disagreement", "hosts-disagree", "quorum-loss", "two-leaders"}
    DISRUPTIVE |= {"standalone", "violation"}

    def setUp(self):
        super().setUp()
        for name, script in ("ssh", SSH), ("scp", SCP):
            (self.directory / "bin" / name).write_text(script)
            (self.directory / "bin" / name).chmod(0o755)
        self.environment = {k: v for k, v in self.environment.items() if "proxy" not in k.lower()}
        self.machines = {name: self.install(name) for name in self.NAMES}
        for name, machine in self.machines.items():
            self.bash(f"scp pki/tls/{name}/* {name}:/etc/kvraft/tls/")
            machine.shell("echo h1,h2,h3 > /etc/kvraft/peers; systemctl enable --now kvraft")
        self.wait_ready(*self.NAMES)
        self.kvctl("put", "greeting", "hello")

    def install(self, name):
        """Boots a host with the files of the Debian package, and the programs under test."""
        machine = Machine(name, self.directory / f"{name}.log")
        self.addCleanup(machine.close)
        for source, target in [
            (shutil.which("kvctl"), "usr/bin/kvctl"),
            (shutil.which("kvnode"), "usr/bin/kvnode"),
            (ROOT / "ops/systemd/kvraft.service", "usr/lib/systemd/system/kvraft.service"),
            (ROOT / "ops/make/package/debian/default", "etc/default/kvraft"),
            (ROOT / "ops/make/package/debian/postinst", "root/postinst"),
            # These two say nothing about kvraft.
            (shutil.which("true"), "usr/local/bin/apt"),
            (shutil.which("true"), "usr/local/bin/iostat"),
        ]:
            run("install", "-D", source, machine.root / target)
        machine.boot()
        machine.shell("sh postinst configure; install -d -m 700 /etc/kvraft/tls")
        (self.directory / f"bin/{name}.pid").write_text(machine.pid)
        return machine

    def bash(self, script):
        """Runs `script` after the preparation of standalone.md, and requires its success."""
        script = f"{steps('standalone')[0][1]}\n{script}"
        options = {"env": self.environment, "cwd": self.directory, "timeout": 600}
        done = run("bash", "-e", "-o", "pipefail", "-c", script, input="", **options)
        self.assertNotIn("damaged:", done.stdout)
        self.assertNotIn("` failed", done.stderr)
        return done.stdout

    def follow(self, page, *headings):
        """Runs the steps whose headings begin with one of `headings`, or else all steps."""
        chosen = [it for it in steps(page) if not headings or it[0].startswith(headings)]
        self.assertTrue(len(chosen) >= len(headings), chosen)
        scripts = [script.replace("--duration 5m", "--duration 5s") for _, script in chosen]
        # Node 3 must not lead already, and may have won an election during the earlier steps.
        transfer = "kvctl leader transfer"
        prepared = f"{transfer} 1 || true\n{transfer} 3"
        return "".join(self.bash(it.replace(f"{transfer} 3", prepared)) for it in scripts)

    def assert_serves(self):
        self.wait_ready(*self.NAMES)
        self.assertEqual(self.get("greeting"), "hello")

    def test_the_pages_that_keep_the_cluster_running(self):
        (self.directory / "kvraft_1.deb").touch()
        self.kvctl("put", "what/can/go/1", "now")
        pages = {path.stem for path in (ROOT / "ops/runbooks").glob("*.md")} - self.DISRUPTIVE
        for page in sorted(pages):
            with self.subTest(page):
                if page == "fault-left-in-force":
                    self.bash("kvctl chaos delay 1ms --ssh h1,h2,h3")
                self.follow(page)
                self.assert_serves()
        limit = self.machines["h3"].shell("systemctl show -P LimitNOFILE kvraft")
        self.assertEqual(limit, "131072\n")

    def test_the_journal_says_why_a_node_does_not_start(self):
        self.machines["h3"].shell("echo h1,h2 > /etc/kvraft/peers; ! systemctl restart kvraft")
        wait_until("the exit is logged", lambda: "status=78" in self.follow("crash-looping", "1."))
        self.assertRegex(self.follow("crash-looping", "1."), r"h3 │ \S+ +error: ")
        self.assertIn("node 3 of", self.follow("crash-looping", "3."))
        follower = self.spawn_kvctl("cluster", "logs", "-f", "-n", "1", "--ssh", "h1,h2,h3")
        follower.stdout.readline()
        self.machines["h3"].shell("echo h1,h2,h3 > /etc/kvraft/peers")
        self.follow("crash-looping", "4.")
        self.assertTrue(any("h3 │" in it and "is starting" in it for it in follower.stdout))
        follower.terminate()
        self.assertEqual(follower.wait(30), 130)

    def test_certificates(self):
        self.follow("certificates", "1.", "2.", "If a key")
        self.follow("standalone", "Install certificates")
        self.follow("certificates", "If `tls/authority.json`")
        self.assert_serves()

    def test_quorum_loss(self):
        self.machines["h3"].shell("systemctl stop kvraft")
        self.follow("quorum-loss", "1.")
        for step in f"systemctl stop kvraft; rm -r {DATA}", "systemctl start kvraft":
            for name in "h2", "h3":
                self.machines[name].shell(step)
        wait_until("h1 has no quorum", lambda: self.probe("h1")[0] == 503)
        self.follow("quorum-loss", "2.", "3.")
        self.assert_serves()

    def test_disagreement_and_a_violation(self):
        self.follow("violation")
        self.follow("disagreement")
        self.assert_serves()
        self.assertIn("h2 │", (self.directory / "logs.txt").read_text())

    def test_two_leaders_and_a_restore(self):
        self.kvctl("snapshot", "save", "backup.snap")
        self.kvctl("put", "greeting", "later")
        self.follow("two-leaders")
        self.follow("standalone", "Restore a backup")
        self.assert_serves()

    def test_settings_and_replacements(self):
        (self.directory / "settings.toml").write_text("election_timeout_max_millis = 2500\n")
        self.follow("standalone", "Change a setting", "Replace a node's data")
        self.assertEqual(self.members(), {"h1": 1, "h2": 2, "h3": 4})
        self.follow("hosts-disagree")
        self.assertEqual(self.members(), {"h1": 1, "h2": 2, "h3": 5})
        self.network.add("h4")
        self.network.publish()
        self.install("h4")
        self.follow("standalone", "Move a member")
        self.assertEqual(self.members(), {"h1": 1, "h2": 2, "h4": 6})
