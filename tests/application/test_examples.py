"""`kvctl chaos test` finds the bug of each example, and the correction survives that scenario."""

import json
import subprocess
import sys
from pathlib import Path

import pytest


def chaos_test(*arguments):
    command = ["kvctl", "chaos", "test", "-o", "json", "--repeat", "0", *arguments]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE).stdout)


@pytest.mark.parametrize(
    "name, finding",
    [("counter", "applied-twice"), ("leader", "write-after-lost-lease"), ("cache", "watch-gap")],
)
def test_example(name, finding):
    program = ["--", sys.executable, Path(__file__).parent / "examples" / f"{name}.py"]
    found = chaos_test("--seed", "1", *program)
    assert found["verdict"] == "failed", found
    assert finding in [it["kind"] for it in found["findings"]], found
    corrected = chaos_test("--scenario", found["scenario"], *program, "--fixed")
    assert [run["exit_code"] for run in corrected["runs"]] == [0, 0], corrected
