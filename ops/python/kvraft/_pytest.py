"""The fixture `kvraft`. pytest finds it through the wheel's entry point."""

from collections.abc import Generator

import pytest

from ._cluster import Cluster

CLUSTER = pytest.StashKey[Cluster]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("kvraft").addoption(
        "--kvraft-engine",
        choices=["kvraft", "etcd"],
        default="kvraft",
        help="the store behind the fixture kvraft, unless a test's marker names one",
    )


def pytest_configure(config: pytest.Config) -> None:
    arguments = "nodes, tls, settings, engine, binary, etcd_flags, kubernetes"
    config.addinivalue_line("markers", f"kvraft({arguments}): the test's cluster")


@pytest.fixture
def kvraft(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Generator[Cluster]:
    """A new cluster for this test. `@pytest.mark.kvraft(nodes=5)` changes it."""
    marker = request.node.get_closest_marker("kvraft", pytest.mark.kvraft.mark)
    options = {"engine": request.config.getoption("kvraft_engine"), **marker.kwargs}
    with Cluster(*marker.args, **options) as cluster:
        request.node.stash[CLUSTER] = cluster
        for name, value in cluster.kubernetes_env.items():
            monkeypatch.setenv(name, value)
        yield cluster


# This runs only after a test has succeeded. In the fixture's teardown, it would be too late to
# keep the test from counting as passed.
@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    if CLUSTER in item.stash:
        item.stash[CLUSTER].assert_fired()
