#!/usr/bin/env bash
# make bench, make bench-housekeeping: builds and runs the benchmark that the first argument names.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

# Exports ETCD: the newest one that Debian has, unless the caller has chosen one.
need_newest_etcd() {
    [ -z "${ETCD:-}" ] || return 0
    local place=$target/newest-etcd mirror
    export ETCD=$place/usr/bin/etcd
    [ ! -x "$ETCD" ] || return 0
    have apt-get || die "set ETCD to the path of an etcd program"
    mirror=$(apt-get download --print-uris base-files | sed -n "s|^'\(.*\)/pool/.*|\1|p")
    mkdir -p "$place/lists/partial"
    echo "deb $mirror sid main" >"$place/sources.list"
    # Private lists leave the system's packages as they are.
    local apt=(apt-get -qq -o "Dir::Etc::SourceList=$place/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$place/lists" -o "Dir::Cache=$place")
    say "fetching etcd from Debian unstable"
    (cd "$place" && "${apt[@]}" update && "${apt[@]}" download etcd-server &&
        dpkg-deb -x etcd-server_*.deb . && "$ETCD" --version >/dev/null) ||
        die "could not fetch a current etcd: set ETCD to the path of one"
}

benchmark=$1
shift
[ "$benchmark" != against_etcd ] || need_newest_etcd
build_full --package kvraft --package kvraft-bench --bin "$benchmark"
exec "$bin/$benchmark" "$@"
