#!/usr/bin/env bash
# make fuzz: runs every decoder of external input, and the core's `step`, under libFuzzer.
# SECONDS_EACH=60 limits each target; TARGETS="raft_step kv_values" selects some; MERGE=1 adds a
# minimal set of the new inputs to fuzz/corpus.
#
# cargo-fuzz needs a nightly toolchain for its sanitizers. These targets are safe Rust and fail by
# panicking, so libFuzzer's coverage is enough, and every toolchain has that.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_build_tools
have c++ || apt_install g++ # libFuzzer itself

all="peer_batch client_request configuration kv_values kv_apply kv_restore log_open
    snapshot_file etcd_snapshot record raft_step lesson"
seconds=${SECONDS_EACH:-60}
host=$(rustc -vV | sed -n 's/^host: //p')
build=${CARGO_TARGET_DIR:-target}/fuzz

say "building the fuzzer"
# With --target, the flags spare build scripts.
RUSTFLAGS="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
-Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
-Cllvm-args=-sanitizer-coverage-trace-compares --cfg fuzzing -Ccodegen-units=1" \
    cargo build --locked --profile fuzz --package kvraft-fuzz --features link --target "$host" \
    --target-dir "$build"
fuzz=$build/$host/fuzz/fuzz

status=0
for target in ${TARGETS:-$all}; do
    export FUZZ_TARGET=$target
    work=$build/work/$target kept=fuzz/corpus/$target
    mkdir -p "$work" "$kept"
    FUZZ_SAMPLES=$work "$fuzz" 2>/dev/null
    say "$target for $seconds s"
    # A finding stops its target; its input is kept beside, and named.
    nice -n 10 "$fuzz" "$work" "$kept" -max_total_time="$seconds" -max_len=4096 -timeout=10 \
        -rss_limit_mb=2048 -artifact_prefix="$build/$target-" -print_final_stats=1 -verbosity=0 2>&1 |
        tee "$build/$target.log" | grep -E 'panicked|number_of_executed|SUMMARY|Test unit|rss' || true
    if grep -q '^SUMMARY\|deadly signal' "$build/$target.log"; then
        status=1
        echo "$target: see $build/$target.log; put the input that it names into $kept as found-…" >&2
    elif [ -n "${MERGE:-}" ]; then
        # As few files as reach the same code, of what was kept and what was found.
        mkdir -p "$build/merged"
        find "$build/merged" -type f -delete
        "$fuzz" -set_cover_merge=1 -use_counters=0 "$build/merged" "$kept" "$work" \
            >/dev/null 2>&1
        find "$kept" -type f ! -name 'found-*' -delete # findings stay, by their names
        cp "$build/merged"/* "$kept"
    fi
done
exit $status
