#!/usr/bin/env bash
# RUSTC_WORKSPACE_WRAPPER of `make lint`: runs clippy, as `cargo clippy -- -D warnings` does.
#
# Cargo keeps separate results for each wrapper. After `cargo clippy`, `cargo doc` would therefore
# check every crate a second time.
exec clippy-driver "$@" -D warnings
