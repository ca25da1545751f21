#!/usr/bin/env bash
# wheel.sh PROGRAMS OUT [NOTICES]: builds the Python package, with the programs of that directory,
# into OUT. A wheel for other machines needs static programs and the output of notices.py.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

have strip || apt_install binutils
pip_install "$target/wheel" ops/python/requirements.txt
version=$(cargo pkgid --locked kvraft | sed 's/.*[#@]//')
notices=${3:-}
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
info=$stage/kvraft-$version.dist-info
scripts=$stage/kvraft-$version.data/scripts

install -D -m 644 -t "$stage/kvraft" ops/python/kvraft/{*.py,py.typed}
# A script around pytest may replace the PYTHONPATH in which kvctl provides this plugin.
install -D -m 644 -t "$stage" src/lab/trial/suite/_kvraft_each_test.py
install -D -s -t "$scripts" "$1"/{kvctl,kvnode,kvsupd}
install -D -m 644 -t "$info" ops/python/dist-info/*
install -D -m 644 -t "$info/licenses" LICENSE

# PyPI refuses the plain tag `linux`, which promises nothing about the libraries that are needed.
platforms=(linux) licence=Apache-2.0
if [ -n "$notices" ]; then
    [[ $(readelf --dynamic "$scripts"/*) != *NEEDED* ]] || die "the programs in $1 are not static"
    platforms=(manylinux_2_17 manylinux2014 musllinux_1_1)
    licence=$(sed -n '/^SPDX-License-Identifier: / { s///p; q }' "$notices")
    install -m 644 "$notices" "$info/licenses/THIRD-PARTY-NOTICES"
    echo "License-File: THIRD-PARTY-NOTICES" >>"$info/METADATA"
fi
sed -i "s/@VERSION@/$version/; s/@LICENCE@/$licence/" "$info/METADATA"
for platform in "${platforms[@]}"; do
    echo "Tag: py3-none-${platform}_$(uname -m)" >>"$info/WHEEL"
done
"$target/wheel/bin/wheel" pack --dest-dir "$2" "$stage"
