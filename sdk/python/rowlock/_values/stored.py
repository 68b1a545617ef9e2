"""Converts single values, such as those of steps, to and from bytes."""

from __future__ import annotations

import functools
import inspect
import json
import types
import typing
import weakref
from collections import abc
from contextlib import suppress
from typing import Any, NamedTuple

from rowlock._text import LARGE_VALUES
from rowlock._values import compare, hints, orm
from rowlock._values.compare import Difference, Effect
from rowlock._values.encode import dumps
from rowlock._values.typed import Marks, MarksByName, Trial, best_encoding, read, read_stored
from rowlock.errors import Permanent

MAX_VALUE = 1 << 20
"""The size limit of a payload, a result or a step's value, as the codec has encoded it."""

_UNCHANGED = Difference()
_return_types: weakref.WeakKeyDictionary[Any, Any] = weakref.WeakKeyDictionary()


class Encoded(NamedTuple):
    """A value before encryption."""

    data: bytes
    marks: bytes = b""
    """The JSON of its marks, if it needs any. A journal entry stores them as `value_types`, and a task as `result_types`."""


def check_size(what: str, data: bytes) -> None:
    """Raise Permanent for a value that no server accepts."""
    if len(data) > MAX_VALUE:
        raise Permanent(f"{what} has {len(data):,} bytes, but the limit is {MAX_VALUE:,}: store it elsewhere; see {LARGE_VALUES}")


def return_type(fn: Any) -> Any:
    """Return the type of a function's result, after awaiting it. It is Any without an annotation."""
    while isinstance(fn, functools.partial):
        fn = fn.func
    if isinstance(fn, type):
        return fn
    if getattr(fn, "__name__", "") == "<lambda>":
        return Any
    if type(function := getattr(fn, "__func__", fn)) is not types.FunctionType:
        return _return_type(fn)
    if (hint := _return_types.get(function)) is None:  # resolving it costs more than replaying a step
        hint = _return_types[function] = _return_type(fn)
    return hint


def _return_type(fn: Any) -> Any:
    try:
        annotation = hints.signature_of(fn).return_annotation
    except (TypeError, ValueError):  # some built-in functions have no signature
        return Any
    inner = inspect.unwrap(fn)
    hint = hints.resolve(annotation, getattr(inner if inspect.isroutine(inner) else inner.__call__, "__globals__", {}), set())
    return typing.get_args(hint)[-1] if typing.get_origin(hint) in (abc.Awaitable, abc.Coroutine) else hint


def type_like(example: Any) -> Any:
    """Return the type of values that resemble an example. JSON types need none."""
    return Any if type(example) in (*hints.SCALARS, list, dict) else type(example)


def encode(value: Any, hint: Any) -> tuple[Encoded, Difference]:
    """Encode the value of a journal entry, and return how it changes. Raise TypeError or ValueError if it would lose data."""
    if hint is bytes:
        if not isinstance(value, (bytes, bytearray)):
            raise TypeError(f"expected bytes, not {type(value).__name__}")
        return Encoded(bytes(value)), _UNCHANGED
    if value is None:
        return Encoded(b""), _UNCHANGED
    try:
        encoded, difference = encode_json("value", value, hint, with_types=True)
        if difference.effect is Effect.LOST:
            raise ValueError(difference.message)
    except (TypeError, ValueError) as e:
        if (text := orm.advise(value, e)) != str(e):
            raise ValueError(text) from e
        raise
    return encoded, difference


def encode_json(name: str, value: Any, hint: Any, with_types: bool) -> tuple[Encoded, Difference]:
    """Return the encoding from which `decode` best restores a value, and the remaining difference."""
    if hint is Any and type(value) in hints.SCALARS:
        return Encoded(dumps(value)), _UNCHANGED

    def attempt(data: bytes, marks: MarksByName) -> Trial:
        received = read(json.loads(data), hint, marks.get(name, ()))
        return Trial(data, marks, {name: received}, {name: compare.difference(name, value, received, hint)})

    trial = best_encoding(value, attempt, {name: value} if with_types else None)
    return Encoded(trial.data, dumps(trial.marks[name]) if trial.marks else b""), trial.differences[name]


def decode(data: bytes, hint: Any, marks: bytes = b"", raw_bytes: bool = False) -> Any:
    """Decode a value, or raise ValueError. Without a type, data that is not JSON is returned as it is.

    With `raw_bytes`, the sender stores bytes unchanged whatever the type, as it does for results and signals.
    """
    if hint is bytes:
        return data
    if not data:
        return None
    is_union = typing.get_origin(hint) in (typing.Union, types.UnionType)
    options = [option for option in typing.get_args(hint) if option is not type(None)] if raw_bytes and is_union else []
    if options == [bytes]:
        return data
    try:
        parsed = json.loads(data)
    except ValueError:
        if hint is Any or bytes in options:
            return data
        raise
    return read_stored(parsed, hint, _parse_marks(marks) if marks else ())


def _parse_marks(data: bytes) -> Marks:
    """Ignore the types that another SDK has written in its own form."""
    with suppress(ValueError):
        if isinstance(marks := json.loads(data), list):
            return marks
    return ()
