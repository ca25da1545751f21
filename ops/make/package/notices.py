"""Prints the licence notices of everything that the static programs contain.

It runs in the root of the workspace, on the Debian system that links the programs. It fails if it
cannot find the licence of a part, so that no package lacks one. With the arguments `CRATE TARGET`,
it prints the notices of that WebAssembly module instead.
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
DEBIAN_LICENCES = Path("/usr/share/common-licenses")
RULE = "=" * 100

INTRODUCTION = """\
kvraft's programs are linked statically, and contain the following software of others. kvraft's own
licence is the Apache License 2.0. The programs as a whole are under these licences:

SPDX-License-Identifier: {expression}

The crates are unchanged. Cargo's registry has the source of each under the name and version below.
"""

MODULE_INTRODUCTION = """\
The WebAssembly module in this file contains the following software of others, unchanged:
"""

GLIBC_NOTICE = """\
The programs use the GNU C Library under the GNU Lesser General Public License. Its source is the
Debian source package {source}. You may change the library and link the programs with your
version: `make packages` in kvraft's source builds them with the library that is installed.
"""


@dataclass
class Part:
    """Software that is linked into the programs."""

    name: str
    licence: str
    """SPDX expression."""
    texts: list[str]


def output_of(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def rust_documents() -> Path:
    return Path(output_of("rustc", "--print", "sysroot")) / "share/doc/rust"


def crates(root: str, target: str) -> list[Part]:
    """Returns the crates that `root` links, without macros and without those of this workspace."""
    tree = "cargo tree --locked --edges normal,no-proc-macro --prefix none"
    lines = output_of(*tree.split(), "--package", root, "--target", target).splitlines()
    linked = {tuple(line.split()[:2]) for line in lines}
    metadata = "cargo metadata --locked --format-version 1 --filter-platform"
    packages = json.loads(output_of(*metadata.split(), target))["packages"]
    return [
        crate(package)
        for package in packages
        if package["source"] and (package["name"], f"v{package['version']}") in linked
    ]


def crate(package: dict[str, Any]) -> Part:
    name = f"{package['name']} {package['version']}"
    if not package["license"]:
        sys.exit(f"error: the crate {name} declares no SPDX licence: add it to {__file__}")
    # Old crates write `MIT/Apache-2.0`.
    licence = re.sub(r"\s*/\s*", " OR ", package["license"])
    # Subdirectories have the licences of bundled code, such as jemalloc.
    files = sorted(Path(package["manifest_path"]).parent.rglob("*"))
    files = [file for file in files if LICENCE_FILE.match(file.name) and file.suffix != ".rs"]
    texts = [read(file) for file in files if file.is_file()]
    return Part(name, licence, texts or standard_texts(name, licence, package["authors"]))


def standard_texts(name: str, licence: str, authors: list[str]) -> list[str]:
    """Returns the notice of a crate that is published without the text of its licence."""
    files = [rust_documents() / f"licenses/{choice}.txt" for choice in licence.split(" OR ")]
    texts = [read(file) for file in files if file.is_file()]
    if not texts:
        sys.exit(f"error: the crate {name} lacks the text of {licence}: add it to {__file__}")
    return [f"Copyright (c) {', '.join(authors) or f'the authors of {name}'}", *texts]


class TextOfPage(HTMLParser):
    def __init__(self, page: str) -> None:
        super().__init__()
        self.pieces: list[str] = []
        self.feed(page)

    def handle_data(self, data: str) -> None:
        self.pieces.append(data)

    def __str__(self) -> str:
        return re.sub(r"\n\s*\n", "\n\n", "".join(self.pieces)).strip()


def standard_library() -> Part:
    documents = rust_documents()
    licences = ["MIT", "Apache-2.0", "Unicode-3.0"]
    texts = [read(documents / f"licenses/{licence}.txt") for licence in licences]
    notices = str(TextOfPage(read(documents / "COPYRIGHT-library.html")))
    name = f"Rust standard library {output_of('rustc', '--version').split()[1]}"
    return Part(name, "(MIT OR Apache-2.0) AND Unicode-3.0", [notices, *texts])


def debian_origin(library: str) -> tuple[str, str]:
    """Returns the source package and the copyright file of a library that the linker uses."""
    path = Path(output_of("cc", f"-print-file-name={library}")).resolve()
    package = output_of("dpkg-query", "--search", str(path)).split(": ")[0]
    fields = "--showformat=${source:Package} ${source:Version}"
    source = output_of("dpkg-query", "--show", fields, package)
    return source, read(Path("/usr/share/doc", package.split(":")[0], "copyright"))


def c_library() -> Part:
    source, notices = debian_origin("libc.a")
    texts = [GLIBC_NOTICE.format(source=source), notices, read(DEBIAN_LICENCES / "LGPL-2.1")]
    return Part(f"GNU C Library ({source})", "LGPL-2.1-or-later", texts)


def compiler_runtime() -> Part:
    source, notices = debian_origin("libgcc_eh.a")
    licence = "GPL-3.0-or-later WITH GCC-exception-3.1"
    texts = [notices, read(DEBIAN_LICENCES / "GPL-3")]
    return Part(f"GCC runtime library ({source})", licence, texts)


def combined_licence(parts: list[Part]) -> str:
    licences = sorted({"Apache-2.0", *(part.licence for part in parts)})
    return " AND ".join(f"({licence})" if " " in licence else licence for licence in licences)


def main() -> None:
    if len(sys.argv) > 1:
        parts = [standard_library(), *crates(*sys.argv[1:])]
        print(MODULE_INTRODUCTION)
    else:
        host = output_of("rustc", "--print", "host-tuple")
        parts = [c_library(), compiler_runtime(), standard_library(), *crates("kvraft", host)]
        print(INTRODUCTION.format(expression=combined_licence(parts)))
    # Many crates have the same text, which is printed once.
    users_of_text: dict[str, list[str]] = {}
    for part in parts:
        print(f"{part.name}: {part.licence}")
        for text in dict.fromkeys(part.texts):
            users_of_text.setdefault(text, []).append(part.name)
    for text, users in users_of_text.items():
        print("", RULE, *users, RULE, "", text, sep="\n")


if __name__ == "__main__":
    main()
