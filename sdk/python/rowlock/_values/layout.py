"""Tells the two layouts of a payload apart: a model as a whole, and arguments by name.

A function whose only parameter is a model uses the first. A second parameter switches it to the other, so during a deploy, workers
get both. Payloads have no marker, because other languages read them.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from rowlock._values import hints
from rowlock._values.encode import ENCODERS, dumps
from rowlock._values.typed import Marks, MarksByName, Type, is_record

TYPES = "$types"
"""A payload key that is present only if an argument would otherwise be misread. It maps the names of arguments to their marks."""


def take_marks(payload: Any) -> dict[str, Marks]:
    """Remove the marks from a parsed payload, and return them."""
    marks = payload.get(TYPES) if isinstance(payload, dict) else None
    if isinstance(marks, dict) and all(isinstance(each, list) for each in marks.values()):
        del payload[TYPES]
        return marks
    return {}


def with_marks(data: bytes, marks: MarksByName) -> bytes:
    """Add marks to a payload. One that is not an object with members has no place for them."""
    return data[:-1] + b"," + dumps({TYPES: marks})[1:] if marks and data.startswith(b'{"') else data


def is_by_name(name: str, payload: dict[str, Any], model: Type) -> bool:
    """Report whether the key of a parameter holds an object, or another value of its model, and the model declares no key."""
    if name not in payload or not (declared := set(_declared_keys(model.hint))).isdisjoint(payload):
        return False
    if not (isinstance(payload[name], dict) or accepts(model, payload[name])):
        return False
    # A model with its own serializer, or one that takes any key, writes keys that it does not declare.
    with suppress(Exception):  # including those of the program's own validators
        record = model.read(payload)
        return bool(declared) if isinstance(record, dict) else payload.keys() not in _written_keys(record)
    return True


def accepts(model: Type, value: Any) -> bool:
    """Report whether a value is valid for a type."""
    with suppress(Exception):  # including those of the program's own validators
        model.read(value)
        return True
    return False


def declares(model: Type, key: str) -> bool:
    """Report whether a model in a type has a field with this key."""
    return key in _declared_keys(model.hint)


def share_a_model(a: Type, b: Type) -> bool:
    """Report whether two types have a model in common."""
    return any(is_record(member) and member in hints.members(b.hint) for member in hints.members(a.hint))


def read_whole(payload: dict[str, Any], model: Type, marks: Marks) -> tuple[Any] | None:
    """Read an entire payload as one value, provided that its type has a field for every key."""
    try:
        record = model.read(payload, marks)
        if isinstance(record, dict):  # a TypedDict keeps unknown keys
            keys = {key for member in hints.members(model.hint) if hints.is_typeddict(member) for key in hints.fields(member)}
        else:
            keys = set(_declared_keys(type(record))).union(*_written_keys(record))
    except (TypeError, ValueError):
        return None
    return (record,) if payload.keys() <= keys else None


def _written_keys(record: Any) -> list[set[str]]:
    return [set(json.loads(encoder.dumps(record))) for encoder in ENCODERS]


def _declared_keys(hint: Any) -> Iterator[str]:
    """Yield the keys under which the models in a type read or write their fields."""
    for member in hints.members(hint):
        cls = hints.class_of(member)
        if getattr(cls, "__pydantic_root_model__", False):
            yield from _declared_keys(hints.fields(cls)["root"])
        elif hints.is_pydantic(cls):
            yield from _pydantic_keys(cls)
        elif hints.is_msgspec(cls):
            yield from filter(None, (*cls.__struct_encode_fields__, cls.__struct_config__.tag_field))
        elif is_record(cls):
            yield from hints.fields(member)


def _pydantic_keys(cls: Any) -> Iterator[str]:
    for name, computed in cls.model_computed_fields.items():
        yield computed.alias or name
    for name, field in cls.model_fields.items():
        yield from (name, field.serialization_alias or name)
        for alias in getattr(field.validation_alias, "choices", [field.validation_alias or name]):
            yield getattr(alias, "path", [alias])[0]
