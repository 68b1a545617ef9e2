"""Holds a call until the handler has replayed the entries that follow a failure."""

from __future__ import annotations

import time
from collections.abc import Iterable
from operator import itemgetter
from typing import TYPE_CHECKING

from rowlock import records
from rowlock._exchange import Message
from rowlock._steps import retries
from rowlock._steps.drivers import Operation, Pause

if TYPE_CHECKING:
    from rowlock._steps.journal import Journal, Key

SHORTEST_HOLD, LONGEST_HOLD = 1.0, 30.0  # seconds without progress of the replay
POLL = 0.01  # seconds between looks at the branches, where time is simulated


class Replay:
    """Which of the entries that an attempt started with the handler has reached."""

    def __init__(self, journal: Journal, entries: dict[Key, Message]) -> None:
        self._journal = journal
        self.unreached = dict(entries)
        self._barrier: tuple[Message, list[Message]] | None = None
        self._experiments = 0  # calls that are held in one
        failed = [e for e in entries.values() if e["state"] != "done" and self._is_failure(e)]
        if failed:
            # A later checkpoint takes the place of the first failure, because the handler may skip the entries before it.
            checkpoints, number = (e for e in entries.values() if e["kind"] == "checkpoint"), itemgetter("number")
            first = max([min(failed, key=number), *checkpoints], key=number)
            self._barrier = first, [*self._later(first), first]

    def _is_failure(self, e: Message) -> bool:
        if e.get("interrupted"):
            return True
        if e["kind"] == "step":
            return ("sleep", e["name"] + retries.SUFFIX) not in self.unreached
        return e["state"] in ("failed", "timed_out") and not e.get("provisional")

    def _later(self, failure: Message) -> list[Message]:
        """Return the unreached entries that may depend on a failure, last first."""
        return _after(failure, self.unreached.values())[::-1]

    def is_independent(self, failure: Message) -> Operation[bool]:
        """Report whether the handler reaches all entries after a failure without having seen it."""
        with self._journal.lock:
            if any(e["kind"] == "checkpoint" for e in _after(failure, self._journal.entries.values())):
                return False
            later = self._later(failure)
            self._experiments += 1
        try:
            return (yield from self._hold(failure, later))
        finally:
            with self._journal.lock:
                self._experiments -= 1

    def pass_barrier(self) -> Operation[None]:
        """Wait until the handler has reacted to the recorded failures as it did before, which may cancel the caller."""
        if (barrier := self._barrier) is not None:
            if (yield from self._hold(*barrier, outlasts_experiments=True)):
                yield from self._await_reaction()
            self._barrier = None

    def _await_reaction(self) -> Operation[None]:
        """Wait until no branch runs. The last entry may be the failure itself, whose error has yet to cancel the caller."""
        journal, quiet = self._journal, False
        deadline = time.monotonic() + min(SHORTEST_HOLD, journal.time_left() / 3)
        with journal.branches.waiting():
            while self._barrier is not None and time.monotonic() < deadline:
                with journal.lock:
                    journal.check_open()
                    journal.check()
                    was_quiet, quiet = quiet, not journal.branches.running()
                    seconds = journal.branches.settling_time() if quiet else POLL
                    if not seconds or (quiet and was_quiet):
                        return
                    pause = Pause(journal.progressed.future(), seconds)
                yield pause

    def await_cancellation(self, failure: Message) -> Operation[None]:
        """Give the handler time to cancel a step again."""
        never = {"kind": "", "name": "", "started_at": failure.get("finished_at")}
        self.unreached["", ""] = never
        yield from self._hold({"finished_at": failure.get("started_at")}, [never], outlasts_experiments=True)

    def _hold(self, failure: Message, awaited: list[Message], outlasts_experiments: bool = False) -> Operation[bool]:
        """Wait until entries are reached, and report whether they were. The list shrinks from its end."""
        journal, left, since, stalled, extended = self._journal, -1, 0.0, 0, False
        with journal.branches.waiting():
            while True:
                with journal.lock:
                    journal.check_open()
                    journal.check()
                    while awaited and (awaited[-1]["kind"], awaited[-1]["name"]) not in self.unreached:
                        awaited.pop()
                    if not awaited:
                        return True
                    was_extended, extended = extended, outlasts_experiments and self._experiments > 0
                    if left != len(self.unreached) or extended or was_extended:
                        left, since, stalled = len(self.unreached), time.monotonic(), 0
                        bound = min(SHORTEST_HOLD + 2 * _gap(failure, awaited[-1]), LONGEST_HOLD, journal.time_left() / 3)
                    seconds = since + bound - time.monotonic()
                    if journal.store.simulated:
                        stalled = 0 if journal.branches.running() else stalled + 1
                        seconds = min(seconds, POLL) if stalled < 3 else 0.0
                    if seconds <= 0:
                        return False
                    pause = Pause(journal.progressed.future(), seconds)
                yield pause


def _after(failure: Message, entries: Iterable[Message]) -> list[Message]:
    return [e for e in entries if e.get("position") and max(e["position"], e["number"]) > failure["number"]]


def _gap(earlier: Message, later: Message) -> float:
    if not (end := earlier.get("finished_at")) or not (start := later.get("started_at")):
        return 0.0
    return max((records.read_time(start) - records.read_time(end)).total_seconds(), 0.0)
