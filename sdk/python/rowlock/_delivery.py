"""Sends an enqueue request so that it is applied once, however often it is retried.

The servers remember the last million request IDs of all programs. A busy client therefore opens a producer session, and numbers
its requests instead.
"""

from __future__ import annotations

import math
import socket
import threading
import time
import uuid
from collections.abc import Hashable
from typing import NamedTuple

from rowlock import errors
from rowlock._failures import FORGOTTEN
from rowlock._http import Message
from rowlock._plan import Plan, Request

FEW = 8  # requests that use request IDs before a session is opened
RESEND_WINDOW = 300.0  # seconds; later, the same message is more likely a new one than a resend

_PATH = "/v1/tasks"


class _Session:
    """A producer session. The servers keep the response to each of its numbers until the client acknowledges it.

    Invariant: a number is in `_unanswered` from `take_number` until `release`.
    """

    def __init__(self, producer_id: str) -> None:
        self.id = producer_id
        self._lock = threading.Lock()  # guards the fields below
        self._last = 0
        self._unanswered: set[int] = set()

    def take_number(self) -> tuple[int, int]:
        """Return the number for a new request, and the lowest one that is still in use."""
        with self._lock:
            self._last += 1
            self._unanswered.add(self._last)
            return self._last, min(self._unanswered)

    def release(self, number: int) -> None:
        """Let later requests acknowledge a number."""
        with self._lock:
            self._unanswered.discard(number)


class _Doubt(NamedTuple):
    body: Message
    expires_at: float


class _Doubts:
    """The requests whose outcomes are unknown, by the identities of their messages. Safe in any thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # guards the field below
        self._by_identity: dict[Hashable, _Doubt] = {}

    def add(self, identity: Hashable, body: Message) -> None:
        with self._lock:
            self._by_identity[identity] = _Doubt(body, time.monotonic() + RESEND_WINDOW)

    def remove(self, identity: Hashable) -> None:
        with self._lock:
            self._by_identity.pop(identity, None)

    def find(self, identity: Hashable) -> Message | None:
        """Return the body of the request that has an identity, and forget those that have expired."""
        if not self._by_identity:
            return None
        now = time.monotonic()
        with self._lock:
            self._by_identity = {key: doubt for key, doubt in self._by_identity.items() if doubt.expires_at > now}
            doubt = self._by_identity.get(identity)
        return doubt.body if doubt else None

    def lowest_number(self, session: _Session) -> float:
        """Return the lowest number of a session that may be sent again, or infinity."""
        if not self._by_identity:
            return math.inf
        with self._lock:
            bodies = [doubt.body for doubt in self._by_identity.values()]
        return min((body["sequence"] for body in bodies if body.get("producer_id") == session.id), default=math.inf)


class Delivery:
    """Sends the enqueue requests of one client in one process. Safe in any thread.

    Invariant: no request acknowledges a number that is in flight or in doubt.
    """

    def __init__(self, numbered: bool) -> None:
        self._numbered = numbered
        self._requests = 0  # without a caller's ID; threads may lose a count
        self._session: _Session | None = None
        self._opening = threading.Lock()  # held by the call that opens a session
        self._doubts = _Doubts()

    def send(self, tasks: list[Message], request_id: str | None, identity: Hashable = None) -> Plan[list[Message]]:
        """Return the `EnqueueResult` of each task.

        `identity` is for callers that send a message again after an unknown outcome, but have no request ID. Within RESEND_WINDOW,
        the next call with the same identity repeats the request, so that it is applied once.
        """
        if request_id:
            response = yield Request("POST", _PATH, {"tasks": tasks, "request_id": request_id})
        elif earlier := self._doubts.find(identity):
            response = yield from self._repeat(earlier, identity)
        else:
            response = yield from self._send_new(tasks, identity)

        results = response.get("results")
        if not isinstance(results, list) or len(results) != len(tasks):
            raise errors.UnknownOutcomeError("the response does not have a result for each task")
        return results

    def _send_new(self, tasks: list[Message], identity: Hashable) -> Plan[Message]:
        """Send a request with a number if there is a session, and otherwise with a random ID."""
        self._requests += 1
        if self._session is None and self._numbered and self._requests > FEW:
            yield from self._open_session()

        if (session := self._session) is not None:
            number, lowest_in_flight = session.take_number()
            acked_below = min(lowest_in_flight, self._doubts.lowest_number(session))
            body = {"tasks": tasks, "producer_id": session.id, "sequence": number, "acked_below": acked_below}
            try:
                return (yield from self._post(body, identity))
            except errors.StateError as e:  # nothing was applied, or this would be an UnknownOutcomeError
                if e.reason not in FORGOTTEN:
                    raise
                if self._session is session:
                    self._session = None
            finally:
                session.release(number)
        return (yield from self._post({"tasks": tasks, "request_id": uuid.uuid4().hex}, identity))

    def _post(self, body: Message, identity: Hashable) -> Plan[Message]:
        """Send a request, and remember it if its outcome is unknown."""
        try:
            response: Message = yield Request("POST", _PATH, body)
        except errors.UnknownOutcomeError:
            if identity:
                self._doubts.add(identity, body)
            raise
        return response

    def _repeat(self, body: Message, identity: Hashable) -> Plan[Message]:
        """Send a request again. Only a response resolves the doubt."""
        try:
            response: Message = yield Request("POST", _PATH, body)
        except errors.StateError as e:
            if e.reason not in FORGOTTEN:
                raise
            raise errors.UnknownOutcomeError(f"the servers no longer know whether they applied an earlier request: {e}") from e
        self._doubts.remove(identity)
        return response

    def _open_session(self) -> Plan[None]:
        """Open a session. Concurrent calls do not wait for it: they use request IDs."""
        if not self._opening.acquire(blocking=False):
            return
        try:
            if self._session is None:
                response = yield Request("POST", "/v1/producers", {"name": socket.gethostname()})
                if "producer_id" in response:
                    self._session = _Session(str(response["producer_id"]))
        except errors.UnknownOutcomeError as e:  # no task has been sent
            raise errors.UnavailableError(str(e), status=e.status, reason=e.reason) from None
        finally:
            self._opening.release()
