#!/usr/bin/env bash
# make stress: repeats the live tests beside busy processes, until one fails. The defaults are
# ROUNDS=5 and a process for each core (BUSY). TESTS="chaos::" selects tests by name.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
read -ra filters <<<"${TESTS:-}"
rounds=${ROUNDS:-5}
busy=${BUSY:-$(nproc)}
[[ $rounds =~ ^[1-9][0-9]*$ && $busy =~ ^[0-9]+$ ]] ||
    die "ROUNDS must be a number from 1, and BUSY one from 0"
step "build" cargo test --locked --package kvraft "${without_jemalloc[@]}" \
    --test live --test scripts --no-run

for _ in $(seq "$busy"); do
    # The loop ends with this script, even if that is killed.
    while kill -0 $$; do :; done >/dev/null 2>&1 &
done
for round in $(seq "$rounds"); do
    # tests/support/first_leader.rs explains this variable.
    export FIRST_LEADER=$round
    step "round $round of $rounds, FIRST_LEADER=$round" \
        run_tests --package kvraft --test live --test scripts -- "${filters[@]}"
done
