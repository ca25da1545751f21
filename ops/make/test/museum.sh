#!/usr/bin/env bash
# make museum: measures how reliably the default `kvctl verify` catches broken stores.
#   BUGS="no-sessions stale-reads"   only these rows
#   ARGS="--jobs 2 --seeds 10"       options of museum.py; --help lists them
# The programs are built with `--features museum`, and copied to their own directory.
#
# Judging by the code, the bugs that a run can miss need these coincidences:
# - `old-leader-revokes-lease`: a lease is renewed past the old leader's deadline.
# - `commit-past-match`: a commit index reaches a conflicting entry before its replacement does.
# - `corruption-cut`: the damaged node has the only copy in the next majority.
# - `vote-before-disk`: two candidates ask for one term, before and after a power cut.
# - `read-before-noop`: a read is confirmed before the new leader's first entry commits.
# - `short-append-truncates`: an old message arrives between an acknowledgement and the news of
#   its commit, and the leader is cut off before the next one.
# - `old-snapshot-installed`: a whole snapshot arrives after the entries that follow it.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have python3 || apt_install python3

say "build nodes that can have bugs"
build_quick --features museum
install_programs "$bin" "$target/museum"
read -ra rows <<<"${BUGS:-}"
PATH="$target/museum:$PATH" exec python3 ops/make/test/museum.py "$@" "${rows[@]}"
