"""Warnings about kinds that can keep a task from its handler, and the advice that goes with them."""

from __future__ import annotations

import functools
import inspect
import json
import logging
from collections.abc import Callable, Iterator
from typing import Any

from rowlock._declaration import Declared
from rowlock._kinds import module_of, path_of
from rowlock.errors import RowlockError

log = logging.getLogger("rowlock")

_MAX_LOGGED_NAMES = 3


def collision_advice(task: Declared) -> str:
    """Return how to give a task another kind."""
    name = task._decorator  # noqa: SLF001
    return f"rename one with @{name}(kind=…), or include the module with @{name}(qualified=True) or ROWLOCK_QUALIFIED_KINDS=1"


def warn_of_collision(kind: str, old: Any, new: Any, advice: str) -> None:
    """Log that two functions have the same kind, unless one redefines the other, as a reload or a test does."""
    first = path_of(inspect.unwrap(old))
    second = path_of(inspect.unwrap(new))
    is_local = "<locals>" in first + second and module_of(old) == module_of(new)
    if first != second and not is_local:
        log.warning("%s and %s are both of the kind %r, so either may get the other's tasks: %s", first, second, kind, advice)


@functools.cache
def warn_of_shared_handler(task: str, handler: str) -> None:
    """Log, once, that a call names a failure handler whose kind other functions have too."""
    log.warning(
        "%s.options(on_failure=…) sends only the kind %r, which several functions share, so a worker cannot "
        "tell which to run: give each its own kind with @failure_handler(kind=…) or @failure_handler(qualified=True)",
        task,
        handler,
    )


def warn_of_waiting(pages: Callable[..., Iterator[dict[str, Any]]], queues: list[str], names: list[str]) -> None:
    """Log a task that waits under the plain name of a qualified task, or that the worker cannot look for one."""
    advice = "To run such tasks, use @task(aliases=[name]). If they are not this program's, use aliases=()"
    query = {"where": f"kind in {json.dumps(names)}", "states": ["scheduled", "blocked", "pending"], "omit_payload": True}
    try:
        for queue in {"" if "*" in q else q for q in queues}:  # a list takes no pattern
            if task := next(pages("/v1/tasks", "tasks", query | {"queue": queue}), None):
                log.warning("task %s waits as %r, the plain name of a qualified task. %s", task["id"], task["kind"], advice)
    except RowlockError as e:
        shown = ", ".join(names[:_MAX_LOGGED_NAMES])
        if len(names) > _MAX_LOGGED_NAMES:
            shown += f" and {len(names) - _MAX_LOGGED_NAMES} more"
        log.warning("cannot check for tasks that wait under the plain names %s (%s). %s", shown, e, advice)
