#!/usr/bin/env bash
# make test-full: all tests. It goes on after a failure, and names what this machine cannot run.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"
# shellcheck source=ops/make/test/shares.sh
. ops/make/test/shares.sh

attempt_targets test
for share in "${!share_targets[@]}"; do attempt_share "$share"; done
unset SWEEPS
# Each of these needs root, Docker or a long build of its own. The last two leave programs with
# other features behind.
PGO=0 attempt_targets lessons docs grafana kubernetes clean-machines packages museum otel
summarize
