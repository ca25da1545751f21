"""Measures the catch-up of a follower behind a slow, distant link."""

import collections
import fcntl
import itertools
import multiprocessing
import os
import select
import struct
import time

from network import run, wait_until
from test_slow_links import SlowLinksTest

TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002

# The data of each measurement fills the link for this long.
SECONDS = 20


def open_tap(name):
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH", name.encode(), TAP_WITHOUT_HEADER))
    return tap


def forward(taps, delay):
    """Delays packets like netem, which many kernels lack."""
    packets = collections.deque()
    while True:
        timeout = max(0, packets[0][0] - time.monotonic()) if packets else None
        for tap in select.select(taps, [], [], timeout)[0]:
            packets.append((time.monotonic() + delay, sum(taps) - tap, os.read(tap, 2048)))
        while packets and packets[0][0] <= time.monotonic():
            os.write(*packets.popleft()[1:])


class CatchUp(SlowLinksTest):
    def add_delay(self, name, round_trip):
        run("ip", "link", "delete", self.network.links[name])
        taps = [open_tap("outer"), open_tap("eth0")]
        self.network.links[name] = "outer"
        run("ip", "link", "set", "outer", "master", "br0", "up")
        run("ip", "link", "set", "eth0", "netns", name, "up")
        self.network.change_address(name)
        self.network.publish()
        link = multiprocessing.get_context("fork").Process(
            target=forward, args=[taps, round_trip / 2000]
        )
        link.start()
        self.addCleanup(link.kill)

    def measure(self, source, megabits, round_trip):
        settings = self.directory / "settings.toml"
        settings.write_text("keep_entries = 0" if source == "snapshot" else "")
        self.command += ["--settings", settings]
        leader, follower, _ = self.start_with_roles()
        self.stop(follower)
        count = SECONDS * megabits // 4
        for key in range(count):
            self.put(leader, key, 500_000)
        if source == "snapshot":
            self.kvctl("snapshot", "now", check=False)
        self.add_delay(follower, round_trip)
        self.limit(follower, megabits, "200ms")
        term = self.term()
        self.start(follower)
        wait_until("data arrives", lambda: self.received(follower) > 40_000)
        began = time.monotonic()
        wait_until("it has caught up", lambda: "ready as" in self.nodes[follower].output(), 200)
        share = SECONDS / (time.monotonic() - began)
        self.assertEqual("install" in self.nodes[follower].output(), source == "snapshot")
        print(
            f"\n{source}, {megabits} Mbit/s, {round_trip} ms: {share:.0%} of the link,",
            f"{self.received(follower) / (count * 500_000):.2f} times the data,",
            f"{self.term() - term} elections",
        )


for case in itertools.product(["log", "snapshot"], [1, 10, 100], [2, 200]):
    setattr(CatchUp, "test_{}_{}mbit_{}ms".format(*case), lambda self, it=case: self.measure(*it))
