"""Decides whether a task takes the new path of a handler that has changed, and records the answer as a step."""

from __future__ import annotations

from rowlock import errors
from rowlock._steps.drivers import Operation
from rowlock._steps.journal import MAX_NAME, Journal
from rowlock._steps.order import PATCH
from rowlock._values.stored import Encoded

MAX_PATCH_NAME = MAX_NAME - len(PATCH)


def patched(journal: Journal, name: str) -> Operation[bool]:
    """Return the answer. Recording it is not new work, so it confirms no failure, sends no held save and gets no cancellation."""
    with journal.operation():
        journal.running.check()
        if not isinstance(name, str) or not 0 < len(name.encode(errors="replace")) <= MAX_PATCH_NAME:
            raise errors.Permanent(f"the patch name {name!r:.300} is not 1 to {MAX_PATCH_NAME} bytes of text")
        yield from journal.load()
        step = name + PATCH
        with journal.lock:
            journal.release("step", step)  # unlike other names, this one can be used again
            entry = journal.claim("step", step)
            answer = entry is None and journal.unrecorded_patches.setdefault(name, not journal.replay.is_behind())
        if entry is None:
            journal.order.hold_back()  # or the time of this write could change the winner of a recorded race
            sealed, _ = yield from journal.seal("step", step, Encoded(b"true" if answer else b"false"))
            [entry] = yield from journal.write([{"kind": "step", "name": step, **sealed}])
            journal.unrecorded_patches.pop(name, None)
        return bool((yield from journal.value(entry, bool)))
