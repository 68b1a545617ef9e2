"""Runs one attempt of a task and classifies how it ended."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import logging
import traceback
from collections.abc import Awaitable, Coroutine, Sequence
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, TypeVar

from rowlock import _disclosure, _django, _fork, _text, _trace
from rowlock._control import codec_may_shrink, control, postpone_for_argument
from rowlock._declaration import declared
from rowlock._hooks import Middleware as Middleware
from rowlock._interrupt import Interrupted
from rowlock._steps import branches, drivers
from rowlock._steps.failures import FinalFailure, JournalChanged
from rowlock._steps.journal import journal_of, journal_to_finish
from rowlock._steps.stacks import members
from rowlock._threads import AsyncThread
from rowlock._values import advise, stored
from rowlock._values.signature import UnknownArgument
from rowlock.errors import ChildFailed, Permanent, RetryAfter, SignalTimeout, Snooze, Stopped, Suspended
from rowlock.running import RunningTask, current
from rowlock.tasks import Task

T = TypeVar("T")

_Raised = list[BaseException]
"""An exception, or none, on its way to another thread. The receiver removes it, so that it is in no cycle with its traceback."""

log = logging.getLogger("rowlock.worker")

CLASS_PATH = "_rowlock_class_path"
"""An exception with this attribute is reported under that name. Django's task results need the full path of the class, and
Python's own traceback."""
NO_RETRY = "_rowlock_no_retry"
"""An exception with this attribute is not retried. Its value says why."""

MAX_RESULT = 64 << 10
"""The limit of servers that predate durable steps. Later ones accept 1 MiB."""
MAX_ERROR = 4 << 10
FINISHED = "the handler finished its work"  # starts the error of a result that cannot be stored
FRAMES = 8  # of a traceback in an error message

_shared_loop = _fork.PerProcess(AsyncThread)  # for callers without a worker, such as tests


@dataclass(frozen=True)
class Outcome:
    """How an attempt ended."""

    state: Literal["completed", "failed", "permanent", "snoozed", "released", "suspended"]
    result: bytes = b""
    error: str = ""
    """The message of a failure."""
    delay: float = 0.0
    """Seconds until a snoozed task runs again, or the minimum until a failed one is retried."""
    exception: BaseException | None = field(default=None, repr=False, compare=False)
    suspension: dict[str, Any] | None = field(default=None, repr=False, compare=False)
    """The journal entries that a suspended task waits for."""
    no_retry: str = field(default="", repr=False, compare=False)
    """Why a permanent failure is not retried."""
    hold_key: bool = field(default=False, repr=False)
    """The snooze also holds the task's fair key."""
    hold_reason: str = field(default="", repr=False)
    disclosed: str = field(default="", repr=False, compare=False)
    """What a worker with payload keys stores and logs in place of `error`."""


_NO_RESULT = Outcome("completed")


def run(
    task: Task[..., Any, Any], running: RunningTask, middleware: Sequence[Middleware] = (),
    loop: AsyncThread | None = None, around_await: Sequence[Middleware] = (),
) -> Outcome:  # fmt: skip
    """Run a sync handler in this thread.

    Async middleware runs on `loop`. So does an awaitable that the handler returns, as an async function behind a plain decorator
    does, inside `around_await`.
    """
    token = current.set(running)
    control(running).steps.branches = started = branches.Branches()
    observed = _trace.begin(running)
    try:
        end = _NO_RESULT  # if a middleware suppresses an exception
        with ExitStack() as stack:
            for make in middleware:
                manager = make(running)
                if not isinstance(manager, AbstractContextManager):
                    manager = _OnLoop(manager, loop or _shared_loop.get())
                stack.enter_context(manager)
            bound = _bind(task, running)
            try:
                with started:
                    value = task.fn(*bound.args, **bound.kwargs)
                    if value is not None and inspect.isawaitable(value):
                        value, raised = _run_on(loop, _await_result(value, running, around_await))
                        if raised:
                            raise raised.pop()
            except BaseException as e:
                value, journal = None, journal_of(running)
                if not (journal and ((suspension := drivers.run(journal.finish(e))) or journal.is_cancellation(e))):
                    raise
            else:
                suspension = drivers.run(journal.finish(None)) if (journal := journal_to_finish(running)) else None
            # Middleware sees a suspension as a return, so it commits the work of recorded steps and reports no error.
            end = Outcome("suspended", suspension=suspension) if suspension else completed(task, value)
    except BaseException as e:  # sys.exit in a handler ends its attempt, not the worker
        end = failed(running, e)
    finally:
        current.reset(token)
        del token  # it refers to the context, in which an error tracker may keep the exception
    if observed is not None:
        observed.end(end)
    return end


async def run_async(task: Task[..., Any, Any], running: RunningTask, middleware: Sequence[Middleware] = ()) -> Outcome:
    """Run an async handler."""
    token = current.set(running)
    control(running).steps.branches = started = branches.Branches(asyncio.current_task())
    observed = _trace.begin(running)
    try:
        end = _NO_RESULT  # if a middleware suppresses an exception
        async with AsyncExitStack() as stack:
            await _enter(stack, middleware, running)
            bound = _bind(task, running)
            try:
                with started:
                    value = await task.fn(*bound.args, **bound.kwargs)
            except BaseException as e:
                value, journal = None, journal_of(running)
                if not (journal and ((suspension := await drivers.arun(journal.finish(e))) or journal.is_cancellation(e))):
                    raise
            else:
                suspension = await drivers.arun(journal.finish(None)) if (journal := journal_to_finish(running)) else None
            end = Outcome("suspended", suspension=suspension) if suspension else completed(task, value)
    except BaseException as e:
        end = failed(running, e)
    finally:
        current.reset(token)
        del token, started  # they refer to the context, in which an error tracker may keep the exception
    if observed is not None:
        observed.end(end)
    return end


def _bind(task: Task[..., Any, Any], running: RunningTask) -> inspect.BoundArguments:
    """Decode the arguments. `retry_on` applies only to the errors that follow."""
    try:
        bound = task.arguments(running.payload)
    except UnknownArgument as e:
        postpone_for_argument(running, str(e))
        raise TypeError(*e.args) from None  # the class is part of the error's text and fingerprint
    control(running).retrying.retry_test = declared(task).retry_test
    return bound


def cancellable(running: RunningTask, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Start an asyncio task that is cancelled when the handler must stop."""
    loop = asyncio.get_running_loop()
    branches.watch(loop)
    task = loop.create_task(coroutine)
    control(running).stopping.tell_stop = lambda: loop.call_soon_threadsafe(task.cancel)
    if running.stopped:
        task.cancel()
    return task


async def _enter(stack: AsyncExitStack, middleware: Sequence[Middleware], running: RunningTask) -> None:
    for make in middleware:
        manager = make(running)
        if isinstance(manager, AbstractAsyncContextManager):
            await stack.enter_async_context(manager)
        else:
            stack.enter_context(manager)


def _run_on(loop: AsyncThread | None, coroutine: Coroutine[Any, Any, T]) -> T:
    """Wait for a coroutine. Without a loop there is no worker, so Django uses the caller's connections."""
    if loop is not None:
        return loop.submit(coroutine).result()
    shared = _shared_loop.get()
    if _django.can_serve_orm():
        return _django.serve_orm(lambda: asyncio.wrap_future(shared.submit(coroutine)))
    return shared.submit(coroutine).result()


async def _await_result(value: Awaitable[Any], running: RunningTask, middleware: Sequence[Middleware]) -> tuple[Any, _Raised]:
    """Return the exception instead of raising it, because a `Future` would change the type of `CancelledError`."""

    async def wait() -> Any:
        async with AsyncExitStack() as stack:
            await _enter(stack, middleware, running)
            return await value

    try:
        return await cancellable(running, wait()), []
    except BaseException as e:
        return None, [e]


class _OnLoop:
    """Adapts an async context manager to a sync handler. One asyncio task enters and exits it, as cancel scopes require."""

    def __init__(self, manager: AbstractAsyncContextManager[Any], loop: AsyncThread) -> None:
        self._manager, self._loop = manager, loop
        self._entered: Future[contextvars.Context | None] = Future()
        self._handler_error: Future[_Raised] = Future()

    async def _hold(self) -> _Raised:
        try:
            async with self._manager:
                self._entered.set_result(contextvars.copy_context())
                raised = await asyncio.wrap_future(self._handler_error)
                if raised:
                    raise raised.pop()
        except BaseException as e:
            return [e]
        finally:
            if not self._entered.done():
                self._entered.set_result(None)
        return []

    def __enter__(self) -> None:
        self._exited = self._loop.submit(self._hold())
        context = self._entered.result()
        if context is None:
            raised = self._exited.result()
            raise raised.pop() if raised else RuntimeError("the middleware was not entered")
        for variable, value in context.items():  # the handler sees what the middleware has set
            variable.set(value)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> bool:
        if not self._handler_error.cancelled():
            self._handler_error.set_result([] if error is None else [error])
        raised = self._exited.result()
        remaining = raised.pop() if raised else None
        if remaining is not None and remaining is not error:
            raise remaining
        return remaining is None


def completed(task: Task[..., Any, Any], value: Any) -> Outcome:
    """Return the outcome for a handler's return value."""
    if value is None:
        return _NO_RESULT
    try:
        result = bytes(value) if isinstance(value, (bytes, bytearray)) else task.encode_result(value)
    except Exception as e:  # including those of the program's own serializers
        raise _disclosure.quoting(f"{FINISHED}, but the result of {task.kind} cannot be stored", advise(value, e)) from None
    if not codec_may_shrink(current.get()):
        check_size(task.kind, result)
    return Outcome("completed", result)


def check_size(kind: str, result: bytes) -> None:
    """Raise Permanent if a result is too large."""
    stored.check_size(f"{FINISHED}, but the result of {kind}", result)


def failed(running: RunningTask, e: BaseException) -> Outcome:
    """Return the outcome for an exception."""
    if isinstance(e, Suspended) and (journal := journal_of(running)) and journal.suspension:  # a middleware waits
        return Outcome("suspended", suspension=journal.suspension)
    no_retry = why_no_retry(running, e)
    e = _failed_wait(e) or e
    if isinstance(e, JournalChanged):  # a release would be the death of a task that allows only one
        return Outcome("snoozed", exception=e)
    if isinstance(e, Snooze):
        return Outcome("snoozed", delay=e.delay, hold_key=e.hold_key, hold_reason=e.hold_reason)
    cause = running.stopped
    if cause and isinstance(e, (Stopped, Interrupted, asyncio.CancelledError)):
        if cause == "timeout":
            text = f"the attempt timed out after {running.timeout_seconds:g} s"
            return Outcome("failed", error=text, exception=e, disclosed=text)
        return Outcome("released", exception=e)
    text, disclosed = describe(e, no_retry), disclose(e, no_retry)
    if no_retry or isinstance(e, Permanent):
        no_retry = no_retry or "it is not retried, because the error is permanent"
        return Outcome("permanent", error=text, exception=e, no_retry=no_retry, disclosed=disclosed)
    return Outcome("failed", error=text, delay=e.delay if isinstance(e, RetryAfter) else 0.0, exception=e, disclosed=disclosed)


def why_no_retry(running: RunningTask, e: BaseException) -> str:
    """Explain why an exception that is not `Permanent` ends the task, or return an empty string."""
    journal, test = journal_of(running), control(running).retrying.retry_test
    if reason := vars(e).get(NO_RETRY) or (journal and journal.failures.why_no_retry(e)):
        return str(reason)
    # Timeouts, shutdowns and problems with the journal are not errors of the handler.
    if test is None or running.stopped or (journal and journal.broken is e) or isinstance(e, (Permanent, Snooze, Stopped)):
        return ""
    try:
        return "" if control(running).retrying.retries(e) else "it is not retried, because retry_on does not include it"
    except Exception:
        store = control(running).steps.store
        has_keys = store is not None and store.has_keys(running.id)  # the traceback would include the handler's error
        log.error("retry_on of %s failed, so the task is retried", running.kind, exc_info=not has_keys)
        return ""


def _failed_wait(e: BaseException) -> BaseException | None:
    """Find a failure that every retry would replay, also in an exception group."""
    if isinstance(e, (SignalTimeout, ChildFailed, FinalFailure)):
        return e
    return next(filter(None, map(_failed_wait, members(e))), None)


def describe(e: BaseException, note: str = "") -> str:
    """Format an exception for the servers: `ValueError: no such account`, a note, and the innermost frames of the application."""
    shown = e
    if isinstance(e, Permanent) and not str(e) and e.__cause__ is not None:
        shown = e.__cause__  # raise Permanent from error
    try:
        text = str(shown)
    except Exception:  # its own __str__ fails
        text = "(str() of the exception failed)"
    if path := vars(e).get(CLASS_PATH):
        text = f"{path}: {text}"
    elif not isinstance(shown, (Permanent, RetryAfter)) or not text:
        text = f"{type(shown).__name__}: {text}" if text else type(shown).__name__
    if note:
        text = f"{_text.truncate(text, MAX_ERROR // 2)}\n{note}"
    text = _text.truncate("\n".join([text, *_frames(shown.__traceback__)]), MAX_ERROR)
    return _with_traceback(text, e) if path else text


def disclose(e: BaseException, note: str = "") -> str:
    """Like `describe`, for a worker with payload keys: `ValueError`, or the text that was passed to `Permanent`, and a note."""
    text = _disclosure.text_of(e)
    if path := vars(e).get(CLASS_PATH):
        text = f"{path}: {text}" if text else path
    text = text or _disclosure.class_of(e)
    return _text.truncate(f"{_text.truncate(text, MAX_ERROR // 2)}\n{note}" if note else text, MAX_ERROR)


def _with_traceback(text: str, e: BaseException) -> str:
    """Append as many of the last lines of Python's traceback as fit."""
    room, lines = MAX_ERROR - len(text.encode()) - 1, list[str]()
    for line in reversed(traceback.format_exception(e)):
        line = _text.truncate(line, MAX_ERROR)
        if (room := room - len(line.encode())) < 0:
            break
        lines.insert(0, line)
    return f"{text}\n{''.join(lines)}" if lines else text


def _frames(trace: TracebackType | None) -> list[str]:
    ours = str(Path(__file__).parent)
    frames = [f for f in traceback.extract_tb(trace) if not f.filename.startswith(ours)]
    return [f"  at {f.name} ({Path(f.filename).name}:{f.lineno})" for f in reversed(frames[-FRAMES:])]
