#!/usr/bin/env bash
# make api-docs: builds the API reference of all crates and prints its address.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
cargo doc --locked --no-deps --workspace --lib "${without_jemalloc[@]}"
echo "open file://$target/doc/kvraft/index.html"
