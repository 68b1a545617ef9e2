"""Writes and reads payloads without a function. The items of a dictionary count as arguments that have no annotations."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from rowlock._values import layout, shapes
from rowlock._values.encode import dumps, is_plain, parse_distinct
from rowlock._values.typed import read


def dump_payload(payload: Any) -> bytes:
    """Encode a payload, or raise TypeError or ValueError. Other classes than the standard ones are sent as their JSON."""
    data = dumps(payload)
    if is_plain(payload):
        return data
    fields = parse_distinct(data)
    if not isinstance(payload, Mapping):
        return data

    items = dict(zip(fields, (item for _, item in payload.items()), strict=True))
    given = layout.take_marks(fields)  # the payload is that of another task, whose marks still apply
    found = {name: [shape] for name in fields if name not in given and (shape := shapes.shape_of(items[name], fields[name]))}
    if not found:
        return data
    if layout.TYPES in fields:
        raise ValueError(f"the key {layout.TYPES} is reserved")
    for name, marks in found.items():
        read(fields[name], Any, marks)  # raises if a worker would
    return layout.with_marks(dumps(fields), given | found)


def load_payload(data: bytes, into: Any = Any) -> Any:
    """Decode a payload into a type, or else so that `dump_payload` sends it again with the same types.

    In that case, marks that only an annotation can apply, or that do not fit, remain under their key.
    """
    if not data:
        return None
    marks = layout.take_marks(payload := json.loads(data))
    if into is not Any or not marks:
        return read(payload, into)

    for name in [name for name in marks if name in payload and len(marks[name]) == 1]:
        with suppress(ValueError):
            if shapes.shape_of(restored := read(payload[name], Any, marks[name]), payload[name]):
                payload[name] = restored
                del marks[name]
    return payload | {layout.TYPES: marks} if marks else payload
