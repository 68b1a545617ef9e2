"""Calls the handler of one attempt, and classifies how it ended."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from typing import Any, Literal

from rowlock import _disclosure, _middleware, _trace
from rowlock._control import codec_may_shrink, control, postpone_for_argument
from rowlock._declaration import declared
from rowlock._error_text import describe, disclose
from rowlock._hooks import Middleware as Middleware
from rowlock._interrupt import Interrupted
from rowlock._steps import drivers
from rowlock._steps.branches import Branches
from rowlock._steps.failures import FinalFailure, JournalChanged
from rowlock._steps.journal import journal_of, journal_to_finish
from rowlock._steps.stacks import members
from rowlock._threads import AsyncThread
from rowlock._values import advise, stored
from rowlock._values.signature import UnknownArgument
from rowlock.errors import ChildFailed, Permanent, RetryAfter, SignalTimeout, Snooze, Stopped, Suspended
from rowlock.running import RunningTask, current
from rowlock.tasks import Task

log = logging.getLogger("rowlock.worker")

NO_RETRY = "_rowlock_no_retry"
"""An exception with this attribute is not retried. Its value says why."""

FINISHED = "the handler finished its work"
"""Starts the error of a result that cannot be stored."""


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
    result_types: bytes = field(default=b"", repr=False, compare=False)
    """The types in the result that neither its JSON nor the handler's annotation shows."""


_NO_RESULT = Outcome("completed")


def run(
    task: Task[..., Any, Any],
    running: RunningTask,
    middleware: Sequence[Middleware] = (),
    loop: AsyncThread | None = None,
    around_await: Sequence[Middleware] = (),
) -> Outcome:
    """Run a sync handler in this thread.

    Async middleware runs on `loop`. So does an awaitable that the handler returns, as an async function behind a plain decorator
    does, inside `around_await`.
    """
    token = current.set(running)
    control(running).steps.branches = Branches()
    observed = _trace.begin(running)
    try:
        end = _NO_RESULT  # if a middleware suppresses an exception
        if middleware:
            with ExitStack() as stack:
                _middleware.enter(stack, middleware, running, loop)
                end = _call(task, running, loop, around_await)
        else:  # an empty stack would cost more than a quick handler
            end = _call(task, running, loop, around_await)
    except BaseException as e:  # sys.exit in a handler ends its attempt, not the worker
        end = failed(running, e)
    finally:
        current.reset(token)
        del token  # it refers to the context, in which an error tracker may keep the exception
    if observed is not None:
        observed.end(end)
    return end


async def run_async(task: Task[..., Any, Any], running: RunningTask, middleware: Sequence[Middleware] = ()) -> Outcome:
    """Like `run`, for an async handler."""
    token = current.set(running)
    control(running).steps.branches = Branches(asyncio.current_task())
    observed = _trace.begin(running)
    try:
        end = _NO_RESULT
        async with AsyncExitStack() as stack:
            await _middleware.enter_async(stack, middleware, running)
            end = await _call_async(task, running)
    except BaseException as e:
        end = failed(running, e)
    finally:
        current.reset(token)
        del token
    if observed is not None:
        observed.end(end)
    return end


def _call(task: Task[..., Any, Any], running: RunningTask, loop: AsyncThread | None, around_await: Sequence[Middleware]) -> Outcome:
    """Call the function and settle its journal. Raise the exception that fails the attempt, if any.

    A suspension is returned, so that middleware commits the work of recorded steps and reports no error.
    """
    bound = _bind(task, running)
    try:
        with _branches_of(running):
            value = task.fn(*bound.args, **bound.kwargs)
            if value is not None and inspect.isawaitable(value):
                value = _middleware.await_result(value, around_await, running, loop)
    except BaseException as e:
        if journal := journal_of(running):
            if suspension := drivers.run(journal.finish(e)):
                return Outcome("suspended", suspension=suspension)
            if journal.is_cancellation(e):
                return _NO_RESULT
        raise

    if (journal := journal_to_finish(running)) and (suspension := drivers.run(journal.finish(None))):
        return Outcome("suspended", suspension=suspension)
    return completed(task, value)


async def _call_async(task: Task[..., Any, Any], running: RunningTask) -> Outcome:
    """Like `_call`, for an async function."""
    bound = _bind(task, running)
    try:
        with _branches_of(running):
            value = await task.fn(*bound.args, **bound.kwargs)
    except BaseException as e:
        if journal := journal_of(running):
            if suspension := await drivers.arun(journal.finish(e)):
                return Outcome("suspended", suspension=suspension)
            if journal.is_cancellation(e):
                return _NO_RESULT
        raise

    if (journal := journal_to_finish(running)) and (suspension := await drivers.arun(journal.finish(None))):
        return Outcome("suspended", suspension=suspension)
    return completed(task, value)


def _branches_of(running: RunningTask) -> Branches:
    """Return an attempt's branches. They refer to its context, so no variable of a frame in a traceback may hold them."""
    branches = control(running).steps.branches
    assert branches is not None
    return branches


def _bind(task: Task[..., Any, Any], running: RunningTask) -> inspect.BoundArguments:
    """Decode the arguments. `retry_on` applies only to the errors that follow."""
    try:
        bound = task.arguments(running.payload)
    except UnknownArgument as e:
        postpone_for_argument(running, str(e))
        raise TypeError(*e.args) from None  # the class is part of the error's text and fingerprint
    control(running).retrying.retry_test = declared(task).retry_test
    return bound


def completed(task: Task[..., Any, Any], value: Any) -> Outcome:
    """Return the outcome for a handler's return value."""
    if value is None:
        return _NO_RESULT
    try:
        result = task.encode_result(value)
    except Exception as e:  # including those of the program's own serializers
        raise _disclosure.quoting(f"{FINISHED}, but the result of {task.kind} cannot be stored", advise(value, e)) from None
    if not codec_may_shrink(current.get()):
        check_size(task.kind, result.data)
    return Outcome("completed", result.data, result_types=result.marks)


def check_size(kind: str, result: bytes) -> None:
    """Raise Permanent if a result is too large."""
    stored.check_size(f"{FINISHED}, but the result of {kind}", result)


def failed(running: RunningTask, e: BaseException) -> Outcome:
    """Return the outcome for an exception."""
    journal = journal_of(running)
    if isinstance(e, Suspended) and journal and journal.suspension:  # a middleware waits
        return Outcome("suspended", suspension=journal.suspension)

    no_retry = why_no_retry(running, e)
    match error := _failed_wait(e) or e:
        case JournalChanged():  # a release would be the death of a task that allows only one
            return Outcome("snoozed", exception=error)
        case Snooze():
            return Outcome("snoozed", delay=error.delay, hold_key=error.hold_key, hold_reason=error.hold_reason)
        case Stopped() | Interrupted() | asyncio.CancelledError() if running.stopped:
            return _stopped(running, error)
    return _failure(error, no_retry)


def _stopped(running: RunningTask, error: BaseException) -> Outcome:
    """Return the outcome of a handler that has obeyed the request to stop. Only a timeout is its own fault."""
    if running.stopped != "timeout":
        return Outcome("released", exception=error)
    text = f"the attempt timed out after {running.timeout_seconds:g} s"
    return Outcome("failed", error=text, exception=error, disclosed=text)


def _failure(error: BaseException, no_retry: str) -> Outcome:
    text = describe(error, no_retry)
    disclosed = disclose(error, no_retry)
    if no_retry or isinstance(error, Permanent):
        no_retry = no_retry or "it is not retried, because the error is permanent"
        return Outcome("permanent", error=text, exception=error, no_retry=no_retry, disclosed=disclosed)
    delay = error.delay if isinstance(error, RetryAfter) else 0.0
    return Outcome("failed", error=text, delay=delay, exception=error, disclosed=disclosed)


def why_no_retry(running: RunningTask, e: BaseException) -> str:
    """Explain why an exception that is not `Permanent` ends the task, or return an empty string."""
    journal = journal_of(running)
    if reason := vars(e).get(NO_RETRY) or (journal and journal.failures.why_no_retry(e)):
        return str(reason)

    # Timeouts, shutdowns and problems with the journal are not errors of the handler.
    is_imposed = running.stopped or (journal and journal.broken is e)
    retrying = control(running).retrying
    if retrying.retry_test is None or is_imposed or isinstance(e, (Permanent, Snooze, Stopped)):
        return ""
    try:
        return "" if retrying.retries(e) else "it is not retried, because retry_on does not include it"
    except Exception:
        store = control(running).steps.store
        conceals = store is not None and store.has_keys(running.id)  # the traceback would include the handler's error
        log.error("retry_on of %s failed, so the task is retried", running.kind, exc_info=not conceals)
        return ""


def _failed_wait(e: BaseException) -> BaseException | None:
    """Find a failure that every retry would replay, also in an exception group."""
    if isinstance(e, (SignalTimeout, ChildFailed, FinalFailure)):
        return e
    for member in members(e):
        if found := _failed_wait(member):
            return found
    return None
