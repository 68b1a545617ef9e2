"""Sentry integration: `sentry_sdk.init(integrations=[RowlockIntegration()])`, in producers and in workers."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from typing import Any

import sentry_sdk
from sentry_sdk.integrations import Integration
from sentry_sdk.scope import add_global_event_processor
from sentry_sdk.tracing import Transaction
from sentry_sdk.utils import capture_internal_exceptions, event_from_exception

from rowlock import _text, _trace
from rowlock._control import control, is_last_attempt
from rowlock._failure_log import CONCEALED
from rowlock._trace import Outcome
from rowlock.errors import RetryAfter
from rowlock.running import RunningTask

_TRACE = "sentry-trace"
_BAGGAGE = _trace.SENTRY_BAGGAGE


class RowlockIntegration(Integration):
    """Makes each attempt a transaction that is named after the task's kind, and reports final failures within it.

    With `propagate_traces`, the tasks that this process enqueues continue its trace. With `report_first_failure`, an
    unexpected exception is also reported when a task or step first raises it, although a retry follows.
    """

    identifier = "rowlock"

    def __init__(self, *, propagate_traces: bool = True, report_first_failure: bool = True) -> None:
        self.propagate_traces = propagate_traces
        self.report_first_failure = report_first_failure

    @staticmethod
    def setup_once() -> None:
        """Start to observe enqueues and attempts. Sentry calls this."""
        _trace.header_sources.append(_headers)
        _trace.observers.append(_transaction)
        _trace.report_scopes.append(_report_scope)
        add_global_event_processor(_drop_duplicate)


def _drop_duplicate(event: Any, hint: Any) -> Any:
    """Drop the log record of a failure that `_capture` has reported. Without the exception, Sentry cannot match the two."""
    is_enabled = sentry_sdk.get_client().get_integration(RowlockIntegration) is not None
    return None if is_enabled and hasattr(hint.get("log_record"), CONCEALED) else event


def _headers() -> dict[str, str]:
    integration = sentry_sdk.get_client().get_integration(RowlockIntegration)
    if integration is None or not integration.propagate_traces:
        return {}
    return {_TRACE: sentry_sdk.get_traceparent() or "", _BAGGAGE: sentry_sdk.get_baggage() or ""}


@contextmanager
def _task_scope(task: RunningTask) -> Iterator[Transaction]:
    """Attribute events to a task and its producer's trace. The transaction is not started."""
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_context("rowlock", {"id": task.id, "kind": task.kind, "queue": task.queue, "attempt": task.attempt})
        scope.set_tag("rowlock.task_id", task.id)  # unlike a context, a tag can be searched
        headers = {"sentry-trace": _trace.header(task.labels, _TRACE), "baggage": _trace.baggage_of(task, _BAGGAGE)}
        yield sentry_sdk.continue_trace(
            {name: value for name, value in headers.items() if value}, op="queue.process", name=task.kind, source="task"
        )


@contextmanager
def _report_scope(task: RunningTask) -> Iterator[None]:
    with _task_scope(task):
        sentry_sdk.get_current_scope().set_transaction_name(task.kind, source="task")
        yield


@contextmanager
def _transaction(task: RunningTask) -> Iterator[Callable[[Outcome], None]]:
    if (integration := sentry_sdk.get_client().get_integration(RowlockIntegration)) is None:
        yield lambda _: None
        return

    def report(outcome: Outcome) -> None:
        transaction.set_tag("rowlock.outcome", outcome.state)
        if outcome.state not in ("failed", "permanent"):
            transaction.set_status("aborted" if outcome.state == "released" else "ok")
            return
        transaction.set_status("deadline_exceeded" if task.stopped == "timeout" else "internal_error")
        if control(task).stopping.abandoned or outcome.exception is None:  # the worker reports a stuck handler
            return
        if outcome.state == "permanent" or is_last_attempt(task):
            # The worker logs the same exception later, outside the trace. Sentry drops that event as a duplicate.
            _capture(outcome.exception, final=True)
        elif integration.report_first_failure and _is_unexpected(task, outcome.exception):
            _capture_if_first(task, outcome.exception, _text.error_type(outcome.error))

    def report_step(error: Exception, is_new: bool) -> None:
        if integration.report_first_failure and is_new and _is_unexpected(task, error):
            with capture_internal_exceptions():
                _capture(error, final=False)

    control(task).retrying.on_step_retry += (report_step,)
    with _task_scope(task) as transaction:
        transaction.set_data("messaging.system", "rowlock")
        transaction.set_data("messaging.destination.name", task.queue)
        transaction.set_data("messaging.message.id", task.id)
        transaction.set_data("messaging.message.body.size", len(task.payload))
        transaction.set_data("messaging.message.retry.count", task.attempt - 1)
        if task.enqueued_at is not None:
            transaction.set_data("messaging.message.receive.latency", max(time.time() - task.enqueued_at.timestamp(), 0) * 1000)
        with sentry_sdk.start_transaction(transaction, custom_sampling_context={"rowlock_task": task}):
            yield report


def _is_unexpected(task: RunningTask, error: BaseException) -> bool:
    """Report whether the handler has not asked for a retry of this error, with `RetryAfter` or `retry_on`."""
    with suppress(Exception):  # the worker logs a `retry_on` that fails
        if control(task).retrying.retry_test is not None:
            return not control(task).retrying.retries(error)
    return not isinstance(error, RetryAfter)


def _capture_if_first(task: RunningTask, error: BaseException, error_type: str) -> None:
    """Report an error unless an earlier attempt, on any worker, has failed with its class."""
    context = copy_context()  # it has the handler's scopes

    def compare(earlier: list[str]) -> None:
        if error_type not in map(_text.error_type, earlier):
            context.run(_capture, error, final=False)

    if task.attempt - task.worker_deaths <= 1:
        _capture(error, final=False)
    else:
        control(task).retrying.on_earlier_errors = compare


def _capture(error: BaseException, final: bool) -> None:
    event, hint = event_from_exception(error, sentry_sdk.get_client().options, {"type": "rowlock", "handled": False})
    event["tags"] = {"rowlock.failure": "final" if final else "first"}
    sentry_sdk.capture_event(event, hint=hint)
