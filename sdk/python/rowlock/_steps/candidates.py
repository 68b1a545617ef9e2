"""Steps that run when `first` or `all` needs them. Each attempt has its own thread or asyncio task, which a backoff ends."""

from __future__ import annotations

import asyncio
import contextvars
import enum
import inspect
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from rowlock import _django, errors
from rowlock._control import step_limit
from rowlock._http import Message
from rowlock._steps import drivers, retries
from rowlock._steps.drivers import Operation, Pause
from rowlock._steps.execution import Step
from rowlock._steps.journal import Journal
from rowlock._steps.stamps import NEVER, first_deadline, gap
from rowlock._steps.timeouts import Abandoned
from rowlock._steps.waiting import LONGEST_POLL, REFRESH_INTERVAL, rewrite


class _State(enum.Enum):
    """An attempt takes a candidate from IDLE to RUNNING, and then to ENDED, or back if it is abandoned or has a backoff."""

    IDLE = enum.auto()
    RUNNING = enum.auto()
    ENDED = enum.auto()


class Candidate:
    """A step behind a handle. The journal's lock guards its state. Its function runs on `loop`, if that is given."""

    def __init__(
        self, journal: Journal, name: str, step: Step, function: Callable[[], Any], loop: asyncio.AbstractEventLoop | None
    ) -> None:
        self.name = name
        self._journal = journal
        self._step = step
        self._function = function
        self._loop = loop
        self._context = contextvars.copy_context()

        self._state = _State.IDLE
        self._task: asyncio.Task[None] | None = None  # of the latest attempt, which the loop refers to only weakly
        self._abandoned = drivers.new_future()  # likewise of the latest attempt
        self.wait: Message | None = None
        """The entry that precedes the next attempt."""
        self.error: BaseException | None = None

        self.lost = False
        """Another handle has won its race, so it has no result."""
        self.given = False
        """The handler has its result, so a later race cannot make it lose."""

    @property
    def running(self) -> bool:
        """Whether an attempt is in progress."""
        return self._state is _State.RUNNING

    @property
    def has_result(self) -> bool:
        """Whether it has a value or a final error."""
        return self._state is _State.ENDED

    @property
    def backoff(self) -> Message | None:
        """The sleep before the next attempt."""
        return retries.backoff_of(self.name, self._journal.entries)

    @property
    def ending(self) -> Message | None:
        """The entry with the step's value, final failure or interruption."""
        entry = self._journal.entries.get(("step", self.name))
        return entry if entry and not entry.get("reopened") and not self.backoff else None

    def result(self) -> Any:
        """Return the value of a candidate that has a result or has lost."""
        if self.lost:
            raise errors.Permanent(f"the step {self.name!r} was cancelled by first(): pass keep=True to wait for it later")
        self.given = True
        if self.error is not None:
            raise self.error
        return self._step.value

    def start_if_due(self) -> None:
        """Start the next attempt, unless it has to wait."""
        if self._state is not _State.IDLE:
            return
        if self.wait is None:
            self._journal.release("step", self.name)
        elif not self._has_slept(self.wait):
            return

        self._state = _State.RUNNING
        self.wait = None
        self._abandoned = drivers.new_future()
        if self._loop:
            self._loop.call_soon_threadsafe(self._create_task, context=self._context.copy())
        else:
            threading.Thread(target=self._context.copy().run, args=[self._attempt], name="rowlock-candidate", daemon=True).start()

    def _has_slept(self, wait: Message) -> bool:
        backoff = self.backoff
        return backoff is not None and backoff["number"] == wait["number"] and backoff["state"] != "pending"

    def abandon(self) -> None:
        """Stop the running attempt, without recording it."""
        if not self._abandoned.done():
            self._abandoned.set_result(None)

    def _create_task(self) -> None:
        self._task = asyncio.create_task(self._aattempt())

    def _attempt(self) -> None:
        with self._ending():
            self.wait = self._step.attempt(self._call)

    async def _aattempt(self) -> None:
        with self._ending():
            self.wait = await self._step.aattempt(self._acall)

    @contextmanager
    def _ending(self) -> Iterator[None]:
        """Surround an attempt, and keep its exception."""
        journal = self._journal
        error = None
        try:
            yield
        except BaseException as e:
            error = e
        journal.waits.stop_expecting()
        with journal.lock:
            if self.wait is None and not isinstance(error, Abandoned):
                self.error = error
                self._state = _State.ENDED
            else:
                self._state = _State.IDLE
            journal.progressed.wake()

    def _call(self) -> Any:
        limit = step_limit.get()
        if limit is None or self._abandoned.done():
            raise Abandoned
        try:
            return limit.in_thread(partial(_django.in_own_thread, self._function), self._abandoned)
        except Abandoned:
            limit.cancelled = True
            self._journal.control.stopping.wake()
            raise

    async def _acall(self) -> Any:
        if self._abandoned.done():
            raise Abandoned
        task: Any = asyncio.current_task()
        inside = True

        def cancel_if_inside() -> None:
            if inside:  # afterward, the task writes to the journal
                task.cancel()

        self._abandoned.add_done_callback(lambda _: task.get_loop().call_soon_threadsafe(cancel_if_inside))
        try:
            value = self._function()
            return await value if inspect.isawaitable(value) else value
        finally:
            inside = False
            if self._abandoned.done():
                raise Abandoned


def drive(
    journal: Journal, steps: Sequence[Candidate], is_over: Callable[[], object], race: str = "", deadline: str = NEVER
) -> Operation[list[Message]]:
    """Run attempts within an operation until `is_over`. If all steps wait for a retry first, return the entries to wait for.

    `race` names the servers' race of the other handles, and `deadline` is the first of their deadlines.
    """
    journal.order.release()  # after a wait, the results of the steps would be held back for the caller
    polled_at = time.monotonic()
    while True:
        with journal.lock:
            journal.check_open()
            journal.check()
            if is_over():
                return []
            for step in steps:
                step.start_if_due()
            waits = [step.wait for step in steps if step.wait and not step.running]
            if (inner := journal.entries.get(("race", race))) and inner["state"] == "pending":
                waits.append(inner)
            if not any(step.running for step in steps):
                return waits
            changed = journal.progressed.future()

        pending = [entry for entry in waits if entry["state"] == "pending"]
        seconds = _until_poll(journal, min(deadline, first_deadline(pending)), polled_at)
        if seconds > 0:
            yield Pause(changed, seconds)
        else:
            yield from journal.write([rewrite(entry) for entry in pending])
            polled_at = time.monotonic()


def _until_poll(journal: Journal, deadline: str, polled_at: float) -> float:
    """Return the seconds until the entries are read again: at a deadline, within the bounds on the interval."""
    until_deadline = LONGEST_POLL if deadline == NEVER else gap(journal.store.now(), deadline)
    elapsed = time.monotonic() - polled_at
    return min(max(until_deadline, REFRESH_INTERVAL - elapsed), LONGEST_POLL - elapsed)


def abandon(journal: Journal, steps: Sequence[Candidate]) -> Operation[None]:
    """Stop the running attempts, and return when none can write to the journal any more."""
    while True:
        with journal.lock:
            journal.check()
            if not (running := [step for step in steps if step.running]):
                return
            for step in running:
                step.abandon()
            changed = journal.progressed.future()
        yield changed


def complete(journal: Journal, steps: Sequence[Candidate]) -> Operation[None]:
    """Run the steps that have not lost a race until each has a result."""
    steps = [step for step in steps if not step.lost]
    while not all(step.has_result for step in steps):
        with journal.operation():
            waits = yield from drive(journal, steps, lambda: all(step.has_result for step in steps))
        if waits:
            yield from journal.waits.wait(waits, first=True)
