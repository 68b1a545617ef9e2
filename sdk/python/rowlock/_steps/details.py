"""Converts an exception to JSON and back for `steps.step`, which is deprecated. Its behaviour is frozen.

Classes are looked up among those that are loaded. Nothing is imported, and no constructor runs.
"""

from __future__ import annotations

import enum
import functools
import json
import math
import sys
import types
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from typing import Any, NoReturn
from uuid import UUID

from rowlock import _text
from rowlock._steps.failures import MAX_DETAIL, FinalFailure, message_of, path_of
from rowlock._steps.stacks import members
from rowlock.errors import RetryAfter, Snooze, StepFailed, Stopped

Detail = dict[str, Any]

# The nesting of exceptions, the members of a group and the bytes of a value, from the most to the least detail.
_LIMITS = ((8, 100, 8192), (4, 20, 1024), (2, 10, 200), (1, 3, 100), (0, 1, 100))
_AS_TEXT: dict[str, tuple[type, Callable[[Any], str], Callable[[str], Any]]] = {
    "bytes": (bytes, lambda v: b64encode(v).decode(), b64decode),
    "decimal": (Decimal, str, Decimal),
    "uuid": (UUID, str, UUID),
    "datetime": (datetime, datetime.isoformat, datetime.fromisoformat),
    "date": (date, date.isoformat, date.fromisoformat),
}
_COLLECTIONS: dict[str, type] = {"tuple": tuple, "set": set, "frozenset": frozenset}


def find(path: str) -> Any:
    """Look up a class in the modules that are loaded."""
    parts = path.split(".")
    if "<locals>" in parts:  # a function defines it anew at each call
        return [cls for cls in _subclasses(Exception) if path_of(cls) == path][-1]
    split = next((i for i in range(len(parts) - 1, 0, -1) if ".".join(parts[:i]) in sys.modules), 0)
    return functools.reduce(
        lambda owner, part: vars(owner)[part], parts[split:], sys.modules[".".join(parts[:split]) or "builtins"]
    )


def _subclasses(cls: type) -> Iterator[type]:
    for sub in type.__subclasses__(cls):
        yield sub
        yield from _subclasses(sub)


# Encoding


def encode(e: BaseException) -> bytes:
    """Return as much of an exception as fits in `MAX_DETAIL` bytes."""
    for limits in _LIMITS:
        if len(data := _dump(_describe(e, *limits))) <= MAX_DETAIL:
            return data
    return _dump({"type": path_of(type(e))[:1000], "message": _text.truncate(message_of(e), 1000)})


def _dump(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _describe(e: BaseException, depth: int, width: int, size: int) -> Detail:
    detail: Detail = {"type": path_of(type(e)), "message": message_of(e)[:size], "fields": {}}
    detail["bases"] = [path_of(cls) for cls in type(e).__mro__[1:] if issubclass(cls, Exception) and cls is not Exception]
    for name, value in _fields(e):
        try:
            if len(_dump(packed := _pack(value, depth))) > size:
                raise ValueError(name)
            detail["fields"][name] = packed
        except (TypeError, ValueError, RecursionError):
            detail.setdefault("omitted", []).append(name)
    if isinstance(code := detail["fields"].get("code", detail["fields"].get("errno")), (str, int)):
        detail["code"] = code
    if group := members(e):
        detail["errors"] = [_describe(m, depth - 1, width, size) for m in group[:width]] if depth else []
    if depth and e.__cause__ is not None:
        detail["cause"] = _describe(e.__cause__, depth - 1, width, size)
    elif depth and e.__context__ is not None and not e.__suppress_context__:
        detail["context"] = _describe(e.__context__, depth - 1, width, size)
    return detail


def _slots(cls: type) -> dict[str, Any]:
    """Return the attributes that are not in an instance's dictionary, such as `errno`."""
    found = (item for base in reversed(cls.__mro__) for item in vars(base).items())
    return {name: slot for name, slot in found if isinstance(slot, types.MemberDescriptorType) and not name.startswith("__")}


def _fields(e: BaseException) -> Iterator[tuple[str, Any]]:
    if not members(e):
        yield "args", e.args
    for name, slot in _slots(type(e)).items():
        with suppress(AttributeError):
            # OSError prints a file name that was set to None.
            if name != "exceptions" and ((value := slot.__get__(e)) is not None or slot.__objclass__.__module__ != "builtins"):
                yield name, value
    yield from ((name, value) for name, value in list(vars(e).items()) if isinstance(name, str))


def _pack(value: Any, depth: int) -> Any:
    kind = type(value)
    if value is None or kind in (str, int, bool) or (kind is float and math.isfinite(value)):
        return value
    if isinstance(value, enum.Enum):
        return {"$enum": [path_of(kind), value.name]}
    if isinstance(value, Exception) and depth:
        return {"$error": _describe(value, 0, 1, 200)}
    if isinstance(value, list):
        return [_pack(item, depth) for item in value]
    if isinstance(value, dict):
        if all(type(key) is str and not key.startswith("$") for key in value):
            return {key: _pack(item, depth) for key, item in value.items()}
        return {"$dict": [[_pack(key, depth), _pack(item, depth)] for key, item in value.items()]}
    if _COLLECTIONS.get(kind.__name__) is kind:
        return {f"${kind.__name__}": [_pack(item, depth) for item in value]}
    for tag, (cls, write, _) in _AS_TEXT.items():
        if kind is cls:
            return {f"${tag}": write(value)}
    if isinstance(value, str):
        return str.__str__(value)
    raise TypeError(kind)


# Decoding


def replay(name: str, recorded: str, final: bool = False, detail: bytes = b"") -> Exception:
    """Return the exception for a recorded failure: the original, or if it is final, a `StepFailed` that the original caused."""
    try:
        described = json.loads(detail)
        original = rebuild(described, name)
    except Exception:  # there is no detail, or another SDK wrote it
        return _step_failed(name, recorded, final)
    if not final:
        return original
    error = _step_failed(name, recorded, final)
    args = error.args
    restore_fields(error, described)
    error.args, error.name, error.__cause__ = args, name, original
    return error


def _step_failed(name: str, recorded: str, final: bool) -> StepFailed:
    """Return a `StepFailed` that, if possible, is also an instance of the original class."""
    path, _, text = recorded.partition(": ")
    base = FinalFailure if final else StepFailed
    with suppress(Exception):  # the class is gone, is final, or cannot be created without its arguments
        if "<locals>" not in path:
            cls = _replay_class(base, find(path))
            error: StepFailed = cls.__new__(cls)
            error.args, error.name = (text,), name
            return error
    return base(recorded, name=name)


@functools.lru_cache(256)
def _replay_class(base: type, original: type) -> Any:
    if not issubclass(original, Exception) or issubclass(original, (RetryAfter, Snooze, Stopped)):  # workers read their attributes
        raise TypeError(original)
    names = {"__module__": original.__module__, "__qualname__": original.__qualname__}
    # The original's own methods may need the attributes that its __init__ sets.
    methods = {"__str__": Exception.__str__, "__repr__": Exception.__repr__, "__getattr__": not_recorded}
    return type(original.__name__, (base, original), names | methods | {"__new__": original.__new__})


def rebuild(detail: Detail, step: str) -> Exception:
    """Return the original exception. If its class is not available, return a `StepFailed` with the nearest base that is."""
    error = _create(detail, step)
    restore_fields(error, detail)
    if message_of(error)[: len(detail["message"]) or None] != detail["message"] or detail.get("omitted"):
        with suppress(Exception):
            cls: type = type(error)
            error = _instantiate(_incomplete(cls), detail, step)
            restore_fields(error, detail)
            vars(error)["_rowlock_message"] = detail["message"]
    if isinstance(error, StepFailed):
        vars(error).setdefault("name", step)
    if "cause" in detail:
        error.__cause__ = rebuild(detail["cause"], step)
    if "context" in detail:
        error.__context__ = rebuild(detail["context"], step)
    return error


def _create(detail: Detail, step: str) -> Exception:
    with suppress(Exception):
        return _instantiate(find(detail["type"]), detail, step)
    for path in detail.get("bases", ()):
        with suppress(Exception):
            return _instantiate(_stand_in(find(path)), detail, step)
    return StepFailed(detail["message"], name=step)


def _instantiate(cls: Any, detail: Detail, step: str) -> Exception:
    if not issubclass(cls, Exception):
        raise TypeError(cls)
    base: Any = cls
    while base.__module__ != "builtins":
        base = base.__base__
    error: Exception
    if "errors" in detail:
        group = [rebuild(member, step) for member in detail["errors"]] or [StepFailed(name=step)]
        error = base.__new__(cls, detail["fields"].get("message", ""), group)
    else:
        error = base.__new__(cls)
        BaseException.__setattr__(error, "args", (detail["message"],))
    return error


def restore_fields(error: Exception, detail: Detail) -> None:
    """Set the recorded attributes of an exception, without calling its properties."""
    slots = _slots(type(error)) | {"args": vars(BaseException)["args"]}
    for name, packed in detail.get("fields", {}).items():
        with suppress(Exception):  # it is read-only, or its class is gone
            if name in slots:
                slots[name].__set__(error, _unpack(packed))
            else:
                vars(error)[name] = _unpack(packed)


def _unpack(value: Any) -> Any:
    if isinstance(value, list):
        return [_unpack(item) for item in value]
    if not isinstance(value, dict):
        return value
    if not (key := next(iter(value), "")).startswith("$"):
        return {key: _unpack(item) for key, item in value.items()}
    tag, content = key[1:], value[key]
    if tag == "enum":
        return vars(find(content[0]))["_member_map_"][content[1]]
    if tag == "error":
        return rebuild(content, "")
    return _AS_TEXT[tag][2](content) if tag in _AS_TEXT else (_COLLECTIONS | {"dict": dict})[tag](_unpack(content))


@functools.lru_cache(256)
def _stand_in(base: type) -> Any:
    return base if issubclass(base, StepFailed) else type("StepFailed", (StepFailed, base), {"__module__": StepFailed.__module__})


@functools.lru_cache(256)
def _incomplete(original: type) -> Any:
    """Return a subclass whose methods do not need the attributes that could not be recorded."""
    if not issubclass(original, Exception):
        raise TypeError(original)
    names = {"__module__": original.__module__, "__qualname__": original.__qualname__}
    methods = {"__str__": lambda e: vars(e).get("_rowlock_message", ""), "__repr__": Exception.__repr__}
    return type(original.__name__, (original,), names | methods | {"__getattr__": not_recorded})


def not_recorded(error: Exception, attribute: str) -> NoReturn:
    """Explain a missing attribute."""
    raise AttributeError(
        f"the replayed {type(error).__name__} has no attribute {attribute!r}, because a step records only an error's plain "
        "values: catch the error inside the step, and return what the handler needs"
    )
