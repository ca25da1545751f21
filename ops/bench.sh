#!/usr/bin/env bash
# make bench, make bench-housekeeping: builds and runs the benchmark that the first argument names.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

benchmark=$1
shift
[ "$benchmark" != against_etcd ] || need_newest_etcd
build_full --package kvraft --package kvraft-bench --bin "$benchmark"
exec "$bin/$benchmark" "$@"
