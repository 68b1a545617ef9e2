"""Records the error of a step, and restores it so that the same `except` clause catches it in later attempts."""

from __future__ import annotations

import asyncio
import functools
import json
from contextlib import suppress
from typing import Any

from rowlock import _text
from rowlock._steps import details
from rowlock.errors import Permanent, RetryAfter, Snooze, StepFailed, Stopped

MAX_ERROR = 4 << 10
CANCELLED = details.path_of(asyncio.CancelledError)
"""The start of the error of a step that the handler cancelled."""


class FinalFailure(StepFailed, Permanent):
    """The failure of a step with `max_attempts`, which every attempt of the task replays."""


class JournalChanged(Stopped):
    """A repair has undone a failure that the handler has seen. The task is released, and starts again."""


def summary(e: BaseException, prefix: str = "") -> str:
    """Return the last line of an exception's traceback, such as `shop.errors.Declined: no funds`."""
    text, path = details.message_of(e), details.path_of(type(e))
    return _text.truncate(prefix + (f"{path}: {text}" if text else path), MAX_ERROR)


def replay(name: str, recorded: str, final: bool = False, detail: bytes = b"") -> Exception:
    """Return the exception for a recorded failure: the original, or if it is final, a `StepFailed` that the original caused."""
    try:
        described = json.loads(detail)
        original = details.rebuild(described, name)
    except Exception:  # there is no detail, or another SDK wrote it
        return _step_failed(name, recorded, final)
    if not final:
        return original
    error = _step_failed(name, recorded, final)
    args = error.args
    details.restore_fields(error, described)
    error.args, error.name, error.__cause__ = args, name, original
    return error


def not_cancelled_again(name: str) -> Exception:
    """Return the error of a step that the handler once cancelled, and now does not. Most often, `wait_for` did that."""
    text = f"the handler cancelled step {name!r} in an earlier attempt"
    return _step_failed(name, f"{details.path_of(asyncio.TimeoutError)}: {text}", False)


def _step_failed(name: str, recorded: str, final: bool) -> StepFailed:
    """Return a `StepFailed` that, if possible, is also an instance of the original class."""
    path, _, text = recorded.partition(": ")
    base = FinalFailure if final else StepFailed
    with suppress(Exception):  # the class is gone, is final, or cannot be created without its arguments
        if "<locals>" not in path:
            cls = _replay_class(base, details.find(path))
            error: StepFailed = cls.__new__(cls)
            error.args, error.name = (text,), name
            return error
    return base(recorded, name=name)


@functools.lru_cache(256)
def _replay_class(base: type, original: type) -> Any:
    if not issubclass(original, Exception) or issubclass(original, (RetryAfter, Snooze, Stopped)):  # workers read their attributes
        raise TypeError(original)
    names = {"__module__": original.__module__, "__qualname__": original.__qualname__}
    # The original's own methods may need the attributes that its __init__ sets.
    methods = {"__str__": Exception.__str__, "__repr__": Exception.__repr__, "__getattr__": details.not_recorded}
    return type(original.__name__, (base, original), names | methods | {"__new__": original.__new__})
