"""Suspends a task once all branches of its handler wait or have ended. Until then, it ends waits at deadlines and signals."""

from __future__ import annotations

import heapq
import itertools
import time
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from rowlock import errors
from rowlock._control import is_last_attempt
from rowlock._http import Message
from rowlock._steps import stacks
from rowlock._steps.drivers import Event, Operation, Pause, caller
from rowlock._steps.failures import Failures
from rowlock._steps.replay import NEVER, POLL, Order, gap, stamp
from rowlock._steps.state import JournalState

LINGER = 5.0  # seconds without an operation after which a branch that is still running counts as background activity
LONGEST_POLL = 1.0  # seconds after which a race, or a delayed suspension, asks the servers again whether a signal has arrived
REFRESH_INTERVAL = 0.1  # seconds between requests for an entry that is pending after its deadline


def rewrite(entry: Message) -> Message:
    """Return a write whose result has the current state of an entry."""
    return {field: entry[field] for field in ("kind", "name", "mailbox", "candidates") if entry.get(field)}


class _Wait(Event):
    def __init__(self, entries: Sequence[Message], first: bool, candidates: Sequence[Message]) -> None:
        self.entries, self.first, self.caller = entries, first, caller()
        self.watched = [e for e in (*entries, *candidates) if e["state"] == "pending"]
        self.deadline = (min if first else max)((stamp(e, "deadline") or NEVER for e in self.watched), default=NEVER)
        self.due = False
        self.polling = False  # see `Waits._start_poll`
        self.late = False  # a signal that this poll finds suspends the task
        self.withdrawn = entries[0]["state"] == "cancelled"
        self.in_shield = False  # a `shield` block has been open since the wait began


class Waits:
    """The waits of one attempt. The oldest decides for all. The journal's lock guards it."""

    def __init__(self, journal: JournalState, order: Order, failures: Failures) -> None:
        self._journal, self._order, self._failures = journal, order, failures
        self.all: OrderedDict[_Wait, None] = OrderedDict()
        self.arrived = Event()
        self._timers: list[tuple[str, int, _Wait]] = []  # a heap
        self._expected: set[object] = set()  # the asyncio tasks and threads that are writing the entry of a wait
        self._sequence = itertools.count()
        self._refresh_at = self._patient_until = 0.0
        self._poll_at = 0.0
        self._continues_until: float | None = None  # see `_poll_if_due`
        self._changes, self._quiet = -1, False

    def wait(self, entries: Sequence[Message], first: bool = False, candidates: Sequence[Message] = ()) -> Operation[None]:
        """Raise `Suspended` once no branch can make progress. Return if a signal or a deadline ends the wait first.

        A wait for a withdrawn receive returns instead, because the handler has not cancelled the receive again.
        """
        journal, me = self._journal, _Wait(entries, first, candidates)
        with journal.lock:
            self.all[me], me.in_shield = None, journal.shields > 0
            self.stop_expecting()
            self._arm(me)
        try:
            with journal.branches.waiting():
                while True:
                    with journal.lock:
                        journal.check_open()
                        journal.check()
                        woken = me.future()
                        pause = None
                        if not me.due and not me.polling:
                            is_oldest = next(iter(self.all)) is me
                            pause = Pause(woken, self._decide()) if is_oldest else woken
                    if pause is not None:
                        yield pause
                        continue
                    if me.withdrawn:
                        return
                    read = self._poll if me.polling else self._read
                    ended = yield from read(me)
                    if ended:
                        return
        except BaseException:
            self._order.release()
            raise
        finally:
            with journal.lock:
                del self.all[me]
                journal.changes += 1
                self.wake()

    def wake(self) -> None:
        """Let the oldest wait decide again."""
        if self.all:
            next(iter(self.all)).wake()

    # Graceful cancellation

    def expect(self) -> None:
        """Delay a cancellation until the caller waits, because its entry has no number to interrupt until it is written."""
        with self._journal.lock:
            self._expected.add(caller())

    def stop_expecting(self) -> None:
        """Undo `expect` for the caller."""
        with self._journal.lock:
            self._expected.discard(caller())
            self.arrived.wake()

    @contextmanager
    def expecting(self) -> Iterator[None]:
        """Delay a cancellation while the enclosed call writes its entry."""
        self.expect()
        try:
            yield
        finally:
            self.stop_expecting()

    def await_expected(self) -> Operation[None]:
        """Block until every wait that is being written has been registered."""
        journal = self._journal
        self._order.release()
        with journal.branches.waiting():
            while True:
                with journal.lock:
                    if not self._expected or journal.has_ended():
                        return
                    arrived = self.arrived.future()
                yield arrived

    def interrupt(self) -> list[int]:
        """Return the entries that a cancellation interrupts. They are not refreshed, because it removes the sleeps of retries."""
        with self._journal.lock:
            self._timers.clear()
            return sorted({e["number"] for wait in self.all if not (wait.due or wait.in_shield) for e in wait.watched})

    # Deadlines

    def _arm(self, wait: _Wait) -> None:
        if wait.deadline != NEVER:
            heapq.heappush(self._timers, (wait.deadline, next(self._sequence), wait))
            if self._timers[0][2] is wait:
                self.wake()

    def refresh(self, until: str) -> bool:
        """Have the waits with deadlines up to a time read their entries again, and report whether there are any."""
        found = False
        while self._timers and self._timers[0][0] <= until:
            if (wait := heapq.heappop(self._timers)[2]) in self.all:
                found = wait.due = True
                self._order.expect(wait.caller)
                wait.wake()
        return found

    def _read(self, wait: _Wait) -> Operation[bool]:
        """Repeat the writes of a wait's entries, and report whether one has ended."""
        journal = self._journal
        old = [e for e in wait.entries if (e.get("deadline") or e["kind"] == "race") and journal.holds(e)]
        new = yield from journal.write([rewrite(e) for e in old])
        with journal.lock:
            journal.check_open()
            if any(n["number"] == e["number"] and n["state"] != "pending" for e, n in zip(old, new, strict=True)):
                return True
            wait.due, self._refresh_at = False, time.monotonic() + REFRESH_INTERVAL
            self._order.release()
            self._arm(wait)
        return False

    # Signals

    def _poll_if_due(self, now: float) -> None:
        """Look for signals at intervals during a delay.

        A signal continues the attempt only during its first delay, and for at most a tenth of its remaining timeout. Otherwise, a
        steady flow of messages would make the attempt keep its slot, ignore a pause of its queue, and time out.
        """
        if self._continues_until is None:
            self._continues_until = min(self._patient_until, now + self._journal.time_left() / 10)
        if now >= self._poll_at:
            self._poll_at = now + LONGEST_POLL
            self._start_poll(late=now >= self._continues_until)

    def _start_poll(self, late: bool) -> None:
        """Have the waits that a signal can end read their entries, while a branch outside steps delays the suspension.

        A replay orders results by the servers' times, so a signal must not overtake an earlier result. Nothing is read if a wait
        may have ended unseen: a child's entry cannot be refreshed, and only a replay delivers a cancellation to other branches.
        """
        if self._journal.cancelled or any(e["kind"] == "child" for wait in self.all for e in wait.entries):
            return
        for wait in self.all:
            if not (wait.due or wait.withdrawn or wait.polling) and any(e["kind"] in ("signal", "race") for e in wait.entries):
                wait.polling = True
                wait.late = late
                self._order.expect(wait.caller)
                wait.wake()

    def _poll(self, wait: _Wait) -> Operation[bool]:
        """Repeat the writes of a wait's entries, and report whether the wait may return."""
        journal = self._journal
        # A step's backoff would be written again after a cancellation has removed it.
        writes = [rewrite(e) for e in wait.entries if journal.holds(e) and not e.get("backoff")]
        new: list[Message] = []
        with suppress(Exception):  # the suspension does not depend on a poll
            new = yield from journal.write(writes)
        ended = {e["number"] for e in new if e["state"] != "pending"}
        with journal.lock:
            journal.check_open()
            is_over = (any if wait.first else all)(e["number"] in ended for e in wait.entries)
            if is_over and (wait.due or not wait.late):
                return True
            if is_over:
                self._patient_until = 0.0
                self.wake()
            wait.polling = False
            if not wait.due:
                self._order.release()
        return False

    # The suspension

    def _decide(self) -> float:
        """Raise `Suspended`, or return the seconds until the next decision."""
        journal, now = self._journal, time.monotonic()
        if self._changes != journal.changes:
            self._changes, self._quiet = journal.changes, False
            self._patient_until = now + min(LINGER, journal.time_left() / 3)
            self._poll_at = now + LONGEST_POLL
        if journal.active or (now < self._patient_until and journal.branches.running()):
            self._quiet = False
            if now >= self._refresh_at:
                self.refresh(journal.store.now())
            if not journal.active:
                self._poll_if_due(now)
            seconds = max(gap(journal.store.now(), self._timers[0][0]), self._refresh_at - now) if self._timers else LINGER
            return min(seconds, LINGER if journal.active else POLL)
        if not self._quiet:
            self._quiet = True
            return journal.branches.settling_time()
        self._fail_if_uncaught()
        if withdrawn := [wait for wait in self.all if wait.withdrawn]:
            for wait in withdrawn:
                wait.due = True
                wait.wake()
            return POLL
        if thread := journal.branches.root.thread:
            journal.unwinding = None if journal.branches.root.waiting else stacks.handled_in(thread)
        # A branch that waits for all of its entries cannot continue before any one of them is ready.
        first = len(self.all) > 1 or next(iter(self.all)).first
        journal.suspend([e for w in self.all for e in (w.entries[-1:] if first and not w.first else w.entries)], first)
        raise errors.Suspended

    def _fail_if_uncaught(self) -> None:
        """Retry a branch that has failed, because a wait may depend on it. If no retry can, the handler gets the error later."""
        journal = self._journal
        for error in () if is_last_attempt(journal.running) else journal.branches.uncaught():
            final = isinstance(error, (errors.Permanent, errors.TaskCancelled)) or self._failures.standing_cause(error)
            if not final and isinstance(error, Exception):
                raise journal.fail(error)
