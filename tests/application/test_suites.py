"""`kvctl chaos test` searches a suite test by test, with the real runners of the manual."""

import sys
from pathlib import Path

import pytest
from test_examples import chaos_test

UNITTEST = f"{sys.executable} -m xmlrunner --output-file {{results}}"
NODE = "node --test --test-reporter junit --test-reporter-destination {results}"

RUNNERS = {
    "pytest": ["--pytest", "--", sys.executable, "-m", "pytest", "test_store.py"],
    "unittest": ["--each-test", UNITTEST + " {class}.{name}", "--", *UNITTEST.split()],
    "node": ["--each-test", NODE + " --test-name-pattern {pattern}", "--", *NODE.split()],
}


@pytest.mark.parametrize("runner", RUNNERS)
def test_only_the_bug_fails_the_suite(runner, monkeypatch):
    monkeypatch.chdir(Path(__file__).parent / "suite")
    options = "-n 1 --seed 1 --runs 3 --faults lose-response --allow-giving-up --keep-going"
    found = chaos_test(*options.split(), *RUNNERS[runner])
    assert found["verdict"] == "failed", found
    assert "once" in found["test"] and "applied twice" in found["cause"], found
    runs = [run for run in found["runs"] if run["failure"]]
    assert {run["failure"] for run in runs if "stops" in run["test"]} == {"gave-up"}, found
    assert [it["skipped"] for it in found["tests"] if "makes" in it["test"]] == ["no-call"], found
