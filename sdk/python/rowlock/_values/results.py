"""A task's result. It is stored as plain JSON, which any program can read, with the types that this loses beside it.

Only a reader that has the task's function gets those types. It says so with `OfFunction`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from rowlock._values import hints, orm, stored
from rowlock._values.compare import Difference, Effect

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
    if difference.effect > Effect.EQUAL and (types := _types_of_fields(value, hint, data)):
        return types, difference
    return (encoded.marks, difference) if encoded.marks and encoded.data == data else None


def _types_of_fields(value: Any, hint: Any, data: bytes) -> bytes:
    """Return the types of a value whose models no annotation names, so that they arrive as dictionaries of their fields.

    It is empty if those types do not restore the fields, as when a model has its own serializer.
    """
    try:
        fields = _as_fields(value)
        encoded, _ = stored.encode_json("result", fields, hint, with_types=True)
        return encoded.marks if stored.decode(data, hint, encoded.marks) == fields else b""
    except Exception:  # as in types_of
        return b""


def _as_fields(value: Any) -> Any:
    """Return a value in which each model is replaced by a dictionary of its fields."""
    cls = type(value)
    if hints.is_model(cls):
        return {name: _as_fields(getattr(value, name)) for name in orm.field_names(cls)}
    if isinstance(value, Mapping):
        return {key: _as_fields(item) for key, item in value.items()}
    if cls in (list, tuple):
        return cls(map(_as_fields, value))
    return value


def explain_dropped_types(what: str) -> str:
    """Return the error for a reader that finds DROPPED_TYPES."""
    return f"the result of {what} is too large to keep its types: annotate the function's result, or read it with client.result"
