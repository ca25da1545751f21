#!/usr/bin/env bash
# make: installs the full build of the three programs under $PREFIX/bin.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

prefix=${PREFIX:-$HOME/.local}
build_full
install_programs "$bin" "$prefix/bin"
echo "kvctl, kvnode and kvsupd are in $prefix/bin"
case ":$PATH:" in
*":$prefix/bin:"*) ;;
*) echo "Put it on your path: export PATH=\"$prefix/bin:\$PATH\"" ;;
esac
