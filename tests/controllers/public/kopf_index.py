"""An operator that keeps a copy of kopf's index in a file, for `test_cache.py`."""

import asyncio
import json
import os
from pathlib import Path

import kopf


@kopf.index("configmaps")
def configmaps(name, **_):
    return {name: None}


async def publish(index):
    while True:
        new = Path(os.environ["KVRAFT_HOME"], "cache.new")
        new.write_text(json.dumps(list(index)))
        new.replace(new.with_suffix(".json"))
        await asyncio.sleep(0.1)


@kopf.on.startup()
async def start(configmaps, memo, **_):
    memo.publisher = asyncio.create_task(publish(configmaps))
