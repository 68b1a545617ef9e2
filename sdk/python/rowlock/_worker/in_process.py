"""The executor of `Worker.run`, whose handlers run in the worker's process and cannot be killed.

While a stuck handler's thread stays blocked, the worker postpones the task's retries without using up an attempt. After the stop
timeout, the grace period and 5 s more, it fails each retry that it receives. If the thread is blocked inside a step, the worker
postpones nothing.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

from rowlock import errors
from rowlock._attempt import read_task
from rowlock._failure_log import report_failure
from rowlock._http import Message
from rowlock._worker.executor import Events, Settings
from rowlock._worker.hosting import Application
from rowlock._worker.lease import Lease
from rowlock._worker.loop import Loop
from rowlock._worker.runner import Runner
from rowlock._worker.step_board import StepBoard

log = logging.getLogger("rowlock.worker")


class InProcessExecutor:
    """Implements `Executor`. A stuck handler keeps its thread but not its slot."""

    supervised = False

    def __init__(
        self, app: Application, loop: Loop, settings: Settings, *, board: StepBoard, max_stuck: int, announce: Callable[[], None]
    ) -> None:
        self.runner = Runner(
            app,
            board,
            on_outcome=partial(loop.post, self._on_outcome),
            on_progress=partial(loop.post, self._on_progress),
        )
        self.stuck: set[Lease] = set()
        self.leaks_threads = False  # over `max_stuck` cancelled calls are still running
        self.announce = announce
        self.flush = self.runner.flush
        self.running_steps = board.read
        self._settings = settings
        self._max_stuck = max_stuck
        self._on_failure = app.on_failure
        self._leases: dict[str, Lease] = {}  # by token, including the stuck ones

    def attach(self, dispatcher: Events) -> None:
        self._dispatcher = dispatcher

    def slots(self) -> int:
        return self._settings.concurrency

    def room(self) -> int:
        return self._settings.concurrency - len(self._leases) + len(self.stuck)

    def holder(self, token: str) -> Lease | None:
        return self._leases.get(token)

    def start(self, lease: Lease) -> bool:
        if self.room() <= 0:
            return False
        self._leases[lease.token] = lease
        self.runner.accept(lease.message)
        return True

    def stop(self, lease: Lease) -> None:
        self.runner.stop(lease.token, lease.cause)

    def cancel(self, lease: Lease) -> None:
        self.runner.cancel(lease.token)

    def force(self, lease: Lease) -> None:
        self.runner.force(lease.token)

    def abandon(self, lease: Lease, problem: str) -> None:
        self.stuck.add(lease)
        stack = self.runner.abandon(lease.token)
        if self.runner.has_suspended(lease.token):  # a step has timed out; its retry or compensation must not wait for the thread
            self._dispatcher.detach(lease)
        advice = "An exception is raised in it, but it cannot be killed in this process. The worker is unhealthy until it ends"
        self.report(lease, TimeoutError(f"{problem}. {advice}:\n{stack}"), serious=True)
        if (count := sum(s.cause == "timeout" for s in self.stuck)) > self._max_stuck:
            text = (
                f"{count} handlers are still running after their timeouts: restart this process, or use 'python -m rowlock worker'"
            )
            self._dispatcher.on_error(errors.RowlockError(text, reason="stuck_handlers"))

    def report(self, lease: Lease, error: Exception, serious: bool) -> None:
        if self._on_failure is not None:
            self._on_failure(read_task(lease.message), error)
        report_failure(lease.message, lease.cause, error, serious)

    def tick(self, stopping: bool) -> None:
        for token in self.runner.interrupt(self._settings.cleanup_timeout):
            self._dispatcher.on_interrupted(self._leases[token])

        stuck_threads = self.runner.stuck_threads(self._settings.stop_timeout)
        leaks_threads = stuck_threads > self._max_stuck
        if leaks_threads and not self.leaks_threads:
            log.error(
                "%d threads are stuck in cancelled calls, such as those of asyncio.to_thread, so the worker is "
                "unhealthy: restart this process, or use 'python -m rowlock worker'",
                stuck_threads,
            )
        self.leaks_threads = leaks_threads

    def terminate(self) -> None:
        pass

    def _on_outcome(self, outcome: Message) -> None:
        lease = self._leases.pop(outcome["token"])
        if lease.stuck:
            self.stuck.remove(lease)
            log.info("the stuck handler of %s has returned", lease)
        self._dispatcher.on_outcome(lease, outcome)

    def _on_progress(self, token: str, percent: int, message: str) -> None:
        if lease := self._leases.get(token):
            lease.session.set_progress(lease, percent, message)
