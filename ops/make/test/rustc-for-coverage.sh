#!/usr/bin/env bash
# RUSTC_WORKSPACE_WRAPPER of `make coverage`: adds counters to our own crates.
#
# Nodes get killed, and so cannot write their counters when they exit. Relocated counters can be
# mapped to the file instead.
[[ " $* " != *" --crate-name build_script_build "* ]] || exec "$@"
exec "$@" -C instrument-coverage -C llvm-args=-runtime-counter-relocation
