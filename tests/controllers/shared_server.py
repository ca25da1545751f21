"""One API server for all tests of the relay."""

import os
import re
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from kvraft import Client, Cluster

from api import DIALECTS, Api, Dialect, new_name

# It tells the tests the server's own port and its process, and starts it again when it is killed.
# By default, the server follows a 401 with GOAWAY, at which httpx drops the response.
WRAPPER = """#!/bin/sh
cd "$(dirname "$0")" && echo "$@" >flags
while true; do
    kube-apiserver --feature-gates=CBORServingAndStorage=true \\
        --feature-gates=UnauthenticatedHTTP2DOSMitigation=false "$@" &
    echo $! >pid
    wait
done
"""


@dataclass
class Server:
    cluster: Cluster
    directory: Path

    def direct(self, dialect: Dialect = DIALECTS[0]) -> Api:
        """Returns a client that does not pass through the relay."""
        [port] = re.findall(r"--secure-port (\d+)", (self.directory / "flags").read_text())
        assert self.cluster.kubeconfig is not None
        return Api(self.cluster.kubeconfig, dialect, f"https://127.0.0.1:{port}")

    def kill(self) -> None:
        os.kill(int((self.directory / "pid").read_text()), signal.SIGKILL)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    directory = tmp_path_factory.mktemp("server")
    wrapper = directory / "kube-apiserver"
    wrapper.write_text(WRAPPER)
    wrapper.chmod(0o755)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBEBUILDER_ASSETS", str(directory))
        cluster = Cluster(1, kubernetes=True)
    with cluster:
        yield Server(cluster, directory)


@pytest.fixture
def operator(server: Server) -> Iterator[Client]:
    """A new named client, so that no test meets the faults of another."""
    yield server.cluster.client(new_name())
    server.cluster.kvctl("chaos", "heal")


@pytest.fixture(params=DIALECTS, ids=str)
def api(request: pytest.FixtureRequest, operator: Client) -> Api:
    """The operator's way to the server, in each dialect."""
    assert operator.kubeconfig is not None
    return Api(operator.kubeconfig, request.param)
