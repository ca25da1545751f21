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
    "maven": [
        *["--results", "target/surefire-reports"],
        *["--each-test", "mvn -o -q surefire:test -Dtest={class}#{name}"],
        *["--", "mvn", "-q", "test"],
    ],
}


@pytest.mark.parametrize("runner", RUNNERS)
def test_only_the_bug_fails_the_suite(runner, monkeypatch):
    monkeypatch.chdir(Path(__file__).parent / ("maven" if runner == "maven" else "suite"))
    options = "-n 1 --seed 1 --runs 3 --faults lose-response --allow-giving-up --keep-going"
    found = chaos_test(*options.split(), *RUNNERS[runner])
    assert found["verdict"] == "failed", found
    assert "once" in found["test"] and "applied twice" in found["cause"], found
    runs = [run for run in found["runs"] if run["failure"]]
    assert {run["failure"] for run in runs if "stops" in run["test"]} == {"gave-up"}, found
    assert [it["skipped"] for it in found["tests"] if "makes" in it["test"]] == ["no-call"], found


def test_pytest_holds_a_test_until_its_program_has_recovered(monkeypatch):
    monkeypatch.chdir(Path(__file__).parent / "suite")
    pytest_command = ["--pytest", "--", sys.executable, "-m", "pytest", "recovery.py"]
    found = chaos_test("-n", "1", "--runs=1", *pytest_command)
    assert found["verdict"] == "passed", found
    assert [advice["kind"] for advice in found["advice"]] == ["slow-recovery"], found


def test_the_first_round_finds_three_bugs_and_blames_no_correction(monkeypatch):
    monkeypatch.chdir(Path(__file__).parent / "hotel")
    pytest_command = ["--pytest", "--", sys.executable, "-m", "pytest"]
    found = chaos_test("-n", "1", "--allow-giving-up", "--keep-going", "--runs=36", *pytest_command)
    causes = {group["test"].split("[")[1]: group["text"] for group in found["failures"]}
    assert sorted(causes) == ["Bookings]", "Desk]", "Rates]"], found
    assert "the comparison of its retry failed" in causes["Bookings]"], found
    assert "lease not found" in causes["Desk]"] and "gap" in causes["Rates]"], found
    assert found["unfinished_round"] is None, found
