"""The creation handler runs once, even if the object is edited in the meantime."""

import os
from pathlib import Path

from kubectl import apply, eventually

HANDLERS = Path(os.environ["KVRAFT_HOME"], "handlers")


def test_one_creation_and_one_update():
    apply("example.com/v1", "Website", "web", spec={"image": "nginx:1"})
    eventually(HANDLERS.exists)
    apply("example.com/v1", "Website", "web", spec={"image": "nginx:2"})
    eventually(lambda: len(HANDLERS.read_text().split()) >= 2)
    assert HANDLERS.read_text().split()[:2] == ["create", "update"]
