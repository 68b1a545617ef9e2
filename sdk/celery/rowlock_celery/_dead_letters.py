"""Tells Celery about the tasks that became dead letters without its knowledge, such as those whose worker died.

Each Celery task names a failure handler, so the servers send a notice when it becomes a dead letter. Without that, its result would
stay pending, and its chord and error callbacks would never run.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from celery import states
from celery.backends.base import DisabledBackend
from celery.exceptions import WorkerLostError
from celery.worker.request import Request
from kombu.serialization import prepare_accept_content
from rowlock._http import Message

from rowlock_celery import _celery
from rowlock_celery._lease import INTERRUPTED, Lease

log = logging.getLogger("rowlock.celery")


def report(app: Any, notice: Lease, read: Callable[[], Any]) -> None:
    """Record the failure in the result backend, unless Celery has, and end the notice."""
    failure = notice.task["related"]["failure"]
    error = _unrecorded_error(failure)
    if error is None:
        notice.complete()
        return
    try:
        message = read()
        message.accept = prepare_accept_content(app.conf.accept_content)
        request = Request(message, app=app)
        log.error("task %s is dead letter %s: %s", request.humaninfo(), failure["task_id"], error)
        if not _has_finished(request):
            _celery.mark_as_failure(request, WorkerLostError(error))
    except Exception as e:  # the result backend may be down, or another worker may know the task
        log.warning(
            "%s", notice.fail_with(f"the failure of dead letter {failure['task_id']} could not be recorded", e, permanent=False)
        )
    else:
        notice.complete()


def _unrecorded_error(failure: Message) -> str | None:
    error: str = failure["error"]
    if failure["reason"] == "failed":
        return error if error.startswith(INTERRUPTED) else None
    if failure["reason"] == "poison":
        return f"{INTERRUPTED} Cause: {error}."
    last_line = error.strip().rpartition("\n")[2]
    return f"Rowlock gave up the task ({failure['reason']}). {last_line}".strip()


def _has_finished(request: Any) -> bool:
    """Report whether the task has finished after all, as on a worker that was only frozen."""
    backend = request.task.backend
    if isinstance(backend, DisabledBackend) or not backend.persistent:
        return False
    return bool(backend.get_state(request.id) in (states.SUCCESS, states.FAILURE))
