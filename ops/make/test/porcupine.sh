#!/usr/bin/env bash
# make porcupine: gives random and recorded histories to both `kvctl check` and Porcupine.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

build_quick
test_go porcupine -v
