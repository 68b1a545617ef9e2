"""Checks the arguments of the client's calls about tasks, and builds their requests.

A change carries a unique key together with its request ID, so that a retry cannot reach the key's next task.
"""

from __future__ import annotations

import time
import uuid
from base64 import b64encode
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from rowlock import _hooks, _plan, _values, errors
from rowlock._api import OMITTED
from rowlock._http import Message
from rowlock._options import delay_seconds
from rowlock._plan import Plan, Request
from rowlock._waits import SHORTEST_WAIT
from rowlock.errors import Duration
from rowlock.keyring import Codec
from rowlock.options import NewTask, report_ignored, timestamp, without_none


class Recipient(NamedTuple):
    """The task that gets a signal: the one with an ID, or else the one that has a unique key in a queue."""

    task_id: str | None
    queue: str | None
    unique: str


def by_key(ids: object, queue: str, unique: str) -> Message:
    """Return the fields that name a task by its unique key. `ids` is what the caller has passed as task IDs."""
    if ids:
        raise errors.InvalidError("pass either a task ID or a unique key, not both")
    if not all(isinstance(part, str) and part for part in (queue, unique)):
        raise errors.InvalidError(f"queue and unique must be strings that are not empty, not {queue!r} and {unique!r}")
    return {"queue": queue, "unique_key": unique}


def get_by_key(query: Message, retry_for: float | None = None) -> Plan[Any]:
    """Read the task that has a unique key."""
    return _plan.single(Request("GET", "/v1/tasks:get", query=query, retry_for=retry_for))


def find_id(key: Message, until: float, retry_for: float) -> Plan[str]:
    """Return the ID of a key's task, for a wait that ends at `until`. Polls by key could switch to the key's next task."""
    left = until - time.monotonic()
    is_bounded = left < retry_for
    try:
        response = yield from get_by_key(key | {"omit_payload": True}, max(left, SHORTEST_WAIT) if is_bounded else None)
    except errors.UnavailableError as e:
        if not is_bounded:
            raise
        raise errors._WaitTimeoutError(f"the task with the key {key['unique_key']!r} is unknown at the timeout: {e}") from None
    return str(response["task"]["id"])


def cancellation(ids: Sequence[str], queue: str, unique: str | None, grace: Duration | None) -> Message:
    """Return the body that cancels tasks."""
    if not ids and unique is None and queue != "default":
        raise errors.InvalidError("cancel does not take a whole queue: pass task IDs, or a unique key with the queue")
    body = {"ids": as_list(ids)} if unique is None else by_key(ids, queue, unique)
    if grace is not None:
        body["grace_seconds"] = errors.seconds(grace)
    return body


def rescheduling(task_id: str | None, queue: str, unique: str | None, **changes: Any) -> Request:
    """Return the request that changes a task's `delay`, `run_at` or `priority`, which may be OMITTED."""
    given = {name: value for name, value in changes.items() if value is not OMITTED}
    if given and not without_none(given):
        raise errors.InvalidError(f"reschedule got None for {' and '.join(given)}: to run the task now, pass none of them")

    body: Message = {"request_id": uuid.uuid4().hex}
    if given.get("delay") is not None:
        body["delay_seconds"] = delay_seconds(given["delay"])
    if given.get("run_at") is not None:
        body["run_at"] = timestamp(given["run_at"])
    if given.get("priority") is not None:
        body["priority"] = given["priority"]
    if unique is not None:
        return Request("POST", "/v1/tasks:reschedule", body | by_key(task_id, queue, unique))
    return Request("POST", f"{task_path(task_id)}:reschedule", body)


def signal(codec: Codec, to: Recipient, name: str, payload: Any, request_id: str | None = None) -> Message:
    """Return the body that sends a signal."""
    if bool(to.task_id) == bool(to.unique):
        raise errors.InvalidError("a signal needs either a task ID or a unique key")
    target = {"task_id": to.task_id} if to.task_id else {"queue": to.queue or "default", "unique_key": to.unique}
    sealed = seal(codec, f"signal:{name}", payload, action=f"send the signal {name!r}")
    return {**target, "name": name, "payload": sealed, "request_id": request_id or uuid.uuid4().hex}


def message(codec: Codec, to: Recipient, mailbox: str, payload: Any, *, message_id: str | None, start: NewTask | None) -> Message:
    """Return the body that adds a message to a mailbox. The queue and the key of `start` are the recipient's defaults."""
    fields: Message = {"message_id": message_id or uuid.uuid4().hex}
    if start is not None:
        if to.task_id:
            raise errors.InvalidError("a message that may start a task needs a unique key, not a task ID")
        if start.request_id:
            report_ignored(start.kind, "request_id has no effect in a task that a message starts: use message_id")
        task = _hooks.encode(start, codec)
        fields["start"] = task
        to = Recipient(None, to.queue or task["queue"], to.unique or task.get("unique_key", ""))
    return signal(codec, to, mailbox, payload) | fields


def seal(codec: Codec, subject: str, value: Any, *, action: str, dumps: Callable[[Any], bytes] = _values.dumps_distinct) -> str:
    """Return a value that the codec has encoded, in the format of the API. `action` is for the error."""
    try:
        if isinstance(value, (bytes, bytearray)):
            data = bytes(value)
        else:
            data = b"" if value is None else dumps(value)
    except (TypeError, ValueError) as e:
        raise errors.InvalidError(f"cannot {action}: {_values.advise(value, e)}") from None
    return b64encode(data and codec.encode(subject, data)).decode()


def batch_filter(batch_id: str) -> str:
    """Return the batch of a list. The servers would read an empty ID as any batch."""
    if batch_id is OMITTED:
        return ""
    if not batch_id:
        raise errors.InvalidError(f"batch_id is {batch_id!r}: give it a value, or leave it out to list the tasks of any batch")
    return batch_id


def task_path(task_id: str | None) -> str:
    """Return the path of a task, or raise InvalidError."""
    return f"/v1/tasks/{segment(task_id)}"


def segment(text: str | None) -> str:
    """Quote a path segment."""
    if not isinstance(text, str):
        raise errors.InvalidError(f"{text!r} is not an ID or name: expected a string")
    if not text:
        raise errors.InvalidError("an ID or name is empty")
    return quote(text, safe="")


def retry_guard(keep_dependencies: bool | None, unfinished_only: bool | None) -> Message:
    """Return the fields that override the retry guard. Only False does, and not any value that is falsy."""
    fields = without_none({"keep_dependencies": keep_dependencies, "unfinished_only": unfinished_only})
    for name, value in fields.items():
        if not isinstance(value, bool):
            raise errors.InvalidError(f"{name} must be True or False, not {value!r}")
    return fields


def as_list(value: str | Sequence[str] | None) -> Any:
    """Return an argument that takes one value or several. An empty one has none."""
    if not value:
        return []
    return [value] if isinstance(value, str) else [*value]
