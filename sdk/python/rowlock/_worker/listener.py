"""The events of a session."""

from __future__ import annotations

from typing import Protocol

from rowlock import errors
from rowlock._http import Message
from rowlock._worker.lease import Cause, Holder, Lease


class Listener(Protocol):
    """Receives a session's events on the loop."""

    def on_open(self) -> None:
        """Handle the opening of the session."""

    def on_leases(self, session: Holder, leases: list[Lease]) -> None:
        """Accept new leases."""

    def on_confirmed(self, leases: list[Lease]) -> None:
        """Let tasks run whose starts the servers have stored."""

    def on_revoked(self, lease: Lease, cause: Cause) -> None:
        """Stop the handler of a lease."""

    def on_lost_contact(self, lease: Lease) -> None:
        """Stop the handler of a task that allows one worker death. The session holds the lease until it has an outcome."""

    def on_cancelling(self, lease: Lease) -> None:
        """Tell the handler of a lease that a graceful cancellation waits to be delivered."""

    def on_refused(self, lease: Lease, outcome: Message, error: errors.RowlockError) -> None:
        """Handle an outcome that the servers did not accept."""

    def on_retired(self, session: Holder) -> None:
        """Replace a session that leases no more tasks."""

    def on_drain(self) -> None:
        """Handle an operator's request to drain the worker."""

    def on_empty(self) -> None:
        """Handle the state in which no lease is held and no task is pending."""

    def on_error(self, error: Exception) -> None:
        """Handle an error that a retry cannot fix."""
