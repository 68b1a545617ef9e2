"""Converts between the arguments of a function and a payload.

A payload has arguments by name if the parameter's key holds an object and the model declares none of the payload's keys, as a field
or an alias. After a second parameter is added, an old worker can mistake the arguments for the model itself in these cases:

- A parameter has the name of one of the model's fields.
- The model has no fields and accepts any key, such as `RootModel[dict]`.
- The model's parameter has a default, and a call passes only the new argument.
"""

from __future__ import annotations

import copy
import functools
import inspect
import json
import sys
import typing
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from rowlock._disclosure import quoting
from rowlock._values import compare, fallback, hints, layout, orm, results, stored
from rowlock._values.compare import Difference, Effect
from rowlock._values.encode import DROPPED, KeyCollision, dumps, is_plain, parse_distinct
from rowlock._values.once import Warnings
from rowlock._values.stored import Encoded
from rowlock._values.typed import MarksByName, NilType, Trial, Type, best_encoding, is_record
from rowlock.errors import InvalidError


class UnknownArgument(TypeError):
    """A payload has an argument that the function lacks. It is not permanent, because a newer worker may have the parameter."""


class _Resolved:
    """The types of a function's parameters and result."""

    def __init__(self, fn: Any, supplied: Collection[str]) -> None:
        signature = _without(hints.signature_of(fn), supplied)
        inner = inspect.unwrap(fn)
        self.namespace: dict[str, Any] = getattr(inner, "__globals__", {})
        self.missing: set[str] = set()
        local = {p.__name__: p for p in getattr(inner, "__type_params__", ())}
        self.types: dict[str, Type] = {}
        self.extra: Type | None = None  # the type of **kwargs
        self.whole = ""  # the parameter whose value is the entire payload
        for name, p in signature.parameters.items():
            missing: set[str] = set()
            hint = hints.resolve(p.annotation, self.namespace, missing, local)
            self.missing |= missing
            takes_json = hint is Any and p.annotation is not p.empty and not missing
            if p.kind is p.VAR_KEYWORD:
                self.extra = Type(hint, takes_json)
                continue
            self.types[name] = Type(typing.Optional[hint] if p.default is None else hint, takes_json)  # noqa: UP045
            # Python 3.10 reads `order: Order = None` as a union, which is sent by name.
            is_union = p.default is None and sys.version_info < (3, 11)
            if len(signature.parameters) == 1 and is_record(hint) and not is_union:
                self.whole = name
        self.result = Type(hints.resolve(signature.return_annotation, self.namespace, self.missing, local))
        is_checked = self.result.is_any or self.result.hint is bytes or fallback.annotations_of(fn)
        self.for_receipts = results.OfFunction(
            self.result.hint if is_checked else typing.Annotated[self.result.hint, fallback.UNCHECKED]
        )

    @functools.cached_property
    def with_nil(self) -> _Resolved:
        """The same parameters, which also accept Go's nil slices and maps."""
        other = copy.copy(self)
        other.types = {name: NilType(type_.hint, type_.takes_json) for name, type_ in self.types.items()}
        other.extra = self.extra and NilType(self.extra.hint, self.extra.takes_json)
        return other


class Signature:
    """The payload format of a function: an object of arguments by name, or the only argument if that is an object itself."""

    def __init__(self, fn: Callable[..., Any], kind: str, supplied: Collection[str] = (), ignores_unknown: bool = False) -> None:
        self._fn = fn
        self._kind = kind
        self._supplied = supplied
        self._ignores_unknown = ignores_unknown
        declared = hints.signature_of(fn)
        if unknown := [name for name in supplied if name not in declared.parameters]:
            raise InvalidError(f"task {kind} has no parameter {unknown[0]!r}, which is listed in supplied")
        self._signature = _without(declared, supplied)
        self._call_signature = _without(_by_keyword_after(declared, supplied), supplied)
        self._resolved: _Resolved | None = None
        self._warnings = Warnings()
        parameters = self._signature.parameters.values()
        for p in parameters:
            if p.kind is p.VAR_POSITIONAL:
                raise InvalidError(f"task {kind} takes *{p.name}, but arguments are sent by name: use named parameters")
        self._extra = next((p.name for p in parameters if p.kind is p.VAR_KEYWORD), "")
        self._names = [p.name for p in parameters if p.name != self._extra]
        self._ordinary = all(p.kind is p.POSITIONAL_OR_KEYWORD for p in parameters)
        self._required = [p.name for p in parameters if p.name != self._extra and p.default is p.empty]
        # The parameter that may have been the only one when a waiting task was enqueued.
        self._primary = "" if len(self._required) > 1 else next(iter(self._required or self._names), "")

    def _resolve(self) -> _Resolved:
        """Evaluate annotations on first use, and again when a missing name has been defined since."""
        resolved = self._resolved
        if resolved is None or (resolved.missing and any(name in resolved.namespace for name in resolved.missing)):
            resolved = self._resolved = _Resolved(self._fn, self._supplied)
        return resolved

    @property
    def returns(self) -> Any:
        """The return annotation."""
        return self._resolve().result.hint

    @property
    def for_receipts(self) -> results.OfFunction:
        """The type with which a receipt reads the result."""
        return self._resolve().for_receipts

    def never_sent_by(self, sender: Signature) -> list[str]:
        """Return the required parameters that no call of `sender` provides, as far as the two signatures show."""
        absent = [] if sender._extra else [name for name in self._required if name not in sender._names]
        if not absent or (len(sender._names) == 1 and sender._may_be_record()) or (self._primary and self._may_be_record()):
            return []  # a model can be the whole payload, with other names
        return absent

    def _may_be_record(self) -> bool:
        """Report whether the primary parameter is a model, or has an annotation that cannot be evaluated yet."""
        resolved = _Resolved(self._fn, self._supplied)  # not kept, because the function's module may still be loading
        type_ = resolved.types[self._primary]
        parameter = self._signature.parameters[self._primary]
        return type_.has_record or bool(resolved.missing) or (type_.is_any and parameter.annotation is not parameter.empty)

    def encode(self, args: Any, kwargs: Any) -> tuple[Any, bytes]:
        """Return the payload of a call and its JSON. Raise InvalidError if a worker would reject it, or get another value."""
        resolved = self._resolve()
        arguments = self._bind(args, kwargs)
        if self._extra:
            extra = arguments.pop(self._extra, {})
            if clash := extra.keys() & set(self._names):
                raise InvalidError(f"cannot enqueue {self._kind}: keyword {min(clash)} has the name of a positional-only parameter")
            if clash := extra.keys() & set(self._supplied):
                raise TypeError(f"got an unexpected keyword argument {min(clash)!r}")
            arguments |= extra
        payload = arguments[resolved.whole] if resolved.whole and arguments else arguments
        types = resolved.types
        if self._extra:
            types = {name: types.get(name) or resolved.extra or Type(Any) for name in arguments}

        try:
            if resolved.whole and not self._required and dumps(payload) == b"{}":
                payload = arguments  # an empty payload would select the default
            elif payload is None and hints.NoneType not in hints.members(types[resolved.whole].hint):
                payload = {}  # the handler receives an object with default values
            if _are_unchanged(arguments, types):
                return payload, dumps(payload)
            trial = self._best_encoding(payload, arguments, types, resolved)
        except (TypeError, ValueError, RuntimeError) as e:
            note = f" (not defined at run time: {', '.join(sorted(resolved.missing))})" if resolved.missing else ""
            raise InvalidError(f"cannot enqueue {self._kind}: {orm.advise(payload, e)}{note}") from None
        if trial.marks and payload is arguments:  # an enqueue hook may build a new task from the payload
            payload = arguments | {layout.TYPES: trial.marks}
        return payload, trial.data

    def _best_encoding(self, payload: Any, arguments: dict[str, Any], types: dict[str, Type], resolved: _Resolved) -> Trial:
        """Return the encoding from which a worker gets the same arguments back, or raise ValueError."""

        def attempt(data: bytes, marks: MarksByName) -> Trial:
            data = layout.with_marks(data, marks)
            received = self._read_as_scheduled(data.decode(), resolved)
            differences = {}
            for name, value in arguments.items():
                if name in received:
                    differences[name] = compare.difference(name, value, received[name], types[name].hint)
                else:
                    differences[name] = Difference(Effect.LOST, f"{name} would be lost")
            return Trial(data, marks, received, differences)

        markable = {name: value for name, value in arguments.items() if not types[name].takes_json}
        trial = best_encoding(payload, attempt, markable)
        for name, difference in trial.differences.items():
            tolerated = Effect.EQUAL if name in markable else Effect.CHANGED
            if difference.effect > tolerated:
                raise ValueError(difference.message)
        return trial

    def _read_as_scheduled(self, text: str, resolved: _Resolved) -> dict[str, Any]:
        """Read a payload with sample values for the placeholders of a schedule, or else as it is."""
        if "{{" in text:
            with suppress(ValueError):
                return self._read(json.loads(compare.fill_placeholders(text)), resolved)
        return self._read(json.loads(text), resolved)

    def _bind(self, args: Any, kwargs: Any) -> dict[str, Any]:
        """Return the arguments by name. The usual call, which passes all of them in order, avoids the cost of `bind`."""
        if self._ordinary and len(args) <= len(self._names) and [*kwargs] == self._names[len(args) :]:
            return dict(zip(self._names, (*args, *kwargs.values()), strict=True))
        return self._signature.bind(*args, **kwargs).arguments

    def encode_result(self, value: Any, has_keys: Callable[[], bool] = bool) -> Encoded:
        """Return a result as JSON, with its types. One that would still change is only logged, because the task has already run."""
        try:
            orm.load(value)
        except orm.NotLoaded as e:
            return self._drop(f"{e}: return its primary key, or refresh it before its session is closed")

        result = self._resolve().result
        try:
            if result.is_any or type(value) in result.unchanged:
                return _encode_unchecked(value, result.hint)
            return self._encode_annotated(value, result.hint, has_keys)
        except KeyCollision as e:
            return self._drop(str(e))

    def _drop(self, why: str) -> Encoded:
        self._warnings.warn("dropped", f"the result of {self._kind} is dropped: {why}")
        return Encoded(DROPPED)

    def _encode_annotated(self, value: Any, hint: Any, has_keys: Callable[[], bool]) -> Encoded:
        """Choose the JSON without regard to the types, because some readers do not get those."""
        try:
            encoded, difference = stored.encode_json("result", value, hint, with_types=False)
        except Exception as e:  # including those of the program's own validators
            encoded = Encoded(dumps(value))
            difference = Difference(Effect.LOST, str(e))
        if difference.effect > Effect.EQUAL:
            parse_distinct(encoded.data)

        if difference.effect and (found := results.types_of(value, hint, encoded.data)):
            types, difference = found
            encoded = Encoded(encoded.data, types)
        if difference.effect > Effect.EQUAL:
            self._warnings.warn("return", f"the result of {self._kind} does not match its annotation", difference.message, has_keys)
        return encoded

    def decode(self, payload: bytes, sender: Signature | None = None) -> inspect.BoundArguments:
        """Return the arguments in a payload. Raise Permanent if it is invalid, or else `UnknownArgument`.

        `sender` is the function whose payload it is, if that is another one.
        """
        try:
            value = json.loads(payload) if payload else {}
        except (ValueError, RecursionError) as e:
            raise quoting(f"the payload of {self._kind} is not valid JSON", e) from None
        resolved = self._resolve()
        read = functools.partial(self._read_from, sender) if sender else self._read
        try:
            try:
                received = read(value, resolved)
            except ValueError:
                if b"null" not in payload:
                    raise
                received = read(json.loads(payload), resolved.with_nil)  # the first attempt has taken the marks from `value`
        except ValueError as e:
            raise quoting(f"invalid payload for {self._kind}", e) from None
        arguments = {name: received.pop(name) for name in self._names if name in received}
        if self._extra:
            arguments[self._extra] = received
        return inspect.BoundArguments(self._call_signature, arguments)  # type: ignore[arg-type]

    def _read(self, value: Any, resolved: _Resolved) -> dict[str, Any]:
        """Accept both payload layouts, because adding or removing an optional parameter switches between them."""
        name = self._primary
        if not isinstance(value, dict):
            if not name:
                raise ValueError("expected a JSON object of arguments")
            return self._read_named({name: value}, resolved, {})
        marks = layout.take_marks(value) if layout.TYPES in value else {}
        if not name or not resolved.types[name].has_record or not (value or self._required):
            return self._read_named(value, resolved, marks)
        if resolved.whole:
            return self._read_only_parameter(name, value, resolved, marks)
        if name not in value and name in self._required:
            return self._read_named({name: value}, resolved, marks)
        try:
            return self._read_named(value, resolved, marks)
        except (TypeError, ValueError):
            model = resolved.types[name]
            if layout.is_by_name(name, value, model) or not (record := layout.read_whole(value, model, marks.get(name, ()))):
                raise
            return {name: record[0]}

    def _read_only_parameter(self, name: str, value: dict[str, Any], resolved: _Resolved, marks: MarksByName) -> dict[str, Any]:
        """Read the payload of a function whose only parameter is a model. A function with more parameters may have written it."""
        model = resolved.types[name]
        if layout.is_by_name(name, value, model):
            return self._read_named(value, resolved, marks)
        if value.keys() == {name}:
            record = layout.read_whole(value, model, marks.get(name, ()))
            return {name: record[0]} if record else self._read_named(value, resolved, marks)
        try:
            return self._read_named({name: value}, resolved, marks)
        except ValueError:
            if not (name in value and layout.accepts(model, value[name])):
                raise
        return self._read_named(value, resolved, marks)  # a field has the name of a parameter

    def _read_from(self, sender: Signature, payload: Any, resolved: _Resolved) -> dict[str, Any]:
        """Read another function's payload. Its signature locates the arguments of the same names, and this one decodes them."""
        fields = dict(payload) if isinstance(payload, dict) else {}
        marks = layout.take_marks(fields)
        value = fields if isinstance(payload, dict) else payload
        sent = {sender._primary: value} if sender._is_one_argument(value) else fields
        shared = [name for name in self._names if self._shares(name, sender, sent, fields)]
        if not shared:
            return self._read(payload, resolved)

        primary = self._primary
        takes_payload = primary in self._required and primary not in fields
        if takes_payload and (resolved.types[primary].has_record or not isinstance(payload, dict)):
            fields = {primary: value}  # as in `_read`
        others = {name: item for name, item in fields.items() if name not in shared}
        located = {name: sent[name] for name in shared if name in sent}
        return self._read_named(others | located, resolved, marks)

    def _is_one_argument(self, value: Any) -> bool:
        """Report whether a payload is the primary argument as a whole. Unlike `_read`, it needs no argument to be valid."""
        name = self._primary
        if not name or not isinstance(value, dict):
            return bool(name)
        resolved = self._resolve()
        model = resolved.types[name]
        if not model.has_record or not (value or self._required) or layout.is_by_name(name, value, model):
            return False
        fits_by_name = name in value and layout.accepts(model, value[name])
        if resolved.whole:
            return not fits_by_name or layout.accepts(model, value)
        if name in value:
            return not fits_by_name and layout.declares(model, name) and layout.accepts(model, value)
        has_unknown = not self._extra and not value.keys() <= resolved.types.keys()
        return name in self._required or (has_unknown and all(layout.declares(model, key) for key in value))

    def _shares(self, name: str, sender: Signature, sent: dict[str, Any], fields: dict[str, Any]) -> bool:
        """Report whether a parameter stands for the sender's argument of that name. `fields` is the top level of the payload."""
        if name not in sent:  # without a required argument, the payload is not one of this sender
            return name in sender._names and name not in sender._required and name not in fields
        own = self._resolve().types[name]
        if sent is fields:  # a model with a field of this name can stand for all the arguments
            return not layout.declares(own, name) or layout.accepts(own, sent[name])
        # If the sender's model has a field of this name, another annotation than that model can stand for the field.
        is_same_model = layout.share_a_model(own, sender._resolve().types[name])
        return name not in fields or is_same_model or not layout.accepts(own, fields[name])

    def _read_named(self, value: dict[str, Any], resolved: _Resolved, marks: MarksByName) -> dict[str, Any]:
        types = resolved.types
        arguments = {}
        if resolved.extra is None and not value.keys() <= types.keys():
            if not self._ignores_unknown:
                raise UnknownArgument(f"{self._kind} has no argument {', '.join(sorted(value.keys() - types.keys()))}")
            value = {name: item for name, item in value.items() if name in types}
        for name, item in value.items():
            try:
                arguments[name] = typing.cast("Type", types.get(name) or resolved.extra).read(item, marks.get(name, ()))
            except ValueError as e:
                raise ValueError(f"argument {name}: {e}") from None
        for name in self._required:
            if name not in arguments:
                raise ValueError(f"argument {name} is missing")
        return arguments


def _are_unchanged(arguments: dict[str, Any], types: dict[str, Type]) -> bool:
    """Report whether all arguments are scalars that arrive as they are, which needs no trial."""
    for name, value in arguments.items():  # noqa: SIM110 (every enqueue calls this, and a generator is slower)
        if type(value) not in types[name].unchanged:
            return False
    return True


def _encode_unchecked(value: Any, hint: Any) -> Encoded:
    """Encode a result that its annotation, if any, cannot refuse."""
    data = dumps(value)
    if is_plain(value):
        return Encoded(data)
    parse_distinct(data)
    found = results.types_of(value, hint, data)
    return Encoded(data, found[0] if found else b"")


def _without(signature: inspect.Signature, names: Collection[str]) -> inspect.Signature:
    return signature.replace(parameters=[p for p in signature.parameters.values() if p.name not in names])


def _by_keyword_after(signature: inspect.Signature, supplied: Collection[str]) -> inspect.Signature:
    """Make the parameters from the first supplied one on keyword-only, so that a decorator can pass its own either way."""
    parameters = []
    follows = False
    for p in signature.parameters.values():
        follows |= p.name in supplied
        if p.kind is not p.VAR_POSITIONAL:
            parameters.append(p.replace(kind=p.KEYWORD_ONLY) if follows and p.kind is p.POSITIONAL_OR_KEYWORD else p)
    return signature.replace(parameters=parameters)
