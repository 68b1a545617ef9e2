"""Adds the running task to log records."""

from __future__ import annotations

import logging
from typing import Any

from rowlock.running import RunningTask, current

FORMAT = "%(asctime)s %(levelname)s %(task)s%(message)s"

_NO_TASK = RunningTask(attempt=0)  # has the values of the fields outside handlers


class TaskFilter(logging.Filter):
    """Adds fields for the running task to each record: `task_id`, `task_kind`, `task_queue`, `task_attempt`, `trace_context`.

    They are empty outside handlers. `task` is a prefix for text logs, with the ID and the kind. Add the filter to your log handlers
    with `handler.addFilter(TaskFilter())`. `python -m rowlock worker` adds it to the handlers of the root logger.
    """

    def filter(self, record: logging.LogRecord) -> bool:
        """Add the fields."""
        running = current.get()
        task = running or _NO_TASK
        if running is not None or not hasattr(record, "task_id"):  # the worker's own records have them already
            vars(record).update(context_of(task))
        record.trace_context = task.trace_context
        record.task = f"{task.id} {task.kind}: " if running else ""
        return True


def context_of(running: RunningTask) -> dict[str, Any]:
    """Return the `extra` fields for a record that is about a task but logged outside its handler."""
    return {"task_id": running.id, "task_kind": running.kind, "task_attempt": running.attempt, "task_queue": running.queue}
