"""Hosts whose links carry a few megabits per second."""

import base64
import json
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from network import HostsTest, run, wait_until


class SlowLinksTest(HostsTest):
    def limit(self, name, megabits, queue="100ms"):
        """Limits the traffic to a host."""
        bucket = f"root tbf rate {megabits}mbit burst {4 + megabits}kb latency {queue}"
        run("tc", "qdisc", "replace", "dev", self.network.links[name], *bucket.split())

    def received(self, name):
        shown = run("ip", "-n", name, "-s", "-j", "link", "show", "eth0").stdout
        return json.loads(shown)[0]["stats64"]["rx"]["bytes"]

    def put(self, host, key, size):
        value = os.urandom(size // 2).hex()
        self.kvctl("put", key, "-", "--endpoints", host, "--timeout", "60s", input=value)

    def term(self):
        return self.json("cluster", "status")["term"]

    def start_with_roles(self):
        """Returns the leader and the two followers."""
        self.start_cluster()
        leader = self.leader()
        return leader, *sorted(set(self.NAMES) - {leader})


class SlowLinks(SlowLinksTest):
    def test_a_large_put_causes_no_election(self):
        leader, *followers = self.start_with_roles()
        term = self.term()
        for name in followers:
            self.limit(name, 2)
        self.put(leader, "large", 1_000_000)
        self.assertEqual(self.term(), term)

    def check_large_put_through_a_follower(self, put: Callable[[str], object]) -> None:
        leader, follower, _ = self.start_with_roles()
        self.limit(leader, 1)
        before = self.received(leader)
        with ThreadPoolExecutor() as pool:
            large = pool.submit(put, follower)
            wait_until("the value is on its way", lambda: self.received(leader) > before + 100_000)
            small = self.json("put", "small", "v", "--endpoints", follower, "--timeout", "60s")
            large.result()
        copies = (self.received(leader) - before) // 1_000_000
        self.assertEqual(copies, 1)
        self.assertGreater(self.json("put", "last", "v")["revision"], small["revision"] + 1)

    def test_a_native_put_travels_once_and_a_small_one_passes_it(self) -> None:
        self.check_large_put_through_a_follower(lambda host: self.put(host, "large", 1_000_000))

    def test_an_etcd_put_outlasts_the_limit_of_etcd_and_a_small_one_passes_it(self) -> None:
        admin = self.directory / "pki/tls/root"
        tls = "--cacert", admin / "ca.crt", "--cert", admin / "tls.crt", "--key", admin / "tls.key"
        value = base64.b64encode(os.urandom(1_000_000)).decode()
        body = json.dumps({"key": "bGFyZ2U=", "value": value})
        curl = "curl", "-sSf", "--noproxy", "*", *tls, "-d", "@-"
        self.check_large_put_through_a_follower(
            lambda host: run(*curl, f"https://{host}:2379/v3/kv/put", input=body)
        )

    def test_a_follower_receives_what_it_missed_once(self):
        leader, follower, _ = self.start_with_roles()
        term = self.term()
        self.stop(follower)
        self.put(leader, "large", 1_400_000)
        self.limit(follower, 1)
        before = self.received(follower)
        self.start(follower)
        wait_until("it has caught up", lambda: "ready as" in self.nodes[follower].output())
        # Heartbeats add more on a slower machine, so `make bench-links` measures the exact ratio.
        copies = (self.received(follower) - before) // 1_400_000
        self.assertEqual(copies, 1)
        self.assertEqual(self.term(), term)

    def test_a_joining_host_serves_nothing_without_a_login(self):
        self.command.append("--no-client-certificates")
        leader, follower, _ = self.start_with_roles()
        for key in "abc":
            self.put(leader, key, 1_000_000)
        self.enable_users()
        self.wipe(follower)
        self.limit(follower, 10)
        self.start(follower)
        curl = "curl", "-skm", "0.5", "--noproxy", "*", f"https://{follower}:2379/v3/kv/range"

        def is_refused():
            answer = run(*curl, "-d", '{"key":"Z3JlZXRpbmc=","serializable":true}', check=False)
            self.assertNotIn("header", answer.stdout)
            return "user name is empty" in answer.stdout

        wait_until("the host asks for a login", is_refused)
