"""Records the standard types that JSON loses, and restores them where no annotation does.

A shape is a JSON object that describes one value. This format is stored with tasks: extend it, but never change it.

    type   the name of the value's class, if that is not the class of its JSON
    items  the shapes of its items, by key, field or index
    each   the shape of all its items, in place of `items`
    keys   the shapes of a dictionary's keys, as an object with `items` or `each`
    micros the microseconds of a timedelta that is too long for a float to hold them

For example, `[(1, Decimal(2))]` has the shape `{"each": {"type": "tuple", "items": {"1": {"type": "decimal"}}}}`.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path, PurePath
from typing import Any
from uuid import UUID

from rowlock._values import hints, orm
from rowlock._values.encode import dumps

Shape = dict[str, Any]

_COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset, "deque": deque}
_LEAVES: dict[str, Any] = {
    "decimal": Decimal,
    "uuid": UUID,
    "bytes": bytes,
    "bytearray": bytearray,
    "datetime": hints.standard(datetime),  # before its base class
    "date": hints.standard(date),
    "time": hints.standard(time),
    "timedelta": timedelta,
    "path": PurePath,
}
_SCALAR_KEYS: dict[str, Any] = {"bool": bool, "int": int, "float": float, "none": hints.NoneType}
_SEQUENCES = (list, *_COLLECTIONS.values())

_INEXACT_DAYS = 2**32 // 86400  # from here on, a float of seconds may lose a microsecond
_LARGEST_RECORD = 16  # a dictionary up to this size names its items, so that an operator can add one of another type


def shape_of(sent: Any, received: Any) -> Shape:
    """Return the shape of a value, without the parts that have arrived with their classes. It is empty if all have."""
    if type(sent) in hints.SCALARS:
        return {}
    if hints.is_model(type(sent)):
        fields = orm.field_names(type(sent)) if type(sent) is type(received) else ()
        return _named((name, shape_of(getattr(sent, name, None), getattr(received, name, None))) for name in fields)
    if isinstance(sent, Mapping):
        return _mapping_shape(sent, received) if isinstance(received, dict) else {}

    shape = _class_shape(sent, received, _COLLECTIONS)
    if isinstance(sent, _SEQUENCES) and isinstance(received, _SEQUENCES):
        shape |= _shared([(str(i), shape_of(a, b)) for i, (a, b) in enumerate(zip(sent, received, strict=False))])
    return shape


def _mapping_shape(sent: Mapping[Any, Any], received: dict[Any, Any]) -> Shape:
    keys = []
    items = []
    for (key, item), (received_key, received_item) in zip(sent.items(), received.items(), strict=False):
        text = _text_of(received_key)
        keys.append((text, _class_shape(key, received_key, _SCALAR_KEYS)))
        items.append((text, shape_of(item, received_item)))
    shape = _shared(items) if len(items) > _LARGEST_RECORD else _named(items)
    return shape | {"keys": key_shapes} if (key_shapes := _shared(keys)) else shape


def _class_shape(sent: Any, received: Any, classes: dict[str, Any]) -> Shape:
    if type(sent) is timedelta and sent.microseconds and abs(sent.days) >= _INEXACT_DAYS:
        return {"type": "timedelta", "micros": sent.microseconds}
    if type(sent) is type(received):
        return {}
    return next(({"type": name} for table in (classes, _LEAVES) for name, cls in table.items() if isinstance(sent, cls)), {})


def _named(items: Iterable[tuple[str, Shape]]) -> Shape:
    found = {key: shape for key, shape in items if shape}
    return {"items": found} if found else {}


def _shared(items: list[tuple[str, Shape]]) -> Shape:
    first = items[0][1] if items else {}
    return {"each": first} if first and all(shape == first for _, shape in items) else _named(items)


def _text_of(key: Any) -> str:
    """Return a key as JSON spells it."""
    return key if type(key) is str else next(iter(json.loads(dumps({key: 0}))))


def restore(value: Any, shape: Shape, hint: Any, read: Callable[[Any, Any], Any]) -> Any:
    """Return a value that its annotation has read, with the types of a shape. Raise ValueError if the shape does not fit.

    `read` converts JSON to a class. Someone may have edited the JSON, so an item that is absent or null is skipped.
    """
    try:
        return _Restorer(read).value(value, shape, hints.members(hint))
    except (TypeError, AttributeError, LookupError, OverflowError, RecursionError):
        raise ValueError("it does not fit the types with which it was sent") from None


class _Restorer:
    """Walks a value, its shape and its annotations together. `options` are the annotations that apply to a part."""

    def __init__(self, read: Callable[[Any, Any], Any]) -> None:
        self._read = read
        self._options: dict[Any, list[Any]] = {}  # keeps the lists alive whose IDs are in its keys

    def value(self, value: Any, shape: Shape, options: list[Any]) -> Any:
        if value is None:
            return value
        name = None if _is_declared(value, options) else shape.get("type")
        if name in _LEAVES or ("micros" in shape and isinstance(value, timedelta)):
            return self._leaf(value, shape)
        if hints.is_model(type(value)):
            return self._model(value, shape, options)
        if isinstance(value, (set, frozenset)) and "items" in shape and Any in self._inside(options, value, 0):
            raise ValueError("a set whose items have several types needs an annotation for them")  # it has lost their order
        if isinstance(value, _SEQUENCES):
            items = [self._item(value, i, item, _part(shape, str(i)), options) for i, item in enumerate(value)]
            cls: Any = _COLLECTIONS[name] if name else type(value)
            return cls._make(items) if hints.is_namedtuple(cls) else cls(items)
        if name:
            raise TypeError(name)
        return self._mapping(value, shape, options) if isinstance(value, dict) else value

    def _item(self, parent: Any, key: Any, item: Any, shape: Shape | None, options: list[Any]) -> Any:
        return self.value(item, shape, self._inside(options, parent, key)) if shape else item

    def _inside(self, options: list[Any], parent: Any, key: Any) -> list[Any]:
        """Resolve annotations once for all the items of a list."""
        place = id(options), type(parent), None if type(parent) is list else key
        if place not in self._options:
            self._options[place] = hints.inside(options, parent, key)
        return self._options[place]

    def _leaf(self, value: Any, shape: Shape) -> Any:
        name = shape["type"]
        if micros := shape.get("micros"):
            seconds = value.total_seconds() if isinstance(value, timedelta) else value
            return timedelta(seconds=round(seconds - micros / 1e6), microseconds=micros)
        try:
            return self._read(value, Path if name == "path" else _LEAVES[name])
        except ValueError as e:
            raise ValueError(f"it was sent with the type {name}: {e}") from None

    def _model(self, model: Any, shape: Shape, options: list[Any]) -> Any:
        assign: Any = object.__setattr__  # the model may be frozen
        if hints.is_msgspec(type(model)):
            from msgspec.structs import force_setattr as assign
        for name in orm.field_names(type(model)):
            if part := _part(shape, name):
                assign(model, name, self._item(model, name, getattr(model, name), part, options))
        return model

    def _mapping(self, mapping: dict[Any, Any], shape: Shape, options: list[Any]) -> Any:
        key_options = self._inside(options, mapping, hints.KEY)
        restored = {}
        for key, item in mapping.items():
            text = _text_of(key)
            key_shape = _part(shape.get("keys", {}), text) or {}
            typed_key = self._key(key, key_shape) if key_shape.get("type") and not _is_declared(key, key_options) else key
            restored[typed_key] = self._item(mapping, key, item, _part(shape, text), options)
        if len(restored) < len(mapping):
            raise ValueError("two of its keys are equal in the type with which they were sent")
        if type(mapping) is dict:
            return restored
        mapping.clear()  # keeps its class, and the factory of a defaultdict
        mapping.update(restored)
        return mapping

    def _key(self, text: str, shape: Shape) -> Any:
        if (name := shape["type"]) not in _SCALAR_KEYS:
            return self._leaf(json.loads(text) if name == "timedelta" else text, shape)
        if not isinstance(key := json.loads(text), _SCALAR_KEYS[name]):
            raise TypeError(name)
        return key


def _part(shape: Shape, key: str) -> Shape | None:
    part: Shape | None = shape.get("each") or shape.get("items", {}).get(key)
    return part


def _is_declared(value: Any, options: list[Any]) -> bool:
    """Report whether an annotation has chosen a value's class. Any, and a class that cannot be read, leave plain JSON."""
    return Any not in options and (type(value) not in (str, int, float, list, dict) or type(value) in hints.classes(options))
