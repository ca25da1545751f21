#!/usr/bin/env bash
# make envtest: searches a controller of controller-runtime through its envtest suite. The search
# must find its bug, and the corrected controller must survive the same fault.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_kubernetes
need_go_modules
build_quick

KVRAFT_HOME=$(mktemp -d)
export KVRAFT_HOME
trap 'rm -rf "$KVRAFT_HOME"' EXIT
saved=$KVRAFT_HOME/failure.toml

search() {
    "$bin/kvctl" chaos test --kubernetes --go --allow-giving-up "$@" -- \
        go test -C tests/go -vet=all ./envtest
}

code=0
BUG=1 search -n 1 --seed 1 --runs 6 --save "$saved" || code=$?
[ "$code" = 4 ] || die "the search has not found the bug (exit code $code)"
grep -q secrets/ "$saved" || die "the saved fault is not one of the controller's own write"
search --scenario "$saved"
