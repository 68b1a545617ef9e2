"""The requests of a client's waits. Their number is bounded, because each needs a connection."""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

from rowlock import _plan, errors, records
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

_NEEDS_ATTENTION = frozenset({"no_worker", "no_worker_for_kind", "no_capable_worker", "queue_paused", "held"})
"""The reasons for which a task will not start by itself."""

RunPlan = Callable[[Plan[Any]], Awaitable[Any]]
"""Runs a plan for asyncio, with a caller that is not a transport."""


def deadline(timeout: errors.Duration | None) -> float:
    """Return when a timeout that begins now ends, on the monotonic clock."""
    return math.inf if timeout is None else time.monotonic() + errors.seconds(timeout)


class Wait:
    """A wait for the end of a task, or for its checkpoint. `path` is the task's, and `fields` is a `TaskWait` of the API."""

    def __init__(self, path: str, fields: Message, until: float, retry_for: float) -> None:
        self.fields = fields
        self.until = until
        self._path = path
        self._retry_for = retry_for
        self._began_at = time.monotonic()

    def long_poll(self, longest: float, *, explain: bool) -> Plan[Message]:
        """Make long polls until the wait is over. With `explain`, log why the task does not start."""
        response = None
        if explain:
            response = yield from self.ask(PATIENCE)
            if response is None:
                yield from self._explain()
        while response is None:
            response = yield from self.ask(longest)
        return response

    def _explain(self) -> Plan[None]:
        try:
            response = yield Request("GET", f"{self._path}:explain", retry_for=0.0)
        except errors.RowlockError:  # the explanation is only for the log
            return
        explanation = records.read(records.Explanation, response)
        if any(reason.code in _NEEDS_ATTENTION for reason in explanation.reasons):
            log.warning("waiting: %s", explanation.summary)

    def ask(self, longest: float) -> Plan[Message | None]:
        """Make one request that the server holds for up to `longest`, and return the response if the wait is over."""
        left = max(self.until - time.monotonic(), SHORTEST_WAIT)
        is_bounded = left < self._retry_for  # the timeout ends the retries early
        wait = min(longest, left)
        query = self.fields | {"id": None, "wait_seconds": wait}
        try:
            response: Message = yield Request(
                "GET", f"{self._path}:wait", query=query, wait=wait, retry_for=left if is_bounded else None
            )
        except errors.UnavailableError as e:
            if not is_bounded:
                raise
            raise errors._WaitTimeoutError(f"the state of task {self.fields['id']} is unknown at the timeout: {e}") from None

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
        return min((time.monotonic() - self._began_at) / 2, LONGEST_CHECK_PAUSE)

    def _timeout(self, state: str) -> TimeoutError:
        return TimeoutError(f"task {self.fields['id']} is still {state} at the timeout")


class _ShortCalls:
    """Bounds the requests that threads make for single waits, other than long polls. Safe in any thread."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._turns = threading.Semaphore(MAX_SHORT_CALLS)
        self._last_ended_at = 0.0
        self._outage = ""  # the last error with which a call found no available server
        self._outage_at = -math.inf

    def run(self, plan: Plan[T], until: float) -> T:
        """Make a call when it is its turn. It fails with the calls ahead of it, so that their retries do not add up."""
        queued_at = time.monotonic()
        while not self._turns.acquire(timeout=SILENCE):
            if time.monotonic() > max(until, self._last_ended_at + SILENCE):
                raise errors._WaitTimeoutError("the state of the task is unknown at the timeout: all connections are busy")
        try:
            if self._outage_at > queued_at:
                raise errors.UnavailableError(self._outage)
            return self._call(plan)
        finally:
            self._last_ended_at = time.monotonic()
            self._turns.release()

    def _call(self, plan: Plan[T]) -> T:
        try:
            return _plan.run(self._transport, plan)
        except errors.UnavailableError as e:
            if not isinstance(e, TimeoutError):  # that is only this wait's own deadline
                self._outage = str(e)
                self._outage_at = time.monotonic()
            raise


class Waits:
    """The waits of one client in one process, on real servers. Safe in any thread and event loop.

    A wait has a long poll of its own if few are in progress. Otherwise it shares requests with the others, and asks for itself
    only when those cannot answer for it.

    Invariants:
    - At most MAX_LONG_POLLS waits have a long poll.
    - Every request uses the client's own transport, and so its token.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._shared = SharedWaits(transport)
        self._short_calls = _ShortCalls(transport)
        self._lock = threading.Lock()  # held to add to `_in_progress`
        self._in_progress: set[Wait] = set()

    def run(self, wait: Wait) -> Message:
        """Return the response that ends a wait."""
        delay = 0.0
        try:
            while not self._admit(wait):
                status = self._shared.wait(wait.fields, delay, wait.until)
                if response := wait.conclude(status) or self._short_calls.run(wait.ask(SHORTEST_WAIT), wait.until):
                    return response
                delay = wait.check_pause()
            return _plan.run(self._transport, self._long_poll(wait))
        finally:
            self._in_progress.discard(wait)

    async def arun(self, wait: Wait, run_plan: RunPlan) -> Message:
        """Like `run`, for asyncio."""
        from rowlock import _aio

        delay = 0.0
        try:
            while not self._admit(wait):
                status = await self._shared.await_(wait.fields, delay, wait.until)
                response = wait.conclude(status)
                if response is None:
                    response = await _aio.run(self._transport, wait.ask(SHORTEST_WAIT), long_poll=False, until=wait.until)
                if response is not None:
                    return response
                delay = wait.check_pause()
            return await _aio.run_unqueued(self._transport, self._long_poll(wait))
        finally:
            self._in_progress.discard(wait)

    def look_up(self, plan: Plan[T], until: float) -> T:
        """Run the plan that finds the task of a wait."""
        return self._short_calls.run(plan, until)

    def close(self) -> None:
        """Make the waits that have no request in progress notice that the transport is closed."""
        self._shared.hurry()

    def _admit(self, wait: Wait) -> bool:
        """Count a wait as in progress, and report whether it may have a long poll.

        Shared waits count too. Otherwise, each long poll that ends would go to the next wait, and a stream would never share.
        """
        with self._lock:
            self._in_progress.add(wait)
            return len(self._in_progress) <= MAX_LONG_POLLS

    def _long_poll(self, wait: Wait) -> Plan[Message]:
        return wait.long_poll(LONGEST_WAIT, explain=len(self._in_progress) <= MAX_EXPLAINED)


class DoubleWaits:
    """Like `Waits`, for a test double or another custom caller. It has no connections to bound."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def run(self, wait: Wait) -> Message:
        return _plan.run(self._caller, wait.long_poll(LONGEST_WAIT, explain=True))

    async def arun(self, wait: Wait, run_plan: RunPlan) -> Message:
        response: Message | None = await run_plan(wait.ask(PATIENCE))
        while response is None:
            response = await run_plan(wait.ask(THREAD_WAIT))
        return response

    def look_up(self, plan: Plan[T], until: float) -> T:
        return _plan.run(self._caller, plan)

    def close(self) -> None:
        pass


def for_caller(caller: Caller) -> Waits | DoubleWaits:
    """Return the waits for a client's caller."""
    return Waits(caller) if isinstance(caller, Transport) else DoubleWaits(caller)
