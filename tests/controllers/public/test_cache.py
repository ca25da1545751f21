"""A controller's cache follows the creations and deletions of objects."""

import json
import os
from pathlib import Path

from kubectl import apply, eventually, kubectl

CACHE = Path(os.environ["KVRAFT_HOME"], "cache.json")


def cached():
    return {"a", "b"} & set(json.loads(CACHE.read_text()))


def test_the_cache_follows():
    eventually(CACHE.exists)
    for name in ["a", "b"]:
        apply("v1", "ConfigMap", name)
    eventually(lambda: cached() == {"a", "b"})
    kubectl("delete", "configmap", "a", "--wait=false")
    eventually(lambda: cached() == {"b"})
