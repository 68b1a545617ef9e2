"""Follows the threads and asyncio tasks of a handler: which are running, and which have evidently seen an error."""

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

    __slots__ = ("future", "parent", "seen", "task", "thread", "waiting")

    def __init__(self, parent: Branch | None, seen: frozenset[Delivery] = frozenset()) -> None:
        self.parent, self.seen = parent, seen
        self.task: weakref.ref[asyncio.Task[Any]] | None = None
        self.thread = 0
        self.future: asyncio.Task[Any] | Future[Any] | None = None  # once the branch has used the journal
        self.waiting = 0


class Delivery:
    """An error that was raised in a branch."""

    def __init__(self, branch: Branch, error: BaseException, awaited: bool) -> None:
        self.branch, self.error = branch, error
        self.awaited = awaited
        """The branch is a thread, and its parent was waiting for threads to end."""
        self.followed = False
        """An operation has evidently followed the error."""


class Branches:
    """The branches of one attempt. Entering it makes the caller the first."""

    def __init__(self, task: asyncio.Task[Any] | None = None) -> None:
        self.root = Branch(None)
        self.deliveries: list[Delivery] = []
        """Those that no operation has followed."""
        self._tasks: dict[int, Branch] = {}
        self._used: list[Branch] = []  # the branches other than the root that have used the journal
        self._waiting_threads: list[int] = []
        self._concurrent = False
        if task is None:
            self.root.thread = threading.get_ident()
        else:
            self.root.task, self._tasks[id(task)] = weakref.ref(task), self.root
            watch(task.get_loop())

    def __enter__(self) -> None:
        self._token = _here.set((self, self.root))

    def __exit__(self, *_: object) -> None:
        _here.reset(self._token)
        del self._token  # it refers to the context

    def here(self) -> Branch:
        """Return the caller's branch."""
        known = _here.get()
        inherited = known[1] if known and known[0] is self else self.root
        if (loop := asyncio._get_running_loop()) is not None and (task := asyncio.current_task(loop)) is not None:
            branch = self._tasks.get(id(task)) or self._adopt(task, inherited)
            if branch.future is None and branch is not self.root:
                self._use(branch, task)
            return branch
        thread = threading.get_ident()
        if thread == self.root.thread:
            self._used = [b for b in self._used if b.task or not (b.future and b.future.done())]  # it may have read their errors
            return self.root
        if inherited.task is not None or inherited.thread == thread:
            return inherited
        own = {d for d in self.deliveries if d.branch is inherited}
        branch = Branch(inherited, inherited.seen | own)
        branch.thread = thread
        self._use(branch, stacks.job(threading.current_thread(), sys._getframe())[1])
        _here.set((self, branch))
        return branch

    def _use(self, branch: Branch, future: asyncio.Task[Any] | Future[Any] | None) -> None:
        branch.future, self._concurrent = future, True
        self._used.append(branch)

    def _adopt(self, task: asyncio.Task[Any], parent: Branch) -> Branch:
        """Add a task whose creation was not seen, such as one of a loop that a sync handler runs."""
        watch(task.get_loop())
        for other in asyncio.all_tasks() if threading.get_ident() == parent.thread else [task]:
            if id(other) not in self._tasks:
                self._add(Branch(parent, self._seen_by(parent)), other)
        return self._tasks[id(task)]

    def _add(self, branch: Branch, task: asyncio.Task[Any]) -> None:
        tasks, key = self._tasks, id(task)
        branch.task, tasks[key] = weakref.ref(task, lambda _: tasks.pop(key, None)), branch

    # Errors

    def deliver(self, error: BaseException) -> Delivery:
        """Note an error that is about to be raised in the caller."""
        branch = self.here()
        parent = branch.parent if branch.task is None else None
        delivery = Delivery(branch, error, bool(parent and stacks.thread_joins(sys._current_frames().get(parent.thread))))
        self.deliveries.append(delivery)
        return delivery

    def follow(self) -> None:
        """Mark the errors that the caller's next operation evidently follows."""
        branch = self.here()
        if self.deliveries:
            for delivery in self._seen_by(branch):
                delivery.followed = True
            self.deliveries = [d for d in self.deliveries if not d.followed]

    def _seen_by(self, caller: Branch) -> frozenset[Delivery]:
        if not self.deliveries:
            return frozenset()
        handled = {id(e) for e in stacks.causes(sys.exc_info()[1], context=True)}
        return frozenset(d for d in list(self.deliveries) if d in caller.seen or id(d.error) in handled or _joined(caller, d))

    def uncaught(self) -> Iterator[BaseException]:
        """Yield the errors that have ended a branch, and that the handler can only get after a wait."""
        blocked = self.root.thread and stacks.thread_joins(sys._current_frames().get(self.root.thread)) == "result"
        for branch in list(self._used):
            future = branch.future
            unread = future and future.done() and (branch.task or blocked) and not stacks.was_retrieved(future)
            if future and unread and (error := future.exception()):
                yield error

    # Activity

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Count the caller as waiting."""
        branch, thread = self.here(), 0 if asyncio._get_running_loop() else threading.get_ident()
        branch.waiting += 1
        self._waiting_threads.append(thread)
        try:
            yield
        finally:
            branch.waiting -= 1
            self._waiting_threads.remove(thread)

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


def _joined(caller: Branch, delivery: Delivery) -> bool:
    """Report whether the caller is the branch of an error, or an ancestor that has waited for that branch to end."""
    branch: Branch | None = delivery.branch
    while branch is not None and branch is not caller:
        if branch.task is None:
            if not delivery.awaited:
                return False
        elif (task := branch.task()) is not None and not (task.done() and stacks.was_retrieved(task)):
            return False
        branch = branch.parent
    return branch is caller


class _Factory:
    """A task factory that adds the tasks that a handler creates to its branches."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner or (lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options))

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if (known := _here.get()) is None or in_step.get():
            return self._inner(loop, coroutine, **options)
        branches = known[0]
        parent = branches._tasks.get(id(asyncio.current_task(loop)), known[1])
        branch = Branch(parent, branches._seen_by(parent))
        token = _here.set((branches, branch))
        try:
            task = self._inner(loop, coroutine, **options)
        finally:
            _here.reset(token)
        if id(task) not in branches._tasks:  # an eager task may have been adopted
            branches._add(branch, task)
        return task


_watched: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


def watch(loop: asyncio.AbstractEventLoop) -> None:
    """Follow the tasks that handlers create on a loop. The application's own task factory keeps working."""
    if loop not in _watched:
        _watched.add(loop)
        loop.set_task_factory(_Factory(loop.get_task_factory()))
