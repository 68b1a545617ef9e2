"""The default executor of a worker's event loop, which runs `asyncio.to_thread` and DNS lookups.

Python cannot stop a thread. In asyncio's own executor, a call that hangs therefore keeps its place
after it is cancelled, and a few such calls block all others. Here, it gives its place up.
"""

from __future__ import annotations

import contextvars
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")

# How many calls run at once, not counting cancelled ones. It is asyncio's default.
PLACES = min(32, (getattr(os, "process_cpu_count", os.cpu_count)() or 1) + 4)

# Bounds the threads, including those of cancelled calls, in a process that is never replaced.
MAX_THREADS = 1000


class _Call(Future[Any]):
    """A future that reports a cancellation that comes after its start."""

    def __init__(self, on_late_cancel: Callable[[_Call], None]) -> None:
        super().__init__()
        self._on_late_cancel = on_late_cancel
        # Tracers wrap a pool's `submit` and read the context there, but a call that waits is submitted by another
        # caller or thread. The function itself must not see this context, as in asyncio's own executor.
        self.context = contextvars.copy_context()

    def cancel(self) -> bool:
        cancelled = super().cancel()
        if not cancelled:
            self._on_late_cancel(self)
        return cancelled


class DefaultExecutor(ThreadPoolExecutor):
    """Runs up to `PLACES` calls at once, oldest first.

    asyncio requires the base class. Each thread is a standard pool of size one, because
    `_steps.stacks` must recognize the thread and its job.
    """

    def __init__(self) -> None:
        super().__init__(thread_name_prefix="asyncio")
        self._lock = threading.RLock()  # guards the fields below; a quick call ends inside `_start`
        self._waiting: deque[tuple[_Call, Callable[[], Any]]] = deque()
        self._running: set[_Call] = set()
        self._cancelled_at: dict[_Call, float] = {}  # of the calls that run without a place
        self._pools: list[ThreadPoolExecutor] = []
        self._idle: list[ThreadPoolExecutor] = []
        self._closing = False

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Call a function as soon as a place is free."""
        with self._lock:
            if self._closing:
                return super().submit(fn, *args, **kwargs)
            call = _Call(self._give_up)
            self._waiting.append((call, partial(fn, *args, **kwargs)))
            self._fill_places()
            return call

    def stuck(self, patience: float) -> int:
        """Return how many calls are still running `patience` seconds after their cancellation."""
        cutoff = time.monotonic() - patience
        with self._lock:
            return sum(at <= cutoff for at in self._cancelled_at.values())

    def prepare_for_exit(self) -> None:
        """Leave waiting and later calls to the base class, whose queue Python finishes at exit."""
        with self._lock:
            self._closing = True
            while self._waiting:
                call, function = self._waiting.popleft()
                if call.set_running_or_notify_cancel():
                    job = call.context.run(super().submit, function)
                    job.add_done_callback(partial(_copy_result, call))

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Let the threads exit after their calls."""
        self.prepare_for_exit()
        super().shutdown(wait, cancel_futures=cancel_futures)
        for pool in self._pools:
            pool.shutdown(wait)

    def _fill_places(self) -> None:
        while self._waiting and len(self._running) < min(PLACES, MAX_THREADS - len(self._cancelled_at)):
            call, function = self._waiting.popleft()
            if call.set_running_or_notify_cancel():
                self._start(call, function)

    def _start(self, call: _Call, function: Callable[[], Any]) -> None:
        if self._idle:
            pool = self._idle.pop()
        else:
            pool = ThreadPoolExecutor(1, f"asyncio_{len(self._pools)}")
            self._pools.append(pool)

        try:
            job = call.context.run(pool.submit, function)
        except RuntimeError as e:  # no thread can start
            self._pools.remove(pool)
            call.set_exception(e)
            return
        self._running.add(call)
        job.add_done_callback(partial(self._finish, call, pool))

    def _give_up(self, call: _Call) -> None:
        with self._lock:
            if call in self._running:
                self._running.remove(call)
                self._cancelled_at[call] = time.monotonic()
                self._fill_places()

    def _finish(self, call: _Call, pool: ThreadPoolExecutor, job: Future[Any]) -> None:
        with self._lock:
            self._running.discard(call)
            self._cancelled_at.pop(call, None)
            self._idle.append(pool)
            self._fill_places()
        _copy_result(call, job)


def _copy_result(call: _Call, job: Future[Any]) -> None:
    error = job.exception()
    if error is None:
        call.set_result(job.result())
    else:
        call.set_exception(error)
