#!/usr/bin/env bash
# make upgrade: a running cluster of the latest release is upgraded to this version, node by node,
# while clients of both versions work and their histories are checked. RELEASE_PROGRAMS=DIR names
# the release's programs, instead of building them.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

release=794f372
RELEASED_VERSION=8
LATEST_VERSION=$(sed -n 's/^pub const LATEST_VERSION: u16 = \(.*\);/\1/p' src/store/kv/version.rs)
export RELEASED_VERSION LATEST_VERSION
need_build_tools
place=$(mktemp -d "${TMPDIR:-/tmp}/kvraft-upgrade.XXXXXX")
old=$place/old new=$place/new used=$place/programs
mkdir "$old" "$new" "$used"
export KVRAFT_HOME=$place/home
mkdir "$KVRAFT_HOME"
finish() {
    "$new/kvctl" cluster down --purge >/dev/null 2>&1 || true
    git worktree remove --force "$place/source" 2>/dev/null || true
    rm -rf "$place"
}
trap finish EXIT

# The release shares this version's compiled dependencies, unless the two have the same version
# number: Cargo would then take one source tree's crates for the other's.
build_release() (
    version=$(manifest_value version)
    cd "$place/source" || exit
    options=()
    if [ "$(manifest_value version)" != "$version" ]; then
        export CARGO_BUILD_BUILD_DIR=$target
        options=(--package kvraft "${without_jemalloc[@]}" --example test_cluster)
    fi
    CARGO_TARGET_DIR=$target/released/$release cargo build --locked --bins "${options[@]}"
)

if [ -n "${RELEASE_PROGRAMS:-}" ]; then
    install_programs "$RELEASE_PROGRAMS" "$old"
else
    say "building $release"
    git worktree add --quiet --detach "$place/source" "$release" ||
        cannot_run "the commit $release is not in this clone: fetch the whole history"
    build_release
    install_programs "$target/released/$release/debug" "$old"
fi
say "building this version"
build_quick
install_programs "$bin" "$new"
cmp -s "$old/kvnode" "$new/kvnode" && die "both versions have the same programs"

say "a cluster of $release"
install_programs "$old" "$used"
"$used/kvctl" cluster up -n 3 --set max_txn_ops=300
"$used/kvctl" put before "written by $release"
named_client=$("$used/kvctl" env --client worker -o name)

# works KVCTL SEED: clients whose history is judged at the end.
works() {
    "$1/kvctl" verify --faults none --duration "${DURATION:-40s}" --seed "$2" \
        --history "$place/history-$2.jsonl" >"$place/verdict-$2.txt" 2>&1
}
works "$old" 1 &
first=$!
works "$new" 2 &
second=$!

say "the nodes, one after the other"
install_programs "$new" "$used"
for node in 1 2 3; do
    "$new/kvctl" node restart "$node"
    "$new/kvctl" cluster wait
    "$old/kvctl" put "by-old-$node" "$node"
    "$new/kvctl" put "by-new-$node" "$node"
    for client in old new; do
        [ "$("${!client}/kvctl" get "by-old-$node")" = "$node" ] || die "a value is missing"
        [ "$("${!client}/kvctl" get "by-new-$node")" = "$node" ] || die "a value is missing"
    done
done

say "what their clients saw"
code=0
wait "$first" || code=$?
wait "$second" || code=$?
cat "$place"/verdict-*.txt
[ "$code" = 0 ] || die "a history was not valid (exit code $code)"

say "the supervisor"
refusal=$("$new/kvctl" config set max_txn_ops=500 2>&1) && die "the old supervisor got a new key"
[[ $refusal = *"too old"* ]] || die "$refusal"
supervisor=$("$new/kvctl" cluster status -o json | sed -n 's/.*"supervisor_pid": \([0-9]*\).*/\1/p')
kill -9 "$supervisor"
"$new/kvctl" cluster up
"$new/kvctl" cluster restart
"$new/kvctl" config get max_txn_ops | grep -qx 300 || die "the limit of requests.toml is lost"
[ "$("$new/kvctl" get before)" = "written by $release" ] || die "the first value is missing"

say "the relay"
[ "$("$new/kvctl" env --client worker -o name)" = "$named_client" ] || die "its ports differ"
"$new/kvctl" get before --endpoints "${named_client%%$'\n'*}"
relay=$(grep -lsa -e "--relay.$KVRAFT_HOME/" /proc/[0-9]*/cmdline | sed -n 1p || true)
cmp "${relay%cmdline}exe" "$new/kvsupd" || die "the relay of $release still runs"

say "the same on three hosts, and back"
need_namespaces
have curl || apt_install curl
bin=$new RELEASE_PROGRAMS=$old test_on_hosts python3 test_upgrade
say "upgraded from $release: all histories are valid"
