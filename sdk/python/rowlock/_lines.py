"""Cancels blocking calls from another thread."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from rowlock import _fork, errors
from rowlock._wire import TICK, Connection


class Line:
    """Lets another thread cancel a blocked call."""

    def __init__(self) -> None:
        self._lock = _fork.Lock()
        self._connection: Connection | None = None
        self.closed = False

    def hang_up(self) -> None:
        """Cancel the current call and all later calls on this line."""
        with self._lock:
            self.closed = True
            if self._connection is not None:
                self._connection.shut_down()

    def hold(self, connection: Connection | None) -> None:
        """Set the connection that `hang_up` shuts down."""
        with self._lock:
            self._connection = connection
            if self.closed and connection is not None:
                connection.shut_down()

    def sleep(self, seconds: float) -> None:
        """Pause between two attempts, or until shortly after `hang_up`."""
        resume_at = time.monotonic() + seconds
        while not self.closed and (left := resume_at - time.monotonic()) > 0:
            time.sleep(min(left, TICK))


class _Uncancellable(Line):
    """The line of the calls that have none. It keeps nothing, so they can all share it."""

    def hold(self, connection: Connection | None) -> None:
        pass


UNCANCELLABLE = _Uncancellable()


class Lines:
    """The lines of calls that are cancelled together."""

    def __init__(self, reason: str) -> None:
        self._reason = reason
        self._lock = threading.Lock()
        self._open: set[Line] = set()
        self.closed = threading.Event()

    @contextmanager
    def use(self) -> Iterator[Line]:
        """Provide the line for one call, or raise `ClosedError`."""
        with self._lock:
            if self.closed.is_set():
                raise errors.ClosedError(self._reason)
            line = Line()
            self._open.add(line)
        try:
            yield line
        finally:
            with self._lock:
                self._open.remove(line)

    def hang_up(self) -> None:
        """Cancel the current calls and all later ones."""
        with self._lock:
            self.closed.set()
            for line in self._open:
                line.hang_up()
