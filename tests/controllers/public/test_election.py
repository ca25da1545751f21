"""Only one replica works at a time."""

import itertools
import os
from pathlib import Path

from kubectl import eventually

TURNS = Path(os.environ["KVRAFT_HOME"], "turns")


def test_one_leader_at_a_time() -> None:
    eventually(lambda: TURNS.exists() and len(TURNS.read_text().split()) >= 80, seconds=60)
    leaders = [name for name, _ in itertools.groupby(TURNS.read_text().split())]
    assert len(leaders) <= 4
