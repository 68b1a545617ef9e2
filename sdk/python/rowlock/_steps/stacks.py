"""Inspects threads and asyncio tasks, because Python has no API that says what they wait for.

If an interpreter differs, a branch seems to be running, which delays a suspension.
"""

from __future__ import annotations

import asyncio
import builtins
import functools
import sys
import threading
import traceback
import types
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from typing import Any

_POOL = "concurrent.futures.thread"
_STEP_CALLS = ("rowlock.steps", "rowlock._steps.cursor", "rowlock._steps.handles")  # the modules with calls that a handler awaits
_ASYNC_JOINS = {
    ("asyncio.tasks", "_wait"),
    ("asyncio.tasks", "wait_for"),
    ("asyncio.taskgroups", "__aexit__"),
    ("asyncio.taskgroups", "_aexit"),
    ("asyncio.tasks", "_wait_for_one"),
    ("anyio._backends._asyncio", "__aexit__"),
}


def members(e: BaseException) -> Sequence[BaseException]:
    """Return the exceptions in an exception group, which Python 3.10 does not have."""
    return getattr(e, "exceptions", ()) if isinstance(e, getattr(builtins, "BaseExceptionGroup", ())) else ()


def causes(error: BaseException | None) -> list[BaseException]:
    """Return an exception with its causes and members."""
    found: dict[int, BaseException] = {}
    queue = [error]
    while queue:
        if (e := queue.pop()) is not None and id(e) not in found:
            found[id(e)] = e
            queue += [e.__cause__, *members(e)]
    return list(found.values())


def handled_in(thread: int) -> BaseException | None:
    """Return the exception that another thread is handling or unwinding."""
    found: Any = sys._current_exceptions().get(thread)
    return found[1] if isinstance(found, tuple) else found  # type: ignore[no-any-return]


def task_joins(task: asyncio.Task[Any], waits: Callable[[Context], bool]) -> bool:
    """Report whether a task is blocked until other tasks end, or a thread whose context `waits`."""
    waiter = getattr(task, "_fut_waiter", None)
    if waiter is None or waiter.done():
        return False
    if isinstance(waiter, asyncio.Task) or hasattr(waiter, "_children"):
        return True
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        coroutine = coroutine.cr_await
        if _place(frame) == ("asyncio.threads", "to_thread"):
            return isinstance(context := frame.f_locals.get("ctx"), Context) and waits(context)
        # Since Python 3.12, wait_for runs its argument in the caller's task.
        if _place(frame) in _ASYNC_JOINS and (frame.f_code.co_name != "wait_for" or not hasattr(coroutine, "cr_frame")):
            return True
    return False


def gather_of(task: Any) -> object:
    """Identify the `gather` that created a task for a call of `rowlock.steps`. The handler cannot see when such a task succeeds."""
    with suppress(AttributeError, TypeError, ValueError):
        if not task._log_destroy_pending and _place(task.get_coro().cr_frame)[0] in _STEP_CALLS:  # noqa: SLF001
            [(callback, _)] = task._callbacks  # noqa: SLF001
            return callback
    return None


def thread_joins(frame: types.FrameType | None) -> str:
    """Return the function in which a thread is blocked until other threads or an event loop end, or an empty string."""
    innermost = True
    while frame is not None:
        module, function = _place(frame)
        if function == "run_until_complete" or (module, function) == ("threading", "join"):
            return function
        if innermost and module != "threading":
            if module in ("concurrent.futures._base", "multiprocessing.pool", "asgiref.current_thread_executor"):
                return function
            innermost = False
        frame = frame.f_back
    return ""


def is_pool_thread(thread: threading.Thread) -> bool:
    """Report whether a thread belongs to a ThreadPoolExecutor."""
    return getattr(getattr(thread, "_target", None), "__module__", "") == _POOL


def job(thread: threading.Thread, frame: types.FrameType | None) -> tuple[list[Context], Future[Any] | None]:
    """Return the contexts that were passed to a thread's current job, and the job's future if it has one."""
    if not is_pool_thread(thread):
        return list(_contexts(tuple(getattr(thread, name, None) for name in ("_target", "_args", "function")))), None
    while frame is not None and _place(frame) != (_POOL, "_worker"):
        frame = frame.f_back
    fields = getattr(frame and frame.f_locals.get("work_item"), "__dict__", {})
    return list(_contexts(tuple(fields.values()))), fields.get("future")


def was_retrieved(future: asyncio.Task[Any] | Future[Any]) -> bool:
    """Report whether the exception of a finished task or job, if it has one, was passed to another branch."""
    if isinstance(future, asyncio.Task):
        return not getattr(future, "_log_traceback", False)
    error = None if future.cancelled() else future.exception()
    return error is None or any(_place(f)[0] == "concurrent.futures._base" for f, _ in traceback.walk_tb(error.__traceback__))


def _place(frame: types.FrameType) -> tuple[str, str]:
    return frame.f_globals.get("__name__", ""), frame.f_code.co_name


def _contexts(value: Any, depth: int = 5) -> Iterator[Context]:
    parts: Sequence[Any] = ()
    if (kind := type(value)) is Context:
        yield value
    elif kind is tuple:
        parts = value[:8]
    elif kind is types.BuiltinMethodType:
        parts = [value.__self__]
    elif kind is functools.partial:
        parts = [value.func, value.args]
    elif kind is types.FunctionType:
        parts = value.__closure__ or ()
    elif kind is types.CellType and value != types.CellType():
        parts = [value.cell_contents]
    for part in parts if depth else ():
        yield from _contexts(part, depth - 1)
