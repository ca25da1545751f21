#!/usr/bin/env bash
# make bench-links: catch-up over slow links. TESTS="-k 100mbit" selects measurements.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_namespaces
# shellcheck disable=SC2119
build_full
# shellcheck disable=SC2086
test_on_hosts python3 bench_slow_links ${TESTS:-}
