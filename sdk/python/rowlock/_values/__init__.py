"""Converts arguments and results to and from JSON.

`encode` writes a value according to its class, `decode` reads it according to an annotation, and `fallback` reads results that
only version 0.2.0 accepted. `compare` finds what the round trip changes, and `shapes` records the standard types that it loses.
`typed` combines them. `signature` applies that to a function, whose payload has one of the two forms in `layout`, and `stored` to
a single value. `orm` loads database rows before they are encoded, and `nulls` lets models read their own defaults. `refusals`
explains why a value cannot be encoded.
"""

from __future__ import annotations

import json
from typing import Any

from rowlock._values.encode import DROPPED, dumps
from rowlock._values.fallback import Mismatch, convert
from rowlock._values.layout import take_marks
from rowlock._values.orm import advise
from rowlock._values.typed import read

__all__ = ["DROPPED", "Mismatch", "advise", "convert", "dumps", "is_json", "load_payload", "loads"]


def loads(data: bytes, into: Any = Any) -> Any:
    """Decode JSON into the given type. Empty data decodes to None."""
    return read(json.loads(data), into) if data else None


def load_payload(data: bytes, into: Any = Any) -> Any:
    """Like `loads`. The key `$types` remains only in plain JSON, which the caller may edit and send again."""
    if not data or into is Any:
        return loads(data)
    take_marks(payload := json.loads(data))
    return read(payload, into)


def is_json(data: bytes) -> bool:
    """Report whether the data is valid JSON."""
    try:
        json.loads(data)
    except ValueError:
        return False
    return True
