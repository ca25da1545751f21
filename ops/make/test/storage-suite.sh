#!/usr/bin/env bash
# make storage-suite: runs the storage tests of Kubernetes' API server, each on three new nodes.
# Arguments go to `go test`. With `-etcd PROGRAM`, the tests run on that etcd instead.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

build_quick
test_go kubernetes "$@"
