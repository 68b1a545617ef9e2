"""Reads results and the values of steps by the rules of version 0.2.0, which checked fewer annotations than `decode` does.

They apply only to data that `decode` rejects, and never to arguments. They are frozen, because such data records work that has
been done: a change would keep stored journals from replaying.
"""

from __future__ import annotations

import dataclasses
import enum
import types
import typing
from base64 import b64decode
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from rowlock._values.hints import NoneType, is_msgspec, is_pydantic

UNCHECKED = object()
"""`Annotated` metadata for a type that 0.2.0 ignored, because another annotation of the same function could not be evaluated."""

_PARSERS: dict[Any, Callable[[Any], Any]] = {
    datetime: lambda text: datetime.fromisoformat(text[:-1] + "+00:00" if text.endswith("Z") else text),
    date: date.fromisoformat,
    time: time.fromisoformat,
    timedelta: lambda seconds: timedelta(seconds=seconds),
    Decimal: lambda number: Decimal(str(number)),
    UUID: UUID,
    bytes: b64decode,
}


class Mismatch(ValueError):
    """A value does not match its annotation."""


def annotations_of(definition: Any) -> dict[str, Any]:
    """Return the annotations of a function or class, or none of them if any cannot be evaluated."""
    try:
        return typing.get_type_hints(definition)
    except Exception:  # annotations are arbitrary expressions
        return {}


def convert(value: Any, hint: Any) -> Any:
    """Convert parsed JSON to a type. A value is returned unchanged if there is no rule for its type."""
    origin = typing.get_origin(hint)
    args = typing.get_args(hint)
    if origin is typing.Annotated:
        return value if args[-1] is UNCHECKED else convert(value, args[0])
    if origin in (typing.Union, types.UnionType):
        return _union(value, args)
    if origin is typing.Literal:
        _require(value in args)
        return value
    if origin is not None:
        return _container(value, origin, args) if isinstance(origin, type) else value
    if hint is Any or not isinstance(hint, type):
        return value
    return _record(value, hint) if _is_record(hint) else _scalar(value, hint)


def _require(condition: bool) -> None:
    if not condition:
        raise Mismatch("the value does not match its annotation")


def _is_record(hint: Any) -> bool:
    is_dataclass = isinstance(hint, type) and dataclasses.is_dataclass(hint)
    return is_dataclass or is_pydantic(hint) or is_msgspec(hint) or typing.is_typeddict(hint)


def _union(value: Any, options: tuple[Any, ...]) -> Any:
    if value is None and NoneType in options:
        return None
    for option in sorted(options, key=lambda option: option is str):  # str is last, because it accepts every string
        try:
            return convert(value, option)
        except (TypeError, ValueError):
            continue
    raise Mismatch("the value matches no member of its union")


def _record(value: Any, cls: Any) -> Any:
    if is_pydantic(cls):
        return cls.model_validate(value)
    if is_msgspec(cls):
        import msgspec

        return msgspec.convert(value, cls)
    _require(isinstance(value, dict))
    annotations = annotations_of(cls)
    names = value if typing.is_typeddict(cls) else {field.name for field in dataclasses.fields(cls) if field.init}
    return cls(**{name: convert(item, annotations.get(name, Any)) for name, item in value.items() if name in names})


def _container(value: Any, origin: type, args: tuple[Any, ...]) -> Any:
    if issubclass(origin, Mapping):
        _require(isinstance(value, dict))
        return {convert(key, args[0]): convert(item, args[1]) for key, item in value.items()}
    if not issubclass(origin, Iterable):
        return value
    _require(isinstance(value, list))
    if issubclass(origin, tuple) and args[1:] != (...,):
        return tuple(convert(item, arg) for item, arg in zip(value, args, strict=True))
    items = [convert(item, args[0]) for item in value]
    return origin(items) if origin in (set, frozenset, tuple) else items


def _scalar(value: Any, cls: type) -> Any:
    if isinstance(value, cls) and (cls in (bool, object) or not isinstance(value, bool)):
        return value
    if cls is float and type(value) is int:
        return float(value)
    _require(cls not in (NoneType, int, float, str, bool, list, dict))
    if cls in (set, frozenset, tuple):
        _require(isinstance(value, list))
        return cls(value)
    parse = cls if issubclass(cls, (enum.Enum, PurePath)) else _PARSERS.get(cls)
    try:
        return parse(value) if parse else value
    except (AttributeError, ArithmeticError) as e:
        raise Mismatch(f"the value is not a valid {cls.__name__}") from e
