#!/usr/bin/env bash
# make dashboards: checks each dashboard against Grafana's published types. See
# tests/grafana_schema/dashboard.ts.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

need_node
place=${CARGO_TARGET_DIR:-$root/target}/grafana_schema
mkdir -p "$place"
# TypeScript resolves types relative to the importing file.
cp tests/grafana_schema/* "$place/"

# Reinstall only if the requirements have changed.
wanted=$(cat "$place"/package*.json | cksum)
if [ "$(cat "$place/installed" 2>/dev/null)" != "$wanted" ]; then
    say "installing Grafana's types into $place"
    (cd "$place" && npm ci --loglevel error --no-audit --no-fund >&2)
    echo "$wanted" >"$place/installed"
fi
node "$place/check.js" dashboards/*.json
