"""The Rowlock task that carries a message.

Only the worker knows whether a task has `acks_late`, so one set of options serves both cases:

- Every task sets `max_worker_deaths` to 1, because the servers replicate its start only then. Without `acks_late`, the worker
  reports the start, so its death makes the task a dead letter.
- With `acks_late`, the worker reports no start, so its death only costs the task a lease, and the task runs again.
"""

from __future__ import annotations

from datetime import datetime, timezone

from celery.utils.time import maybe_iso8601
from rowlock._http import Message

from rowlock_celery import _payload
from rowlock_celery._cluster import Cluster, digest

# The kinds of the tasks that are not a call of a Celery task.
MESSAGE = "celery.message"
DEAD_LETTER = "celery.dead_letter"  # the servers' notice of a dead letter; see `_dead_letters`
REVOKED = "celery.revoked"  # see `_revocation`

ID_LABEL = "celery_id"
KIND_LABEL = "celery_kind"  # of a REVOKED task: the kind for which its payload was encoded

MAX_RUNS = 3  # of a task that Celery requeues because it crashed its process or exceeded its time limit
MAX_PRIORITY = 9
MAX_KIND_BYTES = 128
EARLIEST_TIME = datetime(1970, 1, 1, tzinfo=timezone.utc)  # that the servers accept


def new_task(cluster: Cluster, message: Message) -> Message:
    """Return the task for a message, without its queue."""
    headers = message["headers"]
    kind = _fit(str(headers.get("task") or MESSAGE))
    task = {
        "kind": kind,
        "payload": _payload.encode(message, kind, cluster.client.codec),
        "priority": _priority(message, cluster.settings.highest_priority_first),
        "max_attempts": MAX_RUNS,
        "max_worker_deaths": 1,
    }
    if "task" in headers:
        task["labels"] = {ID_LABEL: id_label(headers.get("id"))}
        due_at = run_at(headers)
        if due_at is not None and due_at >= EARLIEST_TIME:
            task["run_at"] = due_at.isoformat()
    elif message["properties"].get("expiration"):  # a worker expires a Celery task itself, in order to set its result
        task["ttl_seconds"] = max(int(message["properties"]["expiration"]), 1) / 1000
    return task


def id_label(celery_id: object) -> str:
    """Return the value of ID_LABEL."""
    return _fit(str(celery_id))


def run_at(headers: Message) -> datetime | None:
    """Return the ETA of a task, or its expiry if that is earlier. A time without a zone is in UTC, as in Celery."""
    eta = _parse_time(headers.get("eta"))
    if eta is None:
        return None
    return min(eta, _parse_time(headers.get("expires")) or eta)


def always_waits_for_eta(headers: Message) -> bool:
    """Report whether every version of the producer makes this task wait on the servers.

    Version 0.10.0 does so only if Python can read the ETA and finds a zone in it.
    """
    try:
        return datetime.fromisoformat(headers["eta"]).tzinfo is not None
    except (KeyError, TypeError, ValueError):
        return False


def payload_kind(task: Message) -> str:
    """Return the kind for which the payload of a leased task was encoded."""
    kind: str = task["kind"]
    if kind == DEAD_LETTER:
        kind = task["related"]["failure"]["kind"]
    elif kind == REVOKED:
        kind = task["labels"][KIND_LABEL]
    return kind


def _parse_time(text: object) -> datetime | None:
    if not isinstance(text, str):
        return None
    try:
        time: datetime | None = maybe_iso8601(text)
    except ValueError:
        return None
    if time is None or time.tzinfo is not None:
        return time
    return time.replace(tzinfo=timezone.utc)


def _priority(message: Message, highest_first: bool) -> int:
    try:
        priority = int(message["properties"]["priority"])
    except (KeyError, TypeError, ValueError):
        priority = 0
    priority = min(max(priority, 0), MAX_PRIORITY)
    return priority if highest_first else MAX_PRIORITY - priority


def _fit(text: str) -> str:
    """Shorten a text that is too long for a kind or a label, and keep it distinct."""
    data = text.encode()
    if len(data) <= MAX_KIND_BYTES:
        return text
    return f"{data[:100].decode(errors='ignore')}-{digest(text)}"
