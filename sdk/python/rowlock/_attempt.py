"""One attempt of a task. Workers, `rowlock.testing` and eager mode all run their handlers through it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import sys
import threading
import traceback
from base64 import b64decode
from collections.abc import Coroutine, Sequence
from contextlib import ExitStack, suppress
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from typing import Any

from rowlock import _django, _django_transactions, _hooks, _middleware, _trace, errors, outcome, records
from rowlock._control import Control, wait_for_worker
from rowlock._http import Message
from rowlock._interrupt import Handler, Interrupted, Target, signal_allowed
from rowlock._steps.store import Store
from rowlock._threads import AsyncThread, lent_loop
from rowlock._values.results import DROPPED_TYPES
from rowlock._values.stored import MAX_VALUE
from rowlock.failure_handlers import FailureFunction
from rowlock.keyring import Codec, UnreadableError
from rowlock.outcome import Middleware, Outcome
from rowlock.running import Parent, RunningTask, with_result
from rowlock.tasks import Task

STOP_TIMEOUT = 1.0  # seconds from the timeout until the handler is interrupted: a worker's default
POLL_INTERVAL = 0.1


def read_task(message: Message) -> RunningTask:
    """Convert a leased task of the API. The common case avoids `records.read`, which costs as much as the rest of an attempt."""
    get = message.get
    if related := get("related"):
        return records.read(RunningTask, {"priority": 0, **message, **related})
    enqueued_at = get("enqueued_at")
    return RunningTask(
        id=message["id"],
        queue=get("queue", ""),
        kind=get("kind", ""),
        payload=b64decode(get("payload") or ""),
        token=int(message["token"]),
        attempt=get("attempt", 1),
        max_attempts=get("max_attempts", 0),
        priority=get("priority", 0),
        timeout_seconds=float(get("timeout_seconds") or 0),
        enqueued_at=records.read_time(enqueued_at) if enqueued_at else None,
        labels=get("labels") or {},
        trace_context=get("trace_context", ""),
        fair_key=get("fair_key", ""),
        worker_deaths=get("worker_deaths", 0),
    )


def encode_result(running: RunningTask, codec: Codec, end: Outcome) -> Outcome:
    """Return an outcome with its result encoded, or a permanent failure if that is too large. It raises the codec's errors."""
    if not end.result:
        return end
    subject = f"result:{running.id}"
    result = codec.encode(subject, end.result)
    types = end.result_types and codec.encode(subject, end.result_types)
    if types and len(result) + len(types) > MAX_VALUE:  # the work is done, and readers of plain JSON can still use it
        types = codec.encode(subject, DROPPED_TYPES)

    try:
        outcome.check_size(running.kind, result + types)
    except errors.Permanent as e:
        return outcome.failed(running, e)
    if result is end.result and types is end.result_types:
        return end
    return Outcome("completed", result, result_types=types)


@dataclass(slots=True, kw_only=True)
class Attempt(Handler):
    """Decrypts a task, and runs its handler inside the middleware, where it can be interrupted."""

    store: Store
    middleware: Sequence[Middleware] = ()
    context: Context = field(default_factory=Context)
    """The handler's context variables, which start empty. Error trackers read them when its failure is logged."""

    def connect(self, lease: Message, deadline: float) -> Control:
        """Give the attempt the leased task of the API, and the time at which it times out."""
        state = self.control
        state.steps.store = self.store
        state.lease = lease
        state.deadline = deadline
        state.retrying.attempts_left = lease.get("attempts_left") or 0
        return state

    def run(self, task: Task[..., Any, Any], loop: AsyncThread | None = None) -> Outcome:
        """Run a sync handler in this thread."""
        middleware = (*_hooks.around.all, *self.middleware)
        around_await: Sequence[Middleware] = ()
        if self._manages_django():
            middleware = (_django.connections, *middleware)
            around_await = (_django.async_connections,)

        target = Target()
        try:
            self.target = target
            try:
                return self._prepare(task) or self.context.run(outcome.run, task, self.running, middleware, loop, around_await)
            finally:
                target.close()
        except (errors.Stopped, Interrupted) as e:  # it arrived just as the handler returned
            target.close()
            return outcome.failed(self.running, e)

    async def run_async(self, task: Task[..., Any, Any]) -> Outcome:
        """Run an async handler on this event loop."""

        async def handle() -> Outcome:
            middleware = (*_hooks.around.all, *self.middleware)
            if self._manages_django():
                middleware = (_django.async_connections, *middleware)
            try:
                return await outcome.run_async(task, self.running, middleware)
            finally:
                self.context = copy_context()

        may_block = self.store.codec_may_block or any(p.result_omitted for p in self.running.parents)
        refusal = await asyncio.to_thread(self._prepare, task) if may_block else self._prepare(task)
        if refusal:
            return refusal

        target = Target()
        self.coroutine = self.context.run(_middleware.cancellable, self.running, handle())
        self.target = target
        try:
            return await self.coroutine
        except asyncio.CancelledError as e:  # before it began
            return outcome.failed(self.running, e)
        finally:
            target.close()
            self.control.stopping.tell_stop = None

    def _manages_django(self) -> bool:
        """Report whether to manage Django's connections. Outside a worker they belong to the caller, and to its transaction."""
        return _django.in_use() and not self.store.simulated

    def _prepare(self, task: Task[..., Any, Any]) -> Outcome | None:
        """Decrypt the payload, and complete the parents' results. Return an outcome if the handler must not run."""
        running = self.running
        try:
            if not self.store.simulated:  # a worker may have stopped the attempt while it waited for a thread
                running.check()
            if running.payload:
                # Only a declared failure handler may open another kind's ciphertext.
                source = running.failure if running.failure and isinstance(task, FailureFunction) else running
                running.payload = self.store.decrypt(f"payload:{source.kind}", running.payload)
            _trace.decode_baggage(running, self.store.codec)
            running.parents = [self._read_parent(p) for p in running.parents]
        except Exception as e:
            if isinstance(e, UnreadableError) and not self.store.simulated:  # another worker may have the key
                return Outcome("snoozed", delay=wait_for_worker(running, e.lacking))
            return outcome.failed(running, e)
        return None

    def _read_parent(self, parent: Parent) -> Parent:
        """Fetch a parent's result if the lease omits it, and decrypt it."""
        subject = f"result:{parent.task_id}"
        if not parent.result_omitted:
            return with_result(parent, self.store.decrypt(subject, parent.result)) if parent.result else parent
        stored = self._fetch_result(parent.task_id)
        return with_result(parent, stored and self.store.decrypt(subject, stored))

    def _fetch_result(self, task_id: str) -> bytes:
        """Return a parent's stored result, or nothing if it is gone or may not be read. The handler may not need it."""
        try:
            return self.store.result(task_id, lambda: not self.running.stopped).data if task_id else b""
        except (errors.NotFoundError, errors.DeniedError, errors.InvalidError):
            return b""
        finally:
            self.running.check()

    def run_without_worker(self, task: Task[..., Any, Any]) -> Outcome:
        """Run any handler and enforce its timeout. If the call is awaited, async code runs on the caller's event loop."""
        running = self.running
        ended = threading.Event()
        loop = lent_loop()
        if _django.in_use():
            _django_transactions.protect()
        with ExitStack() as stack:
            if running.timeout_seconds:
                stack.enter_context(signal_allowed())
                stack.callback(ended.set)
                threading.Thread(target=self._enforce_timeout, args=[ended], name="rowlock-timeout", daemon=True).start()
            if task.is_async:
                end = self._run_on(loop, task) if loop else self._run_on_new_loop(task)
            else:
                end = self.run(task, AsyncThread(loop) if loop else None)
        # A worker ignores what a stuck handler returns or raises.
        if self.control.stopping.interrupted and end.state != "suspended":
            stopped = end.exception if isinstance(end.exception, errors.Stopped) else errors.Stopped("timeout")
            return outcome.failed(running, stopped)
        return end

    def _run_on(self, loop: asyncio.AbstractEventLoop, task: Task[..., Any, Any]) -> Outcome:
        """If the loop stops first, release the task, as a worker does when it shuts down."""
        future = asyncio.run_coroutine_threadsafe(self.run_async(task), loop)
        while loop.is_running() and not future.done():
            concurrent.futures.wait([future], POLL_INTERVAL)
        if future.done() and not future.cancelled():
            return future.result()
        with suppress(RuntimeError):  # the loop is closed
            self.control.stop("shutdown")
        return Outcome("released")

    def _run_on_new_loop(self, task: Task[..., Any, Any]) -> Outcome:
        """Use a thread, because the caller may be blocking an event loop in this one. Django uses the caller's connections."""

        def start() -> Coroutine[Any, Any, Outcome]:
            _django.pass_orm_thread(self.context)
            return self.run_async(task)

        if _django.can_serve_orm():
            return _django.serve_orm(start)
        ends = list[Outcome]()
        coroutine = start()
        thread = threading.Thread(target=lambda: ends.append(asyncio.run(coroutine)))
        thread.start()
        thread.join()
        return ends[0]

    def _enforce_timeout(self, ended: threading.Event) -> None:
        if ended.wait(self.running.timeout_seconds):
            return
        self.control.stop("timeout")
        ended.wait(STOP_TIMEOUT)
        while not ended.wait(POLL_INTERVAL):
            if self.target is not None and not _is_debugged(self.target):
                self.control.stopping.abandoned = True
                self.interrupt()


def _is_debugged(target: Target) -> bool:
    """Report whether a debugger may have paused the handler."""
    frame = target.frame()
    stack = traceback.walk_stack(frame) if frame else ()
    return "pydevd" in sys.modules or any(f.f_globals.get("__name__") in ("bdb", "pdb") for f, _ in stack)
