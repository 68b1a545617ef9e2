"""The threads that run sync handlers, and the event loop that runs async ones."""

from __future__ import annotations

import asyncio
import contextvars
import os
import queue
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from rowlock._default_executor import DefaultExecutor

T = TypeVar("T")

CLEANUP_TIMEOUT = 1.0  # seconds for asyncio tasks that handlers left behind

_lent = threading.local()  # in a thread of `lend_loop`, the caller's event loop


def are_greenlets() -> bool:
    """Report whether gevent has replaced threads."""
    return (monkey := sys.modules.get("gevent.monkey")) is not None and bool(monkey.is_module_patched("threading"))


class ThreadPool:
    """Starts threads on demand and reuses them, so that per-thread connections are reused too.

    Unlike those of `ThreadPoolExecutor` they are daemon threads: a stuck handler must not keep the process from exiting.
    Each thread calls `around` with the function that runs its jobs.
    """

    def __init__(self, name: str, around: Callable[[Callable[[], None]], object] = lambda work: work()) -> None:
        self._name = name
        self._around = around
        self._ending: queue.SimpleQueue[threading.Thread] = queue.SimpleQueue()
        self._process = os.getpid()
        self._jobs: queue.SimpleQueue[tuple[Any, ...] | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._idle = 0
        self._threads = 0

    def submit(self, function: Callable[..., T], *arguments: Any, then: Callable[[T], object] | None = None) -> None:
        """Call a function in a thread. `then` gets the result once the thread counts as idle, so it should not block."""
        if self._process != os.getpid():
            raise RuntimeError("a process that a handler has forked cannot use the worker's threads, as durable steps do")
        with self._lock:
            if self._idle > 0:
                self._idle -= 1
            else:
                self._threads += 1
                threading.Thread(target=self._around, args=[self._work], name=f"{self._name}-{self._threads}", daemon=True).start()
        self._jobs.put((function, arguments, then))

    def lend_thread(self, feed: Callable[[], object]) -> None:
        """Run jobs in the calling thread until `feed`, which submits them from a new thread, returns."""
        self._threads += 1
        self._idle += 1
        fed: Future[object] = Future()

        def run() -> None:
            try:
                fed.set_result(feed())
            except BaseException as e:
                fed.set_exception(e)
            self.close()

        threading.Thread(target=run, name=f"{self._name}-feed", daemon=True).start()
        self._work()
        fed.result()

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            self._call(*job)
            del job  # an idle thread must not keep a payload alive
        self._ending.put(threading.current_thread())

    def _call(self, function: Callable[..., T], arguments: tuple[Any, ...], then: Callable[[T], object] | None) -> None:
        result = function(*arguments)
        with self._lock:
            self._idle += 1
        if then is not None:
            then(result)

    def close(self) -> None:
        """Let the threads exit once they are idle."""
        with self._lock:
            for _ in range(self._threads):
                self._jobs.put(None)

    def join(self, timeout: float) -> None:
        """After `close`, wait until the idle threads have exited. A busy one may be stuck."""
        deadline = time.monotonic() + timeout
        with suppress(queue.Empty):
            for _ in range(self._idle):
                if (thread := self._ending.get(timeout=max(deadline - time.monotonic(), 0))) is not threading.current_thread():
                    thread.join(max(deadline - time.monotonic(), 0))


class AsyncThread:
    """An asyncio event loop in its own thread, started on first use, or a `loop` that another thread already runs."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._lock = threading.Lock()
        self._loop = loop
        self._closed = False
        self._executor: DefaultExecutor | None = None

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        """Run a coroutine in a copy of the caller's context."""
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                self._set_executor(self._loop)
                threading.Thread(target=self._run, args=[self._loop], name="rowlock-async", daemon=True).start()
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    def _set_executor(self, loop: asyncio.AbstractEventLoop) -> None:
        with suppress(RuntimeError):  # once the main thread has ended, Python cannot even import its thread pools
            from rowlock._default_executor import DefaultExecutor

            self._executor = DefaultExecutor()
            loop.set_default_executor(self._executor)

    def stuck_threads(self, patience: float) -> int:
        """Return how many calls of `asyncio.to_thread` have outlasted their cancellation by `patience` seconds."""
        return self._executor.stuck(patience) if self._executor else 0

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        while not self._closed:
            try:
                loop.run_forever()
            except (SystemExit, KeyboardInterrupt):
                pass  # asyncio also delivers these to whoever awaits the task that raised them
        if left := asyncio.all_tasks(loop):
            for task in left:
                task.cancel()
            loop.run_until_complete(asyncio.wait(left, timeout=CLEANUP_TIMEOUT))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()

    def close(self) -> None:
        """Cancel the remaining asyncio tasks and stop the loop."""
        if (loop := self._loop) is not None:

            def stop() -> None:
                self._closed = True
                loop.stop()

            loop.call_soon_threadsafe(stop)
        if self._executor is not None:
            with suppress(RuntimeError):  # Python is already exiting
                self._executor.prepare_for_exit()


async def lend_loop(function: Callable[[], T]) -> T:
    """Call a blocking function in a thread in which `lent_loop` returns this event loop.

    The thread is not one of the loop's executor, because the coroutines that the function waits for may need those.
    """
    loop = asyncio.get_running_loop()
    done = Future[T]()
    done.set_running_or_notify_cancel()

    def run() -> None:
        _lent.loop = loop
        try:
            done.set_result(function())
        except BaseException as e:
            done.set_exception(e)

    threading.Thread(target=contextvars.copy_context().run, args=[run], name="rowlock-call", daemon=True).start()
    return await asyncio.wrap_future(done)


def lent_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop that awaits this thread, unless it has stopped."""
    loop: asyncio.AbstractEventLoop | None = getattr(_lent, "loop", None)
    return loop if loop is not None and loop.is_running() else None
