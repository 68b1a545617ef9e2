"""A leased task, and the ways in which it can end."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

from rowlock import _text
from rowlock._http import Message

MAX_ERROR_BYTES = 4000  # the servers would cut the end of a longer traceback, which names the exception
MAX_SUMMARY_BYTES = 200

INTERRUPTED = "The task was interrupted, and is not repeated. It may have finished."
"""How an error starts if Celery has not recorded the failure."""

LEASE_PROPERTY = "rowlock_lease"
"""The property of a delivered message that has its task's ID and lease token. Celery passes it on to the process that runs it."""


class Holder(Protocol):
    """What a lease and its request need of their session; see `_session.Session`."""

    def request_start(self, lease: Lease, then: Callable[[], None]) -> bool: ...

    def begin(self, lease: Lease) -> bool: ...

    def acknowledge(self, lease: Lease) -> None: ...

    def end(self, lease: Lease, outcome: Message) -> None: ...

    def conceals(self, lease: Lease, error: str) -> bool: ...

    def detail_field(self, lease: Lease, error: str, disclosed: str) -> Message: ...


@dataclass(eq=False)
class Lease:
    """Its session's lock guards the fields that change."""

    session: Holder
    task: Message
    token: str
    is_verified: bool
    """The servers have confirmed that the session holds it."""
    runs_once: bool = False
    """Its start is reported, so that the task does not run again if this process dies."""
    is_running: bool = False
    """The application has it, so it cannot be released as unstarted."""
    is_revoked: bool = False
    """The task is cancelled before its outcome is sent."""
    outcome: Message | None = None
    lost_reason: str = ""
    """Why the servers have ended it: the reason of a revocation, or "expired"."""
    on_lost: Callable[[], None] | None = None
    """Called on a thread of the session. It must not block."""
    request: Any = field(default=None, repr=False)
    """Celery's request, in a worker."""

    @property
    def is_over(self) -> bool:
        """Whether it has an outcome or is lost."""
        return self.outcome is not None or bool(self.lost_reason)

    def complete(self, result: str = "") -> None:
        """Complete the task with a result in base64. Only the first outcome of a lease counts."""
        self.session.end(self, {"completed": result})

    def fail(self, error: str, traceback: str = "", *, permanent: bool = True, disclosed: str = "") -> str:
        """Make the task a dead letter, and return the error that is stored. If `permanent` is false, use up one attempt instead.

        An error that can quote the message needs `disclosed`, which a worker with payload keys stores in its place.
        """
        message = _error_message(error, traceback)
        failure: Message = {"message": message, "permanent": permanent}
        if disclosed and self.session.conceals(self, traceback or error):
            error = disclosed
            failure["message"] = _error_message(disclosed, "")
            failure |= self.session.detail_field(self, message, failure["message"])
        self.session.end(self, {"failed": failure})
        return error

    def fail_with(self, problem: str, error: BaseException | None, *, permanent: bool = True) -> str:
        """Like `fail`, for an exception that the task's function has not raised."""
        return self.fail(f"{problem}: {error!r}", permanent=permanent, disclosed=f"{problem}: {type(error).__name__}")

    def cancel(self) -> None:
        """Cancel the task."""
        if not self.is_over:
            self.is_revoked = True
            self.complete()  # this takes effect only if the token may not cancel tasks

    def release(self) -> None:
        """Return the task to its queue. If it has not run, it regains its place."""
        self.session.end(self, {"released": True, "unstarted": not self.is_running})

    def snooze(self, seconds: float, reason: str) -> None:
        """Leave the task to another worker."""
        self.session.end(self, {"snoozed_seconds": seconds, "unreached": reason})

    def interrupt(self, cause: str) -> None:
        """End a lease whose task will not report an outcome."""
        if self.is_running and self.runs_once:
            self.fail(f"{INTERRUPTED} Cause: {cause}.")
        else:
            self.release()


def _error_message(error: str, traceback: str) -> str:
    """Return the first line of an error and the end of its traceback. When memory is short, the servers keep only the start."""
    if not traceback:
        return _text.truncate(error, MAX_ERROR_BYTES)
    summary = _text.truncate(error.partition("\n")[0], MAX_SUMMARY_BYTES) + "\n"
    room = MAX_ERROR_BYTES - len(summary.encode())
    return summary + traceback.encode(errors="replace")[-room:].decode(errors="ignore")
