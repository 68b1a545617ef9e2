"""Repairs JSON whose nulls an annotation refuses.

Pydantic and msgspec write a field `note: str = None` as null, but refuse to read it. Go writes a nil slice or map as null.
"""

from __future__ import annotations

import functools
import typing
from collections import deque
from collections.abc import Iterator
from typing import Any, NamedTuple

from rowlock._values import hints


class _Field(NamedTuple):
    hint: Any
    rejects_default: bool = False
    """Its default is None, and its annotation excludes None."""


def omit_defaults(value: Any, *annotations: Any) -> Any:
    """Remove the nulls of fields that default to None, at any depth. In a union, every member with the key must agree."""
    if not isinstance(value, (list, dict)):
        return value
    options = [option for hint in annotations for option in _options(hint)]
    if isinstance(value, list):
        items = [arg for option in options for arg in typing.get_args(option)]
        return [omit_defaults(item, *items) for item in value]
    kept = {}
    for key, item in value.items():
        fields = [field for option in options if (field := _field(option, key))]
        if not (item is None and fields and all(field.rejects_default for field in fields)):
            kept[key] = omit_defaults(item, *(field.hint for field in fields))
    return kept


def as_empty(value: Any, *annotations: Any) -> Any:
    """Replace each null that stands for a collection with an empty one, at any depth. In a union, every member must agree."""
    options = [option for hint in annotations for option in _options(hint)]
    if value is None:
        empties = [_empty(option) for option in options]
        return empties[0] if empties and all(empty == empties[0] for empty in empties) else None
    if isinstance(value, list):
        items = [arg for option in options for arg in typing.get_args(option) if arg is not ...]
        return [as_empty(item, *items) for item in value]
    if not isinstance(value, dict):
        return value
    filled = {}
    for key, item in value.items():
        fields = [field for option in options if (field := _field(option, key))]
        is_default = item is None and any(field.rejects_default for field in fields)
        filled[key] = item if is_default else as_empty(item, *(field.hint for field in fields))
    return filled


def _empty(hint: Any) -> list[Any] | dict[str, Any] | str | None:
    """Return the JSON of an empty collection of a type, or None for any other type."""
    cls = hints.class_of(hint)
    if not isinstance(cls, type) or hints.is_typeddict(cls):
        return None
    if issubclass(cls, dict):
        return {}
    if issubclass(cls, (bytes, bytearray)):
        return ""
    is_open_tuple = cls is tuple and typing.get_args(hint)[-1:] in ((), (...,))
    return [] if is_open_tuple or issubclass(cls, (list, set, frozenset, deque)) else None


def _options(hint: Any) -> Iterator[Any]:
    for option in hints.members(hint):
        if getattr(option, "__pydantic_root_model__", False):
            yield from _options(hints.fields(option)["root"])
        else:
            yield option


def _field(hint: Any, key: str) -> _Field | None:
    cls = hints.class_of(hint)
    if hints.is_model(cls) or hints.is_typeddict(cls):
        return _fields_by_key(hint).get(key)
    is_mapping = isinstance(cls, type) and issubclass(cls, dict)
    return _Field((Any, *typing.get_args(hint))[-1]) if is_mapping or hint is Any else None


@functools.lru_cache(maxsize=256)
def _fields_by_key(hint: Any) -> dict[Any, _Field]:
    cls = hints.class_of(hint)
    optional = hints.none_defaults(cls)
    found: dict[Any, _Field] = {
        name: _Field(annotation, name in optional and not any(m in (Any, hints.NoneType) for m in hints.members(annotation)))
        for name, annotation in hints.fields(hint).items()
    }
    if hints.is_msgspec(cls):
        return {key: found[name] for name, key in zip(cls.__struct_fields__, cls.__struct_encode_fields__, strict=True)}
    declared = getattr(cls, "__pydantic_fields__", {})
    return found | {f.validation_alias: found[name] for name, f in declared.items() if isinstance(f.validation_alias, str)}
