"""Decides which kinds and queues a worker serves, and which function runs a task.

A failure handler is *implied* if one of the worker's tasks names it, and the user has not passed it explicitly: it was at most
discovered in a module. The worker's other functions are *listed*. Implied handlers may share a kind.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

from rowlock import _kinds
from rowlock.errors import InvalidError
from rowlock.failure_handlers import FailureFunction, for_failures_of, handler_named_by, named_by
from rowlock.running import RunningTask
from rowlock.tasks import Task

AnyTask = Task[..., Any, Any]

MAX_PLAIN_KINDS = 100  # that every server accepts
MAX_KINDS = 1000  # from feature level 11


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
                raise InvalidError(f"two tasks are of the kind {kind!r}, {both}: {_kinds.collision_advice(t)}")
    return found


def implied_by(listed: Mapping[str, AnyTask], discovered: Iterable[AnyTask]) -> dict[str, AnyTask]:
    """Return an implied handler for each kind and alias that is not listed. One with its own queue must be in `discovered`."""
    named = named_by(listed.values())
    handlers = [*named, *discovered]  # the last of a kind is the fallback in `choose`
    return {kind: handler for handler in handlers for kind in (handler.kind, *handler.aliases) if kind not in listed}


def choose(running: RunningTask, handlers: Mapping[str, AnyTask], implied: Collection[AnyTask | None]) -> AnyTask | None:
    """Return the function that runs a task. An implied handler yields to the one of its kind that the failed task names."""
    handler = handlers.get(running.kind)
    failed = handlers.get(running.failure.kind) if running.failure else None
    if failed is None or not isinstance(handler, FailureFunction):
        return handler
    own = handler_named_by(failed)
    if own and running.kind in (own.kind, *own.aliases) and handler in implied:
        handler = own
    return for_failures_of(failed, handler)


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
