"""Decides how many tasks a worker prefetches, and how long they may wait.

`sdk/conformance/prefetch.json` tests the rule in all SDKs. The rule counts handler time, because a slow network is no reason
to return tasks.
"""

from __future__ import annotations

import math

from rowlock._worker.lease import Lease

# Times are in seconds.
WINDOW = 0.02  # prefetch as many tasks as finished in this much handler time per slot
QUICK = 0.005  # prefetch none if they averaged this or more
MAX_BEHIND = 0.05  # a task is returned once it has waited behind this much handler time per slot,
MAX_WAIT = 1.0  # or this long on the clock
MAX_HANDOVER = 0.002  # see `Pace.finish`
MAX_PREFETCH = 1000
MAX_PREFETCH_BYTES = 16 << 20
SIZE_DECAY = 15 / 16  # of the remembered payload size, with each task


def fixed_prefetch(setting: bool | int) -> int | None:
    """Convert `Worker.prefetch` to a number of tasks, or to None if it is automatic."""
    if isinstance(setting, int) and setting > 1:
        return min(setting, MAX_PREFETCH)
    return None if setting else 0


class Pace:
    """Measures the handlers of a worker with a number of slots. `fixed` replaces the automatic prefetch."""

    def __init__(self, slots: int, fixed: int | None) -> None:
        self._slots = slots
        self._fixed = fixed
        self._recent = 0.0  # the number of finished tasks, which decays with handler time
        self._size = 1.0  # of the largest recent payload
        self._began: dict[Lease, float] = {}  # of the running handlers
        self._spent = 0.0  # by all handlers until `_spent_at`
        self._spent_at = 0.0

    def handler_time(self, time: float) -> float:
        """Return the total time that handlers have run, including those that still do."""
        return self._spent + len(self._began) * (time - self._spent_at)

    def start(self, lease: Lease, time: float) -> None:
        """Record that a task takes a slot."""
        self._spent = self.handler_time(time)
        self._spent_at = time
        self._began[lease] = time

    def finish(self, lease: Lease, time: float, measured: float | None = None) -> None:
        """Record that a task has given up its slot, if it had one. `measured` is the duration in the handler's own thread.

        The handover to that thread costs more than a quick handler, so it counts too. It grows with the number of slots, and is
        capped so that it does not make a handler look slow.
        """
        began = self._began.pop(lease, None)
        if began is None:
            return
        took = time - began
        if measured is not None:
            took = max(measured, min(took, MAX_HANDOVER))
        self._spent += took - (self._spent_at - began)
        self._recent = (self._recent + 1) * math.exp(-took / WINDOW / self._slots)
        self._size = max(len(lease.message.get("payload") or ""), self._size * SIZE_DECAY, 1)

    def reset(self) -> None:
        """Stop prefetching until enough quick tasks have finished again."""
        self._recent = 0.0

    def prefetch(self) -> int:
        """Return the number of tasks to lease beyond the slots."""
        if self._fixed is not None:
            return self._fixed
        if self._recent < self._slots * (WINDOW / QUICK):
            return 0
        return int(min(self._recent, MAX_PREFETCH, MAX_PREFETCH_BYTES / self._size))

    def patience(self, lease: Lease, time: float) -> float:
        """Return how much longer a task may wait if handlers occupy all slots."""
        limit = min(MAX_WAIT, lease.timeout / 10)  # the timeout runs from the lease, not from the start
        left = limit - (time - lease.received_at)
        if self._fixed is not None or not lease.can_undo:  # the task would come straight back, or use another rate token
            return left
        behind = (self.handler_time(time) - lease.handler_time) / self._slots
        return min(left, MAX_BEHIND - behind)
