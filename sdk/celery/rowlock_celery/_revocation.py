"""Makes a revocation permanent. Celery's workers remember it only in memory, and only for three hours.

The waiting task is cancelled. A copy is sent at once, which a worker discards, so that Celery sets the result, fails the chord and
sends its signal.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator, Sequence

from kombu import serialization
from rowlock import errors
from rowlock._http import Message, Query

from rowlock_celery import _celery, _payload, _tasks
from rowlock_celery._cluster import Cluster
from rowlock_celery._url import DAY

log = logging.getLogger("rowlock.celery")

MAX_LIST_BYTES = 3900  # a filter has at most 4 KiB
NEVER = 3650 * DAY


def revoked_ids(message: Message) -> list[str]:
    """Return the IDs that a control command revokes on all workers."""
    # This process has just serialized the message, so any format is safe to read.
    command = serialization.loads(message["body"], message["content-type"], message["content-encoding"], force=True)
    if not isinstance(command, dict) or command.get("method") not in ("revoke", "terminate"):
        return []
    if command.get("destination") or command.get("pattern"):
        return []
    ids = command["arguments"].get("task_id") or []
    return list(ids) if isinstance(ids, list | tuple | set) else [ids]


def revoke(cluster: Cluster, celery_ids: Sequence[str]) -> None:
    """Cancel the waiting tasks that have these IDs."""
    for where in _filters(celery_ids):
        query: Query = {"where": where, "states": ["pending", "scheduled"]}
        for task in cluster.client.pages("/v1/tasks:search", "tasks", query):
            if task["kind"] != _tasks.DEAD_LETTER and _is_ours(cluster, task):
                _replace_with_copy(cluster, task)


def _is_ours(cluster: Cluster, task: Message) -> bool:
    """Report whether a task is in a durable queue of this application.

    shop.eu.mail can be the queue eu.mail with the prefix shop, or mail with the prefix shop.eu. So a name with a dot counts only if
    the application has that queue, or the task was sent to it by that name.
    """
    queue: str = task["queue"]
    prefix = cluster.settings.prefix
    if not queue.startswith(prefix) or queue == cluster.bus:
        return False
    if "." not in queue.removeprefix(prefix):
        return True
    if any(cluster.queue(name) == queue for app in _celery.apps_of(cluster.url) for name in list(app.amqp.queues)):
        return True
    try:
        message = _payload.decode(task, task["kind"], cluster.client.codec)
        return cluster.queue(message["properties"]["delivery_info"]["routing_key"]) == queue
    except Exception:  # another application may have any payload, and other keys
        return False


def _filters(celery_ids: Sequence[str]) -> Iterator[str]:
    labels = [json.dumps(_tasks.id_label(celery_id), ensure_ascii=False) for celery_id in celery_ids]
    longest = max((len(label.encode()) for label in labels), default=0)
    count = MAX_LIST_BYTES // (longest + 1)
    for i in range(0, len(labels), count):
        yield f'"{_tasks.ID_LABEL}" in labels && labels["{_tasks.ID_LABEL}"] in [{",".join(labels[i : i + count])}]'


def _replace_with_copy(cluster: Cluster, task: Message) -> None:
    # A cancellation would also stop a task that a worker has just taken, but this request fails then.
    try:
        cluster.post_once(f"/v1/tasks/{task['id']}:reschedule", {"delay_seconds": NEVER})
    except (errors.StateError, errors.NotFoundError):
        return

    # The cancellation comes first, because it makes room for the copy in a full queue.
    response = cluster.post_once("/v1/tasks:cancel", {"ids": [task["id"]]})
    if response["results"][0].get("error"):  # another revocation was quicker
        return
    copy = {
        "queue": task["queue"],
        "kind": _tasks.REVOKED,
        "payload": task["payload"],
        "priority": _tasks.MAX_PRIORITY,
        "labels": {_tasks.KIND_LABEL: task["kind"]},
    }
    try:
        cluster.enqueue([copy])
    except (errors.QueueFullError, errors.DrainingError) as e:
        log.warning("task %s is revoked, but its chord and signal handlers are not told: %s", task["labels"][_tasks.ID_LABEL], e)
