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

# Rustdoc reads whole crates, but the library exports only the lists in src/released. So this
# imports the item of each page, except for the pages that redirect from a private path.
import_documented_paths() {
    local built=$target/lint/rust library
    library=$(lint_cargo check --quiet --all-targets --message-format json |
        grep -o '[^"]*/libkvraft-[0-9a-f]*\.rmeta')
    (cd "$built/doc" && grep -rL --include='*.html' --exclude=all.html http-equiv kvraft) |
        sed -E 's#/index\.html##; s#/[a-z]+\.(\w+)\.html#/\1#; s#/#::#g; s#.*#use & as _;#' |
        rustc - --crate-type lib --edition "$(manifest_value edition)" --cap-lints allow \
            --emit "metadata=$built/reference.rmeta" \
            -L "$built/debug/deps" --extern "kvraft=$library" ||
        die "the API reference shows paths that a user cannot import
next: list each in src/released, or mark it #[doc(hidden)]"
}

step "format" cargo fmt --all -- --check
# Clippy would need protoc for this package, which is outside the workspace.
step "format of etcdload" cargo fmt --manifest-path benches/etcdload/Cargo.toml -- --check
step "clippy" lint_cargo check --all-targets
# --examples selects the same features as clippy, so no dependency is checked twice.
step "documentation" lint_cargo doc --no-deps --lib --bins --examples
step "paths in the API reference" import_documented_paths
step "Python, shell and JavaScript" bash ops/make/lint/lint-scripts.sh
