#!/usr/bin/env bash
# make clean-machines: follows the README on minimal installations of Debian, which lack the tools
# that a developer's machine has collected. It needs root, and reuses only Rust and the compiled
# crates. SUITES names the releases, and STEPS what to do on each:
#
#   readme   the README's commands, as a user without root
#   test     `make test`, as that user; by default only on the first release
#   ci       the steps of ci.yml, as root; only on request
#
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

PATH="$PATH:/usr/sbin:/sbin"
have debootstrap || apt_install debootstrap debian-archive-keyring
build_quick

# Cargo reuses a crate only if these are equal. The others lead to the package registries.
variables=(
    "CARGO_HOME=${CARGO_HOME:-$HOME/.cargo}" "CARGO_TARGET_DIR=$target"
    "KVRAFT_PROGRAM_COMMIT=$KVRAFT_PROGRAM_COMMIT" "TOOLCHAIN=$(rustc --print sysroot)"
)
for name in CARGO_INCREMENTAL RUSTFLAGS {http,https,no}_proxy NODE_EXTRA_CA_CERTS PIP_CERT; do
    [ -z "${!name:-}" ] || variables+=("$name=${!name}")
done

mirror=$(debian_mirror)
machine=$(mktemp -d "$target/clean-machine.XXXXXX")
trap 'as_root rm -rf --one-file-system "$machine"' EXIT
default_steps="readme test"
for suite in ${SUITES:-bookworm trixie}; do
    # Every mount and process ends with these namespaces.
    step "a clean Debian $suite" as_root env -i "PATH=$PATH" "${variables[@]}" \
        unshare --mount --pid --fork --kill-child --mount-proc \
        bash tests/clean_machine/machine.sh "$machine/$suite" "$suite" "$mirror" \
        "${STEPS:-$default_steps}"
    default_steps=readme
done
