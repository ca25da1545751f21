#!/usr/bin/env bash
# make docs: builds the documentation of all crates and prints its address.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

need_build_tools
cargo doc --locked --no-deps --workspace --lib
target=${CARGO_TARGET_DIR:-target}
echo "open file://$(cd "$target/doc/kvraft" && pwd)/index.html"
