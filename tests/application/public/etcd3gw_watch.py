"""A watch of etcd3gw stops without an error, so its user cannot start it again.

https://github.com/dims/etcd3-gateway/issues/13
"""

import os
import subprocess
import threading
import time

import etcd3gw

LAST = 20


def connect(endpoints):
    host, port = endpoints.replace(",", " ").split()[0].split(":")
    return etcd3gw.client(host, int(port), api_path="/v3/", timeout=2)


def retry(action, *arguments):
    while True:
        try:
            return action(*arguments)
        except Exception as error:
            print(f"retrying after {type(error).__name__}")
            time.sleep(0.2)


def follow(etcd):
    """Returns when the version is the last one. It watches first, and so misses no change."""
    events, cancel = etcd.watch("version")
    try:
        is_watching.set()
        version = int(etcd.get("version")[0])
        while version < LAST:
            version = int(next(events)["kv"]["value"])
    finally:
        cancel()


is_watching = threading.Event()
direct = connect(subprocess.check_output(["kvctl", "env", "-o", "name"], text=True))
retry(direct.put, "version", "0")
app = connect(os.environ["ETCDCTL_ENDPOINTS"])
follower = threading.Thread(target=retry, args=(follow, app), daemon=True)
follower.start()
is_watching.wait()
for number in range(1, LAST + 1):
    time.sleep(0.1)
    retry(direct.put, "version", str(number))
follower.join(10)
if follower.is_alive():
    print("wrong: the follower never saw the last version")
# The library's own threads would keep the process alive.
os._exit(follower.is_alive())
