"""`kvctl chaos test --kubernetes` finds the bugs of controllers, and blames no correct one."""

import json
import os
import subprocess
from pathlib import Path

import pytest

KOPF = "kopf run --standalone --all-namespaces"
REPLICA_SET = (
    "kube-controller-manager --kubeconfig $KUBECONFIG --controllers replicaset-controller "
    "--leader-elect=false --secure-port 0"
)


def chaos_test(controller, test, *options):
    options = [f"--service=operator={controller}", "--setup=example/define-websites.sh", *options]
    command = ["kvctl", "chaos", "test", "--kubernetes", "-o", "json", *options]
    return json.loads(subprocess.run([*command, "--", *test], stdout=subprocess.PIPE).stdout)


def test_example_has_a_duplicate_that_its_correction_avoids():
    test = ["pytest", "example/test_websites.py"]
    found = chaos_test(f"{KOPF} example/websites.py", test, "--seed=1")
    assert found["verdict"] == "failed", found
    assert "surplus-object" in [it["kind"] for it in found["findings"]], found
    corrected = f"{KOPF} example/websites_fixed.py"
    assert chaos_test(corrected, test, "--scenario", found["scenario"])["verdict"] == "passed"


def test_a_duplicate_is_a_finding_even_if_the_test_does_not_look():
    steps = "import test_websites as t; t.create_and_update()"
    found = chaos_test(
        f"{KOPF} example/websites.py",
        ["python", "-c", steps],
        *["--seed=1", "--faults=lag-watch", "--runs=2"],
    )
    assert found["verdict"] == "passed", found
    [difference] = found["suspicious"]
    assert "secrets default/web-* numbered 2 instead of 1" in difference["text"]


@pytest.mark.parametrize(
    "controller, test, cause",
    [
        (f"{KOPF} public/kopf_index.py", "cache", "the deletion of default/a was never delivered"),
        (
            f"{os.environ['OLD_KOPF']} run --standalone --all-namespaces public/kopf_creation.py",
            "creation",
            "the watch of websites was",
        ),
    ],
    ids=["index", "creation"],
)
def test_public_bug_of_kopf(controller, test, cause):
    found = chaos_test(controller, ["pytest", f"public/test_{test}.py"], "--seed=1")
    assert found["verdict"] == "failed" and cause in found["cause"], found


@pytest.mark.parametrize(
    "controller, test, runs",
    [("node public/informer.js", "cache", 5), (REPLICA_SET, "replica_set", 12)],
    ids=["informer", "replica_set"],
)
def test_public_controller_passes(controller, test, runs):
    options = ["--seed=1", f"--runs={runs}"]
    found = chaos_test(controller, ["pytest", f"public/test_{test}.py"], *options)
    assert found["verdict"] == "passed" and not found["suspicious"], found


def test_two_leaders_are_found_and_named_although_the_rival_starts_slowly():
    rival = "sleep 8; exec python public/candidate.py rival"
    options = [f"--service=rival={rival}", "--seed=1", "--repeat=1"]
    found = chaos_test(
        "python public/candidate.py operator", ["pytest", "public/test_election.py"], *options
    )
    assert found["verdict"] == "failed" and "two leaders at once" in found["cause"], found
    assert "starts_first" in Path(found["scenario"]).read_text()


def test_a_watch_without_a_read_timeout_stays_silent():
    test = ["pytest", "public/test_cache.py"]
    found = chaos_test("python public/follower.py", test, "--faults=half-open", "--repeat=0")
    assert found["verdict"] == "failed" and "never resumed" in found["cause"], found
    corrected = chaos_test("python public/follower.py 12", test, "--scenario", found["scenario"])
    assert corrected["verdict"] == "passed", corrected


def test_client_go_is_not_blamed_for_noticing_a_silence_later_than_the_test():
    test = ["pytest", "public/test_replica_set.py"]
    found = chaos_test(REPLICA_SET, test, "--faults=half-open", "--runs=1")
    assert found["verdict"] == "passed" and not found["suspicious"], found
    assert [advice["kind"] for advice in found["advice"]] == ["slow-recovery"], found


def test_the_recording_has_the_requests_but_no_token():
    script = """
        kubectl create secret generic web --from-literal=a=b && kvctl chaos status || exit
        files=$(dirname "$KUBECONFIG")
        grep -q secrets/default/web "$files/../calls.jsonl" &&
            ! grep -rF --devices=skip --exclude-dir=kubernetes -f "$files/app.token" "$KVRAFT_HOME"
    """
    found = chaos_test("sleep 600", ["sh", "-c", script], "--runs=1")
    assert found["runs"][0]["outcome"] == "passed", found


def test_a_scenario_can_aim_beneath_the_server(tmp_path):
    scenario = tmp_path / "beneath.toml"
    fault = "client compact-watch kube-apiserver --prefix /registry/configmaps/ --deletions"
    head = 'name = "a"\nteaches = "b"\nlasts = "5m"\nclients = ["kube-apiserver"]'
    scenario.write_text(f'{head}\n[[step]]\ndo = "{fault}"\n')
    options = [f"--scenario={scenario}", "--repeat=0"]
    found = chaos_test(f"{KOPF} public/kopf_index.py", ["pytest", "public/test_cache.py"], *options)
    assert found["verdict"] == "failed" and "was never delivered" in found["cause"], found
