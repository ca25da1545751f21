"""Each answer that the relay imitates is one that a real server gives in that situation."""

import json
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Literal

import httpx
import pytest
from kubectl import eventually
from kvraft import Client
from shared_server import Server

from api import DIALECTS, MAPS, Api, new_name

FLOW_CONTROL = "/apis/flowcontrol.apiserver.k8s.io/v1"
STORED_MAPS = "/registry/configmaps/"


def essence(response: httpx.Response) -> dict[str, object]:
    """Leaves out the headers that differ from request to request."""
    varying = ("audit-id", "date", "x-kubernetes-pf-")
    headers = {name: it for name, it in response.headers.items() if not name.startswith(varying)}
    head = {"version": response.http_version, "status": response.status_code}
    return head | {"headers": headers, "body": response.content}


def first_with(status: int, request: Callable[[], httpx.Response]) -> httpx.Response:
    """Repeats a request until the server has applied a change of its configuration."""
    responses: list[httpx.Response] = []

    def has_status() -> bool:
        responses.append(request())
        return responses[-1].status_code == status

    eventually(has_status)
    return responses[-1]


def define(server: Server, path: str, name: str, spec: dict[str, Any]) -> None:
    response = server.direct().http.post(path, json={"metadata": {"name": name}, "spec": spec})
    assert response.status_code in (201, 409), response.text


@pytest.mark.parametrize("error", ["no-leader", "leader-changed"])
def test_500_of_a_failing_store(
    server: Server, operator: Client, api: Api, error: Literal["no-leader", "leader-changed"]
) -> None:
    store = server.cluster.client("kube-apiserver")
    with store.error(error, method="Txn", prefix=STORED_MAPS, count="all"):
        real = server.direct(api.dialect).create(new_name())
    operator.error(error)
    assert real.status_code == 500
    assert essence(api.create(new_name())) == essence(real)


def test_504_of_a_silent_store(server: Server, operator: Client, api: Api) -> None:
    # The handler notices the same deadline, and sometimes answers first, in its own words.
    def time_out() -> httpx.Response:
        while True:
            response = server.direct(api.dialect).create(new_name(), "?timeout=200ms")
            if b"context deadline" not in response.content:
                return response

    with server.cluster.client("kube-apiserver").lose_request(prefix=STORED_MAPS, count="all"):
        real = time_out()
    assert real.status_code == 504
    faults = [operator.lose_request, operator.lose_response, operator.hold_write]
    for inject in [*faults, lambda: operator.error("timeout")]:
        inject()
        assert essence(api.create(new_name(), "?timeout=200ms")) == essence(real)


def test_503_of_a_missing_backend(server: Server, operator: Client, api: Api) -> None:
    spec = {"group": "gone.example.com", "version": "v1", "insecureSkipTLSVerify": True}
    spec |= {"groupPriorityMinimum": 1, "versionPriority": 1}
    spec |= {"service": {"name": "gone", "namespace": "default"}}
    define(server, "/apis/apiregistration.k8s.io/v1/apiservices", "v1.gone.example.com", spec)
    direct = server.direct(api.dialect)
    real = first_with(503, lambda: direct.http.get("/apis/gone.example.com/v1/things"))
    operator.error("unavailable")
    assert essence(api.http.get(MAPS)) == essence(real)


def test_429_of_a_full_priority_level(server: Server, operator: Client, api: Api) -> None:
    limited = {"nominalConcurrencyShares": 0, "borrowingLimitPercent": 0}
    level = {"type": "Limited", "limited": limited | {"limitResponse": {"type": "Reject"}}}
    define(server, f"{FLOW_CONTROL}/prioritylevelconfigurations", "narrow", level)
    anything = {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]}
    rule = {"subjects": [{"kind": "User", "user": {"name": "busy"}}], "resourceRules": [anything]}
    schema = {"matchingPrecedence": 2, "priorityLevelConfiguration": {"name": "narrow"}}
    define(server, f"{FLOW_CONTROL}/flowschemas", "narrow", schema | {"rules": [rule]})
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    binding = {"roleRef": role, "subjects": [{"kind": "User", "name": "busy"}]}
    bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    server.direct().http.post(bindings, json=binding | {"metadata": {"name": "busy"}})

    def as_busy() -> Api:
        busy = server.direct(api.dialect)
        busy.http.headers["Impersonate-User"] = "busy"
        return busy

    # A level always runs one request, so a write that the store holds must take that seat.
    first_with(200, lambda: as_busy().http.get(MAPS))
    store = server.cluster.client("kube-apiserver")
    with ThreadPoolExecutor() as pool, store.hold_write(prefix=STORED_MAPS) as held:
        pool.submit(as_busy().create, new_name())
        held.wait()
        real = first_with(429, lambda: as_busy().http.get(MAPS))
    operator.error("too-many-requests")
    imitated = api.http.get(MAPS)
    # The server raises this time while it keeps refusing requests.
    assert 1 <= int(imitated.headers.pop("Retry-After")) <= int(real.headers.pop("Retry-After"))
    assert essence(imitated) == essence(real)


def test_401_of_an_expired_token(server: Server, operator: Client, api: Api) -> None:
    real = server.direct(api.dialect).http.get(MAPS, headers={"Authorization": "Bearer unknown"})
    server.cluster.chaos("client", "expire-token", operator.name, seconds=1)
    assert essence(first_with(401, lambda: api.http.get(MAPS))) == essence(real)

    assert operator.kubeconfig is not None
    assert Api(operator.kubeconfig).http.get(MAPS).status_code == 200
    [user] = json.loads(Path(operator.kubeconfig).read_text())["users"]
    assert Path(user["user"]["tokenFile"]).read_text() == user["user"]["token"] != api.token


def restart(apis: list[Api], begin: Callable[[], object], end: Callable[[], object]) -> list[Any]:
    """Returns what each client sees of a restart: of its watch, of a request, and on resuming."""
    revision = apis[0].revision()
    seen: list[Any] = []
    with ExitStack() as stack:
        watches = [stack.enter_context(it.watch(f"resourceVersion={revision}")) for it in apis]
        begin()
        for events in watches:
            with pytest.raises(httpx.TransportError) as broken:
                list(events)
            seen.append(broken.type)
    with pytest.raises(httpx.ConnectError):
        apis[0].http.get(MAPS)
    end()
    return seen + [gone(it.resume(revision)) for it in apis]


def gone(response: httpx.Response) -> dict[str, object]:
    """Leaves out the revisions in a watch that fails with 410."""
    body, count = re.subn(rb"(?<=version: )\d+ \(\d+\)", b"", response.content)
    assert count == 1, response.content
    seen = essence(response) | {"body": body}
    # In HTTP/2, the server may or may not know the length before it sends the head.
    headers = seen["headers"]
    assert isinstance(headers, dict)
    headers.pop("content-length", None)
    return seen


def test_a_restart_and_410(server: Server, operator: Client) -> None:
    admin = server.direct()
    # Protobuf has the length of the message, so all revisions must have as many digits.
    while admin.revision() < 100:
        admin.create(new_name())

    def is_up() -> bool:
        try:
            return admin.http.get("/readyz").is_success and admin.resume(0).is_success
        except httpx.TransportError:
            return False

    def kill() -> None:
        admin.http.post("/api/v1/namespaces/default/secrets", json={"metadata": {"name": "later"}})
        server.kill()

    real = restart([server.direct(it) for it in DIALECTS], kill, lambda: eventually(is_up, 120))

    assert operator.kubeconfig is not None
    apis = [Api(operator.kubeconfig, dialect) for dialect in DIALECTS]
    heal = lambda: server.cluster.kvctl("chaos", "heal")  # noqa: E731
    assert restart(apis, operator.restart_server, heal) == real

    for api, expected in zip(apis, real[len(apis) :], strict=True):
        revision = api.revision()
        with api.watch(f"resourceVersion={revision}") as events, operator.compact_watch():
            admin.create(new_name())
            assert list(events) == []
        assert gone(api.resume(revision)) == expected
