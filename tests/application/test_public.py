"""`kvctl chaos test` finds known bugs of public programs, with its default options."""

import sys
from pathlib import Path

import pytest
from test_examples import chaos_test


@pytest.mark.parametrize(
    "interpreter, name, finding",
    [
        ("bash", "etcdctl_lock.sh", "takeover"),
        ("node", "etcd3_lease.js", "takeover"),
        (sys.executable, "etcd3gw_watch.py", "watch-never-resumed"),
    ],
)
def test_public_bug(interpreter, name, finding):
    found = chaos_test("--seed", "1", "--", interpreter, Path(__file__).parent / "public" / name)
    assert found["verdict"] == "failed", found
    assert finding in [it["kind"] for it in found["findings"]], found
