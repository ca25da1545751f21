"""`kvctl chaos test --go` with the real `go test`, testify and Ginkgo."""

import re
import subprocess
from pathlib import Path

import pytest
from test_examples import chaos_test

SEARCH = ["-n", "1", "--seed=1", "--faults=lose-response", "--allow-giving-up"]
VARIABLE = "--endpoint-variable=STORE_ADDRESS"


@pytest.fixture(autouse=True)
def in_the_suite(monkeypatch):
    monkeypatch.chdir(Path(__file__).parent / "suite" / "go")


def printed(*arguments, code):
    command = ["kvctl", "chaos", "test", "--go", "--repeat=0", "--runs=1", *SEARCH, *arguments]
    ended = subprocess.run(command, capture_output=True, text=True)
    assert ended.returncode == code, ended
    return ended.stdout + ended.stderr


def failures(found):
    return {run["test"]: run["failure"] for run in found["runs"] if run["failure"]}


def test_only_the_bugs_are_wrong_results():
    go = [VARIABLE, "--go", "--", "go", "test", "-count=2", "-json", "./..."]
    found = chaos_test(*SEARCH, "--runs=5", "--keep-going", *go)
    assert failures(found) == {
        "specs::TestSpecs/Store Suite a client stops at an error [sic]": "gave-up",
        "specs::TestSpecs/Store Suite a client writes once [slow]": "wrong-result",
        "store::TestStore/stops": "gave-up",
        "store::TestStore/stops_at_'a/b'_$(too)": "gave-up",
        "store::TestStore/writes_once": "wrong-result",
    }, found
    assert len(found["tests"]) == 6, found
    assert chaos_test("--scenario", found["scenario"], *go)["test"] == found["test"]


def test_a_pattern_selects_one_spec():
    run = "go test -count=1 ./specs -ginkgo.junit-report={results}"
    each = ["--each-test", run + " -ginkgo.focus={pattern}", "--", *run.split()]
    found = chaos_test(*SEARCH, VARIABLE, "--runs=2", "--keep-going", *each)
    assert sorted(failures(found).values()) == ["gave-up", "wrong-result"], found


@pytest.mark.parametrize("tests", ["./store -run /once", "./specs -ginkgo.focus once"])
def test_the_printed_entry_names_its_line_and_accepts_its_failure(tests, tmp_path):
    go = [VARIABLE, "--", "go", "test", *tests.split()]
    output = printed(*go, code=4)
    entry = re.search(r"(?s)\[\[failure]].*reason = ", output)[0]
    assert "_test.go:" in entry and "--keep-going" in output
    (tmp_path / "known.toml").write_text(entry + "'known'")
    printed("--accept", tmp_path / "known.toml", *go, code=0)


def test_a_script_passes_its_variables_on_and_giving_up_is_no_recovery():
    script = "STORE_ADDRESS=http://$ETCDCTL_ENDPOINTS go test ./store -run /stops"
    assert printed("--", "sh", "-c", script, code=0).endswith("shown no recovery.\n")


def test_a_suite_that_tests_nothing_does_not_pass():
    assert "--endpoint-variable" in printed("--", "go", "test", "./store", code=5)
    assert "cannot compile" in printed("--", "go", "test", "./store", "./missing", code=1)
    assert "no tests" in printed("--", "go", "version", code=1)
