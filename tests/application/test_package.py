"""The parts of the Python package that the recipes do not use."""

import os
import subprocess
import sys
from pathlib import Path

import etcd3gw
import pytest
from kvraft import Cluster, KvctlError

pytest_plugins = ["pytester"]


def test_a_fault_that_never_fired_fails_the_test(pytester):
    pytester.makepyfile("def test_it(kvraft): kvraft.client().lose_response()")
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*fault 1 (lose-response of app) never fired*"])


@pytest.mark.kvraft(nodes=1, settings={"timings.heartbeat_millis": 20})
def test_a_json_client_gets_a_transient_error(kvraft):
    app = kvraft.client()
    etcd = etcd3gw.client(app.host, app.port, api_path="/v3/")
    fault = app.error("no-leader", method="put", skip=1)
    assert etcd.put("a", "1") and fault.fired == 0
    with pytest.raises(etcd3gw.exceptions.ConnectionFailedError):
        etcd.put("a", "2")
    assert (etcd.get("a"), fault.fired, len(kvraft.endpoints)) == ([b"1"], 1, 1)
    fault.heal()


def test_an_option_or_a_marker_selects_a_real_etcd(pytester):
    pytester.makepyfile("""
        import os, etcd3, grpc, pytest

        @pytest.mark.kvraft(nodes=1, binary=os.environ["ETCD"], etcd_flags=["--max-txn-ops=1"])
        def test_the_option(kvraft):
            app = kvraft.client()
            etcd = etcd3.client(app.host, app.port, timeout=30)
            with pytest.raises(grpc.RpcError, match="too many operations"):
                etcd.transaction([], [etcd.transactions.put(key, "") for key in "ab"], [])
            app.error("timeout", method="put")
            with pytest.raises(etcd3.exceptions.ConnectionFailedError):
                etcd.put("a", "1")

        @pytest.mark.kvraft(nodes=1, engine="kvraft")
        def test_the_marker(kvraft):
            assert not os.path.exists(f"{kvraft.env['KVRAFT_HOME']}/default/etcd.toml")
    """)
    pytester.runpytest_subprocess("--kvraft-engine=etcd").assert_outcomes(passed=2)


def test_each_method_injects_its_fault():
    with Cluster(1) as cluster:
        app = cluster.client()
        app.reset(seconds=60)
        app.refuse(nodes=1)
        app.delay(0.2, direction="requests")
        app.rate(100)
        app.lose_request(reset=True, count="all")
        app.hold_write(late=2, key="-k")
        app.delay_watch(1.5, key="k")
        app.stall_watch(prefix="p", deletions=False)
        app.lag_watch(1, deletions=True, count="all")
        status = cluster.kvctl("chaos", "status")
    for text in [
        "reset app",
        "refuse app --nodes 1",
        "delay app 200ms --direction requests",
        "rate app 100B",
        "lose-request app --reset --count all",
        "hold-write app --late 2s --key -k",
        "delay-watch app 1.5s --key k",
        "stall-watch app --prefix p",
        "lag-watch app 1s --deletions --count all",
    ]:
        assert text in status
    assert not os.path.exists(cluster.env["KVRAFT_HOME"])


def test_a_wrong_setting_is_explained():
    with pytest.raises(KvctlError, match="did you mean `timings.heartbeat_millis`"):
        Cluster(settings={"timings.heartbeat_ms": 20})


def test_the_programs_are_found_after_an_installation_into_a_target_directory(tmp_path):
    [wheel] = Path(sys.prefix).glob("kvraft-*.whl")
    site = tmp_path / "lib/site"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index"]
    subprocess.run([*pip, "--target", site, wheel], check=True)
    # pip records the programs two levels above the target, where another version may be.
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/kvctl").symlink_to("/bin/false")
    # Without `site`, Python does not see the copy in this environment.
    python = [sys.executable, "-S", "-c", "import kvraft; kvraft.Cluster(1).close()"]
    variables = os.environ | {"PYTHONPATH": str(site), "PATH": f"{tmp_path}/bin:{os.defpath}"}
    subprocess.run(python, env=variables, check=True)
