"""The contract between the dispatcher and whatever runs the handlers: threads of this process, or child processes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from rowlock._http import Message
from rowlock._worker.lease import Lease
from rowlock._worker.step_board import Step


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The part of a worker's settings that does not depend on the application's code."""

    info: Message
    """The description of the worker that opens a session, including its ID and queues."""
    concurrency: int
    """How many handlers may run at once."""
    grace_period: float
    """How long handlers may continue after a shutdown begins."""
    stop_timeout: float
    """How long a handler has to stop after a timeout or a lost lease, before it is stuck."""
    cleanup_timeout: float
    """How long a stuck handler has to clean up once it is interrupted."""
    until_empty: bool
    """Whether to stop when no lease is held and no task is pending."""
    max_tasks: int
    """How many attempts to run before stopping, or 0 for no limit."""
    prefetch: int | None
    """How many tasks to lease beyond the slots, or None to let `Pace` decide."""
    plain_names: list[str]
    """The unqualified names of the tasks that have a qualified name and no aliases; see `Dispatcher.on_open`."""


class Events(Protocol):
    """What an executor reports, on the loop. `Dispatcher` documents the methods."""

    def on_outcome(self, lease: Lease, outcome: Message) -> None: ...

    def on_interrupted(self, lease: Lease) -> None: ...

    def on_killed(self, leases: list[Lease]) -> None: ...

    def on_crashed(self, leases: list[Lease], problem: str) -> None: ...

    def on_error(self, error: Exception) -> None: ...

    def detach(self, lease: Lease) -> None: ...

    def stop(self) -> None: ...


class Executor(Protocol):
    """Runs handlers and reports to the dispatcher that it is attached to. Only `running_steps` is called outside the loop."""

    supervised: bool
    """Whether this process survives a handler that crashes."""

    def attach(self, dispatcher: Events) -> None:
        """Set the receiver of outcomes and progress."""

    def announce(self) -> None:
        """Report that the servers know the worker."""

    def slots(self) -> int:
        """Return how many tasks can run at once."""

    def room(self) -> int:
        """Return how many more tasks can start now."""

    def holder(self, token: str) -> Lease | None:
        """Return the lease whose handler runs under a token. No other lease with that token may start."""

    def running_steps(self) -> list[Step]:
        """Return the oldest running step of each handler. Safe in any thread."""

    def start(self, lease: Lease) -> bool:
        """Start the task at the next `flush`, or return False if it cannot start now."""

    def stop(self, lease: Lease) -> None:
        """Ask the handler to stop, for `lease.cause`."""

    def cancel(self, lease: Lease) -> None:
        """Tell the handler that a graceful cancellation waits to be delivered."""

    def force(self, lease: Lease) -> None:
        """Raise an exception in a handler that ignored the request to stop."""

    def abandon(self, lease: Lease, problem: str) -> None:
        """Log a handler that ignored the request to stop, and raise an exception in it. Its slot becomes free."""

    def report(self, lease: Lease, error: Exception, serious: bool) -> None:
        """Log a failure that the handler did not raise, through the application's logging."""

    def flush(self) -> None:
        """Carry out what was requested since the last call."""

    def tick(self, stopping: bool) -> None:
        """Do periodic work."""

    def terminate(self) -> None:
        """Kill the handlers that are still running, if possible."""
