"""Task options and `NewTask`. Option names match the Go package `client`."""

from __future__ import annotations

import hashlib
import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import InitVar, dataclass, field
from datetime import datetime
from typing import Any, Literal, Protocol, TypedDict, cast

from rowlock import _former_kinds, _options, _validation, _values
from rowlock._origin import NO_ORIGIN, Origin
from rowlock._values.once import Warnings
from rowlock.errors import Duration, InvalidError, seconds
from rowlock.keyring import Codec
from rowlock.records import BatchInfo


class BackoffPolicy(TypedDict, total=False):
    """The retry delay: initial * multiplier^(failures-1), up to maximum.

    The default maximum is the larger of an hour and `initial`.
    Alternatively, `delays` lists the delays, and the last one repeats.
    """

    initial: Duration
    maximum: Duration
    multiplier: float
    delays: Sequence[Duration]


class NamesFailureHandler(Protocol):
    """A function with `@failure_handler`, or a `FailureHandler`."""

    @property
    def kind(self) -> str:
        """The kind of its tasks."""

    @property
    def queue(self) -> str:
        """Their queue, or "" for that of the failed task."""


class TaskOptions(TypedDict, total=False):
    """The options of a task. Defaults come from the queue's settings. The server validates the values.

    A later value replaces an earlier one, and None unsets the option.
    """

    queue: str
    """Defaults to `default`. A queue is created with its first task."""
    priority: int
    """0 to 9; 9 runs first. The default is 5."""
    delay: Duration
    """Run the task after this delay. A negative delay means now."""
    run_at: datetime | str
    """Run the task at this time, which must have a time zone."""
    max_attempts: int
    """How many attempts may fail before it becomes a dead letter."""
    max_worker_deaths: int
    """How many workers may die while running it before it becomes a dead letter."""
    timeout: Duration
    """How long one attempt may take."""
    ttl: Duration
    """Dead-letter the task if it has not started within this time."""
    give_up_after: Duration
    """Like `ttl`, but it also covers retries and waits. A running attempt may finish."""
    cost: int
    """How many starts the task counts as under a rate, 1 to 1,000,000. The default is 1."""
    unique: str
    """Refuse the task with a `ConflictError` while its queue has an unfinished task with the same key."""
    unique_mode: Literal["reject", "return", "replace", "debounce"]
    """What to do if the key is in use. With `debounce`, the existing task gets the new payload and its `delay` restarts."""
    unique_for: Duration
    """Keep the unique key for this long after the enqueue, regardless of when the task finishes."""
    debounce_limit: Duration
    """The maximum delay of a debounced task, measured from the first enqueue."""
    fair_key: str
    """A fairness key, such as a tenant ID. The keys of a queue take turns."""
    singleton: str
    """Run only one task with this key at a time in the queue."""
    ordered: str
    """Like `singleton`, and the tasks with this key run strictly in order."""
    sticky: str
    """Prefer the worker that ran the last task with this key."""
    require: Mapping[str, str]
    """Labels that a worker must have to get the task."""
    labels: Mapping[str, str]
    """Metadata that is stored and displayed with the task."""
    backoff: BackoffPolicy | Sequence[Duration]
    """The delay before a retry."""
    on_failure: NamesFailureHandler | str
    """The failure handler, or its kind. It runs each time that the task becomes a dead letter."""
    depends_on: str | Sequence[str]
    """Wait until these tasks have completed."""
    depends_on_failure: str | Sequence[str]
    """Run only if these tasks fail."""
    depends_on_end: str | Sequence[str]
    """Run when these tasks have finished, with any outcome."""
    cancel_on_parent_failure: bool
    """Cancel the task instead of dead-lettering it if a required parent fails. In a graph, not while that is a dead letter."""
    after: str | Sequence[str]
    """In a graph: wait until the tasks with these names have completed."""
    after_failure: str | Sequence[str]
    """In a graph: run only if these fail."""
    after_end: str | Sequence[str]
    """In a graph: run when these have finished, with any outcome."""
    in_batch: str | BatchInfo
    """Add the task to a batch, which must be open."""
    trace_context: str
    """The W3C traceparent to continue. Defaults to OpenTelemetry's current span."""


class OptionChanges(TypedDict, total=False):
    """`TaskOptions` as arguments, where None unsets an option. Code that reads the options of a task keeps the narrower types."""

    queue: str | None
    priority: int | None
    delay: Duration | None
    run_at: datetime | str | None
    max_attempts: int | None
    max_worker_deaths: int | None
    timeout: Duration | None
    ttl: Duration | None
    give_up_after: Duration | None
    cost: int | None
    unique: str | None
    unique_mode: Literal["reject", "return", "replace", "debounce"] | None
    unique_for: Duration | None
    debounce_limit: Duration | None
    fair_key: str | None
    singleton: str | None
    ordered: str | None
    sticky: str | None
    require: Mapping[str, str] | None
    labels: Mapping[str, str] | None
    backoff: BackoffPolicy | Sequence[Duration] | None
    on_failure: NamesFailureHandler | str | None
    depends_on: str | Sequence[str] | None
    depends_on_failure: str | Sequence[str] | None
    depends_on_end: str | Sequence[str] | None
    cancel_on_parent_failure: bool | None
    after: str | Sequence[str] | None
    after_failure: str | Sequence[str] | None
    after_end: str | Sequence[str] | None
    in_batch: str | BatchInfo | None
    trace_context: str | None


def without_none(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that are set."""
    return {name: value for name, value in options.items() if value is not None}


def merge(options: Mapping[str, Any], changes: Mapping[str, Any]) -> TaskOptions:
    """Return task options with changes applied. Raise InvalidError for an unknown option, even if it is None.

    `delay` and `run_at` both say when the task runs, so a change of either replaces the other.
    """
    check(changes)
    if changes.get("delay") is not None or changes.get("run_at") is not None:
        options = {**options, "delay": None, "run_at": None}
    return cast("TaskOptions", without_none({**options, **changes}))


_warnings = Warnings()


def report_ignored(kind: str, problem: str) -> None:
    """Log once that part of a call has no effect."""
    _warnings.warn((kind, problem), f"task {kind}: {problem}")


def _names(value: str | Sequence[str]) -> list[str]:
    return [value] if isinstance(value, str) else [str(v) for v in value]


def _failure_handler(value: Any) -> dict[str, str]:
    """Return the option `on_failure` in the format of the API."""
    if isinstance(value, str):
        return {"kind": value}
    if not (hasattr(value, "kind") and hasattr(value, "queue")):
        raise InvalidError(f"on_failure is {value!r}: expected a function with @failure_handler, a FailureHandler or a kind")
    return {"kind": value.kind, "queue": value.queue}


def timestamp(value: datetime | str) -> str:
    """Format a time for the API. It must have a time zone."""
    if isinstance(value, str):
        try:
            value = datetime.fromisoformat(re.sub("[Zz]$", "+00:00", value.strip()))
        except ValueError as e:
            raise InvalidError(f"{value!r} is not a valid time: expected a value such as '2026-01-31T08:00:00Z'") from e
    if getattr(value, "tzinfo", None) is None:  # a date lacks the attribute
        raise InvalidError(f"{value} has no time zone: use datetime.now(timezone.utc) or .astimezone()")
    return value.isoformat()


def _unchanged(value: Any) -> Any:
    return value


def _batch_id(batch: str | BatchInfo) -> str:
    return batch.id if isinstance(batch, BatchInfo) else batch


def _text_map(pairs: Mapping[str, Any]) -> dict[str, str]:
    return {str(key): str(value) for key, value in pairs.items() if value is not None}


def _parent_policy(cancels: bool) -> str:
    return "cancel" if cancels else "dead_letter"


_NAMES = frozenset(TaskOptions.__annotations__)

_FIELDS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "queue": ("queue", _unchanged),
    "priority": ("priority", _unchanged),
    "delay": ("delay_seconds", _options.delay_seconds),
    "run_at": ("run_at", timestamp),
    "max_attempts": ("max_attempts", _unchanged),
    "max_worker_deaths": ("max_worker_deaths", _unchanged),
    "timeout": ("timeout_seconds", seconds),
    "ttl": ("ttl_seconds", seconds),
    "give_up_after": ("give_up_after_seconds", _validation.give_up_seconds),
    "cost": ("cost", _validation.valid_cost),
    "unique": ("unique_key", _unchanged),
    "unique_mode": ("unique_mode", _unchanged),
    "unique_for": ("unique_window_seconds", seconds),
    "debounce_limit": ("debounce_max_seconds", seconds),
    "fair_key": ("fair_key", _unchanged),
    "singleton": ("singleton_key", _unchanged),
    "sticky": ("sticky_key", _unchanged),
    "require": ("require", _text_map),
    "labels": ("labels", _text_map),
    "backoff": ("backoff", _options.backoff_message),
    "on_failure": ("on_failure", _failure_handler),
    "cancel_on_parent_failure": ("on_parent_failure", _parent_policy),
    "in_batch": ("batch_id", _batch_id),
    "trace_context": ("trace_context", _unchanged),
}
"""For each option that sets one field of the API: that field, and the function that converts the value."""

_PARENTS = {
    "depends_on": ("task_id", "success"),
    "depends_on_failure": ("task_id", "failure"),
    "depends_on_end": ("task_id", "any"),
    "after": ("ref", "success"),
    "after_failure": ("ref", "failure"),
    "after_end": ("ref", "any"),
}
"""For each option that adds dependencies: how it names a parent, and the outcome that the parent must have."""


def replaced_fields(name: str, value: object) -> tuple[str, ...]:
    """Return the fields of a stored task that no longer apply once an option has this value."""
    if name == "unique" and value is None:
        return ("unique_key", "unique_mode", "unique_window_seconds", "debounce_max_seconds", _former_kinds.FIELD)
    if name in ("singleton", "ordered"):
        return ("singleton_key", "ordered")
    return (_FIELDS[name][0] if name in _FIELDS else name,)


def check(options: Mapping[str, Any]) -> None:
    """Raise InvalidError for an unknown option."""
    for name in options:
        if name not in _NAMES:
            raise _unknown_option(name)


def _unknown_option(name: str) -> InvalidError:
    return InvalidError(f"a task has no option {name!r}{_options.celery_advice(name) or _options.suggestion(name, _NAMES)}")


@dataclass(frozen=True)
class NewTask:
    """A task to enqueue: `send_mail.new(to="ada@example.com")`, or a kind and a payload for another program's task."""

    kind: str
    payload: Any = None
    """A value to encode as JSON, or raw bytes. It is encoded immediately, so later changes to it are not sent."""
    options: TaskOptions = field(default_factory=TaskOptions)
    _encoded: InitVar[bytes | None] = None
    request_id: str | None = field(default=None, kw_only=True)
    """An idempotency key: another enqueue with the same ID within 24 hours returns the first receipt."""
    _origin: Origin = field(default=NO_ORIGIN, kw_only=True, repr=False, compare=False)
    _data: bytes = field(init=False, repr=False, compare=False)

    def __post_init__(self, _encoded: bytes | None) -> None:
        object.__setattr__(self, "_data", self._encode() if _encoded is None else _encoded)
        if self.options is None:
            object.__setattr__(self, "options", {})

    def _encode(self) -> bytes:
        if self.payload is None:
            return b""
        if isinstance(self.payload, (bytes, bytearray)):
            return bytes(self.payload)
        try:
            return _values.dump_payload(self.payload)
        except (TypeError, ValueError) as e:
            raise InvalidError(f"cannot enqueue {self.kind}: {_values.advise(self.payload, e)}") from None

    def message(self, codec: Codec) -> dict[str, Any]:
        """Return the task in the format of the API."""
        message: dict[str, Any] = {"kind": self.kind, "queue": "default"}
        dependencies = []
        for name, value in self.options.items():
            if name not in _NAMES:
                raise _unknown_option(name)
            if value is None:
                continue
            if name in _PARENTS:
                by, when = _PARENTS[name]
                dependencies += [{by: parent, "when": when} for parent in _names(cast("str | Sequence[str]", value))]
            elif name == "ordered":
                message |= self._ordered_fields(value)
            else:
                field_name, convert = _FIELDS[name]
                message[field_name] = convert(value)

        if dependencies:
            message["dependencies"] = dependencies
        if message.get("unique_key"):
            message |= _former_kinds.field(self._origin.aliases)
        if self._data:
            message["payload"] = b64encode(codec.encode(f"payload:{self.kind}", self._data)).decode()
        return message

    def _ordered_fields(self, key: object) -> dict[str, Any]:
        if isinstance(key, bool):
            raise InvalidError(f"ordered takes a key, not {key}: use ordered='account-7', without singleton")
        if self.options.get("singleton") not in (None, key):
            report_ignored(self.kind, "singleton and ordered are the same key, so only the later of the two applies")
        return {"singleton_key": key, "ordered": True}

    def data(self) -> bytes:
        """Return the encoded payload, before encryption."""
        return self._data

    def with_options(self, options: OptionChanges | TaskOptions) -> NewTask:
        """Return a copy with some options changed."""
        if not options:
            return self
        merged = merge(self.options, options)
        return NewTask(self.kind, self.payload, merged, self._data, request_id=self.request_id, _origin=self._origin)

    def with_labels(self, labels: Mapping[str, str]) -> NewTask:
        """Return a copy with these labels in addition to its own."""
        return self.with_options({"labels": {**(self.options.get("labels") or {}), **labels}})


def group_request_id(group: str, tasks: Iterable[NewTask]) -> str | None:
    """Return the request ID that a graph or a batch takes from its tasks, if any of them has one."""
    ids = sorted(t.request_id for t in tasks if t.request_id)
    return hashlib.sha256(json.dumps([group, ids]).encode()).hexdigest()[:32] if ids else None
