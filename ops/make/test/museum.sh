#!/usr/bin/env bash
# make museum: measures how reliably the default `kvctl verify` catches broken stores.
#   BUGS="no-sessions stale-reads"   only these rows
#   ARGS="--jobs 2 --seeds 10"       options of museum.py; --help lists them
# The programs are built with `--features museum`, and copied to their own directory.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have python3 || apt_install python3

say "build nodes that can have bugs"
build_quick --features museum
install_programs "$bin" "$target/museum"
read -ra rows <<<"${BUGS:-}"
PATH="$target/museum:$PATH" exec python3 ops/make/test/museum.py "$@" "${rows[@]}"
