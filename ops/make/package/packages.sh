#!/usr/bin/env bash
# make packages: builds the packages into target/packages, and tests each outside the checkout.
# PGO=0 omits the profile-guided optimisation of kvnode, and PROFILE=dev builds faster still.
# TESTS="-k deb" selects tests, and TESTS=none runs none.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have strip || apt_install binutils
have python3 || apt_install python3
# src/api/net/resolver.rs uses the lookups in files and in DNS, which were modules before.
glibc=$(getconf GNU_LIBC_VERSION)
dpkg --compare-versions "${glibc#glibc }" ge 2.34 ||
    cannot_run "static programs need glibc 2.34 or later, and this is $glibc: use Debian 12"
profile=${PROFILE:-release}
[ "$profile" != release ] || PGO=${PGO:-1}
version=$(cargo pkgid --locked kvraft | sed 's/.*[#@]//')
name=kvraft-$version-$(uname -m)
out=$target/packages
stage=$(mktemp -d "${TMPDIR:-/tmp}/kvraft-packages.XXXXXX")
trap 'rm -rf "$stage"' EXIT
rm -rf "$out" "$target/packaged"
mkdir -p "$out"
umask 022

say "licence notices"
notices=$stage/THIRD-PARTY-NOTICES
PYTHONUTF8=1 python3 ops/make/package/notices.py >"$notices"
# Small installations of Debian keep only the file of this name among a package's documents.
cat LICENSE - "$notices" <<<"" >"$stage/copyright"

say "static programs"
static=-Ctarget-feature=+crt-static
build_static() {
    local options=("$static")
    # bin/build.rs links the quick kvctl at a fixed address, which rustc must know for a static one.
    [ "$profile" != dev ] || options+=(-Crelocation-model=static)
    # Only the last step differs, so the crates of an ordinary build are used again.
    cargo rustc --locked --package kvraft --profile "$profile" --bin "$1" -- "${options[@]}"
    install -D "$target/${profile/dev/debug}/$1" "$stage/$name/bin/$1"
}
build_static kvctl
build_static kvsupd
if [ "$profile" = release ] || [ "${PGO:-0}" = 1 ]; then
    build_dist_node "$stage/$name/bin" "$static"
else
    build_static kvnode
fi
strip "$stage/$name"/bin/*
# `make bench PROGRAMS=target/packaged` measures these.
install_programs "$stage/$name/bin" "$target/packaged"
# The page's relative links lead nowhere outside the repository, so kvctl turns them into commands.
"$stage/$name/bin/kvctl" help docs deploy >"$stage/deploy.md"
install -m 644 LICENSE "$notices" "$stage/deploy.md" ops/systemd/kvraft.service "$stage/$name"
tar -C "$stage" --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"

say "Debian package"
deb=$stage/deb
install -D -t "$deb/usr/bin" "$stage/$name"/bin/*
install -D -m 644 -t "$deb/usr/lib/systemd/system" ops/systemd/kvraft.service
install -D -m 644 -t "$deb/usr/share/doc/kvraft" "$stage/deploy.md" "$stage/copyright"
install -D -m 644 ops/make/package/debian/default "$deb/etc/default/kvraft"
install -D -m 644 -t "$deb/etc/kvraft" ops/make/package/debian/peers
install -d -m 700 "$deb/etc/kvraft/tls"
install -D -t "$deb/DEBIAN" ops/make/package/debian/{postinst,prerm,postrm}
install -m 644 ops/make/package/debian/conffiles "$deb/DEBIAN"
sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$(dpkg --print-architecture)/" \
    -e "s/@SIZE@/$(du -sk "$deb/usr" | cut -f1)/" \
    ops/make/package/debian/control >"$deb/DEBIAN/control"
dpkg-deb --root-owner-group -Zgzip --build "$deb" "$out" >/dev/null

say "container image"
install -D -t "$stage/root/usr/bin" "$stage/$name"/bin/*
install -D -m 644 -t "$stage/root/usr/share/doc/kvraft" "$stage/copyright"
bash ops/make/package/image.sh "$stage/root" "$version" "$out/$name.oci.tar" kvnode run

say "Python wheel"
bash ops/make/package/wheel.sh "$stage/$name/bin" "$out" "$notices"

say "lessons"
KVCTL=$stage/$name/bin/kvctl TESTS=none bash ops/make/package/lessons.sh
cp "$target/lessons/kvraft-lessons.html" "$out"

say "crates"
cargo package --locked --workspace --no-verify --allow-dirty --quiet \
    --exclude kvraft-bench --exclude kvraft-fuzz --exclude kvraft-kvnode --exclude kvraft-protogen \
    --exclude kvraft-sweep
mkdir "$out/crates"
cp "$target"/package/*-"$version".crate "$out/crates"
ls "$out"

[ "${TESTS:-}" != none ] || exit 0
[ "$(id -u)" = 0 ] ||
    cannot_run "the tests install the Debian package in a namespace, and need root"

say "the recipes, with the wheel"
WHEEL=$(echo "$out"/*.whl) bash ops/make/test/recipes.sh

say "cargo install, with a capnp tool that fails"
mkdir "$stage/tools" "$stage/sources"
ln -s /bin/false "$stage/tools/capnp"
cargo_install() {
    (cd "$stage" && PATH=$stage/tools:$PATH cargo install --debug --target-dir "$target/installed" \
        --root "$stage/installed/$1" "${@:2}")
}
cargo_install git --locked --git "file://$PWD" kvraft
[[ $("$stage/installed/git/bin/kvctl" --version) = *"$(git rev-parse --short=12 HEAD)"* ]] ||
    die "the programs of \`cargo install --git\` do not name their commit"
# The crates are not published, so each takes the place of its entry in the registry.
patches=()
for crate in "$out"/crates/*.crate; do
    # A crate's files have a fixed date, so Cargo would reuse the results of an earlier run.
    tar -C "$stage/sources" --touch -xf "$crate"
    crate=$(basename "$crate" "-$version.crate")
    [ "$crate" != kvraft ] || continue
    patches+=(--config "patch.crates-io.$crate.path='$stage/sources/$crate-$version'")
    patches+=(--config "profile.dev.package.$crate.opt-level=0")
done
cargo_install crates --locked --path "$stage/sources/kvraft-$version" "${patches[@]}"

say "tests of the packages"
need_namespaces
have systemd-analyze || apt_install systemd
have dnsmasq || apt_install dnsmasq-base
# Installing the modules would change this machine's nsswitch.conf.
compgen -G "$target/nss/libnss-*.deb" >/dev/null ||
    unpack "$target/nss" libnss-myhostname libnss-mymachines libnss-resolve libnss-systemd
NSS_MODULES=$(dirname "$(find "$target/nss" -name libnss_myhostname.so.2)")
bin=$stage/$name/bin
export PACKAGES=$out INSTALLED=$stage/installed NSS_MODULES PIP=$target/wheel/bin/pip
# shellcheck disable=SC2086
test_on_hosts python3 test_packages test_portability ${TESTS:-}
