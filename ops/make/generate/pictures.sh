#!/usr/bin/env bash
# make pictures: takes the pictures of the README and the manual again, in a headless Chromium.
# TESTS=partition takes only those of the README's partition.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
need_prometheus
have "${CHROMIUM:-chromium}" || apt_install chromium
# One cluster at a time keeps the charts smooth.
THREADS=1 run_tests --package kvraft --test live -- --ignored "console::pictures::${TESTS:-}"
echo "the pictures are in dashboards/console"
