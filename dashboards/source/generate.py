"""Writes the dashboards' JSON. With `--check`, fails instead if a file is out of date."""

import importlib
import json
import sys
from pathlib import Path

NAMES = ["overview", "raft", "storage", "clients", "chaos", "runbooks"]


def main() -> None:
    sys.dont_write_bytecode = True
    for name in NAMES:
        dashboard = importlib.import_module(name).DASHBOARD
        text = json.dumps(dashboard, indent=2, sort_keys=True) + "\n"
        path = Path(__file__).resolve().parents[1] / f"{name}.json"
        if sys.argv[1:] != ["--check"]:
            path.write_text(text)
        elif path.read_text() != text:
            sys.exit(f"{path} is out of date\nnext: python3 dashboards/source/generate.py")


if __name__ == "__main__":
    main()
