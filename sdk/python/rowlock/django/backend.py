"""A backend for `django.tasks` (Django 6.0 or later).

A task's kind is the dotted path of its function. Its payload has `args`, `kwargs` and the overrides of `Task.using`.
"""

from __future__ import annotations

import dataclasses
import inspect
import math
import os
import re
import socket
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from types import ModuleType
from typing import Any, cast

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.tasks import Task, TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.utils import timezone
from django.utils.json import normalize_json

import rowlock
from rowlock import outcome, records
from rowlock._control import codec_may_shrink, control, is_last_attempt, postpone_for_argument
from rowlock._declaration import retry_test
from rowlock._error_text import CLASS_PATH
from rowlock._steps.journal import journal_of
from rowlock._trace import MAX_LABELS
from rowlock.django import _arguments, _json, autodiscover
from rowlock.options import merge

MAX_KIND_BYTES = 128
ENQUEUED_AT = "django.enqueued_at"
"""A label with the producer's time, on which `enqueue` and `get_result` agree. The server's is not in its response."""

_STATUS = {
    "running": TaskResultStatus.RUNNING,
    "completed": TaskResultStatus.SUCCESSFUL,
    "cancelled": TaskResultStatus.FAILED,
    "dead_letter": TaskResultStatus.FAILED,
}

_registered: dict[str, tuple[Task, rowlock.Task[..., Any, Any]]] = {}


def handlers() -> list[rowlock.Task[..., Any, Any]]:
    """Return a Rowlock task for each imported Django task that uses this backend, or can be sent to it with `Task.using`."""
    backends = _backends()
    for module in list(sys.modules.values()) if backends else ():
        # isinstance and vars would evaluate lazy objects and modules.
        values = object.__getattribute__(module, "__dict__").values() if issubclass(type(module), ModuleType) else ()
        for task in [v for v in list(values) if issubclass(type(v), Task) and v.module_path not in _registered]:
            for backend in backends:
                queue = task.queue_name if not backend.queues or task.queue_name in backend.queues else min(backend.queues)
                with suppress(InvalidTask):  # no producer can send it to this backend either
                    task.using(backend=backend.alias, queue_name=queue)  # this registers it
    return [handler for _, handler in _registered.values()]


def _backends() -> list[RowlockBackend]:
    return [backend for backend in task_backends.all() if isinstance(backend, RowlockBackend)]


class RowlockBackend(BaseTaskBackend):
    """Stores Django tasks in Rowlock with the default client. OPTIONS are `retry_on` and the `TaskOptions` of every task."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        try:
            self._retry_test = retry_test(self.options.get("retry_on"))
            # Django's own backends run a task once, so retries are opt-in.
            self._task_options = merge({"max_attempts": 1}, {k: v for k, v in self.options.items() if k != "retry_on"})
        except rowlock.InvalidError as e:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']: {e}") from None
        if reserved := self._task_options.keys() & {"queue", "priority", "run_at"}:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']: {min(reserved)} is set by each task, not by the backend")

    def validate_task(self, task: Task) -> None:
        """Validate a task and register its handler. Django calls this when the task is defined."""
        super().validate_task(task)
        kind = task.module_path
        if len(kind.encode()) > MAX_KIND_BYTES:
            raise InvalidTask(f"The path of a task must not exceed {MAX_KIND_BYTES} bytes: {kind}")
        if kind not in _registered or _registered[kind][0].func is not task.func:
            _registered[kind] = (task, _handler(task))

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Enqueue a task. It is durable when this returns."""
        client = rowlock.default_client()
        if not client.eager:
            return self._enqueue(client, task, args, kwargs)
        from rowlock import _eager

        with _eager.held(client):  # task_enqueued precedes task_started
            result = self._enqueue(client, task, args, kwargs)
        result.refresh()
        return result

    def _enqueue(self, client: rowlock.Client, task: Task, args: Any, kwargs: Any) -> TaskResult:
        self.validate_task(task)
        args = normalize_json(args)
        kwargs = normalize_json(kwargs)
        options: dict[str, Any] = {**self._task_options, "queue": task.queue_name, "priority": _priority(task.priority)}
        using = {"backend": self.alias, "priority": task.priority, "queue_name": task.queue_name}
        if task.run_after is not None:
            aware = task.run_after if timezone.is_aware(task.run_after) else timezone.make_aware(task.run_after)
            options = dict(merge(options, {"run_at": aware}))
            using["run_after"] = task.run_after.isoformat()
        now = timezone.now()
        labels = options.get("labels", {})
        if len(labels) < MAX_LABELS:
            options["labels"] = {**labels, ENQUEUED_AT: (now if timezone.is_aware(now) else timezone.make_aware(now)).isoformat()}
        receipt = client.enqueue(task.module_path, _json.payload(task, args, kwargs, using), **options)
        result = _result(task, receipt.id, args, kwargs, enqueued_at=now)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return the current state of a task."""
        try:
            info = rowlock.default_client().get(result_id)
        except (rowlock.NotFoundError, rowlock.InvalidError):
            raise TaskResultDoesNotExist(result_id) from None
        if info.kind not in _registered:
            autodiscover()
            handlers()
        if info.kind not in _registered:
            raise TaskResultDoesNotExist(f"{result_id} is of kind {info.kind!r}, which is not a Django task of this project")
        info.decode_payload()  # raises if the caller may not read it
        payload = _json.call(info.payload)
        workers = [error.worker_id for error in info.errors] + [info.worker_id] * (info.state in ("running", "completed"))
        enqueued_at = _enqueued_at(info)
        # The producer's clock may be ahead of the server's.
        started_at, finished_at = (t and enqueued_at and max(t, enqueued_at) for t in (info.started_at, info.finished_at))
        result = _result(
            _with_overrides(_registered[info.kind][0], payload.get("using")),
            info.id,
            payload["args"],
            payload["kwargs"],
            status=_STATUS.get(info.state, TaskResultStatus.READY),
            enqueued_at=_local(enqueued_at),
            started_at=_local(started_at),
            last_attempted_at=_local(started_at),
            finished_at=_local(finished_at),
            errors=[_stored_error(error) for error in info.errors],
            worker_ids=[""] * (info.attempt - len(workers)) + workers,  # the server retains only recent errors
        )
        if info.state == "completed":
            _update(result, _return_value=info.decode_result())
        return result


def _priority(priority: int) -> int:
    """Map -100..100 to 0..9, so that only 0 gets the default of 5."""
    return 5 + math.ceil(priority / 25) if priority > 0 else 5 - math.ceil(-priority / 20)


def _local(moment: datetime | None) -> datetime | None:
    """Return a naive time in projects without USE_TZ."""
    return moment if moment is None or settings.USE_TZ else cast("datetime", timezone.make_naive(moment))


def _enqueued_at(task: records.TaskInfo | rowlock.RunningTask) -> datetime | None:
    try:
        return datetime.fromisoformat(task.labels[ENQUEUED_AT])
    except (KeyError, ValueError):
        return task.enqueued_at


def _with_overrides(task: Task, using: dict[str, Any] | None) -> Task:
    if not using:
        return task
    run_after = datetime.fromisoformat(using["run_after"]) if "run_after" in using else None
    try:
        return dataclasses.replace(task, **{**using, "run_after": run_after})
    except (InvalidTask, ImproperlyConfigured):  # the queue or backend has since been removed from the settings
        return task


def _result(task: Task, task_id: str, args: Any, kwargs: Any, **fields: Any) -> TaskResult:
    empty: dict[str, Any] = dict.fromkeys(("enqueued_at", "started_at", "finished_at", "last_attempted_at"))
    empty |= {"status": TaskResultStatus.READY, "errors": [], "worker_ids": []}
    return TaskResult(task=task, id=task_id, args=args, kwargs=kwargs, backend=task.backend, **(empty | fields))


def _update(result: TaskResult, **fields: Any) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def _stored_error(error: records.TaskError) -> TaskError:
    named = re.match(r"(\w+(?:\.[\w<>]+)+)(?:: |\n|$)", error.message)
    path = named[1] if named else "builtins.TimeoutError" if error.cause == "timeout" else "rowlock.errors.RowlockError"
    return TaskError(exception_class_path=path, traceback=error.message.rstrip("\n") + "\n")


class _Attempt:
    """The Django view of one attempt."""

    def __init__(self, task: Task, args: list[Any], kwargs: dict[str, Any], using: dict[str, Any] | None) -> None:
        self._running = rowlock.current_task()
        now = timezone.now()
        self.result = _result(
            _with_overrides(task, using),
            self._running.id,
            args,
            kwargs,
            status=TaskResultStatus.RUNNING,
            enqueued_at=_local(_enqueued_at(self._running)),
            started_at=now,
            last_attempted_at=now,
            worker_ids=[""] * (self._running.attempt - 1) + [f"{socket.gethostname()}-{os.getpid()}"],
        )
        self.args = [TaskContext(task_result=self.result), *args] if task.takes_context else args
        backend = self.result.task.get_backend()
        self.signal = {"sender": type(backend), "task_result": self.result}
        control(self._running).retrying.retry_test = getattr(backend, "_retry_test", None)
        self._function = task.func
        self._kwargs = kwargs
        self._postpone_if_unknown(task.func)

    def _postpone_if_unknown(self, function: Any) -> None:
        if unknown := _arguments.unknown(function, self.args, self._kwargs):
            postpone_for_argument(self._running, f"{self._running.kind} has no argument {unknown}")

    @contextmanager
    def calling(self) -> Iterator[None]:
        """Surround the call. A decorator may take arguments of its own, so only the call shows what the function refuses."""
        try:
            yield
        except TypeError as e:
            inner = inspect.unwrap(self._function)
            if _arguments.is_refusal(e, inner):
                self._postpone_if_unknown(inner)
            raise

    def _suspended(self) -> bool:
        """Report whether the task waits, even if its function caught the suspension."""
        return (journal := journal_of(self._running)) is not None and journal.suspension is not None

    def _broken(self) -> Exception | None:
        """Return the journal's error that ends the attempt, even if the function caught it."""
        return journal.broken if (journal := journal_of(self._running)) else None

    def succeed(self, value: Any) -> bytes | None:
        """Return the encoded result."""
        if self._suspended():
            raise rowlock.Suspended
        if (broken := self._broken()) is not None:
            raise broken
        try:
            value = normalize_json(value)
        except Exception as e:  # Django's backends report this error, so its class is kept
            vars(e)[outcome.NO_RETRY] = f"{outcome.FINISHED}, but its result cannot be stored"
            raise
        encoded = _json.result(value)
        if not codec_may_shrink(self._running):
            outcome.check_size(self._running.kind, encoded or b"")
        _update(self.result, _return_value=value, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
        return encoded

    def fail(self, e: BaseException) -> None:
        e = self._broken() or e
        journal = journal_of(self._running)
        if isinstance(e, (rowlock.Snooze, rowlock.Stopped, rowlock.Suspended)) or self._suspended():
            return
        if (journal and journal.is_cancellation(e)) or (self._running.stopped and not isinstance(e, Exception)):
            return
        path = vars(e)[CLASS_PATH] = f"{type(e).__module__}.{type(e).__qualname__}"
        self.result.errors.append(TaskError(exception_class_path=path, traceback="".join(traceback.format_exception(e))))
        if isinstance(e, rowlock.Permanent) or is_last_attempt(self._running) or outcome.why_no_retry(self._running, e):
            _update(self.result, status=TaskResultStatus.FAILED, finished_at=timezone.now())


def _handler(task: Task) -> rowlock.Task[..., Any, Any]:
    """Wrap a Django task. Signals are sent robustly, so that a failing receiver cannot change the outcome."""

    def run(args: list[Any], kwargs: dict[str, Any], using: dict[str, Any] | None = None) -> Any:
        attempt = _Attempt(task, args, kwargs, using)
        signals.task_started.send_robust(**attempt.signal)
        try:
            with attempt.calling():
                value = task.func(*attempt.args, **kwargs)
            return attempt.succeed(value)
        except BaseException as e:
            attempt.fail(e)
            raise
        finally:
            if attempt.result.is_finished:
                signals.task_finished.send_robust(**attempt.signal)

    async def run_async(args: list[Any], kwargs: dict[str, Any], using: dict[str, Any] | None = None) -> Any:
        attempt = _Attempt(task, args, kwargs, using)
        await signals.task_started.asend_robust(**attempt.signal)
        try:
            with attempt.calling():
                value = await task.func(*attempt.args, **kwargs)
            return attempt.succeed(value)
        except BaseException as e:
            attempt.fail(e)
            raise
        finally:
            if attempt.result.is_finished:
                # Django's log receiver reads sys.exc_info(), which `asend_robust` would lose.
                await sync_to_async(signals.task_finished.send_robust)(**attempt.signal)

    return rowlock.task(kind=task.module_path, queue=task.queue_name)(run_async if inspect.iscoroutinefunction(task.func) else run)
