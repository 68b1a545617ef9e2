"""Writes values as JSON.

The format is frozen, because tasks are stored in it. Pydantic's own differs for bytes, durations and times, so
Pydantic encodes only its models and the types that are not listed here.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import json
import sys
from base64 import b64encode
from collections import deque
from collections.abc import Iterator, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from rowlock._values import hints, orm, refusals

DROPPED = b"[dropped: the result could not be encoded]"
"""Stored in place of a result. It is not JSON, and every SDK refuses to read it."""


class Encoder(json.JSONEncoder):
    """Encodes values. `model_options` are passed to the `model_dump` method of Pydantic models."""

    def __init__(self, **model_options: bool) -> None:
        super().__init__(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        self._model_options = model_options

    def dumps(self, value: Any) -> bytes:
        """Return the value as JSON, or raise a TypeError or ValueError that names the field at fault."""
        try:
            return self.write(value)
        except orm.NotLoaded:  # it names the field
            raise
        except (TypeError, ValueError) as e:
            message = refusals.explain(value, e, self.write)
            if message == str(e):
                raise
            error = TypeError if isinstance(e, TypeError) else ValueError
            raise error(message) from e

    def write(self, value: Any) -> bytes:
        """Like `dumps`, without the cost of explaining an error."""
        try:
            try:
                return self.encode(value).encode()
            except TypeError:  # the json module does not call `default` for keys
                return self.encode(self._with_plain_keys(value)).encode()
        except RecursionError:
            raise ValueError("the value is nested too deeply or contains itself") from None
        except UnicodeEncodeError:
            raise ValueError("a string contains an unpaired surrogate, which is not valid Unicode") from None

    def default(self, o: Any) -> Any:
        """Return the JSON representation of a value that is not a JSON type."""
        cls: Any = type(o)
        if isinstance(o, (date, time)):
            return o.isoformat()
        if isinstance(o, (UUID, Decimal, PurePath)):
            return str(o)
        if hints.is_model(cls):
            orm.load(o)
        if hints.is_pydantic(cls):
            return o.model_dump(mode="json", **self._model_options)
        if hints.is_msgspec(cls):
            import msgspec

            return msgspec.to_builtins(o)
        if dataclasses.is_dataclass(cls):
            return {field.name: getattr(o, field.name) for field in dataclasses.fields(o)}
        if isinstance(o, timedelta):
            return o.total_seconds()
        if isinstance(o, enum.Enum):
            return o.value
        if isinstance(o, (bytes, bytearray)):
            return b64encode(o).decode()
        if isinstance(o, (set, frozenset, deque)):
            return list(o)
        if isinstance(o, Mapping):
            return dict(o)
        if is_lazy_string(o):
            return str(o)
        if is_secret(o):
            raise TypeError(SECRET)
        if not isinstance(o, Iterator) and (adapter := _adapter(cls)):
            return adapter.dump_python(o, mode="json")
        raise refusals.UnsupportedType(f"a value of type {refusals.full_name(cls)} cannot be encoded as JSON")

    def _with_plain_keys(self, value: Any) -> Any:
        if value is None or isinstance(value, (str, int, float)):
            return value
        if isinstance(value, (list, tuple)):
            return [self._with_plain_keys(item) for item in value]
        if not isinstance(value, dict):
            return self._with_plain_keys(self.default(value))
        keys = [self._with_plain_keys(key) for key in value]
        if any(isinstance(key, (list, dict)) for key in keys) or len(set(keys)) < len(keys):
            raise TypeError("dictionary keys must encode as distinct strings or numbers")
        return dict(zip(keys, map(self._with_plain_keys, value.values()), strict=True))


SECRET = (
    "Pydantic masks secrets in JSON: send a reference to the secret, or reveal it with get_secret_value() or a field serializer"
)


def is_secret(value: Any) -> bool:
    """Report whether a value is one of Pydantic's secret types."""
    return hasattr(value, "get_secret_value")


def is_lazy_string(value: Any) -> bool:
    """Report whether a value is one of Django's lazy strings, without importing Django. Its promises can have other types too."""
    return isinstance(value, getattr(sys.modules.get("django.utils.functional"), "Promise", ())) and value == str(value)


@functools.lru_cache(maxsize=256)
def _adapter(cls: Any) -> Any:
    from pydantic import PydanticUserError, TypeAdapter

    try:
        return None if cls in (object, type) else TypeAdapter(cls)
    except PydanticUserError:
        return None


ENCODERS = (Encoder(by_alias=True), Encoder(by_alias=True, round_trip=True), Encoder(by_alias=False, round_trip=True))
"""The standard encoder, then alternatives for models that cannot read their own output (computed fields, one-way aliases)."""

dumps = ENCODERS[0].dumps


class KeyCollision(ValueError):
    """A value's JSON has a key twice, so that its reader would lose an entry."""


def is_plain(value: Any) -> bool:
    """Report whether a value consists of JSON's own types, with strings as keys. It must not contain itself."""
    scalars = hints.SCALARS
    pending = [value]
    for part in pending:  # it grows, because recursion would fail for values that the encoder accepts
        if type(part) is dict:
            for key, item in part.items():
                if type(key) is not str:
                    return False
                if type(item) not in scalars:
                    pending.append(item)
        elif type(part) is list:
            if not scalars.issuperset(map(type, part)):
                pending.extend(part)
        elif type(part) not in scalars:
            return False
    return True


def parse_distinct(data: bytes) -> Any:
    """Parse JSON, or raise KeyCollision."""
    return json.loads(data, object_pairs_hook=_distinct)


def _distinct(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(members := dict(pairs)) < len(pairs):
        raise KeyCollision('a dictionary has keys that are the same in JSON, as 1 and "1" are')
    return members


def dumps_distinct(value: Any) -> bytes:
    """Like `dumps`, but raise KeyCollision instead of losing an entry."""
    data = dumps(value)
    if not is_plain(value):
        parse_distinct(data)
    return data
