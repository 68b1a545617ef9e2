"""Decides which kinds and queues a worker serves, and which function runs a task.

A failure handler is *implied* if one of the worker's tasks names it, and the user has not passed it explicitly: it was at most
discovered in a module. The worker's other functions are *listed*. Implied handlers may share a kind.
"""

from __future__ import annotations

import inspect
from collections.abc import Collection, Hashable, Iterable, Mapping
from functools import partial
from typing import Any

from rowlock import _kind_warnings, _kinds
from rowlock.errors import InvalidError, Permanent
from rowlock.failure_handlers import FailureFunction, for_failures_of, handler_named_by, named_by
from rowlock.records import Failure
from rowlock.running import RunningTask
from rowlock.tasks import Task, defined

AnyTask = Task[..., Any, Any]

MAX_PLAIN_KINDS = 100  # that every server accepts
MAX_KINDS = 1000


class Selection(list[AnyTask]):
    """The tasks for a worker. Those in `discovered` were found in a module, and not passed explicitly."""

    def __init__(self, tasks: Iterable[AnyTask], discovered: Iterable[AnyTask] = ()) -> None:
        super().__init__(tasks)
        self.discovered = set(discovered)


def select(*groups: Iterable[AnyTask]) -> Selection:
    """Combine groups of tasks. A task counts as discovered unless some group passes it explicitly."""
    selections = [group if isinstance(group, Selection) else Selection(group) for group in groups]
    tasks = dict.fromkeys(t for group in selections for t in group)
    explicit = {t for group in selections for t in group if t not in group.discovered}
    return Selection(tasks, discovered=tasks.keys() - explicit)


def unlisted(tasks: Selection) -> list[AnyTask]:
    """Return the discovered handlers that a task names. One with a listed function's kind stays listed, for `by_kind` to refuse."""
    named = tasks.discovered.intersection(map(handler_named_by, tasks))
    listed = by_kind(t for t in tasks if t not in named)
    return [t for t in tasks if t in named and listed.keys().isdisjoint((t.kind, *t.aliases))]


def by_kind(tasks: Iterable[AnyTask]) -> dict[str, AnyTask]:
    """Return the task of each kind and alias."""
    found: dict[str, AnyTask] = {}
    for t in tasks:
        for kind in (t.kind, *t.aliases):
            other = found.setdefault(kind, t)
            if other.fn is not t.fn:
                both = f"{_kinds.path_of(other.fn)} and {_kinds.path_of(t.fn)}"
                raise InvalidError(f"two tasks are of the kind {kind!r}, {both}: {_kind_warnings.collision_advice(t)}")
    return found


def implied_by(listed: Mapping[str, AnyTask], discovered: Iterable[AnyTask]) -> dict[str, list[AnyTask]]:
    """Return the implied handlers of each kind and alias that is not listed. One with its own queue must be in `discovered`."""
    implied: dict[str, list[AnyTask]] = {}
    for handler in (*named_by(listed.values()), *discovered):
        for kind in (handler.kind, *handler.aliases):
            if kind not in listed:
                implied.setdefault(kind, []).append(handler)
    return implied


def choose(running: RunningTask, handlers: Mapping[str, AnyTask], implied: Collection[AnyTask | None]) -> AnyTask | None:
    """Return the function that runs a task.

    An implied handler yields to the one of its kind that the failed task's definition names. If that names
    none, the implied handlers of the kind must all have the same code.
    """
    handler = handlers.get(running.kind)
    if running.failure is None or not isinstance(handler, FailureFunction):
        return handler
    failed = handlers.get(running.failure.kind)

    if handler in implied:
        candidates = [other for other in implied if other and _serves(other, running.kind)]
        definition = failed or defined.get(running.failure.kind)
        own = handler_named_by(definition) if definition else None
        if own and _serves(own, running.kind) and (failed or own in candidates):
            handler = own
        elif len({_code_of(other.fn) for other in candidates}) > 1:
            return _refusal(running.kind, candidates)
    return for_failures_of(failed, handler) if failed else handler


def _serves(task: AnyTask, kind: str) -> bool:
    return kind == task.kind or kind in task.aliases


def _code_of(fn: Any) -> Hashable:
    """Identify a function's code, which the closures of one factory share."""
    fn = inspect.unwrap(fn)
    if isinstance(fn, partial):
        return _code_of(fn.func)
    code = getattr(fn, "__code__", None)
    if code is None:
        return id(type(fn))
    return code.co_filename, code  # code objects from different files can be equal


def _refusal(kind: str, candidates: list[AnyTask]) -> FailureFunction:
    """Return a handler that fails, and says how to tell the candidates apart."""
    names = " and ".join(sorted({_kinds.path_of(handler.fn) for handler in candidates}))

    def refuse(failure: Failure) -> None:
        raise Permanent(
            f"the failure handlers {names} share the kind {kind!r}, and no definition of {failure.kind} in this "
            f"worker names one: {_kind_warnings.collision_advice(candidates[0])}. To run this task, name its handler in "
            "@task(on_failure=…) or pass that handler to the worker, and then retry it"
        )

    return FailureFunction(refuse, kind)


def queues_of(tasks: Collection[AnyTask]) -> set[str]:
    """Return the queues of these tasks. A failure handler without a queue runs in those of the others."""
    placed = [t for t in tasks if not isinstance(t, FailureFunction) or t.queue]
    return {t.default_options.get("queue", "default") for t in placed or tasks}


def session_kinds(handlers: Mapping[str, AnyTask]) -> list[str]:
    """Return the kinds for a worker's session. With none, it gets no failure tasks, and snoozes the kinds that it lacks."""
    if not any(isinstance(t, FailureFunction) for t in handlers.values()):
        return sorted(handlers) if len(handlers) <= MAX_PLAIN_KINDS else []
    if len(handlers) > MAX_KINDS:
        raise InvalidError(f"a worker with a failure handler may have at most {MAX_KINDS:,} kinds: split it in two")
    return sorted(handlers)
