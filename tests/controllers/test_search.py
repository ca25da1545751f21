"""`kvctl chaos test --kubernetes` finds the bugs of controllers, and blames no correct one."""

import json
import os
import subprocess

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
    "controller, test",
    [("node public/informer.js", "cache"), (REPLICA_SET, "replica_set")],
    ids=["informer", "replica_set"],
)
def test_public_controller_passes(controller, test):
    found = chaos_test(controller, ["pytest", f"public/test_{test}.py"], "--seed=1", "--runs=4")
    assert found["verdict"] == "passed" and not found["suspicious"], found
