"""Sends a worker's outcomes to the servers, and leases more tasks.

An outcome says how an attempt ended, and names its lease by the lease's token. `Exchange.send` normally
delivers a batch of outcomes and asks for tasks in one request, `POST /v1/sessions/{id}:exchange`
(docs/api/exchange.md). It hides two complications from its caller, the `Session`:

- An older server lacks that route. The separate routes are used instead: one request for each outcome, such
  as `:complete` or `:fail`, and then `:lease`. `:exchange` is tried again after `PROBE_INTERVAL`.
- A server or proxy can reject a whole request as malformed or too large. The batch is then halved repeatedly,
  so that one bad outcome does not lose the others.
"""

from __future__ import annotations

import math
import queue
import time
import uuid
from dataclasses import dataclass, field
from typing import Any

from rowlock import errors
from rowlock._failures import is_unacceptable
from rowlock._http import Lines, Message
from rowlock._threads import ThreadPool
from rowlock.client import Client

# The seconds until `:exchange` is tried again on a server that lacked it. A worker notices an upgrade
# within a minute, for about one failed request a minute until then.
PROBE_INTERVAL = 60.0

# The requests in flight for a batch of outcomes without `:exchange`. Each needs a thread and a
# connection. A full batch of 1,000 outcomes takes 32 round trips.
PARALLEL_OUTCOMES = 32


@dataclass
class Reply:
    """The result of an exchange. Outcomes that it does not mention are durable."""

    tasks: list[Message] = field(default_factory=list)
    """The newly leased tasks."""
    refused: dict[str, errors.RowlockError] = field(default_factory=dict)
    """Why outcomes were not recorded, by lease token."""
    unreported: list[str] = field(default_factory=list)
    """The tokens of `crashed` outcomes that were not sent, because only `:exchange` can report a crash."""
    drain: bool = False
    """An operator has asked the worker to drain."""


class Exchange:
    """The requests of one session. Each is retried until a server responds or it is cancelled.

    Invariant: a request that carries outcomes never uses `_leasing`, so a worker that stops leasing
    still delivers them.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

        # Each `Lines` is a group of requests that its `hang_up` cancels together.
        self._leasing = Lines("the request was cancelled")  # the requests that only lease tasks
        self._lines = Lines("the request was cancelled")  # all others
        self._threads = ThreadPool("rowlock-outcome")

        # Until this time, the separate routes are used. The session's threads share it without a
        # lock, because a stale value costs only another attempt at `:exchange`.
        self._probe_at = 0.0

    def call(self, path: str, body: Any, *, wait: float = 0.0, retry_for: float = math.inf, leases: bool = False) -> Any:
        """POST a request that `close` cancels, and return the decoded response.

        `wait` is how long the server may hold the request, and `retry_for` limits the retries, both in
        seconds. `leases` marks a request that only leases tasks, which `stop_leasing` cancels too.
        """
        lines = self._leasing if leases else self._lines
        with lines.use() as line:
            return self._client.call("POST", path, body, wait=wait, retry_for=retry_for, line=line)

    def stop_leasing(self) -> None:
        """Cancel the requests that only lease tasks."""
        self._leasing.hang_up()

    def close(self) -> None:
        """Cancel all requests."""
        self._lines.hang_up()
        self.stop_leasing()
        self._threads.close()

    def send(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        """Deliver the outcomes, then lease up to `max_tasks` for the session with the given ID.

        The server may wait up to `wait` seconds for a task. A refused outcome is listed in the reply, not
        raised.
        """
        if time.monotonic() >= self._probe_at:
            try:
                return self._exchange(session, outcomes, max_tasks, wait)
            except errors.RowlockError as e:
                if not _is_missing_route(e):
                    raise
                self._probe_at = time.monotonic() + PROBE_INTERVAL
        return self._send_separately(session, outcomes, max_tasks, wait)

    def _exchange(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        """Do the work of `send` with one `:exchange` request, or several if it is rejected for its content."""
        body: Message = {"outcomes": outcomes}
        if max_tasks:
            body["max_tasks"] = max_tasks
            body["wait_seconds"] = wait
            body["request_id"] = uuid.uuid4().hex  # so that a retry can get the same leases

        try:
            response = self.call(f"/v1/sessions/{session}:exchange", body, wait=wait, leases=not outcomes)
        except errors.RowlockError as e:
            if not outcomes or not is_unacceptable(e):
                raise
            if len(outcomes) == 1:
                return Reply(refused={outcomes[0]["token"]: e})
            return self._exchange_halves(session, outcomes, max_tasks)
        return _read_reply(response)

    def _exchange_halves(self, session: str, outcomes: list[Message], max_tasks: int) -> Reply:
        """Split a request that was rejected as a whole, so that only the outcomes at fault are refused."""
        half = len(outcomes) // 2
        first = self._exchange(session, outcomes[:half], max_tasks=0, wait=0.0)
        second = self._exchange(session, outcomes[half:], max_tasks, wait=0.0)
        second.refused |= first.refused
        return second

    def _send_separately(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        """Do the work of `:exchange` with one request per outcome, and one for the leases."""
        reportable = [outcome for outcome in outcomes if "crashed" not in outcome]
        reply = Reply()
        reply.unreported = [outcome["token"] for outcome in outcomes if "crashed" in outcome]
        reply.refused = self._deliver_in_parallel(reportable)

        # Such a server learns of a crash only when the session expires, so the session takes no more tasks.
        if not max_tasks or reply.unreported:
            return reply

        body = {"max_tasks": max_tasks, "wait_seconds": wait}
        try:
            response = self.call(f"/v1/sessions/{session}:lease", body, wait=wait, leases=True)
            reply.tasks = response["tasks"]
        except errors.ClosedError:
            # Leasing was cancelled. If outcomes were sent, the caller still needs their results.
            if not reportable:
                raise
        except errors.StateError as e:
            if e.reason != "session_draining":
                raise
            reply.drain = True
        return reply

    def _deliver_in_parallel(self, outcomes: list[Message]) -> dict[str, errors.RowlockError]:
        """Like `_deliver`, but divide the outcomes among threads."""
        shares = min(len(outcomes), PARALLEL_OUTCOMES)
        done: queue.SimpleQueue[dict[str, errors.RowlockError]] = queue.SimpleQueue()
        for i in range(shares):
            self._threads.submit(self._deliver, outcomes[i::shares], then=done.put)

        refused: dict[str, errors.RowlockError] = {}
        for _ in range(shares):
            refused |= done.get()
        return refused

    def _deliver(self, outcomes: list[Message]) -> dict[str, errors.RowlockError]:
        """Send each outcome to its own route, and return the errors by token."""
        refused = {}
        for outcome in outcomes:
            token = outcome["token"]
            verb, body = _separate_request(outcome)
            try:
                self.call(f"/v1/tasks/{outcome['task_id']}:{verb}", {"token": token, **body})
            except errors.RowlockError as e:
                refused[token] = e
            except Exception as e:  # `_deliver_in_parallel` waits for a result, so this must not raise
                refused[token] = errors.RowlockError(repr(e))
        return refused


def _is_missing_route(error: errors.RowlockError) -> bool:
    """Report whether an error means that the server does not have the requested route."""
    if error.reason in ("no_such_path", "no_such_method"):
        return True
    return error.status in ("NOT_FOUND", "UNIMPLEMENTED")


def _read_reply(response: Message) -> Reply:
    """Convert the body of an `:exchange` response, in which empty fields may be missing."""
    refused = {}
    for refusal in response.get("refused") or ():
        token = str(refusal["token"])
        refused[token] = errors.from_status(refusal.get("status") or {})
    return Reply(
        tasks=response.get("tasks") or [],
        refused=refused,
        drain=response.get("drain", False),
    )


def _separate_request(outcome: Message) -> tuple[str, Message]:
    """Return the verb and the body that report an outcome without `:exchange`."""
    if "completed" in outcome:
        return "complete", {"result": outcome["completed"]}
    if "failed" in outcome:
        return "fail", {"failure": outcome["failed"]}
    if "snoozed_seconds" in outcome:
        body = {"delay_seconds": outcome["snoozed_seconds"]}
        if "hold_key" in outcome:
            body["hold_key"] = outcome["hold_key"]
        return "snooze", body
    if "suspended" in outcome:
        return "suspend", {"suspension": outcome["suspended"]}
    if "unstarted" in outcome:
        return "release", {"unstarted": True}
    return "release", {}
