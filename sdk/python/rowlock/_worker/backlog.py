"""The leases that wait for a slot."""

from __future__ import annotations

import math
from collections import deque
from itertools import islice

from rowlock._worker.lease import Lease
from rowlock._worker.pace import Pace

# The least time between two reviews, in seconds. A task's patience can approach 0 without running out, and the loop would
# then spin.
MIN_REVIEW = 0.002


class Backlog:
    """A queue of leases, oldest first. It belongs to the loop's thread.

    When handlers are quick, a worker prefetches more tasks than it has slots. `Pace` decides how long each may wait (its
    patience), and a review takes out those that have waited longer.

    Invariant: apart from MIN_REVIEW, no lease's patience runs out before `review_at`.
    """

    def __init__(self, pace: Pace) -> None:
        self._pace = pace
        self._leases: deque[Lease] = deque()
        self.review_at = math.inf
        """When to call `take_overdue`."""

    def __len__(self) -> int:
        return len(self._leases)

    @property
    def first(self) -> Lease:
        """The oldest lease."""
        return self._leases[0]

    def peek(self, count: int) -> list[Lease]:
        """Return the oldest leases, which keep their places."""
        return list(islice(self._leases, count))

    def add(self, lease: Lease, time: float) -> None:
        """Append a lease, and schedule its review."""
        self._leases.append(lease)
        wait = max(self._pace.patience(lease, time), MIN_REVIEW)
        self.review_at = min(self.review_at, time + wait)

    def take_first(self) -> Lease:
        """Remove the oldest lease, and return it."""
        return self._leases.popleft()

    def take_key(self, key: tuple[str, str]) -> list[Lease]:
        """Remove the leases of a queue and fair key, and return them."""
        taken = [lease for lease in self._leases if lease.key == key]
        self._leases = deque(lease for lease in self._leases if lease.key != key)
        return taken

    def take_overdue(self, time: float, free_slots: int) -> list[Lease]:
        """Remove the leases that have waited too long, and return them. The first `free_slots` are about to start, so they stay.

        The tasks behind an overdue one would overtake it, so they are taken too, provided that the servers can restore their
        places in the queue.
        """
        leases = self._leases
        self._leases = deque()
        self.review_at = math.inf

        taken: list[Lease] = []
        for position, lease in enumerate(leases):
            is_overdue = position >= free_slots and self._pace.patience(lease, time) <= 0
            would_overtake = bool(taken) and lease.can_undo
            if is_overdue or would_overtake:
                taken.append(lease)
            else:
                self.add(lease, time)
        return taken
