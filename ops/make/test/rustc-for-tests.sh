#!/usr/bin/env bash
# RUSTC_WRAPPER of `make test`: compiles unit tests without optimisation.
#
# A crate is compiled a second time for its unit tests, and a Cargo profile cannot tell that from
# the first time. Optimising it again takes much longer than it saves. Cargo sets
# CARGO_TARGET_TMPDIR only for integration tests, which keep their optimisation.
if [[ " $* " = *" --test "* && -z ${CARGO_TARGET_TMPDIR:-} ]]; then
    exec "$@" -C opt-level=0
fi
exec "$@"
