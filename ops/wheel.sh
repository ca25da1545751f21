#!/usr/bin/env bash
# wheel.sh PROGRAMS OUT: builds the Python package, with the programs of that directory, into OUT.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

have strip || apt_install binutils
pip_install "$target/wheel" ops/python/requirements.txt
version=$(cargo pkgid --locked kvraft | sed 's/.*[#@]//')
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
info=$stage/kvraft-$version.dist-info

install -D -m 644 -t "$stage/kvraft" ops/python/kvraft/{*.py,py.typed}
install -D -s -t "$stage/kvraft-$version.data/scripts" "$1"/{kvctl,kvnode,kvsupd}
install -D -m 644 -t "$info" ops/python/dist-info/*
sed -i "s/@VERSION@/$version/; s/@MACHINE@/$(uname -m)/" "$info"/*
install -D -m 644 -t "$info/licenses" LICENSE
"$target/wheel/bin/wheel" pack --dest-dir "$2" "$stage"
