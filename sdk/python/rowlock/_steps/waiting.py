"""Suspends a task once all branches of its handler wait or have ended."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from rowlock import errors
from rowlock._exchange import Message
from rowlock._steps import stacks
from rowlock._steps.drivers import Operation, Pause
from rowlock._steps.journal import Journal

LINGER = 5.0  # seconds without an operation after which a branch that is still running counts as background activity
POLL = 0.01  # seconds between looks at such a branch


def suspend(journal: Journal, entries: Sequence[Message], first: bool) -> Operation[Any]:
    """Raise `Suspended` once the other branches of the handler can make no progress either."""
    me = object()
    with journal.branches.waiting():
        with journal.lock:
            journal.waits[me] = ([entry["number"] for entry in entries], first)
        try:
            while True:  # the oldest wait decides for all
                with journal.lock:
                    journal.check_open()
                    journal.check()
                    if next(iter(journal.waits)) is me:
                        break
                    turn = journal.wait_ended.future()
                yield turn
            yield from _decide(journal)
        finally:
            with journal.lock:
                del journal.waits[me]
                journal.wait_ended.wake()


def _decide(journal: Journal) -> Operation[None]:
    changes, quiet, patient_until = -1, False, 0.0
    while True:
        with journal.lock:
            journal.check_open()
            journal.check()
            if changes != journal.changes:
                changes, quiet = journal.changes, False
                patient_until = time.monotonic() + min(LINGER, journal.time_left() / 3)
            if journal.active:
                seconds = None
            elif time.monotonic() < patient_until and journal.branches.running():
                seconds, quiet = POLL, False
            elif not quiet:
                seconds, quiet = journal.branches.settling_time(), True
            else:
                _fail_if_uncaught(journal)
                if thread := journal.branches.root.thread:
                    journal.unwinding = None if journal.branches.root.waiting else stacks.handled_in(thread)
                journal.suspension = journal.shielding(_combine(list(journal.waits.values())))
                raise errors.Suspended
            pause = Pause(journal.idle.future(), seconds)
        yield pause


def _fail_if_uncaught(journal: Journal) -> None:
    """Retry a branch that has failed, because the wait may depend on it. If no retry can, the handler gets the error later."""
    for error in () if journal.running._is_last_attempt() else journal.branches.uncaught():
        retryable = not isinstance(error, (errors.Permanent, errors.TaskCancelled)) and not journal.dependence.standing_cause(error)
        if retryable and isinstance(error, Exception):
            raise journal.fail(error)


def _combine(waits: list[tuple[list[int], bool]]) -> Message:
    """Return a suspension that ends no later than when one of the branches can continue."""
    if len(waits) == 1:
        return {"entries": waits[0][0], "first": waits[0][1]}
    # A branch that waits for all of its entries cannot continue before any one of them is ready.
    return {"entries": sorted({n for numbers, first in waits for n in (numbers if first else numbers[-1:])}), "first": True}
