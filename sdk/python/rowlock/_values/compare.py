"""Finds the difference between a value that is sent and the value that is decoded from its JSON.

Values are compared, not their classes. A lossless conversion that the annotation asks for, such as an int to `float`, a tuple to
`list[int]` or a string to `UUID`, is not a difference.
"""

from __future__ import annotations

import dataclasses
import enum
import marshal
from collections import deque
from collections.abc import Iterable, Mapping
from datetime import datetime, time, timedelta
from decimal import Decimal
from typing import Any

from rowlock._values import hints, orm
from rowlock._values.encode import SECRET, dumps, is_lazy_string, is_secret
from rowlock._values.hints import KEY

PLACEHOLDERS = {"{{nominal_time}}": "2030-01-31T00:00:00Z", "{{nominal_unix}}": "1896048000", "{{nominal_date}}": "2030-01-31"}
"""Sample values for the placeholders that the server replaces in the payload of a schedule."""

_COLLECTIONS = (list, tuple, set, frozenset, deque)
_JSON = (str, int, float, bool, list, dict)

_Path = tuple[tuple[Any, Any], ...]  # the decoded containers above a value, each with the key or index of the next


class Effect(enum.IntEnum):
    """What encoding and decoding do to a value, from best to worst."""

    NONE = 0
    EQUAL = 1
    """It arrives equal, but with another class, as an OrderedDict arrives as a dict."""
    CHANGED = 2
    """It arrives in another form with the same information, as a UUID arrives as a string."""
    LOST = 3
    """Some of its information does not arrive."""


@dataclasses.dataclass
class Difference:
    """The worst effect on any part of a value."""

    effect: Effect = Effect.NONE
    message: str = ""
    """It has types and locations but no values, which may be confidential."""
    cls: type | None = None
    """The class of the affected part."""
    member: str = ""
    """The class name of the right member of the first union that was decoded as a wrong one."""


def fill_placeholders(text: str) -> str:
    """Replace schedule placeholders with sample values."""
    for placeholder, sample in PLACEHOLDERS.items():
        text = text.replace(placeholder, sample)
    return text


def difference(name: str, sent: Any, received: Any, hint: Any) -> Difference:
    """Compare two values. `name` stands for them in the message."""
    comparison = _Comparison(name, hint)
    comparison.compare(sent, received, ())
    return comparison.found


class _Comparison:
    def __init__(self, name: str, hint: Any) -> None:
        self.found = Difference()
        self._name = name
        self._hint = hint
        self._declared_cache: dict[Any, list[Any]] = {}

    def compare(self, sent: Any, received: Any, path: _Path) -> None:
        before = self.found.effect
        self._compare(str(sent) if is_lazy_string(sent) else sent, received, path)
        if before < self.found.effect is Effect.LOST and _equal(sent, received, exactly=False):
            self.found.effect = Effect.CHANGED  # the value's own equality ignores the part that differs

    def _compare(self, sent: Any, received: Any, path: _Path) -> None:
        if type(sent) is not type(received):
            self._compare_classes(sent, received, path)
        elif hints.is_model(type(sent)):
            self._compare_fields(sent, received, path)
        elif _are_containers(sent, received):
            if not _identical(sent, received):
                self._compare_items(sent, received, path)
        elif is_secret(sent) and sent != received:
            self._report(Effect.LOST, sent, path, f"would be lost. {SECRET}")
        elif not (equal := _equal(sent, received)):
            effect, verb = (Effect.CHANGED, "may") if equal is None else (Effect.LOST, "would")
            self._report(effect, sent, path, f"{verb} arrive with a different value")

    def _compare_classes(self, sent: Any, received: Any, path: _Path) -> None:
        """Compare values of different classes."""
        ours = type(sent)
        theirs = type(received)
        declared = self._declared(path)
        member, chosen = (next((base for base in cls.__mro__ if base in declared), None) for cls in (ours, theirs))
        ambiguous = member is not None and member is not chosen
        if Any in declared:
            annotate = f"name {ours.__name__} in the annotation of its container" if path else f"annotate it as {ours.__name__}"
            advice = f"{annotate}, or convert it to a JSON type"
        elif hints.is_model(ours) and hints.is_model(theirs) and ours not in declared:
            advice = f"add {ours.__name__} to the annotation"
        elif ambiguous:
            advice = "JSON cannot tell these types apart; use classes with a Literal field, or separate parameters"
        else:
            advice = "" if chosen is not None and _is_conversion(sent, received) else "convert it, or change the annotation"
        if member is not None and ambiguous:
            self.found.member = self.found.member or member.__name__
        if _are_containers(sent, received):
            self._compare_items(sent, received, path)
        if not advice or self.found.effect is Effect.LOST:
            return
        effect = self._effect(sent, received, path)
        if effect is Effect.LOST and _is_masked(sent):
            advice = SECRET
        self._report(effect, sent, path, f"is of type {ours.__name__} but would arrive as {theirs.__name__}: {advice}")

    def _effect(self, sent: Any, received: Any, path: _Path) -> Effect:
        """Return the effect of a change of class. The items of containers are compared separately."""
        if _equal(sent, received):
            return Effect.CHANGED if _has_named_items(sent) else Effect.EQUAL
        if _are_containers(sent, received):
            return Effect.CHANGED
        if _is_masked(sent):
            return Effect.LOST
        if (text := _json(sent)) is not None and text == _json(received):
            return Effect.CHANGED
        if not hints.is_model(type(received)):
            return Effect.LOST if _is_narrowed(sent, received) else Effect.CHANGED
        fields = _Comparison(self._name, self._hint)
        fields._compare_fields(sent, received, path)
        return max(Effect.CHANGED, fields.found.effect)

    def _compare_fields(self, sent: Any, received: Any, path: _Path) -> None:
        theirs = _state(received)
        ours = _state(sent) if hints.is_model(type(sent)) else sent if isinstance(sent, Mapping) else {}
        for name, value in ours.items():
            if name in theirs:
                before = self.found.effect
                self._children([(name, value, theirs[name])], received, path)
                if before < self.found.effect is Effect.LOST and _is_by_design(sent, received, name):
                    self.found.effect = Effect.CHANGED
            elif name not in _aliases(received):
                self._report(Effect.LOST, value, (*path, (received, name)), "would be lost")
        if type(sent) is type(received) and hints.is_pydantic(type(sent)):
            self._compare_unsent(sent, received, path)

    def _compare_unsent(self, sent: Any, received: Any, path: _Path) -> None:
        """Compare what a Pydantic model declares but does not encode, because it is not in the `__dict__` or not a field."""
        for name in type(sent).model_fields:
            if name in vars(sent) or name not in vars(received):
                continue
            if not hasattr(sent, name):
                self._report(Effect.CHANGED, sent, (*path, (received, name)), "is missing, and would arrive with its default")
            elif not _equal(getattr(sent, name), vars(received)[name]):
                self._report(Effect.LOST, sent, (*path, (received, name)), "would be replaced by its default")
        for name in orm.relationships(sent):
            self._report(Effect.CHANGED, sent, (*path, (received, name)), "is a relationship, and would arrive empty")

    def _compare_items(self, sent: Any, received: Any, path: _Path) -> None:
        is_set = isinstance(received, (set, frozenset))
        if len(sent) != len(received):  # a set drops only duplicates
            self._report(Effect.CHANGED if is_set else Effect.LOST, sent, path, "would arrive with a different number of items")
        if is_set:
            self._compare_members(sent, received, path)
        elif isinstance(sent, Mapping):
            self._children(((KEY, a, b) for a, b in zip(sent, received, strict=False)), received, path)
            self._children(zip(received, sent.values(), received.values(), strict=False), received, path)
        else:
            self._children(zip(range(len(sent)), sent, received, strict=False), received, path)

    def _compare_members(self, sent: Any, received: Any, path: _Path) -> None:
        """Compare each item with the member of a set that is equal or has the same JSON."""
        members = {item: item for item in received}
        converted = []
        for item in sent:
            try:
                self._children([(0, item, members[item])], received, path)
            except (KeyError, TypeError):
                converted.append(item)
        by_json = {_json(item): item for item in received} if converted else {}
        for item in converted:
            # Without such a member, any other shows what the item was converted to, but not whether it lost data.
            twin = by_json.get(_json(item), KEY)
            if twin is KEY and _are_containers(item, next(iter(received))):
                self._report(Effect.CHANGED, item, (*path, (received, 0)), "may arrive with a different value")
            else:
                self.compare(item, next(iter(received)) if twin is KEY else twin, (*path, (received, 0)))

    def _children(self, children: Iterable[tuple[Any, Any, Any]], parent: Any, path: _Path) -> None:
        for key, a, b in children:
            if not (type(a) is type(b) and type(a) in hints.SCALARS and a == b):
                self.compare(a, b, (*path, (parent, key)))

    def _declared(self, path: _Path) -> list[Any]:
        """Return the classes that the annotation allows at a location."""
        # All items of a list or dictionary share one annotation, which is worth finding only once.
        shape = tuple(
            (type(p), k is KEY if type(p) is list or (type(p) is dict and not isinstance(k, str)) else k) for p, k in path
        )
        if shape not in self._declared_cache:
            options = hints.members(self._hint)
            for parent, key in path:
                options = hints.inside(options, parent, key)
            self._declared_cache[shape] = hints.classes(options)
        return self._declared_cache[shape]

    def _report(self, effect: Effect, sent: Any, path: _Path, problem: str) -> None:
        if effect > self.found.effect:
            self.found = Difference(effect, f"{self._locate(path)} {problem}", type(sent), self.found.member)

    def _locate(self, path: _Path) -> str:
        steps = [" (a key)" if key is KEY else f".{key}" if hints.is_model(type(p)) else f"[{key!r}]" for p, key in path]
        return self._name + "".join(steps)


def _identical(a: Any, b: Any) -> bool:
    """Compare nested built-in values at C speed. Marshal distinguishes their classes and rejects subclasses."""
    try:
        return marshal.dumps(a, 2) == marshal.dumps(b, 2)
    except ValueError:
        return False


def _both(a: Any, b: Any, cls: Any) -> bool:
    return isinstance(a, cls) and isinstance(b, cls)


def _are_containers(a: Any, b: Any) -> bool:
    return _both(a, b, Mapping) or _both(a, b, _COLLECTIONS)


def _has_named_items(value: Any) -> bool:
    """Report whether a value is a named tuple, or one of the built-in kind such as `time.struct_time`."""
    return hints.is_namedtuple(type(value)) or (isinstance(value, tuple) and hasattr(value, "n_fields"))


def _json(value: Any) -> bytes | None:
    try:
        return dumps(value)
    except (TypeError, ValueError):  # only the model that contains the value can encode it
        return None


def _is_narrowed(sent: Any, received: Any) -> bool:
    """Report whether a value lost information when it was read as another type with different JSON."""
    if _both(sent, received, (int, float, Decimal)):
        return bool(received not in (sent, Decimal(str(float(sent)))) if isinstance(sent, float) else received != sent)
    return received is None or isinstance(received, (bytes, bytearray)) or isinstance(sent, type(received))


def _is_masked(value: Any) -> bool:
    """Report whether a value contains a secret that Pydantic masks in JSON."""

    def has_secret(part: Any) -> bool:
        if hints.is_model(type(part)):
            part = _state(part)
        parts = part.values() if isinstance(part, Mapping) else part if isinstance(part, _COLLECTIONS) else ()
        return is_secret(part) or any(map(has_secret, parts))

    return has_secret(value) and b'"**********"' in (_json(value) or b'"**********"')


def _is_conversion(sent: Any, received: Any) -> bool:
    """Report whether an annotation may ask for a change of class."""
    if _are_containers(sent, received):
        return True
    if _both(sent, received, (int, float)) or _both(sent, received, (bytes, bytearray)):
        return bool(sent == received)
    if isinstance(sent, Mapping) and dataclasses.is_dataclass(received):
        return sent.keys() <= _state(received).keys()
    if isinstance(sent, (*_JSON, Mapping)) or type(received) in _JSON:  # one side is the JSON form of the other
        return not any(isinstance(value, (bytes, bytearray)) for value in (sent, received))
    return not hints.is_model(type(sent)) and bool(_equal(sent, received))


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


def _is_by_design(sent: Any, received: Any, name: str) -> bool:
    """Report whether a Pydantic model asks for an attribute to differ: a serializer rounds it, or each instance creates its own."""
    cls: Any = type(sent)
    if not hints.is_pydantic(cls) or type(received) is not cls:
        return False
    if name not in cls.model_fields:
        return getattr(cls.__private_attributes__.get(name), "default_factory", None) is not None
    is_scalar = isinstance(getattr(sent, name), (float, Decimal, datetime, time, timedelta))
    return is_scalar and not cls.model_fields[name].exclude and _json(sent) == _json(received)


def _aliases(model: Any) -> set[str]:
    cls: Any = type(model)
    if hints.is_pydantic(cls):
        return {field.alias for field in cls.model_fields.values()}
    return set(cls.__struct_encode_fields__) if hints.is_msgspec(cls) else set()


def _is_opaque(value: Any) -> bool:
    comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
    return not (comparable or value is None or isinstance(value, enum.Enum))


def _equal(a: Any, b: Any, *, exactly: bool = True) -> bool | None:
    """Report whether two values are equal, or return None if they cannot be compared. `exactly` includes offsets and digits."""
    if exactly and _both(a, b, (datetime, time)):  # the offset is sent, the name of the zone is not
        return bool(a.replace(tzinfo=None) == b.replace(tzinfo=None) and a.utcoffset() == b.utcoffset())
    if exactly and _both(a, b, Decimal):
        return bool(a.as_tuple() == b.as_tuple())
    if isinstance(a, str) and isinstance(b, str) and fill_placeholders(a) == b:
        return True
    try:
        return bool(a == b or (a != a and b != b)) or (None if _is_opaque(a) else False)  # NaN is unequal to itself
    except (TypeError, ValueError, ArithmeticError):  # a NumPy array has no truth value
        return None
