"""Verifies that a decoded value is the value that was sent.

The two must have the same classes and contents throughout. The only exception is a lossless conversion that the annotation asks
for, such as an int to `float`, a tuple to `list[int]` or a string to `UUID`.
"""

from __future__ import annotations

import dataclasses
import enum
import marshal
import typing
from collections import defaultdict, deque
from collections.abc import Mapping
from datetime import datetime, time
from decimal import Decimal
from typing import Any

from rowlock._values import hints
from rowlock._values.encode import SECRET, is_secret

PLACEHOLDERS = {"{{nominal_time}}": "2030-01-31T00:00:00Z", "{{nominal_unix}}": "1896048000", "{{nominal_date}}": "2030-01-31"}
"""Sample values for the placeholders that the server replaces in the payload of a schedule."""

_COLLECTIONS = (list, tuple, set, frozenset, deque)
_JSON = (str, int, float, bool, list, dict)
_KEY = object()  # the step from a mapping to one of its keys

_Path = tuple[tuple[Any, Any], ...]  # the decoded containers above a value, each with the key or index of the next


class AmbiguousError(ValueError):
    """A union was decoded as the wrong member. `member` is the class name of the right one."""

    def __init__(self, message: str, argument: str, member: str) -> None:
        super().__init__(message)
        self.argument, self.member = argument, member


def fill_placeholders(text: str) -> str:
    """Replace schedule placeholders with sample values."""
    for placeholder, sample in PLACEHOLDERS.items():
        text = text.replace(placeholder, sample)
    return text


def verify(name: str, sent: Any, received: Any, hint: Any) -> None:
    """Raise ValueError if the values differ. The message has types and locations but no values, which may be confidential."""
    _Comparison(name, hint).compare(sent, received, ())


class _Comparison:
    def __init__(self, name: str, hint: Any) -> None:
        self._name, self._hint = name, hint
        self._declared_cache: dict[Any, list[Any]] = {}

    def compare(self, sent: Any, received: Any, path: _Path) -> None:
        if type(sent) is not type(received):
            self._check_conversion(sent, received, path)
            if not (_both(sent, received, Mapping) or _both(sent, received, _COLLECTIONS)):
                return
        if hints.is_model(type(sent)):
            theirs = _state(received)
            for name, value in _state(sent).items():
                if name not in theirs:
                    self._fail((*path, (received, name)), "would be lost")
                self._children([(name, value, theirs[name])], received, path)
        elif isinstance(sent, (Mapping, *_COLLECTIONS)):
            if not _identical(sent, received):
                self._compare_items(sent, received, path)
        elif not _equal(sent, received):
            self._fail(path, f"would be lost. {SECRET}" if is_secret(sent) else "would arrive with a different value")

    def _compare_items(self, sent: Any, received: Any, path: _Path) -> None:
        if len(sent) != len(received):
            self._fail(path, "would arrive with a different number of items")
        if _both(sent, received, defaultdict) and sent.default_factory is not received.default_factory:
            self._fail(path, "would lose its default_factory")
        if _both(sent, received, deque) and sent.maxlen != received.maxlen:
            self._fail(path, "would lose its maxlen")
        if isinstance(sent, Mapping):
            self._children(((_KEY, a, b) for a, b in zip(sent, received, strict=True)), received, path)
            self._children(zip(received, sent.values(), received.values(), strict=True), received, path)
        elif isinstance(received, (set, frozenset)):
            twins = {item: item for item in received}
            for item in sent:
                # An item without an equal twin was converted, and any received item shows to what.
                twin = twins.get(item, _KEY) if isinstance(item, typing.Hashable) else _KEY
                self.compare(item, next(iter(received)) if twin is _KEY else twin, (*path, (received, 0)))
        else:
            self._children(zip(range(len(sent)), sent, received, strict=True), received, path)

    def _children(self, children: Any, parent: Any, path: _Path) -> None:
        for key, a, b in children:
            if not (type(a) is type(b) and type(a) in hints.SCALARS and a == b):
                self.compare(a, b, (*path, (parent, key)))

    def _check_conversion(self, sent: Any, received: Any, path: _Path) -> None:
        """Fail unless the annotation asks for the change of class and no information is lost."""
        ours, theirs = type(sent), type(received)
        declared = self._declared(path)
        member, chosen = (next((base for base in cls.__mro__ if base in declared), None) for cls in (ours, theirs))
        ambiguous = member is not None and member is not chosen
        if Any in declared:
            advice = f"annotate it as {ours.__name__}, or convert it to a JSON type"
        elif hints.is_model(ours) and hints.is_model(theirs) and ours not in declared:
            advice = f"add {ours.__name__} to the annotation"
        elif ambiguous:
            advice = "JSON cannot tell these types apart; use classes with a Literal field, or separate parameters"
        elif chosen is not None and _is_lossless(sent, received):
            return
        else:
            advice = "convert it, or change the annotation"
        message = f"{self._locate(path)} is of type {ours.__name__} but would arrive as {theirs.__name__}: {advice}"
        raise AmbiguousError(message, self._name, member.__name__) if member and ambiguous else ValueError(message)

    def _declared(self, path: _Path) -> list[Any]:
        """Return the classes that the annotation allows at a location."""
        # All items of a list or dictionary share one annotation, which is worth finding only once.
        shape = tuple(
            (type(p), k is _KEY if type(p) is list or (type(p) is dict and not isinstance(k, str)) else k) for p, k in path
        )
        if shape not in self._declared_cache:
            options = hints.members(self._hint)
            for parent, key in path:
                options = [member for option in options for child in _child(option, parent, key) for member in hints.members(child)]
            classes = [hints.class_of(option) for option in options]
            literals = [type(v) for option in options if hints.class_of(option) is typing.Literal for v in typing.get_args(option)]
            self._declared_cache[shape] = [dict if hints.is_typeddict(cls) else cls for cls in classes] + literals
        return self._declared_cache[shape]

    def _fail(self, path: _Path, problem: str) -> typing.NoReturn:
        raise ValueError(f"{self._locate(path)} {problem}")

    def _locate(self, path: _Path) -> str:
        steps = [" (a key)" if key is _KEY else f".{key}" if hints.is_model(type(p)) else f"[{key!r}]" for p, key in path]
        return self._name + "".join(steps)


def _child(hint: Any, parent: Any, key: Any) -> list[Any]:
    """Return the annotation of an item or field, or nothing if the hint does not describe the parent."""
    cls, args = hints.class_of(hint), typing.get_args(hint)
    if hints.is_typeddict(cls):
        return [str if key is _KEY else hints.fields(hint).get(key, Any)] if isinstance(parent, dict) else []
    if not _is_a(parent, cls):
        return [Any] if hint is Any else []
    if hints.is_model(cls) or hints.is_namedtuple(cls):
        return [hints.fields(hint).get(key if isinstance(key, str) else cls._fields[key], Any)]
    index = int(key is not _KEY) if isinstance(parent, Mapping) else key if isinstance(parent, tuple) and ... not in args else 0
    return [args[index] if index < len(args) else Any]


def _identical(a: Any, b: Any) -> bool:
    """Compare nested built-in values at C speed. Marshal distinguishes their classes and rejects subclasses."""
    try:
        return marshal.dumps(a, 2) == marshal.dumps(b, 2)
    except ValueError:
        return False


def _is_a(value: Any, cls: Any) -> bool:
    return cls in type(value).__mro__  # isinstance would accept, or raise for, protocols


def _both(a: Any, b: Any, cls: Any) -> bool:
    return isinstance(a, cls) and isinstance(b, cls)


def _is_lossless(sent: Any, received: Any) -> bool:
    if _both(sent, received, Mapping) or _both(sent, received, _COLLECTIONS):
        return True  # the items are compared next
    if _both(sent, received, (int, float)) or _both(sent, received, (bytes, bytearray)):
        return bool(sent == received)
    if type(sent) is dict and dataclasses.is_dataclass(received):
        return sent.keys() <= _state(received).keys()
    if type(sent) in _JSON or type(received) in _JSON:  # the caller passed the JSON form, or the handler asks for it
        return not any(isinstance(value, (bytes, bytearray)) for value in (sent, received))
    return not hints.is_model(type(sent)) and _equal(sent, received)


def _state(model: Any) -> dict[str, Any]:
    cls: Any = type(model)
    if hints.is_pydantic(cls):
        fields = {name: value for name, value in vars(model).items() if name in cls.model_fields}
        if cls.model_config.get("use_enum_values"):  # Pydantic does not apply this to defaults
            fields = {name: value.value if isinstance(value, enum.Enum) else value for name, value in fields.items()}
        # Private attributes that compare by identity, such as locks, are not data.
        private = {k: v for k, v in (model.__pydantic_private__ or {}).items() if not _is_opaque(v)}
        return fields | (model.__pydantic_extra__ or {}) | private
    names = cls.__struct_fields__ if hints.is_msgspec(cls) else [field.name for field in dataclasses.fields(cls)]
    return {name: getattr(model, name) for name in names}


def _is_opaque(value: Any) -> bool:
    comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
    return not (comparable or value is None or isinstance(value, enum.Enum))


def _equal(a: Any, b: Any) -> bool:
    if _both(a, b, (datetime, time)):  # the offset is sent, the name of the zone is not
        return bool(a.replace(tzinfo=None) == b.replace(tzinfo=None) and a.utcoffset() == b.utcoffset())
    if _both(a, b, Decimal):
        return bool(a.as_tuple() == b.as_tuple())
    if type(a) is str:
        return bool(a == b or fill_placeholders(a) == b)
    return bool(a == b)
