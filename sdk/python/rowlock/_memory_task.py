"""A task in the model of the servers, and the singleton key that it shares with others."""

from __future__ import annotations

import heapq
import math
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from rowlock import records
from rowlock.records import TaskInfo
from rowlock.running import RunningTask

_INDEXED = ("state", "reason", "due", "place", "holds", "expires", "gives_up")  # the fields of `Stored` that indexes depend on


@dataclass(eq=False)
class Stored:
    """A task in memory. `message` is the enqueued task in the format of the API."""

    id: str
    message: dict[str, Any]
    state: str = "pending"
    attempt: int = 0
    result: bytes = b""
    result_types: bytes = b""
    errors: list[dict[str, Any]] = field(default_factory=list)
    reason: str = ""
    progress: dict[str, Any] | None = None
    more: dict[str, Any] = field(default_factory=dict)
    journal_fields: Callable[[str], dict[str, Any]] = lambda _: {}
    baseline: int = 0
    """The attempts before the last progress, which do not count."""
    due: float = 0.0
    """When its delay ends, on the clock of the journals."""
    place: int = 0
    """Orders the tasks that become ready at the same time."""
    running: RunningTask | None = None
    """Its latest attempt."""
    holds: bool = False
    """It is ordered and has started, so it keeps its singleton key until it ends."""
    enqueued: float = 0.0
    expires: float = math.inf
    """When it was enqueued, and when its time to live ends, on the clock of `Lifecycle._time`."""
    gives_up: float = math.inf
    """When its period of `give_up_after` ends, on the same clock."""
    batches: set[str] = field(default_factory=set)
    """Its own batch, and those in which a unique key returned it in place of a new member."""
    outdated: bool = False
    """A later task of its kind has replaced or debounced it through its unique key."""
    unchecked: BaseException | None = None
    """The exception of the last attempt, until the test observes that the task failed."""
    parents: list[tuple[Stored, bool]] = field(default_factory=list)
    """Its parents, even if they are deleted, and whether the enqueue request had no room for their results."""
    number: int = 0
    """Orders the tasks as they were enqueued."""
    key: SingletonKey | None = None
    on_change: Callable[[Stored, str], None] | None = None
    """Is told when an indexed field is set, and gets the previous state."""

    def __setattr__(self, name: str, value: Any) -> None:
        before = self.state
        super().__setattr__(name, value)
        if self.on_change and name in _INDEXED:
            self.on_change(self, before)

    def first_of_key(self) -> Stored:
        """Return the task that must run or end before another with its singleton key starts. It may be this one."""
        return (self.key and self.key.first()) or self

    def observe(self) -> dict[str, Any]:
        """Return the view for a request that reveals the outcome."""
        self.unchecked = None
        return self.view()

    def info(self) -> TaskInfo:
        """Return the task for a test, which observes a failure by reading one of the fields that show it."""
        if self.unchecked is None:
            return records.read(TaskInfo, self.view())
        observe = self.observe

        class FailedTask(TaskInfo):
            def __getattribute__(self, name: str) -> Any:
                if name in ("state", "errors", "reason", "attempt", "retry_count"):
                    observe()
                return super().__getattribute__(name)

        return FailedTask(**vars(records.read(TaskInfo, self.view())))

    def view(self) -> dict[str, Any]:
        """Return the task in the format of the API."""
        shown = {k: v for k, v in self.message.items() if k not in ("delay_seconds", "backoff")}
        defaults = {"priority": 5, "max_attempts": 25, "errors": self.errors, "labels": {}}
        if self.gives_up < math.inf:
            shown["give_up_at"] = datetime.fromtimestamp(self.gives_up, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        if self.result_types:
            shown["result_types"] = b64encode(self.result_types).decode()
        failed = sum(e["cause"] != "released" for e in self.errors)
        return (
            defaults
            | shown
            | self.more
            | self.journal_fields(self.id)
            | {
                "id": self.id,
                "state": self.state,
                "attempt": self.attempt,
                "retry_count": failed,
                "result": b64encode(self.result).decode(),
                "reason": self.reason,
                "progress": self.progress,
                "payload_bytes": len(b64decode(self.message.get("payload") or "")),
            }
        )


class SingletonKey:
    """The tasks of a queue that have the same singleton key."""

    def __init__(self) -> None:
        self._running: set[Stored] = set()
        self._holders: set[Stored] = set()
        self._ordered: set[Stored] = set()  # that are pending
        self._pending: list[tuple[float, int, int, Stored]] = []  # a heap; an item is obsolete once its task has changed

    def note(self, t: Stored) -> None:
        """Record a change of one of the tasks."""
        is_pending = t.state == "pending"
        keep_if(self._running, t, t.state == "running")
        keep_if(self._holders, t, t.holds)
        keep_if(self._ordered, t, is_pending and bool(t.message.get("ordered")))
        if is_pending:
            heapq.heappush(self._pending, (t.due, t.place, t.number, t))

    def first(self) -> Stored | None:
        """Return the only task that may run now, or None if any may."""
        if busy := self._running or self._holders:
            return in_order(busy)[0]
        while self._ordered:
            due, place, _, t = self._pending[0]
            if (t.state, t.due, t.place) == ("pending", due, place):
                return t
            heapq.heappop(self._pending)
        return None


def without_values(view: dict[str, Any]) -> dict[str, Any]:
    """Return a task of the API without the parts that its codec has encoded."""
    errors = [{name: value for name, value in error.items() if name != "detail"} for error in view["errors"]]
    return view | {"payload": "", "result": "", "result_types": "", "errors": errors}


def in_order(tasks: Iterable[Stored]) -> list[Stored]:
    """Return tasks in the order in which they were enqueued."""
    return sorted(tasks, key=lambda t: t.number)


def keep_if(tasks: set[Stored], t: Stored, belongs: bool) -> None:
    """Add a task to a set, or remove it."""
    if belongs:
        tasks.add(t)
    else:
        tasks.discard(t)
