#!/usr/bin/env bash
# make test-share: the share of the slower tests that CI runs for this commit, or SHARE=1 to 7.
# make which-share: prints only its number.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"
# shellcheck source=ops/make/test/shares.sh
. ops/make/test/shares.sh

share=$(current_share)
if [ "${1:-}" = --number ]; then
    git diff --quiet HEAD || echo "warning: committing your changes may change the number" >&2
    echo "$share"
    exit
fi
say "share $share of 7; to run it again: make test-share SHARE=$share"
attempt_share "$share"
summarize
