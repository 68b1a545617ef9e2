"""Fixtures that pytest loads automatically when the SDK is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

import rowlock
from rowlock.testserver import Server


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
