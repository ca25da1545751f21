"""A cache on the watch of Python's kubernetes, for `test_cache.py`.

Its argument is the read timeout in seconds. Without one, it waits for ever on a dead connection.
"""

import json
import os
import sys
from pathlib import Path

from kubernetes import client, config, watch

api = client.CoreV1Api(config.new_client_from_config(os.environ["KUBECONFIG"]))
limit = {"_request_timeout": int(sys.argv[1])} if sys.argv[1:] else {}


def publish(names: set[str]) -> None:
    new = Path(os.environ["KVRAFT_HOME"], "cache.new")
    new.write_text(json.dumps(list(names)))
    new.replace(new.with_suffix(".json"))


# At any error, the process exits and is started again.
while True:
    listed = api.list_namespaced_config_map("default", **limit)
    names = {it.metadata.name for it in listed.items}
    publish(names)
    since = {"resource_version": listed.metadata.resource_version, "timeout_seconds": 10}
    for event in watch.Watch().stream(api.list_namespaced_config_map, "default", **since, **limit):
        change = names.discard if event["type"] == "DELETED" else names.add
        change(event["object"].metadata.name)
        publish(names)
