#!/usr/bin/env bash
# make bench, make bench-housekeeping: builds and runs the benchmark that the first argument names.
# It measures the full build. DIST=1 adds link-time optimisation to kvnode, and PGO=1 optimises it
# like the kvnode of the packages. PROGRAMS=DIR measures the programs there, and builds none.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

benchmark=$1
shift

# Exports ETCDLOAD, the load generator that uses the crate etcd-client.
build_etcdload() {
    need_build_tools
    # Debian packages protoc and its standard definitions separately.
    "${PROTOC:-protoc}" -o /dev/null google/protobuf/descriptor.proto 2>/dev/null ||
        apt_install protobuf-compiler libprotobuf-dev
    say "building etcdload"
    cargo build --release --locked --manifest-path benches/etcdload/Cargo.toml \
        --target-dir "$target/etcdload"
    export ETCDLOAD=$target/etcdload/release/etcdload
}

if [ -n "${PROGRAMS:-}" ]; then
    for program in kvctl kvnode kvsupd; do
        [ -x "$PROGRAMS/$program" ] || die "PROGRAMS is $PROGRAMS, which has no $program"
    done
fi
if [ "$benchmark" = against_etcd ]; then
    # The figures of the README.
    [ $# != 0 ] || set -- --ops put,get --clients 64 --starts 0 --failovers 5 \
        --parts basic,third-party,client-threads,faults,sick-nodes,overload,compaction,commands
    need_newest_etcd
    [[ ! $* =~ third-party|client-threads|peer-bytes || -n ${ETCDLOAD:-} ]] || build_etcdload
    [[ $* != *client-threads* ]] || have h2load || apt_install nghttp2-client
    [[ $* != *peer-bytes* ]] || have ss || apt_install iproute2
fi

# A benchmark runs the programs beside it.
place=$target/bench
if [ -n "${PROGRAMS:-}" ]; then
    build_benchmark "$benchmark"
    install_programs "$PROGRAMS" "$place"
    install "$bin/$benchmark" "$place"
    build="that of $PROGRAMS"
elif [ "${PGO:-0}" = 1 ] || [ "${DIST:-0}" = 1 ]; then
    build_full --package kvraft --package kvraft-bench --bin "$benchmark"
    install_programs "$bin" "$place"
    install "$bin/$benchmark" "$place"
    build_dist_node "$place"
    build=dist
    [ "${PGO:-0}" != 1 ] || build="dist, with profile-guided optimisation"
else
    build_full --package kvraft --package kvraft-bench --bin "$benchmark"
    place=$bin
    build=full
fi
say "build of kvnode: $build; $("$place/kvnode" --version)"
exec "$place/$benchmark" "$@"
