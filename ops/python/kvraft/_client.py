"""A named client and its faults. `kvctl chaos client FAULT --help` explains each of them."""

from collections.abc import Mapping
from typing import Any, Literal, TypedDict, Unpack

from ._fault import Fault
from ._kvctl import Kvctl, millis

Error = Literal["no-leader", "leader-changed", "timeout", "too-many-requests", "unavailable"]


class Connections(TypedDict, total=False):
    seconds: float
    nodes: str | int


class Bytes(Connections, total=False):
    direction: Literal["requests", "responses", "both"]


class Events(Connections, total=False):
    key: str
    prefix: str
    skip: int


class Counted(Events, total=False):
    count: int | Literal["all"]


class Changes(Events, total=False):
    deletions: bool


class CountedChanges(Changes, Counted, total=False):
    pass


class Calls(Counted, total=False):
    method: str


class Client:
    """Endpoints that belong to one program, and the faults that can happen to it.

    `endpoints` has one entry for each voter. `host` and `port` are those of the first. `env` has
    the variables for a subprocess, including the files for TLS. If the cluster runs Kubernetes,
    `kubeconfig` is the path of this client's own, and the faults apply to its requests too.
    """

    def __init__(self, kvctl: Kvctl, name: str) -> None:
        variables = kvctl.json("env", f"--client={name}")["variables"]
        self.name = name
        self.env: dict[str, str] = {it["name"]: it["value"] for it in variables}
        self.endpoints = self.env["ETCDCTL_ENDPOINTS"].split(",")
        self.host, port = self.endpoints[0].removeprefix("https://").split(":")
        self.port = int(port)
        self.kubeconfig = self.env.get("KUBECONFIG")
        self._kvctl = kvctl

    def cut(self, **options: Unpack[Bytes]) -> Fault:
        """Silences the connections."""
        return self._inject("cut", options)

    def reset(self, **options: Unpack[Connections]) -> Fault:
        """Resets the open connections, and each new one."""
        return self._inject("reset", options)

    def refuse(self, **options: Unpack[Connections]) -> Fault:
        """Resets the open connections, and refuses new ones."""
        return self._inject("refuse", options)

    def restart_server(self, *, seconds: float | None = None) -> Fault:
        """Lets the client see a restart of Kubernetes' API server, until the fault ends."""
        return Fault(self._kvctl, "client", "restart-server", self.name, seconds=seconds)

    def delay(self, by: float, **options: Unpack[Bytes]) -> Fault:
        """Delays all bytes `by` this many seconds."""
        return self._inject("delay", options, millis(by))

    def rate(self, bytes_per_second: int, **options: Unpack[Bytes]) -> Fault:
        """Limits the bandwidth of each connection."""
        return self._inject("rate", options, bytes_per_second)

    def lose_request(self, *, reset: bool = False, **options: Unpack[Calls]) -> Fault:
        """Loses the next write before it reaches the node."""
        return self._inject("lose-request", options, *["--reset"] * reset)

    def lose_response(self, *, reset: bool = False, **options: Unpack[Calls]) -> Fault:
        """Lets the next write commit, and loses its response."""
        return self._inject("lose-response", options, *["--reset"] * reset)

    def hold_write(self, *, late: float = 1, **options: Unpack[Calls]) -> Fault:
        """Commits the next write `late` seconds after the client has given up, or when healed."""
        return self._inject("hold-write", options, f"--late={millis(late)}")

    def error(self, error: Error, **options: Unpack[Calls]) -> Fault:
        """Answers the next call with a transient error."""
        return self._inject("error", options, error)

    def delay_watch(self, by: float, **options: Unpack[Counted]) -> Fault:
        """Delays the request that creates the next watch `by` this many seconds."""
        return self._inject("delay-watch", options, millis(by))

    def lag_watch(self, by: float, **options: Unpack[CountedChanges]) -> Fault:
        """Delivers the next event `by` this many seconds late, or each with `count="all"`."""
        return self._inject("lag-watch", options, millis(by))

    def stall_watch(self, **options: Unpack[Changes]) -> Fault:
        """Holds events back until the fault ends."""
        return self._inject("stall-watch", options)

    def compact_watch(self, **options: Unpack[CountedChanges]) -> Fault:
        """Lets a watch miss its next event, and compacts the store after one more write."""
        return self._inject("compact-watch", options)

    def expire_leases(self) -> Fault:
        """Holds renewals back until the client's leases have expired."""
        return self._inject("expire-leases", {})

    def revoke_leases(self) -> Fault:
        """Revokes the client's leases at once, as an operator could."""
        return self._inject("revoke-leases", {})

    def expire_token(self) -> Fault:
        """Ends the client's token and resets its connections, as a restart of etcd does."""
        return self._inject("expire-token", {})

    def half_open(self, **options: Unpack[CountedChanges]) -> Fault:
        """Silences the one connection that carries the next event of a watch."""
        return self._inject("half-open", options)

    def _inject(self, kind: str, options: Mapping[str, Any], *values: object) -> Fault:
        own = ("seconds", "deletions")
        flags = [f"--{name}={value}" for name, value in options.items() if name not in own]
        if options.get("deletions"):
            flags.append("--deletions")
        arguments = ["client", kind, self.name, *values, *flags]
        return Fault(self._kvctl, *arguments, seconds=options.get("seconds"))
