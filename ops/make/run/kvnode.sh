#!/usr/bin/env bash
# make kvnode: builds only kvnode, after an edit of the store, and puts it beside the other programs.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

[ -x "$target/release/kvctl" ] || die "the other programs are missing: run \`make up\` first"
# The root package selects the features of `make up`, so that every crate below `node` is reused.
cargo build --locked --package kvraft --package kvraft-kvnode "${without_jemalloc[@]}" \
    --example kvnode-alone --config profile.dev.package.kvraft-node.opt-level=0
ln -f "$target/debug/examples/"{kvnode-alone,kvnode}
install_programs "$target/debug/examples" "$target/release" kvnode
say "to run it: kvctl cluster restart"
