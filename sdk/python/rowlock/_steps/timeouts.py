"""Limits how long the function of a step runs. Python can cancel a coroutine, but can only stop waiting for a thread."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import logging
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from rowlock import errors
from rowlock._steps import drivers
from rowlock.running import _step_limit

log = logging.getLogger("rowlock.worker")


def _error(name: str, seconds: float) -> errors.StepTimeout:
    return errors.StepTimeout(f"step {name!r} timed out after {seconds:.3g} s")


@contextmanager
def cancelling(name: str, seconds: float) -> Iterator[None]:
    """Cancel the current asyncio task at the timeout, and raise `StepTimeout` in place of that cancellation."""
    task = asyncio.current_task()
    if seconds == math.inf or task is None:
        yield
        return
    expired: list[bool] = []
    timer = task.get_loop().call_later(seconds, lambda: expired.append(task.cancel()))
    pending = getattr(task, "cancelling", int)()  # Python 3.10 does not count cancellations
    try:
        try:
            yield
        finally:
            timer.cancel()
            only_ours = bool(expired) and getattr(task, "uncancel", int)() <= pending
    except asyncio.CancelledError:
        if only_ours:
            raise _error(name, seconds) from None
        raise


def in_thread(name: str, seconds: float, function: Callable[[], Any]) -> Any:
    """Call a function in a new thread, and abandon it at the timeout."""
    future, error, deadline = drivers.new_future(), _error(name, seconds), time.monotonic() + seconds

    def call() -> None:
        _step_limit.set((deadline, error.args[0]))
        try:
            future.set_result((function(), None))
        except BaseException as e:
            future.set_result((None, e))

    threading.Thread(target=contextvars.copy_context().run, args=[call], name="rowlock-step", daemon=True).start()
    if not concurrent.futures.wait([future], min(seconds, threading.TIMEOUT_MAX)).done:
        raise error
    value, raised = future.result()
    if raised is not None:
        raise raised
    return value


@contextmanager
def watching(name: str, seconds: float, grace: float, give_up: Callable[[Exception], None]) -> Iterator[None]:
    """Let `check` and `sleep` raise `StepTimeout` at the timeout. If the block outlasts the grace, call `give_up` in a thread."""
    decided, error = threading.Lock(), _error(name, seconds)
    expired: list[bool] = []

    def expire() -> None:
        with decided:
            if not timer.finished.is_set():
                expired.append(True)
                log.warning("%s and still blocks its thread, so the task gives up its lease", error)
                try:
                    give_up(error)
                except Exception as e:  # the task's own timeout follows
                    log.warning("cannot record that %s: %s", error, e)

    timer = threading.Timer(seconds + grace, expire)
    timer.name, timer.daemon = "rowlock-step-timeout", True
    token = _step_limit.set((time.monotonic() + seconds, error.args[0]))
    timer.start()
    try:
        yield
    finally:
        _step_limit.reset(token)
        with decided:
            timer.cancel()
        if expired:
            raise errors.Stopped("timeout")
