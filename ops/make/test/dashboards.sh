#!/usr/bin/env bash
# make dashboards: checks each dashboard against Grafana's published types. See
# tests/grafana_schema/dashboard.ts.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

place=$target/grafana_schema
npm_install "$place" tests/grafana_schema
# TypeScript resolves types relative to the importing file.
cp tests/grafana_schema/* "$place/"
node "$place/check.js" dashboards/*.json

# The script with which the system tests read the dashboards needs its library's types.
need_grafana_library
cp tests/grafana_display/{display.js,tsconfig.json} "$target/grafana_display/"
node "$place/node_modules/typescript/bin/tsc" --project "$target/grafana_display"

# `make grafana` needs Grafana, but its checker can be tested without.
TESTS=checker bash ops/make/test/grafana.sh
