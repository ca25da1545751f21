#!/usr/bin/env bash
# `etcdctl lock NAME COMMAND` lets its command continue after the lock's lease has expired.
# https://github.com/etcd-io/etcd/issues/10811
set -eu
place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
cd "$place"

# The directory exists while a job runs, so only an overlapping job fails to create it.
work() {
    local endpoints job="mkdir busy || touch overlap; sleep 3; rm -rf busy; touch $1.done"
    endpoints=$(kvctl env --client "$1" -o name | paste -sd, -)
    until [ -e "$1.done" ]; do
        ETCDCTL_ENDPOINTS=$endpoints etcdctl lock --ttl 2 backup -- sh -c "$job" || sleep 0.2
    done
}

work first &
until [ -e busy ] || [ -e first.done ]; do sleep 0.05; done
work second
wait
if [ -e overlap ]; then
    echo "wrong: two jobs ran under the lock at the same time"
    exit 1
fi
