"""A real API server of Kubernetes that keeps its objects in kvraft."""

import json

from kubernetes import KubernetesTest
from network import wait_until

BASE = "/api/v1/namespaces/default/"

# Secrets bypass the API server's cache, so their pages and watches come from kvraft itself.
KINDS = {"ConfigMap": "configmaps", "Secret": "secrets"}
UNCACHED = "--watch-cache-sizes=secrets#0"


class ApiServer(KubernetesTest):
    def page(self, path):
        self.wait_for_kubectl("get", "--raw", BASE + path)
        return json.loads(self.kubectl("get", "--raw", BASE + path).stdout)

    def names(self, path):
        return [item["metadata"]["name"] for item in self.page(path)["items"]]

    def add(self, *names):
        for name in names:
            for kind in KINDS:
                self.create(kind, name)

    def events(self, resource):
        lines = (self.directory / f"{resource}.log").read_text().split("\n")[:-1]
        return [json.loads(line)["object"]["metadata"].get("name") for line in lines]

    def test_lists_and_watches_outlast_the_leader_and_a_compaction(self):
        self.start_api_server(UNCACHED, "--etcd-compaction-interval=15s", "--event-ttl=5s")
        for resource in KINDS.values():
            version = self.page(resource)["metadata"]["resourceVersion"]
            path = f"{BASE}{resource}?watch=1&resourceVersion={version}"
            self.spawn(resource, "kubectl", "get", "--raw", path)
        self.add("a", "b")
        self.create("Event", "brief", involvedObject={"namespace": "default"})
        rest = "secrets?continue=" + self.page("secrets?limit=1")["metadata"]["continue"]
        self.add("c")
        self.assertEqual(self.names(rest), ["b"])
        wait_until(
            "the API server compacts",
            lambda: "Expired" in self.kubectl("get", "--raw", BASE + rest, check=False).stderr,
        )
        self.assertNotIn("brief", self.names("events"))
        self.nodes.pop(self.leader()).kill()
        self.assertEqual(self.get("greeting"), "hello")
        self.add("d")
        for resource in KINDS.values():
            self.assertEqual(self.names(resource), list("abcd"))
            wait_until("the watch has all events", lambda it=resource: len(self.events(it)) >= 4)
            self.assertEqual(self.events(resource), list("abcd"))
        self.assertRegex(
            self.kubectl("get", "--raw", "/metrics").stdout,
            r'consistent_read_total\{fallback="false".*resource="configmaps",success="true"',
        )

    def test_a_running_api_server_follows_a_restore(self):
        server = self.start_api_server(UNCACHED)
        self.add("kept")
        self.kvctl("snapshot", "save", "backup.snap")
        self.add("lost")
        self.wipe(*self.NAMES)
        self.restore("h1")
        self.start(*self.NAMES)
        self.wait_ready(*self.NAMES)
        for resource in KINDS.values():
            self.assertEqual(self.names(resource), ["kept"])
        self.add("new")
        cached = "configmaps?resourceVersion=0"
        wait_until("the cache is current", lambda: self.names(cached) == ["kept", "new"])
        self.assertIsNone(server.poll())
