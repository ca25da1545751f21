#!/usr/bin/env bash
# make otel: lints and tests the feature `otel`, which exports request traces.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

need_build_tools
need_component clippy clippy
# No other step compiles the feature `museum`.
cargo clippy --locked --workspace --features otel,museum --lib --bins --test request_path \
    -- -D warnings
cargo test --locked --workspace --features otel --test request_path
