"""The task that a handler is running."""

from __future__ import annotations

import math
import time
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from rowlock import _values
from rowlock._control import Control, is_last_attempt, step_limit
from rowlock.errors import Duration, Permanent, Stopped, seconds
from rowlock.records import Failure

__all__ = ["Parent", "RunningTask", "current_task", "now"]


@dataclass(frozen=True)
class Parent:
    """A dependency of the running task, as it was at the time of the lease."""

    task_id: str = ""
    ref: str = ""
    """Its name in the graph."""
    state: str = ""
    """completed, cancelled or dead_letter; unspecified if it was deleted."""
    result: bytes = b""
    """Reading it raises `Permanent` if it was dropped, because it was too large or not encodable."""
    result_omitted: bool = False
    """The result did not fit in the lease, and the worker could not fetch it from the history. Reading it raises `Permanent`."""

    def decode(self, into: Any = Any) -> Any:
        """Read the result as JSON, into a type if one is given."""
        return _values.loads(self.result, into)


class _ParentWithoutResult(Parent):
    """A parent whose result stays omitted, or was dropped. It fails only the handlers that read the result."""

    def __getattribute__(self, name: str) -> Any:
        if name == "result" and not self.result_omitted:
            raise Permanent(f"the result of task {self.task_id} was dropped, because it was too large or not encodable")
        if name == "result":
            raise Permanent(
                f"the result of task {self.task_id} did not fit in the lease and could not be fetched: "
                "the task has left the history, or the worker's token lacks the reader role on its queue"
            )
        return super().__getattribute__(name)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Parent) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(tuple(vars(self).values()))

    def __repr__(self) -> str:
        return repr(Parent(**vars(self)))


def with_result(parent: Parent, result: bytes) -> Parent:
    """Return a parent with its decrypted result, which is empty if it could not be fetched."""
    is_readable = bool(result) and result != _values.DROPPED
    return (Parent if is_readable else _ParentWithoutResult)(parent.task_id, parent.ref, parent.state, result, not result)


@dataclass
class RunningTask:
    """The task that a handler is running: `rowlock.current_task()`. Fields that do not apply are None or empty."""

    id: str = ""
    queue: str = ""
    kind: str = ""
    payload: bytes = b""
    token: int = 0
    """The fencing token: a later lease of the same task has a larger one. A system that rejects tokens below the largest
    it has seen is safe from a handler that lost its lease without noticing."""
    attempt: int = 1
    """Starts at 1. Snoozed and released attempts are not counted."""
    max_attempts: int = 0
    priority: int = 5
    timeout_seconds: float = 0.0
    enqueued_at: datetime | None = None
    labels: dict[str, str] = field(default_factory=dict)
    trace_context: str = ""
    fair_key: str = ""
    worker_deaths: int = 0
    schedule: str = ""
    """The schedule that created it."""
    nominal_at: datetime | None = None
    """The time of the schedule's tick."""
    parents: list[Parent] = field(default_factory=list)
    """The tasks that it depends on, with their results."""
    batch_id: str = ""
    callback_of: str = ""
    """The batch that enqueued it, and as which `callback`: on_success, on_death or on_complete."""
    callback: str = ""
    failure: Failure | None = None
    """In a failure handler, the dead letter. `payload` is that of the dead letter too."""

    def __post_init__(self) -> None:
        self._control = Control()

    @property
    def stopped(self) -> str:
        """Why the handler must stop, as in `Stopped`; empty while it may continue."""
        return self._control.stopping.cause

    @property
    def is_last_attempt(self) -> bool:
        """Whether the task has no attempt left after this one. A durable step that succeeds restarts the count.

        `Permanent` or an uncaught `StepFailed` is final in any attempt.
        """
        return is_last_attempt(self)

    def check(self) -> None:
        """Raise `Stopped` if the handler or its step must stop. Call it in long loops; async code is cancelled automatically."""
        if cause := self._control.stopping.cause:
            raise self._control.stopping.tell(Stopped(cause))
        if (limit := step_limit.get()) and (limit.cancelled or time.monotonic() >= limit.deadline):
            raise limit.error()

    def sleep(self, duration: Duration) -> None:
        """Sleep, but raise `Stopped` as soon as the handler or its step must stop."""
        self.check()
        self._control.stopping.wait(seconds(duration))
        self.check()

    def progress(self, percent: float, message: str = "") -> None:
        """Report progress, from 0 to 100 percent. It does not wait for the servers, and only the latest value is kept."""
        if (note := self._control.worker.note) is not None:
            number = float(percent)
            note(0 if math.isnan(number) else int(max(0, min(number, 100))), message)

    def write(self, text: str) -> int:
        """Append to the attempt's output: `print("…", file=current_task())`.

        `rowlock task logs` shows the output and the handler's log records, during and after the attempt. It never blocks or fails.
        """
        if (out := self._control.worker.out) is not None:
            out(text)
        return len(text)

    def flush(self) -> None:
        """Do nothing, for `print`."""

    def parent(self, ref: str) -> Parent:
        """Return a parent by its name in the graph or by its ID."""
        for p in self.parents:
            if ref in (p.ref, p.task_id):
                return p
        raise LookupError(f"task {self.id} doesn't depend on {ref!r}")


current: ContextVar[RunningTask | None] = ContextVar("rowlock_task", default=None)


def current_task() -> RunningTask:
    """Return the task that the calling handler is running."""
    task = current.get()
    if task is None:
        raise LookupError("no task is running here: current_task is for handlers that a worker runs")
    return task


_CLOCK: int | None = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> float:
    """Return the time of a monotonic clock that keeps running while the machine is suspended, as the servers' clocks do."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)
