"""Gathers the callers of a combined function into groups, and makes their calls.

`sdk/conformance/combine.json` tests the rule in all SDKs.
"""

from __future__ import annotations

import asyncio
import logging
import math
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Mapping, Set
from contextlib import nullcontext
from contextvars import Context
from dataclasses import dataclass, field
from functools import partial
from time import monotonic
from types import TracebackType
from typing import Any, Literal

from rowlock import _disclosure, _django
from rowlock._threads import ThreadPool
from rowlock.errors import RetryAfter, Snooze

log = logging.getLogger("rowlock.worker")

Lane = Literal["first", "retry", "last", "alone"]
"""Only callers in the same lane share a call, so that a bad item cannot use up the attempts of others."""


@dataclass(frozen=True)
class Result:
    """The value or the exception for one item."""

    value: Any = None
    traceback: TracebackType | None = None

    def get(self) -> Any:
        """Return the value or raise it. Many callers may raise one exception, so each starts from the original traceback."""
        if isinstance(self.value, BaseException):
            raise self.value.with_traceback(self.traceback)
        return self.value


def results_of(returned: Any, count: int) -> list[Result]:
    """Convert what the function returned for `count` items."""
    if returned is None:
        return [Result()] * count
    if not isinstance(returned, Iterable) or isinstance(returned, (str, bytes, Mapping, Set)):
        raise TypeError(f"the combined function must return a list or None, not a {type(returned).__name__}")
    results = [Result(value, value.__traceback__ if isinstance(value, BaseException) else None) for value in returned]
    if len(results) != count:
        raise ValueError(f"the combined function returned {len(results)} results for {count} items")
    return results


def _failures_of(error: BaseException, members: list[Member]) -> list[Result]:
    """Convert what the function raised for the items of its members.

    Any one item may be the cause. `RetryAfter` without a `__cause__` keeps `Permanent`, `retry_on` and a step's `final` from ending
    the attempts of the others. The error's text can quote any item, so only the log gets it.
    """
    count = len(members)
    if count == 1 or isinstance(error, Snooze):
        return [Result(error, error.__traceback__)] * count
    delay = error.delay if isinstance(error, RetryAfter) else 0.0
    log.warning("a combined call of %d items failed", count, exc_info=None if members[0].has_keys() else error)
    message = f"a call shared by {count} items failed: {_disclosure.class_of(error)}"
    return [Result(RetryAfter(delay, message)) for _ in range(count)]


@dataclass(eq=False)
class Member:
    """A caller with its item."""

    item: Any
    on_end: Callable[[], object]
    late_at: float = math.inf  # when a last retry stops waiting for its own call, by `monotonic`
    new_context: Callable[[], Context] = Context
    """Creates the context variables of a call, as for a handler."""
    has_keys: Callable[[], bool] = bool
    result: Result = Result()
    group: Group = field(init=False)

    def take_result(self) -> Any:
        """Return or raise the result of a call that has ended."""
        del self.group  # the cycle would keep the items and tasks of the whole call until a garbage collection
        return self.result.get()


class Group(ABC):
    """The callers that share one call. The combiner calls its methods under its lock, so they must not block."""

    def __init__(self, combiner: Combiner, key: Hashable) -> None:
        self.combiner = combiner
        self.key = key
        self.members: list[Member] = []  # those that have not left
        self.has_started = False
        self.ended = threading.Event()
        self.timer: threading.Timer | asyncio.TimerHandle | None = None

    @abstractmethod
    def set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        """Set `timer`."""

    @abstractmethod
    def start(self, members: list[Member]) -> None:
        """Start the call in an empty context, so that it inherits no member's task, trace or transaction."""

    @abstractmethod
    def abort(self) -> None:
        """Ask a call that has started to stop."""

    def _end(self, members: list[Member], results: list[Result]) -> None:
        """Deliver the results of the call. It runs outside the combiner's lock."""
        for member, result in zip(members, results, strict=True):
            member.result = result
        self.ended.set()
        self.combiner.finish(self)
        for member in members:
            member.on_end()


class ThreadGroup(Group):
    """Calls a sync function in a thread of the combiner."""

    def set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        self.timer = threading.Timer(seconds, callback)
        self.timer.daemon = True
        self.timer.start()

    def start(self, members: list[Member]) -> None:
        self.combiner.threads.submit(members[0].new_context().run, self._call, members, then=partial(self._end, members))

    def abort(self) -> None:
        """Do nothing, because a thread cannot be cancelled."""

    def _call(self, members: list[Member]) -> list[Result]:
        try:
            with _django.connections(None) if _django.in_use() else nullcontext():
                return results_of(self.combiner.fn([m.item for m in members]), len(members))
        except BaseException as e:
            return _failures_of(e, members)


class AsyncGroup(Group):
    """Calls an async function on the event loop of its members."""

    def __init__(self, combiner: Combiner, key: Hashable) -> None:
        super().__init__(combiner, key)
        self._loop = asyncio.get_running_loop()

    def set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        self.timer = self._loop.call_later(seconds, callback)

    def start(self, members: list[Member]) -> None:
        self._loop.call_soon_threadsafe(self._create_task, members, context=members[0].new_context())

    def abort(self) -> None:
        self._loop.call_soon(lambda: self._task.cancel())  # after `_create_task`

    def _create_task(self, members: list[Member]) -> None:
        self._task = self._loop.create_task(self._call(members))
        self._task.add_done_callback(partial(self._end_task, members))

    async def _call(self, members: list[Member]) -> list[Result]:
        try:
            async with _django.async_connections(None) if _django.in_use() else nullcontext():
                return results_of(await self.combiner.fn([m.item for m in members]), len(members))
        except BaseException as e:
            return _failures_of(e, members)

    def _end_task(self, members: list[Member], task: asyncio.Task[list[Result]]) -> None:
        # A task that is cancelled before it begins never enters `_call`.
        results = _failures_of(asyncio.CancelledError(), members) if task.cancelled() else task.result()
        self._end(members, results)


class Combiner:
    """Decides when the calls of one combined function start in this process, and who shares them."""

    def __init__(self, fn: Callable[[list[Any]], Any], size: int, wait: float, calls: int) -> None:
        self.fn = fn
        self.threads = ThreadPool("rowlock-combine")
        self._size = size
        self._wait = wait
        self._calls = calls
        self._lock = threading.Lock()  # guards what follows, and the members of all groups
        self._open: dict[Hashable, Group] = {}  # the groups that accept more members
        self._due: dict[Group, None] = {}  # those that are full or have waited long enough, the oldest first
        self._running: set[Group] = set()  # those whose calls are running and still have a member

    def join(self, kind: type[Group], member: Member, lane: Lane, key: Hashable) -> None:
        """Add a member to the open group for its lane and key, or to a new one."""
        with self._lock:
            group = self._open.get((lane, key)) or kind(self, (lane, key))
            self._open[group.key] = group
            group.members.append(member)
            member.group = group
            if lane in ("last", "alone") or len(group.members) == self._size:
                self._close(group)
                self._due[group] = None
                self._start_due()
            elif group.timer is None:
                group.set_timer(self._wait, partial(self._end_wait, group))

    def leave(self, member: Member) -> bool:
        """Remove a member, and report whether it must stay until the call has ended.

        The last member stays, so that the worker sees a hung call as a stuck handler.
        """
        with self._lock:
            group = member.group
            group.members.remove(member)
            if group.members:
                return False
            if group.has_started:
                group.abort()
            self._remove(group)  # or a few hung calls would block all later ones
            return group.has_started

    def finish(self, group: Group) -> None:
        """Note that a call has ended."""
        with self._lock:
            self._remove(group)

    def _end_wait(self, group: Group) -> None:
        with self._lock:
            if self._open.get(group.key) is group:  # a thread's timer can fire while it is cancelled
                self._due[group] = None
                self._start_due()

    def _close(self, group: Group) -> None:
        """Keep further members out of a group."""
        if self._open.get(group.key) is group:
            del self._open[group.key]
            if group.timer is not None:
                group.timer.cancel()
                group.timer = None  # a thread's timer keeps its callback, which refers to the group

    def _remove(self, group: Group) -> None:
        self._close(group)
        self._due.pop(group, None)
        self._running.discard(group)
        self._start_due()

    def _start_due(self) -> None:
        while self._due and len(self._running) < self._calls:
            group = self._merge_late() or next(iter(self._due))
            self._close(group)
            del self._due[group]
            self._running.add(group)
            group.has_started = True
            group.start(list(group.members))

    def _merge_late(self) -> Group | None:
        """Return the group of the first last retry that is late, if any.

        Add the other late ones with the same key, which would time out if each waited for its own call.
        """
        now = monotonic()
        late = [group for group in self._due if group.members[0].late_at <= now]
        if not late:
            return None
        first, *others = [group for group in late if group.key == late[0].key][: self._size]
        for group in others:
            del self._due[group]
            group.members[0].group = first
            first.members += group.members
        return first
