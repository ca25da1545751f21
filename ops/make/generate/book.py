"""Copies the manual into a directory for mdBook, and writes its navigation.

Usage, at the top of the repository: book.py DIRECTORY SOURCES

The pages are those of the README's index, and the runbooks. A link to any other file leads below
the address SOURCES.
"""

import os
import re
import shutil
import sys
from pathlib import Path

README = Path("README.md")
RUNBOOKS = Path("ops/runbooks/README.md")
LEARN = Path("docs/learn.md")
# docs.sh replaces this page with the lessons, so only the search shows its text.
LESSONS = Path("lessons.md")
LESSONS_TEXT = "# Play the lessons\n\nStep through Raft's lessons and challenges in your browser.\n"
PICTURES = {".png", ".svg"}

# Code comes first, so that nothing inside it counts as a link.
CODE_OR_LINK = re.compile(
    r"^ *```.*?^ *```|`[^`]+`"
    r'|(?P<before>\]\(|\bsrc="|^\[[^]\n]+\]: )(?![a-z]+:)(?P<path>[^\s#)"]+)',
    re.MULTILINE | re.DOTALL,
)


def place(page: Path) -> Path:
    """Returns a page's path in the book, where a directory's README is its index."""
    return page.with_name("index.md") if page.name == "README.md" else page


def entry(title: str, page: Path) -> str:
    return f"- [{title}]({place(page)})"


def navigation() -> tuple[list[str], set[Path]]:
    """Returns the lines of SUMMARY.md, and the pages that they name."""
    index = re.search(r"^\| page \|.*?(?=^[^|]|\Z)", README.read_text(), re.MULTILINE | re.DOTALL)
    if not index:
        sys.exit("error: README.md has no table whose first column is `page`")
    lines = [f"[Introduction]({place(README)})"]
    pages = {README}
    for cell in re.findall(r"^\| (.*?) \|", index[0], re.MULTILINE):
        if cell.startswith("**"):
            lines.append(f"\n# {cell.strip('*')}\n")
        for title, path in re.findall(r"\[(.+?)\]\((.+?)\)", cell):
            page = Path(path)
            lines.append(entry("Runbooks" if page == RUNBOOKS else title, page))
            pages.add(page)
            if page == LEARN:
                lines.append(entry("Play the lessons", LESSONS))
            if page == RUNBOOKS:
                runbooks = set(page.parent.glob("*.md")) - {page}
                lines += sorted("  " + entry(heading(runbook), runbook) for runbook in runbooks)
                pages |= runbooks
    return lines, pages


def heading(page: Path) -> str:
    return page.read_text().partition("\n")[0].removeprefix("# ")


def copy_page(page: Path, pages: set[Path], book: Path, sources: str) -> None:
    """Copies a page with its pictures, and gives each link its address in the site."""

    def relink(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        linked = Path(os.path.normpath(page.parent / match["path"]))
        if linked in pages:
            return f"{match['before']}{os.path.relpath(place(linked), page.parent)}"
        if linked.suffix in PICTURES and linked.is_file():
            shutil.copy(linked, with_directory(book / linked))
            return match[0]
        return f"{match['before']}{sources}/{linked}"

    with_directory(book / place(page)).write_text(CODE_OR_LINK.sub(relink, page.read_text()))


def with_directory(file: Path) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    return file


def main(book: Path, sources: str) -> None:
    lines, pages = navigation()
    unlisted = sorted(str(page) for page in Path("docs").glob("*.md") if page not in pages)
    if unlisted:
        sys.exit(f"error: the index in README.md lacks {', '.join(unlisted)}")
    for page in pages:
        if not page.is_file():
            sys.exit(f"error: the index in README.md names {page}, which does not exist")
        copy_page(page, pages, book, sources)
    (book / LESSONS).write_text(LESSONS_TEXT)
    (book / "SUMMARY.md").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
