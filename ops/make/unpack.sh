# shellcheck shell=bash disable=SC2154
# Part of common.sh: programs from Debian's packages, unpacked below the build directory.
#
# Installing such a package would need root, and would start a service on its usual ports.

# Options that select the package lists. Without any, apt reads those of the system.
apt_lists=()

# use_own_lists NAME [APT_OPTION...]: fetches package lists, which any user may do.
use_own_lists() {
    local place=$target/apt/$1
    mkdir -p "$place/lists/partial"
    apt_lists=(-o "Dir::State::Lists=$place/lists" -o "Dir::Cache=$place" "${@:2}")
    apt-get -qq "${apt_lists[@]}" update >&2
}

# try_to_unpack PLACE PACKAGE...: PLACE appears only when it is complete.
try_to_unpack() (
    local place=$1 package assets
    shift
    # A program's web pages link to the files of these packages.
    mapfile -t assets < <(
        apt-cache "${apt_lists[@]}" depends --recurse --important "$@" |
            awk '/^(libjs|fonts)-/'
        # Go's libraries have alternatives that conflict, so apt must choose among them.
        [[ $1 != golang-* ]] || apt-get "${apt_lists[@]}" -o Dir::State::status=/dev/null \
            --simulate --no-install-recommends install "$@" | awk '/^Inst golang-/ { print $2 }'
    )
    rm -rf "$place.new" && mkdir -p "$place.new" && cd "$place.new" || exit
    apt-get -qq "${apt_lists[@]}" download "$@" "${assets[@]}" >&2 || exit
    for package in ./*.deb; do dpkg-deb -x "$package" . && rm "$package" || exit; done
    rm -rf "$place" && mv "$place.new" "$place"
)

# unpack PLACE PACKAGE...: packages of this system, whose own lists may be empty or old.
unpack() {
    have apt-get || die "please install ${*:2} (this system has no apt-get)"
    say "fetching ${*:2}"
    try_to_unpack "$@" 2>/dev/null || (
        # One broken source fails the update, although the others may suffice.
        use_own_lists system || true
        try_to_unpack "$@"
    ) || die "could not fetch these packages: ${*:2}"
}

# Prints the address of a mirror of Debian. The mirrors of Ubuntu lack Debian's suites, but its
# debootstrap knows one that has them.
debian_mirror() {
    local mirror=${DEBIAN_MIRROR:-} place=$target/debootstrap
    # shellcheck disable=SC2016
    [ -n "$mirror" ] ||
        mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    if [[ $mirror != *://* ]]; then
        unpack "$place" debootstrap
        mirror=$(sed -n 's/^DEF_MIRROR="\(.*\)"$/\1/p' "$place/usr/sbin/debootstrap")
    fi
    [ -n "$mirror" ] || die "set DEBIAN_MIRROR to the address of a mirror of Debian"
    echo "$mirror"
}

# unpack_from SUITE PLACE PACKAGE...: like unpack, from another release of Debian.
unpack_from() (
    local suite=$1 place=$2 mirror
    local sources=$target/apt/$suite.list keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    have apt-get && mirror=$(debian_mirror) || exit
    if [ ! -f "$keyring" ]; then
        unpack "$target/keyring" debian-archive-keyring
        keyring=$target/keyring$keyring
    fi
    say "fetching ${*:3} from Debian $suite"
    mkdir -p "$target/apt"
    echo "deb [signed-by=$keyring] $mirror $suite main" >"$sources"
    use_own_lists "$suite" -o "Dir::Etc::SourceList=$sources" -o Dir::Etc::SourceParts=- &&
        try_to_unpack "$place" "${@:3}"
)

# need_from SUITE VARIABLE PACKAGE FILE: exports the path of a program, unless the caller has.
need_from() {
    local suite=$1 variable=$2 package=$3
    local place=$target/$suite/$package
    local program=$place/$4
    [ -z "${!variable:-}" ] || return 0
    [ -x "$program" ] || unpack_from "$suite" "$place" "$package" || true
    "$program" --version >/dev/null 2>&1 || die "could not get $package from Debian $suite
next: set $variable to the path of a current ${program##*/}"
    export "$variable=$program"
}

# export_program VARIABLE NAME: exports the path of the program that the variable, or else NAME,
# stands for.
export_program() {
    local name=${!1:-$2}
    have "$name" || die "cannot find the program $name
next: install $2, or set $1 to its path"
    export "$1=$(command -v "$name")"
}

# need_etcd: exports ETCD and ETCDCTL, the system's own, which are those of 3.4 on Debian 12.
need_etcd() {
    PATH="$PATH:$target/etcd/usr/bin"
    if ! have "${ETCD:-etcd}" || ! have "${ETCDCTL:-etcdctl}"; then
        unpack "$target/etcd" etcd-server etcd-client
    fi
    export_program ETCD etcd
    export_program ETCDCTL etcdctl
}

# need_prometheus: exports PROMETHEUS.
need_prometheus() {
    local place=$target/prometheus
    PATH="$PATH:$place/bin"
    if ! have "${PROMETHEUS:-prometheus}"; then
        unpack "$place" prometheus
        install -D "$root/ops/make/run/prometheus.sh" "$place/bin/prometheus"
    fi
    export_program PROMETHEUS prometheus
}

# need_promtool: exports PROMTOOL, which is a package of its own since Debian 13.
need_promtool() {
    need_prometheus
    PATH="$PATH:$target/prometheus/usr/bin:$target/promtool/usr/bin"
    have "${PROMTOOL:-promtool}" || (unpack "$target/promtool" promtool) ||
        unpack "$target/promtool" prometheus
    export_program PROMTOOL promtool
}

# need_compose: exports COMPOSE, the program behind `docker compose`. Tests use it only to read a
# file, so they need no Docker. Debian 12 has only the former program in Python.
need_compose() {
    need_from trixie COMPOSE docker-compose usr/libexec/docker/cli-plugins/docker-compose
}
