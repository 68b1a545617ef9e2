"""The registered hooks, and what happens to a task on every path by which it is enqueued."""

from __future__ import annotations

import concurrent.futures
import inspect
import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncContextDecorator, ContextDecorator
from contextvars import Context
from typing import Any, Final, Generic, TypeVar

from rowlock import _former_kinds, _trace
from rowlock._http import Message
from rowlock._origin import NO_ORIGIN, origin_of
from rowlock.errors import InvalidError
from rowlock.keyring import Codec
from rowlock.options import NewTask
from rowlock.running import RunningTask, current

log = logging.getLogger("rowlock")

Middleware = Callable[[RunningTask], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Returns a context manager, sync or async, that is entered before each handler and exited after it."""

Before = Callable[[NewTask], NewTask | None]
After = Callable[[NewTask, str], object]

H = TypeVar("H")


class HookList(Generic[H]):
    """The hooks of one kind, in the order of their registration.

    Invariant: `all` is replaced and never changed, so any thread may iterate over it.
    """

    def __init__(self) -> None:
        self.all: tuple[H, ...] = ()

    def add(self, hook: H) -> None:
        """Append a hook, unless it is already registered."""
        if hook not in self.all:
            self.all = (*self.all, hook)

    def remove(self, hook: object) -> None:
        """Remove a hook, if it is registered."""
        self.all = tuple(other for other in self.all if other != hook)


# Hooks apply to the whole process, whichever client or worker is used.
before: Final = HookList[Before]()
after: Final = HookList[After]()
around: Final = HookList[Middleware]()


def prepare(task: NewTask, codec: Codec | None) -> NewTask:
    """Return a task as it is to be sent: with the caller's trace, and the changes of the hooks."""
    if task.options.get("trace_context") is None and (context := _trace.context()):
        task = task.with_options({"trace_context": context})
    for hook in before.all:
        task = _apply(hook, task)
    if headers := _trace.headers():
        task = task.with_options({"labels": _trace.with_headers(task.options.get("labels") or {}, headers, codec)})
    return task


def prepare_all(tasks: Iterable[NewTask], codec: Codec) -> list[tuple[NewTask, Message]]:
    """Prepare and encode tasks, each at once, because a generator may change the options of a task that it has yielded."""
    prepared = []
    for given in tasks:
        task = prepare(given, codec)
        prepared.append((task, encode(task, codec)))
    return prepared


def prepare_templates(schedule: str, tasks: Sequence[NewTask]) -> list[NewTask]:
    """Return the tasks of a schedule as they are to be stored. Its ticks belong to no request, and so to no trace.

    The hooks run in an empty context and in a new thread, so that they see neither context variables nor thread-local ones.
    """
    if before.all:
        with concurrent.futures.ThreadPoolExecutor(1, "rowlock-hooks") as thread:  # an exit handler could not import this name
            tasks = thread.submit(Context().run, _apply_those_that_work, schedule, tasks).result()
    return [task.with_options({"trace_context": None}) for task in tasks]


def _apply_those_that_work(schedule: str, tasks: Sequence[NewTask]) -> list[NewTask]:
    changed = [*tasks]
    for hook in before.all:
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


def _apply(hook: Before, task: NewTask) -> NewTask:
    """Return a task with the changes of one hook."""
    # A hook that changes the labels in place must not change those of the decorator.
    task = task.with_options({"labels": dict(task.options.get("labels") or {})})
    changed = hook(task)
    if changed is None:
        return task
    if not isinstance(changed, NewTask):
        raise InvalidError(f"the enqueue hook {hook!r} returned a {type(changed).__name__}: expected a NewTask or None")

    # A hook that builds a new task cannot know of these.
    request_id = changed.request_id or task.request_id
    origin = origin_of(task) if origin_of(changed) is NO_ORIGIN else origin_of(changed)
    if request_id == changed.request_id and origin is origin_of(changed):
        return changed
    return NewTask(changed.kind, changed.payload, changed.options, changed.data(), request_id=request_id, _origin=origin)


def announce(task: NewTask, task_id: str) -> None:
    """Call the hooks for a task that was enqueued."""
    for hook in after.all:
        try:
            hook(task, task_id)
        except Exception:  # the task is enqueued, so an error would make the caller enqueue it again
            log.exception("the enqueue hook %r failed for task %s", hook, task_id)


def encode(task: NewTask, codec: Codec) -> Message:
    """Encode a task for a request of its own, with the lease of the task that enqueues it."""
    return attach_lease(with_former_kinds(task.message(codec), task))


def with_former_kinds(message: Message, task: NewTask) -> Message:
    """Add a task's aliases to its message. It has them only for a unique key, but a request ID needs them too."""
    if aliases := origin_of(task).aliases:
        message |= _former_kinds.field(aliases)
    return message


def with_request_id(task: NewTask, request_id: str | None) -> NewTask:
    """Return a copy with another request ID."""
    return NewTask(task.kind, task.payload, task.options, task.data(), request_id=request_id, _origin=origin_of(task))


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
