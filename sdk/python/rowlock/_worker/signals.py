"""Signals that stop a worker."""

from __future__ import annotations

import os
import signal
import threading
import time
from typing import Any

ECHO = 0.5  # seconds within which the same signal is a duplicate, such as the one that `uv run` forwards

_replaced: dict[int, Any] = {}  # the handlers from before the worker's
_forking = threading.local()


class StopSignals:
    """Counts requests to stop inside a `with` block. Outside the main thread it does nothing.

    SIGHUP is never a second request, because a closing terminal sends it repeatedly. It is left alone if the program handles or
    ignores it, as under nohup.
    """

    def __init__(self) -> None:
        self.count = 0
        self._previous: dict[int, Any] = {}
        self._received: dict[int, float] = {}

    def __enter__(self) -> StopSignals:
        if threading.current_thread() is threading.main_thread():
            numbers = [signal.SIGTERM, signal.SIGINT]
            if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:
                numbers.append(signal.SIGHUP)
            for number in numbers:
                self._previous[number] = signal.signal(number, self._receive) or signal.SIG_DFL
            _replaced.update(self._previous)
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous.items():
            signal.signal(number, handler)
            _replaced.pop(number, None)

    def _receive(self, number: int, _: object) -> None:
        if number not in (signal.SIGTERM, signal.SIGINT):
            self.count = self.count or 1
        elif number not in self._received or time.monotonic() - self._received[number] > ECHO:
            self.count = self.count + 1 if self._received else 1
            self._received[number] = time.monotonic()


# A process that a handler forks must not inherit the worker's handlers, or `Process.terminate` would have no effect on it.
# The signals are blocked across the fork, because Python discards those that arrive before the child's hooks have run.


def _before_fork() -> None:
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_replaced)) if _replaced else None


def _after_fork() -> None:
    if getattr(_forking, "mask", None) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    while _replaced:
        signal.signal(*_replaced.popitem())
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)
