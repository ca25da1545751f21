"""A replica that elects its leader with kubernetes_asyncio, for `test_election.py`."""

import asyncio
import os
import sys
from pathlib import Path

from kubernetes_asyncio import config
from kubernetes_asyncio.leaderelection.electionconfig import Config
from kubernetes_asyncio.leaderelection.leaderelection import LeaderElection
from kubernetes_asyncio.leaderelection.resourcelock.leaselock import LeaseLock

NAME = sys.argv[1]


async def lead() -> None:
    while True:
        with Path(os.environ["KVRAFT_HOME"], "turns").open("a") as file:
            print(NAME, file=file)
        await asyncio.sleep(0.1)


async def main() -> None:
    api = await config.new_client_from_config(os.environ["KUBECONFIG"])
    lock = LeaseLock("leader", "default", NAME, api)
    times = {"lease_duration": 3, "renew_deadline": 1.5, "retry_period": 1}
    Path(os.environ["KVRAFT_HOME"], f"{NAME}.started").touch()
    while True:
        await LeaderElection(Config(lock, onstarted_leading=lead, **times)).run()


asyncio.run(main())
