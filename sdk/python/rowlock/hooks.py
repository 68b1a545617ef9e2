"""Functions that are called for every task that this process enqueues, through any client or the outbox, or runs.

@rowlock.before_enqueue
def add_tenant(task: rowlock.NewTask) -> rowlock.NewTask:
    return task.with_labels({"tenant": current_tenant.get()})
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from rowlock import _trace
from rowlock.errors import InvalidError
from rowlock.keyring import Codec
from rowlock.options import NewTask

if TYPE_CHECKING:
    from rowlock.outcome import Middleware

log = logging.getLogger("rowlock")

Before = TypeVar("Before", bound=Callable[[NewTask], NewTask | None])
After = TypeVar("After", bound=Callable[[NewTask, str], object])
Around = TypeVar("Around", bound="Middleware")

# They are replaced, not changed, because other threads iterate over them.
_before: tuple[Callable[[NewTask], NewTask | None], ...] = ()
_after: tuple[Callable[[NewTask, str], object], ...] = ()
_around: tuple[Middleware, ...] = ()


def before_enqueue(hook: Before) -> Before:
    """Register a function that gets each task before it is sent, and may return a changed copy.

    If it raises an exception, the caller gets that exception and no task of the call is enqueued.
    """
    global _before
    _check(hook)
    _before = _before if hook in _before else (*_before, hook)
    return hook


def after_enqueue(hook: After) -> After:
    """Register a function that gets each task with the ID that the server gave it. Its exceptions are logged."""
    global _after
    _check(hook)
    _after = _after if hook in _after else (*_after, hook)
    return hook


def around_task(middleware: Around) -> Around:
    """Register a middleware for every handler of this process: in workers, in eager mode and in `rowlock.testing`.

    It takes the running task and returns a context manager, sync or async. It is entered before a worker's own middleware.
    """
    global _around
    unfinished = (inspect.isgeneratorfunction, inspect.isasyncgenfunction, inspect.iscoroutinefunction)
    if not callable(middleware) or any(test(middleware) for test in unfinished):
        raise InvalidError(
            f"{middleware!r} does not return a context manager: put @contextmanager or @asynccontextmanager below @around_task"
        )
    _around = _around if middleware in _around else (*_around, middleware)
    return middleware


def remove(hook: Callable[..., object]) -> None:
    """Unregister a function."""
    global _before, _after, _around
    _around = tuple(m for m in _around if m != hook)
    _before, _after = tuple(h for h in _before if h != hook), tuple(h for h in _after if h != hook)


def _check(hook: object) -> None:
    if not callable(hook) or inspect.iscoroutinefunction(hook):
        raise InvalidError(f"an enqueue hook must be a function that is not async, not {hook!r}")


def _prepare(task: NewTask, codec: Codec | None) -> NewTask:
    """Return a task as it is to be sent: with the caller's trace, and the changes of the hooks."""
    if task.options.get("trace_context") is None and (context := _trace.context()):
        task = task.with_options({"trace_context": context})
    if _before:  # a hook that changes the labels in place must not change those of the decorator
        task = task.with_options({"labels": dict(task.options.get("labels") or {})})
    for hook in _before:
        if (changed := hook(task)) is not None:
            if not isinstance(changed, NewTask):
                raise InvalidError(f"the enqueue hook {hook!r} returned a {type(changed).__name__}: expected a NewTask or None")
            lost = task.request_id and not changed.request_id
            task = changed._with_request_id(task.request_id) if lost else changed
    if headers := _trace.headers():
        task = task.with_options({"labels": _trace.with_headers(task.options.get("labels") or {}, headers, codec)})
    return task


def _announce(task: NewTask, task_id: str) -> None:
    for hook in _after:
        try:
            hook(task, task_id)
        except Exception:  # the task is enqueued, so an error would make the caller enqueue it again
            log.exception("the enqueue hook %r failed for task %s", hook, task_id)
