"""Lets many tasks share one call, such as a bulk insert."""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
import threading
import time
from collections.abc import Callable, Coroutine, Hashable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, TypeVar, overload

from rowlock import _fork
from rowlock._combiner import AsyncGroup, Combiner, Lane, Member, ThreadGroup, results_of
from rowlock._control import control, has_keys, step_limit
from rowlock.errors import Duration, InvalidError, seconds
from rowlock.running import RunningTask, current, now

__all__ = ["combine"]

log = logging.getLogger("rowlock.worker")

Item = TypeVar("Item")
Value = TypeVar("Value")


class _Decorator(Protocol):
    @overload
    def __call__(self, fn: Callable[[list[Item]], Coroutine[Any, Any, None]], /) -> Callable[[Item], Coroutine[Any, Any, None]]: ...
    @overload
    def __call__(
        self, fn: Callable[[list[Item]], Coroutine[Any, Any, Iterable[Value | Exception]]], /
    ) -> Callable[[Item], Coroutine[Any, Any, Value]]: ...
    @overload
    def __call__(self, fn: Callable[[list[Item]], None], /) -> Callable[[Item], None]: ...
    @overload
    def __call__(self, fn: Callable[[list[Item]], Iterable[Value | Exception]], /) -> Callable[[Item], Value]: ...


def combine(*, size: int, wait: Duration = 0.05, calls: int = 4, key: Callable[[Any], Hashable] | None = None) -> _Decorator:
    """Turn a function of a list, sync or async, into a function of one item: `@combine(size=500)`.

    Handlers and steps that call the result at about the same time share one call, and each task keeps its own attempts and outcome.

    - `size`: the most items in one call. Each waiting handler occupies a slot, so the concurrency should be at least as high.
    - `wait`: how long the first item of a call waits for others.
    - `calls`: the most calls that run at once in this process.
    - `key`: items with different keys never share a call.

    The function returns a value or an exception for each item, in the same order, or None. It runs outside any task. If it raises
    or returns the wrong number of results, every caller gets an exception. When the call had several items, that is a `RetryAfter`,
    unless the function raised `Snooze`. It names only the class of the function's exception, whose text goes to the worker's log.

    Retries never share a call with first attempts. A last retry or a run after a second worker death gets a call of its own.
    A last retry that still waits at 80% of its timeout shares the next free call with others like it. Inside a step, the step's
    attempts and timeout count. Outside a worker, the function is called at once, with one item.
    """
    for name, number in (("size", size), ("calls", calls)):
        if not isinstance(number, int) or number < 1:
            raise InvalidError(f"combine: {name} must be a whole number of at least 1, not {number!r}")
    delay = seconds(wait)
    if not 0 <= delay <= threading.TIMEOUT_MAX:
        raise InvalidError(f"combine: wait must be finite and not negative, not {wait!r}")

    def decorate(fn: Callable[[list[Any]], Any], /) -> Any:
        combined = _Combined(fn, size, delay, calls, key)

        def call(item: Any) -> Any:
            return combined.call(item)

        async def acall(item: Any) -> Any:
            return await combined.acall(item)

        wrapper = acall if inspect.iscoroutinefunction(fn) else call
        # With `functools.wraps`, a step would decode its one value as the list that `fn` returns.
        for attribute in ("__module__", "__name__", "__qualname__", "__doc__"):
            setattr(wrapper, attribute, getattr(fn, attribute, getattr(wrapper, attribute)))
        return wrapper

    return decorate


class _Combined:
    """The callers' side of a combined function."""

    def __init__(
        self, fn: Callable[[list[Any]], Any], size: int, wait: float, calls: int, key: Callable[[Any], Hashable] | None
    ) -> None:
        self._fn = fn
        self._size = size
        self._key = key
        self._combiner = _fork.PerProcess(lambda: Combiner(fn, size, wait, calls))
        self._concurrency_warning = threading.Lock()  # taken by the one caller that warns, and never released

    def call(self, item: Any) -> Any:
        task = _task_of_worker()
        if task is None:
            with _outside_task():
                return results_of(self._fn([item]), 1)[0].get()

        state = control(task)
        lane, key = self._place(task, item)
        member = Member(item, state.stopping.wake, _late_time(task, lane), state.worker.new_context, lambda: has_keys(task))
        combiner = self._combiner.get()
        combiner.join(ThreadGroup, member, lane, key)
        try:
            while not member.group.ended.is_set():
                task.check()
                state.stopping.wait(threading.TIMEOUT_MAX, until=lambda: member.group.ended.is_set())
        except BaseException:
            if combiner.leave(member):
                member.group.ended.wait()
            raise
        return member.take_result()

    async def acall(self, item: Any) -> Any:
        task = _task_of_worker()
        if task is None:
            with _outside_task():
                return results_of(await self._fn([item]), 1)[0].get()

        ended = asyncio.Event()
        lane, key = self._place(task, item)
        member = Member(item, ended.set, _late_time(task, lane), control(task).worker.new_context, lambda: has_keys(task))
        combiner = self._combiner.get()
        combiner.join(AsyncGroup, member, lane, (key, asyncio.get_running_loop()))
        try:
            await ended.wait()
        except asyncio.CancelledError:
            if combiner.leave(member):
                await ended.wait()
            raise
        return member.take_result()

    def _place(self, task: RunningTask, item: Any) -> tuple[Lane, Hashable]:
        """Return the lane and the key of a caller, or raise if it must stop."""
        task.check()
        concurrency = control(task).worker.concurrency
        if concurrency < self._size and self._concurrency_warning.acquire(blocking=False):
            text = "the worker's concurrency (%d) is below the size of a combined call (%d); raise it to fill the calls"
            log.warning(text, concurrency, self._size)
        return _lane_of(task), self._key(item) if self._key else None


def _task_of_worker() -> RunningTask | None:
    """Return the current task, unless a test double or eager mode runs it."""
    task = current.get()
    return task if task is not None and control(task).worker.concurrency else None


@contextmanager
def _outside_task() -> Iterator[None]:
    """Hide the task, as a worker does. The call stays in the caller's thread, which may be in the transaction of a test."""
    token = current.set(None)
    try:
        yield
    finally:
        current.reset(token)


def _late_time(task: RunningTask, lane: Lane) -> float:
    """Return when 80% of a last retry's timeout will have passed. Other callers are never late."""
    if lane != "last":
        return math.inf
    step = step_limit.get()
    if step is not None and step.seconds < math.inf:
        return step.deadline - step.seconds / 5
    return time.monotonic() + control(task).deadline - now() - task.timeout_seconds / 5


def _lane_of(task: RunningTask) -> Lane:
    # One death says little about an item, because it counts against every task of the worker.
    if task.worker_deaths > 1:
        return "alone"
    if control(task).lease.get("isolated"):  # no other task could join its call
        return "alone"
    step = step_limit.get()
    if step is not None and step.attempt:
        attempt = step.attempt
        is_last = step.attempt >= step.max_attempts
    else:
        attempt = task.attempt - task.worker_deaths
        is_last = task.is_last_attempt
    if attempt <= 1:
        return "first"
    return "last" if is_last else "retry"
