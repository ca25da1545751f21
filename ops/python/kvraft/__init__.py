"""Test your program against the faults of a real etcd-compatible cluster.

With pytest, use the fixture `kvraft`. Elsewhere, write `with Cluster() as cluster:`.
"""

from ._client import Client
from ._cluster import Cluster
from ._fault import Fault
from ._kvctl import KvctlError

__all__ = ["Client", "Cluster", "Fault", "KvctlError"]
