"""Runs the default `kvctl verify` against broken stores, and prints how often it catches each.

Fails if it misses a store too often, or if it blames the sound one.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

VERIFY = ("verify", "--up")
# Exit codes with which kvctl gives a verdict.
VERDICTS = (0, 4, 5)


@dataclass(frozen=True)
class Store:
    name: str
    # Share of the seeds that must catch it.
    required: float
    command: tuple[str, ...] = VERIFY
    # True if the name is that of a known bug, which the nodes then enable.
    has_bug: bool = True


@dataclass(frozen=True)
class Run:
    is_caught: bool
    seconds: float | None


SOUND = Store("sound", 0, has_bug=False)
# This bug only causes needless elections, which `verify` allows and a scenario can forbid.
HALF_DEAD_LEADER = ("chaos", "run", "--up", "ops/scenarios/half-dead-leader.toml")

# docs/benchmarks.md says why some are rare, and which known bugs are missing here.
STORES = [
    SOUND,
    Store("stale-reads", 1, (*VERIFY, "--reads", "stale"), has_bug=False),
    Store("durability-none", 1, (*VERIFY, "--durability", "none"), has_bug=False),
    Store("unconfirmed-reads", 0.8),
    Store("no-sessions", 0.8),
    Store("ack-before-disk", 0.8),
    Store("snapshot-ahead-of-state", 0.8),
    Store("forgotten-term", 0.8),
    Store("divergent-apply", 0.8),
    Store("step-down-clears-vote", 0.8),
    Store("progress-before-events", 0.8),
    Store("lost-end-ignored", 0.8),
    Store("vote-before-disk", 0),
    Store("read-before-noop", 0),
    Store("sync-retried", 0.6),
    Store("commit-past-match", 0),
    Store("short-append-truncates", 0),
    Store("corruption-cut", 0),
    Store("compaction-gap", 0.6),
    Store("snapshot-keeps-suffix", 0.6),
    Store("old-snapshot-installed", 0),
    Store("figure-8", 0.6),
    Store("event-lost-at-compaction", 0.6),
    Store("watch-skips-snapshot", 0.6),
    Store("old-leader-revokes-lease", 0),
    Store("no-pre-vote", 0.2, HALF_DEAD_LEADER),
]


def run(store: Store, seed: int, duration: str | None) -> Run:
    command = ["kvctl", *store.command, "--seed", str(seed), "-o", "json"]
    if duration and store.command != HALF_DEAD_LEADER:
        command += ["--duration", duration]
    environment = {key: it for key, it in os.environ.items() if not key.startswith("KVRAFT_")}
    if store.has_bug:
        environment["KVRAFT_BUG"] = store.name
    with tempfile.TemporaryDirectory(prefix="kvraft-museum-") as home:
        environment["KVRAFT_HOME"] = home
        ended = subprocess.run(command, env=environment, capture_output=True, text=True)
    if ended.returncode not in VERDICTS or not ended.stdout:
        print(f"{store.name}, seed {seed}: no verdict\n{ended.stderr}", file=sys.stderr)
        return Run(False, None)
    result = json.loads(ended.stdout)
    verdict = ": ".join(filter(None, [result["verdict"], result.get("reason")]))
    print(f"{store.name}, seed {seed}: {verdict}", file=sys.stderr)
    return Run(result["verdict"] == "violation", result.get("first_violation_seconds"))


def describe(store: Store, runs: list[Run]) -> str:
    times = [it.seconds for it in runs if it.seconds is not None]
    median = f"{statistics.median(times):.1f} s" if times else "-"
    caught = f"{sum(it.is_caught for it in runs)} of {len(runs)}"
    return f"{store.name:25}{caught:10}{median}"


def is_as_required(store: Store, runs: list[Run]) -> bool:
    caught = sum(it.is_caught for it in runs)
    return caught == 0 if store == SOUND else caught >= store.required * len(runs)


def main() -> None:
    names = [store.name for store in STORES]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stores", nargs="*", default=names, help=", ".join(names))
    parser.add_argument("--seeds", type=int, default=5, help="runs for each store (default: 5)")
    parser.add_argument("--jobs", type=int, default=1, help="runs at the same time (default: 1)")
    parser.add_argument("--duration", help="length of a run (default: that of verify)")
    options = parser.parse_args()
    if unknown := set(options.stores) - set(names):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(names)}")
    if min(options.seeds, options.jobs) < 1:
        parser.error("--seeds and --jobs must be at least 1")

    seeds = range(1, options.seeds + 1)
    pool = ThreadPoolExecutor(options.jobs)
    try:
        pending = {
            store: [pool.submit(run, store, seed, options.duration) for seed in seeds]
            for store in STORES
            if store.name in options.stores
        }
        results = {store: [it.result() for it in runs] for store, runs in pending.items()}
    except KeyboardInterrupt:
        sys.exit(130)
    finally:
        pool.shutdown(cancel_futures=True)

    print(f"{'STORE':25}{'CAUGHT':10}FIRST VIOLATION (MEDIAN)")
    for store, runs in results.items():
        print(describe(store, runs))
    if wrong := [store.name for store, runs in results.items() if not is_as_required(store, runs)]:
        sys.exit(f"error: too many wrong verdicts for {', '.join(wrong)}")


if __name__ == "__main__":
    main()
