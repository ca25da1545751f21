"""Uses gRPC's C core with all endpoints in one channel, as etcd's C++ client does.

The library then sends the list of endpoints as the `:authority` of each call.
"""

import os
from pathlib import Path

import grpc
from etcd3 import etcdrpc

TIMEOUT = 30
ENDPOINTS = os.environ["ETCDCTL_ENDPOINTS"].replace("https://", "").split(",")


def connect(scheme):
    target = scheme + ",".join(ENDPOINTS)
    options = [("grpc.lb_policy_name", "round_robin"), ("grpc.enable_http_proxy", 0)]
    if "ETCDCTL_CACERT" not in os.environ:
        return grpc.insecure_channel(target, options)
    files = [Path(os.environ[f"ETCDCTL_{name}"]).read_bytes() for name in ["CACERT", "KEY", "CERT"]]
    # No certificate is valid for a list. The override would replace the authority too.
    options.append(("grpc.ssl_target_name_override", "127.0.0.1"))
    options.append(("grpc.default_authority", "%2C".join(ENDPOINTS)))
    return grpc.secure_channel(target, grpc.ssl_channel_credentials(*files), options)


def every_endpoint_serves(channel):
    kv, members = etcdrpc.KVStub(channel), set()
    for number in range(1000):
        value = str(number).encode()
        put = kv.Put(etcdrpc.PutRequest(key=b"several", value=value), TIMEOUT)
        found = kv.Range(etcdrpc.RangeRequest(key=b"several"), TIMEOUT)
        assert found.kvs[0].value == value, found
        members |= {put.header.member_id, found.header.member_id}
        if len(members) == len(ENDPOINTS):
            return
    raise AssertionError(f"only the members {members} answered")


def a_watch_gets_its_events(channel):
    put = etcdrpc.KVStub(channel).Put(etcdrpc.PutRequest(key=b"watched", value=b"1"), TIMEOUT)
    create = etcdrpc.WatchCreateRequest(key=b"watched", start_revision=put.header.revision)
    requests = iter([etcdrpc.WatchRequest(create_request=create)])
    responses = etcdrpc.WatchStub(channel).Watch(requests, TIMEOUT)
    event = next(event for response in responses for event in response.events)
    assert event.kv.value == b"1", event


assert len(ENDPOINTS) > 1, ENDPOINTS
for scheme in ["ipv4:", "ipv4:///"]:
    with connect(scheme) as channel:
        for example in [every_endpoint_serves, a_watch_gets_its_events]:
            example(channel)
            print(f"gRPC's C core, {scheme}: {example.__name__}")
