#!/usr/bin/env bash
# make recipes: runs the recipes of docs/testing-your-application.md ROUNDS times, and then the
# other tests in tests/application. They use the wheel, in a new environment outside the checkout.
# WHEEL names a wheel that is already built.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
if [ -z "${WHEEL:-}" ]; then
    build_quick
    bash ops/make/package/wheel.sh "$bin" "$place"
    WHEEL=$(echo "$place"/*.whl)
fi
need_etcd
need_go_modules
{ have mvn && have javac; } || apt_install maven default-jdk-headless
npm_install "$target/clients/node" tests/clients/node
pip_install "$place/venv" tests/application/requirements.txt
"$place/venv/bin/pip" install --quiet --disable-pip-version-check --no-index "$WHEEL"
cp "$WHEEL" "$place/venv"
cp -r tests/application/. "$place"
awk '/^```/ { inside = /python/; next } inside' docs/testing-your-application.md >"$place/recipes.py"

cd "$place" || exit
unset KVRAFT_BIN_DIR
export PYTEST_ADDOPTS="--quiet --disable-warnings"
export KVRAFT_HOME=$place/home NODE_PATH=$target/clients/node/node_modules
for _ in $(seq "${ROUNDS:-1}"); do
    venv/bin/pytest recipes.py
    PATH=$place/venv/bin:$PATH kvctl cluster run -- timeout 120 node recipes.js
done
GO_SUITE=$root/tests/go/suite PATH=$place/venv/bin:$PATH pytest --ignore suite --ignore hotel
PATH=$place/venv/bin:$PATH kvctl cluster run -- go test -C "$root/tests/go" -count=1 ./recipes
