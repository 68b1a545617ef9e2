"""Decides when leased tasks start and stop. An executor runs them, in this process or in child processes."""

from __future__ import annotations

import logging
import math
import threading
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from rowlock import _kinds, errors
from rowlock._failures import is_unacceptable
from rowlock._heartbeat_process import HeartbeatProcess
from rowlock._http import Message
from rowlock._loop import Loop
from rowlock._pace import Pace
from rowlock._session import Lease, Session
from rowlock.client import Client
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
TICK = 0.05
STOP_WAIT = 5.0  # for handlers that were told to stop after the grace period
CLEANUP_WAIT = 2.0  # the end of that wait, for the `finally` blocks of handlers that had to be interrupted
MIN_PATIENCE = 0.5  # for an exception to reach a stuck handler, however short the stop timeout is
STALL = 3.0  # a loop that was blocked this long may have lost the leases it had not started
MIN_REVIEW = 0.002  # until the prefetched tasks are checked again
SNOOZE = 1.0  # for a task that cannot start here yet
LINGER = 0.01  # longest time that outcomes wait for a larger batch while enough tasks are prefetched
MAX_SUSPECTS = 1000  # remembered IDs of tasks that need a process of their own

LOST_CONTACT = "the worker lost contact with the servers, and stopped the handler"


@dataclass(frozen=True)
class Settings:
    """The part of a worker's settings that does not depend on the application's code."""

    info: Message
    concurrency: int
    grace_period: float
    stop_timeout: float
    cleanup_timeout: float
    until_empty: bool
    max_tasks: int
    prefetch: bool
    plain_names: list[str]
    """Of the qualified tasks that declare no aliases."""


class Executor(Protocol):
    """Runs handlers and reports to the dispatcher that it is attached to. All methods are called on the loop."""

    supervised: bool
    """Whether this process survives a handler that crashes."""

    def attach(self, dispatcher: Dispatcher) -> None:
        """Set the receiver of outcomes and progress."""

    def announce(self) -> None:
        """Report that the servers know the worker."""

    def slots(self) -> int:
        """Return how many tasks can run at once."""

    def room(self) -> int:
        """Return how many more tasks can start now."""

    def holder(self, token: str) -> Lease | None:
        """Return the lease whose handler runs under a token. No other lease with that token may start."""

    def start(self, lease: Lease) -> bool:
        """Start the task at the next `flush`, or return False if it cannot start now."""

    def stop(self, lease: Lease) -> None:
        """Ask the handler to stop, for `lease.cause`."""

    def cancel(self, lease: Lease) -> None:
        """Tell the handler that a graceful cancellation waits to be delivered."""

    def force(self, lease: Lease) -> None:
        """Raise an exception in a handler that ignored the request to stop."""

    def abandon(self, lease: Lease, problem: str) -> None:
        """Log a handler that ignored the request to stop, and raise an exception in it. Its slot becomes free."""

    def report(self, lease: Lease, error: Exception, serious: bool) -> None:
        """Log a failure that the handler did not raise, through the application's logging."""

    def flush(self) -> None:
        """Carry out what was requested since the last call."""

    def tick(self, stopping: bool) -> None:
        """Do periodic work."""

    def terminate(self) -> None:
        """Kill the handlers that are still running, if possible."""


class Dispatcher:
    """Connects sessions to an executor. `stop_requests` returns 0 to keep running, 1 to stop, and more to skip the grace period."""

    def __init__(
        self, client: Client, settings: Settings, loop: Loop, executor: Executor,
        stop_requests: Callable[[], int], helper: HeartbeatProcess | None = None,
    ) -> None:  # fmt: skip
        self.drained = self.reached_max_tasks = False
        self._client, self._settings, self._loop, self._executor = client, settings, loop, executor
        self._stop_requests, self._helper = stop_requests, helper
        self._sessions: list[Session] = []  # the last one leases tasks
        self._queued: deque[Lease] = deque()  # waiting for a slot
        self._blocked: list[Lease] = []  # waiting for an earlier attempt to end, or for a process of their own
        self._running: dict[str, Lease] = {}  # by task ID, including stuck handlers
        self._outcomes: defaultdict[Session, list[tuple[Lease, Message]]] = defaultdict(list)
        self._suspects: dict[str, None] = {}
        self._started = 0
        self._review_at = math.inf  # when a prefetched task may be overdue
        self._ticked_at = now()
        self._stalled_at = 0.0
        self._updated_at = 0.0  # when the sessions last received outcomes
        self._stopping = False
        self._error: Exception | None = None
        self._search: threading.Thread | None = None  # for tasks that wait under plain names
        executor.attach(self)
        # Without a second process, starts are reported when tasks are leased, so none may wait.
        prefetches = settings.prefetch and (executor.supervised or helper is not None)
        self._pace = Pace(executor.slots(), None if prefetches else 0)

    def run(self) -> None:
        """Run tasks until the worker stops."""
        try:
            self._open_session()
            while not self._stopping and not self._stop_requests():
                self._step()
            self._shut_down()
        finally:
            self._executor.terminate()  # before the leases end, so that no task runs here and elsewhere
            for session in self._sessions:
                session.close()
            if self._search is not None:
                self._search.join(CLEANUP_WAIT)
        if self._error is not None:
            raise self._error

    def stop(self) -> None:
        """Begin a graceful shutdown."""
        self._stopping = True

    def _open_session(self) -> None:
        self._sessions = [s for s in self._sessions if not s.closed]
        session = Session(
            self._client, self._settings.info, self._loop, self,
            until_empty=self._settings.until_empty, supervised=self._executor.supervised, helper=self._helper,
        )  # fmt: skip
        self._sessions.append(session)

    def _shut_down(self) -> None:
        self._stopping = True
        for session in self._sessions:
            session.stop_leasing()
        if active := self._active():
            log.info("stopping: waiting for %d running tasks", len(active))
        deadline = math.inf
        while self._busy() and now() < deadline and self._stop_requests() < 2:
            if deadline == math.inf and (not self.drained or self._stop_requests()):  # a drain has no time limit
                deadline = now() + self._settings.grace_period
            self._step()
        for lease in self._active():
            self._request_stop(lease, "shutdown")
        self._wait_while_busy(STOP_WAIT - CLEANUP_WAIT)
        for lease in self._active():
            self._executor.force(lease)
        self._wait_while_busy(CLEANUP_WAIT)
        if active := self._active():
            log.warning("handlers did not stop, so other workers will run %s", ", ".join(map(str, active[:16])))

    def _wait_while_busy(self, limit: float) -> None:
        self._executor.flush()
        deadline = now() + limit
        while self._busy() and now() < deadline:
            self._step()

    def _active(self) -> list[Lease]:
        return [lease for lease in self._running.values() if not lease.stuck]

    def _busy(self) -> bool:
        awaited = any(not lease.stuck or now() < lease.cleanup_ends for lease in self._running.values())
        waiting = self._queued or self._blocked
        return bool(awaited or waiting or self._outcomes or any(s.undelivered or s.has_unseen for s in self._sessions))

    def _step(self) -> None:
        until_review = max(self._review_at - now(), 0.0)
        self._loop.run_once(min(LINGER if self._outcomes else TICK, until_review))
        if (time := now()) - self._ticked_at >= TICK:
            self._tick(time)
        if time >= self._review_at:
            self._return_overdue(time)
        self._dispatch(time)
        if self._helper is not None:
            self._helper.flush()  # it must know a lease before the handler can crash this process
        self._executor.flush()
        prefetch = self._pace.prefetch()
        if 0 < prefetch < 2 * len(self._queued) and time - self._updated_at < LINGER:
            return
        self._updated_at = time
        current = self._sessions[-1]
        room = self._executor.room()
        current.update(self._outcomes.pop(current, []), self._wanted(room + prefetch), self._wanted(room))
        while self._outcomes:
            session, outcomes = self._outcomes.popitem()
            session.update(outcomes)

    def _wanted(self, room: int) -> int:
        if limit := self._settings.max_tasks:
            room = min(room, limit - self._started - len(self._blocked))
            if self._started >= limit and not self._blocked and not self._active():
                self.reached_max_tasks = self._stopping = True
        return room - len(self._queued)

    def _tick(self, time: float) -> None:
        elapsed, self._ticked_at = time - self._ticked_at, time
        if elapsed > STALL:
            self._stalled_at = time
        for lease in self._active():
            if time >= lease.deadline:
                lease.deadline = math.inf
                self._request_stop(lease, "timeout")
            elif time >= lease.stuck_at:
                self._abandon(lease)
        self._executor.tick(self._stopping)

    def _return_overdue(self, time: float) -> None:
        """Return the prefetched tasks that have waited too long. Later tasks go with them if that keeps their order."""
        self._review_at = math.inf
        returned = False
        free_slots = self._executor.room()  # the first tasks are about to take them
        for position in range(len(self._queued)):
            lease = self._queued.popleft()
            is_overdue = position >= free_slots and self._pace.patience(lease, time) <= 0
            if is_overdue or (returned and lease.can_undo):
                returned = True
                self._pace.reset()
                self._release(lease)
            else:
                self._enqueue(lease, time)

    def _enqueue(self, lease: Lease, time: float) -> None:
        self._queued.append(lease)
        wait = max(self._pace.patience(lease, time), MIN_REVIEW)
        self._review_at = min(self._review_at, time + wait)

    def _dispatch(self, time: float) -> None:
        blocked, self._blocked = self._blocked, []
        for lease in blocked:
            self._try_start(lease, time)
        room = self._executor.room()
        while self._queued and (room > 0 or self._stopping):
            room -= self._try_start(self._queued.popleft(), time)

    def _try_start(self, lease: Lease, time: float) -> bool:
        if lease.finished:
            return False
        earlier = self._running.get(lease.task_id)
        # A cluster that starts from copied directories issues tokens again. A released task returns with another one.
        if (holder := self._executor.holder(lease.token)) is not None:
            self.on_revoked(holder, "lease_lost")
            lease.reissued = True
        if lease.reissued or self._stopping or lease.requested_at < self._stalled_at:
            self._release(lease)
        elif earlier is None and self._executor.start(lease):
            self._running[lease.task_id] = lease
            self._started += 1
            self._pace.start(lease, time)
            lease.dispatched = True
            lease.session.mark_started(lease)
            return True
        elif earlier and not self._executor.supervised and time > earlier.stuck_at + self._settings.grace_period + STOP_WAIT:
            error = RuntimeError(f"an earlier attempt is still running on {self._settings.info['worker_id']} and cannot be stopped")
            self._executor.report(lease, error, serious=False)
            self._finish(lease, failed={"message": str(error)})
        elif time - lease.received_at > lease.timeout / 10:
            self._finish(lease, snoozed_seconds=SNOOZE)
        else:
            self._blocked.append(lease)
        return False

    def _release(self, lease: Lease) -> None:
        if lease.can_undo:
            self._finish(lease, released=True, unstarted=True)
        else:
            self._finish(lease, released=True)

    def _finish(self, lease: Lease, **result: object) -> None:
        self._send(lease, lease.outcome(**result))

    def _send(self, lease: Lease, outcome: Message) -> None:
        if not lease.finished:
            lease.finished = True
            if lease.given_up and "completed" not in outcome:
                self._outcomes[lease.session].append((lease, lease.outcome(crashed=LOST_CONTACT)))
            # A lease that seemed lost may still exist if the servers were unreachable, so a completion is worth sending.
            elif lease.cause != "cancelled" and (lease.cause != "lease_lost" or "completed" in outcome):
                self._outcomes[lease.session].append((lease, outcome))

    def _request_stop(self, lease: Lease, cause: str) -> None:
        if not lease.cause:
            lease.cause = cause
            self._executor.stop(lease)
        if cause in ("timeout", "lease_lost"):  # another attempt may start elsewhere
            lease.stuck_at = min(lease.stuck_at, now() + self._settings.stop_timeout)
        elif cause == "cancelled":
            lease.stuck_at = min(lease.stuck_at, now() + max(self._settings.stop_timeout, self._settings.grace_period))

    def _abandon(self, lease: Lease) -> None:
        patience = min(self._settings.stop_timeout, self._settings.cleanup_timeout)
        lease.stuck, lease.cleanup_ends = True, now() + max(patience, MIN_PATIENCE)
        problem = {"cancelled": "the task was cancelled", "lease_lost": "the lease was lost"}.get(lease.cause)
        problem = f"{problem or f'the attempt timed out after {lease.timeout:g} s'} and the handler did not stop"
        self._executor.abandon(lease, problem)
        self._pace.finish(lease, now())
        self._finish(lease, failed={"message": problem})

    # Events of the executor

    def on_outcome(self, lease: Lease, outcome: Message) -> None:
        """Handle the end of a handler. A `Runner` adds its duration to the outcome, as `took`."""
        self.detach(lease)
        self._pace.finish(lease, now(), outcome.pop("took", None))
        self._send(lease, outcome)
        if "hold_key" in outcome:
            self._release_key(lease.key)

    def _release_key(self, key: tuple[str, str]) -> None:
        """Release the prefetched tasks of a key that is now held. The servers do not revoke their leases."""
        queued, self._queued = self._queued, deque()
        for lease in queued:
            if lease.key == key:
                self._release(lease)
            else:
                self._queued.append(lease)

    def on_interrupted(self, lease: Lease) -> None:
        """Give a stuck handler that has got an exception time to clean up."""
        lease.cleanup_ends = max(lease.cleanup_ends, lease.stuck_at + self._settings.cleanup_timeout)

    def detach(self, lease: Lease) -> None:
        """Let later attempts of the task start."""
        if self._running.get(lease.task_id) is lease:
            del self._running[lease.task_id]

    def on_killed(self, leases: list[Lease]) -> None:
        """Handle tasks whose process the worker killed. Those that were not the reason keep their attempt."""
        shared = not all(lease.cause for lease in leases)
        for lease in leases:
            if shared and (lease.stuck or lease.message.get("redelivered")):
                self._suspect(lease)  # so that the same tasks do not meet again
            if lease.cause == "timeout" and not lease.stuck:
                error = TimeoutError(f"the attempt timed out after {lease.timeout:g} s")
                self._executor.report(lease, error, serious=False)
                self.on_outcome(lease, lease.outcome(failed={"message": str(error)}))
            else:
                self.on_outcome(lease, lease.outcome(released=True))

    def on_crashed(self, leases: list[Lease], problem: str) -> None:
        """Handle tasks whose process died. A task is blamed only if it ran alone; otherwise each runs again in isolation."""
        if len(leases) == 1 and not leases[0].stuck:
            self._executor.report(leases[0], ChildProcessError(problem), serious=True)
            self.on_outcome(leases[0], leases[0].outcome(crashed=problem))
            return
        self.on_killed([lease for lease in leases if lease.cause])
        for lease in leases:
            if not lease.cause:
                del self._running[lease.task_id]
                self._started -= 1
                self._pace.finish(lease, now())
                lease.isolate = True
                lease.message |= {"journal": {"more": True}, "restarted": True}  # the handler may have recorded steps
                self._blocked.append(lease)
                self._suspect(lease)  # in case it is snoozed and leased again

    def _suspect(self, lease: Lease) -> None:
        self._suspects[lease.task_id] = None
        if len(self._suspects) > MAX_SUSPECTS:
            del self._suspects[next(iter(self._suspects))]

    # Events of the sessions: see `Listener`

    def on_open(self) -> None:
        self._executor.announce()
        if self._search is None and (names := self._settings.plain_names):
            arguments = self._client.pages, [q["queue"] for q in self._settings.info["queues"]], names
            self._search = threading.Thread(target=_kinds.warn_of_waiting, args=arguments, name="rowlock-search", daemon=True)
            self._search.start()

    def on_leases(self, session: Session, leases: list[Lease]) -> None:
        session.seen += len(leases)
        time = now()
        handler_time = self._pace.handler_time(time)
        for lease in leases:
            lease.isolate |= lease.task_id in self._suspects
            lease.handler_time = handler_time
            self._enqueue(lease, time)

    def on_lost_contact(self, lease: Lease) -> None:
        if self._running.get(lease.task_id) is lease:
            lease.given_up |= not lease.finished
            self._request_stop(lease, "lease_lost")
        else:
            self._release(lease)

    def on_revoked(self, lease: Lease, cause: str) -> None:
        if cause == "lease_lost":  # its token may now belong to another lease
            lease.given_up = False
        if self._running.get(lease.task_id) is lease:
            self._request_stop(lease, cause)
        else:
            self._release(lease)

    def on_cancelling(self, lease: Lease) -> None:
        if self._running.get(lease.task_id) is lease:
            self._executor.cancel(lease)

    def on_refused(self, lease: Lease, outcome: Message, error: errors.RowlockError) -> None:
        if is_unacceptable(error):
            self._executor.report(lease, errors.InvalidError(f"the outcome was refused: {error}"), serious=True)
        elif lease.cause == "timeout" and "completed" in outcome:
            self._executor.report(
                lease, TimeoutError(f"the handler returned after the timeout of {lease.timeout:g} s"), serious=False
            )
        elif not lease.cause and "released" not in outcome:
            log.warning("the outcome of %s was refused: %s", lease, error)

    def on_retired(self, session: Session) -> None:
        if session is self._sessions[-1] and not self._stopping:
            self._open_session()

    def on_drain(self) -> None:
        if not self._stopping:
            self.drained = self._stopping = True

    def on_empty(self) -> None:
        self._stopping = True

    def on_error(self, error: Exception) -> None:
        self._error = self._error or error
        self._stopping = True
