#!/usr/bin/env bash
# make operator: a random operator runs kvctl commands on real clusters (tests/live/operator).
#   SEED=7            first seed; by default a new one
#   MINUTES=10        time after which no further seed starts; with SEED, the default is 0
#   TESTS=byzantine   only this kind of cluster; the others are unix, tcp, tls and etcd
#                     with `during_verify::` before the kind, the steps disturb `kvctl verify`
#   SHRINK_MINUTES=3  time limit for shrinking each failure to a script in target/tmp
#   PROGRAMS=DIR      test the programs in this directory, such as those of a release
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
[[ ${TESTS:-etcd} != *etcd* ]] || need_etcd_series "${ETCD_SERIES:-3.7}"
if [ -n "${SEED:-}" ]; then
    export OPERATOR_SEED=$SEED OPERATOR_MINUTES=${MINUTES:-0}
else
    OPERATOR_SEED=$(date +%s)
    export OPERATOR_SEED OPERATOR_MINUTES=${MINUTES:-10}
fi
export OPERATOR_SHRINK_MINUTES=${SHRINK_MINUTES:-}
[ -z "${PROGRAMS:-}" ] || OPERATOR_PROGRAMS=$(realpath "$PROGRAMS")
export OPERATOR_PROGRAMS

read -ra kinds <<<"${TESTS:-unix tcp tls byzantine etcd}"
say "seeds from $OPERATOR_SEED on"
# cargo-nextest would end a test that runs this long.
cargo test --locked --package kvraft "${without_jemalloc[@]}" --test live -- \
    --include-ignored --nocapture \
    --test-threads 5 --exact "${kinds[@]/#/operator::}"
