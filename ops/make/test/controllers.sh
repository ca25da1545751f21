#!/usr/bin/env bash
# make controllers: runs `kvctl chaos test --kubernetes` on the example and on public controllers.
# TESTS="-k public" selects tests.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

place=$target/controllers
need_kubernetes
pip_install "$place/python" tests/controllers/requirements.txt
pip_install "$place/old-kopf" tests/controllers/public/old-kopf.txt
npm_install "$place/node" tests/controllers/public
build_quick

home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT
export PATH=$bin:$place/python/bin:$PATH KVRAFT_HOME=$home KVRAFT_BIN_DIR=$bin
export NODE_PATH=$place/node/node_modules OLD_KOPF=$place/old-kopf/bin/kopf
export PYTHONPATH=$root/ops/python:$root/tests/controllers/example
# Without stored bytecode, each start of a controller takes seconds, which its test must wait for.
export PYTHONPYCACHEPREFIX=$place/bytecode
export PYTEST_ADDOPTS="--quiet -p no:cacheprovider"
cd tests/controllers || exit
# A conftest.py would also be loaded by the tests that the search runs, in the directories below.
# shellcheck disable=SC2086
python -m pytest -p kvraft._pytest -p shared_server test_*.py ${TESTS:-}
