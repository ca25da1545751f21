#!/usr/bin/env bash
# make bench, make bench-housekeeping: builds and runs the benchmark that the first argument names.
# DIST=1 measures the kvnode of the packages, and PGO=1 adds profile-guided optimisation to that.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

benchmark=$1
shift
[ "$benchmark" != against_etcd ] || need_newest_etcd
build_full --package kvraft --package kvraft-bench --bin "$benchmark"
build=full
if [ "${PGO:-0}" = 1 ] || [ "${DIST:-0}" = 1 ]; then
    install_programs "$bin" "$target/bench"
    install "$bin/$benchmark" "$target/bench"
    bin=$target/bench
    build_dist_node "$bin"
    build=dist
    [ "${PGO:-0}" != 1 ] || build="dist, with profile-guided optimisation"
fi
say "build of kvnode: $build"
exec "$bin/$benchmark" "$@"
