#!/usr/bin/env bash
# make museum: enables known bugs in real nodes. `kvctl verify` or a scenario must catch each within
# ten minutes, which shows that the checks can fail. The programs are built with `--features museum`
# and copied to their own directory. KVRAFT_BUG names the bug. BUGS="no-sessions …" selects some.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools

say "build nodes that can have bugs"
build_quick --features museum
install_programs "$bin" "$target/museum"
export PATH="$target/museum:$PATH"
KVRAFT_HOME=$(mktemp -d "${TMPDIR:-/tmp}/kvraft-museum.XXXXXX")
export KVRAFT_HOME
trap 'kvctl cluster down --purge >/dev/null 2>&1 || true; rm -rf "$KVRAFT_HOME"' EXIT

# repeat COMMAND…: with one seed after the other, until what it finds is a violation.
repeat() {
    local seed=1 code
    while [ $((SECONDS - began)) -lt 600 ]; do
        code=0
        "$@" --seed "$seed" --history "$KVRAFT_HOME/history.jsonl" \
            --report "$KVRAFT_HOME/report.html" >"$KVRAFT_HOME/verdict.txt" || code=$?
        [ "$code" = 4 ] && return 0
        [ "$code" = 0 ] || [ "$code" = 5 ] || return 1
        seed=$((seed + 1))
    done
    return 1
}

# trials FAULTS: minutes of faults, on a cluster of five.
trials() {
    kvctl cluster up -n 5 >/dev/null
    repeat kvctl verify --duration 60s --faults "$1"
}

# scenario NAME: its expectations, of which one must be broken; and none without the bug.
scenario() {
    env -u KVRAFT_BUG kvctl chaos run "ops/scenarios/$1.toml" --up >"$KVRAFT_HOME/verdict.txt" ||
        die "$1 fails without the bug: $(grep -E 'BROKEN|NO  ' "$KVRAFT_HOME/verdict.txt")"
    began=$SECONDS
    repeat kvctl chaos run "ops/scenarios/$1.toml" --up
}

missed=
all_bugs="unconfirmed-reads no-sessions ack-before-disk snapshot-ahead-of-state forgotten-term
    no-pre-vote"
for bug in ${BUGS:-$all_bugs}; do
    case $bug in
    unconfirmed-reads) way="trials partition,isolate,pause" ;;
    no-sessions) way="trials loss,cut,one-way,partition" ;;
    ack-before-disk) way="trials power-cut" ;;
    snapshot-ahead-of-state) way="trials default" ;;
    forgotten-term) way="scenario voters-lose-power" ;;
    no-pre-vote) way="scenario half-dead-leader" ;;
    *) die "no way is known to catch $bug on a live cluster" ;;
    esac
    say "$bug: $way"
    export KVRAFT_BUG=$bug
    began=$SECONDS
    # shellcheck disable=SC2086
    if $way; then
        say "$bug: caught after $((SECONDS - began)) s"
    else
        missed="$missed $bug"
        say "$bug: NOT caught within $((SECONDS - began)) s"
    fi
    grep -E "BROKEN|NO  |^ *[0-9]+\. " "$KVRAFT_HOME/verdict.txt" | head -12 || true
    kvctl cluster down --purge >/dev/null 2>&1 || true
done
[ -z "$missed" ] || die "not caught:$missed"
