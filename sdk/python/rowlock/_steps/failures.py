"""Records the error of a step as text, and restores it so that the same `except` clause catches it in later attempts."""

from __future__ import annotations

import functools
import sys
from contextlib import suppress
from typing import Any, NoReturn

from rowlock import _text
from rowlock.errors import Permanent, RetryAfter, Snooze, StepFailed, Stopped

MAX_ERROR = 4 << 10


class FinalFailure(StepFailed, Permanent):
    """The failure of a step with `max_attempts`, which every attempt of the task replays."""


def summary(e: Exception, prefix: str = "") -> str:
    """Return the last line of an exception's traceback, such as `shop.errors.Declined: no funds`."""
    text, cls = "", type(e)
    with suppress(Exception):  # its own __str__ fails
        text = str(e)
    path = cls.__qualname__ if cls.__module__ == "builtins" else f"{cls.__module__}.{cls.__qualname__}"
    return _text.truncate(prefix + (f"{path}: {text}" if text else path), MAX_ERROR)


def replay(name: str, recorded: str, final: bool = False) -> StepFailed:
    """Return the exception for a recorded failure. If possible, it is also an instance of the original class."""
    path, _, text = recorded.partition(": ")
    base = FinalFailure if final else StepFailed
    with suppress(Exception):  # the class is gone, is final, or cannot be created without its arguments
        cls = _replay_class(base, _find(path))
        error: StepFailed = cls.__new__(cls)
        error.args, error.name = (text,), name
        return error
    return base(recorded, name=name)


def _find(path: str) -> Any:
    """Look up a class in the modules that are loaded. Nothing is imported."""
    parts = path.split(".")
    split = next((i for i in range(len(parts) - 1, 0, -1) if ".".join(parts[:i]) in sys.modules), 0)
    return functools.reduce(
        lambda owner, part: vars(owner)[part], parts[split:], sys.modules[".".join(parts[:split]) or "builtins"]
    )


@functools.lru_cache(256)
def _replay_class(base: type, original: type) -> Any:
    if not issubclass(original, Exception) or issubclass(original, (RetryAfter, Snooze, Stopped)):  # workers read their attributes
        raise TypeError(original)
    names = {"__module__": original.__module__, "__qualname__": original.__qualname__}
    # The original's own methods may need the attributes that its __init__ sets.
    methods = {"__str__": Exception.__str__, "__repr__": Exception.__repr__, "__getattr__": _not_recorded}
    return type(original.__name__, (base, original), names | methods | {"__new__": original.__new__})


def _not_recorded(error: Exception, attribute: str) -> NoReturn:
    raise AttributeError(
        f"the replayed {type(error).__name__} has no attribute {attribute!r}, because a step records only an error's class and "
        "message: catch the error inside the step, and return what the handler needs"
    )
