"""Raises exceptions in running handlers."""

from __future__ import annotations

import asyncio
import math
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from types import FrameType
from typing import Any

from rowlock import _threads, errors
from rowlock._control import Control, control
from rowlock.running import RunningTask, now

INTERVAL = 1.0  # seconds between exceptions in a handler that continues

_wakeable: list[int] = []  # the main thread, once a signal may interrupt its system calls


class Interrupted(BaseException):
    """Raised in a handler that has caught `Stopped` and continues, or at a shutdown, which it must not treat as a failure."""


def allow_signal() -> None:
    """Let exceptions end blocking calls in the calling thread, which must be the main thread of a process that the worker owns."""
    signal.signal(signal.SIGURG, lambda *_: None)  # a scheduled exception is raised in this function, and leaves the call with it
    _wakeable.append(threading.get_ident())


@contextmanager
def signal_allowed() -> Iterator[None]:
    """Like `allow_signal`, for a block of any program. It does nothing in other threads, or if the program uses the signal."""
    with ExitStack() as stack:
        with suppress(ValueError, AttributeError):  # another thread, or Windows
            if signal.getsignal(signal.SIGURG) is signal.SIG_DFL:
                allow_signal()
                stack.callback(signal.signal, signal.SIGURG, signal.SIG_DFL)
                stack.callback(_wakeable.pop)
        yield


class Target:
    """The thread that creates it, or its greenlet if gevent has replaced threads."""

    __slots__ = ("_greenlet", "_lock", "_open", "_raised", "_thread")

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._greenlet: Any = sys.modules["gevent"].getcurrent() if _threads.are_greenlets() else None
        self._lock = threading.Lock()
        self._open = True
        self._raised = False

    def frame(self) -> FrameType | None:
        """Return its innermost frame."""
        return sys._current_frames().get(self._thread) if self._greenlet is None else self._greenlet.gr_frame

    def throw(self, exception: type[BaseException]) -> None:
        """Raise an exception in it. A blocked thread other than the main one gets it when it next runs Python code."""
        if self._greenlet is not None:
            sys.modules["gevent"].get_hub().loop.run_callback(lambda: self._open and self._greenlet.throw(exception))
            return
        with self._lock:
            if self._open:
                self._raised = True
                _schedule(self._thread, exception)
                if self._thread in _wakeable:
                    signal.pthread_kill(self._thread, signal.SIGURG)

    def close(self) -> None:
        """Accept no more exceptions, and withdraw one that has not been raised. It may be raised in this call."""
        with self._lock:
            self._open = False
            if self._raised:
                _schedule(self._thread, None)


@dataclass(slots=True)
class Handler:
    """A running handler, and where it runs."""

    running: RunningTask
    target: Target | None = None
    coroutine: asyncio.Task[Any] | None = None
    interrupt_at: float = 0.0
    cleanup_ends: float = math.inf

    @property
    def control(self) -> Control:
        return control(self.running)

    def occupied(self) -> Target | None:
        """Return the thread that the handler occupies: that of a sync handler, or the event loop's if an async one blocks it."""
        if self.coroutine is not None and not getattr(self.coroutine.get_coro(), "cr_running", False):
            return None
        return self.target

    def interrupt(self, cleanup_timeout: float = math.inf) -> None:
        """Raise `Stopped` or `Interrupted` in the handler. While it holds either, wait up to `cleanup_timeout` in total."""
        stopping = self.control.stopping
        told = stopping.told
        target = self.occupied()
        awaiting = self.coroutine if target is None else None  # it has been cancelled once
        if told or awaiting:
            self.cleanup_ends = min(self.cleanup_ends, now() + cleanup_timeout)
        if awaiting and now() >= max(self.cleanup_ends, self.interrupt_at):
            self.interrupt_at = now() + INTERVAL
            with suppress(RuntimeError):  # its loop has closed
                awaiting.get_loop().call_soon_threadsafe(awaiting.cancel)
        if now() < self.interrupt_at or (told and told() and now() < self.cleanup_ends) or target is None:
            return
        self.interrupt_at = now() + INTERVAL
        base = Interrupted if told or not stopping.abandoned else errors.Stopped

        def initialize(error: BaseException) -> None:  # another thread accepts only a class, which it calls without arguments
            stopping.tell(error)
            stopping.interrupted = True
            base.__init__(error, stopping.cause)  # type: ignore[arg-type]

        target.throw(type(base.__name__, (base,), {"__init__": initialize, "__module__": base.__module__}))


def _schedule(thread: int, exception: type[BaseException] | None) -> None:
    """Schedule an exception in a thread, or withdraw it. Only CPython can."""
    try:
        import ctypes

        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), exception and ctypes.py_object(exception))
    except (ImportError, AttributeError):
        pass
