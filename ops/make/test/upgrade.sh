#!/usr/bin/env bash
# make upgrade: a running cluster of a released version is upgraded to this one, node by node, while
# clients of both versions work and their histories are checked. RELEASE is 794f372 (the default)
# or an earlier one. RELEASE_PROGRAMS=DIR names its programs, instead of building them.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

latest_release=794f372
release=${RELEASE:-$latest_release}
case $release in
030d7f8*) RELEASED_VERSION=4 ;;
808c060* | 5bed07a* | 504835f*) RELEASED_VERSION=6 ;;
271d8ce* | dcd5daf* | 73e5af1*) RELEASED_VERSION=7 ;;
794f372*) RELEASED_VERSION=8 ;;
*) die "$release is not a release: set RELEASE to the name of a folder in tests/released" ;;
esac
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

# Cargo takes one source tree's crates for another's if their versions are equal. Only the latest
# release therefore shares this version's compiled dependencies.
build_release() (
    version=$(manifest_value version)
    cd "$place/source" || exit
    options=()
    if [[ $release = "$latest_release"* && $(manifest_value version) != "$version" ]]; then
        export CARGO_BUILD_BUILD_DIR=$target
        options=(--package kvraft "${without_jemalloc[@]}" --example test_cluster)
    fi
    CARGO_TARGET_DIR=$target/released/$release cargo build --locked --bins "${options[@]}"
)

if [ -n "${RELEASE_PROGRAMS:-}" ]; then
    install_programs "$RELEASE_PROGRAMS" "$old"
else
    say "building $release"
    [[ $release != 030d7f8* ]] || have capnp || apt_install capnproto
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
"$used/kvctl" cluster up -n 3
"$used/kvctl" put before "written by $release"
[[ $release != "$latest_release"* ]] || named_client=$("$used/kvctl" env --client worker -o name)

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
supervisor=$("$new/kvctl" cluster status -o json | sed -n 's/.*"supervisor_pid": \([0-9]*\).*/\1/p')
kill -9 "$supervisor"
"$new/kvctl" cluster up
"$new/kvctl" cluster restart
[ "$("$new/kvctl" get before)" = "written by $release" ] || die "the first value is missing"

if [ -n "${named_client:-}" ]; then
    say "the relay"
    [ "$("$new/kvctl" env --client worker -o name)" = "$named_client" ] || die "its ports differ"
    "$new/kvctl" get before --endpoints "${named_client%%$'\n'*}"
    relay=$(grep -lsa -e "--relay.$KVRAFT_HOME/" /proc/[0-9]*/cmdline | sed -n 1p || true)
    cmp "${relay%cmdline}exe" "$new/kvsupd" || die "the relay of $release still runs"
fi

say "the same on three hosts, and back"
need_namespaces
have curl || apt_install curl
bin=$new RELEASE_PROGRAMS=$old test_on_hosts python3 test_upgrade
say "upgraded from $release: all histories are valid"
