#!/usr/bin/env bash
# make up: starts five nodes and loads the sample data. It leaves a running cluster unchanged.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

name=${NAME:-default}
nodes=${N:-5}
build_for_user
kvctl() { "$bin/kvctl" "$@" --name "$name"; }

say "starting $nodes nodes"
kvctl cluster up -n "$nodes" >/dev/null

# The last record exists only if an earlier import was complete.
last=debian/bookworm/zydis-tools
if kvctl get "$last" >/dev/null 2>&1; then
    say "the sample data is loaded already"
else
    say "loading 10,576 package records"
    # The tour reads the history, in which each record has a revision.
    gzip -dc tests/data/packages.jsonl.gz | kvctl import - --batch 1 --in-flight 64
fi

# The supervisor polls its nodes four times a second.
sleep 0.5
echo
kvctl cluster status
option=
[ "$name" = default ] || option=" --name $name"
cat <<TRY

Three things to try next:
TRY
case ":$PATH:" in
*":$bin:"*) ;;
*) echo "  (first)  export PATH=\"$bin:\$PATH\"" ;;
esac
cat <<TRY
  read     kvctl get debian/bookworm/bash$option
  break    kvctl node kill leader$option && kvctl put greeting "still here"$option
  watch    kvctl cluster events$option
\`make down\` stops it all and keeps the data.
TRY
