"""A leader without fencing. Its lease can expire between its last check and its next write."""

import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from common import ERRORS, FIXED, connect_as, retry

TTL = 2
END = time.monotonic() + 3 * TTL


def campaign(etcd, name):
    """Returns the lease and the term, or None if there already is a leader."""
    if etcd.get("leader")[1]:
        return None
    lease, txn = etcd.lease(TTL), etcd.transactions
    put = txn.put("leader", name, lease)
    won, responses = etcd.transaction([txn.create("leader") == 0], [put], [])
    return (lease, responses[0].response_put.header.revision) if won else None


def has_expired(lease):
    try:
        return lease.refresh()[0].TTL <= 0
    except ERRORS:
        return False


def lead(etcd, lease, term):
    txn = etcd.transactions
    while time.monotonic() < END and not has_expired(lease):
        for _ in range(5):
            key = f"ledger/{uuid.uuid4()}"
            # The first condition is the fence. The second makes a retry change nothing.
            conditions = [txn.create("leader") == term, txn.create(key) == 0] if FIXED else []
            retry(etcd.transaction, conditions, [txn.put(key, str(term))], [])
            time.sleep(0.1)


def work(name, start):
    etcd = connect_as(name)
    time.sleep(start)
    while time.monotonic() < END:
        if won := retry(campaign, etcd, name):
            print(f"{name} leads in term {won[1]}")
            lead(etcd, *won)
        time.sleep(0.05)


with ThreadPoolExecutor() as pool:
    list(pool.map(work, ["worker-a", "worker-b"], [0, 0.3]))
direct = connect_as(None)
ledger = retry(lambda: direct.get_prefix_response("ledger/").kvs)
terms = [int(entry.value) for entry in sorted(ledger, key=lambda entry: entry.mod_revision)]
assert terms == sorted(terms), f"an old leader wrote after a newer one: {terms}"
