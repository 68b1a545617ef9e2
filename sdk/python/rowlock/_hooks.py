"""The registered hooks, and what happens to a task on every path by which it is enqueued."""

from __future__ import annotations

import concurrent.futures
import inspect
import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncContextDecorator, ContextDecorator
from contextvars import Context
from typing import Any

from rowlock import _trace
from rowlock._http import Message
from rowlock.errors import InvalidError
from rowlock.keyring import Codec
from rowlock.options import NewTask
from rowlock.running import RunningTask, current

log = logging.getLogger("rowlock")

Middleware = Callable[[RunningTask], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Returns a context manager, sync or async, that is entered before each handler and exited after it."""

# They are replaced, not changed, because other threads iterate over them.
before: tuple[Callable[[NewTask], NewTask | None], ...] = ()
after: tuple[Callable[[NewTask, str], object], ...] = ()
around: tuple[Middleware, ...] = ()


def prepare(task: NewTask, codec: Codec | None) -> NewTask:
    """Return a task as it is to be sent: with the caller's trace, and the changes of the hooks."""
    if task.options.get("trace_context") is None and (context := _trace.context()):
        task = task.with_options({"trace_context": context})
    for hook in before:
        task = _apply(hook, task)
    if headers := _trace.headers():
        task = task.with_options({"labels": _trace.with_headers(task.options.get("labels") or {}, headers, codec)})
    return task


def prepare_templates(schedule: str, tasks: Sequence[NewTask]) -> list[NewTask]:
    """Return the tasks of a schedule as they are to be stored. Its ticks belong to no request, and so to no trace.

    The hooks run in an empty context and in a new thread, so that they see neither context variables nor thread-local ones.
    """
    if before:
        with concurrent.futures.ThreadPoolExecutor(1, "rowlock-hooks") as thread:  # an exit handler could not import this name
            tasks = thread.submit(Context().run, _apply_those_that_work, schedule, tasks).result()
    return [task.with_options({"trace_context": None}) for task in tasks]


def _apply_those_that_work(schedule: str, tasks: Sequence[NewTask]) -> list[NewTask]:
    changed = [*tasks]
    for hook in before:
        failure = ""
        for i, task in enumerate(changed):
            try:
                changed[i] = _apply(hook, task)
            except Exception as e:  # a hook that needs a request can raise anything
                failure = type(e).__name__  # its text may quote the payload
        if failure:
            log.warning(
                "schedule %s: the enqueue hook %r is left out, because it raises %s outside a request", schedule, hook, failure
            )
    return changed


def _apply(hook: Callable[[NewTask], NewTask | None], task: NewTask) -> NewTask:
    """Return a task with the changes of one hook."""
    # A hook that changes the labels in place must not change those of the decorator.
    task = task.with_options({"labels": dict(task.options.get("labels") or {})})
    changed = hook(task)
    if changed is None:
        return task
    if not isinstance(changed, NewTask):
        raise InvalidError(f"the enqueue hook {hook!r} returned a {type(changed).__name__}: expected a NewTask or None")
    is_id_lost = task.request_id and not changed.request_id
    return with_request_id(changed, task.request_id) if is_id_lost else changed


def announce(task: NewTask, task_id: str) -> None:
    """Call the hooks for a task that was enqueued."""
    for hook in after:
        try:
            hook(task, task_id)
        except Exception:  # the task is enqueued, so an error would make the caller enqueue it again
            log.exception("the enqueue hook %r failed for task %s", hook, task_id)


def encode(task: NewTask, codec: Codec) -> Message:
    """Encode a task, with the lease of the task that enqueues it."""
    return attach_lease(task.message(codec))


def with_request_id(task: NewTask, request_id: str | None) -> NewTask:
    """Return a copy with another request ID."""
    return NewTask(task.kind, task.payload, task.options, task.data(), request_id=request_id)


def refuse_request_id(task: NewTask, place: str) -> None:
    """Raise InvalidError for a request ID in a place where the task is not enqueued by a request of its own."""
    if task.request_id:
        raise InvalidError(f"cannot enqueue {task.kind}: request_id has no effect {place}: use unique and unique_for instead")


def check_middleware(middleware: object) -> None:
    """Raise InvalidError for a middleware that would fail every task."""
    # The result of a @contextmanager function is callable too, but as a decorator.
    if not callable(middleware) or type(middleware).__call__ in (ContextDecorator.__call__, AsyncContextDecorator.__call__):
        raise InvalidError(f"the middleware {middleware!r} is not a function that takes the task: pass one, as in lambda task: …")
    if any(test(middleware) for test in (inspect.isgeneratorfunction, inspect.isasyncgenfunction, inspect.iscoroutinefunction)):
        raise InvalidError(f"{middleware!r} does not return a context manager: give it @contextmanager or @asynccontextmanager")


def callbacks(batch: object) -> dict[str, NewTask]:
    """Return the tasks of a `NewBatch` by their fields."""
    return {name: task for name in ("on_success", "on_death", "on_complete") if (task := getattr(batch, name)) is not None}


def attach_lease(message: Message) -> Message:
    """Add the lease of the running task, if any, to a new task or batch."""
    if running := current.get():
        message["added_by"] = {"task_id": running.id, "token": str(running.token)}
    return message
