#!/usr/bin/env bash
# Builds kvnode with profile-guided optimisation: pgo.sh PROGRAMS [RUSTC_OPTION...]
# The kvctl and kvsupd in the directory PROGRAMS train an instrumented node, and the optimised node
# replaces the kvnode there.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

programs=$1
shift
need_build_tools
place=$target/pgo
profile=$place/kvnode.profdata
host=$(rustc -vV | sed -n 's/^host: //p')
node=$place/$host/dist/kvnode
mkdir -p "$place"

# Puts an llvm-profdata that reads the compiler's profiles first on the path.
need_profdata() {
    local tools llvm
    tools=$(rustc --print sysroot)/lib/rustlib/$host/bin
    llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    PATH=$tools:$place/llvm-$llvm/bin:$PATH
    if [ -x "$tools/llvm-profdata" ] || [ -d "$place/llvm-$llvm" ]; then return; fi
    have rustup && rustup component add llvm-tools 2>/dev/null && return
    have micromamba || die "please run \`rustup component add llvm-tools\`, or install micromamba"
    micromamba create --quiet --yes --prefix "$place/llvm-$llvm" --channel conda-forge \
        "llvm-tools=$llvm"
}

# build_node FLAG [RUSTC_OPTION...]: --target keeps the flag away from macros and build scripts.
build_node() {
    CARGO_ENCODED_RUSTFLAGS=$1 cargo rustc --profile dist --locked \
        --bin kvnode --target "$host" --target-dir "$place" ${FEATURES:+--features "$FEATURES"} \
        -- "${@:2}"
}

# exercise CLUSTER_OPTION...: the compiler optimises code that never runs here for size. So the
# clients use both APIs, and the nodes take snapshots and restart.
exercise() {
    kvctl cluster up --transport tcp --timeout 60s "$@"
    kvctl verify --faults none --duration 15s --clients 32 --rate 5000 --seed 1
    kvctl bench --op mixed --clients 64 --duration 2s --keys 1000
    kvctl bench --op mixed --clients 1 --duration 2s --keys 1000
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
    PATH=$scratch/bin:$PATH
    install -D -t "$scratch/bin" "$programs/kvctl" "$programs/kvsupd" "$node"
    trap 'kvctl cluster down --purge >/dev/null 2>&1 || true; rm -rf "$scratch"' EXIT
    exercise -n 3
    exercise -n 3 --tls
    exercise -n 4 --consensus bft
    llvm-profdata merge --output "$profile" "$scratch"/*.profraw
)

need_profdata
step "an instrumented kvnode" build_node -Cprofile-generate "$@"
# A new profile makes cargo compile every crate again.
[ "$profile" -nt "$node" ] || step "training" train
step "the optimised kvnode" build_node "-Cprofile-use=$profile" "$@"
install "$node" "$programs/kvnode"
