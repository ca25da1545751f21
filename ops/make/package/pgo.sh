#!/usr/bin/env bash
# Builds kvnode with profile-guided optimisation: pgo.sh PROGRAMS [RUSTC_OPTION...]
# The kvctl and kvsupd in the directory PROGRAMS train an instrumented node, and the optimised node
# replaces the kvnode there.
#
# A profile identifies functions by their symbols, and Cargo derives those from the features and
# from the settings of its own profile, including `lto`. So both builds must use the same ones. With
# others, the compiler would find no counts, and would not say so.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

programs=$1
shift
need_build_tools
place=$target/pgo
host=$(rustc -vV | sed -n 's/^host: //p')
node=$place/$host/dist/kvnode
mkdir -p "$place"

# build_node FLAG [RUSTC_OPTION...]: every crate gets the flag, and only kvnode's gets the options.
# --target keeps the flag away from macros and build scripts.
build_node() {
    CARGO_ENCODED_RUSTFLAGS=$1 compile_dist_node --target "$host" --target-dir "$place" -- "${@:2}"
}

# Each crate has its counters before the link, so a low level there saves time and loses only the
# counts of bin/kvnode.rs. The fixed commit keeps the profile valid until the code changes.
build_instrumented_node() {
    KVRAFT_PROGRAM_COMMIT=training build_node -Cprofile-generate "$@" -Copt-level=1
}

# The compiler would warn about the lost counts of bin/kvnode.rs.
build_optimised_node() {
    build_node "-Cprofile-use=$profile" "$@" -Cllvm-args=-no-pgo-warn-mismatch
}

# load BENCHMARK_OPTION...: the most common use, which the compiler optimises most. kvctl bench
# cannot do this, because it reaches kvraft only through the native protocol.
load() {
    "$bin/against_etcd" --train --ops put,get,swap --clients 1,64 "$@"
}

# exercise CLUSTER_OPTION...: the compiler optimises code that never runs here for size. So the
# clients use both APIs, and the nodes compact, take snapshots and restart.
exercise() {
    kvctl cluster up --timeout 60s "$@"
    kvctl verify --faults none --duration 10s --clients 32 --rate 5000 --seed 1
    kvctl bench --op mixed --clients 64 --duration 2s --keys 1000
    kvctl bench --op mixed --clients 1 --duration 2s --keys 1000
    kvctl compact
    [[ $* = *bft* ]] || kvctl snapshot now
    kvctl node restart 1
    kvctl cluster wait --timeout 60s
    kvctl cluster down --purge
}

train() (
    scratch=$(mktemp -d "${TMPDIR:-/tmp}/kvraft-pgo.XXXXXX")
    unset "${!KVRAFT_@}"
    # The sandbox would keep the nodes from writing their profiles.
    export KVRAFT_HOME=$scratch/home KVRAFT_SANDBOX=off LLVM_PROFILE_FILE=$scratch/%p.profraw
    export KVCTL=$scratch/bin/kvctl
    PATH=$scratch/bin:$PATH
    install -D -t "$scratch/bin" "$programs/kvctl" "$programs/kvsupd" "$node"
    trap 'kvctl cluster down --purge >/dev/null 2>&1 || true; rm -rf "$scratch"' EXIT
    load --seconds 10
    load --seconds 2 --tls
    exercise -n 3 --transport unix
    exercise -n 3 --transport tcp --tls
    exercise -n 4 --transport tcp --consensus bft
    # A node creates its file when it starts, and fills it when it exits.
    for counts in "$scratch"/*.profraw; do
        [ -s "$counts" ] || die "a node of the training ended without writing its profile"
    done
    llvm-profdata merge --output "$profile.tmp" "$scratch"/*.profraw
    mv "$profile.tmp" "$profile"
)

need_llvm_tools "profile-guided optimisation (PGO=0 does without)"
# The training must not fail for lack of its load generator after the long build.
build_benchmark against_etcd
step "an instrumented kvnode" build_instrumented_node "$@"
# The name ties a profile to this node and this training. A new one compiles every crate again.
profile=$place/$(cat "$node" ops/make/package/pgo.sh | sha256sum | cut -c 1-16).profdata
[ -e "$profile" ] || step "training" train
step "the optimised kvnode" build_optimised_node "$@"
install "$node" "$programs/kvnode"
