"""The requests of a client's waits. Their number is bounded, because each needs a connection."""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

from rowlock import _fork, _plan, errors, records
from rowlock._http import Caller, Message, Transport
from rowlock._plan import Plan, Request, T
from rowlock._shared_waits import SILENCE, SharedWaits, Status

log = logging.getLogger("rowlock")

MAX_LONG_POLLS = 256  # a wait that begins during this many others shares requests
MAX_SHORT_CALLS = 32  # other requests that threads make for single waits; `_aio` limits those of each event loop
LONGEST_WAIT = 50.0  # seconds that one long poll lasts
THREAD_WAIT = 10.0  # shorter, for a test double under asyncio, which blocks a thread that cannot be cancelled
SHORTEST_WAIT = 0.001  # a wait of 0 selects the server's default
PATIENCE = 3.0  # seconds before logging that no worker can run the task
MAX_EXPLAINED = 16  # a wait that begins during this many others logs nothing
LONGEST_CHECK_PAUSE = 8.0  # of a wait that shared requests keep failing for


def deadline(timeout: errors.Duration | None) -> float:
    """Return when a timeout that begins now ends, on the monotonic clock."""
    return math.inf if timeout is None else time.monotonic() + errors.seconds(timeout)


class Wait:
    """A wait for the end of a task, or for its checkpoint. `path` is the task's, and `fields` is a `TaskWait` of the API."""

    def __init__(self, path: str, fields: Message, until: float, retry_for: float) -> None:
        self._path, self.fields, self._retry_for = path, fields, retry_for
        self.began = time.monotonic()
        self.until = until

    def long_poll(self, longest: float, explain: bool) -> Plan[Message]:
        """Make long polls until the wait is over. With `explain`, log why the task does not start."""
        if explain:
            if response := (yield from self.ask(PATIENCE)):
                return response
            with contextlib.suppress(errors.RowlockError):  # the explanation is only for the log
                why = records.read(records.Explanation, (yield Request("GET", f"{self._path}:explain", retry_for=0.0)))
                if {"no_worker", "no_worker_for_kind", "no_capable_worker", "queue_paused", "held"} & {r.code for r in why.reasons}:
                    log.warning("waiting: %s", why.summary)
        while not (response := (yield from self.ask(longest))):
            pass
        return response

    def ask(self, longest: float) -> Plan[Message | None]:
        """Make one request that the server holds for up to `longest`, and return the response if the wait is over."""
        left = max(self.until - time.monotonic(), SHORTEST_WAIT)
        wait, bounded = min(longest, left), left < self._retry_for
        query = self.fields | {"id": None, "wait_seconds": wait}
        try:
            response: Message = yield Request("GET", f"{self._path}:wait", None, query, wait, left if bounded else None)
        except errors.UnavailableError as e:
            if bounded:
                raise errors._WaitTimeoutError(f"the state of task {self.fields['id']} is unknown at the timeout: {e}") from None
            raise
        if response["done"]:
            return response
        if time.monotonic() >= self.until:
            raise self._timeout(response["task"]["state"])
        return None

    def conclude(self, status: Status) -> Message | None:
        """Return the response in the final status of a shared wait, or None if the servers did not answer for it."""
        response: Message | None = status.get("response")
        if response is None and status["state"] != "unspecified":
            raise self._timeout(status["state"])
        return response

    def check_pause(self) -> float:
        """Return the pause after a request of its own. It grows, so that thousands of waits do not overload the servers."""
        return min((time.monotonic() - self.began) / 2, LONGEST_CHECK_PAUSE)

    def _timeout(self, state: str) -> TimeoutError:
        return TimeoutError(f"task {self.fields['id']} is still {state} at the timeout")


class _Waits:
    """The waits on one transport."""

    def __init__(self) -> None:
        self.shared = SharedWaits()
        self.in_progress: set[Wait] = set()
        self._lock = threading.Lock()  # held to add to `in_progress`
        self._short_calls = threading.Semaphore(MAX_SHORT_CALLS)
        self._short_call_ended_at = 0.0
        self._outage = ""  # the last error with which a short call found no available server
        self._outage_at = -math.inf

    def admit(self, wait: Wait) -> bool:
        """Add a wait to `in_progress`, and report whether it may have a long poll.

        Shared waits count too. Otherwise, each long poll that ends would go to the next wait, and a stream would never share.
        """
        with self._lock:
            self.in_progress.add(wait)
            return len(self.in_progress) <= MAX_LONG_POLLS

    def short_call(self, transport: Transport, plan: Plan[T], until: float) -> T:
        """Make a call when it is its turn. It fails with the calls ahead of it, so that their retries do not add up."""
        queued_at = time.monotonic()
        while not self._short_calls.acquire(timeout=SILENCE):
            if time.monotonic() > max(until, self._short_call_ended_at + SILENCE):
                raise errors._WaitTimeoutError("the state of the task is unknown at the timeout: all connections are busy")
        try:
            if self._outage_at > queued_at:
                raise errors.UnavailableError(self._outage)
            try:
                return _plan.run(transport, plan)
            except errors.UnavailableError as e:
                if not isinstance(e, TimeoutError):
                    self._outage, self._outage_at = str(e), time.monotonic()
                raise
        finally:
            self._short_call_ended_at = time.monotonic()
            self._short_calls.release()


_all: _fork.PerProcess[weakref.WeakKeyDictionary[Transport, _Waits]] = _fork.PerProcess(weakref.WeakKeyDictionary)


def _of(transport: Transport) -> _Waits:
    return _all.get().get(transport) or _all.get().setdefault(transport, _Waits())


def run(caller: Caller, wait: Wait) -> Message:
    """Return the response that ends a wait."""
    if not isinstance(caller, Transport):
        return _plan.run(caller, wait.long_poll(LONGEST_WAIT, explain=True))
    waits, delay = _of(caller), 0.0
    try:
        while not waits.admit(wait):
            status = waits.shared.wait(caller, wait.fields, delay, wait.until)
            if response := wait.conclude(status) or waits.short_call(caller, wait.ask(SHORTEST_WAIT), wait.until):
                return response
            delay = wait.check_pause()
        return _plan.run(caller, wait.long_poll(LONGEST_WAIT, explain=len(waits.in_progress) <= MAX_EXPLAINED))
    finally:
        waits.in_progress.discard(wait)


async def arun(caller: Caller, wait: Wait, run_double: Callable[[Plan[Any]], Awaitable[Any]]) -> Message:
    """Like `run`, for asyncio. `run_double` runs a plan if the caller is not a transport."""
    response: Message | None
    if not isinstance(caller, Transport):
        response = await run_double(wait.ask(PATIENCE))
        while not response:
            response = await run_double(wait.ask(THREAD_WAIT))
        return response
    from rowlock import _aio

    waits, delay = _of(caller), 0.0
    try:
        while not waits.admit(wait):
            status = await waits.shared.await_(caller, wait.fields, delay, wait.until)
            if response := wait.conclude(status) or await _aio.run(caller, wait.ask(SHORTEST_WAIT), False, wait.until):
                return response
            delay = wait.check_pause()
        return await _aio.run_unqueued(caller, wait.long_poll(LONGEST_WAIT, explain=len(waits.in_progress) <= MAX_EXPLAINED))
    finally:
        waits.in_progress.discard(wait)


def look_up(caller: Caller, plan: Plan[T], until: float) -> T:
    """Run the plan that finds the task of a wait."""
    if not isinstance(caller, Transport):
        return _plan.run(caller, plan)
    return _of(caller).short_call(caller, plan, until)


def close(caller: Caller) -> None:
    """Make the waits that have no request in progress notice that the caller is closed."""
    if isinstance(caller, Transport):
        _of(caller).shared.hurry()
