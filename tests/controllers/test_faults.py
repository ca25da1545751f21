"""Faults between one client and the API server, aimed by hand."""

import json
import time
from pathlib import Path

import httpx
import pytest
import websocket
from kubectl import eventually
from kvraft import Client
from shared_server import Server

from api import MAPS, PREFIX, Api, new_name

SILENCE = 1

STREAMED_LIST = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"


@pytest.fixture
def admin(server: Server) -> Api:
    """Another client of the relay, which no fault may hit."""
    assert server.cluster.kubeconfig is not None
    return Api(server.cluster.kubeconfig)


def test_a_lag_hits_only_its_client(operator: Client, api: Api, admin: Api) -> None:
    names = [new_name(), new_name()]
    with api.watch() as late, admin.watch() as prompt:
        with operator.lag_watch(3600, key=PREFIX + names[0]) as fault:
            for name in names:
                admin.create(name)
                assert name.encode() in next(prompt)
            fault.wait()
        assert all(name.encode() in next(late) for name in names)


def test_lags_do_not_add_up(operator: Client, api: Api, admin: Api) -> None:
    with api.watch() as events, operator.lag_watch(1, prefix=PREFIX, count="all"):
        for _ in range(9):
            admin.create(new_name())
        last = new_name()
        began = time.monotonic()
        admin.create(last)
        assert last.encode() in [next(events) for _ in range(10)][-1]
        assert 1 <= time.monotonic() - began < 8


def test_a_streamed_list_is_prompt_and_then_lags(operator: Client, api: Api, admin: Api) -> None:
    admin.create(new_name())
    fault = operator.stall_watch()
    with api.watch(STREAMED_LIST) as events:
        assert any(b"k8s.io/initial-events-end" in event for event in events)
        assert fault.fired == 0
        admin.create(new_name())
        fault.wait()


def test_a_deletion_is_lost_until_the_next_list(operator: Client, api: Api, admin: Api) -> None:
    name = new_name()
    operator.compact_watch(prefix=PREFIX, deletions=True)
    with api.watch() as events:
        created = int(admin.create(name).json()["metadata"]["resourceVersion"])
        admin.http.delete(f"{MAPS}/{name}")
        [event] = events
        assert b"ADDED" in event
    assert b"too old resource version" in api.resume(created).content
    assert b"DELETED" in admin.resume(created).content
    assert b"too old" not in api.resume(api.revision()).content


def test_a_half_open_watch_outlasts_its_timeout(operator: Client, api: Api, admin: Api) -> None:
    fault = operator.half_open(prefix=PREFIX)
    query = f"resourceVersion={api.revision()}&timeoutSeconds=2"
    with api.watch(query, timeout=2 + SILENCE) as events:
        admin.create(new_name())
        with pytest.raises(httpx.ReadTimeout):
            next(events, None)
    assert fault.fired == 1
    assert operator.kubeconfig is not None
    assert Api(operator.kubeconfig).http.get(MAPS).is_success


def test_a_write_is_lost_before_or_after_its_effect(operator: Client, api: Api, admin: Api) -> None:
    for lose, has_effect in [(operator.lose_request, False), (operator.lose_response, True)]:
        name = new_name()
        lose(reset=True, method="create", key=PREFIX + name)
        assert api.create(new_name()).status_code == 201
        with pytest.raises(httpx.TransportError):
            api.create(name)
        assert admin.exists(name) == has_effect


def test_a_held_write_happens_after_its_failure(operator: Client, api: Api, admin: Api) -> None:
    name = new_name()
    with operator.hold_write(late=3600):
        assert api.create(name, "?timeout=100ms").status_code == 504
        assert not admin.exists(name)
    assert admin.exists(name)


def test_errors_select_by_verb_and_count(operator: Client, api: Api, admin: Api) -> None:
    name = new_name()
    operator.error("unavailable", method="delete", prefix=PREFIX, skip=1, count=2)
    assert api.create(name).status_code == 201
    statuses = [api.http.delete(f"{MAPS}/{name}").status_code for _ in range(4)]
    assert statuses == [200, 503, 503, 404]
    with operator.error("too-many-requests", count="all"):
        assert [api.http.get(path).status_code for path in [MAPS, "/api", MAPS]] == [429] * 3
        assert admin.http.get(MAPS).is_success
    assert api.http.get(MAPS).is_success


def test_a_token_outlasts_a_rotation_that_is_healed(server: Server, operator: Client) -> None:
    assert operator.kubeconfig is not None
    old = Api(operator.kubeconfig)
    with server.cluster.chaos("client", "expire-token", operator.name) as fault:
        assert old.http.get(MAPS).is_success
        fault.wait()
        new = Api(operator.kubeconfig)
        assert new.token != old.token
        assert old.http.get(MAPS).is_success and new.http.get(MAPS).is_success
    assert old.http.get(MAPS).is_success


def test_what_the_relay_cannot_read_passes(server: Server, operator: Client, api: Api) -> None:
    name = new_name()
    assert api.create(name, text="x" * 200_000).is_success
    direct = server.direct(api.dialect)
    compressed = api.http.get(f"{MAPS}/{name}")
    assert compressed.headers["Content-Encoding"] == "gzip"
    assert compressed.content == direct.http.get(f"{MAPS}/{name}").content

    operator.stall_watch()
    url = f"{MAPS}?watch=1&timeoutSeconds=1&fieldSelector=metadata.name={name}"
    cbor = api.http.get(url, headers={"Accept": "application/cbor"})
    assert cbor.headers["Content-Type"] == "application/cbor-seq"
    # The order of the fields varies.
    expected = direct.http.get(url, headers={"Accept": "application/cbor"}).content
    assert name.encode() in cbor.content and sorted(cbor.content) == sorted(expected)
    assert api.http.delete(f"{MAPS}/{name}").is_success


def test_the_server_refuses_a_huge_write_itself(operator: Client) -> None:
    assert operator.kubeconfig is not None
    assert Api(operator.kubeconfig).create(new_name(), text="x" * 5_000_000).status_code == 413


def test_a_web_socket_passes(admin: Api) -> None:
    socket = websocket.create_connection(
        f"{admin.server.replace('https', 'wss')}{MAPS}?watch=1&resourceVersion={admin.revision()}",
        header={"Authorization": f"Bearer {admin.token}"},
        sslopt={"ca_certs": str(admin.authority)},
        http_no_proxy=["127.0.0.1"],
        timeout=30,
    )
    name = new_name()
    admin.create(name)
    assert json.loads(socket.recv())["object"]["metadata"]["name"] == name
    socket.close()


def test_a_service_can_have_an_address_of_envtest(admin: Api) -> None:
    def is_accepted(address: str) -> bool:
        spec = {"clusterIP": address, "ports": [{"port": 80}]}
        service = {"metadata": {"name": new_name()}, "spec": spec}
        return admin.http.post("/api/v1/namespaces/default/services", json=service).is_success

    eventually(lambda: is_accepted("10.0.0.77"))
    assert is_accepted("10.96.0.77")


def test_the_relay_and_the_server_listen_only_on_loopback(server: Server, admin: Api) -> None:
    tables = Path("/proc/net/tcp").read_text() + Path("/proc/net/tcp6").read_text()
    local_addresses = {line.split()[1] for line in tables.splitlines()}
    for url in [admin.server, server.direct().server]:
        port = f":{int(url.rsplit(':', 1)[1]):04X}"
        assert {it for it in local_addresses if it.endswith(port)} == {f"0100007F{port}"}
