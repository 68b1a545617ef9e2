"""Decides what each exchange of a session carries: which outcomes, and a request for how many tasks."""

from __future__ import annotations

import threading
from typing import NamedTuple

from rowlock._http import Message
from rowlock._worker.lease import Ended

MAX_BATCH = 1000  # tasks or outcomes per request
MAX_BATCH_BYTES = 768 << 10  # below nginx's default limit


class Request(NamedTuple):
    """The content of one exchange. Without outcomes, it is a long poll."""

    outcomes: list[Ended]
    max_tasks: int


class Requests:
    """Turns what the loop wants into requests for the threads that send them. Safe in any thread.

    Leases are counted from the start of the session, so that those on their way to the loop are never asked for twice.

    Invariants:
    - `_seen` ≤ `_received` ≤ `_claimed`.
    - An outcome is in `_outbox` or counted in `_sending` until the servers have answered it.
    - At most one long poll is in flight, so that another thread is free for outcomes.
    - Every request from `take` is passed to `settle`.
    """

    def __init__(self) -> None:
        self._seen = 0  # leases that the loop has processed; only the loop uses it

        self._changed = threading.Condition(threading.Lock())  # guards the fields below
        self._outbox: list[Ended] = []
        self._sending = 0  # outcomes in flight
        self._limit = 0  # leases that the loop has asked for
        self._poll_limit = 0  # the same for a long poll
        self._received = 0  # leases
        self._claimed = 0  # leases received, plus those that the requests in flight may return
        self._is_polling = False
        self.is_leasing = True
        self.is_closed = False

    # The loop's side

    def mark_seen(self, count: int) -> None:
        """Count leases that have reached the loop."""
        self._seen += count

    def update(self, outcomes: list[Ended], wanted: int, wanted_by_poll: int) -> None:
        """Queue outcomes, and set how many leases are wanted beyond those that the loop has seen."""
        limit = self._seen + wanted
        poll_limit = self._seen + wanted_by_poll
        if not outcomes and limit == self._limit and poll_limit == self._poll_limit:
            return
        with self._changed:
            self._outbox += outcomes
            self._limit = limit
            self._poll_limit = poll_limit
            if self._outbox or poll_limit > self._claimed:  # the limit changes with almost every task
                self._changed.notify()

    @property
    def undelivered(self) -> int:
        """The number of outcomes that the servers may still answer."""
        with self._changed:
            return 0 if self.is_closed else len(self._outbox) + self._sending

    @property
    def has_unseen(self) -> bool:
        """Whether leases are on their way to the loop."""
        with self._changed:
            return self._received > self._seen

    def stop_leasing(self) -> None:
        """Ask for no more tasks."""
        with self._changed:
            self.is_leasing = False

    def close(self) -> None:
        """Make `take` return None from now on."""
        with self._changed:
            self.is_closed = True
            self._changed.notify_all()

    # The senders' side

    def take(self) -> Request | None:
        """Wait until a request is due, and return it. Return None once the session is closed."""
        with self._changed:
            while not self.is_closed:
                if self._outbox:
                    return self._take_outcomes()
                if not self._is_polling and (max_tasks := self._claim(self._poll_limit)):
                    self._is_polling = True
                    return Request([], max_tasks)
                self._changed.wait()
        return None

    def _take_outcomes(self) -> Request:
        count = _count_fitting(self._outbox)
        outcomes = self._outbox[:count]
        del self._outbox[:count]
        self._sending += count

        if self._outbox:  # no new work while outcomes are backed up
            self._changed.notify()
            return Request(outcomes, max_tasks=0)
        return Request(outcomes, self._claim(self._limit))

    def _claim(self, limit: int) -> int:
        """Return how many tasks a request may ask for, and count them as claimed."""
        if not self.is_leasing:
            return 0
        count = min(max(limit - self._claimed, 0), MAX_BATCH)
        self._claimed += count
        return count

    def resend(self, outcomes: list[Ended]) -> None:
        """Put outcomes at the front of the outbox. The caller takes the next request, so no thread is woken."""
        with self._changed:
            self._outbox[:0] = outcomes

    def settle(self, request: Request, received: int) -> None:
        """Record that a request is over, and how many leases it has got."""
        with self._changed:
            self._claimed -= request.max_tasks - received
            self._received += received
            self._sending -= len(request.outcomes)
            if not request.outcomes:
                self._is_polling = False


def _count_fitting(outbox: list[Ended]) -> int:
    """Return how many of the first outcomes fit in a request. One always does."""
    size = 0
    for count, (_, outcome) in enumerate(outbox):
        size += _size(outcome)
        if count == MAX_BATCH or (count and size > MAX_BATCH_BYTES):
            return count
    return len(outbox)


def _size(outcome: Message) -> int:
    """Estimate the bytes of an outcome in JSON."""
    size = 100  # the ID, the token and the names of the fields
    if "missed_steps" in outcome:
        size += sum(map(len, outcome["missed_steps"]))
    if "completed" in outcome:
        return size + len(outcome["completed"]) + len(outcome.get("result_types", ""))
    if "failed" in outcome:
        return size + len(outcome["failed"]["message"]) + len(outcome["failed"].get("detail", ""))
    if "suspended" in outcome:
        return size + 8 * len(outcome["suspended"]["entries"])
    if "hold_key" in outcome:
        size += len(outcome["hold_key"]["reason"])
    return size + len(outcome.get("unreached", ""))
