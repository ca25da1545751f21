"""Hosts as network namespaces on one bridge, and the base class of the tests."""

import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


if os.environ.get("KVRAFT_TEST_NAMESPACES") != "1":
    raise SystemExit("these tests change the network and /etc/hosts: run them with make")


def run(*command, check=True, timeout=180, **options):
    """Runs a command, and fails with its output unless it succeeds."""
    command = [str(word) for word in command]
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, **options)
    if check and done.returncode != 0:
        raise AssertionError(f"{command} exited with {done.returncode}\n{done.stdout}{done.stderr}")
    return done


def wait_until(what, condition, seconds=60):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {seconds} s: {what}")
        time.sleep(0.05)
    return result


def http_get(url):
    """Returns status and body. Like a kubelet, it uses no proxy and verifies no certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    try:
        with urllib.request.build_opener(*handlers).open(url, timeout=3) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError as error:
        return None, str(error)


class Network:
    """A bridge without a route to the outside, and the names of the hosts on it."""

    numbers = itertools.count(2)

    def __init__(self, directory):
        self.addresses, self.names, self.links = {}, {}, {}
        self.hosts_file, sources = directory / "hosts", directory / "nsswitch.conf"
        self.publish()
        sources.write_text("passwd: files\ngroup: files\nhosts: files\n")
        run("mount", "--bind", self.hosts_file, "/etc/hosts")
        run("mount", "--bind", sources, "/etc/nsswitch.conf")
        run(*"ip link add br0 address 02:00:00:00:00:01 type bridge".split())
        run(*"ip address add 10.77.0.1/16 dev br0".split())
        run(*"ip link set br0 up".split())

    def close(self):
        for name in list(self.addresses):
            self.remove(name)
        run(*"ip link delete br0".split())
        run("umount", "/etc/hosts", "/etc/nsswitch.conf")

    def add(self, name):
        link = self.links[name] = f"veth{next(self.numbers)}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", link, "master", "br0", "up")
        for device in "lo", "eth0":
            run("ip", "-n", name, "link", "set", device, "up")
        self.change_address(name)

    def remove(self, name):
        run("ip", "link", "delete", self.links.pop(name))
        run("ip", "netns", "delete", name)
        del self.addresses[name]

    def change_address(self, name):
        address = self.addresses[name] = "10.77.{}.{}".format(*divmod(next(self.numbers), 256))
        run("ip", "-n", name, "address", "flush", "dev", "eth0")
        run("ip", "-n", name, "address", "add", f"{address}/16", "dev", "eth0")

    def publish(self, names=None):
        """Makes each host resolvable by its name, or by its list in `names`."""
        names = {name: [name] for name in self.addresses} if names is None else names
        lines = [f"{self.addresses[host]} {name}\n" for host in names for name in names[host]]
        # In place and at a fixed size, because the file is mounted and may be read at any moment.
        with open(os.open(self.hosts_file, os.O_WRONLY | os.O_CREAT, 0o644), "w") as file:
            file.write(("127.0.0.1 localhost\n" + "".join(lines)).ljust(4095) + "\n")

    @contextlib.contextmanager
    def partition(self, name):
        """Drops all packets between `name` and the other hosts. Clients still reach it."""
        rules = """table inet partition {
            chain input { type filter hook input priority 0; iif eth0 ip saddr != 10.77.0.1 drop; }
            chain output {
                type filter hook output priority 0; oif eth0 ip daddr != 10.77.0.1 drop;
            }
        }\n"""
        run("ip", "netns", "exec", name, "nft", "-f", "-", input=rules)
        yield
        run("ip", "netns", "exec", name, *"nft delete table inet partition".split())


class Process:
    """A program that runs on a host, with that host's name."""

    def __init__(self, host, command, log, environment=None):
        self.log, self.begin = log, log.stat().st_size if log.exists() else 0
        enter = ["ip", "netns", "exec", host, "unshare", "--uts"]
        rename = ["sh", "-c", 'hostname "$0" && exec "$@"', host]
        with open(log, "a") as output:
            self.child = subprocess.Popen(
                [*enter, *rename, *map(str, command)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**os.environ, **(environment or {})},
            )

    def output(self):
        return self.log.read_bytes()[self.begin :].decode()

    def handles(self, number):
        status = Path(f"/proc/{self.child.pid}/status").read_text()
        handled = int(re.search(r"SigCgt:\s*(\w+)", status)[1], 16)
        return bool(handled >> (number - 1) & 1)

    def stop(self):
        # SIGTERM would kill a program that is still starting.
        can_stop = lambda: self.child.poll() is not None or self.handles(signal.SIGTERM)
        wait_until("the program handles SIGTERM", can_stop)
        self.child.terminate()
        code = self.child.wait(30)
        assert code == 0, f"exit code {code}\n{self.output()}"

    def kill(self):
        self.child.kill()
        self.child.wait()


class Monitor:
    """Calls `sample` again and again on another thread, and collects the results."""

    def __init__(self, sample):
        self.samples, self.stopped = [], threading.Event()
        self.thread = threading.Thread(target=self.collect, args=[sample])

    def collect(self, sample):
        while not self.stopped.wait(0.05):
            self.samples.append(sample())

    def __enter__(self):
        self.thread.start()
        return self.samples

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join()


class NetworkTest(unittest.TestCase):
    """A test with a network, a directory and a kvctl of its own."""

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="kvraft-")))
        self.network = Network(self.directory)
        self.addCleanup(self.network.close)
        (self.directory / "tmp").mkdir()
        self.environment = {
            **os.environ,
            "KVRAFT_HOME": str(self.directory / "home"),
            "TMPDIR": str(self.directory / "tmp"),
        }

    def tearDown(self):
        result = self._outcome.result
        if any(test is self for test, _ in result.errors + result.failures):
            for log in sorted(self.directory.glob("*.log")):
                print(f"\n--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n")
        self.assertEqual(list((self.directory / "tmp").iterdir()), [])

    def kvctl(self, *arguments, **options):
        return run("kvctl", *arguments, env=self.environment, cwd=self.directory, **options)

    def json(self, *arguments):
        return json.loads(self.kvctl(*arguments, "-o", "json").stdout)

    def get(self, key, *arguments):
        return self.kvctl("get", key, "--timeout", "20s", *arguments).stdout.strip()

    def members(self):
        """Returns the id of the voter on each host. Fails if there is any other member."""
        self.kvctl("cluster", "wait")
        rows = self.json("member", "list")["members"]
        self.assertEqual({row["role"] for row in rows}, {"voter"})
        members = {row["host"].split(":")[0].split(".")[0]: row["node"] for row in rows}
        self.assertEqual(len(members), len(rows))
        return members

    def spawn_kvctl(self, *arguments):
        child = subprocess.Popen(
            ["kvctl", *map(str, arguments)],
            env=self.environment,
            cwd=self.directory,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        self.enterContext(child)
        self.addCleanup(child.kill)
        return child

    @contextlib.contextmanager
    def verified_load(self, *arguments):
        """Runs `kvctl verify` for the duration of the block, and requires a valid verdict."""
        history = self.directory / "history.jsonl"
        history.unlink(missing_ok=True)
        options = "--faults none --duration 10m --rate 200 -o json --history".split()
        verify = self.spawn_kvctl("verify", *options, history, *arguments)

        def wait_for_progress(size):
            grown = lambda: history.exists() and history.stat().st_size > size + 20_000
            wait_until("the clients make progress", lambda: grown() or verify.poll() is not None)

        wait_for_progress(0)
        if verify.poll() is not None:
            self.fail(verify.stderr.read())
        yield
        wait_for_progress(history.stat().st_size if history.exists() else 0)
        verify.terminate()
        output, errors = verify.communicate(timeout=180)
        self.assertEqual(verify.returncode, 0, errors + output)
        verdict = json.loads(output)
        self.assertEqual(verdict["verdict"], "valid")
        self.assertGreater(sum(row["ok"] for row in verdict["operations"]), 100)


class HostsTest(NetworkTest):
    """A test with the hosts h1, h2 and h3, which all get the same command."""

    NAMES = ["h1", "h2", "h3"]

    def setUp(self):
        super().setUp()
        self.nodes, self.scheme = {}, "https"
        self.addCleanup(lambda: [node.kill() for node in self.nodes.values()])
        self.command = ["kvnode", "run", "--peers", "h1,h2,h3"]
        self.add_hosts(self.NAMES)
        admin = self.directory / "pki/tls/root"
        self.environment |= {
            "KVRAFT_ENDPOINTS": "h1,h2,h3",
            "KVRAFT_CACERT": str(admin / "ca.crt"),
            "KVRAFT_CERT": str(admin / "tls.crt"),
            "KVRAFT_KEY": str(admin / "tls.key"),
            "PATH": f"{self.directory}/bin:{os.environ['PATH']}",
        }
        ssh = self.directory / "bin/ssh"
        ssh.parent.mkdir()
        ssh.write_text(
            f'#!/bin/sh\nshift 3; host=$1; shift\nKVRAFT_DATA="{self.directory}/$host/data" '
            'exec ip netns exec "$host" "$@"\n'
        )
        ssh.chmod(0o755)

    def add_hosts(self, names):
        for name in names:
            self.network.add(name)
        self.network.publish()
        self.kvctl("certs", "hosts", ",".join(names), "--dir", "pki")

    def data(self, name):
        return self.directory / name / "data"

    def start(self, *names, arguments=(), **environment):
        """Starts nodes. The variables stand in for paths that are the same on real hosts."""
        for name in names:
            own = {"KVRAFT_DATA": self.data(name), "KVRAFT_TLS": self.directory / "pki/tls" / name}
            own = {key: str(value) for key, value in (own | environment).items()}
            log = self.directory / f"{name}.log"
            self.nodes[name] = Process(name, [*self.command, *arguments], log, own)

    def start_cluster(self):
        self.start(*self.NAMES)
        self.wait_ready(*self.NAMES)
        self.kvctl("put", "greeting", "hello")

    def stop(self, *names):
        for name in names:
            self.nodes.pop(name).stop()

    def wipe(self, *names):
        for name in names:
            if name in self.nodes:
                self.nodes.pop(name).kill()
            shutil.rmtree(self.data(name))

    def start_alone(self, **options):
        """Starts a cluster that consists of h1."""
        self.command[3] = self.environment["KVRAFT_ENDPOINTS"] = "h1"
        self.start("h1", **options)
        self.wait_ready("h1")

    def enable_users(self):
        self.kvctl("user", "add", "root", "--no-password")
        self.kvctl("user", "grant-role", "root", "root")
        self.kvctl("auth", "enable")

    def restore(self, name, *options, check=True):
        place = "--data", self.data(name), "--host", name
        return self.kvctl("snapshot", "restore", "backup.snap", *place, *options, check=check)

    def probe(self, name, path="ready"):
        return http_get(f"{self.scheme}://{self.network.addresses[name]}:2381/{path}")

    def wait_ready(self, *names, seconds=60):
        is_ready = lambda: all(self.probe(name)[0] == 200 for name in names)
        wait_until(f"{names} are ready", is_ready, seconds)

    def assert_waits(self, name, reason):
        """Checks that a host is alive but not ready, and says why in its probe and its log."""
        is_named = lambda: (answer := self.probe(name))[0] == 503 and reason in answer[1]
        wait_until(f"{name} reports: {reason}", is_named)
        wait_until(f"{name} logs: {reason}", lambda: reason in self.nodes[name].output())
        # A host that stops its node opens its ports again.
        wait_until(f"{name} is alive", lambda: self.probe(name, "health")[0] == 200)

    def assert_status_warns(self, text):
        warnings = lambda: self.kvctl("cluster", "status", check=False).stderr
        wait_until(f"the status warns: {text}", lambda: text in warnings())

    def assert_refuses(self, name, *reasons):
        node = self.nodes.pop(name)
        self.addCleanup(node.kill)
        self.assertEqual(node.child.wait(30), 78, node.output())
        for reason in reasons:
            self.assertIn(reason, node.output())

    def assert_no_log(self, *names):
        self.assertEqual([name for name in names if (self.data(name) / "log").exists()], [])

    def leader(self):
        members = self.members()
        leader = self.json("cluster", "status")["leader"]
        return next(name for name, node in members.items() if node == leader)

    def count_unready(self):
        """A host counts only if it is unready before and after the others were asked."""
        unready = lambda names: [name for name in names if self.probe(name)[0] != 200]
        return len(unready(unready(self.NAMES)))
