"""The task that a handler is running."""

from __future__ import annotations

import math
import threading
import time
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any

from rowlock import _fork, _values
from rowlock._steps.stacks import members
from rowlock.errors import Duration, RetryAfter, Stopped, seconds

if TYPE_CHECKING:
    from rowlock._steps.branches import Branches
    from rowlock._steps.journal import Journal
    from rowlock._steps.store import Store
    from rowlock._steps.timeouts import Limit


@dataclass(frozen=True)
class Parent:
    """A dependency of the running task, as it was at the time of the lease."""

    task_id: str = ""
    ref: str = ""
    """Its name in the graph."""
    state: str = ""
    """completed, cancelled or dead_letter; unspecified if it was deleted."""
    result: bytes = b""
    result_omitted: bool = False
    """The result was left out because the parents' results are too large together: fetch it with `Client.get`."""

    def decode(self, into: Any = Any) -> Any:
        """Read the result as JSON, into a type if one is given."""
        return _values.loads(self.result, into)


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

    def __post_init__(self) -> None:
        self._changed: threading.Condition | None = None  # created by `sleep`, because most handlers never need it
        self._cause = ""
        self._told: Callable[[], BaseException | None] | None = None  # a weak reference to the latest `Stopped` that it got
        self._interrupted = False  # an exception was raised in the handler at an arbitrary point
        self._abandoned = False  # the worker has reported the attempt as stuck, and ignores its outcome
        self._tell_stop: Callable[[], object] | None = None
        self._note: Callable[[int, str], None] | None = None
        self._out: Callable[[str], object] | None = None
        self._store: Store | None = None
        self._lease: dict[str, Any] = {}  # the leased task of the API
        self._baggage: dict[str, str] = {}  # decoded headers, which stay out of `labels` because handlers may copy those
        self._deadline = math.inf  # of the attempt, on the clock of `now`
        self._journal: Journal | None = None  # created by the first use of steps
        self._branches: Branches | None = None
        self._restarted = False  # progress has restarted the count of attempts
        self._retry_test: Callable[[BaseException], bool] | None = None  # from `retry_on`, once the handler has started

    def _is_last_attempt(self) -> bool:
        # Attempts that ended in a worker death do not count against max_attempts.
        return (1 if self._restarted else self.attempt - self.worker_deaths) >= self.max_attempts

    def _retries(self, error: BaseException) -> bool:
        """Report whether `retry_on` includes an error."""
        if self._retry_test is None or isinstance(error, RetryAfter) or self._retry_test(error):
            return True
        return bool(group := members(error)) and all(map(self._retries, group))

    def _wait_for_worker(self, requirement: str) -> float:
        """Report that only another worker can run the task, and return its snooze, which is longer the older it is."""
        age = time.time() - self.enqueued_at.timestamp() if self.enqueued_at else 0.0
        self.progress(0, f"waits for a worker {requirement}")
        return min(max(age, 10.0), 300.0)

    @property
    def stopped(self) -> str:
        """Why the handler must stop, as in `Stopped`; empty while it may continue."""
        return self._cause

    def check(self) -> None:
        """Raise `Stopped` if the handler or its step must stop. Call it in long loops; async code is cancelled automatically."""
        if self._cause:
            raise self._tell(Stopped(self._cause))
        if (limit := _step_limit.get()) and (limit.cancelled or time.monotonic() >= limit.deadline):
            raise limit.error()

    def sleep(self, duration: Duration) -> None:
        """Sleep, but raise `Stopped` as soon as the handler or its step must stop."""
        with _sleep_lock:
            changed = self._changed = self._changed or threading.Condition()
        self.check()
        limit = _step_limit.get()
        left = min(seconds(duration), limit.deadline - time.monotonic() if limit else math.inf)
        with changed:
            changed.wait_for(lambda: self._cause or (limit and limit.cancelled), left)
        self.check()

    def progress(self, percent: int, message: str = "") -> None:
        """Report progress, from 0 to 100 percent. It does not wait for the servers, and only the latest value is kept."""
        if (note := self._note) is not None:
            note(max(0, min(int(percent), 100)), message)

    def write(self, text: str) -> int:
        """Append to the attempt's output: `print("…", file=current_task())`.

        `rowlock task logs` shows the output and the handler's log records, during and after the attempt. It never blocks or fails.
        """
        if (out := self._out) is not None:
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

    def _tell(self, error: BaseException) -> BaseException:
        """Note the exception that tells the handler to stop. Once that is gone, the handler is not cleaning up."""
        self._told = weakref.ref(error)
        return error

    def _wake(self) -> None:
        if (changed := self._changed) is not None:
            with changed:
                changed.notify_all()

    def _cancel(self) -> None:
        """Note that a graceful cancellation waits to be delivered."""
        self._lease["cancel_requested"] = True
        if (journal := self._journal) is not None:
            journal.request_cancellation()

    def _end(self, cause: str) -> None:
        """Ask the handler to stop."""
        if not self._cause:
            self._cause = cause
            self._wake()
            if (tell := self._tell_stop) is not None:
                tell()
            if (journal := self._journal) is not None:
                journal.on_stop()


_sleep_lock = _fork.Lock()
_current: ContextVar[RunningTask | None] = ContextVar("rowlock_task", default=None)
_step_limit: ContextVar[Limit | None] = ContextVar("rowlock_step_limit", default=None)  # of the step whose function is running


def current_task() -> RunningTask:
    """Return the task that the calling handler is running."""
    task = _current.get()
    if task is None:
        raise LookupError("no task is running here: current_task is for handlers that a worker runs")
    return task


def now() -> float:
    """Return the time of a monotonic clock that keeps running while the machine is suspended, as the servers' clocks do."""
    clock: int | None = getattr(time, "CLOCK_BOOTTIME", None)
    return time.monotonic() if clock is None else time.clock_gettime(clock)
