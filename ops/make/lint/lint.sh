#!/usr/bin/env bash
# make lint: format, lints and documentation. Every warning is an error.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

# One pass covers the optional features, the benchmarks, the fuzzer and the protobuf generator.
everything=(--locked --workspace "${without_jemalloc[@]}"
    --features "kvraft/otel,kvraft/museum,kvraft-fuzz/fuzzer,kvraft-protogen/generator")

need_build_tools
need_component fmt rustfmt
need_component clippy clippy

# In a directory of its own, Cargo neither waits for a build of the tests nor delays one.
lint_cargo() {
    CARGO_TARGET_DIR=$target/lint/rust RUSTDOCFLAGS="-D warnings" \
        RUSTC_WORKSPACE_WRAPPER=$root/ops/make/lint/rustc-for-lint.sh \
        cargo "$@" "${everything[@]}"
}

step "format" cargo fmt --all -- --check
# Clippy would need protoc for this package, which is outside the workspace.
step "format of etcdload" cargo fmt --manifest-path benches/etcdload/Cargo.toml -- --check
step "clippy" lint_cargo check --all-targets
# --examples selects the same features as clippy, so no dependency is checked twice.
step "documentation" lint_cargo doc --no-deps --lib --bins --examples
step "Python, shell and JavaScript" bash ops/make/lint/lint-scripts.sh
