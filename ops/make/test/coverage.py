"""Runs `kvctl verify --up` and `kvctl sim`, and lists the lines of the store that they miss.

coverage-exclusions.txt names the code that cannot run there.
"""

import argparse
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
from collections import defaultdict
from dataclasses import dataclass
from fnmatch import fnmatch
from itertools import groupby
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CRATES = (
    "src/consensus/core-api",
    "src/consensus/raft",
    "src/store/replica",
    "src/store/storage",
    "src/store/kv",
    "src/server/grpc",
)


@dataclass(frozen=True)
class Subject:
    # Program whose counters tell what the store has executed.
    program: str
    arguments: tuple[str, ...]
    seed_option: str
    cpu_seconds: int = resource.RLIM_INFINITY


SUBJECTS = {
    "verify": Subject("kvnode", ("verify", "--up"), "--seed"),
    "sim": Subject("kvctl", ("sim", "--jobs", "1", "--seeds", "1000000"), "--from", 30),
}

# For each file, whether each line that has code was executed.
Lines = dict[str, dict[int, bool]]


def measure(programs: Path, subject: Subject, seed: int) -> Lines:
    with tempfile.TemporaryDirectory(prefix="kvraft-coverage-") as scratch:
        environment = {key: value for key, value in os.environ.items() if "KVRAFT_" not in key}
        environment["KVRAFT_HOME"] = scratch
        # All processes of one program count in the same file, while they run.
        environment["LLVM_PROFILE_FILE"] = f"{scratch}/%m%c.profraw"
        command = [str(programs / "kvctl"), *subject.arguments, subject.seed_option, str(seed)]
        ended = subprocess.run(
            command,
            env=environment,
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CPU, (subject.cpu_seconds,) * 2),
        )
        # The kernel kills a program at its limit of CPU time.
        if ended.returncode not in (0, -signal.SIGKILL):
            sys.exit(f"{ended.stdout}error: `{' '.join(command)}` exited with {ended.returncode}")
        profile = f"{scratch}/all.profdata"
        counters = [str(path) for path in Path(scratch).glob("*.profraw")]
        subprocess.run(["llvm-profdata", "merge", "--output", profile, *counters], check=True)
        export = ["llvm-cov", "export", "--format=lcov", "--skip-functions", "--instr-profile"]
        return parse(subprocess.check_output([*export, profile, programs / subject.program]))


def parse(lcov: bytes) -> Lines:
    lines: Lines = defaultdict(dict)
    file = ""
    for record in lcov.decode().splitlines():
        if record.startswith("SF:"):
            file = record[record.rfind("/src/") + 1 :]
        elif record.startswith("DA:") and file.startswith(CRATES):
            number, count = record.removeprefix("DA:").split(",")[:2]
            lines[file][int(number)] = count != "0"
    return lines


def exclude(lines: Lines, name: str) -> int:
    """Removes the excluded lines, and returns their number."""
    before = sum(map(len, lines.values()))
    for rule in Path(__file__).with_name("coverage-exclusions.txt").read_text().splitlines():
        if not rule or rule.startswith("#"):
            continue
        subjects, *patterns = rule.split()
        for pattern in patterns if subjects in (name, "both") else []:
            files, _, functions = pattern.partition("::")
            for file in [file for file in lines if fnmatch(file, f"*/{files}.rs")]:
                excluded = lines_of(file, functions) if functions else list(lines[file])
                for number in excluded:
                    lines[file].pop(number, None)
    return before - sum(map(len, lines.values()))


def lines_of(file: str, functions: str) -> list[int]:
    """Returns the lines of the matching functions, whose last line is indented like the first."""
    numbers = []
    end = None
    for number, text in enumerate((ROOT / file).read_text().splitlines(), 1):
        start = re.match(r"( *)(?:pub\S* )?(?:const |async )?fn (\w+)", text)
        if end is None and start and fnmatch(start[2], functions) and not text.endswith(";"):
            end = start[1] + "}"
        if end is not None:
            numbers.append(number)
        if text == end:
            end = None
    return numbers


def describe_missed(lines: dict[int, bool]) -> str:
    ranges = []
    for is_executed, group in groupby(sorted(lines), lines.get):
        numbers = list(group)
        if not is_executed:
            ranges.append("-".join(map(str, sorted({numbers[0], numbers[-1]}))))
    return " ".join(ranges)


def describe_share(lines: Lines, prefix: str) -> str:
    files = [file for file in lines if file.startswith(prefix)]
    executed = [is_executed for file in files for is_executed in lines[file].values()]
    return f"{sum(executed) / max(len(executed), 1):.1%} of {len(executed)} lines"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subjects", nargs="*", default=list(SUBJECTS), help=" or ".join(SUBJECTS))
    # Every fourth seed of `verify --up` has users.
    parser.add_argument("--seed", type=int, default=4, help="seed, or first seed (default: 4)")
    parser.add_argument("--programs", type=Path, required=True, help="instrumented programs")
    options = parser.parse_args()
    if unknown := set(options.subjects) - set(SUBJECTS):
        parser.error(f"there is no subject {min(unknown)}; choose from {', '.join(SUBJECTS)}")
    signal.signal(signal.SIGINT, lambda *_: sys.exit(130))

    for name in options.subjects:
        lines = measure(options.programs, SUBJECTS[name], options.seed)
        of_all = describe_share(lines, "")
        excluded = exclude(lines, name)
        for file in sorted(lines):
            if missed := describe_missed(lines[file]):
                print(f"{file}: {missed}")
        for crate in CRATES:
            print(f"{name}, {crate}: {describe_share(lines, crate)}")
        print(f"{name}: {describe_share(lines, '')}; with {excluded} excluded ones, {of_all}")


if __name__ == "__main__":
    main()
