"""What the tests need of kubectl."""

import json
import subprocess
import time


def kubectl(*arguments, stdin=None):
    command = ["kubectl", *arguments]
    return subprocess.run(
        command, input=stdin, stdout=subprocess.PIPE, text=True, check=True
    ).stdout


def apply(version, kind, name, **fields):
    manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
    kubectl("apply", "--server-side", "--validate=false", "-f", "-", stdin=json.dumps(manifest))


def objects(resource):
    return json.loads(kubectl("get", resource, "-o", "json"))["items"]


def eventually(condition, seconds=20):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"not true after {seconds} s"
        time.sleep(0.2)
