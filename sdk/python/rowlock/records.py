"""Records returned by the server: tasks, events, queues, schedules, workflows, batches, workers.

Fields that do not apply are None, empty or 0. Durations are in seconds.
"""

from __future__ import annotations

import dataclasses
import functools
import types
import typing
from base64 import b64decode
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, TypeVar

from rowlock import _values

State = Literal["scheduled", "blocked", "pending", "running", "completed", "cancelled", "dead_letter"]
"""The state of a task."""

T = TypeVar("T")

replace = dataclasses.replace

_DECRYPTED = "decrypted"  # marks a field that `read` skips, because only a codec can make text of it


def _first_line(message: str) -> str:
    return message.lstrip().partition("\n")[0].rstrip()


@dataclass(frozen=True)
class TaskError:
    """The error of one attempt. `cause` is failed, permanent, timeout or worker_lost."""

    at: datetime | None = None
    attempt: int = 0
    cause: str = ""
    message: str = ""
    worker_id: str = ""
    step: str = ""
    """Set if it was an attempt of this step that failed, and not the task's attempt."""
    step_attempt: int = 0
    """The number of the step's attempt, from 1."""
    detail: str = field(default="", repr=False, metadata={_DECRYPTED: True})
    """The whole text of an error that a worker with payload keys has left out of `message`. It is empty without the key."""
    detail_dropped: bool = False
    """The servers have not kept the detail, as when their memory was short."""

    @property
    def summary(self) -> str:
        """The first line of `message`. For a Python handler, it is the exception without notes and stack frames."""
        return _first_line(self.message)


@dataclass(frozen=True)
class Progress:
    """The progress that a handler last reported."""

    percent: int = 0
    message: str = ""
    at: datetime | None = None


@dataclass(frozen=True)
class RunningStep:
    """A durable step whose function is running."""

    name: str = ""
    age_seconds: float = 0.0
    """How long this call of the function had run when the task was read."""


@dataclass(frozen=True)
class Dependency:
    """A parent task and the outcome that it must have: success, failure or any."""

    task_id: str = ""
    ref: str = ""
    when: str = ""


@dataclass(frozen=True)
class FailureHandler:
    """Names a failure handler, such as one in another program. Without a queue, it runs in that of the failed task."""

    kind: str = ""
    queue: str = ""


@dataclass(frozen=True)
class Failure:
    """The dead letter for which a failure handler runs."""

    task_id: str = ""
    kind: str = ""
    queue: str = ""
    """The queue in which it has failed."""
    reason: str = ""
    """failed, attempts_exhausted, expired, poison or dependency_failed."""
    error: str = ""
    """The message of its last error. It is empty if no attempt has failed, as after a TTL or a failed dependency."""
    waiting_for_queue: str = ""
    """In a `TaskInfo`: the handler's queue, while that has no room for the task."""

    @property
    def summary(self) -> str:
        """The first line of `error`, like `TaskError.summary`."""
        return _first_line(self.error)


@dataclass(frozen=True)
class TaskInfo:
    """A snapshot of a task."""

    id: str = ""
    queue: str = ""
    kind: str = ""
    state: str = ""
    priority: int = 0
    payload: bytes = b""
    payload_bytes: int = 0
    labels: dict[str, str] = field(default_factory=dict)
    fair_key: str = ""
    singleton_key: str = ""
    ordered: bool = False
    sticky_key: str = ""
    require: dict[str, str] = field(default_factory=dict)
    unique_key: str = ""
    unique_window_seconds: float = 0.0
    trace_context: str = ""
    attempt: int = 0
    """The number of attempts so far."""
    max_attempts: int = 0
    retry_count: int = 0
    """The number of failed attempts."""
    worker_deaths: int = 0
    max_worker_deaths: int = 0
    worker_id: str = ""
    enqueued_at: datetime | None = None
    run_at: datetime | None = None
    started_at: datetime | None = None
    finished_at: datetime | None = None
    expires_at: datetime | None = None
    heartbeat_at: datetime | None = None
    timeout_seconds: float = 0.0
    result: bytes = b""
    errors: list[TaskError] = field(default_factory=list)
    """The newest errors, oldest first."""
    reason: str = ""
    """Why it is a dead letter or was cancelled, or is suspended: sleeping, waiting_for_signal or waiting_for_children."""
    progress: Progress | None = None
    retry_of: str = ""
    dependencies: list[Dependency] = field(default_factory=list)
    schedule: str = ""
    nominal_at: datetime | None = None
    fingerprint: str = ""
    origin_queue: str = ""
    workflow_id: str = ""
    ref: str = ""
    batch_id: str = ""
    callback_of: str = ""
    callback: str = ""
    spawned_by: str = ""
    """The task whose child it is."""
    waiting_for: list[str] = field(default_factory=list)
    """The signals and mailboxes that a suspended task waits for."""
    cancel_at: datetime | None = None
    """When a graceful cancellation ends the task."""
    unreceived: int = 0
    """The number of accepted signals and messages that the handler has not received."""
    redacted: bool = False
    """The token has only the viewer role on the queue, so `payload` and `result` are empty."""
    values_omitted: bool = False
    """The call that returned this record omits `payload` and `result`. `Client.get` includes them."""
    failing_step: TaskError | None = None
    """The last failed attempt of a step that is still being retried."""
    step_errors: list[TaskError] = field(default_factory=list)
    """The most recent errors after which a step was retried, oldest first."""
    step_retry_at: datetime | None = None
    """When the failing step runs again, while the task waits for that."""
    missed_steps: list[str] = field(default_factory=list)
    """The first 10 recorded steps that the handler had not reached when it last completed or was suspended."""
    on_failure: FailureHandler | None = None
    failure: Failure | None = None
    """Set if it is the task of a failure handler. Its payload is then that of the dead letter."""
    give_up_after_seconds: float = 0.0
    give_up_at: datetime | None = None
    """When the period of `give_up_after` ends."""
    cost: int = 0
    """The option `cost`. It is 0 for a task without the option, which counts as one start."""
    running_step: RunningStep | None = None
    """The oldest step whose function is running, as the worker last reported it. Lists omit it."""

    @property
    def ended(self) -> bool:
        """Whether the task is completed, cancelled or a dead letter."""
        return self.state in ("completed", "cancelled", "dead_letter")

    @property
    def last_error(self) -> TaskError | None:
        """The last of `errors`, or of `step_errors` if that is newer and the task has expired, as after giving up."""
        candidates = self.errors[-1:]
        if self.reason == "expired":
            candidates += self.step_errors[-1:]
        return max(candidates, key=lambda error: error.at.timestamp() if error.at else 0, default=None)

    def decode_payload(self, into: Any = Any) -> Any:
        """Read the payload into a type, or else as a handler without annotations gets it. Raise `ValueError` if it was omitted."""
        if self.payload_bytes and not self.payload:
            self._require_values()
        return _values.load_payload(self.payload, into)

    def decode_result(self, into: Any = Any) -> Any:
        """Read the result as JSON, into a type if one is given. Return None if there is none. Raise if omitted or dropped."""
        if self.state == "completed":
            self._require_values()
        _values.refuse_dropped(f"task {self.id}", self.result)
        return _values.loads(self.result, into)

    def _require_values(self) -> None:
        if self.redacted:
            raise ValueError(f"reading the payload or result of task {self.id} requires the reader role on queue {self.queue!r}")
        if self.values_omitted:
            raise ValueError(f"this record omits the payload and result of task {self.id}: read them with Client.get")


@dataclass(frozen=True)
class StepInfo:
    """An entry of a task's journal."""

    number: int = 0
    kind: str = ""
    """step, checkpoint, sleep, signal, child, race, or message for one that was not received yet."""
    name: str = ""
    state: str = ""
    """pending, done, failed, timed_out or cancelled."""
    value: bytes = b""
    value_bytes: int = 0
    value_omitted: bool = False
    """The value was not requested or is not kept, as with large values after the task finishes without `keep_step_values`."""
    error: str = ""
    started_at: datetime | None = None
    finished_at: datetime | None = None
    deadline: datetime | None = None
    child_id: str = ""
    revision: int = 0
    awaited: bool = False
    """The task is suspended and waits for this entry."""
    provisional: bool = False
    """It has failed, but no work is known to depend on that, so a retry may run it again."""
    interrupted: bool = False
    """A graceful cancellation was delivered here."""
    mailbox: str = ""
    """The mailbox of a signal, if that is not its name."""
    attempt: int = 0
    """The number of the attempt that failed, for a step that waits for its retry."""
    backoff: bool = False
    """It is the sleep before a step's retry."""
    supplied: bool = False
    """An operator has supplied the step's result."""

    def decode(self, into: Any = Any) -> Any:
        """Read the value as JSON, into a type if one is given. Raise `ValueError` if it was omitted."""
        if self.value_omitted:
            raise ValueError(
                f"the value of {self.kind} {self.name!r} was not requested, is not kept or may not be read; "
                "a finished task keeps large values only with its queue's keep_step_values, and up to 1 MiB in total"
            )
        _values.refuse_dropped(f"{self.kind} {self.name!r}", self.value)
        return _values.loads(self.value, into)


@dataclass(frozen=True)
class StreamEvent:
    """A change to the text of a step's stream."""

    type: Literal["text", "restart", "result"]
    """Append `text`; discard the text, because the step starts over; or replace it with `result`, which is the last event."""
    position: str = ""
    """To resume after this event, pass it as `after`."""
    text: str = ""
    result: StepInfo | None = None
    """The recorded step, whose `decode` returns its value."""


@dataclass(frozen=True)
class SignalReceipt:
    """The result of sending a signal."""

    task_id: str = ""
    duplicate: bool = False
    """The task already had a message with this ID, or a signal of this name."""
    queued: bool = False
    """The duplicate signal has another payload, which the next wait with this name receives."""
    started: bool = False
    """The call enqueued the task."""


@dataclass(frozen=True)
class Event:
    """Something that happened to a task."""

    position: str = ""
    """The position from which a watch resumes after this event."""
    type: str = ""
    """state (the state changed), moved (the queue changed) or progressed (the handler reported progress)."""
    at: datetime | None = None
    task_id: str = ""
    queue: str = ""
    from_queue: str = ""
    kind: str = ""
    from_state: str = ""
    """Empty if the task is new."""
    to_state: str = ""
    """Empty if the task was deleted."""
    reason: str = ""
    attempt: int = 0
    retry_count: int = 0
    percent: int = 0


@dataclass(frozen=True)
class TaskPage:
    """One page of a list of tasks."""

    tasks: list[TaskInfo]
    next_cursor: str
    """Empty on the last page. A short or empty page need not be the last."""


@dataclass(frozen=True)
class TaskChange:
    """The outcome for one task of a bulk request."""

    id: str = ""
    new_id: str = ""
    """The ID of the new task, if a retry created one."""
    error: Exception | None = None


@dataclass(frozen=True)
class Reason:
    """One thing that keeps a task from running."""

    code: str = ""
    message: str = ""
    until: datetime | None = None
    position: int = 0


@dataclass(frozen=True)
class Explanation:
    """Why a task is not running: a summary and the reasons, most important first."""

    task: TaskInfo = field(default_factory=TaskInfo)
    summary: str = ""
    reasons: list[Reason] = field(default_factory=list)


@dataclass(frozen=True)
class Breaker:
    """An open circuit breaker. Either `fair_key` or `kind` is set, as in `Queues.lift`, which closes it."""

    fair_key: str | None = None
    kind: str | None = None
    opened_at: datetime | None = None
    next_probe_at: datetime | None = None
    """None if a probe may start now."""
    last_error: str = ""
    """A one-line summary of the last error, or "[redacted]" if the token may not read errors."""
    task_id: str = ""
    """The task that failed last."""


@dataclass(frozen=True)
class OpenBreakers:
    """A summary of the open circuit breakers of a queue."""

    count: int = 0
    first: list[Breaker] = field(default_factory=list)
    """The first ten by name. `Queues.breakers` returns more."""


@dataclass(frozen=True)
class QueueInfo:
    """A queue with its counts. `settings` uses the field names of the API."""

    name: str = ""
    paused: bool = False
    draining: bool = False
    pending: int = 0
    scheduled: int = 0
    blocked: int = 0
    running: int = 0
    dead_letter: int = 0
    completed_total: int = 0
    cancelled_total: int = 0
    failed_attempts_total: int = 0
    enqueued_total: int = 0
    oldest_pending_at: datetime | None = None
    settings: dict[str, Any] = field(default_factory=dict)
    history_tasks: int = 0
    history_bytes: int = 0
    workers: int = 0
    live_bytes: int = 0
    held: int = 0
    """How many of the pending tasks are held."""
    open_breakers: OpenBreakers | None = None
    """None if no circuit breaker is open."""
    history_limit_bytes: int | None = None
    """The limit on `history_bytes` that is in force; 0 is no limit. None in a list."""
    etag: str = ""
    """Identifies these settings, for a conditional write. It is "none" without settings, and empty below feature level 15."""
    owner: str = ""
    """The owner of the file from which `rowlock apply` has stored the settings, if any."""


@dataclass(frozen=True)
class Hold:
    """A hold on some tasks of a queue. One of the first four fields is set, as in `Queues.hold`."""

    fair_key: str | None = None
    no_fair_key: bool = False
    kind: str | None = None
    whole_queue: bool = False
    until: datetime | None = None
    """None if the hold lasts until it is lifted."""
    reason: str = ""
    set_by: str = ""
    set_at: datetime | None = None
    task_id: str = ""
    """The task whose handler set the hold."""


@dataclass(frozen=True)
class FairKey:
    """A fair key of a queue. `key` is empty for the tasks without a key."""

    key: str = ""
    pending: int = 0
    """Its pending tasks, held or not."""
    running: int = 0
    max_running: int = 0
    """The key's own limit. With 0, the queue's `key_max_running` applies."""
    rate: dict[str, Any] | None = None
    """The key's own rate, with the field names of the API. With None, the queue's `key_rate` applies."""
    hold: Hold | None = None
    breaker: Breaker | None = None
    """The key's circuit breaker, if it is open."""


@dataclass(frozen=True)
class ScheduleSpec:
    """When a schedule fires."""

    expression: str = ""
    time_zone: str = ""
    jitter_seconds: float = 0.0
    start_at: datetime | None = None
    end_at: datetime | None = None


@dataclass(frozen=True)
class ScheduleMisfire:
    """Which ticks fire if they are more than `grace_seconds` late. `policy` is fire_once, skip or catch_up."""

    policy: str = ""
    catch_up_ticks: int = 0
    grace_seconds: float = 0.0


@dataclass(frozen=True)
class ScheduledTask:
    """A task that each tick of a schedule enqueues. Its options have the names of the API, and 0 is the queue's default."""

    queue: str = ""
    kind: str = ""
    payload: bytes = b""
    """The payload after decryption, with its placeholders. `decode_payload` returns its value."""
    unreadable: str = ""
    """Why this record lacks the payload, as in a list or without the payload key."""
    priority: int = 5
    delay_seconds: float = 0.0
    max_attempts: int = 0
    max_worker_deaths: int = 0
    timeout_seconds: float = 0.0
    ttl_seconds: float = 0.0
    give_up_after_seconds: float = 0.0
    cost: int = 0
    backoff: dict[str, Any] | None = None
    on_failure: FailureHandler | None = None
    unique_key: str = ""
    unique_mode: str = ""
    unique_window_seconds: float = 0.0
    debounce_max_seconds: float = 0.0
    fair_key: str = ""
    singleton_key: str = ""
    ordered: bool = False
    sticky_key: str = ""
    require: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    trace_context: str = ""
    ref: str = ""
    """Its name in a workflow."""
    dependencies: list[Dependency] = field(default_factory=list)
    on_parent_failure: str = ""

    def decode_payload(self, into: Any = Any) -> Any:
        """Read the payload like `TaskInfo.decode_payload`. Raise `ValueError` if it is `unreadable`."""
        if self.unreadable:
            raise ValueError(f"cannot read the payload of the scheduled task {self.kind!r}: {self.unreadable}")
        return _values.load_payload(self.payload, into)


@dataclass(frozen=True)
class ScheduledWorkflow:
    """A workflow that each tick of a schedule enqueues."""

    name: str = ""
    tasks: list[ScheduledTask] = field(default_factory=list)


@dataclass(frozen=True)
class ScheduledBatch:
    """A batch that each tick of a schedule creates, with its callbacks."""

    name: str = ""
    tasks: list[ScheduledTask] = field(default_factory=list)
    on_success: ScheduledTask | None = None
    on_death: ScheduledTask | None = None
    on_complete: ScheduledTask | None = None


@dataclass(frozen=True)
class ScheduleRun:
    """A run of a schedule, or a series of `ticks` that created none."""

    nominal_at: datetime | None = None
    outcome: str = ""
    """waiting, running, retrying, succeeded, failed, cancelled or unknown; for a series, skipped or missed."""
    task_id: str = ""
    workflow_id: str = ""
    batch_id: str = ""
    duration_seconds: float = 0.0
    """From its creation to its end or until now, including waiting and retries."""
    ended_at: datetime | None = None
    retried: bool = False
    slow: bool = False
    ticks: int = 0


@dataclass(frozen=True)
class ScheduleHealth:
    """Whether the runs of a schedule succeed."""

    verdict: str = ""
    """ok, new, unknown, paused or finished, or one of the unhealthy verdicts: failing, overdue, blocked, no_worker and stopped."""
    reason: str = ""
    unhealthy: bool = False
    task_id: str = ""
    """The task that failed, waits or blocks."""
    last_run: ScheduleRun | None = None
    last_success: ScheduleRun | None = None
    usual_seconds: float = 0.0
    """The median duration of recent successful runs, or 0 if there are fewer than three."""
    slow: bool = False
    recent_runs: list[ScheduleRun] = field(default_factory=list)
    """Newest first."""
    lost_ticks: int = 0
    """The ticks since `last_run` that were skipped or missed."""


@dataclass(frozen=True)
class ScheduleInfo:
    """A snapshot of a schedule."""

    name: str = ""
    spec: ScheduleSpec = field(default_factory=ScheduleSpec)
    overlap: str = ""
    paused: bool = False
    revision: int = 0
    next_at: datetime | None = None
    next_due_at: datetime | None = None
    next_times: list[datetime] = field(default_factory=list)
    queued_at: datetime | None = None
    live_tasks: int = 0
    live_task_ids: list[str] = field(default_factory=list)
    live_workflow_ids: list[str] = field(default_factory=list)
    live_batch_ids: list[str] = field(default_factory=list)
    max_runs: int = 0
    max_failures: int = 0
    runs: int = 0
    failures: int = 0
    ended: str = ""
    created_at: datetime | None = None
    updated_at: datetime | None = None
    description: str = ""
    """When the schedule fires, in English."""
    warnings: list[str] = field(default_factory=list)
    """Set only by a put: input that is valid but probably unintended."""
    deadline_seconds: float = 0.0
    """The value of `succeed_within`."""
    health: ScheduleHealth | None = None
    """None in a preview, and if the server is too old to report it."""
    task: ScheduledTask | None = None
    """What each tick enqueues. Exactly one of `task`, `workflow` and `batch` is set."""
    workflow: ScheduledWorkflow | None = None
    batch: ScheduledBatch | None = None
    misfire: ScheduleMisfire = field(default_factory=ScheduleMisfire)
    history_ticks: int = 0
    """The value of `keep_ticks`."""
    effective_deadline_seconds: float = 0.0
    """The deadline of the next run, which may be the default. It is 0 in a list or preview."""
    redacted: bool = False
    """The token has only the viewer role, so the payloads are unreadable."""
    etag: str = ""
    """Identifies this definition, for a conditional write. Empty in a list or preview, if redacted, and below feature level 15."""
    owner: str = ""
    """The owner of the file from which `rowlock apply` has stored the schedule, if any."""


@dataclass(frozen=True)
class ScheduleTick:
    """The outcome of a tick: fired, skipped for `reason`, missed or queued."""

    nominal_at: datetime | None = None
    outcome: str = ""
    origin: str = ""
    task_id: str = ""
    workflow_id: str = ""
    batch_id: str = ""
    late_seconds: float = 0.0
    reason: str = ""
    message: str = ""
    missed_ticks: int = 0
    last_nominal_at: datetime | None = None


@dataclass(frozen=True)
class WorkflowCounts:
    """How many tasks of a workflow are in which state; `waiting` is scheduled, blocked or pending."""

    waiting: int = 0
    running: int = 0
    completed: int = 0
    cancelled: int = 0
    dead_letter: int = 0
    deleted: int = 0


@dataclass(frozen=True)
class WorkflowInfo:
    """Tasks that were enqueued as a graph. `state` is running, completed, failed or cancelled."""

    id: str = ""
    name: str = ""
    state: str = ""
    tasks: int = 0
    counts: WorkflowCounts = field(default_factory=WorkflowCounts)
    created_at: datetime | None = None
    ended_at: datetime | None = None
    cancelling: bool = False


@dataclass(frozen=True)
class BatchCallback:
    """A task that a batch enqueues, once. `state` is waiting, enqueued, retrying, refused, or never if it can no longer be."""

    queue: str = ""
    kind: str = ""
    state: str = ""
    task_id: str = ""
    at: datetime | None = None
    refusals: int = 0
    next_at: datetime | None = None


@dataclass(frozen=True)
class BatchInfo:
    """A snapshot of a batch. `state` is open, closed or ended. Tasks are counted by their current state."""

    id: str = ""
    name: str = ""
    state: str = ""
    total: int = 0
    waiting: int = 0
    running: int = 0
    completed: int = 0
    cancelled: int = 0
    deleted: int = 0
    dead_letter: int = 0
    created_at: datetime | None = None
    closed_at: datetime | None = None
    ended_at: datetime | None = None
    expires_at: datetime | None = None
    cancel_requested: bool = False
    expired: bool = False
    on_success: BatchCallback | None = None
    on_death: BatchCallback | None = None
    on_complete: BatchCallback | None = None
    results_dropped: bool = False
    outcome: str = ""
    """Once the batch has ended: succeeded, failed, cancelled or incomplete. A retry, or the death of a callback, can change it."""
    outcome_reason: str = ""
    """Why the outcome is failed or incomplete."""
    failed_task_id: str = ""
    """A dead letter because of which the batch has failed: one of its tasks, or a callback."""


@dataclass(frozen=True)
class WorkerInfo:
    """A worker's session."""

    session_id: int = 0
    worker_id: str = ""
    queues: dict[str, int] = field(default_factory=dict)
    """Queue names and their weights."""
    kinds: list[str] = field(default_factory=list)
    pool: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    running: int = 0
    opened_at: datetime | None = None
    heartbeat_at: datetime | None = None
    silent_since: datetime | None = None
    draining: bool = False


@functools.cache
def _readers(cls: Any) -> dict[str, Callable[[Any], Any]]:
    """Return the converter of each field. Inspecting an annotation costs much more than converting a value."""
    hints = typing.get_type_hints(cls)
    return {f.name: _reader(hints[f.name]) for f in dataclasses.fields(cls) if _DECRYPTED not in f.metadata}


def read(cls: type[T], message: dict[str, Any]) -> T:
    """Convert an API message to a record, ignoring unknown fields."""
    readers = _readers(typing.cast("Any", cls))
    # The names of the fields are interned, so the call matches them to its parameters faster than those of the message.
    return cls(**{name: convert(value) for name, convert in readers.items() if (value := message.get(name)) is not None})


def _reader(hint: Any) -> Callable[[Any], Any]:
    origin = typing.get_origin(hint)
    args = typing.get_args(hint)
    if origin in (typing.Union, types.UnionType):
        return _reader(args[0])
    if origin is list:
        read_item = _reader(args[0])
        return lambda items: [read_item(item) for item in items]
    if hint is int:
        return int  # 64 bits are text in JSON
    if hint is float:
        return float
    if hint is bytes:
        return b64decode
    if isinstance(hint, type) and issubclass(hint, datetime):  # a test library may have replaced either class
        return read_time
    if dataclasses.is_dataclass(hint) and isinstance(hint, type):
        return functools.partial(read, hint)
    return lambda value: value


def read_time(text: str) -> datetime:
    """Parse an API timestamp, truncating nanoseconds to microseconds."""
    text = text.removesuffix("Z")
    whole, _, fraction = text.partition(".")
    at = datetime.fromisoformat(whole).replace(tzinfo=timezone.utc)
    return at + timedelta(microseconds=int(fraction[:6].ljust(6, "0"))) if fraction else at
