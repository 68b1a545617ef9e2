"""Functions that are called for every task that this process enqueues, through any client or the outbox, or runs.

@rowlock.before_enqueue
def add_tenant(task: rowlock.NewTask) -> rowlock.NewTask:
    return task.with_labels({"tenant": current_tenant.get()})
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TypeVar

from rowlock import _hooks
from rowlock.errors import InvalidError

Before = TypeVar("Before", bound=_hooks.Before)
After = TypeVar("After", bound=_hooks.After)
Around = TypeVar("Around", bound=_hooks.Middleware)


def before_enqueue(hook: Before) -> Before:
    """Register a function that gets each task before it is sent, and may return a changed copy.

    If it raises an exception, the caller gets that exception and no task of the call is enqueued. For the tasks of a schedule,
    it runs outside the caller's context, and is left out if it raises.
    """
    _check(hook)
    _hooks.before.add(hook)
    return hook


def after_enqueue(hook: After) -> After:
    """Register a function that gets each task with the ID that the server gave it. Its exceptions are logged."""
    _check(hook)
    _hooks.after.add(hook)
    return hook


def around_task(middleware: Around) -> Around:
    """Register a middleware for every handler of this process: in workers, in eager mode and in `rowlock.testing`.

    It takes the running task and returns a context manager, sync or async. It is entered before a worker's own middleware.
    """
    _hooks.check_middleware(middleware)
    _hooks.around.add(middleware)
    return middleware


def remove(hook: Callable[..., object]) -> None:
    """Unregister a function."""
    _hooks.before.remove(hook)
    _hooks.after.remove(hook)
    _hooks.around.remove(hook)


def _check(hook: object) -> None:
    if not callable(hook) or inspect.iscoroutinefunction(hook):
        raise InvalidError(f"an enqueue hook must be a function that is not async, not {hook!r}")
