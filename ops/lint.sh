#!/usr/bin/env bash
# make lint: format, lints and documentation. Every warning is an error.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

# One pass covers the optional features, the benchmarks, the fuzzer and the protobuf generator.
everything=(--locked --workspace "${without_jemalloc[@]}"
    --features "kvraft/otel,kvraft/museum,kvraft-fuzz/fuzzer,kvraft-protogen/generator")

need_build_tools
need_component fmt rustfmt
need_component clippy clippy
step "format" cargo fmt --all -- --check
step "Python, shell and JavaScript" bash ops/lint-scripts.sh
step "clippy" cargo clippy "${everything[@]}" --all-targets -- -D warnings
# --examples selects the same features as clippy, so no dependency is checked twice.
step "documentation" env RUSTDOCFLAGS="-D warnings" \
    cargo doc "${everything[@]}" --no-deps --lib --bins --examples
