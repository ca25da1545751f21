"""Only one replica works at a time."""

import itertools
import os
from pathlib import Path

from kubectl import eventually

HOME = Path(os.environ["KVRAFT_HOME"])
TURNS = HOME / "turns"


def test_one_leader_at_a_time() -> None:
    # On a slow machine, the second replica would still be loading its library when the test ends.
    eventually(lambda: TURNS.exists() and len(list(HOME.glob("*.started"))) == 2, seconds=60)
    last_turn = len(TURNS.read_text().split()) + 80
    eventually(lambda: len(TURNS.read_text().split()) >= last_turn, seconds=60)
    leaders = [name for name, _ in itertools.groupby(TURNS.read_text().split())]
    assert len(leaders) <= 4
