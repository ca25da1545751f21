#!/usr/bin/env bash
# make test: the tests that need only Rust and a C compiler. CRATE=replica runs those of one crate,
# and TESTS="raft:: paper::" those whose name contains one of the words. If each word begins with
# the name of a module or a script below tests/, only the programs that have those are built.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

# Prints the packages whose comments have a block of Rust. rustdoc needs half a second to find out
# that another one has none.
packages_with_examples() {
    local directory
    # shellcheck disable=SC2016
    find src -name '*.rs' -exec awk '
        FNR == 1 { is_open = 0 }
        /^ *\/\/[\/!] *```/ {
            is_open = !is_open
            if (is_open && /```(rust|no_run|should_panic|compile_fail|$)/) print FILENAME
        }' {} + |
        while read -r directory; do
            until [ -f "$directory/Cargo.toml" ]; do directory=$(dirname "$directory"); done
            sed -n '0,/^name = /s/^name = "\(.*\)"/--package=\1/p' "$directory/Cargo.toml"
        done | sort -u
}

# programs_with WORD: prints Cargo's options for the test programs with a file of that name.
programs_with() {
    local name=${1%%::*} directory files
    for directory in live deterministic scripts consensus; do
        files=$(find "tests/$directory" -name "$name" -o -name "$name.rs" -o -name "$name.txt")
        [ -n "$files" ] || continue
        case $directory in
        consensus) printf '%s\n' --package=kvraft-consensus-tests --benches ;;
        *) echo "--test=$directory" ;;
        esac
    done
}

# Prints Cargo's options for the test programs that the filters need, or nothing for all.
selected_programs() {
    local word programs all=
    for word in "${filters[@]}"; do
        programs=$(programs_with "$word")
        [ -n "$programs" ] || return 0
        all+=$programs$'\n'
    done
    printf '%s' "$all" | sort -u
}

need_build_tools
skip_optimising_unit_tests
read -ra filters <<<"${TESTS:-}"

if [ -n "${CRATE:-}" ]; then
    grep -q "^kvraft-$CRATE = " Cargo.toml ||
        die "there is no crate kvraft-$CRATE; try CRATE=replica"
    # The root package selects the features of a whole run, so no dependency is rebuilt. --benches
    # selects the crate's tests, but no target of the root package.
    packages=(-p kvraft -p "kvraft-$CRATE")
    [ "$CRATE" != consensus ] || packages+=(-p kvraft-consensus-tests)
    step "tests of $CRATE" run_tests "${packages[@]}" --benches -- "${filters[@]}"
    exit
fi

mapfile -t programs < <(selected_programs)
if [ ${#programs[@]} != 0 ]; then
    step "tests in ${programs[*]}" run_tests -p kvraft "${programs[@]}" -- "${filters[@]}"
    exit
fi

step "build" cargo test --locked --workspace "${without_jemalloc[@]}" --tests --no-run
step "tests" run_tests --workspace --tests -- "${filters[@]}"
[ ${#filters[@]} = 0 ] || exit 0
mapfile -t packages < <(packages_with_examples)
step "tests in the documentation" \
    cargo test --locked --package=kvraft "${packages[@]}" "${without_jemalloc[@]}" --doc
