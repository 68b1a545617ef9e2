"""Converts arguments and results to and from JSON.

`encode` writes a value according to its class, `decode` reads it according to an annotation, and `fallback` reads results that
only version 0.2.0 accepted. `compare` finds what the round trip changes, and `shapes` records the standard types that it loses.
`typed` combines them. `signature` applies that to a function, whose payload has one of the two forms in `layout`, `by_kind` to
a payload without a function, `stored` to a single value, and `results` to a task's result.
`orm` loads database rows before they are encoded, and `nulls` repairs the nulls that annotations refuse. `refusals` explains why a
value cannot be encoded.
"""

from __future__ import annotations

import json
from typing import Any

from rowlock._base_errors import InvalidError
from rowlock._values.by_kind import dump_payload, load_payload
from rowlock._values.encode import DROPPED, dumps, dumps_distinct
from rowlock._values.fallback import Mismatch, convert
from rowlock._values.orm import advise
from rowlock._values.typed import read_stored

__all__ = [
    "DROPPED",
    "Mismatch",
    "advise",
    "convert",
    "dump_payload",
    "dumps",
    "dumps_distinct",
    "is_json",
    "load_payload",
    "loads",
    "refuse_dropped",
]


def loads(data: bytes, into: Any = Any) -> Any:
    """Decode JSON into the given type. Empty data decodes to None."""
    return read_stored(json.loads(data), into) if data else None


def refuse_dropped(what: str, data: bytes) -> None:
    """Raise InvalidError if the data stands for a dropped result."""
    if data == DROPPED:
        raise InvalidError(f"the result of {what} was dropped, because it was too large or not encodable")


def is_json(data: bytes) -> bool:
    """Report whether the data is valid JSON."""
    try:
        json.loads(data)
    except ValueError:
        return False
    return True
