"""A real Kubernetes on one machine, which keeps its objects in the hosts h1, h2 and h3."""

import json
import os
import signal
import subprocess
import time

from network import ROOT, HostsTest, Monitor, run, wait_until

ADDRESS = "10.77.0.1"
SERVICES = "10.96.0.0/24"

CONTAINERD = """version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/busybox:test"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{ bin_dir = "{files}/debian/usr/lib/cni", conf_dir = "{directory}/cni" }}
"""

POD_NETWORK = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "type": "bridge",
    "isDefaultGateway": True,
    "hairpinMode": True,
    "ipam": {"type": "host-local", "subnet": "10.88.0.0/16"},
}

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "cgroupDriver": "cgroupfs",
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "evictionHard": {"nodefs.available": "0%"},
    "failSwapOn": False,
    "imageGCHighThresholdPercent": 100,
    "oomScoreAdj": 0,
    "protectKernelDefaults": True,
    "resolvConf": "",
    # A changed ConfigMap reaches a pod after this time.
    "syncFrequency": "3s",
    "volumePluginDir": "/var/lib/volume-plugins",
}


class KubernetesTest(HostsTest):
    def spawn(self, name, *command):
        with open(self.directory / f"{name}.log", "a") as log:
            child = subprocess.Popen(
                command, stdout=log, stderr=log, cwd=self.directory, env=self.environment
            )
        self.addCleanup(child.wait)
        self.addCleanup(child.kill)
        return child

    def kubectl(self, *arguments, **options):
        return run("kubectl", *arguments, env=self.environment, **options)

    def objects(self, kinds):
        return json.loads(self.kubectl("get", kinds, "-o", "json").stdout)["items"]

    def create(self, kind, name, version="v1", **fields):
        manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
        self.kubectl("create", "--validate=false", "-f", "-", input=json.dumps(manifest))

    def start_api_server(self, *options):
        """Starts the hosts and an API server, with the settings of docs/kubernetes.md."""
        self.command += ["--settings", ROOT / "ops/kube-apiserver.toml"]
        self.start_cluster()
        store = """
            --etcd-servers https://h1:2379,https://h2:2379,https://h3:2379
            --etcd-cafile pki/tls/root/ca.crt --etcd-certfile pki/tls/root/tls.crt
            --etcd-keyfile pki/tls/root/tls.key"""
        return self.spawn_api_server(ADDRESS, *store.split(), *options)

    def spawn_api_server(self, address, *options):
        """Starts an API server that kubectl reaches at `address`. The options name its store."""
        self.environment = {
            name: value for name, value in self.environment.items() if "proxy" not in name.lower()
        } | {"KUBECONFIG": str(self.directory / "kubeconfig"), "HOME": str(self.directory)}
        (self.directory / "tokens.csv").write_text("secret,admin,1,system:masters\n")
        for words in [
            f"set-cluster test --server https://{address}:6443 --insecure-skip-tls-verify",
            "set-credentials admin --token secret",
            "set-context test --cluster test --user admin",
            "use-context test",
        ]:
            self.kubectl("config", *words.split())
        flags = f"""
            --advertise-address {ADDRESS} --cert-dir certs --token-auth-file tokens.csv
            --service-cluster-ip-range {SERVICES} --kubelet-preferred-address-types InternalIP
            --service-account-issuer https://kubernetes.default.svc
            --service-account-key-file pki/tls/root/tls.crt
            --service-account-signing-key-file pki/tls/root/tls.key"""
        server = self.spawn("kube-apiserver", "kube-apiserver", *flags.split(), *options)
        self.wait_for_kubectl("get", "--raw", "/readyz")
        self.wait_for_kubectl("get", "namespace", "default")
        return server

    def wait_for_kubectl(self, *arguments):
        wait_until(arguments, lambda: self.kubectl(*arguments, check=False).returncode == 0, 120)

    def start_node(self):
        """Adds controllers, a scheduler, a kubelet, DNS and volumes."""
        self.assertTrue(os.environ["CGROUPS"], "this test confines the kubelet with cgroup v1")
        (self.directory / "cni").mkdir()
        files = os.environ["KUBERNETES_FILES"]
        for name, text in {
            "containerd.toml": CONTAINERD.format(files=files, directory=self.directory),
            "cni/pods.conf": json.dumps(POD_NETWORK),
            "kubelet.json": json.dumps(KUBELET),
        }.items():
            (self.directory / name).write_text(text)
        run("ip", "route", "add", SERVICES, "dev", "br0")
        for program in "kube-controller-manager", "kube-scheduler":
            self.spawn(program, program, "--kubeconfig=kubeconfig", "--leader-elect=false")
        namespaces = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.spawn("node", "unshare", *namespaces, "bash", ROOT / "tests/hosts/kubernetes-node.sh")
        self.start_dns()
        self.create_volumes()
        self.wait_for_kubectl("wait", "--for=condition=Ready", "node/machine")

    def start_dns(self):
        (self.directory / "dns").mkdir()
        options = f"--no-daemon --no-resolv --no-hosts --local=/#/ --listen-address={ADDRESS}"
        files = "--conf-file=/dev/null", f"--addn-hosts={self.directory}/dns"
        server = self.spawn("dnsmasq", "dnsmasq", *options.split(), *files)

        def publish():
            time.sleep(0.5)
            records = sorted(dns_records(self.objects("services,endpointslices")))
            text = "".join(f"{ip} {name}.default.svc.cluster.local\n" for ip, name in records)
            (self.directory / "dns/hosts").write_text(text)
            server.send_signal(signal.SIGHUP)

        self.enterContext(Monitor(publish))

    def create_volumes(self):
        self.create(
            "StorageClass",
            "local",
            "storage.k8s.io/v1",
            provisioner="kubernetes.io/no-provisioner",
            volumeBindingMode="WaitForFirstConsumer",
        )
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
        for number in range(16):
            path = self.directory / f"volume-{number}"
            path.mkdir()
            spec = {
                "accessModes": ["ReadWriteOnce"],
                "capacity": {"storage": "20Gi"},
                "local": {"path": str(path)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
                "storageClassName": "local",
            }
            self.create("PersistentVolume", path.name, spec=spec)


def dns_records(objects):
    for item in objects:
        if item["kind"] == "Service" and item["spec"]["clusterIP"] != "None":
            yield item["spec"]["clusterIP"], item["metadata"]["name"]
        for endpoint in item.get("endpoints") or []:
            if "hostname" in endpoint and endpoint["conditions"]["ready"]:
                service = item["metadata"]["labels"]["kubernetes.io/service-name"]
                yield endpoint["addresses"][0], f"{endpoint['hostname']}.{service}"
