# shellcheck shell=bash
# Shared by the scripts below this directory: finds and installs what a build needs.
#
# Every make target must work on a Debian system that has only Rust. Missing tools come from Debian's
# packages; where that is impossible, the error says what to install.

set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-target}
[[ $target = /* ]] || target=$root/$target

say() { printf '\033[1m==> %s\033[0m\n' "$*" >&2; }
die() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}
# cannot_run REASON: this machine lacks something that no script can install. A target that runs
# several others lists the reason at its end.
cannot_run() {
    echo "$*" >"${REASON_FILE:-/dev/null}"
    die "$@"
}
# Without this, `set -e` would end a script in silence at a command that prints no error.
report_failure() {
    [ "$BASH_SUBSHELL" != 0 ] ||
        echo "error: ${BASH_SOURCE[1]:-$0} stopped at line $1, with exit code $2" >&2
}
set -E
trap 'report_failure "$LINENO" "$?"' ERR

have() { command -v "$1" >/dev/null 2>&1; }

# step NAME COMMAND...: runs one step of a check, and prints how long it took.
step() {
    local name=$1 began=$SECONDS
    shift
    say "$name"
    "$@"
    say "$name: $((SECONDS - began)) s"
}

# as_root COMMAND...: runs it as root, through sudo if need be.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif have sudo; then
        sudo "$@"
    else
        cannot_run "this needs root, and there is no sudo; as root, run: $*"
    fi
}

apt() {
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get -qq -o DPkg::Lock::Timeout=120 -o Dpkg::Use-Pty=0 "$@" </dev/null >&2
}

# apt_install PACKAGE...: a machine's package lists may be empty or old, so try twice.
apt_install() {
    have apt-get || die "please install $* (this system has no apt-get)"
    [ "$(id -u)" = 0 ] || have sudo ||
        die "$* is missing; as root, run: apt-get install $*"
    say "installing $*"
    apt install -y --no-install-recommends "$@" 2>/dev/null || {
        apt update
        apt install -y --no-install-recommends "$@"
    } || die "could not install $*; see above"
}

# shellcheck source=ops/make/unpack.sh
. "$root/ops/make/unpack.sh"
# shellcheck source=ops/make/go.sh
. "$root/ops/make/go.sh"

# manifest_value KEY: a value of the workspace's package, such as its version.
manifest_value() { sed -n "s/^$1 = \"\(.*\)\"$/\1/p" Cargo.toml; }

# check_machine: stops with advice where the build would fail minutes later.
check_machine() {
    [ "$(uname -s)" = Linux ] || die "kvraft runs only on Linux, and this system is $(uname -s)
next: use a Linux virtual machine that forwards its loopback ports, such as Lima or WSL2"
    [ -d src/base/schema/schema ] || die "this checkout has plain files instead of symbolic links
next: clone it again on a Linux file system, with \`git clone -c core.symlinks=true\`"
    have cargo || die "Rust is missing; install it from https://rustup.rs and try again"
    local needed found
    needed=$(manifest_value rust-version)
    found=$(cargo --version | cut -d ' ' -f 2)
    [ "$(printf '%s\n' "$needed" "$found" | sort -V | sed -n 1p)" = "$needed" ] ||
        die "kvraft needs Rust $needed or later, and this is Rust $found
next: run \`rustup update stable && rustup override set stable\`, or see https://rustup.rs"
}

# need_build_tools: Rust itself and a linker.
need_build_tools() {
    # A shell that was open while rustup ran does not have its directory on the path yet.
    have cargo || PATH="${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
    check_machine
    # Only the programs read this, so a new commit recompiles neither the library nor its tests.
    KVRAFT_PROGRAM_COMMIT=${KVRAFT_PROGRAM_COMMIT:-$(commit)}
    export KVRAFT_PROGRAM_COMMIT
    local missing=()
    have cc || missing+=(gcc libc6-dev)
    [ ${#missing[@]} = 0 ] || apt_install "${missing[@]}"
}

# need_node: node and npm, for the JavaScript checks.
need_node() {
    local missing=() needed=18 found
    have node || missing+=(nodejs)
    have npm || missing+=(npm)
    [ ${#missing[@]} = 0 ] || apt_install "${missing[@]}"
    found=$(node --print process.versions.node)
    [ "${found%%.*}" -ge "$needed" ] ||
        die "these tests need Node.js $needed or later, and this is $found
next: put a newer \`node\` first on your PATH"
}

has_venv() { python3 -c 'import venv, ensurepip' 2>/dev/null; }

# pip_install PLACE REQUIREMENTS: a virtual environment, updated when the requirements change.
pip_install() {
    cmp -s "$2" "$1/installed" && return
    has_venv || apt_install python3 python3-venv
    say "installing $2"
    python3 -m venv "$1"
    "$1/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$2"
    cp "$2" "$1/installed"
}

# npm_install PLACE DIRECTORY [OPTION...]: that directory's packages, updated when its lock file
# changes.
npm_install() {
    need_node
    cmp -s "$2/package-lock.json" "$1/installed" && return
    say "installing $2/package.json"
    mkdir -p "$1"
    cp "$2"/package*.json "$1/"
    (cd "$1" && npm ci --loglevel error --no-audit --no-fund "${@:3}" >&2)
    cp "$2/package-lock.json" "$1/installed"
}

# need_component BINARY NAME: a part of the Rust toolchain that a minimal install leaves out.
need_component() {
    cargo "$1" --version >/dev/null 2>&1 && return
    have rustup || die "\`cargo $1\` is missing; install the component $2 of your Rust toolchain"
    say "adding $2 to the Rust toolchain"
    rustup component add "$2"
}

# need_llvm_tools PURPOSE: puts tools that read the compiler's profiles first on the path.
need_llvm_tools() {
    local tools version
    tools=$(dirname "$(rustc --print target-libdir)")/bin
    version=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    local place=$target/llvm-$version
    PATH=$tools:$place/bin:$PATH
    if [ -x "$tools/llvm-profdata" ] || [ -x "$place/bin/llvm-profdata" ]; then
        return
    fi
    have rustup && rustup component add llvm-tools 2>/dev/null && return
    have micromamba || die "$1 needs the tools of LLVM
next: run \`rustup component add llvm-tools\`, or install micromamba"
    rm -rf "$place"
    micromamba create --quiet --yes --prefix "$place" --channel conda-forge "llvm-tools=$version"
}

commit() {
    local id
    id=$(git rev-parse --short=12 HEAD 2>/dev/null) || {
        echo unknown
        return
    }
    git diff --quiet HEAD 2>/dev/null || id=$id-modified
    echo "$id"
}

# Each build_* function sets this to the directory of the programs.
bin=

# The default features without jemalloc, which takes minutes to build.
without_jemalloc=(--no-default-features --features kvraft/programs)

# announce_build NAME MINUTES
announce_build() {
    if compgen -G "$bin/deps/kvnode-*" >/dev/null; then
        say "building ($1)"
    else
        say "building ($1): the first build takes $2 minutes on two cores"
    fi
}

# build_full [CARGO_OPTION...]: optimised programs.
# shellcheck disable=SC2120
build_full() {
    need_build_tools
    bin=$target/release
    announce_build full "8 to 22"
    KVRAFT_COMMIT=$(commit) cargo build --release --locked --package kvraft --bins \
        ${FEATURES:+--features "$FEATURES"} "$@"
}

# build_benchmark NAME: a program of benches/, without kvraft's programs. Naming both packages
# selects the features of the full build, whose crates it then reuses.
build_benchmark() {
    need_build_tools
    bin=$target/release
    say "building $1"
    KVRAFT_COMMIT=$(commit) cargo build --release --locked --package kvraft --package kvraft-bench \
        --bin "$1" ${FEATURES:+--features "$FEATURES"}
}

# compile_dist_node [CARGO_OPTION...] -- [RUSTC_OPTION...]: an incremental build would inline less.
compile_dist_node() {
    CARGO_INCREMENTAL=0 cargo rustc --profile dist --locked --package kvraft --bin kvnode \
        --no-default-features --features "node jemalloc ${FEATURES:-}" "$@"
}

# build_dist_node PROGRAMS [RUSTC_OPTION...]: puts the fastest kvnode into that directory.
build_dist_node() {
    if [ "${PGO:-0}" = 1 ]; then
        bash ops/make/package/pgo.sh "$@"
    else
        compile_dist_node -- "${@:2}"
        install "$target/dist/kvnode" "$1/kvnode"
    fi
}

# build_quick [CARGO_OPTION...]: the programs of `make up` and of all tests.
# shellcheck disable=SC2120
build_quick() {
    need_build_tools
    bin=$target/debug
    announce_build quick "5 to 11"
    # --benches builds nothing, but selects the features of `make test`, which reuses each crate.
    cargo build --locked --package kvraft "${without_jemalloc[@]}" --bins --benches \
        ${FEATURES:+--features "$FEATURES"} "$@"
}

# build_for_user: the quick build replaces the programs of the full one, so that one directory on
# the user's PATH serves both.
build_for_user() {
    build_quick
    install_programs "$bin" "$target/release"
    bin=$target/release
}

# install_programs FROM TO [PROGRAM]: a running program cannot be overwritten, but a rename can
# replace it.
install_programs() {
    local program
    mkdir -p "$2"
    for program in ${3:-kvctl kvnode kvsupd}; do
        cmp -s "$1/$program" "$2/$program" && continue
        install -m 755 "$1/$program" "$2/.$program.new"
        mv "$2/.$program.new" "$2/$program"
    done
}

skip_optimising_unit_tests() {
    export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$root/ops/make/test/rustc-for-tests.sh}
}

has_nextest() {
    local installed=$target/nextest-program/bin
    [ ! -d "$installed" ] || PATH=$PATH:$installed
    cargo nextest --version >/dev/null 2>&1
}

# need_nextest: prefers a package, because a build takes several minutes.
need_nextest() {
    local place=$target/nextest-program version=0.9.132
    has_nextest && return
    say "installing cargo-nextest"
    have micromamba &&
        micromamba create --quiet --yes --prefix "$place" --channel conda-forge \
            "cargo-nextest=$version" && return
    cargo install --quiet --locked --debug --root "$place" "cargo-nextest@$version"
}

# run_tests CARGO_OPTION... -- TEST_OPTION...: most tests of real processes wait, so more run at
# once than there are cores. cargo-nextest is optional: it overlaps the test binaries, and
# ends a test that hangs.
run_tests() {
    local threads=${THREADS:-$(($(nproc) + 6))}
    if has_nextest; then
        cargo nextest run --test-threads "$threads" --locked --no-fail-fast \
            "${without_jemalloc[@]}" "$@"
    else
        RUST_TEST_THREADS=$threads cargo test --locked --no-fail-fast "${without_jemalloc[@]}" \
            "$@" | count_tests
    fi
}

# count_tests: numbers the results of `cargo test`, and ends with their sum over all test programs.
count_tests() {
    local line passed=0 ignored=0 failed=()
    while IFS= read -r line; do
        case $line in
        "test "*" ... "*ignored*) ignored=$((ignored + 1)) ;;
        "test "*" ... "*ok*) passed=$((passed + 1)) ;;&
        "test "*" ... "*FAILED*) failed+=("${line%% ... *}") ;;&
        "test "*" ... "*) printf '[%4d] %s\n' $((passed + ${#failed[@]})) "$line" ;;
        "running 0 tests" | "test result: ok."* | "") ;;
        *) printf '%s\n' "$line" ;;
        esac
    done
    [ ${#failed[@]} = 0 ] || printf 'failed: %s\n' "${failed[@]#test }"
    say "$passed tests passed, ${#failed[@]} failed, $ignored skipped"
}

# need_kubernetes: the programs of Kubernetes, and Helm.
need_kubernetes() {
    local place=$target/kubernetes/programs
    PATH="$place/bin:$PATH"
    [ ! -x "$place/bin/kubelet" ] || return 0
    have micromamba ||
        cannot_run "please install micromamba: Debian packages neither Kubernetes nor Helm"
    micromamba create --quiet --yes --prefix "$place" --channel conda-forge \
        kubernetes-{server,node,client}=1.34.3 kubernetes-helm
}

# has_namespaces: true if this user may create network namespaces.
has_namespaces() { unshare --map-root-user --net --mount true 2>/dev/null; }

has_faketime() { compgen -G '/usr/lib/*/faketime' >/dev/null; }

# need_namespaces: the tools with which tests create hosts.
need_namespaces() {
    PATH="$PATH:/usr/sbin:/sbin"
    has_namespaces || cannot_run "this user cannot create network namespaces: run this as root"
    local missing=()
    have ip || missing+=(iproute2)
    have nft || missing+=(nftables)
    have python3 || missing+=(python3)
    [ ${#missing[@]} = 0 ] || apt_install "${missing[@]}"
}

# test_on_hosts PYTHON MODULE...: runs tests of tests/hosts with the programs in $bin. They get
# their own network, mounts and process ids, so every process ends with them.
test_on_hosts() {
    local python=$1 user=(--map-root-user)
    shift
    [ "$(id -u)" != 0 ] || user=()
    # shellcheck disable=SC2016
    (cd tests/hosts && PATH="$bin:$PATH" KVRAFT_TEST_NAMESPACES=1 PYTHONDONTWRITEBYTECODE=1 \
        unshare "${user[@]}" --net --mount --pid --fork --kill-child --mount-proc \
        bash -c 'mount -t tmpfs run /run && ip link set lo up && "$0" -m unittest -v "$@"; exit' \
        "$python" "$@")
}

# need_grafana_library: the part of Grafana that turns data into a panel's texts and colours.
need_grafana_library() {
    # Its peers include a linter, which it never loads.
    npm_install "$target/grafana_display" tests/grafana_display --omit peer
}
