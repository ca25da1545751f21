"""The packages fit other distributions, and say what they contain."""

import contextlib
import email
import os
import platform
import re
import socket
import subprocess
import sys
import unittest
import zipfile
from pathlib import Path
from tempfile import TemporaryDirectory

from network import HostsTest, run, wait_until

PACKAGES = Path(os.environ["PACKAGES"])

FEDORA = """\
passwd: files systemd
group: files [SUCCESS=merge] systemd
hosts: files myhostname mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns
"""
ARCH = """\
passwd: files systemd
group: files [SUCCESS=merge] systemd
hosts: mymachines resolve [!UNAVAIL=return] files myhostname dns
"""

# The bridge of the test's network.
NAME_SERVER = "10.77.0.1"


def package(pattern):
    [path] = PACKAGES.glob(pattern)
    return path


class NameResolution(HostsTest):
    """The static programs, on a system that has systemd's modules and Fedora's configuration."""

    CONFIGURATION = FEDORA

    def setUp(self):
        super().setUp()
        run("tar", "-C", self.directory, "--strip-components=1", "-xf", package("*.tar.gz"))
        self.command[0] = self.directory / "bin/kvnode"
        (self.directory / "nsswitch.conf").write_text(self.CONFIGURATION)
        self.modules = {"LD_LIBRARY_PATH": os.environ["NSS_MODULES"]}
        self.environment |= self.modules
        self.start_name_server()

    def start_name_server(self):
        """Serves the name of h3, which only DNS knows from now on."""
        self.network.publish({"h1": ["h1"], "h2": ["h2"]})
        settings, mount_point = self.directory / "resolv.conf", Path("/etc/resolv.conf").resolve()
        settings.write_text(f"nameserver {NAME_SERVER}\n")
        # The file may be a link into /run, which is empty here.
        if not mount_point.exists():
            mount_point.parent.mkdir(parents=True, exist_ok=True)
            mount_point.touch()
        run("mount", "--bind", settings, mount_point)
        self.addCleanup(run, "umount", mount_point)
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]
        options += ["--local=/#/", f"--listen-address={NAME_SERVER}", "--bind-interfaces"]
        options += [f"--host-record=h3,{self.network.addresses['h3']}"]
        server = subprocess.Popen(["dnsmasq", *options], stderr=subprocess.DEVNULL)
        self.enterContext(server)
        self.addCleanup(server.kill)
        wait_until("the name server answers", lambda: self.system_resolves("h3"))

    def system_resolves(self, name):
        return run("getent", "hosts", name, env=self.environment, check=False).returncode == 0

    def test_hosts_find_each_other_in_the_file_and_in_dns(self):
        self.start(*self.NAMES, **self.modules)
        self.wait_ready(*self.NAMES)
        for name in self.NAMES:
            self.kvctl("put", "greeting", name, "--endpoints", name)
            # Leases use the client of etcd's API.
            self.kvctl("lease", "grant", "60s", "--endpoints", name)
        self.assertEqual(self.get("greeting"), "h3")

    def test_an_unknown_name_is_an_error(self):
        self.assertFalse(self.system_resolves("h9"))
        done = self.kvctl("get", "a", "--timeout", "2s", "--endpoints", "h9", check=False)
        self.assertGreater(done.returncode, 0, "a negative code stands for a signal")
        self.assertIn("cannot look up h9", done.stderr)

    def test_names_of_this_machine_need_no_entry(self):
        self.network.hosts_file.write_text("")
        for variable in "ENDPOINTS", "CACERT", "CERT", "KEY":
            del self.environment[f"KVRAFT_{variable}"]
        self.addCleanup(self.kvctl, "cluster", "down", "--purge")
        self.kvctl("cluster", "up", "-n", "1", "--client-port", "2379")
        for name in "localhost", "node.localhost", socket.gethostname():
            self.assertTrue(self.system_resolves(name), f"myhostname does not know {name}")
            self.kvctl("put", "greeting", name, "--endpoints", name)
            self.kvctl("lease", "grant", "60s", "--endpoints", name)


class NameResolutionOnArch(NameResolution):
    CONFIGURATION = ARCH


class Contents(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(TemporaryDirectory(prefix="kvraft-")))
        run("tar", "-C", self.directory, "--strip-components=1", "-xf", package("*.tar.gz"))
        self.notices = (self.directory / "THIRD-PARTY-NOTICES").read_text()

    def test_the_notices_name_every_crate_that_left_a_trace_in_the_programs(self):
        # The messages of panics have the paths of their source files.
        path = re.compile(rb"/registry/src/[^/]+/([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/")
        programs = b"".join(file.read_bytes() for file in (self.directory / "bin").iterdir())
        crates = {b" ".join(found).decode() for found in path.findall(programs)}
        self.assertGreater(len(crates), 20)
        # A crate's name is in the list, and again above each of its texts.
        lines = set(self.notices.splitlines())
        self.assertEqual(crates - lines, set())
        for text in "GNU LESSER GENERAL PUBLIC LICENSE", "Rust Standard Library", "Jason Evans":
            self.assertTrue(text in self.notices, text)

    def test_every_package_has_the_licence_and_the_notices(self):
        deb, layout, image = (self.directory / name for name in ["deb", "layout", "image"])
        run("dpkg-deb", "--extract", package("*.deb"), deb)
        layout.mkdir()
        run("tar", "-C", layout, "-xf", package("*.oci.tar"))
        [tag] = run("umoci", "list", "--layout", layout).stdout.split()
        run("umoci", "unpack", "--image", f"{layout}:{tag}", image)
        texts = {
            root.name: (root / "usr/share/doc/kvraft/copyright").read_text()
            for root in [deb, image / "rootfs"]
        }
        with self.wheel() as (info, metadata):
            files = [info / "licenses" / name for name in metadata.get_all("License-File")]
            texts["wheel"] = "".join(file.read_text() for file in files)
            self.assertIn("LGPL-2.1-or-later", metadata["License-Expression"])
        licence = (self.directory / "LICENSE").read_text()
        for name, text in texts.items():
            self.assertTrue(text.startswith(licence) and self.notices in text, name)

    @contextlib.contextmanager
    def wheel(self):
        """Yields the wheel's directory of metadata, and its file METADATA."""
        with zipfile.ZipFile(package("*.whl")) as wheel:
            [info] = [it for it in zipfile.Path(wheel).iterdir() if it.suffix == ".dist-info"]
            yield info, email.message_from_string((info / "METADATA").read_text())

    def test_the_wheel_has_only_tags_that_pypi_accepts(self):
        tags = package("*.whl").stem.split("-")[-1].split(".")
        for tag in tags:
            self.assertRegex(tag, r"^(manylinux2014|(many|musl)linux_\d+_\d+)_")
        # pip decides whether these systems, one with glibc and one with musl, can install it.
        for system in "manylinux2014", "musllinux_1_1":
            options = "--no-index", "--only-binary=:all:", "--target", self.directory / system
            tag = f"{system}_{platform.machine()}"
            run(os.environ["PIP"], "install", *options, "--platform", tag, package("*.whl"))

    def test_the_wheel_works_in_a_target_directory(self):
        site = self.directory / "site"
        run(os.environ["PIP"], "install", "--no-index", "--target", site, package("*.whl"))
        variables = {"PYTHONPATH": str(site), "KVRAFT_HOME": str(self.directory / "home")}
        run(sys.executable, "-c", "import kvraft; kvraft.Cluster(1).close()", env=variables)
