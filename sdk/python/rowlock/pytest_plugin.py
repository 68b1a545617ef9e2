"""Fixtures and a summary of handlers' errors, which pytest loads automatically when the SDK is installed."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any

import pytest

import rowlock
from rowlock import _handler_errors
from rowlock.testserver import Server

_SECTION = "errors in Rowlock handlers"
_tracebacks: deque[str] = deque()  # since the last report


@pytest.fixture
def rowlock_server() -> Iterator[Server]:
    """Run an empty server for the duration of a test. `rowlock_server.work("app")` adds a worker. See `rowlock.testserver`."""
    with Server() as server:
        yield server


@pytest.fixture
def rowlock_tasks() -> Iterator[rowlock.testing.Memory]:
    """Keep enqueued tasks in memory for the duration of a test. See `rowlock.testing.memory`."""
    with rowlock.testing.memory() as tasks:
        yield tasks


def pytest_configure(config: pytest.Config) -> None:
    """Collect the tracebacks of handlers in all tests. They are not warnings, which `-W error` would turn into failures."""
    _handler_errors.printers.append(_tracebacks.append)
    config.add_cleanup(_handler_errors.printers.pop)


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Apply `raise_errors` after the test's function has returned, so that the test fails instead of its teardown."""
    for value in getattr(item, "funcargs", {}).values():
        if issubclass(type(value), Server):  # isinstance would evaluate lazy objects
            for errors in getattr(value, "_errors", ()):
                errors.check()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> None:
    """Put the tracebacks into the test's last report, which pytest-xdist sends to the main process."""
    while call.when == "teardown" and _tracebacks:
        item.add_report_section(call.when, _SECTION, _tracebacks.popleft())


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Print the tracebacks, also those of tests that have passed."""
    reports = (report for group in terminalreporter.stats.values() for report in group)
    if found := [f"{r.nodeid}: {text}" for r in reports for name, text in getattr(r, "sections", ()) if _SECTION in name]:
        terminalreporter.section(_SECTION, yellow=True)
        terminalreporter.line("\n".join(found))
        terminalreporter.line("To make such a test fail, pass raise_errors=True to a server's work() or run(), or check the task.")
