"""Resolves and classifies type annotations."""

from __future__ import annotations

import dataclasses
import datetime
import inspect
import os
import sys
import types
import typing
from collections import abc
from pathlib import Path
from typing import Any

NoneType = type(None)
SCALARS = frozenset({str, int, float, bool, NoneType})

KEY = object()
"""The step from a mapping to one of its keys."""

CONCRETE: dict[Any, type] = {
    **dict.fromkeys((abc.Iterable, abc.Collection, abc.Reversible, abc.Sequence, abc.MutableSequence), list),
    **dict.fromkeys((abc.Set, abc.MutableSet), set),
    **dict.fromkeys((abc.Mapping, abc.MutableMapping), dict),
    os.PathLike: Path,
}
"""The class that a handler receives for an abstract annotation."""

# Linters move these imports under TYPE_CHECKING, but their meaning is not in doubt.
_WELL_KNOWN = {c.__name__: c for c in (abc.Iterable, abc.Sequence, abc.MutableSequence, abc.Mapping, abc.MutableMapping)}

if sys.version_info >= (3, 14):
    import annotationlib

    def signature_of(fn: Any, *, follow_wrapped: bool = True) -> inspect.Signature:
        """Return a signature without failing on names that are not defined yet."""
        return inspect.signature(fn, follow_wrapped=follow_wrapped, annotation_format=annotationlib.Format.FORWARDREF)

    def _annotations_of(cls: type) -> dict[str, Any]:
        return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)

else:
    signature_of = inspect.signature
    _annotations_of = inspect.get_annotations


def resolve(annotation: Any, namespace: dict[str, Any], missing: set[str], local: abc.Mapping[str, Any] | None = None) -> Any:
    """Evaluate one annotation. Undefined names are treated as Any and added to `missing`."""
    if annotation is inspect.Parameter.empty:
        return Any
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    names = dict(local or {})
    while True:
        try:
            return typing.get_type_hints(holder, namespace, names)["value"]
        except NameError as e:
            if not e.name or e.name in names:
                return Any
            names[e.name] = _WELL_KNOWN.get(e.name, Any)
            if e.name not in _WELL_KNOWN:
                missing.add(e.name)
        except Exception:  # annotations are arbitrary expressions, such as a subscript of an undefined name
            return Any


def is_pydantic(cls: Any) -> bool:
    """Report whether a class is a Pydantic model, without importing Pydantic."""
    return isinstance(cls, type) and hasattr(cls, "model_validate") and hasattr(cls, "__pydantic_validator__")


def is_msgspec(cls: Any) -> bool:
    """Report whether a class is a msgspec struct, without importing msgspec."""
    return isinstance(cls, type) and hasattr(cls, "__struct_fields__") and hasattr(cls, "__struct_config__")


def is_typeddict(cls: Any) -> bool:
    """Report whether a class is a TypedDict from typing or typing_extensions."""
    return isinstance(cls, type) and issubclass(cls, dict) and hasattr(cls, "__total__")


def is_namedtuple(cls: Any) -> bool:
    """Report whether a class is a named tuple."""
    return isinstance(cls, type) and issubclass(cls, tuple) and hasattr(cls, "_fields")


def is_model(cls: Any) -> bool:
    """Report whether a class is a dataclass, a Pydantic model or a msgspec struct."""
    return isinstance(cls, type) and (hasattr(cls, "__dataclass_fields__") or is_pydantic(cls) or is_msgspec(cls))


def is_alias(hint: Any) -> bool:
    """Report whether a hint was declared with the `type` statement."""
    return type(typing.get_origin(hint) or hint).__name__ == "TypeAliasType"


def unwrap(hint: Any) -> Any:
    """Remove the wrappers that do not affect a value: Annotated, NewType, aliases, type variables and qualifiers."""
    origin = typing.get_origin(hint)
    args = typing.get_args(hint)
    if origin is typing.Annotated or getattr(origin, "_name", "") in ("Final", "Required", "NotRequired", "ReadOnly"):
        return unwrap(args[0])
    if is_alias(hint):
        alias = origin or hint
        value = resolve(alias.__value__, _globals_of(alias), set())
        return unwrap(_substitute(value, dict(zip(alias.__type_params__, args, strict=False))))
    if isinstance(hint, typing.TypeVar):
        return unwrap(hint.__bound__)
    if isinstance(hint, typing.NewType):
        return unwrap(hint.__supertype__)
    if isinstance(hint, dataclasses.InitVar):
        return unwrap(hint.type)
    if isinstance(hint, type) and hint is not object:
        return standard(hint)
    return Any if hint is None or hint is object or isinstance(hint, (str, typing.ForwardRef)) else hint


def standard(cls: type) -> Any:
    """Return the class of the `datetime` module that a test library has replaced with `cls`, or else `cls`.

    A replacement is a subclass that is installed in that module, or that counts the original's instances as its own.
    """
    original = next((base for base in cls.__mro__ if base.__module__ == "datetime" and hasattr(base, "min")), None)
    if original is None:
        return cls
    return original if getattr(datetime, original.__name__) is cls or isinstance(vars(original)["min"], cls) else cls


def members(hint: Any) -> list[Any]:
    """Return the members of a union, or the hint itself, unwrapped."""
    hint = unwrap(hint)
    if typing.get_origin(hint) in (typing.Union, types.UnionType):
        return [member for arg in typing.get_args(hint) for member in members(arg)]
    return [hint]


def class_of(hint: Any) -> Any:
    """Return the class of an unwrapped hint: `list` for `list[int]` and for `Sequence[int]`."""
    cls = typing.get_origin(hint) or hint
    return CONCRETE.get(cls, cls) if isinstance(cls, type) else cls


def fields(hint: Any) -> dict[str, Any]:
    """Return the resolved field annotations of a class, with its type arguments applied."""
    cls = class_of(hint)
    if is_pydantic(cls):
        return {name: field.annotation for name, field in cls.model_fields.items()}
    found = {}
    for base in reversed(cls.__mro__):
        nested = {name: value for name, value in vars(base).items() if isinstance(value, type)}
        local = {base.__name__: base, **nested, **{p.__name__: p for p in getattr(base, "__type_params__", ())}}
        for name, annotation in _annotations_of(base).items():
            found[name] = resolve(annotation, _globals_of(base), set(), local)
    variables = dict(zip(getattr(cls, "__parameters__", ()), typing.get_args(hint), strict=False))
    for base in getattr(cls, "__orig_bases__", ()):  # class Prices(Page[Decimal])
        inherited = zip(getattr(typing.get_origin(base), "__parameters__", ()), typing.get_args(base), strict=False)
        variables = {variable: _substitute(arg, variables) for variable, arg in inherited} | variables
    return {name: _substitute(field, variables) for name, field in found.items()}


def inside(options: list[Any], parent: Any, key: Any) -> list[Any]:
    """Return the annotations that apply to an item or field of a value, given those that apply to the value."""
    return [member for option in options for child in _child(option, parent, key) for member in members(child)]


def _child(hint: Any, parent: Any, key: Any) -> list[Any]:
    """Return the annotation of an item or field, or nothing if the hint does not describe the parent."""
    if hint is Any:
        return [Any]
    cls = class_of(hint)
    args = typing.get_args(hint)
    if is_typeddict(cls):
        return [str if key is KEY else fields(hint).get(key, Any)] if isinstance(parent, dict) else []
    if cls not in type(parent).__mro__:  # isinstance would accept, or raise for, protocols
        return []
    if is_model(cls) or is_namedtuple(cls):
        return [fields(hint).get(key if isinstance(key, str) else cls._fields[key], Any)]
    index = int(key is not KEY) if isinstance(parent, abc.Mapping) else key if isinstance(parent, tuple) and ... not in args else 0
    return [args[index] if index < len(args) else Any]


def classes(options: list[Any]) -> list[Any]:
    """Return the classes of the values that unwrapped annotations allow."""
    literals = [type(v) for option in options if class_of(option) is typing.Literal for v in typing.get_args(option)]
    return [dict if is_typeddict(cls) else cls for cls in map(class_of, options)] + literals


def none_defaults(cls: Any) -> set[str]:
    """Return the names of the fields whose default is None. They are optional, whatever their annotations say."""
    if is_namedtuple(cls):
        defaults = cls._field_defaults
    elif is_msgspec(cls):
        defaults = dict(zip(reversed(cls.__struct_fields__), reversed(cls.__struct_defaults__), strict=False))
    else:
        declared = getattr(cls, "__pydantic_fields__", None) or getattr(cls, "__dataclass_fields__", {})
        defaults = {name: field.default for name, field in declared.items()}
    return {name for name, default in defaults.items() if default is None}


def _globals_of(definition: Any) -> dict[str, Any]:
    return getattr(sys.modules.get(definition.__module__), "__dict__", {})


def _substitute(hint: Any, variables: dict[Any, Any]) -> Any:
    if isinstance(hint, typing.TypeVar):
        return variables.get(hint, hint)
    if variables and typing.get_origin(hint) and (parameters := getattr(hint, "__parameters__", ())):
        return hint[tuple(variables.get(p, p) for p in parameters)]
    return hint
