"""The event loop on which a worker makes all its scheduling decisions.

It is not asyncio's because `Worker.run` may be called from a thread that already runs an asyncio loop.
"""

from __future__ import annotations

import selectors
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any


class Loop:
    """Runs socket callbacks and calls posted by other threads, all in the thread that calls `run_once`."""

    def __init__(self) -> None:
        self.selector = selectors.DefaultSelector()
        """The data of each registration is a callback that takes the event mask."""
        self._calls: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)
        self._woken = False
        self.selector.register(self._reader, selectors.EVENT_READ, lambda _: self._reader.recv(4096))

    def post(self, function: Callable[..., object], *arguments: Any) -> None:
        """Schedule a call. Safe in any thread."""
        self._calls.append((function, arguments))
        if not self._woken:
            self._woken = True
            with suppress(OSError):  # the loop is closed
                self._writer.send(b"\0")

    def run_once(self, timeout: float) -> None:
        """Wait for events and handle them."""
        for key, mask in self.selector.select(timeout):
            key.data(mask)
        self._woken = False
        for _ in range(len(self._calls)):
            function, arguments = self._calls.popleft()
            function(*arguments)

    def close(self) -> None:
        """Release the sockets."""
        self.selector.close()
        self._reader.close()
        self._writer.close()
