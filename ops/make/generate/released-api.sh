#!/usr/bin/env bash
# Generates tests/released/COMMIT/api.rs, which uses all that a release added to the library.
# Usage: bash ops/make/generate/released-api.sh COMMIT
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

release=${1:?name the commit of the release}
need_build_tools
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$release" | tar -x -m -C "$source"
# The API reference omits most public paths.
sed -i 's/not(doc)/all()/; s/cfg(doc)/cfg(any())/' "$source/src/lib.rs"
# Rustdoc's JSON is unstable. The generator reads the format of Rust 1.95.
export RUSTC_BOOTSTRAP=1 CARGO_TARGET_DIR=$source/target
export RUSTDOCFLAGS="-Zunstable-options --output-format json --cap-lints allow \
    --document-hidden-items --document-private-items"
(cd "$source" && cargo doc --locked --workspace --lib --no-deps --features otel)
python3 -B ops/make/generate/released_api/generate.py "$source/target/doc" >"$source/api.rs"
mkdir -p "tests/released/$release"
rm -f "tests/released/$release/api.rs"
# Each line is a check of its own. Repeating those of other releases would only cost build time.
grep -hv '^//' tests/released/*/api.rs >"$source/known.rs"
grep -vxFf "$source/known.rs" "$source/api.rs" >"tests/released/$release/api.rs"
