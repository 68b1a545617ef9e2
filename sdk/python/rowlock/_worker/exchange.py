"""Sends a worker's outcomes to the servers, and leases more tasks.

An outcome says how an attempt ended, and names its lease by the lease's token. `Exchange.send` normally
delivers a batch of outcomes and asks for tasks in one request, `POST /v1/sessions/{id}:exchange`
(docs/api/exchange.md). A server or proxy can reject a whole request as malformed or too large. The batch is then halved
repeatedly, so that one bad outcome does not lose the others.
"""

from __future__ import annotations

import math
import uuid
from dataclasses import dataclass, field
from typing import Any

from rowlock import errors
from rowlock._failures import is_unacceptable
from rowlock._http import Message
from rowlock._lines import Lines
from rowlock.client import Client


@dataclass
class Reply:
    """The result of an exchange. Outcomes that it does not mention are durable."""

    tasks: list[Message] = field(default_factory=list)
    """The newly leased tasks."""
    refused: dict[str, errors.RowlockError] = field(default_factory=dict)
    """Why outcomes were not recorded, by lease token."""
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

    def send(self, session: str, outcomes: list[Message], max_tasks: int, wait: float) -> Reply:
        """Deliver the outcomes, then lease up to `max_tasks` for the session with the given ID.

        The server may wait up to `wait` seconds for a task. A refused outcome is listed in the reply, not
        raised.
        """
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
        first = self.send(session, outcomes[:half], max_tasks=0, wait=0.0)
        second = self.send(session, outcomes[half:], max_tasks, wait=0.0)
        second.refused |= first.refused
        return second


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
