"""Gives the results of concurrent steps and waits to the handler in one order, which every replay repeats."""

from __future__ import annotations

import asyncio
import bisect
import heapq
import itertools
import math
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from operator import itemgetter
from typing import Any, NamedTuple

from rowlock._http import Message
from rowlock._steps import stacks
from rowlock._steps.drivers import Event, Operation, Pause, caller, new_future
from rowlock._steps.stamps import NEVER, deadline_of, gap, stamp
from rowlock._steps.state import JournalState

POLL = 0.01  # seconds between looks at the branches
POLLS = 100  # how often in one attempt a recorded result checks for running threads, and waits for them
LOOP_TURNS = 32  # of an event loop, for which a result waits for a handler that keeps it busy
PATCH = " (patch)"  # ends the name of the step that records an answer of `patched`

_BEFORE_ALL = -1  # a sequence number


def is_patch(entry: Message) -> bool:
    """Report whether an entry records an answer of `patched`. Such an entry is not work, and has no place among the results."""
    return bool(entry["kind"] == "step" and entry["name"].endswith(PATCH))


class Place(NamedTuple):
    """Where a result comes in the order."""

    time: str
    """As `stamp` returns it."""
    number: float
    """Decides ties."""


_START = Place("", 0)


@dataclass(order=True, slots=True)
class _Ticket:
    """A caller that waits for its turn."""

    place: Place
    sequence: int
    event: Event = field(default_factory=Event, compare=False)
    has_left: bool = field(default=False, compare=False)


class Order:
    """Gives results to the handler one at a time, earliest first. The journal's lock guards it.

    A caller waits in a queue. The first one waits for the writes that may return an earlier result, and for the handler's reaction
    to the previous result. Only threads wait, briefly, for a recorded result that the handler has not asked for.

    `refresh` is `Waits.refresh`.

    Invariant: the caller of the first ticket has not left.
    """

    def __init__(self, journal: JournalState, refresh: Callable[[str], bool]) -> None:
        self._journal = journal
        self._refresh = refresh

        self._queue: list[_Ticket] = []  # a heap
        self._sequence = itertools.count()  # orders tickets and writers by their arrival
        self._writers: OrderedDict[object, int] = OrderedDict()  # callers that expect a result, with their sequence numbers
        self._admission: Future[bool] | None = None  # new work shares one place in the queue
        self._gathered: dict[object, list[Message]] = {}  # so do the recorded values of one `gather`

        self._recorded: list[Message] = []  # the entries that the attempt started with
        self._highest = 0  # of their numbers
        self._newest = ""  # the time of the latest result of a step in this attempt

        # The latest result that was delivered.
        self._last: Message = {"number": 0, "kind": "step"}
        self._receiver = journal.branches.root
        self._delivered_at = 0.0
        self._followed = True  # the handler has since made a call that began after that result

        self._polls_left = POLLS
        self._expired = 0  # waits in a row for a result that did not come; each shortens the next

    def load(self, entries: list[Message]) -> None:
        """Take the recorded entries, in the order of their numbers."""
        self._recorded = entries
        self._highest = entries[-1]["number"] if entries else 0

    @property
    def is_busy(self) -> bool:
        """Whether a caller waits for its turn."""
        return bool(self._queue)

    def waiting(self) -> list[Event]:
        """Return the events that wake the callers in the queue."""
        return [ticket.event for ticket in self._queue if not ticket.has_left]

    # Places

    @cached_property
    def _steps(self) -> tuple[list[str], list[str]]:
        """The starts of the recorded steps in order, and for each number of them, their latest end."""
        spans = sorted((stamp(entry, "started_at"), stamp(entry)) for entry in self._recorded if entry["kind"] == "step")
        starts = [start for start, _ in spans]
        latest_ends = list(itertools.accumulate((end for _, end in spans), max, initial=""))
        return starts, latest_ends

    @cached_property
    def _places(self) -> list[Place]:
        """The places of the recorded results, in order."""
        ended = (entry for entry in self._recorded if entry["state"] != "pending")
        results = (entry for entry in ended if entry["kind"] != "checkpoint" and not is_patch(entry))
        return [_START, *sorted(map(self._place, results))]

    def _place(self, entry: Message, deadline: str = NEVER) -> Place:
        """Return the place of a result. A worker learns of a wait's end at its deadline, or after the steps that were running."""
        ended_at = stamp(entry)
        has_waited = entry["kind"] != "step" and stamp(entry, "started_at") < ended_at and not entry.get("interrupted")
        if has_waited:
            starts, latest_ends = self._steps
            steps_ended_at = latest_ends[bisect.bisect_left(starts, ended_at)]
            known_at = min(steps_ended_at, deadline_of(entry), deadline)
            if known_at >= ended_at:
                return Place(known_at, self._highest + entry["number"])
        return Place(ended_at, entry["number"])

    # Callers that are on their way to the queue

    def expect(self, writer: object) -> None:
        """Hold back later results until a caller has queued the result of its write, or has called `release`."""
        with self._journal.lock:
            self._writers.setdefault(writer, next(self._sequence))

    def hold_back(self) -> None:
        """Deliver no result until the caller has called `release`, because it may be on its way to an earlier one."""
        with self._journal.lock:
            self._writers[caller()] = _BEFORE_ALL
            self._writers.move_to_end(caller(), last=False)

    def release(self) -> None:
        """Undo `expect` or `hold_back` for the caller."""
        with self._journal.lock:
            if self._writers and self._writers.pop(caller(), None) is not None:
                self.wake()

    def _expects_before(self, sequence: int) -> bool:
        oldest = next(iter(self._writers.values()), sequence)
        return oldest < sequence

    # Turns

    def wake(self) -> None:
        """Let the first caller check whether it may continue."""
        while self._queue and self._queue[0].has_left:
            heapq.heappop(self._queue)
        if self._queue:
            self._queue[0].event.wake()

    def takes_next(self, entry: Message) -> bool:
        """Report whether a recorded value needs no turn of its own, as when the caller also received the entry before it."""
        if self._gathered and (group := self._gathered.get(stacks.gather_of(caller()))):
            group.append(entry)
            return True
        is_next = entry["number"] == self._last["number"] + 1
        if self._queue or not is_next or self._journal.branches.here() is not self._receiver:
            return False
        self._last = entry
        self._followed = False
        return True

    def deliver(self, entries: Sequence[Message], result: Operation[Any] | None = None, deadline: str = NEVER) -> Operation[Any]:
        """Return a result when it is the turn of the last of its entries."""
        entries = yield from self._with_siblings(entries)
        placed = ((self._place(entry, deadline), entry) for entry in entries)
        place, last = max(placed, key=itemgetter(0), default=(_START, self._last))
        if last["kind"] == "step" and last["number"] > self._highest:
            self._newest = max(self._newest, place.time)

        with self._queued(place, stamp(last, "started_at")) as ticket:
            yield from self._await_turn(ticket, last)
            try:
                return result and (yield from result)
            finally:
                self._note_delivery(last, place)

    def _with_siblings(self, entries: Sequence[Message]) -> Operation[Sequence[Message]]:
        """Add to a recorded value those of the other calls in its `gather`, which join it through `takes_next`."""
        is_recorded = len(entries) == 1 and entries[0]["state"] == "done" and entries[0]["number"] <= self._highest
        gather = stacks.gather_of(caller()) if is_recorded else None
        if not gather or gather in self._gathered:
            return entries

        group = [entries[0]]
        self._gathered[gather] = group
        try:
            yield None  # its other calls start in this turn of the loop
        finally:
            del self._gathered[gather]
        return group

    def _note_delivery(self, entry: Message, place: Place) -> None:
        with self._journal.lock:
            self._receiver = self._journal.branches.here()
            self._delivered_at = time.monotonic()
            self._followed = False
            if place > self._place(self._last):
                self._last = entry

    def admit(self) -> Operation[None]:
        """Wait until the results that are due have been delivered, so that new work may start."""
        self.release()
        while True:
            with self._journal.lock:
                self._followed = True
                self.wake()
                if not self._queue and not self._journal.branches.reacting():
                    return
                admission = self._admission
                if admission is None:  # this caller queues for all new work
                    admission = new_future()
                    self._admission = admission
                    break
            if (yield admission):
                return

        admitted = False
        try:
            with self._queued(Place(self._newest or NEVER, math.inf), NEVER) as ticket:
                yield from self._await_turn(ticket, None)
                admitted = True
        finally:
            self._admission = None
            admission.set_result(admitted)

    @contextmanager
    def _queued(self, place: Place, started_at: str) -> Iterator[_Ticket]:
        with self._journal.lock:
            ticket = _Ticket(place, next(self._sequence))
            heapq.heappush(self._queue, ticket)
            self._followed |= started_at >= stamp(self._last)
            self.release()
            self.wake()
        try:
            with self._journal.branches.waiting():
                yield ticket
        finally:
            with self._journal.lock:
                ticket.has_left = True
                self.wake()

    def _await_turn(self, ticket: _Ticket, entry: Message | None) -> Operation[None]:
        """Wait until nothing may precede a ticket. `entry` is its result, and None for new work."""
        journal = self._journal
        began_at = time.monotonic()
        in_loop = asyncio._get_running_loop() is not None
        loop_turns = 0
        horizon = ticket.sequence  # the writers before it may have earlier results
        must_refresh = entry is not None

        while True:
            pause: Any = None  # one turn of the event loop
            with journal.lock:
                if journal.has_ended():
                    return
                if self._queue[0] is not ticket or (entry and self._expects_before(horizon)):
                    pause = ticket.event.future()
                elif must_refresh and self._refresh(ticket.place.time):  # the waits that it has woken are writers now
                    must_refresh = False
                    horizon = next(self._sequence)
                    continue
                elif in_loop:
                    loop_turns += 1
                    if loop_turns > LOOP_TURNS or not journal.branches.reacting():
                        return
                elif entry and (seconds := self._patience(entry, ticket.place, began_at)) > 0:
                    pause = Pause(ticket.event.future(), seconds)
                else:
                    return
            yield pause

    def _patience(self, entry: Message, place: Place, began_at: float) -> float:
        """Return for how long a thread waits for earlier results, and for the handler's reaction to them."""
        branches = self._journal.branches
        last = self._place(self._last)
        if place <= last:
            return 0.0

        if entry["number"] > self._highest:  # a new result follows only the last one
            previous = last
            since = self._delivered_at
        elif self._take_poll() and branches.running():
            return POLL
        else:
            previous = max(last, self._places[bisect.bisect_left(self._places, place) - 1])
            since = max(began_at, self._delivered_at)

        in_sequence = stamp(entry, "started_at") >= previous.time and branches.here() is self._receiver
        if in_sequence or (self._followed and previous == last):
            self._expired = 0
            return 0.0

        limit = min(gap(previous.time, place.time), branches.settling_time() / (1 + self._expired))
        left = since + limit - time.monotonic()
        if left <= 0:
            self._expired += 1
        return left

    def _take_poll(self) -> bool:
        self._polls_left -= 1
        return self._polls_left >= 0
