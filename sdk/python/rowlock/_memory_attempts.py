"""Runs one attempt for `rowlock.testing` and eager mode, in the caller's thread, and enforces its timeout as a worker does."""

from __future__ import annotations

import asyncio
import sys
import threading
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from rowlock import errors, hooks, outcome
from rowlock._interrupt import Handler, Target, signal_allowed
from rowlock.outcome import Middleware, Outcome
from rowlock.running import RunningTask
from rowlock.tasks import Task

STOP_TIMEOUT = 1.0  # seconds from the timeout until the handler is interrupted: a worker's default
POLL_INTERVAL = 0.1


def run(task: Task[..., Any, Any], running: RunningTask) -> Outcome:
    """Run an attempt."""
    call = _run_async if task.is_async else outcome.run
    if not running.timeout_seconds:
        return call(task, running, hooks._around)
    handler, ended = Handler(running), threading.Event()

    @contextmanager
    def interruptible(_: RunningTask) -> Iterator[None]:  # a middleware, so that no exception is raised in the caller's code
        handler.coroutine = asyncio.current_task() if task.is_async else None
        handler.target = target = Target()
        try:
            yield
        finally:
            target.close()

    threading.Thread(target=_enforce_timeout, args=[handler, ended], name="rowlock-timeout", daemon=True).start()
    try:
        with signal_allowed():
            end = call(task, running, [*hooks._around, interruptible])
    finally:
        ended.set()
    if running._interrupted and end.state != "suspended":  # a worker ignores what a stuck handler returns or raises
        return outcome.failed(running, end.exception if isinstance(end.exception, errors.Stopped) else errors.Stopped("timeout"))
    return end


def _enforce_timeout(handler: Handler, ended: threading.Event) -> None:
    if ended.wait(handler.running.timeout_seconds):
        return
    handler.running._end("timeout")
    ended.wait(STOP_TIMEOUT)
    while not ended.wait(POLL_INTERVAL):
        if handler.target is not None and not _is_debugged(handler.target):
            handler.running._abandoned = True
            handler.interrupt()


def _is_debugged(target: Target) -> bool:
    """Report whether a debugger may have paused the handler."""
    frame = target.frame()
    stack = traceback.walk_stack(frame) if frame else ()
    return "pydevd" in sys.modules or any(f.f_globals.get("__name__") in ("bdb", "pdb") for f, _ in stack)


def _run_async(task: Task[..., Any, Any], running: RunningTask, middleware: Sequence[Middleware]) -> Outcome:
    """Run an async handler in a separate thread, because the caller may be running an event loop."""
    ended: list[Outcome] = []

    async def main() -> None:
        try:
            ended.append(await outcome.cancellable(running, outcome.run_async(task, running, middleware)))
        except asyncio.CancelledError as e:  # it was stopped before it started
            ended.append(outcome.failed(running, e))
        finally:
            running._tell_stop = None

    thread = threading.Thread(target=lambda: asyncio.run(main()))
    thread.start()
    thread.join()
    return ended[0]
