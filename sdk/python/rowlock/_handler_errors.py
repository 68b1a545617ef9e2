"""The exceptions of handlers in tests, which would otherwise only lead to a retry or a failure task."""

from __future__ import annotations

import sys
import threading
import traceback
from collections.abc import Callable

from rowlock.errors import Permanent, RetryAfter, StepFailed
from rowlock.running import RunningTask

MAX_ERRORS = 20  # that one call of `work` or `run` reports

printers: list[Callable[[str], object]] = [lambda text: sys.stderr.write(text)]
"""The last one gets the tracebacks. The pytest plugin adds its own."""


class HandlerErrors:
    """Prints each task's first exception of a class. With `raises`, it keeps the first of all for `check` instead."""

    def __init__(self, raises: bool) -> None:
        self._raises = raises
        self._lock = threading.Lock()  # guards the fields below
        self._seen: set[tuple[str, type]] = set()
        self._kept: tuple[str, BaseException] | None = None

    def add(self, task: RunningTask, error: BaseException) -> None:
        """Note a failure, unless the handler chose it or the end of the test caused it."""
        if task.stopped == "shutdown" or (isinstance(error, (Permanent, RetryAfter)) and not isinstance(error, StepFailed)):
            return
        key = (task.id, type(error))
        title = f"the handler of task {task.id} ({task.kind}) raised {type(error).__name__}"
        with self._lock:
            if self._raises and self._kept is None:
                self._kept = title, error
            elif key not in self._seen and len(self._seen) < MAX_ERRORS:
                _print(title, error)
            else:
                return
            self._seen.add(key)

    def check(self, failing: object = None) -> None:
        """Raise AssertionError for the kept exception. If the test is already `failing`, print it instead."""
        __tracebackhide__ = True
        with self._lock:
            kept = self._kept
            self._kept = None
        if kept and failing:
            _print(*kept)
        elif kept:
            raise AssertionError(kept[0]) from kept[1]


def _print(title: str, error: BaseException) -> None:
    printers[-1](f"{title}:\n{''.join(traceback.format_exception(error))}")
