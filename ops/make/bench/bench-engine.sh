#!/usr/bin/env bash
# make bench-engine: throughput of three members of $ETCD, alone and under the supervisor, in turn.
# The arguments go to `kvctl bench`, which sends to the leader.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

have jq || apt_install jq
need_newest_etcd
# shellcheck disable=SC2119
build_full
PATH=$bin:$PATH
work=$(mktemp -d)
export KVRAFT_HOME=$work/home
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT

measure() {
    local leader
    kvctl cluster wait >/dev/null
    leader=$(kvctl cluster status -o json | jq -r '.nodes[] | select(.report.role == "leader").grpc')
    kvctl bench --endpoints "$leader" --duration 5s -o json "$@" | jq '.ops_per_second | round'
}
export -f measure

# etcd's usual ports may belong to a real cluster.
url=http://127.0.0.1:2479
peer=http://127.0.0.1:2480
"$ETCD" --version | sed -n 1p
for _ in 1 2 3 4 5; do
    for n in 1 2 3; do
        "$ETCD" --name "m$n" --data-dir "$work/plain/$n" \
            --listen-client-urls "$url$n" --advertise-client-urls "$url$n" \
            --listen-peer-urls "$peer$n" --initial-advertise-peer-urls "$peer$n" \
            --initial-cluster "m1=${peer}1,m2=${peer}2,m3=${peer}3" 2>/dev/null &
    done
    alone=$(KVRAFT_ENDPOINTS=${url}1 measure "$@")
    { jobs -p | xargs kill -KILL && wait; } 2>/dev/null
    rm -rf "$work/plain"
    ours=$(kvctl cluster run --engine etcd --binary "$ETCD" -- bash -ec 'measure "$@"' - "$@")
    echo "alone $alone/s, under the supervisor $ours/s: $((100 * ours / alone)) %"
done
