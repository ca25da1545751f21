"""Calls of the program kvctl."""

import json
import os
import shutil
import subprocess
from importlib import metadata
from pathlib import Path
from typing import Any


class KvctlError(Exception):
    """kvctl failed. The text is its message, and `code` its exit code."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message.strip())
        self.code = code


def find_program() -> str:
    """Prefers KVRAFT_BIN_DIR, then the program of this wheel, then PATH."""
    if directory := os.environ.get("KVRAFT_BIN_DIR"):
        return os.path.join(directory, "kvctl")
    # `pip install --target` puts programs beside the package, but records other paths for them.
    candidates = [Path(__file__).parent.parent / "bin" / "kvctl"]
    files = (file for it in metadata.distributions(name="kvraft") for file in it.files or [])
    candidates += [Path(str(file.locate())) for file in files if file.name == "kvctl"]
    if program := next(filter(Path.is_file, candidates), None) or shutil.which("kvctl"):
        return str(program)
    raise FileNotFoundError(
        "cannot find the program kvctl beside the package kvraft or on PATH: install the wheel "
        "again, or set KVRAFT_BIN_DIR to the directory of the programs"
    )


class Kvctl:
    def __init__(self) -> None:
        self.program = find_program()
        # The developer's own cluster must not affect a test.
        kept = ("KVRAFT_BIN_DIR", "KVRAFT_LOG", "KVRAFT_SANDBOX")
        self.env = {k: v for k, v in os.environ.items() if k in kept or not k.startswith("KVRAFT_")}

    def text(self, *arguments: object) -> str:
        command = [self.program, *map(str, arguments)]
        done = subprocess.run(command, env=self.env, input="", capture_output=True, text=True)
        if done.returncode != 0:
            raise KvctlError(done.returncode, done.stderr)
        return done.stdout

    def json(self, *arguments: object) -> Any:
        return json.loads(self.text("--output=json", *arguments))


def millis(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"
