#!/usr/bin/env bash
# make publish TAG=v1.2.3: creates a release on GitHub from the output of `make packages`.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

version=$(manifest_value version)
[ "${TAG:-}" = "v$version" ] || die "TAG is \`${TAG:-}\`, but this version needs the tag v$version"
have gh || die "please install gh, the command line of GitHub"
packages=$target/packages
files=()
for pattern in "kvraft-$version-*."{tar.gz,oci.tar,whl} "kvraft_${version}_*.deb" \
    kvraft-lessons.html; do
    file=$(compgen -G "$packages/$pattern") || die "$packages has no $pattern: run \`make packages\`"
    files+=("$file")
done
(cd "$packages" && sha256sum "${files[@]##*/}" >SHA256SUMS)
gh release create "$TAG" --verify-tag --title "kvraft $version" \
    --notes "docs/install.md describes these files." "${files[@]}" "$packages/SHA256SUMS"
