"""Purges a queue as on Redis, where the tasks with an ETA are in the memory of the running workers, and so survive."""

from __future__ import annotations

import shlex
import time

from rowlock import errors

from rowlock_celery._cluster import Cluster

POLL_INTERVAL = 0.05  # seconds


def purge(cluster: Cluster, queue: str) -> int:
    """Delete the pending tasks of a Rowlock queue, or all its waiting tasks if it has no workers. Return their number."""
    try:
        workers = cluster.get(f"/v1/queues/{queue}")["queue"]["workers"]
    except errors.NotFoundError:
        return 0
    if workers:
        return _delete_pending(cluster, queue)
    return int(cluster.post_once(f"/v1/queues/{queue}:purge", {})["tasks"])


def _delete_pending(cluster: Cluster, queue: str) -> int:
    request = {"action": "delete", "name": "celery purge", "selection": {"queue": queue, "states": ["pending"]}}
    operation = cluster.post_once("/v1/operations", request)["operation"]
    while operation["state"] == "running":
        time.sleep(POLL_INTERVAL)
        operation = cluster.get(f"/v1/operations/{operation['id']}")["operation"]

    if operation["state"] != "done":
        raise errors.StateError(
            f"the purge of queue {queue} ended early: see 'rowlock operation get {shlex.quote(operation['id'])}'"
        )
    return int(operation["changed"])
