#!/usr/bin/env bash
# make coverage: lists the lines of the store that `verify --up` and `sim` do not execute.
#   ARGS="sim --seed 7"   options of coverage.py; --help lists them
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have python3 || apt_install python3
need_llvm_tools "make coverage"

RUSTC_WORKSPACE_WRAPPER=$root/ops/make/test/rustc-for-coverage.sh build_quick
install_programs "$bin" "$target/coverage"
exec python3 ops/make/test/coverage.py --programs "$target/coverage" "$@"
