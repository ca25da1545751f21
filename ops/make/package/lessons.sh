#!/usr/bin/env bash
# make lessons: builds target/lessons/kvraft-lessons.html, and tests it in Chromium and Firefox.
# TESTS=none only builds, and TESTS=timing measures the file. KVCTL names the program that assembles
# the file, instead of building one.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

wasm=wasm32-unknown-unknown
place=$target/lessons
export LESSONS=$place/kvraft-lessons.html

has_wasm_target() { [ -d "$(rustc --print target-libdir --target "$wasm")" ]; }

# Puts a Rust that can build WebAssembly first on the path.
need_wasm_target() {
    local toolchain=$place/toolchain
    has_wasm_target && return
    if [ ! -d "$toolchain" ]; then
        have rustup && rustup target add "$wasm" 2>/dev/null && return
        have micromamba ||
            cannot_run "please run \`rustup target add $wasm\`, or install micromamba"
        say "installing a Rust for WebAssembly"
        micromamba create --quiet --yes --prefix "$toolchain" --channel conda-forge \
            rust=1.96.0 "rust-std-$wasm=1.96.0"
    fi
    PATH=$toolchain/bin:$PATH
}

# The subshell keeps that Rust away from the other builds.
build_core() (
    need_wasm_target
    local options=(--locked --package kvraft-learn --target "$wasm" --target-dir "$place")
    options+=(--profile wasm)
    cargo rustc "${options[@]}" --crate-type cdylib
    # `make lint` does not see the code that only this target has.
    if [ "${TESTS:-}" != none ]; then
        need_component clippy clippy
        cargo clippy "${options[@]}" -- -D warnings
    fi
    PYTHONUTF8=1 python3 ops/make/package/notices.py kvraft-learn "$wasm" >"$place/notices.txt"
)

need_build_tools
have python3 || apt_install python3
mkdir -p "$place"
step "the core as WebAssembly" build_core
if [ -z "${KVCTL:-}" ]; then
    build_quick
    KVCTL=$bin/kvctl
fi
export KVCTL
{
    "$KVCTL" learn --embed-core "$place/$wasm/wasm/kvraft_learn.wasm"
    echo '<script type="text/plain" id="licences">'
    cat LICENSE "$place/notices.txt" | sed 's/</\&lt;/g'
    echo '</script>'
} >"$LESSONS"
say "wrote $LESSONS"
[ "${TESTS:-}" != none ] || exit 0

have "${CHROMIUM:-chromium}" || apt_install chromium
have "${FIREFOX:-firefox-esr}" || apt_install firefox-esr
CHROMIUM=$(command -v "${CHROMIUM:-chromium}")
FIREFOX=$(command -v "${FIREFOX:-firefox-esr}")
npm_install "$place/node" tests/lessons
# Firefox refuses root if HOME belongs to another user, as it does in GitHub's containers.
[ -O "$HOME" ] || export HOME=$place
export CHROMIUM FIREFOX NODE_PATH=$place/node/node_modules
[ "${TESTS:-}" != timing ] || exec node tests/lessons/timing.cjs
node --test-reporter spec ${TESTS:+--test-name-pattern "$TESTS"} tests/lessons/playable_file.cjs
