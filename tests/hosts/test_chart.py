"""The Helm chart: its manifests, and a release on a real Kubernetes."""

import json
import subprocess
import tempfile
import tomllib
import unittest

import yaml
from kubernetes import KubernetesTest
from network import ROOT, Monitor, run, wait_until

CHART = ROOT / "ops/helm/kvraft"
DOMAIN = "kv-peers.default.svc.cluster.local"
DATA = "--data", "/var/lib/kvraft/data"

# The three newest versions of Kubernetes.
VERSIONS = ["1.35", "1.36", "1.37"]

EVERYTHING = "--set", "backup.enabled=true,serviceMonitor.enabled=true,maxVersion=5"
EVERYTHING += "--set", "maxTxnOps=1000,maxRequestBytes=10MiB"
CERT_MANAGER = "--set", "tls.source=cert-manager,tls.issuer.name=ca,antiAffinity=preferred"
PLAIN = "--set", "tls.source=none,replicas=5,storage.className=fast"

ONE_MACHINE = (
    "image.repository=localhost/kvraft,image.tag=test,antiAffinity=preferred,"
    "resources.requests.cpu=100m,storage.className=local,"
    "backup.enabled=true,backup.keep=2,backup.className=local,backup.image=localhost/busybox:test"
)

FOUNDERS = {"kv-0": 1, "kv-1": 2, "kv-2": 3}


def render(*options):
    """Returns the manifests of the release `kv`, by kind and name."""
    documents = yaml.safe_load_all(run("helm", "template", "kv", CHART, *options).stdout)
    return {(it["kind"], it["metadata"]["name"]): it for it in documents if it}


class Manifests(unittest.TestCase):
    def test_they_pass_the_lint_and_the_schemas(self):
        versions = [word for version in VERSIONS for word in ["-k", version]]
        for options in (), EVERYTHING, CERT_MANAGER + EVERYTHING, PLAIN + EVERYTHING:
            run("helm", "lint", "--strict", CHART, *options)
            manifests = render(*options, "--is-upgrade")
            # Operators define these two kinds, so Kubernetes has no schemas for them.
            own = [
                it
                for key, it in manifests.items()
                if key[0] not in ["Certificate", "ServiceMonitor"]
            ]
            with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
                yaml.safe_dump_all(own, file)
                file.flush()
                checked = run("kubernetes-validate", "--strict", *versions, file.name)
            self.assertEqual(checked.stdout.count("passed"), len(own) * len(VERSIONS), checked)

    def test_scrapes_are_as_frequent_as_the_dashboards_need(self) -> None:
        for options, interval in [
            ((), "5s"),
            (("--set", "serviceMonitor.interval=null"), "5s"),
            (("--set", "serviceMonitor.interval=2s"), "2s"),
        ]:
            monitor = render(*EVERYTHING, *options)["ServiceMonitor", "kv"]
            self.assertEqual(monitor["spec"]["endpoints"][0]["interval"], interval)

    def test_the_service_is_an_allowed_host_unless_the_settings_name_others(self) -> None:
        for settings, host in [
            ("", "kv"),
            ("clients.max_connections = 9", "kv"),
            ("[clients]\nmax_connections = 9\n# allowed_hosts = []", "kv"),
            ("[clients.audit]\nfiles = 9", "kv"),
            ('clients.allowed_hosts = ["own"]', "own"),
            ('[clients]\nallowed_hosts = ["own"]', "own"),
        ]:
            config = render("--set-literal", f"settings={settings}")["ConfigMap", "kv"]
            clients = tomllib.loads(config["data"]["settings.toml"])["clients"]
            self.assertEqual(clients["allowed_hosts"][0], host, settings)

    def test_wrong_values_are_refused(self):
        for value, reason in [
            ("replicas=4", "odd number"),
            ("tls.source=vault", "tls.source must be"),
            ("tls.source=cert-manager", "tls.issuer.name"),
            ("antiAffinity=no", "antiAffinity must be"),
            ("founding.window=soon", "soon"),
        ]:
            self.assertIn(
                reason, run("helm", "template", CHART, "--set", value, check=False).stderr
            )


class Release(KubernetesTest):
    def helm(self, *arguments):
        run("helm", *arguments, "--timeout", "150s", env=self.environment)

    def upgrade(self, *options):
        self.helm("upgrade", "kv", CHART, "--reuse-values", *options)

    def inside(self, pod, *arguments, **options):
        """Runs kvctl in a pod."""
        options.setdefault("stdin", subprocess.DEVNULL)
        return self.kubectl("exec", "-i", pod, "--", "kvctl", *arguments, **options)

    def voters(self, count=3):
        """Waits for a healthy cluster with its data, and returns the id of each pod."""

        def settled():
            listed = self.inside("kv-0", "member", "list", "-o", "json", check=False)
            rows = json.loads(listed.stdout)["members"] if listed.returncode == 0 else []
            return [row["role"] for row in rows] == ["voter"] * count and rows

        self.kubectl("rollout", "status", "statefulset/kv")
        self.kubectl("wait", f"--for=jsonpath={{.status.replicas}}={count}", "statefulset/kv")
        wait_until(f"{count} voters", settled)
        self.inside("kv-0", "cluster", "wait")
        self.assertEqual(self.inside("kv-0", "get", "greeting").stdout.strip(), "hello")
        return {row["host"].split(".")[0]: row["node"] for row in settled()}

    def lose_volumes(self, *pods):
        self.kubectl("cordon", "machine")
        self.kubectl("delete", "pvc", "--wait=false", *[f"data-{pod}" for pod in pods])
        self.kubectl("delete", "pod", "--now", *pods)
        self.kubectl("uncordon", "machine")

    def wait_for_status(self, pod, text):
        def is_shown():
            status = self.inside(pod, "cluster", "status", check=False)
            return text in status.stdout + status.stderr

        wait_until(f"kvctl in {pod} says: {text}", is_shown)

    def test_its_whole_life(self):
        self.start_api_server()
        self.start_node()
        steps = [self.install, self.new_addresses, self.rollback, self.rollout]
        for step in steps + [self.rollout_with_a_missing_pod, self.recovery, self.backups]:
            print(step.__name__, end=" ", flush=True)
            try:
                step()
            except Exception:
                print(self.kubectl("get", "pods,pvc,events").stdout)
                pods = "-l", "app.kubernetes.io/name=kvraft"
                print(self.kubectl("logs", "--prefix", *pods, check=False).stdout)
                raise

    def install(self):
        self.helm("install", "kv", CHART, "--set", ONE_MACHINE, "--wait")
        self.inside("kv-1", "put", "greeting", "hello")
        self.inside("kv-1", "user", "add", "root", "--no-password")
        self.inside("kv-1", "user", "grant-role", "root", "root")
        self.inside("kv-1", "auth", "enable")

    def new_addresses(self):
        self.kubectl("delete", "pod", *FOUNDERS)
        self.assertEqual(self.voters(), FOUNDERS)

    def rollback(self):
        self.upgrade("--set", "replicas=7")
        self.voters(7)
        self.upgrade("--set", "replicas=5")
        self.voters(5)
        self.helm("rollback", "kv", "1")
        self.assertEqual(self.voters(), FOUNDERS)
        deadlines = {it.get("data", {}).get("cluster") for it in self.objects("configmaps")}
        self.assertEqual(deadlines - {None}, {"found_until = 0"})

    def rollout(self):
        ready = lambda: self.objects("statefulsets")[0]["status"].get("readyReplicas", 0)
        with Monitor(ready) as counts:
            self.upgrade("--set", "settings=keep_entries = 5000")
            self.assertEqual(self.voters(), FOUNDERS)
        self.assertEqual(min(counts), 2)

    def rollout_with_a_missing_pod(self):
        self.kubectl("cordon", "machine")
        self.kubectl("delete", "pod", "kv-0")
        self.kubectl("rollout", "restart", "statefulset/kv")
        self.kubectl("wait", "--for=jsonpath={.metadata.deletionTimestamp}", "pod/kv-2")
        # The deleted pod keeps the quorum for as long as this load runs.
        self.inside("kv-1", "bench", "--duration", "10s", "--clients", "1")
        self.inside("kv-1", "put", "during", "rollout")
        self.kubectl("uncordon", "machine")
        self.assertEqual(self.voters(), FOUNDERS)

    def recovery(self):
        self.lose_volumes("kv-0")
        self.assertGreater(self.voters()["kv-0"], 7)
        self.lose_volumes("kv-0", "kv-1")
        self.wait_for_status("kv-0", "kvctl cluster recover")
        self.inside("kv-2", "cluster", "recover", *DATA, "--yes")
        self.assertGreater(self.voters()["kv-1"], 7)

    def backups(self):
        for job in "first", "second", "third":
            self.kubectl("create", "job", job, "--from=cronjob/kv-backup")
            self.kubectl("wait", "--for=condition=Complete", f"job/{job}")
        files = "exec", "deploy/kv-backups", "--"
        names = self.kubectl(*files, "ls", "-t").stdout.split()
        self.assertEqual([name.split("-")[0] for name in names], ["third", "second"])
        backup = self.directory / "backup.snap"
        fetch = ["kubectl", *files, "cat", names[0]]
        backup.write_bytes(subprocess.check_output(fetch, env=self.environment))
        self.inside("kv-0", "put", "greeting", "a mistake")
        with backup.open() as file:
            self.inside("kv-0", "snapshot", "inspect", "-", stdin=file)

        self.kubectl("delete", "statefulset", "kv")
        nodes = "-l", "app.kubernetes.io/instance=kv,app.kubernetes.io/component=node"
        self.kubectl("delete", "pod,pvc", "--now", *nodes)
        self.upgrade()
        self.wait_for_status("kv-0", "Is its volume mounted?")
        with backup.open() as file:
            host = "--host", f"kv-0.{DOMAIN}"
            self.inside("kv-0", "snapshot", "restore", "-", *DATA, *host, stdin=file)
        self.voters()
