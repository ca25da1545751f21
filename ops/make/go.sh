# shellcheck shell=bash disable=SC2154
# Part of common.sh: Go, and the versions of etcd that it builds from pinned modules.

# need_go_modules: a `go` that builds the modules below tests/. Since 1.21, Go fetches the newer
# toolchain that a module asks for.
need_go_modules() {
    local place=$target/trixie/go-toolchain
    if ! go env GOTOOLCHAIN 2>/dev/null | grep -q .; then
        [ -d "$place" ] || unpack_from trixie "$place" golang-go || die "could not get Go
next: put Go 1.21 or later on your PATH"
        export PATH=$place/usr/lib/go/bin:$PATH
    fi
    export GOTOOLCHAIN=auto GOCACHE=${GOCACHE:-$target/go-cache} CGO_ENABLED=0
}

# need_etcd_series SERIES...: for 3.6, exports ETCD_3_6 unless the caller has. It is the path of an
# etcd with its etcdctl and etcdutl beside it.
need_etcd_series() {
    local series variable place
    for series; do
        variable=ETCD_${series/./_} place=$target/etcd-$series
        [ -z "${!variable:-}" ] || continue
        cmp -s "tests/etcd/$series/go.mod" "$place/installed" || build_etcd "$series" "$place"
        export "$variable=$place/etcd"
    done
}

# need_newest_etcd: exports ETCD for benchmarks, unless the caller has.
need_newest_etcd() {
    [ -z "${ETCD:-}" ] || return 0
    need_etcd_series 3.7
    export ETCD=$ETCD_3_7
}

# test_go PACKAGE [OPTION...]: runs tests of tests/go with the programs in $bin.
test_go() {
    need_go_modules
    PATH="$bin:$PATH" go test -C tests/go -vet=all -count=1 -timeout=30m "./$1" "${@:2}"
}

# build_etcd SERIES PLACE
build_etcd() {
    local module=tests/etcd/$1 place=$2 program
    need_go_modules
    say "building etcd $1: the first build takes up to 3 minutes on two cores"
    for program in server:etcd etcdctl:etcdctl etcdutl:etcdutl; do
        go build -C "$module" -buildvcs=false -ldflags=-w -o "$place/${program#*:}" \
            "go.etcd.io/etcd/${program%:*}/v3" || die "could not build etcd $1 from $module
next: set ETCD_${1/./_} to the path of such an etcd, with etcdctl and etcdutl beside it"
    done
    cp "$module/go.mod" "$place/installed"
}
