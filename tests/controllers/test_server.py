"""The API server of `--kubernetes`, without a search."""

import json
import os
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from kubectl import apply, objects
from kubernetes import client, config
from kvraft import Cluster

WRAPPER = """#!/bin/sh
for word; do
    case $word in */tokens.csv) echo $$ >"$(dirname "$word")/pid" ;; esac
done
exec kube-apiserver "$@"
"""


@pytest.mark.kvraft(kubernetes=True)
def test_example_of_the_fixture(kvraft):
    operator = kvraft.client("operator")
    api = client.CoreV1Api(config.new_client_from_config(operator.kubeconfig))
    operator.error("unavailable", method="create", prefix="secrets/")
    with pytest.raises(client.ApiException, match="503"):
        api.create_namespaced_secret("default", {"metadata": {"name": "web"}})
    assert api.create_namespaced_secret("default", {"metadata": {"name": "web"}})


@pytest.mark.kvraft(kubernetes=True)
def test_a_fault_beneath_the_server(kvraft):
    api = client.CoreV1Api(config.new_client_from_config(kvraft.kubeconfig))
    kvraft.client("kube-apiserver").lose_response(prefix="/registry/secrets/", reset=True)
    with pytest.raises(client.ApiException, match="500"):
        api.create_namespaced_secret("default", {"metadata": {"name": "web"}})
    assert api.read_namespaced_secret("web", "default")


@pytest.mark.kvraft(kubernetes=True, tls=True)
def test_the_server_is_private(kvraft):
    apply("v1", "Secret", "web")
    assert len(objects("secrets")) == 1
    kubeconfig = Path(os.environ["KUBECONFIG"])
    assert kubeconfig.parent.stat().st_mode & 0o077 == 0
    url = json.loads(kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    context = ssl.create_default_context(cafile=kubeconfig.with_name("ca.crt"))
    handlers = [urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)]
    for headers in [{}, {"Authorization": "Bearer guess"}]:
        with pytest.raises(urllib.error.HTTPError, match="401"):
            request = urllib.request.Request(f"{url}/version", headers=headers)
            urllib.request.build_opener(*handlers).open(request)


def test_the_own_kubeconfig_is_left_alone(tmp_path, monkeypatch):
    own = tmp_path / "own"
    own.write_text("not a kubeconfig")
    monkeypatch.setenv("KUBECONFIG", str(own))
    monkeypatch.setenv("HOME", str(tmp_path))
    script = "kubectl config set-context other && kubectl get namespace default"
    subprocess.run(
        ["kvctl", "cluster", "run", "--kubernetes", "--", "sh", "-c", script], check=True
    )
    assert own.read_text() == "not a kubeconfig"
    assert not (tmp_path / ".kube").exists()
    with Cluster(1) as cluster:
        assert cluster.kubeconfig is None


@pytest.mark.parametrize("signal", ["KILL", "TERM"])
def test_nothing_is_tested_if_the_server_exits(signal, tmp_path):
    # This wrapper tells the test which process is the server of its own run.
    wrapper = tmp_path / "kube-apiserver"
    wrapper.write_text(WRAPPER)
    wrapper.chmod(0o755)
    kill = f'kill -{signal} $(cat "$(dirname "$KUBECONFIG")/pid")'
    script = f"kubectl get secrets; {kill}; sleep 1; kubectl get pods"
    command = ["kvctl", "chaos", "test", "--kubernetes", "-o", "json", "--", "sh", "-c", script]
    environment = os.environ | {"KUBEBUILDER_ASSETS": str(tmp_path)}
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE)
    result = json.loads(done.stdout)
    assert (done.returncode, result["verdict"]) == (5, "not-tested"), result
    assert "the API server" in result["summary"]
