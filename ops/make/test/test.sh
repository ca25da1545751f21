#!/usr/bin/env bash
# make test: the tests that need only Rust and a C compiler. CRATE=replica runs those of one crate,
# and TESTS="raft:: paper::" those whose name contains one of the words.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$root/ops/make/test/rustc-for-tests.sh}
read -ra filters <<<"${TESTS:-}"

if [ -n "${CRATE:-}" ]; then
    grep -q "^kvraft-$CRATE = " Cargo.toml ||
        die "there is no crate kvraft-$CRATE; try CRATE=replica"
    # The root package selects the features of a whole run, so no dependency is rebuilt. --benches
    # selects the crate's tests, but no target of the root package.
    step "tests of $CRATE" run_tests -p kvraft -p "kvraft-$CRATE" --benches -- "${filters[@]}"
    exit
fi

step "build" cargo test --locked --workspace "${without_jemalloc[@]}" --tests --no-run
step "tests" run_tests --workspace --tests -- "${filters[@]}"
[ ${#filters[@]} != 0 ] ||
    step "tests in the documentation" cargo test --locked --workspace "${without_jemalloc[@]}" --doc
