"""Background tasks, schedules and workflows with Rowlock.

    from rowlock import task

    @task
    def send_mail(to: str) -> str:
        return f"sent to {to}"

    send_mail.enqueue(to="ada@example.com")

`python -m rowlock worker app` runs the tasks of app.py.
"""

import importlib
from typing import TYPE_CHECKING, Any

from rowlock import client, hooks, outbox, steps
from rowlock._version import __version__
from rowlock.batches import BatchReceipt, NewBatch
from rowlock.client import Client, Receipt, default_client, use_client
from rowlock.combining import combine
from rowlock.discovery import discover
from rowlock.errors import (
    BatchClosedError,
    ChangedMeanwhileError,
    ChildFailed,
    ClosedError,
    ConflictError,
    DeniedError,
    DrainingError,
    InvalidError,
    MailboxFullError,
    NoMemoryError,
    NoSpaceError,
    NotFoundError,
    OverloadedError,
    PartialError,
    Permanent,
    PositionLostError,
    QueueFullError,
    RetryAfter,
    RowlockError,
    SignalTimeout,
    SignalTooLateError,
    Snooze,
    StaleLeaseError,
    StateError,
    StepFailed,
    StepTimeout,
    Stopped,
    Suspended,
    TaskCancelled,
    TaskFailedError,
    UnavailableError,
    UnknownOutcomeError,
)
from rowlock.failure_handlers import FailureFunction, failure_handler
from rowlock.hooks import after_enqueue, around_task, before_enqueue
from rowlock.operations import Canary
from rowlock.options import BackoffPolicy, NewTask, TaskOptions
from rowlock.periodic import apply_schedules, schedule
from rowlock.records import Event, Failure, FailureHandler, SignalReceipt, StepInfo, StreamEvent, TaskInfo
from rowlock.running import Parent, RunningTask, current_task
from rowlock.tasks import Task, task
from rowlock.watch import Watch
from rowlock.worker import Worker
from rowlock.workflows import Graph, GraphReceipt


def _eager_caller() -> Any:
    from rowlock._eager import Eager

    caller = Eager()
    return caller, caller.codec


client.clients.create_eager = _eager_caller

if TYPE_CHECKING:
    from rowlock import testing as testing
else:

    def __getattr__(name: str) -> object:
        """Import `rowlock.testing` on first use."""
        if name == "testing":
            return importlib.import_module(f"rowlock.{name}")
        raise AttributeError(f"module 'rowlock' has no attribute {name!r}")


__all__ = [
    "BackoffPolicy",
    "BatchClosedError",
    "BatchReceipt",
    "Canary",
    "ChangedMeanwhileError",
    "ChildFailed",
    "Client",
    "ClosedError",
    "ConflictError",
    "DeniedError",
    "DrainingError",
    "Event",
    "Failure",
    "FailureFunction",
    "FailureHandler",
    "Graph",
    "GraphReceipt",
    "InvalidError",
    "MailboxFullError",
    "NewBatch",
    "NewTask",
    "NoMemoryError",
    "NoSpaceError",
    "NotFoundError",
    "OverloadedError",
    "Parent",
    "PartialError",
    "Permanent",
    "PositionLostError",
    "QueueFullError",
    "Receipt",
    "RetryAfter",
    "RowlockError",
    "RunningTask",
    "SignalReceipt",
    "SignalTimeout",
    "SignalTooLateError",
    "Snooze",
    "StaleLeaseError",
    "StateError",
    "StepFailed",
    "StepInfo",
    "StepTimeout",
    "Stopped",
    "StreamEvent",
    "Suspended",
    "Task",
    "TaskCancelled",
    "TaskFailedError",
    "TaskInfo",
    "TaskOptions",
    "UnavailableError",
    "UnknownOutcomeError",
    "Watch",
    "Worker",
    "__version__",
    "after_enqueue",
    "apply_schedules",
    "around_task",
    "before_enqueue",
    "combine",
    "current_task",
    "default_client",
    "discover",
    "failure_handler",
    "hooks",
    "outbox",
    "schedule",
    "steps",
    "task",
    "use_client",
]
