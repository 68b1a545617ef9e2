"""State that a forked process must not share with its parent.

uWSGI and other programs fork from C, which runs no hook of `os.register_at_fork`, so each use compares the process ID instead.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")


class PerProcess(Generic[T]):
    """A value that each process creates on first use. Threads may call `create` at the same time, and only one result is used.

    An inherited value is kept and never touched, because finalizing it could close or write to the parent's connections.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[int, T] = {}

    def get(self) -> T:
        """Return this process's value."""
        try:
            return self._values[os.getpid()]
        except KeyError:
            return self._values.setdefault(os.getpid(), self._create())


class Lock(PerProcess[threading.Lock]):
    """A lock that is free in a forked process, where the thread that held it does not exist."""

    def __init__(self) -> None:
        super().__init__(threading.Lock)

    def __enter__(self) -> None:
        self.get().acquire()

    def __exit__(self, *_: object) -> None:
        if (lock := self.get()).locked():  # the holder itself may have forked
            lock.release()
