#!/usr/bin/env bash
# make schemas: compiles the Cap'n Proto and protobuf files of schema/ into schema/compiled/.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have capnp || apt_install capnproto
cargo run --locked --package kvraft-protogen --features generator
cd schema
capnp compile --output=- ./*.capnp >compiled/request.new
mv compiled/request.new compiled/request.bin
sha256sum -- *.capnp */*.proto >compiled/sources.sha256
