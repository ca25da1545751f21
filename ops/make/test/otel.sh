#!/usr/bin/env bash
# make otel: tests the feature `otel`, which exports request traces.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
run_tests --package kvraft --features otel --test request_path --
