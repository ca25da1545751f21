"""A rolling upgrade of hosts from the released version, whose nodes have configuration files."""

import os
import re
from pathlib import Path

from network import HostsTest, Monitor, Process, http_get, run, wait_until

RELEASED = Path(os.environ["RELEASE_PROGRAMS"]) / "kvnode"

# Newest versions of the state machine that the released and the current program support.
RELEASED_VERSION = int(os.environ["RELEASED_VERSION"])
LATEST_VERSION = int(os.environ["LATEST_VERSION"])


class Upgrade(HostsTest):
    def setUp(self):
        super().setUp()
        self.scheme, addresses = "http", self.network.addresses
        for variable in "KVRAFT_CACERT", "KVRAFT_CERT", "KVRAFT_KEY":
            del self.environment[variable]
        # A node with a configuration file serves other hosts only its native API.
        self.environment["KVRAFT_ENDPOINTS"] = ",".join(
            f"tcp:{it}:2379" for it in addresses.values()
        )
        self.command = ["kvnode", "run", "--insecure", "--peers", ",".join(addresses.values())]
        members = self.directory / "members.toml"
        member = '[[member]]\nid = {}\naddress = "tcp:{}:2380"\n'.format
        members.write_text("".join(member(*it) for it in enumerate(addresses.values(), 1)))
        for node, (name, address) in enumerate(addresses.items(), 1):
            data = self.data(name)
            data.mkdir(parents=True, mode=0o700)
            (self.directory / address).symlink_to(name)
            self.config(name).write_text(
                f'cluster_name = "old"\ncluster = 7\nnode = {node}\ndirectory = "{data}"\n'
                f'peer = "tcp:{address}:2380"\nclient = "tcp:{address}:2379"\n'
                f'control = "unix:{data}/control.sock"\nhttp = "127.0.0.1:2381"\n'
                "heartbeat_millis = 100\n"
                "election_timeout_min_millis = 1000\nelection_timeout_max_millis = 2000\n"
            )
            run(RELEASED, "init", "--config", self.config(name), "--initial", members)
            self.start_released(name)

    def config(self, name):
        return self.directory / name / "node.toml"

    def start_released(self, name):
        command = RELEASED, "run", "--config", self.config(name)
        self.nodes[name] = Process(name, command, self.directory / f"{name}.log")

    def probe(self, name, path="ready"):
        curl = "curl", "--noproxy", "*", "-sw", "%{http_code}", f"127.0.0.1:2381/{path}"
        answer = run("ip", "netns", "exec", name, *curl, check=False).stdout
        return int(answer[-3:]), answer[:-3]

    def version(self, name):
        metrics = http_get(f"http://{self.network.addresses[name]}:2381/metrics")[1]
        return int(re.search(r"^kvraft_machine_version\S* (\d+)", metrics, re.MULTILINE)[1])

    def roll(self, start):
        for name in self.NAMES:
            self.stop(name)
            start(name)
            self.wait_ready(name)

    def test_there_is_a_way_back_until_the_new_version_is_enabled(self):
        self.wait_ready(*self.NAMES)
        self.kvctl("put", "greeting", "hello")
        control = "--exec", f"kvnode control --data {self.directory}/{{host}}/data"
        held = lambda name: self.start(name, KVRAFT_MAX_VERSION=RELEASED_VERSION)
        load = self.verified_load("--workloads", "register,cas,multi-key", *control)
        with load, Monitor(self.count_unready) as unready:
            self.roll(held)
            self.assertEqual(self.version("h1"), RELEASED_VERSION)
            self.roll(self.start_released)
            self.roll(self.start)
            wait_until("the new version is enabled", lambda: self.version("h1") == LATEST_VERSION)
        self.assertEqual(max(unready), 1)
        self.assertEqual(self.get("greeting"), "hello")
        self.stop("h1")
        self.start_released("h1")
        if LATEST_VERSION > RELEASED_VERSION:
            self.assert_refuses("h1")
        else:
            self.wait_ready("h1")
