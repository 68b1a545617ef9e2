"""Reads and writes values according to their annotations, and to the marks that are sent beside their JSON."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from rowlock._values import fallback, hints, nulls, shapes
from rowlock._values.compare import Difference, Effect
from rowlock._values.encode import ENCODERS

Marks = Sequence[str | shapes.Shape]
"""What a value's JSON and annotation do not show: the class names that its unions must prefer, and then its shape."""

MarksByName = Mapping[str, Marks]


class Trial(NamedTuple):
    """An encoding of named values, and what happens to each of them."""

    data: bytes
    marks: MarksByName
    received: Mapping[str, Any]
    differences: dict[str, Difference]


def read(value: Any, hint: Any, marks: Marks = ()) -> Any:
    """Convert parsed JSON to a type, or raise ValueError."""
    try:
        return _type(hint).read(value, marks)
    except Exception:  # including those of the program's own validators
        if not marks:
            with contextlib.suppress(Exception):
                return fallback.convert(value, hint)
        raise


def read_stored(value: Any, hint: Any, marks: Marks = ()) -> Any:
    """Like `read`, for a value that any SDK may have written. It also accepts Go's nil slices and maps."""
    try:
        return read(value, hint, marks)
    except ValueError:
        if (filled := nulls.as_empty(value, hint)) == value:
            raise
    return read(filled, hint, marks)


def _type(hint: Any) -> Type:
    if hint is Any:  # the usual case, for which repr would cost more than reading the value
        return _cached_type(Any, "")
    try:
        hash(hint)
    except TypeError:
        return Type(hint)
    return _cached_type(hint, repr(hint))  # unions that differ only in order are equal, but do not decode alike


@functools.lru_cache(maxsize=512)
def _cached_type(hint: Any, _spelling: str) -> Type:
    return Type(hint)


def _read_class(value: Any, cls: type) -> Any:
    return _cached_type(cls, "").read(value)


class Type:
    """An annotation and its converter. Scalars that already have the right class need no converter."""

    def __init__(self, hint: Any, takes_json: bool = False) -> None:
        self.hint = hint
        self.takes_json = takes_json
        """It is a parameter that is annotated as Any, and so ignores shapes."""
        options = hints.members(hint)
        self.is_any = Any in options
        scalars_only = all(isinstance(option, type) and option in hints.SCALARS for option in options)
        self.unchanged = hints.SCALARS if self.is_any else frozenset(options) if scalars_only else frozenset()
        self.has_record = any(is_record(option) for option in options)

    @functools.cached_property
    def _convert(self) -> Callable[[Any, Marks], Any]:
        from rowlock._values.decode import converter

        return converter(self.hint)

    def read(self, value: Any, marks: Marks = ()) -> Any:
        if not (self.is_any or type(value) in self.unchanged):
            value = self._convert(value, marks)
        if marks and isinstance(shape := marks[-1], dict) and not self.takes_json:
            return shapes.restore(value, shape, self.hint, _read_class)
        return value


class NilType(Type):
    """A type that reads null as an empty collection, unless it allows None."""

    def read(self, value: Any, marks: Marks = ()) -> Any:
        return super().read(nulls.as_empty(value, self.hint), marks)


def is_record(hint: Any) -> bool:
    """Report whether a type is a class with named fields."""
    return hints.is_model(hint) or hints.is_typeddict(hint)


def best_encoding(value: Any, attempt: Callable[[bytes, MarksByName], Trial], markable: Mapping[str, Any] | None = None) -> Trial:
    """Return the first trial with the smallest differences. If none can be read, raise the error of the standard encoding.

    `attempt` reads JSON with marks. `markable` has the values, by name, that may get marks.
    """
    tried: set[bytes] = set()
    trials = []
    errors = []
    for encoder in ENCODERS:
        try:
            if (data := encoder.dumps(value)) in tried:
                continue
            tried.add(data)
            trial = attempt(data, {})
            if not any(difference.effect for difference in trial.differences.values()):
                return trial
            trials.append(trial)
            for marked in _with_marks(trial, functools.partial(attempt, data), markable or {}):
                if not any(difference.effect for difference in marked.differences.values()):
                    return marked
                trials.append(marked)
        except (TypeError, ValueError) as e:
            errors.append(e)
    if not trials:
        raise errors[0]
    return min(trials, key=_rank)


def _rank(trial: Trial) -> tuple[list[Effect], bool]:
    """Order trials by their effects. A shape is worth keeping even if another part of its value still changes."""
    has_shape = any(isinstance(marks[-1], dict) for marks in trial.marks.values())
    return sorted((d.effect for d in trial.differences.values()), reverse=True), not has_shape


def _with_marks(trial: Trial, attempt: Callable[[MarksByName], Trial], sent: Mapping[str, Any]) -> Iterator[Trial]:
    """Yield trials that name more and more of the union members that would be misread, and finally one with shapes."""

    def extended(new: Mapping[str, Any]) -> Trial:
        return attempt({**trial.marks, **{name: [*trial.marks.get(name, ()), mark] for name, mark in new.items()}})

    def is_unmarked(name: str, member: str) -> bool:
        return bool(member) and name in sent and member not in trial.marks.get(name, ())

    while members := {name: d.member for name, d in trial.differences.items() if is_unmarked(name, d.member)}:
        trial = extended(members)
        yield trial
    changed = [name for name in sent if trial.differences[name].effect > Effect.EQUAL and name in trial.received]
    if found := {name: shape for name in changed if (shape := shapes.shape_of(sent[name], trial.received[name]))}:
        yield extended(found)
