"""A lease: the right to run one attempt of a task. It is identified by a token."""

from __future__ import annotations

import enum
import math
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Literal, Protocol

from rowlock._http import Message

MAX_NAMED_TASKS = 16  # bounds the length of a message that lists tasks

Cause = Literal["cancelled", "timeout", "lease_lost", "superseded", "shutdown"]
"""Why a handler must stop; see `rowlock.Stopped`."""


class Start(enum.Enum):
    """What the servers know of a handler's start. A worker's death counts against the tasks that they know to have started.

    Invariant: it only moves forward, in this order.
    """

    UNREPORTED = enum.auto()
    REPORTED = enum.auto()
    """Heartbeats list the task as started, possibly in advance."""
    CONFIRMED = enum.auto()
    """The servers have stored the start. Only a task that allows one death waits for that."""


class Holder(Protocol):
    """What the loop needs of the session that holds a lease. `Session` documents the methods."""

    def mark_seen(self, count: int) -> None: ...

    def request_start(self, lease: Lease) -> None: ...

    def mark_started(self, lease: Lease) -> None: ...

    def set_progress(self, lease: Lease, percent: int, message: str) -> None: ...

    def update(self, outcomes: list[Ended], wanted: int = 0, wanted_by_poll: int = 0) -> None: ...


@dataclass(slots=True, eq=False)
class Lease:
    """A leased task. Times are those of `running.now`. Once the dispatcher has it, only the loop changes it."""

    session: Holder
    message: Message
    """The leased task of the API."""
    _: KW_ONLY
    requested_at: float
    received_at: float

    task_id: str = field(init=False)
    token: str = field(init=False)
    timeout: float = field(init=False)
    deadline: float = field(init=False)

    # Before the handler starts
    reissued: bool = False
    """The worker has held another lease with this token."""
    handler_time: float = 0.0
    """`Pace.handler_time` when it arrived."""
    isolate: bool = field(init=False)
    """It may have crashed a process, so it runs in one of its own."""
    crash: str = ""
    """How a process that it shared has died, while it waits to run again in one of its own."""

    # The start
    start: Start = Start.UNREPORTED
    dispatched: bool = False
    """It was passed to the executor, so its handler may have run."""
    began: bool = False
    """A child process has reported that it is about to call the handler. It does so only if the task allows one death."""

    # The end
    cause: Cause | Literal[""] = ""
    """Why the handler was asked to stop."""
    stuck_at: float = math.inf
    """When a handler that ignores that request counts as stuck."""
    stuck: bool = False
    cleanup_ends: float = 0.0
    """Until when a stuck handler is waited for."""
    given_up: bool = False
    """Its handler was stopped for lost contact, which is the one worker death that the task allows."""
    finished: bool = False
    """Its outcome is decided."""

    def __post_init__(self) -> None:
        self.task_id = self.message["id"]
        self.token = str(self.message["token"])
        self.timeout = self.message.get("timeout_seconds") or math.inf
        self.deadline = self.received_at + self.timeout
        self.isolate = bool(self.message.get("worker_deaths"))
        self.message["timeout_at"] = self.deadline  # for the handler's process

    def __str__(self) -> str:
        return f"task {self.task_id} ({self.message.get('kind', '')})"

    def outcome(self, **result: object) -> Message:
        """Return an outcome message for this lease."""
        return {"task_id": self.task_id, "token": self.token, **result}

    def report_start(self) -> None:
        """Have heartbeats list the task as started."""
        if self.start is Start.UNREPORTED:
            self.start = Start.REPORTED

    def is_late(self, time: float) -> bool:
        """Report whether it has used a tenth of its timeout, which began when the task was leased."""
        return time - self.received_at > self.timeout / 10

    def describe_cause(self) -> str:
        """Return why its handler was asked to stop, for an error message."""
        if self.cause == "cancelled":
            return "the task was cancelled"
        if self.cause == "lease_lost":
            return "the lease was lost"
        return f"the attempt timed out after {self.timeout:g} s"

    @property
    def can_undo(self) -> bool:
        """Whether it may be released as unstarted."""
        return not self.dispatched and not self.reissued

    @property
    def allows_one_death(self) -> bool:
        """Whether its task must not run again after a crash."""
        return self.message.get("max_worker_deaths") == 1

    @property
    def is_redelivered(self) -> bool:
        """Whether its task has been leased before, by any worker."""
        return bool(self.message.get("redelivered"))

    @property
    def awaits_confirmation(self) -> bool:
        """Whether its handler may not be called yet, because the servers would repeat the task if this worker died."""
        return self.allows_one_death and self.start is not Start.CONFIRMED and not self.finished

    @property
    def key(self) -> tuple[str, str]:
        """The task's queue and fair key."""
        return self.message.get("queue", ""), self.message.get("fair_key", "")


Ended = tuple[Lease, Message]
"""A lease and its outcome."""


def name_tasks(leases: Sequence[Lease]) -> str:
    """List the first tasks of some leases, for a message."""
    return ", ".join(str(lease) for lease in leases[:MAX_NAMED_TASKS])
