"""Helpers of the examples. Each has a classic bug, unless it is started with --fixed."""

import os
import subprocess
import sys
import time

import etcd3
import grpc

FIXED = "--fixed" in sys.argv
ERRORS = (etcd3.exceptions.Etcd3Exception, grpc.RpcError)


def connect(endpoints=None):
    host, port = (endpoints or os.environ["ETCDCTL_ENDPOINTS"]).split(",")[0].split(":")
    return etcd3.client(host, port, timeout=1)


def connect_as(name):
    """Connects as another named client or, with None, past all faults of clients."""
    command = ["kvctl", "env", "-o", "name", *(["--client", name] if name else [])]
    return connect(subprocess.check_output(command, text=True).split()[0])


def retry(action, *arguments):
    while True:
        try:
            return action(*arguments)
        except ERRORS as error:
            print(f"retrying after {type(error).__name__}")
            time.sleep(0.2)
