"""Runs a worker's attempts in this process."""

from __future__ import annotations

import decimal
import inspect
import logging
import math
import traceback
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import Any

from rowlock import _decimals, _django, _text, errors, outcome
from rowlock._attempt import Attempt, read_task
from rowlock._control import control, wait_for_worker
from rowlock._error_text import FRAMES
from rowlock._failure_log import log_failure
from rowlock._http import Message
from rowlock._steps.journal import journal_of
from rowlock._steps.store import Store
from rowlock._threads import AsyncThread, ThreadPool
from rowlock._worker import report
from rowlock._worker.hosting import Application, Hook
from rowlock._worker.output import Output, capture_logs
from rowlock._worker.step_board import StepBoard
from rowlock._worker.stream_sender import StreamSender
from rowlock.logs import context_of
from rowlock.outcome import Outcome
from rowlock.running import RunningTask, now
from rowlock.tasks import Task

log = logging.getLogger("rowlock.worker")

MAX_PROGRESS = 1000  # bytes of a progress message
STOP_HOOK_TIMEOUT = 10.0  # seconds for an async stop hook, whose event loop a stuck handler may block
THREAD_EXIT_TIMEOUT = 5.0  # seconds for threads to close their database connections


class Runner:
    """Runs sync handlers in threads and async ones on an event loop. The callbacks are called from those threads.

    `on_begin` gets the token of each task that allows one worker death, before any of the application's code runs for it.

    Invariant: an attempt is in `_attempts` from `accept` until just before its one call of `on_outcome`.
    """

    def __init__(
        self,
        app: Application,
        board: StepBoard,
        *,
        on_outcome: Callable[[Message], None],
        on_progress: Callable[[str, int, str], None],
        on_begin: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._app = app
        self._board = board
        self._on_outcome = on_outcome
        self._on_progress = on_progress
        self._on_begin = on_begin

        self._attempts: dict[str, Attempt] = {}  # by token
        self._new: list[Attempt] = []  # those that the next `flush` starts
        self._overdue: dict[str, Attempt] = {}  # those that `interrupt` stops

        self._threads = ThreadPool("rowlock", _django.in_own_thread)
        self._async = AsyncThread()
        self._output: Output | None = None
        self._streams: StreamSender | None = None
        self._store = Store(app.client, self._decrypt)
        self._new_context: Callable[[], Context] = Context
        self.lend_thread = self._threads.lend_thread
        self.stuck_threads = self._async.stuck_threads

    def __enter__(self) -> Runner:
        if _django.in_use():
            _django.enable_health_checks()  # before a hook opens a connection pool, which reads the setting once
        try:
            for hook in self._app.on_start:
                self._call_hook(hook, None)
        except BaseException:
            self._async.close()
            raise
        self._new_context = _decimals.context_factory()
        if self._app.send_output:
            self._output = Output(self._app.client)
            self._streams = StreamSender(self._app.client)
            capture_logs()
        return self

    def __exit__(self, *_: object) -> None:
        for hook in self._app.on_stop:
            try:
                self._call_hook(hook, STOP_HOOK_TIMEOUT)
            except Exception:
                log.exception("a stop hook failed")
        if self._output is not None:
            self._output.close()
        if self._streams is not None:
            self._streams.close()
        self._store.close()
        self._threads.close()
        self._async.close()
        self._threads.join(THREAD_EXIT_TIMEOUT)

    def _call_hook(self, hook: Hook, timeout: float | None) -> None:
        async def wait(value: Awaitable[object], decimals: decimal.Context) -> decimal.Context:
            decimal.setcontext(decimals)
            await value
            return decimal.getcontext()

        if inspect.isawaitable(value := hook()):
            decimal.setcontext(self._async.submit(wait(value, decimal.getcontext())).result(timeout))

    def accept(self, message: Message) -> None:
        """Prepare an attempt; `flush` starts it."""
        running = read_task(message)
        token = str(message["token"])
        attempt = Attempt(running, store=self._store, middleware=self._app.middleware, context=self._new_context())
        self._attempts[token] = attempt

        state = attempt.connect(message, message.get("timeout_at", math.inf))
        link = state.worker
        link.note = partial(self._progress, token)
        link.expects_deploys = self._app.expects_deploys
        link.concurrency = self._app.concurrency
        link.new_context = self._new_context
        if self._output is not None:
            link.out = partial(self._output.write, running)
        if self._streams is not None:
            link.open_stream = self._streams.opener(running)
        link.note_step = self._board.note
        if (on_failure := self._app.on_failure) is not None:
            state.retrying.on_step_retry += (lambda error, _: on_failure(running, error),)
        self._new.append(attempt)

    def flush(self) -> None:
        """Start the accepted attempts."""
        new = self._new
        self._new = []
        for attempt in new:
            task = self._app.handler_for(attempt.running)
            if task is not None and task.is_async:
                self._async.submit(self._run_async(task, attempt))
            else:
                self._threads.submit(self._run, task, attempt, then=self._on_outcome)

    def stop(self, token: str, cause: str) -> None:
        """Ask a handler to stop."""
        if attempt := self._attempts.get(token):
            attempt.control.stop(cause)

    def cancel(self, token: str) -> None:
        """Tell a handler that a graceful cancellation waits to be delivered."""
        if attempt := self._attempts.get(token):
            attempt.control.cancel()

    def force(self, token: str) -> None:
        """Have `interrupt` stop a handler that has ignored `stop`."""
        if attempt := self._attempts.get(token):
            self._overdue[token] = attempt

    def abandon(self, token: str) -> str:
        """Give up on a handler, which `interrupt` then stops, and return its stack."""
        attempt = self._attempts.get(token)
        if attempt is None:
            return ""
        attempt.control.stopping.abandoned = True
        self._overdue[token] = attempt
        return _stack_of(attempt)

    def interrupt(self, cleanup_timeout: float) -> list[str]:
        """Raise exceptions in overdue handlers, and return the tokens of those that have got one. Call it periodically."""
        self._overdue = {token: attempt for token, attempt in self._overdue.items() if token in self._attempts}
        for attempt in self._overdue.values():
            attempt.interrupt(cleanup_timeout)
        return [token for token, attempt in self._overdue.items() if _has_got_exception(attempt)]

    def has_suspended(self, token: str) -> bool:
        """Report whether the task was suspended in the place of its handler, which can then record nothing more."""
        attempt = self._attempts.get(token)
        return bool(attempt and (journal := journal_of(attempt.running)) and journal.suspension)

    def _progress(self, token: str, percent: int, message: str) -> None:
        self._on_progress(token, percent, _text.truncate(str(message), MAX_PROGRESS))

    def _begin(self, attempt: Attempt) -> float:
        """Report the start of an attempt if that is needed, and return the time."""
        if attempt.control.lease.get("max_worker_deaths") == 1:
            self._on_begin(str(attempt.running.token))
        return now()

    def _run(self, task: Task[..., Any, Any] | None, attempt: Attempt) -> Message:
        began = self._begin(attempt)
        running = attempt.running
        if task is None:
            end = Outcome("snoozed", delay=wait_for_worker(running, f"with a handler for the kind {running.kind!r}"))
        else:
            end = attempt.run(task, self._async)
        return self._conclude_in_context(attempt, end, began)

    async def _run_async(self, task: Task[..., Any, Any], attempt: Attempt) -> None:
        began = self._begin(attempt)
        end = await attempt.run_async(task)
        if end.state in ("completed", "suspended") and not self._store.codec_may_block:
            self._on_outcome(self._conclude(attempt.running, end, began))
        else:  # log handlers may block
            self._threads.submit(self._conclude_in_context, attempt, end, began, then=self._on_outcome)

    def _decrypt(self, subject: str, data: bytes) -> bytes:
        plain = self._app.client.codec.decode(subject, data)
        if self._app.refuse_plain and plain == data:
            raise errors.Permanent("this worker takes encrypted tasks only")
        return plain

    def _conclude_in_context(self, attempt: Attempt, end: Outcome, began: float) -> Message:
        """Report an attempt, and then drop the references to its exceptions.

        A traceback has the frames that hold those references, and the cycle would keep the handler's variables
        until a full garbage collection. Clearing the frames instead would close coroutines that tasks share.
        """
        journal = journal_of(attempt.running)
        message = attempt.context.run(self._conclude, attempt.running, end, began)

        if end.exception is not None:
            object.__setattr__(end, "exception", None)
            attempt.context = Context()  # an error tracker may keep the exception in it
            if journal is not None:
                journal.failures.clear()
        return message

    def _conclude(self, running: RunningTask, end: Outcome, began: float) -> Message:
        """Log the end of an attempt, forget the attempt, and return its outcome message. `took` is for the dispatcher."""
        stopping = control(running).stopping
        if stopping.interrupted and not stopping.abandoned and end.state != "suspended":
            end = Outcome("released")  # at a shutdown; even if it has caught the exception, its work is incomplete

        result = report.of(running, end, self._app.client.codec)
        if result.end.state != "completed":
            try:
                self._log(running, result)
            except Exception:  # a broken log filter must not lose the outcome
                traceback.print_exc()

        message = {"task_id": running.id, "token": str(running.token), **result.fields}
        if journal := journal_of(running):
            message |= journal.report(result.end.state)
        self._forget(running, result.end)
        message["took"] = now() - began
        return message

    def _log(self, running: RunningTask, result: report.Report) -> None:
        end = result.end
        if "unreached" in result.fields:
            text = "task %s (%s) is postponed without using an attempt, for a worker with newer code: %s"
            log.warning(text, running.id, running.kind, result.fields["unreached"], extra=context_of(running))
        if "failed" not in result.fields or control(running).stopping.abandoned:  # a stuck handler is already reported
            return

        if end.exception is not None:
            running.write("".join(traceback.format_exception(end.exception)))
        error = end.exception or RuntimeError(end.error)
        if self._app.on_failure is not None:
            self._app.on_failure(running, error)
        log_failure(running, error, serious=end.state == "permanent", remark=end.no_retry, disclosed=result.disclosed)
        self._pass_earlier_errors(running)

    def _forget(self, running: RunningTask, end: Outcome) -> None:
        state = control(running)
        is_last = end.state in ("completed", "permanent") or running.stopped == "cancelled"
        if is_last and state.steps.journal is not None:
            self._store.cache.drop(running.id)
        state.disconnect()
        if self._output is not None:
            self._output.end(running)

        token = str(running.token)
        self._board.drop(token)
        del self._attempts[token]

    def _pass_earlier_errors(self, running: RunningTask) -> None:
        """Give an error tracker the task's earlier errors, if it has asked for them."""
        receive = control(running).retrying.on_earlier_errors
        if receive is None:
            return
        with suppress(errors.RowlockError):  # the worker's token may not read tasks
            task = self._app.client.call("GET", f"/v1/tasks/{running.id}", query={"omit_payload": True}, retry_for=0.0)["task"]
            if not task.get("redacted"):
                receive([error.get("message", "") for error in task.get("errors", ())])


def _stack_of(attempt: Attempt) -> str:
    """Format the innermost frames of a handler that is still running."""
    frames = []
    if (target := attempt.occupied()) is not None and (innermost := target.frame()):
        frames = [frame for frame, _ in traceback.walk_stack(innermost)][::-1]
    elif attempt.coroutine is not None:
        awaited: Any = attempt.coroutine.get_coro()
        while suspended := getattr(awaited, "cr_frame", None):
            frames.append(suspended)
            awaited = awaited.cr_await

    while any(frame.f_globals is vars(outcome) for frame in frames[:-1]):  # omit the worker's own frames
        del frames[0]
    summary = traceback.StackSummary.extract((frame, frame.f_lineno) for frame in frames[-FRAMES:])
    return "".join(summary.format()).rstrip()


def _has_got_exception(attempt: Attempt) -> bool:
    """Report whether a handler was told to stop by an exception. An async one was, unless it blocks its event loop."""
    if attempt.control.stopping.told:
        return True
    return attempt.coroutine is not None and attempt.occupied() is None
