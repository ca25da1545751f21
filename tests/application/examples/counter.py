"""A retried increment. An error does not mean that the write has failed."""

import json
import time

from common import FIXED, connect, retry

JOBS = 20
etcd = connect()


def read():
    value, meta = etcd.get("counter")
    return (json.loads(value), meta.mod_revision) if meta else ({"count": 0, "job": None}, 0)


def increment(job):
    while True:
        state, revision = read()
        if FIXED and state["job"] == job:
            return
        unchanged = etcd.transactions.mod("counter") == revision
        value = json.dumps({"count": state["count"] + 1, "job": job})
        if etcd.transaction([unchanged], [etcd.transactions.put("counter", value)], [])[0]:
            return


for job in range(JOBS):
    time.sleep(0.02)
    retry(increment, job)
count = retry(read)[0]["count"]
assert count == JOBS, f"{JOBS} jobs were counted as {count}"
