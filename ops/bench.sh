#!/usr/bin/env bash
# make bench, make bench-housekeeping: builds and runs the benchmark that the first argument names.
# PGO=1 measures a kvnode with profile-guided optimisation.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

benchmark=$1
shift
[ "$benchmark" != against_etcd ] || need_newest_etcd
build_full --package kvraft --package kvraft-bench --bin "$benchmark"
if [ "${PGO:-0}" = 1 ]; then
    install_programs "$bin" "$target/pgo/bin"
    install "$bin/$benchmark" "$target/pgo/bin"
    bin=$target/pgo/bin
    bash ops/pgo.sh "$bin"
fi
exec "$bin/$benchmark" "$@"
