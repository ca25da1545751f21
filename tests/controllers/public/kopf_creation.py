"""An operator whose handlers write their names to a file, for `test_creation.py`."""

import asyncio
import os
from pathlib import Path

import kopf


def record(handler):
    with Path(os.environ["KVRAFT_HOME"], "handlers").open("a") as file:
        print(handler, file=file)


@kopf.on.create("websites")
async def create(**_):
    record("create")
    await asyncio.sleep(1)


@kopf.on.update("websites")
async def update(**_):
    record("update")
