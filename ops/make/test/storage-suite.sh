#!/usr/bin/env bash
# make storage-suite: runs the storage tests of Kubernetes' API server, each on three new nodes.
# Arguments go to `go test`. With `-etcd PROGRAM`, the tests run on that etcd instead.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

build_quick
test_go kubernetes "$@"
[ $# = 0 ] || exit 0

say "nodes with a known bug must fail the suite"
build_quick --features museum
install_programs "$bin" "$target/museum"
bin=$target/museum
output=$(KVRAFT_BUG=divergent-apply test_go kubernetes -run '/=true/RunTest(List|Watch)$' || true)
grep -e '--- FAIL: TestStorage/.*/RunTest' <<<"$output" ||
    die "the suite has missed the bug: $output"
