"""Plugin with which `kvctl chaos test --pytest` lists the tests, and then runs one at a time.

It writes JUnit XML of its own, because pytest's names in that format cannot select a test.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

# A pytest that a test starts must not overwrite the results.
RESULTS = os.environ.pop("KVRAFT_PYTEST_RESULTS", None)
TEST = os.environ.get("KVRAFT_PYTEST_TEST")
FILE = os.environ.get("KVRAFT_PYTEST_FILE")
FIRST_FAILURE = os.environ.pop("KVRAFT_FIRST_FAILURE", None)

# Exceptions that come from a wrong or missing value, and not from an error of the store.
ABOUT_VALUES = (AssertionError, AttributeError, LookupError, TypeError, pytest.fail.Exception)
MAX_CAUSES = 10

SUITE = ElementTree.Element("testsuite")


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    if RESULTS is None:
        return
    if TEST is None:
        config.option.collectonly = True
    # The workers of xdist and the minimum of pytest-cov make no sense for a single test.
    for option, value in [("numprocesses", 0), ("dist", "no"), ("cov_fail_under", 0)]:
        if hasattr(config.option, option):
            setattr(config.option, option, value)


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    """Saves the time to import the other tests."""
    if RESULTS is None or not FILE or collection_path.name == "__init__.py":
        return None
    return True if collection_path.is_file() and str(collection_path) != FILE else None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if RESULTS is not None and TEST is not None:
        items[:] = [item for item in items if item.nodeid == TEST]


def pytest_collection_finish(session: pytest.Session) -> None:
    if TEST is None:
        for item in session.items:
            ElementTree.SubElement(SUITE, "testcase", name=item.nodeid, file=str(item.path))


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed and TEST is not None:
        add_failure(ElementTree.SubElement(SUITE, "testcase", name=TEST), report.longrepr)


def pytest_exception_interact(call: pytest.CallInfo[object]) -> None:
    """Notes the first failure, and holds the test before its fixtures clean up."""
    if FIRST_FAILURE is None or call.excinfo is None or Path(FIRST_FAILURE).exists():
        return
    error: BaseException | None = call.excinfo.value
    kind = "failure" if isinstance(error, ABOUT_VALUES) else "error"
    lines = [f"{time.time_ns() // 1000} {kind}"]
    while error is not None and len(lines) <= MAX_CAUSES:
        lines.append(f"{type(error).__name__}: {error}")
        # A wrong value in an `except` block is not the error that the block has handled.
        error = error.__cause__ or (error.__context__ if kind == "error" else None)
    Path(FIRST_FAILURE).write_text("\n".join(lines), encoding="utf-8", errors="replace")
    while Path(FIRST_FAILURE + ".hold").exists():
        time.sleep(0.005)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.when == "setup":
        ElementTree.SubElement(SUITE, "testcase", name=report.nodeid)
    if report.failed:
        add_failure(SUITE[-1], report.longrepr)
    elif report.skipped:
        ElementTree.SubElement(SUITE[-1], "skipped")


def add_failure(case: ElementTree.Element, trace: object) -> None:
    message = getattr(getattr(trace, "reprcrash", None), "message", "")
    ElementTree.SubElement(case, "failure", message=message).text = str(trace)


def pytest_sessionfinish() -> None:
    if RESULTS is not None:
        ElementTree.ElementTree(SUITE).write(RESULTS, encoding="utf-8")
