#!/usr/bin/env bash
# Part of make soak: the full explorations of tests/consensus/spec, one at a time. Each prints
# its states, transitions, depth, time and memory; a violation prints the shortest trace.
# SPEC=full_loss runs one of them; SPEC_VERBOSE=1 prints a line per level.
# shellcheck source=ops/make/common.sh
. "$(dirname "$(readlink -f "$0")")/../common.sh"

need_build_tools

say "the spec: every state within its bounds"
nice -n 10 cargo test --locked --package kvraft-consensus-tests --release -- \
    --include-ignored --test-threads 1 --nocapture "${SPEC:-full_}"
