"""A real API server of Kubernetes whose objects move from etcd to kvraft."""

import json
import os

from kubernetes import KubernetesTest
from network import ROOT, run, wait_until

STORE = "127.0.0.1:2379"
SECRETS = "/api/v1/namespaces/default/secrets"


class FromEtcd(KubernetesTest):
    def etcdctl(self, *arguments):
        done = run(os.environ["ETCDCTL"], "--endpoints", STORE, "-w", "json", *arguments)
        return json.loads(done.stdout)

    def start_store(self, name, *command):
        store = self.spawn(name, *command)

        def answers():
            return self.kvctl("scan", "--count-only", check=False).returncode == 0

        wait_until(f"{name} answers", answers)
        return store

    def start_server(self):
        # Secrets bypass the API server's cache, so their history comes from the store itself.
        options = "--watch-cache-sizes=secrets#0", "--endpoint-reconciler-type=none"
        return self.spawn_api_server("127.0.0.1", f"--etcd-servers=http://{STORE}", *options)

    def test_an_api_server_continues_on_the_snapshot_of_its_etcd(self):
        for name in "KVRAFT_CACERT", "KVRAFT_CERT", "KVRAFT_KEY":
            del self.environment[name]
        self.environment["KVRAFT_ENDPOINTS"] = STORE
        urls = [f"--{kind}-client-urls=http://{STORE}" for kind in ("listen", "advertise")]
        etcd = self.start_store("etcd", os.environ["ETCD"], *urls)
        server = self.start_server()
        self.create("Secret", "kept")
        self.create("Event", "leased", involvedObject={"namespace": "default"})
        secrets = self.objects("secrets")
        self.create("Secret", "deleted")
        self.kubectl("delete", "secret", "deleted")
        server.kill()
        server.wait()

        self.kvctl("snapshot", "save", "backup.snap")
        revision = self.json("snapshot", "inspect", "backup.snap")["revision"]

        def everything():
            return self.etcdctl("get", "", "--prefix")

        before = everything()
        etcd.terminate()
        etcd.wait()
        self.restore("127.0.0.1")
        node = "kvnode", "run", "--peers=127.0.0.1", "--insecure", "--data", self.data("127.0.0.1")
        self.start_store("kvnode", *node, "--settings", ROOT / "ops/kube-apiserver.toml")
        after = everything()
        self.assertGreater(len(before["kvs"]), 50)
        self.assertEqual(after["kvs"], before["kvs"])
        self.assertEqual([it["header"]["revision"] for it in (before, after)], [revision] * 2)
        self.assertGreater(after["header"]["raft_term"], before["header"]["raft_term"])

        self.start_server()
        self.assertEqual(self.objects("secrets"), secrets)
        self.kubectl("label", "secret", "kept", "store=kvraft")
        version = secrets[0]["metadata"]["resourceVersion"]
        path = f"{SECRETS}?watch=1&resourceVersion={version}"
        self.spawn("watch", "kubectl", "get", "--raw", path)

        def lines():
            return (self.directory / "watch.log").read_text().split("\n")[:-1]

        wait_until("the watch has the events of both stores", lambda: len(lines()) >= 3)
        kinds = [json.loads(line)["type"] for line in lines()]
        self.assertEqual(kinds, ["ADDED", "DELETED", "MODIFIED"])
