"""A temporary cluster."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import Literal, Self

from ._client import Client
from ._fault import Fault
from ._kvctl import Kvctl, KvctlError

# The cluster lasts as long as this script. Its input ends even if Python is killed.
HOLDER = 'printf "%s\\n" "$KVRAFT_HOME" "$KUBECONFIG"; read -r _; true'


class Cluster:
    """A ready cluster of real processes. `close` removes it with all its data.

    `settings` are those of cluster.toml, such as `{"timings.heartbeat_millis": 20}`. `env` is the
    environment of kvctl: set KVRAFT_USER in it after enabling authentication.

    With `engine="etcd"`, the nodes are the `etcd` on PATH or the program `binary`, and each gets
    the `etcd_flags`, such as `["--max-txn-ops=16"]`.

    With `kubernetes=True`, an API server runs on the cluster as the client `kube-apiserver`.
    `kubeconfig` is then the path of a kubeconfig for the client `admin`, and `kubernetes_env` has
    the variables that point a program to it. Each other `client` has a kubeconfig of its own.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        tls: bool = False,
        settings: Mapping[str, object] | None = None,
        engine: Literal["kvraft", "etcd"] = "kvraft",
        binary: str | os.PathLike[str] | None = None,
        etcd_flags: Sequence[str] = (),
        kubernetes: bool = False,
    ) -> None:
        self._kvctl = Kvctl()
        self.env = self._kvctl.env
        options = [f"--set={key}={json.dumps(value)}" for key, value in (settings or {}).items()]
        options += [f"--nodes={nodes}", f"--engine={engine}", *["--tls"] * tls]
        options += [f"--etcd-flag={flag}" for flag in etcd_flags]
        if binary is not None:
            options.append(f"--binary={os.fspath(binary)}")
        if kubernetes:
            options.append("--kubernetes")
        command = [self._kvctl.program, "cluster", "run", *options, "--", "sh", "-c", HOLDER]
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(
            command, env=self.env, stdin=pipe, stdout=pipe, stderr=pipe, text=True, process_group=0
        )
        assert self._process.stdout is not None
        self.env["KVRAFT_HOME"] = self._process.stdout.readline().removesuffix("\n")
        kubeconfig = self._process.stdout.readline().removesuffix("\n")
        if not self.env["KVRAFT_HOME"]:
            self.close()
        self.kubeconfig = kubeconfig if kubernetes else None
        # Inside a pod, clients would prefer the cluster that runs the pod.
        variables = {"KUBECONFIG": kubeconfig, "KUBERNETES_SERVICE_HOST": ""}
        self.kubernetes_env = variables if kubernetes else {}

    @property
    def endpoints(self) -> list[str]:
        """The nodes' own endpoints, which no fault of a client affects."""
        return self.kvctl("env", "--output=name").split()

    def client(self, name: str = "app") -> Client:
        """Returns the endpoints and the faults of the client with this name."""
        return Client(self._kvctl, name)

    def leader(self) -> int:
        """Returns the leader's number, after waiting for an election in progress."""
        while (leader := self._kvctl.json("cluster", "status")["leader"]) is None:
            self.kvctl("cluster", "wait", "--leader")
        return int(leader)

    def chaos(self, *arguments: object, seconds: float | None = None) -> Fault:
        """Injects any fault of `kvctl chaos`, as in `chaos("partition", "1,app|2,3")`."""
        return Fault(self._kvctl, *arguments, seconds=seconds)

    def kvctl(self, *arguments: object) -> str:
        """Runs any command of kvctl, and returns its output without the last line break."""
        return self._kvctl.text(*arguments).removesuffix("\n")

    def assert_fired(self) -> None:
        """Fails if a fault of a client has never fired, because the test then proves nothing."""
        for fault in self._kvctl.json("chaos", "status")["client_faults"]:
            if fault["fired"] == 0:
                what = "{kind} of {client}".format(**fault["spec"])
                note = f": {fault['note']}" if fault["note"] else ""
                raise AssertionError(f"fault {fault['id']} ({what}) never fired{note}")

    def close(self) -> None:
        if self._process.returncode is None:
            _, message = self._process.communicate("\n")
            if code := self._process.wait():
                raise KvctlError(code, message)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
