#!/usr/bin/env bash
# make instructions: counts the nodes' instructions per put and get, and compares them with
# benches/instructions.json.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

have valgrind || apt_install valgrind
build_full --package kvraft --package kvraft-bench --bin housekeeping
place=$(mktemp -d "${TMPDIR:-/tmp}/kvraft-instructions.XXXXXX")
trap 'rm -rf "$place"' EXIT
mkdir "$place/counts"
ln -s "$bin/kvsupd" "$place/kvsupd"
printf '#!/usr/bin/env bash\nexec valgrind -q --tool=cachegrind --cache-sim=no %q %q "$@"\n' \
    "--cachegrind-out-file=$place/counts/%p" "$bin/kvnode" >"$place/kvnode"
chmod +x "$place/kvnode"
KVRAFT_BIN_DIR=$place COUNTS=$place/counts "$bin/housekeeping" --parts instructions
