"""Encodes the arguments and results of Django tasks.

Django's `normalize_json` decides which values are valid. It accepts some that strict JSON lacks: NaN, infinity, unpaired surrogates
and keys that are not strings.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from rowlock import InvalidError
from rowlock._values import compare, layout, shapes
from rowlock._values.encode import DROPPED, ENCODERS, KeyCollision, is_plain, parse_distinct
from rowlock._values.hints import signature_of
from rowlock._values.typed import read

if TYPE_CHECKING:
    from django.tasks import Task


def dumps(value: Any) -> bytes:
    """Encode a normalized value, if necessary with the extensions to JSON that Python reads."""
    try:
        return ENCODERS[0].write(value)
    except ValueError:
        return json.dumps(value, separators=(",", ":")).encode()


def result(value: Any) -> bytes | None:
    """Encode a normalized return value. A worker stores bytes unchanged."""
    if value is None:
        return None
    data = dumps(value)
    try:
        if not is_plain(value):
            parse_distinct(data)
    except KeyCollision:
        return DROPPED
    return data


def payload(task: Task, args: list[Any], kwargs: dict[str, Any], using: dict[str, Any]) -> bytes:
    """Encode a call with normalized arguments, and the types of their keys. Raise TypeError if the function cannot take them."""
    signature_of(task.func, follow_wrapped=False).bind(*[None] * task.takes_context, *args, **kwargs)
    data = dumps({"args": args, "kwargs": kwargs, "using": using})
    received = json.loads(data)
    marks = {}
    for name, value in (("args", args), ("kwargs", kwargs)):
        difference = compare.difference(name, value, received[name], Any)
        if difference.effect is compare.Effect.LOST:  # keys that collide, such as 1 and "1"
            raise InvalidError(f"cannot enqueue {task.module_path}: {difference.message}")
        if difference.effect is compare.Effect.CHANGED:
            marks[name] = [shapes.shape_of(value, received[name])]
    return layout.with_marks(data, marks)


def call(data: bytes) -> dict[str, Any]:
    """Decode the result of `payload`."""
    marks = layout.take_marks(fields := json.loads(data))
    return {name: read(value, Any, marks.get(name, ())) for name, value in fields.items()}
