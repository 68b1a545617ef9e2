"""A task's result. It is stored as plain JSON, which any program can read, with the types that this loses beside it.

Only a reader that has the task's function gets those types. It says so with `OfFunction`.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from rowlock._values import stored
from rowlock._values.compare import Difference

DROPPED_TYPES = b"[dropped]"
"""Stored in place of types that do not fit beside their result."""


class OfFunction(NamedTuple):
    """The type of a result for a reader that has its function. `hint` is the return annotation, or Any."""

    hint: Any


def types_of(value: Any, hint: Any, data: bytes) -> tuple[bytes, Difference] | None:
    """Return the types that best restore a value from its JSON, and the remaining difference, or None if none help."""
    try:
        encoded, difference = stored.encode_json("result", value, hint, with_types=True)
    except Exception:  # including those of the program's own validators; the task has already run
        return None
    return (encoded.marks, difference) if encoded.marks and encoded.data == data else None


def explain_dropped_types(what: str) -> str:
    """Return the error for a reader that finds DROPPED_TYPES."""
    return f"the result of {what} is too large to keep its types: annotate the function's result, or read it with client.result"
