"""Polls for the waits that have no long poll of their own."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import threading
import time
from typing import Any

from rowlock import errors
from rowlock._http import Transport

MAX_WAITS = 1000  # the servers' limit for one request
PAUSE_PER_WAIT = 0.0001  # the least pause between rounds for each wait, so that polling takes a fixed share of the time
SHORTEST_PAUSE, LONGEST_PAUSE = 0.02, 2.0
SILENCE = 1.0  # after its deadline, a wait gives up on its last poll once the servers have been silent for this long

Status = dict[str, Any]
"""A `TaskWaitStatus` of the API."""

UNANSWERED: Status = {"state": "unspecified"}
"""Only a request of the wait's own can tell what is wrong."""


@dataclasses.dataclass(eq=False, slots=True)
class _Waiter:
    wait: dict[str, Any]
    until: float
    not_before: float
    """Until then, rounds skip it."""
    ended: threading.Event | asyncio.Future[None]
    expired: bool = False
    """Its deadline has passed, so the next poll is its last."""
    outcome: Status | errors.RowlockError | None = None
    timer: asyncio.TimerHandle | None = None


class SharedWaits:
    """A thread that polls for the waits of all threads and event loops, with one request at a time.

    It asks about all of them in rounds, and about a single one when that begins and at its deadline. The pause between rounds
    grows while no wait begins or ends.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()  # guards the attributes below
        self._waiters: dict[_Waiter, None] = {}
        self._urgent: dict[_Waiter, None] = {}  # to ask about before the next round
        self._active_at = 0.0  # when a wait last began or ended
        self._answered_at = 0.0
        self._running = False

    def wait(self, transport: Transport, wait: dict[str, Any], delay: float, until: float) -> Status:
        """Return the status that ends a wait, or its status at the deadline. The first poll is after `delay`."""
        ended = threading.Event()
        waiter = self._add(transport, wait, delay, until, ended)
        try:
            left = until - time.monotonic()
            while not ended.wait(min(left, threading.TIMEOUT_MAX)) and (left := self._expire(waiter)) > 0:
                pass
        finally:
            self._remove(waiter)
        return _status(waiter)

    async def await_(self, transport: Transport, wait: dict[str, Any], delay: float, until: float) -> Status:
        """Like `wait`, for asyncio."""
        loop = asyncio.get_running_loop()
        ended = loop.create_future()
        waiter = self._add(transport, wait, delay, until, ended)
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

    def _add(
        self, transport: Transport, wait: dict[str, Any], delay: float, until: float, ended: threading.Event | asyncio.Future[None]
    ) -> _Waiter:
        now = time.monotonic()
        waiter = _Waiter(wait, until, now + delay, ended)
        with self._changed:
            if not self._running:
                threading.Thread(target=self._run, args=[transport], name="rowlock-waits", daemon=True).start()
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
                waiter.expired, waiter.until = True, now
                if waiter in self._waiters:
                    self._urgent[waiter] = None
                    self._changed.notify()
            return max(waiter.until, self._answered_at) + SILENCE - now

    def _remove(self, waiter: _Waiter) -> None:
        if waiter.outcome is None:  # otherwise `_end` has removed it
            with self._changed:
                self._waiters.pop(waiter, None)
                self._urgent.pop(waiter, None)

    def _run(self, transport: Transport) -> None:
        round_at = time.monotonic()  # the end of the last round
        while True:
            with self._changed:
                if not self._waiters:
                    self._running = False
                    return
                quiet = round_at - self._active_at
                next_round = round_at + min(max(SHORTEST_PAUSE, len(self._waiters) * PAUSE_PER_WAIT, quiet / 2), LONGEST_PAUSE)
                now = time.monotonic()
                if is_round := now >= next_round:
                    due = [w for w in self._waiters if w.not_before <= now or w in self._urgent]
                elif not (due := list(self._urgent)):
                    self._changed.wait(next_round - now)
                    continue
                self._urgent.clear()
            self._ask(transport, due)
            if is_round:
                round_at = time.monotonic()
            time.sleep(min(len(self._waiters) * PAUSE_PER_WAIT, SHORTEST_PAUSE))  # urgent waiters gather meanwhile

    def _ask(self, transport: Transport, waiters: list[_Waiter]) -> None:
        """Poll once for each of the waiters."""
        last = {w for w in waiters if w.expired}
        while waiters:
            try:
                body = {"waits": [w.wait for w in waiters[:MAX_WAITS]]}
                statuses = transport.call("POST", "/v1/tasks:poll", body, reads=True)["statuses"] or [UNANSWERED]
                self._answered_at = time.monotonic()
                over = [
                    (w, s)
                    for w, s in zip(waiters, statuses, strict=False)
                    if "response" in s or s["state"] == "unspecified" or w in last
                ]
            except (errors.UnavailableError, errors.ClosedError) as e:  # their own requests would fail in the same way
                self._end([(w, e) for w in waiters])
                return
            except Exception:
                self._end([(w, UNANSWERED) for w in waiters])
                return
            self._end([*over])
            waiters = waiters[len(statuses) :]

    def _end(self, outcomes: list[tuple[_Waiter, Status | errors.RowlockError]]) -> None:
        """Give waiters their outcomes. Each event loop is woken once."""
        futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        with self._changed:
            for waiter, outcome in outcomes:
                self._waiters.pop(waiter, None)
                self._urgent.pop(waiter, None)
                self._active_at = time.monotonic()
                waiter.outcome = outcome
        for waiter, _ in outcomes:
            if isinstance(waiter.ended, threading.Event):
                waiter.ended.set()
            else:
                futures.setdefault(waiter.ended.get_loop(), []).append(waiter.ended)
        for loop, ended in futures.items():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(_resolve, ended)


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
