#!/usr/bin/env bash
# make soak: the checks that take too long for every change: simulations, every known bug, every
# scenario, the full model checking (about twenty minutes), a minute of each fuzz target and the
# random operator. The defaults are SEEDS=20000 BFT_SEEDS=2000 FROM=0 SCENARIO_SEEDS=100
# OPERATOR_MINUTES=30. A failing seed prints its replay command.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools

say "build"
cargo build --locked --package kvraft --release --bin kvctl
kvctl=${CARGO_TARGET_DIR:-target}/release/kvctl
say "${SEEDS:-20000} seeds from ${FROM:-0} on"
"$kvctl" sim --seeds "${SEEDS:-20000}" --from "${FROM:-0}" --nodes 1..7
say "${SEEDS:-20000} seeds with an operator or slow links"
"$kvctl" sim --hosts --seeds "${SEEDS:-20000}" --from "${FROM:-0}"
say "every known bug"
"$kvctl" sim --bugs --from "${FROM:-0}"
say "${BFT_SEEDS:-2000} seeds with liars, and their known bugs"
"$kvctl" sim --consensus bft --seeds "${BFT_SEEDS:-2000}" --from "${FROM:-0}"
"$kvctl" sim --consensus bft --bugs --from "${FROM:-0}"
say "every scenario, ${SCENARIO_SEEDS:-100} seeds each"
for scenario in ops/scenarios/*.toml; do
    "$kvctl" sim --scenario "$scenario" --seeds "${SCENARIO_SEEDS:-100}"
done
bash ops/make/test/soak-spec.sh
bash ops/make/test/fuzz.sh
MINUTES=${OPERATOR_MINUTES:-30} bash ops/make/test/operator.sh
