"""Enters middleware around a handler, and bridges the two where only one of them is async."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Coroutine, Sequence
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from typing import Any, TypeVar

from rowlock import _django, _fork
from rowlock._control import control
from rowlock._hooks import Middleware
from rowlock._steps import branches
from rowlock._threads import AsyncThread
from rowlock.running import RunningTask

T = TypeVar("T")

_Raised = list[BaseException]
"""An exception, or none, on its way to another thread. The receiver removes it, so that it is in no cycle with its traceback."""

_shared_loop = _fork.PerProcess(AsyncThread)  # for callers without a worker, such as tests


def enter(stack: ExitStack, middleware: Sequence[Middleware], running: RunningTask, loop: AsyncThread | None) -> None:
    """Enter the middleware of a sync handler. Those that are async run on `loop`."""
    for make in middleware:
        manager = make(running)
        if isinstance(manager, AbstractContextManager):
            stack.enter_context(manager)
        else:
            stack.enter_context(_OnLoop(manager, loop or _shared_loop.get()))


async def enter_async(stack: AsyncExitStack, middleware: Sequence[Middleware], running: RunningTask) -> None:
    """Enter the middleware of an async handler."""
    for make in middleware:
        manager = make(running)
        if isinstance(manager, AbstractAsyncContextManager):
            await stack.enter_async_context(manager)
        else:
            stack.enter_context(manager)


def cancellable(running: RunningTask, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Start an asyncio task that is cancelled when the handler must stop."""
    loop = asyncio.get_running_loop()
    branches.watch(loop)
    task = loop.create_task(coroutine)
    control(running).stopping.tell_stop = lambda: loop.call_soon_threadsafe(task.cancel)
    if running.stopped:
        task.cancel()
    return task


def await_result(value: Awaitable[Any], middleware: Sequence[Middleware], running: RunningTask, loop: AsyncThread | None) -> Any:
    """Wait for the awaitable that a sync handler has returned, inside some middleware and on `loop`."""

    async def wait() -> Any:
        async with AsyncExitStack() as stack:
            await enter_async(stack, middleware, running)
            return await value

    async def catch() -> tuple[Any, _Raised]:
        """Return the exception instead of raising it, because a `Future` would change the type of `CancelledError`."""
        try:
            return await cancellable(running, wait()), []
        except BaseException as e:
            return None, [e]

    result, raised = _run_on(loop, catch())
    if raised:
        raise raised.pop()
    return result


def _run_on(loop: AsyncThread | None, coroutine: Coroutine[Any, Any, T]) -> T:
    """Wait for a coroutine. Without a loop there is no worker, so Django uses the caller's connections."""
    if loop is not None:
        return loop.submit(coroutine).result()
    shared = _shared_loop.get()
    if _django.can_serve_orm():
        return _django.serve_orm(lambda: asyncio.wrap_future(shared.submit(coroutine)))
    return shared.submit(coroutine).result()


class _OnLoop:
    """Adapts an async context manager to a sync handler. One asyncio task enters and exits it, as cancel scopes require."""

    def __init__(self, manager: AbstractAsyncContextManager[Any], loop: AsyncThread) -> None:
        self._manager = manager
        self._loop = loop
        self._entered: Future[contextvars.Context | None] = Future()  # None if entering has failed
        self._handler_error: Future[_Raised] = Future()

    async def _hold(self) -> _Raised:
        try:
            async with self._manager:
                self._entered.set_result(contextvars.copy_context())
                raised = await asyncio.wrap_future(self._handler_error)
                if raised:
                    raise raised.pop()
        except BaseException as e:
            return [e]
        finally:
            if not self._entered.done():
                self._entered.set_result(None)
        return []

    def __enter__(self) -> None:
        self._exited = self._loop.submit(self._hold())
        context = self._entered.result()
        if context is None:
            raised = self._exited.result()
            raise raised.pop() if raised else RuntimeError("the middleware was not entered")
        for variable, value in context.items():  # the handler sees what the middleware has set
            variable.set(value)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> bool:
        if not self._handler_error.cancelled():
            self._handler_error.set_result([] if error is None else [error])
        raised = self._exited.result()
        remaining = raised.pop() if raised else None
        if remaining is not None and remaining is not error:
            raise remaining
        return remaining is None
