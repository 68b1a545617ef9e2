"""Converts parsed JSON to the type of an annotation with Pydantic's TypeAdapter.

Annotations are first rewritten where Pydantic's defaults differ from the payload format (see `encode`), coerce between JSON types,
or reject a type that tasks may use. Importing Pydantic takes about 100 ms, so this module is imported on first use.
"""

import contextlib
import copy
import dataclasses
import enum
import functools
import json
import typing
from base64 import b64decode
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import PurePath
from typing import Annotated, Any, Literal

import pydantic
from pydantic import AfterValidator, BeforeValidator, PlainValidator, TypeAdapter, ValidationError, WrapValidator
from pydantic_core import CoreSchema, core_schema
from typing_extensions import TypedDict

from rowlock._values import hints, nulls
from rowlock._values.encode import dumps

Convert = Callable[[Any], Any]


_preferred: ContextVar[Sequence[Any]] = ContextVar("rowlock_preferred", default=())


def converter(hint: Any) -> Callable[[Any, Sequence[Any]], Any]:
    """Return a function that converts parsed JSON to the type. Its ValueError locates the problem but omits the value.

    The function's second argument names the classes that unions should try first.
    """
    validate = _validator(hint)

    def convert(value: Any, preferred: Sequence[Any]) -> Any:
        token = _preferred.set(preferred)
        try:
            return validate(value)
        except ValidationError as e:
            problems = [(".".join(map(str, p["loc"])), p["msg"].removeprefix("Value error, ")) for p in e.errors()[:3]]
            raise ValueError("; ".join(f"{where}: {what}" if where else what for where, what in problems)) from None
        except (TypeError, ArithmeticError) as e:
            raise ValueError(str(e)) from e
        finally:
            _preferred.reset(token)

    return convert


def _validator(hint: Any) -> Convert:
    return TypeAdapter(_rewrite(hint)).validator.validate_python


def _lazy(build: Callable[[], Convert]) -> Any:
    """Defer building a validator until it is used, so that types can be recursive."""
    built = functools.cache(build)
    return Annotated[Any, PlainValidator(lambda value: built()(value))]


def _then(hint: Any, convert: Convert) -> Any:
    return Annotated[hint, AfterValidator(lambda value: convert(value))]


def _generic(origin: Any, *args: Any) -> Any:
    return origin[args]


def _with_schema(schema: CoreSchema) -> Any:
    return Annotated[Any, pydantic.GetPydanticSchema(lambda *_: copy.copy(schema))]


def _number(cls: type, schema: CoreSchema) -> Any:
    """Accept a bool too, as type checkers do. It is converted, so that a union prefers a member that declares a bool."""
    from_bool = core_schema.no_info_after_validator_function(cls, core_schema.bool_schema(strict=True))
    either = core_schema.union_schema([schema, from_bool], mode="left_to_right", custom_error_type=f"{cls.__name__}_type")
    return _with_schema(either)


def _iso(cls: Any) -> Any:
    def read(value: Any, validate: Convert) -> Any:
        if not isinstance(value, str):
            raise ValueError(f"Input should be a {cls.__name__} in ISO 8601 format")
        try:
            return cls.fromisoformat(value)
        except ValueError:  # Python 3.10 rejects "Z" and nanoseconds
            parsed = validate(value)
            return parsed.replace(tzinfo=timezone(parsed.utcoffset())) if getattr(parsed, "tzinfo", None) else parsed

    # Pydantic does not recognize the class while a test library has replaced it.
    return Annotated[_with_schema(getattr(core_schema, f"{cls.__name__}_schema")()), WrapValidator(read)]


_BYTES = _then(pydantic.StrictStr, lambda text: b64decode(text.replace("\n", ""), altchars=b"-_", validate=True))
_LEAVES: dict[Any, Any] = {
    hints.NoneType: None,
    bool: pydantic.StrictBool,
    int: _number(int, core_schema.int_schema(strict=True)),
    float: _number(float, core_schema.float_schema(strict=True)),
    str: pydantic.StrictStr,
    bytes: _BYTES,
    bytearray: _then(_BYTES, bytearray),
    Decimal: Annotated[Decimal, pydantic.Field(allow_inf_nan=True)],
    timedelta: Annotated[timedelta, BeforeValidator(lambda v: timedelta(seconds=v) if type(v) in (int, float) else v)],
    **{cls: _iso(cls) for cls in map(hints.standard, (datetime, date, time))},
}


def _rewrite(hint: Any) -> Any:
    """Return the annotation with which Pydantic reads the payload format."""
    if hints.is_alias(hint):
        return _lazy(lambda: _validator(hints.unwrap(hint)))
    options = hints.members(hint)
    if Any in options:
        return Any
    if len(options) > 1:
        return _union(options)
    hint = options[0]
    cls = hints.class_of(hint)
    args = typing.get_args(hint)
    if cls is Literal:
        return _choice(hint, args)
    if not isinstance(cls, type) or cls is Hashable:
        return Any
    if cls is list and not args and hint in hints.CONCRETE:  # a string is a Sequence too, and a dictionary is an Iterable
        return Annotated[list, WrapValidator(lambda value, validate: value if isinstance(value, hint) else validate(value))]
    if cls in _LEAVES:
        return _LEAVES[cls]
    if issubclass(cls, enum.Enum):
        return _choice(cls, list(cls)) if len(cls) else Any
    if hints.is_pydantic(cls):
        return Annotated[Any, PlainValidator(lambda value: _record(_model, cls, value))]
    if hints.is_msgspec(cls):
        return Annotated[Any, PlainValidator(lambda value: _record(_struct, hint, value))]
    if dataclasses.is_dataclass(cls):
        return _lazy(lambda: _dataclass(hint))
    if hints.is_typeddict(cls):
        return _lazy(lambda: _typeddict(hint))
    if hints.is_namedtuple(cls):
        return _lazy(lambda: _namedtuple(hint))
    if issubclass(cls, (dict, list, tuple, set, frozenset, deque)):
        return _collection(cls, args)
    if issubclass(cls, PurePath):
        return _then(pydantic.StrictStr, cls)
    return _other(cls)


def _other(cls: type) -> Any:
    try:
        TypeAdapter(cls)
    except pydantic.PydanticUserError:
        base = next((b for b in (str, int, float, bytes, Decimal) if issubclass(cls, b)), None)
        # An unknown class or protocol gets plain JSON. Enqueue refuses the values that this would change.
        return _then(_LEAVES[base], cls) if base else Any
    return cls


def _collection(cls: type, args: tuple[Any, ...]) -> Any:
    items = [arg if arg is ... else _rewrite(arg) for arg in args if arg != ()]
    if issubclass(cls, dict):
        base = _generic(dict, _key(args[0]) if args else Any, items[1] if len(items) == 2 else Any)
        if cls is defaultdict:
            factory = hints.class_of(args[1]) if args else None
            return _then(base, lambda value: defaultdict(factory if factory in (list, set, dict, int, float, str) else None, value))
    elif issubclass(cls, tuple):
        base = _generic(tuple, *items) if items else tuple
    else:
        base = _generic(cls if cls in (set, frozenset) else list, items[0] if items else Any)
    return base if hints.class_of(base) is cls else _then(base, cls)


def _key(hint: Any) -> Any:
    """JSON keys are strings, so a key of another scalar type is its JSON text."""

    def read(key: Any, validate: Convert) -> Any:
        try:
            return validate(key)
        except ValidationError as error:
            try:
                return validate(json.loads(key))
            except ValueError:
                raise error from None

    return _rewrite(hint) if hint is str else Annotated[_rewrite(hint), WrapValidator(read)]


def _choice(hint: Any, choices: Any) -> Any:
    """Find an enum member or a literal by its JSON, which can differ from its value."""
    by_json = {}
    for choice in choices:
        try:
            by_json[dumps(choice)] = choice
        except (TypeError, ValueError):
            continue  # such a member is never sent

    def read(value: Any, validate: Convert) -> Any:
        text = dumps(value)
        return by_json[text] if text in by_json else validate(value)

    return Annotated[hint, WrapValidator(read)]


def _union(options: list[Any]) -> Any:
    if all(isinstance(option, type) and option in hints.SCALARS for option in options):
        bool_first = sorted(options, key=lambda option: option is not bool)  # or a number would convert it
        return _generic(typing.Union, *(_LEAVES[option] for option in bool_first))
    if hints.NoneType in options:
        rest = [option for option in options if option is not hints.NoneType]
        return _generic(typing.Union, _union(rest) if len(rest) > 1 else _rewrite(rest[0]), None)
    return _lazy(lambda: _best_of(options))


def _best_of(options: list[Any]) -> Convert:
    """Choose the member of a union that most plausibly wrote the JSON. `str` is tried last, because it accepts every string."""
    options = sorted(options, key=lambda option: option is str)
    validators = [_validator(option) for option in options]
    names = ["dict" if hints.is_typeddict(cls) else getattr(cls, "__name__", "") for cls in map(hints.class_of, options)]

    def choose(value: Any) -> Any:
        for name, validate in zip(names, validators, strict=True):
            if name in _preferred.get():
                with contextlib.suppress(ValueError, TypeError, ArithmeticError):
                    return validate(value)
        candidates = []
        errors = []
        text = dumps(value)
        for validate in validators:
            try:
                candidate = validate(value)
                written = dumps(candidate)
            except (ValueError, TypeError, ArithmeticError) as e:
                errors.append(e)
                continue
            if written == text or (isinstance(candidate, datetime) and "T" in value):  # other languages write times differently
                return candidate
            keys = json.loads(written) if isinstance(value, dict) else None
            candidates.append((len(value.keys() - keys.keys()) if isinstance(keys, dict) else 0, candidate))
        if not candidates:
            raise errors[0]
        return min(candidates, key=lambda pair: pair[0])[1]  # the one that ignores the fewest keys

    return choose


def _record(validate: Callable[[Any, Any], Any], hint: Any, value: Any) -> Any:
    """Read a class that its own library validates."""
    try:
        return validate(hint, value)
    except ValueError:
        if (rest := nulls.omit_defaults(value, hint)) == value:
            raise
    return validate(hint, rest)


def _struct(hint: Any, value: Any) -> Any:
    import msgspec

    try:
        return msgspec.convert(value, hint)
    except msgspec.ValidationError as e:  # it is not a ValueError in every version
        raise ValueError(str(e)) from None


def _model(cls: Any, value: Any) -> Any:
    try:
        return cls.model_validate_json(dumps(value), by_alias=True, by_name=True)
    except ValidationError:  # some validators accept in Python mode only
        return cls.model_validate(value)


def _object(fields: Mapping[str, Any], extra: Literal["allow", "ignore"]) -> Convert:
    shape = typing.cast("Any", TypedDict)("Fields", {name: _rewrite(hint) for name, hint in fields.items()}, total=False)
    return TypeAdapter(pydantic.with_config(extra=extra)(shape)).validator.validate_python


def _arguments(cls: type, fields: Mapping[str, Any]) -> Convert:
    """Return the reader of a constructor's arguments. It omits a null that is the field's default."""
    validate = _object(fields, "ignore")
    optional = hints.none_defaults(cls)

    def read(value: Any) -> Any:
        if isinstance(value, dict):
            value = {name: item for name, item in value.items() if item is not None or name not in optional}
        return validate(value)

    return read if optional else validate


def _typeddict(hint: Any) -> Convert:
    validate = _object(hints.fields(hint), "allow")

    def build(value: Any) -> Any:
        fields = validate(value)
        return {key: fields[key] for key in value}  # in the sender's order

    return build


def _dataclass(hint: Any) -> Convert:
    cls = hints.class_of(hint)
    annotations = hints.fields(hint)
    fields = dataclasses.fields(cls)
    validate = _arguments(cls, {f.name: annotations.get(f.name, Any) for f in fields if f.init})
    required = [f.name for f in fields if f.init and f.default is f.default_factory is dataclasses.MISSING]
    derived = {f.name: _validator(annotations.get(f.name, Any)) for f in fields if not f.init}

    def build(value: Any) -> Any:
        arguments = validate(value)
        if missing := [name for name in required if name not in arguments]:
            raise ValueError(f"{cls.__name__} requires {', '.join(missing)}")
        instance = cls(**arguments)
        for name, convert in derived.items():
            if name in value and (not hasattr(instance, name) or dumps(getattr(instance, name)) != dumps(value[name])):
                object.__setattr__(instance, name, convert(value[name]))
        return instance

    return build


def _namedtuple(hint: Any) -> Convert:
    cls = hints.class_of(hint)
    annotations = hints.fields(hint)
    validate = _arguments(cls, {name: annotations.get(name, Any) for name in cls._fields})

    def build(value: Any) -> Any:
        if isinstance(value, list):
            if len(value) > len(cls._fields):
                raise ValueError(f"{cls.__name__} has only {len(cls._fields)} fields")
            value = dict(zip(cls._fields, value, strict=False))
        return cls(**validate(value))

    return build
