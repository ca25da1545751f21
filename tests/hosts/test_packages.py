"""Each package, installed outside the checkout, runs a cluster."""

import json
import os
import shutil
from pathlib import Path

from machine import Machine
from network import ROOT, HostsTest, Process, run, wait_until

PACKAGES, INSTALLED = Path(os.environ["PACKAGES"]), Path(os.environ["INSTALLED"])


def package(pattern):
    [path] = PACKAGES.glob(pattern)
    return path


def wait_for_status(machine, text):
    status = lambda: machine.shell("systemctl show -P StatusText kvraft")
    wait_until(f"systemd reports: {text}", lambda: text in status())


class Packages(HostsTest):
    def assert_cluster_works(self):
        self.wait_ready(*self.NAMES)
        self.kvctl("put", "greeting", "hello")
        self.assertEqual(self.json("verify", "--duration", "2s")["verdict"], "valid")

    def assert_programs_work(self, directory):
        """Runs a cluster on three hosts, and the quick start on one."""
        self.environment["PATH"] = f"{directory}:{self.environment['PATH']}"
        self.command[0] = directory / "kvnode"
        self.start(*self.NAMES)
        self.assert_cluster_works()
        local = {key: self.environment[key] for key in ["KVRAFT_HOME", "TMPDIR"]}
        job = "kvctl put k v && kvctl node kill leader && kvctl get k"
        kvctl = directory / "kvctl", "cluster", "run", "-n", "3", "--", "sh", "-c", job
        done = run(*kvctl, env=local | {"PATH": f"{directory}:/usr/bin:/bin"})
        self.assertEqual(done.stdout.splitlines()[-1], "v")

    def test_tarball(self):
        run("tar", "-C", self.directory, "-xf", package("*.tar.gz"))
        [programs] = self.directory.glob("kvraft-*/bin")
        self.assertIn("statically linked", run("ldd", programs / "kvnode", check=False).stdout)
        self.assert_programs_work(programs)

    def test_image(self):
        layout, bundle = self.directory / "image", self.directory / "bundle"
        layout.mkdir()
        run("tar", "-C", layout, "-xf", package("*.oci.tar"))
        [tag] = run("umoci", "list", "--layout", layout).stdout.split()
        for name in self.NAMES:
            run("umoci", "unpack", "--image", f"{layout}:{tag}", f"{bundle}-{name}")
            process = json.loads(Path(f"{bundle}-{name}/config.json").read_text())["process"]
            root, user = Path(f"{bundle}-{name}/rootfs"), "{uid}:{gid}".format(**process["user"])
            self.assertNotEqual(process["user"]["uid"], 0)
            # A container runtime provides these.
            (root / "dev").mkdir()
            run("cp", "-a", "/dev/random", "/dev/urandom", root / "dev")
            run("cp", "/etc/hosts", root / "etc")
            run("cp", "-r", self.directory / "pki/tls" / name, root / "tls")
            run("chown", "-R", user, root / "tls")
            variables = [*process["env"], "KVRAFT_PEERS=h1,h2,h3", "KVRAFT_TLS=/tls"]
            enter = "env", "-i", *variables, "/usr/sbin/chroot", f"--userspec={user}", root
            log = self.directory / f"{name}.log"
            self.nodes[name] = Process(name, [*enter, *process["args"]], log)
        self.assert_cluster_works()

    def install_deb(self, name):
        """Follows "Three hosts in ten minutes" in docs/deploy.md."""
        machine = Machine(name, self.directory / f"{name}.log")
        self.addCleanup(machine.close)
        machine.boot()
        run("cp", package("*.deb"), machine.root / "root")
        run("cp", "-r", self.directory / "pki/tls" / name, machine.root / "root/kvraft-tls")
        manual = (ROOT / "docs/deploy.md").read_text()
        machine.shell(manual.split("On each host, as root:\n\n")[1].split("\n\n")[0])
        return machine

    def test_deb(self):
        h1 = self.install_deb("h1")
        wait_for_status(h1, "waiting: a new cluster needs every host")
        h2, h3 = self.install_deb("h2"), self.install_deb("h3")
        self.assert_cluster_works()
        self.assertIn("Landlock restricts", h1.shell("journalctl --unit kvraft"))
        self.assertEqual(h1.shell("systemd-analyze verify kvraft.service 2>&1"), "")
        self.assertRegex(h1.shell("systemd-analyze security kvraft.service"), r"\d\.\d (OK|SAFE)")

        with self.verified_load():
            h1.shell("systemctl restart kvraft")
            self.wait_ready("h1")
            h2.shell("systemctl kill --signal KILL kvraft")
            wait_until(
                "h2 restarts", lambda: h2.shell("systemctl show -P NRestarts kvraft") == "1\n"
            )
            self.wait_ready("h2")
            h3.cut_power()
            shutil.rmtree(h3.root / "var/lib/kvraft/data")
            h3.boot()
            wait_for_status(h3, "ready as node 4")
        self.assertEqual(self.members(), {"h1": 1, "h2": 2, "h3": 4})

        for step in "systemctl stop kvraft; rm -r /var/lib/kvraft/data", "systemctl start kvraft":
            for machine in h2, h3:
                machine.shell(step)
        wait_for_status(h1, "has no data")
        h1.shell("runuser -u kvraft -- kvctl cluster recover --data /var/lib/kvraft/data --yes")
        self.wait_ready(*self.NAMES)
        self.assertEqual(self.get("greeting"), "hello")

        h1.shell("echo h2,h3 > /etc/kvraft/peers; ! systemctl restart kvraft")
        state = h1.shell("systemctl show -p ActiveState -p ExecMainStatus kvraft").split()
        self.assertEqual(sorted(state), ["ActiveState=failed", "ExecMainStatus=78"])

        h2.shell("apt-get remove --yes kvraft; test -d /var/lib/kvraft/data/log")
        self.assertIsNone(self.probe("h2")[0])
        h2.shell("apt-get purge --yes kvraft")
        left = "find /etc /usr/bin /usr/lib/systemd /var/lib -name '*kvraft*'"
        self.assertEqual(h2.shell(f"{left}; ! grep kvraft /etc/passwd /etc/group"), "")

    def test_cargo_install_from_git(self):
        self.assert_programs_work(INSTALLED / "git/bin")

    def test_cargo_install_from_the_crates(self):
        self.assert_programs_work(INSTALLED / "crates/bin")
