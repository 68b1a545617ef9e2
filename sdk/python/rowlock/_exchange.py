"""Sends outcomes and leases tasks: in one request, or in one request per outcome on servers without `:exchange`."""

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

PROBE_INTERVAL = 60.0  # seconds until `:exchange` is tried again on a server that lacked it
PARALLEL_OUTCOMES = 32  # requests in flight without `:exchange`


@dataclass
class Reply:
    """The result of an exchange. Outcomes that it does not mention are durable."""

    tasks: list[Message] = field(default_factory=list)
    refused: dict[str, errors.RowlockError] = field(default_factory=dict)
    """By token."""
    unreported: list[str] = field(default_factory=list)
    """Tokens of crashes, which this server has no request for."""
    drain: bool = False


class Exchange:
    """The requests of one session. Each is retried until a server responds or it is cancelled."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._lines, self._leasing = Lines("the request was cancelled"), Lines("the request was cancelled")
        self._probe_at = 0.0
        self._threads = ThreadPool("rowlock-outcome")

    def call(self, path: str, body: Any, *, wait: float = 0.0, retry_for: float = math.inf, leases: bool = False) -> Any:
        """POST a request that `close` cancels. `stop_leasing` cancels it too if `leases` is set."""
        with (self._leasing if leases else self._lines).use() as line:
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
        """Deliver the outcomes, then lease up to `max_tasks`."""
        if time.monotonic() >= self._probe_at:
            try:
                return self._exchange(session, outcomes, max_tasks, wait)
            except errors.RowlockError as e:
                if e.reason not in ("no_such_path", "no_such_method") and e.status not in ("NOT_FOUND", "UNIMPLEMENTED"):
                    raise
                self._probe_at = time.monotonic() + PROBE_INTERVAL
        return self._send_separately(session, outcomes, max_tasks, wait)

    def _exchange(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        body: Message = {"outcomes": outcomes}
        if max_tasks:
            body |= {"max_tasks": max_tasks, "wait_seconds": wait, "request_id": uuid.uuid4().hex}
        try:
            response = self.call(f"/v1/sessions/{session}:exchange", body, wait=wait, leases=not outcomes)
        except errors.RowlockError as e:
            if not outcomes or not is_unacceptable(e):
                raise
            if len(outcomes) == 1:
                return Reply(refused={outcomes[0]["token"]: e})
            half = len(outcomes) // 2
            first = self._exchange(session, outcomes[:half], 0, 0.0)
            second = self._exchange(session, outcomes[half:], max_tasks, 0.0)
            second.refused |= first.refused
            return second
        refused = {str(r["token"]): errors.from_status(r.get("status") or {}) for r in response.get("refused") or ()}
        return Reply(response.get("tasks") or [], refused, drain=response.get("drain", False))

    def _send_separately(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        reply = Reply(unreported=[o["token"] for o in outcomes if "crashed" in o])
        outcomes = [o for o in outcomes if "crashed" not in o]
        shares = min(len(outcomes), PARALLEL_OUTCOMES)
        done: queue.SimpleQueue[dict[str, errors.RowlockError]] = queue.SimpleQueue()
        for i in range(shares):
            self._threads.submit(self._deliver, outcomes[i::shares], then=done.put)
        for _ in range(shares):
            reply.refused |= done.get()
        if max_tasks and not reply.unreported:
            body = {"max_tasks": max_tasks, "wait_seconds": wait}
            try:
                reply.tasks = self.call(f"/v1/sessions/{session}:lease", body, wait=wait, leases=True)["tasks"]
            except errors.ClosedError:
                if not outcomes:
                    raise
            except errors.StateError as e:
                if e.reason != "session_draining":
                    raise
                reply.drain = True
        return reply

    def _deliver(self, outcomes: list[Message]) -> dict[str, errors.RowlockError]:
        refused = {}
        for o in outcomes:
            if "completed" in o:
                verb, body = "complete", {"result": o["completed"]}
            elif "failed" in o:
                verb, body = "fail", {"failure": o["failed"]}
            elif "snoozed_seconds" in o:
                verb, body = "snooze", {"delay_seconds": o["snoozed_seconds"]}
                body |= {"hold_key": o["hold_key"]} if "hold_key" in o else {}
            elif "suspended" in o:
                verb, body = "suspend", {"suspension": o["suspended"]}
            else:
                verb, body = "release", {"unstarted": True} if "unstarted" in o else {}
            try:
                self.call(f"/v1/tasks/{o['task_id']}:{verb}", {"token": o["token"], **body})
            except Exception as e:
                refused[o["token"]] = e if isinstance(e, errors.RowlockError) else errors.RowlockError(repr(e))
        return refused
