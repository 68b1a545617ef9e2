"""The application after the migration."""

from contextlib import contextmanager

import rowlock
from rowlock import current_task, task
from tests.migration import extra, ledger  # noqa: F401


@task(qualified=True, aliases=(), max_attempts=1)
def act(key, what):
    return ledger.act(key, what, current_task().sleep)


@task(retry_on=OSError, max_attempts=5, backoff=[0.01])
def listed(key, what):
    return act(key, what)


@task(retry_on=lambda e: not isinstance(e, KeyError), max_attempts=4, backoff=[0.01])
def excluded(key, what):
    return act(key, what)


@task(backoff=[3600])
def again(first=True):
    if first:
        raise rowlock.RetryAfter(0.1)
    return current_task().attempt


@task(backoff=[3600])
def snooze(key):
    ledger.note(key)
    if len(ledger.read(key)) == 1:
        raise rowlock.Snooze(0.1)
    return current_task().attempt


@task
def progress(key):
    current_task().progress(40, "text")
    act(key, "wait")


@task
def receive():
    return current_task().parent("a").decode()


@rowlock.failure_handler
def failed(failure: rowlock.Failure, key):
    ledger.note(key, [failure.reason, failure.summary, current_task().id != failure.task_id])


@task(max_attempts=1, on_failure=failed)
def handled(key):
    raise KeyError("name")


@task
def nest(key):
    act.enqueue(key, "inner")
    ledger.note(key, "outer")


@task(max_attempts=1)
def hooked(): ...


@rowlock.around_task
@contextmanager
def around(running):
    if running.kind == "hooked":
        raise KeyError
    yield


def start():
    ledger.act("new/start", "KeyError")
