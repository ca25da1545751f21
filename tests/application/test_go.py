"""`kvctl chaos test --go` with the real `go test`, testify and Ginkgo."""

import os
import subprocess

import pytest
from test_examples import chaos_test

SEARCH = ["-n", "1", "--seed=1", "--faults=lose-response", "--allow-giving-up"]
VARIABLE = "--endpoint-variable=STORE_ADDRESS"
NEWEST_GO = "go1.27.1"


@pytest.fixture(autouse=True)
def in_the_suite(monkeypatch):
    monkeypatch.chdir(os.environ["GO_SUITE"])


def printed(*arguments, code):
    command = ["kvctl", "chaos", "test", "--go", "--repeat=0", "--runs=1", *SEARCH, *arguments]
    ended = subprocess.run(command, capture_output=True, text=True)
    assert ended.returncode == code, ended
    return ended.stdout + ended.stderr


def short(test):
    return test.removeprefix("kvraft.test/go/suite/")


def failures(found):
    return {short(run["test"]): run["failure"] for run in found["runs"] if run["failure"]}


def test_only_the_bugs_are_wrong_results():
    go = [VARIABLE, "--go", "--", "go", "test", "-count=2", "-json", "./specs", "./store"]
    found = chaos_test(*SEARCH, "--runs=5", "--keep-going", *go)
    assert failures(found) == {
        "specs::TestSpecs/Store Suite a client stops at an error [sic]": "gave-up",
        "specs::TestSpecs/Store Suite a client writes once [slow]": "wrong-result",
        "store::TestStore/stops": "gave-up",
        "store::TestStore/stops_at_'a/b'_$(too)": "gave-up",
        "store::TestStore/writes_once": "wrong-result",
    }, found
    assert len(found["bugs"]) == 2, found
    for bug in found["bugs"]:
        assert chaos_test("--scenario", bug["scenario"], *go)["test"] == bug["test"]


@pytest.mark.parametrize("toolchain", ["auto", NEWEST_GO])
def test_a_test_is_judged_at_its_first_failure(toolchain, monkeypatch):
    monkeypatch.setenv("GOTOOLCHAIN", toolchain)
    go = [VARIABLE, "--go", "--", "go", "test", "./reports", "-skip=Watches"]
    found = chaos_test(*SEARCH, "--runs=5", "--keep-going", "--jobs=2", *go)
    assert failures(found) == {
        "reports::TestGoesOnAfterItsComplaint": "gave-up",
        "reports::TestListsInItsCleanup": "gave-up",
        "reports::TestPanicsWithTheError": "gave-up",
        "reports::TestBugDereferencesNil": "wrong-result",
        "reports::TestBugWritesTwiceAndLogsMuch": "wrong-result",
    }, found
    assert sorted(it["kind"] for it in found["failures"]) == ["applied-twice", "crash", "gave-up"]
    assert all(failure["calls"] and failure["output"] for failure in found["failures"]), found


def test_only_a_program_that_never_recovers_is_blamed():
    options = "-n 1 --seed=1 --allow-giving-up --keep-going --faults=error,revoke-leases --runs=10"
    found = chaos_test(*options.split(), VARIABLE, "--go", "--", "go", "test", "./recovery")
    blamed = [short(bug["test"]) for bug in found["bugs"]]
    assert blamed == ["recovery::TestBugDropsTheError"], found
    assert "Put of `leader` failed (etcdserver: no leader)" in found["cause"], found
    assert {short(advice["test"]) for advice in found["advice"]} == {
        "recovery::TestRetriesAfterThreeSeconds",
        "recovery::TestPanicsAtAMissingRegistration",
    }, found


def test_the_time_limit_ends_a_hold_and_blames_nobody():
    go = [VARIABLE, "--go", "--", "go", "test", "./recovery", "-run=Bug"]
    found = chaos_test("-n", "1", "--time=15s", "--runs=1", *go)
    assert found["verdict"] == "not-tested", found
    assert "ended before" in found["unconfirmed"][0]["remark"], found


def test_the_listing_runs_no_test(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "go.mod").write_text("module counted\n")
    test = 'func TestRuns(t *testing.T) { os.CreateTemp(".", "run-") }'
    (tmp_path / "a_test.go").write_text(f'package a\nimport ("os"; "testing")\n{test}\n')
    assert "tests in the suite: 1" in printed("--", "go", "test", code=5)
    assert len(list(tmp_path.glob("run-*"))) == 1


def test_a_missing_hook_is_reported():
    go = [VARIABLE, "--", "go", "test", "./store", "-run=Store/stops$"]
    assert "cannot see the first failure" not in printed(*go, code=0)
    assert "cannot see the first failure" in printed(*go, "-gcflags=testing=", code=0)


def test_an_awaited_event_is_compacted():
    go = [VARIABLE, "--go", "--", "go", "test", "./reports", "-run=Watches"]
    found = chaos_test("-n", "1", "--faults=compact-watch", "--runs=1", "--allow-giving-up", *go)
    assert found["failure"] == "wrong-result", found


def test_an_embedded_server_is_replaced_on_request():
    assert "--redirect-client" in printed("--", "go", "test", "./embedded", code=5)
    assert "twice" in printed("--redirect-client", "--", "go", "test", "./embedded", code=4)
    assert "no client" in printed("--redirect-client", "--", "go", "test", "errors", code=1)


def test_a_makefile_may_replace_goflags_and_copy_the_address(tmp_path, monkeypatch):
    monkeypatch.setenv("OWN", "the user's own cluster")
    profile = tmp_path / "cover.out"
    profile.write_text("earlier results")
    recipe = f"STORE_ADDRESS=$(OWN) go test -coverprofile {profile} ./store -run /once"
    (tmp_path / "Makefile").write_text(f"GOFLAGS := -v\ntest:\n\t{recipe}\n")
    printed("--endpoint-variable=OWN", "--", "make", "-f", tmp_path / "Makefile", code=4)
    assert profile.read_text() == "earlier results"


def test_a_makefile_keeps_its_default_flags_and_its_path(tmp_path, monkeypatch):
    monkeypatch.delenv("GOFLAGS", raising=False)
    (tmp_path / "store-tool").symlink_to("/bin/true")
    variables = f"GOFLAGS ?= -run=TestNeedsATool\nexport PATH := {tmp_path}:$(PATH)"
    (tmp_path / "Makefile").write_text(f"{variables}\ntest:\n\tgo test $(GOFLAGS) ./store\n")
    found = chaos_test(*SEARCH, VARIABLE, "--go", "--", "make", "-f", tmp_path / "Makefile")
    assert set(failures(found)) == {"store::TestNeedsATool"}, found


def test_a_pattern_selects_one_spec():
    run = "go test -count=1 ./specs -ginkgo.junit-report={results}"
    each = ["--each-test", run + " -ginkgo.focus={pattern}", "--", *run.split()]
    found = chaos_test(*SEARCH, VARIABLE, "--runs=2", "--keep-going", *each)
    assert sorted(failures(found).values()) == ["gave-up", "wrong-result"], found


@pytest.mark.parametrize("tests", ["./store -run /once", "./specs -ginkgo.focus once"])
def test_the_printed_entry_names_its_file_and_accepts_its_failure(tests, tmp_path):
    go = [VARIABLE, "--", "go", "test", *tests.split()]
    entry = chaos_test("--go", "--runs=1", *SEARCH, *go)["bugs"][0]["accept"]
    assert "_test.go:*" in entry
    # Version 0.1.3 has named a package by its directory.
    entry = entry.replace("kvraft.test/go/suite/", "") if "specs" in tests else entry
    (tmp_path / "known.toml").write_text(entry.replace('reason = ""', 'reason = "known"'))
    printed("--accept", tmp_path / "known.toml", *go, code=0)


def test_a_script_passes_its_variables_on_and_giving_up_is_no_recovery():
    script = "STORE_ADDRESS=http://$ETCDCTL_ENDPOINTS go test ./store -run Store/stops$"
    assert printed("--", "sh", "-c", script, code=0).endswith("shown no recovery.\n")


def test_a_suite_that_tests_nothing_does_not_pass():
    assert "--endpoint-variable" in printed("--", "go", "test", "./store", code=5)
    assert "cannot compile" in printed("--", "go", "test", "./store", "./missing", code=1)
    assert "no tests" in printed("--", "go", "version", code=1)
