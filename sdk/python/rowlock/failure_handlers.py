"""Failure handlers: functions that run when a task has become a dead letter."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NoReturn, overload

from rowlock import _declaration
from rowlock._values import hints
from rowlock._values.signature import Signature
from rowlock.errors import InvalidError, Permanent
from rowlock.records import Failure
from rowlock.running import current_task
from rowlock.tasks import RetryOn, Task, define, defined

__all__ = ["FailureFunction", "failure_handler"]

_BY_NAME = inspect.Signature([inspect.Parameter("arguments", inspect.Parameter.VAR_KEYWORD)])
_SETTINGS = ("kind", "queue", "retry_on", "qualified", "aliases", "supplied")


class FailureFunction(Task[..., Any, Any]):
    """A function that `@failure_handler` has declared. Only the servers enqueue its tasks."""

    _decorator = "failure_handler"

    def __init__(
        self,
        fn: Callable[..., Any],
        kind: str = "",
        queue: str = "",
        *,
        retry_on: RetryOn | None = None,
        qualified: bool | None = None,
        aliases: str | Sequence[str] | None = None,
        supplied: str | Sequence[str] = (),
    ) -> None:
        super().__init__(fn, kind, retry_on=retry_on, qualified=qualified, aliases=aliases, supplied=supplied)
        self.queue = queue
        """The queue of its tasks, or "" for the one in which the task failed."""
        if queue:
            self.default_options["queue"] = queue
        skipped = _declaration.names(supplied)
        own = [p for p in hints.signature_of(fn).parameters.values() if p.name not in skipped]
        if not own or own[0].kind not in (own[0].POSITIONAL_OR_KEYWORD, own[0].KEYWORD_ONLY):
            raise InvalidError(f"the first parameter of the failure handler {self.kind} must be named: it receives the Failure")
        self._parameter = own[0].name
        self._reads_payload = len(own) > 1
        self._signature = Signature(fn, self.kind, (*skipped, self._parameter), ignores_unknown=True)
        self._failed: Task[..., Any, Any] | None = None

    def new(self, *args: Any, **kwargs: Any) -> NoReturn:
        """Raise InvalidError."""
        raise InvalidError(f"cannot enqueue the failure handler {self.kind}: name it in the option on_failure of a task")

    def arguments(self, payload: bytes) -> inspect.BoundArguments:
        """Return the running task's `Failure`, and those of the dead letter's arguments that the function takes."""
        if (failure := current_task().failure) is None:
            raise Permanent(f"{self.kind} is a failure handler, but this task reports no failure")
        decoded = self._signature.decode(payload, self._sender(failure)).kwargs if self._reads_payload else {}
        return _BY_NAME.bind(**decoded | {self._parameter: failure})

    def _sender(self, failure: Failure) -> Signature | None:
        """Return the signature of the failed task, if this process knows it."""
        kind = failure.kind or current_task().kind  # `testing.run` runs the failed task's own call
        failed = self._failed or defined.get(kind)
        if failed is None or isinstance(failed, FailureFunction):
            return None
        return failed._signature  # noqa: SLF001


@overload
def failure_handler(fn: Callable[..., Any], /) -> FailureFunction: ...
@overload
def failure_handler(
    *,
    kind: str = "",
    queue: str = "",
    retry_on: RetryOn | None = None,
    qualified: bool | None = None,
    aliases: str | Sequence[str] | None = None,
    supplied: str | Sequence[str] = (),
) -> Callable[[Callable[..., Any]], FailureFunction]: ...


def failure_handler(fn: Any = None, /, **settings: Any) -> Any:
    """Turn a sync or async function into a failure handler, for `@task(on_failure=…)`.

    Its first parameter gets a `Failure`. The others get the dead letter's arguments of the same names, and any may be omitted.
    `queue` defaults to the queue in which the task failed. The other settings are those of `@task`. Attempts, timeout and
    backoff are the defaults of its queue.
    """
    if unknown := settings.keys() - _SETTINGS:
        raise InvalidError(
            f"a failure handler has no option {min(unknown)!r}: the options are {', '.join(_SETTINGS)}. Its attempts, timeout "
            "and backoff are the defaults of its queue: give it a queue, and change that with 'rowlock queue set'"
        )

    def make(fn: Any) -> FailureFunction:
        define(made := FailureFunction(fn, **settings))
        return made

    return make if fn is None else make(fn)


def handler_named_by(task: Task[..., Any, Any]) -> FailureFunction | None:
    """Return the failure handler in a task's definition."""
    handler = task.default_options.get("on_failure")
    return handler if isinstance(handler, FailureFunction) else None


def named_by(tasks: Iterable[Task[..., Any, Any]]) -> list[FailureFunction]:
    """Return the failure handlers of these tasks that have no queue of their own, and so arrive where the tasks do."""
    return [handler for handler in map(handler_named_by, tasks) if handler and not handler.queue]


def for_failures_of(failed: Task[..., Any, Any], handler: FailureFunction) -> FailureFunction:
    """Return a copy of a handler that reads the payloads of a worker's own task, whatever else is defined with that kind."""
    bound = copy.copy(handler)
    bound._failed = failed  # noqa: SLF001
    return bound
