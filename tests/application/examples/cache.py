"""A cache that ignores compaction. The changes before the compacted revision never arrive."""

import threading
import time

from common import FIXED, connect, connect_as, retry
from etcd3.exceptions import RevisionCompactedError

KEYS = [f"config/{number}".encode() for number in range(20)]


class Cache:
    def __init__(self):
        self.etcd = connect()
        retry(self.load)

    def load(self):
        response = self.etcd.get_prefix_response("config/")
        self.values = {item.key: item.value for item in response.kvs}
        self.next_revision = response.header.revision + 1

    def follow_until(self, last_key):
        while last_key not in self.values:
            try:
                events, _ = self.etcd.watch_prefix("config/", start_revision=self.next_revision)
                for event in events:
                    self.values[event.key] = event.value
                    self.next_revision = event.mod_revision + 1
                    if event.key == last_key:
                        return
            except RevisionCompactedError as error:
                print(f"the history is compacted at {error.compacted_revision}")
                if FIXED:
                    self.load()
                else:
                    self.next_revision = error.compacted_revision


def publish():
    direct = connect_as(None)
    for key in KEYS:
        time.sleep(0.04)
        retry(direct.put, key, "on")


cache = Cache()
threading.Thread(target=publish).start()
retry(cache.follow_until, KEYS[-1])
missing = [key for key in KEYS if key not in cache.values]
assert not missing, f"the cache lacks {missing}"
