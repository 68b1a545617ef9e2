"""Steps that run when `first` or `all` needs them. Each attempt has its own thread or asyncio task, which a backoff ends."""

from __future__ import annotations

import asyncio
import contextvars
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
from rowlock._steps.replay import NEVER, gap, stamp
from rowlock._steps.timeouts import Abandoned
from rowlock._steps.waiting import LONGEST_POLL, REFRESH_INTERVAL, rewrite


class Candidate:
    """The journal's lock guards its state. Its function runs on `loop`, if that is given."""

    def __init__(
        self, journal: Journal, name: str, step: Step, function: Callable[[], Any], loop: asyncio.AbstractEventLoop | None
    ) -> None:
        self._journal, self.name, self._step, self._function, self._loop = journal, name, step, function, loop
        self._context, self._abandoned = contextvars.copy_context(), drivers.new_future()
        self._task: asyncio.Task[None] | None = None
        self.running = self.lost = self.given = False
        self.wait: Message | None = None
        """The entry that precedes the next attempt."""
        self.error: BaseException | None = None
        self.has_result = False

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
        if self.running or self.has_result:
            return
        if self.wait is None:
            self._journal.release("step", self.name)
        elif not (backoff := self.backoff) or backoff["number"] != self.wait["number"] or backoff["state"] == "pending":
            return
        self.running, self.wait, self._abandoned = True, None, drivers.new_future()
        if self._loop:
            self._loop.call_soon_threadsafe(self._create_task, context=self._context.copy())
        else:
            threading.Thread(target=self._context.copy().run, args=[self._attempt], name="rowlock-candidate", daemon=True).start()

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
        journal, error = self._journal, None
        try:
            yield
        except BaseException as e:
            error = e
        journal.waits.stop_expecting()
        with journal.lock:
            if self.wait is None and not isinstance(error, Abandoned):
                self.has_result, self.error = True, error
            self.running = False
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
        self._abandoned.add_done_callback(lambda _: task.get_loop().call_soon_threadsafe(lambda: inside and task.cancel()))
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
    polled = time.monotonic()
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
        pending = [e for e in waits if e["state"] == "pending"]
        due = min([deadline, *(stamp(e, "deadline") or NEVER for e in pending)])
        seconds = LONGEST_POLL if due == NEVER else gap(journal.store.now(), due)
        elapsed = time.monotonic() - polled
        if (seconds := min(max(seconds, REFRESH_INTERVAL - elapsed), LONGEST_POLL - elapsed)) > 0:
            yield Pause(changed, seconds)
        else:
            yield from journal.write([rewrite(e) for e in pending])
            polled = time.monotonic()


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
