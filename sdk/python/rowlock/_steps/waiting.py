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
from rowlock._steps.order import POLL, Order
from rowlock._steps.stamps import NEVER, deadline_of, gap
from rowlock._steps.state import JournalState

LINGER = 5.0  # seconds without an operation after which a branch that is still running counts as background activity
LONGEST_POLL = 1.0  # seconds after which a race, or a delayed suspension, asks the servers again whether a signal has arrived
REFRESH_INTERVAL = 0.1  # seconds between requests for an entry that is pending after its deadline


def rewrite(entry: Message) -> Message:
    """Return a write whose result has the current state of an entry."""
    return {field: entry[field] for field in ("kind", "name", "mailbox", "candidates") if entry.get(field)}


class _Wait(Event):
    """A branch that waits for all of some entries, or for the first. `candidates` are those of a race among them."""

    def __init__(self, entries: Sequence[Message], first: bool, candidates: Sequence[Message]) -> None:
        self.entries = entries
        self.first = first
        self.caller = caller()
        self.watched = [entry for entry in (*entries, *candidates) if entry["state"] == "pending"]
        deadlines = [deadline_of(entry) for entry in self.watched] or [NEVER]
        self.deadline = min(deadlines) if first else max(deadlines)
        self.withdrawn = entries[0]["state"] == "cancelled"
        self.in_shield = False  # a `shield` block has been open since the wait began

        # Why the branch is woken to read its entries again. Otherwise, it only waits.
        self.due = False  # its deadline has passed
        self.polling = False  # see `Waits._start_poll`
        self.late = False  # a signal that this poll finds suspends the task


class Waits:
    """The waits of one attempt. The oldest decides for all. The journal's lock guards it."""

    def __init__(self, journal: JournalState, order: Order, failures: Failures) -> None:
        self._journal = journal
        self._order = order
        self._failures = failures
        self.all: OrderedDict[_Wait, None] = OrderedDict()  # oldest first

        self._expected: set[object] = set()  # the asyncio tasks and threads that are writing the entry of a wait
        self.arrived = Event()  # one of them has finished

        self._timers: list[tuple[str, int, _Wait]] = []  # a heap by deadline
        self._sequence = itertools.count()  # decides its ties
        self._refresh_at = 0.0  # the earliest time at which `_decide` looks at it again

        self._poll_at = 0.0
        self._continues_until: float | None = None  # see `_poll_if_due`

        self._changes = -1  # `JournalState.changes` at the last decision
        self._patient_until = 0.0  # until when running branches delay the suspension
        self._quiet = False  # no branch has run since the last decision

    def wait(self, entries: Sequence[Message], first: bool = False, candidates: Sequence[Message] = ()) -> Operation[None]:
        """Raise `Suspended` once no branch can make progress. Return if a signal or a deadline ends the wait first.

        A wait for a withdrawn receive returns instead, because the handler has not cancelled the receive again.
        """
        journal = self._journal
        me = _Wait(entries, first, candidates)
        with journal.lock:
            self.all[me] = None
            me.in_shield = journal.shields > 0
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
            _, _, wait = heapq.heappop(self._timers)
            if wait in self.all:
                found = True
                wait.due = True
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
            wait.due = False
            self._refresh_at = time.monotonic() + REFRESH_INTERVAL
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
        journal = self._journal
        now = time.monotonic()
        if self._changes != journal.changes:
            self._changes = journal.changes
            self._quiet = False
            self._patient_until = now + min(LINGER, journal.time_left() / 3)
            self._poll_at = now + LONGEST_POLL

        if journal.active or (now < self._patient_until and journal.branches.running()):
            self._quiet = False
            return self._delay(now)
        if not self._quiet:
            self._quiet = True
            return journal.branches.settling_time()

        self._fail_if_uncaught()
        if withdrawn := [wait for wait in self.all if wait.withdrawn]:
            for wait in withdrawn:
                wait.due = True
                wait.wake()
            return POLL
        self._suspend()
        raise errors.Suspended

    def _delay(self, now: float) -> float:
        """End the waits that can end while other branches run, and return the seconds until the next decision."""
        journal = self._journal
        if now >= self._refresh_at:
            self.refresh(journal.store.now())
        if not journal.active:
            self._poll_if_due(now)

        longest = LINGER if journal.active else POLL  # an operation wakes this wait at its end, but other code does not
        if not self._timers:
            return min(LINGER, longest)
        next_deadline, _, _ = self._timers[0]
        return min(max(gap(journal.store.now(), next_deadline), self._refresh_at - now), longest)

    def _suspend(self) -> None:
        journal = self._journal
        root = journal.branches.root
        if root.thread:
            journal.unwinding = None if root.waiting else stacks.handled_in(root.thread)

        resumes_at_first = len(self.all) > 1 or next(iter(self.all)).first
        awaited: list[Message] = []
        for wait in self.all:
            # A branch that waits for all of its entries cannot continue before any one of them is ready.
            awaited += wait.entries[-1:] if resumes_at_first and not wait.first else wait.entries
        journal.suspend(awaited, resumes_at_first)

    def _fail_if_uncaught(self) -> None:
        """Retry a branch that has failed, because a wait may depend on it. If no retry can, the handler gets the error later."""
        journal = self._journal
        for error in () if is_last_attempt(journal.running) else journal.branches.uncaught():
            final = isinstance(error, (errors.Permanent, errors.TaskCancelled)) or self._failures.standing_cause(error)
            if not final and isinstance(error, Exception):
                raise journal.fail(error)
