"""Logs failed attempts."""

from __future__ import annotations

import logging

from rowlock import _trace
from rowlock._attempt import read_task
from rowlock._control import control, is_last_attempt
from rowlock._http import Message
from rowlock.logs import context_of
from rowlock.running import RunningTask

log = logging.getLogger("rowlock.worker")

CONCEALED = "_rowlock_concealed"
"""The attribute of a log record that lacks its exception, because the worker has payload keys."""


def log_failure(running: RunningTask, error: BaseException | None, *, serious: bool, remark: str = "", disclosed: str = "") -> None:
    """Log a failed attempt: at ERROR if it is serious or the last one, otherwise at WARNING. `disclosed` replaces the error."""
    values: list[object] = [running.id, running.kind]
    if running.stopped == "cancelled":
        text = "task %s (%s) was cancelled, but its handler did not stop cleanly"
    else:
        # A run that ended in a worker death has a number, but does not use up an attempt.
        limit = max(running.max_attempts + running.worker_deaths, running.attempt)
        text = "task %s (%s) failed, attempt %d of %d"
        values += [running.attempt, limit]
        if remark:
            text += ": %s"
            values.append(remark)

    level = logging.ERROR if serious or is_last_attempt(running) else logging.WARNING
    extra = context_of(running)
    if disclosed:
        log.log(level, f"{text}\n%s", *values, disclosed.removesuffix(f"\n{remark}"), extra={**extra, CONCEALED: True})
    else:
        log.log(level, text, *values, exc_info=error and (type(error), error, error.__traceback__), extra=extra)


def report_failure(message: Message, cause: str, error: BaseException, serious: bool) -> None:
    """Log a failure that the handler did not raise, possibly in another process. `cause` is why it was told to stop."""
    running = read_task(message)
    control(running).retrying.attempts_left = message.get("attempts_left") or 0
    control(running).stop(cause)

    remark = ""
    is_crash = isinstance(error, ChildProcessError)
    if is_crash and not cause and running.worker_deaths + 1 == message.get("max_worker_deaths"):
        remark = "it has reached max_worker_deaths, and becomes a dead letter (poison)"
    elif is_crash and not cause:
        remark = "a crash counts toward max_worker_deaths, not max_attempts"
    with _trace.reporting(running):
        log_failure(running, error, serious=serious, remark=remark)
