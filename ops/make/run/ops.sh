#!/usr/bin/env bash
# make ops: starts Prometheus for the cluster of `make up`. If Prometheus is missing, Debian's
# package is unpacked into the build directory; installing it would start a service.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_prometheus
build_for_user
"$bin/kvctl" ops up --name "${NAME:-default}" "$@"
