"""Converts single values, such as those of steps, to and from bytes."""

from __future__ import annotations

import functools
import inspect
import json
import types
import typing
from collections import abc
from typing import Any

from rowlock._values import compare, hints
from rowlock._values.signature import _first_verified, reader

MAX_VALUE = 1 << 20
"""The size limit of a payload, a result or a step's value."""


def return_type(fn: Any) -> Any:
    """Return the type of a function's result, after awaiting it. It is Any without an annotation."""
    while isinstance(fn, functools.partial):
        fn = fn.func
    if isinstance(fn, type):
        return fn
    if getattr(fn, "__name__", "") == "<lambda>":
        return Any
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


def encode(value: Any, hint: Any) -> bytes:
    """Encode a value. Raise TypeError or ValueError unless `decode` would return the same value."""
    if hint is bytes:
        if not isinstance(value, (bytes, bytearray)):
            raise TypeError(f"expected bytes, not {type(value).__name__}")
        return bytes(value)

    def verified(data: bytes) -> bytes:
        compare.verify("value", value, reader(hint)(json.loads(data)), hint)
        return data

    return b"" if value is None else _first_verified(value, verified)


def decode(data: bytes, hint: Any, raw_bytes: bool = False) -> Any:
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
    return reader(hint)(parsed)
