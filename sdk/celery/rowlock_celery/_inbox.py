"""Passes leases and calls from the threads of sessions to the thread that drains a kombu connection."""

from __future__ import annotations

import selectors
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from rowlock_celery._lease import Lease

Delivery = tuple[Callable[[Lease], None], Lease]


class Inbox:
    """Any thread may add to it. `socket` is readable while it may have something to do."""

    def __init__(self) -> None:
        self.socket, self._bell = socket.socketpair()
        self.socket.setblocking(False)
        self._bell.setblocking(False)
        self._calls: deque[Callable[[], object]] = deque()
        self._urgent: deque[Delivery] = deque()
        self._deliveries: deque[Delivery] = deque()
        self.on_error: Callable[[Lease, Exception], None] | None = None
        """Handles the exception of a delivery. Without it, `process` raises the exception."""

    def take_over(self, closed: Inbox) -> None:
        """Make the calls of an earlier connection's inbox, including those that are still being added to it."""
        closed._calls.extend(self._calls)
        self._calls = closed._calls
        self._ring()

    def post(self, call: Callable[[], object]) -> None:
        """Add a call."""
        self._calls.append(call)
        self._ring()

    def add(self, deliver: Callable[[Lease], None], is_urgent: bool, leases: list[Lease]) -> None:
        """Add leases. Urgent ones go first, so that a revocation overtakes the tasks that a solo worker has prefetched."""
        deliveries = self._urgent if is_urgent else self._deliveries
        deliveries.extend((deliver, lease) for lease in leases)
        self._ring()

    def remove_first(self, matches: Callable[[Lease], bool]) -> Lease | None:
        """Take an urgent lease away from its consumer."""
        for delivery in list(self._urgent):
            _, lease = delivery
            if matches(lease):
                with suppress(ValueError):  # the consumer was quicker
                    self._urgent.remove(delivery)
                    return lease
        return None

    def process(self) -> bool:
        """Make the calls and at most one delivery, because the caller checks for a shutdown between them.

        Report whether there was a delivery.
        """
        if not self._has_backlog():  # otherwise the socket stays readable for the next delivery
            with suppress(BlockingIOError):
                self.socket.recv(4096)
            if self._has_backlog():  # leases have just been added, and their byte may have been read
                self._ring()
        while self._calls:
            self._calls.popleft()()

        while deliveries := self._urgent or self._deliveries:
            deliver, lease = deliveries.popleft()
            if lease.is_over:
                continue
            try:
                deliver(lease)
            except Exception as e:
                if self.on_error is None:
                    raise
                self.on_error(lease, e)
            return True
        return False

    def wait(self, timeout: float | None) -> bool:
        """Wait until there may be something to do, and return False after the timeout."""
        with selectors.DefaultSelector() as selector:
            selector.register(self.socket, selectors.EVENT_READ)
            return bool(selector.select(timeout))

    def close(self) -> None:
        """Close the sockets."""
        self.socket.close()
        self._bell.close()

    def _has_backlog(self) -> bool:
        return len(self._urgent) + len(self._deliveries) > 1

    def _ring(self) -> None:
        with suppress(OSError):  # it is full, and so readable, or closed
            self._bell.send(b"\0")
