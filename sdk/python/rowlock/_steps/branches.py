"""Follows the threads and asyncio tasks of a handler, to tell whether any of them is running."""

from __future__ import annotations

import asyncio
import sys
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import Context, ContextVar
from typing import Any

from rowlock._steps import stacks

QUIET = 0.05  # seconds in which a branch that another has woken starts to run
JOB_START = 0.002  # seconds in which a pool's thread takes a job that was just submitted

_here: ContextVar[tuple[Branches, Branch] | None] = ContextVar("rowlock_branch", default=None)
in_step: ContextVar[tuple[Branches, str] | None] = ContextVar("rowlock_step", default=None)
"""The step whose function is running. Its threads and tasks are not branches."""


class Branch:
    """An asyncio task, or one job of a thread. A thread that a task starts, as `to_thread` does, belongs to that task."""

    task: weakref.ref[asyncio.Task[Any]] | None = None
    thread = waiting = 0
    future: asyncio.Task[Any] | Future[Any] | None = None  # once the branch has used the journal


class Branches:
    """The branches of one attempt. Entering it makes the caller the first."""

    def __init__(self, task: asyncio.Task[Any] | None = None) -> None:
        self.root = Branch()
        self._tasks: dict[int, Branch] = {}
        self._used: list[Branch] = []  # the branches other than the root that have used the journal
        self._waiting_threads: list[int] = []
        self._concurrent = False
        if task is None:
            self.root.thread = threading.get_ident()
        else:
            self.root.task = weakref.ref(task)
            self._tasks[id(task)] = self.root
            watch(task.get_loop())

    def __enter__(self) -> None:
        self._token = _here.set((self, self.root))

    def __exit__(self, *_: object) -> None:
        _here.reset(self._token)
        del self._token  # it refers to the context

    def here(self) -> Branch:
        """Return the caller's branch."""
        if (loop := asyncio._get_running_loop()) is not None and (task := asyncio.current_task(loop)) is not None:
            branch = self._tasks.get(id(task)) or self._adopt(task)
            if branch.future is None and branch is not self.root:
                self._use(branch, task)
            return branch
        if (thread := threading.get_ident()) == self.root.thread:
            return self.root
        if (known := _here.get()) is None or known[0] is not self:
            known = self, self.root
        if known[1].task is not None or known[1].thread == thread:
            return known[1]
        branch = Branch()
        branch.thread = thread
        self._use(branch, stacks.job(threading.current_thread(), sys._getframe())[1])
        _here.set((self, branch))
        return branch

    def enter(self) -> None:
        """Note the start of an operation. The handler's own thread may have read the errors of the jobs that have ended."""
        if self.here() is self.root and self.root.thread and self._used:
            self._used = [b for b in self._used if b.task or not (b.future and b.future.done())]

    def _use(self, branch: Branch, future: asyncio.Task[Any] | Future[Any] | None) -> None:
        branch.future = future
        self._concurrent = True
        self._used.append(branch)

    def _adopt(self, task: asyncio.Task[Any]) -> Branch:
        """Add a task whose creation was not seen, such as one of a loop that a sync handler runs."""
        watch(task.get_loop())
        parent = known[1] if (known := _here.get()) and known[0] is self else self.root
        for other in asyncio.all_tasks() if threading.get_ident() == parent.thread else [task]:
            self.add(Branch(), other)
        return self._tasks[id(task)]

    def add(self, branch: Branch, task: asyncio.Task[Any]) -> None:
        """Follow a task, unless it has a branch already, as an eager task may when its creation returns."""
        tasks = self._tasks
        key = id(task)
        if key not in tasks:
            branch.task = weakref.ref(task, lambda _: tasks.pop(key, None))
            tasks[key] = branch

    def uncaught(self) -> Iterator[BaseException]:
        """Yield the errors that have ended a branch, and that the handler can only get after a wait."""
        blocked = self.root.thread and stacks.thread_joins(sys._current_frames().get(self.root.thread)) == "result"
        for branch in list(self._used):
            future = branch.future
            unread = future and future.done() and (branch.task or blocked) and not stacks.was_retrieved(future)
            if future and unread and (error := future.exception()):
                yield error

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Count the caller as waiting."""
        branch = self.here()
        thread = 0 if asyncio._get_running_loop() else threading.get_ident()
        branch.waiting += 1
        self._waiting_threads.append(thread)
        try:
            yield
        finally:
            branch.waiting -= 1
            self._waiting_threads.remove(thread)

    def reacting(self) -> bool:
        """Report whether the caller's event loop may have callbacks of this handler that are ready to run."""
        loop: Any = asyncio._get_running_loop()
        try:
            return loop is not None and any(h._context.get(_here, (None,))[0] is self for h in loop._ready)  # noqa: SLF001
        except (AttributeError, RuntimeError):  # it is another kind of loop, or a thread has added a callback
            return True

    def running(self) -> bool:
        """Report whether a branch neither waits nor has ended."""
        for branch in list(self._tasks.values()):
            task = branch.task and branch.task()
            if task and not (branch.waiting or task.done() or task.get_loop().is_closed() or stacks.task_joins(task, _waits)):
                return True
        threads = [t for t in _other_threads() if t.ident not in self._waiting_threads]
        root = self.root.thread if self.root.thread not in self._waiting_threads else 0
        if not threads and not root:
            return False
        frames = sys._current_frames()
        ours = [root, *(t.ident for t in threads if self._owns(t, frames.get(t.ident or 0)))]
        return any(ident in frames and not stacks.thread_joins(frames[ident]) for ident in ours)

    def _owns(self, thread: threading.Thread, frame: Any) -> bool:
        if not stacks.is_pool_thread(thread) and any(b.thread == thread.ident for b in self._used):
            return True
        return any((c.get(_here) or [None])[0] is self and not c.get(in_step) for c in stacks.job(thread, frame)[0])

    def settling_time(self) -> float:
        """Return for how long no branch must have been running before that is certain."""
        if self._concurrent:
            return QUIET
        return JOB_START if self.root.thread and any(map(stacks.is_pool_thread, _other_threads())) else 0.0


def _waits(context: Context) -> bool:
    known = context.get(_here)
    return bool(known and known[1].waiting)


def _other_threads() -> list[threading.Thread]:
    return [t for t in threading.enumerate() if not t.name.startswith("rowlock")]


class _Factory:
    """A task factory that adds the tasks that a handler creates to its branches."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner or (lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options))

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if (known := _here.get()) is None or in_step.get():
            return self._inner(loop, coroutine, **options)
        branches = known[0]
        branch = Branch()
        token = _here.set((branches, branch))
        try:
            task = self._inner(loop, coroutine, **options)
        finally:
            _here.reset(token)
        branches.add(branch, task)
        return task


_watched: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


def watch(loop: asyncio.AbstractEventLoop) -> None:
    """Follow the tasks that handlers create on a loop. The application's own task factory keeps working."""
    if loop not in _watched:
        _watched.add(loop)
        loop.set_task_factory(_Factory(loop.get_task_factory()))
