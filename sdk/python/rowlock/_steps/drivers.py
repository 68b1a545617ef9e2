"""Runs operations, which are written once for blocking and asyncio callers.

An operation is a generator. It yields a future to wait for, or a `Pause`. A future's result may be an exception, which the driver
raises in the generator.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Generator
from concurrent.futures import Future
from contextlib import closing
from typing import Any, NamedTuple, TypeVar, cast

T = TypeVar("T")

LOOP_TURNS = 8  # in which asyncio passes a result or a cancellation from one task to the next


class Pause(NamedTuple):
    """Waits for at most `seconds`, and then lets other asyncio tasks run."""

    until: Future[Any]
    seconds: float | None


Operation = Generator["Future[Any] | Pause", Any, T]


def new_future() -> Future[Any]:
    """Return a future that a cancelled waiter cannot cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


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
            elif wait.seconds != 0:
                concurrent.futures.wait([wait.until], wait.seconds)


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
                    result = wait.result() if wait.done() else await asyncio.wrap_future(wait)
                else:
                    await _pause(wait)
            except asyncio.CancelledError as e:
                result = e


async def _pause(pause: Pause) -> None:
    if pause.seconds != 0:
        waiter = asyncio.wrap_future(pause.until)
        try:
            await asyncio.wait([waiter], timeout=pause.seconds)
        finally:
            waiter.cancel()
    for _ in range(LOOP_TURNS):
        await asyncio.sleep(0)
