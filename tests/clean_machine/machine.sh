#!/usr/bin/env bash
# Installs a minimal Debian with a copy of this checkout, enters it and runs the steps.
# ops/make/test/clean-machines.sh calls this as the first process of its own namespaces.
set -euo pipefail
machine=$1 suite=$2 mirror=$3 steps=$4
checkout=$PWD

install_debian() {
    # The README asks for a C compiler and make, and rustup needs curl.
    debootstrap --variant=minbase --include=gcc,libc6-dev,make,curl,ca-certificates \
        "$suite" "$machine" "$mirror" >"$machine.log" || {
        cat "$machine.log"
        exit 1
    }
    # Images for containers and virtual machines come without package lists.
    find "$machine/var/lib/apt/lists" -type f -delete
    apt-config dump | sed -nE '/^Acquire::.*(Proxy|Check-)/p' >"$machine/etc/apt/apt.conf"
    cp /etc/hosts "$machine/etc"
    cp -r /usr/local/share/ca-certificates "$machine/usr/local/share"
    chroot "$machine" update-ca-certificates >/dev/null
    chroot "$machine" useradd --create-home user
}

# The copies keep their paths and times, because Cargo would otherwise compile everything again.
copy_build() {
    mkdir -p "$machine"{"$checkout","$CARGO_TARGET_DIR","$CARGO_HOME"}
    tar --create --format=posix --exclude=./target --exclude=./.git . |
        tar --extract --directory "$machine$checkout"
    cp -a "$CARGO_TARGET_DIR/debug" "$machine$CARGO_TARGET_DIR"
    cp -a "$CARGO_HOME/registry" "$machine$CARGO_HOME"
    chmod a+x "$machine/root"
}

# A process in a chroot could not create user namespaces.
enter() {
    mount --bind "$machine" "$machine"
    mkdir -p "$machine/opt/rust"
    mount --bind --read-only "$TOOLCHAIN" "$machine/opt/rust"
    mount --rbind /dev "$machine/dev"
    mount --rbind /sys "$machine/sys"
    mount -t proc proc "$machine/proc"
    pivot_root "$machine" "$machine/mnt"
    export PATH=/opt/rust/bin:/usr/bin:/bin
    cd "$checkout"
    umount --lazy /mnt
}

# run_as USER COMMAND...
run_as() {
    chown -R "$1:" "$checkout" "$CARGO_TARGET_DIR" "$CARGO_HOME"
    HOME=$(getent passwd "$1" | cut -d : -f 6) USER=$1 \
        setpriv --reuid "$1" --regid "$1" --init-groups "${@:2}" </dev/null
}

install_debian
copy_build
enter
for step in $steps; do
    case $step in
    readme) run_as user bash tests/clean_machine/readme.sh ;;
    test) run_as user make test ;;
    ci)
        commands=$(grep -oP '^ *- run: \K.*' .github/workflows/ci.yml)
        PATH=$PATH:/usr/sbin run_as root bash -ec "$commands"
        ;;
    *)
        echo "error: STEPS may have readme, test and ci, but not $step" >&2
        exit 2
        ;;
    esac
done
