"""Runs operations, which are written once for blocking and asyncio callers.

An operation is a generator. It yields a future to wait for, a `Pause`, or None for one turn of the event loop. A future's result
may be an exception, which the driver raises in the generator.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Generator
from concurrent.futures import Future
from contextlib import closing, suppress
from typing import Any, NamedTuple, TypeVar, cast

T = TypeVar("T")

LOOP_TURNS = 8  # in which asyncio passes a result or a cancellation from one task to the next


class Pause(NamedTuple):
    """Waits for at most `seconds`, and then lets other asyncio tasks run."""

    until: Future[Any]
    seconds: float


Operation = Generator["Future[Any] | Pause | None", Any, T]


def new_future() -> Future[Any]:
    """Return a future that a cancelled waiter cannot cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


class Event:
    """Wakes the operations that wait for something. The journal's lock guards it."""

    _future: Future[Any] | None = None

    def future(self) -> Future[Any]:
        self._future = self._future or new_future()
        return self._future

    def wake(self) -> None:
        if (future := self._future) is not None:
            self._future = None
            future.set_result(None)


def caller() -> object:
    """Return the current asyncio task, or else the ID of the thread."""
    return ((loop := asyncio._get_running_loop()) and asyncio.current_task(loop)) or threading.get_ident()


def run(operation: Operation[T]) -> T:
    """Perform an operation, blocking."""
    with closing(operation):
        result = None
        while True:
            try:
                wait = operation.throw(result) if isinstance(result, Exception) else operation.send(result)
            except StopIteration as end:
                return cast("T", end.value)
            result = None
            if isinstance(wait, Future):
                result = wait.result()
            elif wait and wait.seconds:
                with suppress(concurrent.futures.TimeoutError):
                    wait.until.result(wait.seconds)


async def arun(operation: Operation[T]) -> T:
    """Perform an operation in asyncio. Cancellation is raised in the operation, and does not withdraw its writes."""
    with closing(operation):
        result: Any = None
        while True:
            try:
                wait = operation.throw(result) if isinstance(result, BaseException) else operation.send(result)
            except StopIteration as end:
                return cast("T", end.value)
            result = None
            try:
                if isinstance(wait, Future):
                    await _wait(wait)
                    result = wait.result()
                    continue
                if wait and wait.seconds:
                    await _wait(*wait)
                for _ in range(LOOP_TURNS if wait else 1):
                    await asyncio.sleep(0)
            except asyncio.CancelledError as e:
                result = e


async def _wait(future: Future[Any], seconds: float = 0.0) -> None:
    """Wait for a future. Unlike `asyncio.wrap_future`, this makes no system call if the loop's own thread sets the result."""
    if future.done():
        return
    loop = asyncio.get_running_loop()
    waiter = loop.create_future()

    def wake(_: object = None) -> None:
        if asyncio._get_running_loop() is not loop:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(wake)
        elif not waiter.done():
            waiter.set_result(None)

    future.add_done_callback(wake)
    timer = seconds and loop.call_later(seconds, wake)
    try:
        await waiter
    finally:
        if timer:
            timer.cancel()
