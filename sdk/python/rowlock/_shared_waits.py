"""Polls for the waits that have no long poll of their own."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import threading
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

from rowlock import errors
from rowlock._http import Transport

MAX_WAITS = 1000  # the servers' limit for one request
PAUSE_PER_WAIT = 0.0001  # the least pause between rounds for each wait, so that polling takes a fixed share of the time
SHORTEST_PAUSE = 0.02
LONGEST_PAUSE = 2.0
SILENCE = 1.0  # after its deadline, a wait gives up on its last poll once the servers have been silent for this long

Status = dict[str, Any]
"""A `TaskWaitStatus` of the API."""

UNANSWERED: Status = {"state": "unspecified"}
"""Only a request of the wait's own can tell what is wrong."""


@dataclasses.dataclass(eq=False, slots=True)
class _Waiter:
    """A wait that shares requests. It is polled until it has an outcome, or its caller gives up."""

    wait: dict[str, Any]
    """A `TaskWait` of the API."""
    until: float
    not_before: float
    """Until then, rounds skip it."""
    ended: threading.Event | asyncio.Future[None]
    expired: bool = False
    """Its deadline has passed, so the next poll is its last."""
    outcome: Status | errors.RowlockError | None = None
    timer: asyncio.TimerHandle | None = None


class _Poll(NamedTuple):
    """The waiters to ask about next."""

    waiters: list[_Waiter]
    is_round: bool


class SharedWaits:
    """A thread that polls for the waits of all threads and event loops, with one request at a time.

    It asks about all of them in rounds, and about a single one when that begins and at its deadline. The pause between rounds
    grows while no wait begins or ends.

    Invariants:
    - The thread runs whenever there are waiters.
    - Every urgent waiter is in `_waiters`, and none of those has an outcome.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._changed = threading.Condition()  # guards the attributes below
        self._waiters: dict[_Waiter, None] = {}
        self._urgent: dict[_Waiter, None] = {}  # to ask about before the next round
        self._active_at = 0.0  # when a wait last began or ended
        self._answered_at = 0.0
        self._running = False

    def wait(self, wait: dict[str, Any], delay: float, until: float) -> Status:
        """Return the status that ends a wait, or its status at the deadline. The first poll is after `delay`."""
        ended = threading.Event()
        waiter = self._add(wait, delay, until, ended)
        try:
            left = until - time.monotonic()
            while not ended.wait(min(left, threading.TIMEOUT_MAX)):
                left = self._expire(waiter)
                if left <= 0:
                    break
        finally:
            self._remove(waiter)
        return _status(waiter)

    async def await_(self, wait: dict[str, Any], delay: float, until: float) -> Status:
        """Like `wait`, for asyncio."""
        loop = asyncio.get_running_loop()
        ended = loop.create_future()
        waiter = self._add(wait, delay, until, ended)
        if until < math.inf:
            waiter.timer = loop.call_later(until - time.monotonic(), self._on_timer, waiter, ended)
        try:
            await ended
        finally:
            self._remove(waiter)
            if waiter.timer:
                waiter.timer.cancel()
        return _status(waiter)

    def _on_timer(self, waiter: _Waiter, ended: asyncio.Future[None]) -> None:
        if (left := self._expire(waiter)) > 0:
            waiter.timer = ended.get_loop().call_later(left, self._on_timer, waiter, ended)
        else:
            _resolve([ended])

    def hurry(self) -> None:
        """Ask about all waits at once."""
        with self._changed:
            self._urgent = dict(self._waiters)
            self._changed.notify()

    def _add(self, wait: dict[str, Any], delay: float, until: float, ended: threading.Event | asyncio.Future[None]) -> _Waiter:
        now = time.monotonic()
        waiter = _Waiter(wait=wait, until=until, not_before=now + delay, ended=ended)
        with self._changed:
            if not self._running:
                threading.Thread(target=self._run, name="rowlock-waits", daemon=True).start()
                self._running = True
            self._waiters[waiter] = None
            self._active_at = now
            if not delay:
                self._urgent[waiter] = None
                self._changed.notify()
        return waiter

    def _expire(self, waiter: _Waiter) -> float:
        """Request a waiter's last poll, and return for how long to wait for it."""
        with self._changed:
            now = time.monotonic()
            if not waiter.expired:
                waiter.expired = True
                waiter.until = now
                if waiter in self._waiters:
                    self._urgent[waiter] = None
                    self._changed.notify()
            return max(waiter.until, self._answered_at) + SILENCE - now

    def _remove(self, waiter: _Waiter) -> None:
        if waiter.outcome is None:  # otherwise `_end` has removed it
            with self._changed:
                self._waiters.pop(waiter, None)
                self._urgent.pop(waiter, None)

    def _run(self) -> None:
        """Poll until no waiter is left."""
        round_ended_at = time.monotonic()
        while (poll := self._next_poll(round_ended_at)) is not None:
            self._ask(poll.waiters)
            if poll.is_round:
                round_ended_at = time.monotonic()
            time.sleep(min(len(self._waiters) * PAUSE_PER_WAIT, SHORTEST_PAUSE))  # urgent waiters gather meanwhile

    def _next_poll(self, round_ended_at: float) -> _Poll | None:
        """Wait until a round is due or a waiter is urgent. Without waiters, return None, after which the thread must end."""
        with self._changed:
            while self._waiters:
                now = time.monotonic()
                until_round = round_ended_at + self._pause_after(round_ended_at) - now
                if until_round > 0 and not self._urgent:
                    self._changed.wait(until_round)
                    continue

                urgent = self._urgent
                self._urgent = {}
                if until_round > 0:
                    return _Poll(list(urgent), is_round=False)
                return _Poll([waiter for waiter in self._waiters if waiter.not_before <= now or waiter in urgent], is_round=True)
            self._running = False
            return None

    def _pause_after(self, round_ended_at: float) -> float:
        quiet = round_ended_at - self._active_at
        return min(max(SHORTEST_PAUSE, len(self._waiters) * PAUSE_PER_WAIT, quiet / 2), LONGEST_PAUSE)

    def _ask(self, waiters: list[_Waiter]) -> None:
        """Poll once for each of the waiters."""
        expired = {waiter for waiter in waiters if waiter.expired}  # one that expires during this poll gets another
        while waiters:
            try:
                answered = self._poll(waiters[:MAX_WAITS], expired)
            except (errors.UnavailableError, errors.ClosedError) as e:  # their own requests would fail in the same way
                self._end(dict.fromkeys(waiters, e))
                return
            except Exception:
                self._end(dict.fromkeys(waiters, UNANSWERED))
                return
            waiters = waiters[answered:]

    def _poll(self, waiters: list[_Waiter], expired: set[_Waiter]) -> int:
        """Make one request, and end the waits that are over. Return how many of the first waiters it has answered."""
        body = {"waits": [waiter.wait for waiter in waiters]}
        statuses = self._transport.call("POST", "/v1/tasks:poll", body, reads=True)["statuses"] or [UNANSWERED]
        self._answered_at = time.monotonic()

        answers = zip(waiters, statuses, strict=False)
        self._end({waiter: status for waiter, status in answers if _is_final(status) or waiter in expired})
        return len(statuses)

    def _end(self, outcomes: Mapping[_Waiter, Status | errors.RowlockError]) -> None:
        """Give waiters their outcomes. Each event loop is woken once."""
        futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        with self._changed:
            for waiter, outcome in outcomes.items():
                self._waiters.pop(waiter, None)
                self._urgent.pop(waiter, None)
                self._active_at = time.monotonic()
                waiter.outcome = outcome
        for waiter in outcomes:
            if isinstance(waiter.ended, threading.Event):
                waiter.ended.set()
            else:
                futures.setdefault(waiter.ended.get_loop(), []).append(waiter.ended)
        for loop, ended in futures.items():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(_resolve, ended)


def _is_final(status: Status) -> bool:
    """Report whether further polls would not change a status."""
    return "response" in status or status["state"] == UNANSWERED["state"]


def _resolve(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def _status(waiter: _Waiter) -> Status:
    """Return the status of a waiter that has stopped waiting, or raise its error."""
    outcome = waiter.outcome
    if outcome is None:
        raise errors._WaitTimeoutError(f"the state of task {waiter.wait['id']} is unknown at the timeout: no server responds")
    if isinstance(outcome, errors.RowlockError):  # many waiters have it, and raising adds a traceback
        raise type(outcome)(str(outcome), status=outcome.status, reason=outcome.reason, retry_after=outcome.retry_after)
    return outcome
