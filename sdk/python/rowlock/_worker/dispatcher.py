"""Decides when a worker's leased tasks start and stop.

The `Dispatcher` stands between a `Session`, which leases tasks from the servers and delivers their outcomes,
and an `Executor`, which runs handlers in this process or in child processes. Both report events through the
`on_*` methods on one thread, the loop, so the dispatcher needs no locks. `Dispatcher._step` is one pass of
that loop.

A lease is in one of these states:

- Queued: it waits in the `Backlog` for a slot, one of the places for a running handler.
- Blocked: it waits for an earlier attempt of its task to end, or for a process of its own.
- Running: the executor has it. A timeout, cancellation, lost lease or shutdown asks the handler to stop.
- Stuck: its handler has not stopped in time. The attempt is over and its slot is free, but it still runs.

A task that will not start here is released, which requeues it at once, or snoozed, which requeues it after a
delay. Neither uses up an attempt. A task that waits to restart after a crash is reported as crashed instead.
"""

from __future__ import annotations

import logging
import math
import threading
from collections import defaultdict
from collections.abc import Callable

from rowlock import _kind_warnings, errors
from rowlock._failures import is_unacceptable
from rowlock._http import Message
from rowlock._worker.backlog import Backlog
from rowlock._worker.executor import Executor, Settings
from rowlock._worker.heartbeat_process import HeartbeatProcess
from rowlock._worker.heartbeats import Surroundings
from rowlock._worker.lease import Cause, Ended, Holder, Lease, Start, name_tasks
from rowlock._worker.loop import Loop
from rowlock._worker.pace import Pace
from rowlock._worker.session import Session
from rowlock.client import Client
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.

# How often timeouts are checked, which is also their precision. An idle worker wakes 20 times a second.
TICK = 0.05

# How long handlers have to return once the grace period is over, as in the Go worker. Those that
# ignore the request for 3 s are interrupted, which leaves CLEANUP_WAIT for their `finally` blocks.
STOP_WAIT = 5.0
CLEANUP_WAIT = 2.0

# The least time for an exception to reach a stuck handler, however short the stop timeout is.
# The handler's thread must run to receive it, so this cannot be 0.
MIN_PATIENCE = 0.5

# A loop that was blocked this long may have lost the leases that it had not started. It is a tenth
# of the default session TTL: a false alarm only releases tasks, but a missed one runs them twice.
STALL = 3.0

# The delay of a task whose earlier attempt still runs here. If it were released, it would come straight back.
SNOOZE = 1.0

# The longest time that outcomes wait for a larger batch. They wait only while over half of the prefetched
# tasks are queued. Those last for about half of `pace.WINDOW`, which is this long.
LINGER = 0.01

# Bounds the memory for the IDs of tasks that need a process of their own. A task that is forgotten
# may share a process again.
MAX_SUSPECTS = 1000

# The message of the crash that is reported for a lease that was given up; see `on_lost_contact`.
LOST_CONTACT = "the worker lost contact with the servers, and stopped the handler"

# The message of the crash that is reported for a task that allows one death; see `on_killed`.
KILLED = "the worker killed the handler's process"


class Dispatcher:
    """Connects sessions to an executor. Its state belongs to the loop's thread.

    `stop_requests` returns 0 to keep running, 1 to stop, and more to skip the grace period.
    `helper` is a process that sends heartbeats while this one cannot, and reports its death.

    Invariants:
    - A lease is in at most one of `_backlog`, `_blocked` and `_running`. One that finishes while it
      waits stays in place, and `_try_start` drops it.
    - No attempt starts while `_running` has another attempt of its task.
    - A lease gets at most one outcome, because all outcomes pass through `_send`.
    - Once `_stopping` is set, it stays set, and no task starts.
    """

    def __init__(
        self,
        client: Client,
        settings: Settings,
        loop: Loop,
        executor: Executor,
        stop_requests: Callable[[], int],
        helper: HeartbeatProcess | None = None,
    ) -> None:
        self._client = client
        self._settings = settings
        self._loop = loop
        self._executor = executor
        self._stop_requests = stop_requests
        self._helper = helper
        self._sessions: list[Session] = []  # the last one leases tasks
        self._search: threading.Thread | None = None  # see `on_open`

        executor.attach(self)

        # A crash counts against the tasks that are reported as started. If no second process would survive
        # to report them, all tasks are reported when they are leased. A prefetched task could then be
        # blamed for a crash without having run, so such a worker does not prefetch.
        has_second_process = executor.supervised or helper is not None
        self._pace = Pace(executor.slots(), fixed=settings.prefetch if has_second_process else 0)

        # The leases, from their arrival until their outcomes are passed to their sessions.
        self._backlog = Backlog(self._pace)
        self._blocked: list[Lease] = []  # waiting for an earlier attempt to end, or for a process of their own
        self._running: dict[str, Lease] = {}  # by task ID, including stuck handlers
        self._outcomes: defaultdict[Holder, list[Ended]] = defaultdict(list)

        self._suspects: dict[str, None] = {}  # IDs of tasks that need a process of their own, oldest first
        self._started = 0  # the attempts that count toward `max_tasks`

        self._ticked_at = now()
        self._stalled_at = 0.0  # when the loop last resumed after being blocked for over STALL
        self._updated_at = 0.0  # when the sessions last received outcomes

        # Whether the worker stops, and why.
        self._stopping = False
        self._error: Exception | None = None
        self.drained = False
        self.reached_max_tasks = False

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
        """Open the session that leases tasks from now on. Earlier sessions stay listed until they have closed."""
        self._sessions = [s for s in self._sessions if not s.closed]
        worker = Surroundings(client=self._client, loop=self._loop, listener=self, read_steps=self._executor.running_steps)
        session = Session(worker, self._settings, supervised=self._executor.supervised, helper=self._helper)
        self._sessions.append(session)

    # Shutdown

    def _shut_down(self) -> None:
        """Wait for the handlers, then ask them to stop, and then interrupt them."""
        self._stopping = True
        for session in self._sessions:
            session.stop_leasing()

        active = self._active()
        if active:
            log.info("stopping: waiting for %d running tasks", len(active))
        self._wait_for_grace_period()

        for lease in self._active():
            self._request_stop(lease, "shutdown")
        self._wait_while_busy(STOP_WAIT - CLEANUP_WAIT)

        for lease in self._active():
            self._executor.force(lease)
        self._wait_while_busy(CLEANUP_WAIT)

        active = self._active()
        if active:
            log.warning("handlers did not stop, so other workers will run %s", name_tasks(active))

        # Closing the session would be the death of these tasks. The end of their process shows that they never began.
        if self._executor.supervised and any(lease.allows_one_death and not lease.began for lease in active):
            self._executor.terminate()
            self._wait_while_busy(CLEANUP_WAIT)

    def _wait_for_grace_period(self) -> None:
        """Let the handlers finish, for up to the grace period.

        If an operator is draining the worker, that period begins only when the worker is also asked to stop.
        """
        deadline = math.inf
        while self._busy() and now() < deadline:
            requests = self._stop_requests()
            if requests > 1:
                return
            is_limited = requests > 0 or not self.drained
            if is_limited and deadline == math.inf:
                deadline = now() + self._settings.grace_period
            self._step()

    def _wait_while_busy(self, limit: float) -> None:
        """Run the loop until nothing is left to wait for, or for `limit` seconds."""
        self._executor.flush()
        deadline = now() + limit
        while self._busy() and now() < deadline:
            self._step()

    def _active(self) -> list[Lease]:
        """Return the running leases that are not stuck."""
        return [lease for lease in self._running.values() if not lease.stuck]

    def _busy(self) -> bool:
        """Report whether a stopping worker has anything left to wait for."""
        if self._backlog or self._blocked or self._outcomes:
            return True
        for lease in self._running.values():
            is_awaited = not lease.stuck or now() < lease.cleanup_ends
            if is_awaited:
                return True
        return any(session.is_busy for session in self._sessions)

    # The loop

    def _step(self) -> None:
        """Handle events and timers, start tasks, and pass outcomes to the sessions."""
        longest_wait = LINGER if self._outcomes else TICK
        until_review = max(self._backlog.review_at - now(), 0.0)
        self._loop.run_once(min(longest_wait, until_review))

        time = now()
        if time - self._ticked_at >= TICK:
            self._tick(time)
        if time >= self._backlog.review_at:
            self._release_overdue(time)

        self._dispatch(time)
        if self._helper is not None:
            self._helper.flush()  # it must know a lease before the handler can crash this process
        self._executor.flush()

        self._update_sessions(time)

    def _update_sessions(self, time: float) -> None:
        """Hand over the outcomes and ask for more tasks, unless that can wait for a larger batch."""
        prefetch = self._pace.prefetch()
        has_enough_tasks = prefetch > 0 and len(self._backlog) > prefetch / 2
        if has_enough_tasks and time - self._updated_at < LINGER:
            return
        self._updated_at = time

        if self._has_run_max_tasks():
            self.reached_max_tasks = True
            self._stopping = True

        room = self._executor.room()
        wanted = self._wanted(room + prefetch)
        is_automatic = self._settings.prefetch is None  # it can drop to 0 while a long poll waits
        wanted_by_poll = self._wanted(room) if is_automatic else wanted
        current = self._sessions[-1]
        outcomes = self._outcomes.pop(current, [])
        current.update(outcomes, wanted, wanted_by_poll)

        while self._outcomes:
            retired, outcomes = self._outcomes.popitem()
            retired.update(outcomes)

    def _has_run_max_tasks(self) -> bool:
        """Report whether `max_tasks` attempts have started, and all of them are over."""
        limit = self._settings.max_tasks
        if not limit or self._started < limit:
            return False
        return not self._blocked and not self._active()

    def _wanted(self, room: int) -> int:
        """Return how many more tasks to lease to fill `room`. It is negative if too many are queued."""
        limit = self._settings.max_tasks
        if limit:
            remaining = limit - self._started - len(self._blocked)
            room = min(room, remaining)
        return room - len(self._backlog)

    def _tick(self, time: float) -> None:
        """Detect stalls, timeouts and stuck handlers."""
        if time - self._ticked_at > STALL:
            self._stalled_at = time
        self._ticked_at = time

        for lease in self._active():
            if time >= lease.deadline:
                lease.deadline = math.inf  # it times out only once
                self._request_stop(lease, "timeout")
            elif time >= lease.stuck_at:
                self._abandon(lease)
        self._executor.tick(self._stopping)

    # Starting tasks

    def _release_overdue(self, time: float) -> None:
        """Release the prefetched tasks that have waited too long, so that other workers can run them."""
        for lease in self._backlog.take_overdue(time, free_slots=self._executor.room()):
            self._pace.reset()
            self._release(lease)

    def _dispatch(self, time: float) -> None:
        """Fill the free slots, with blocked tasks first. A stopping worker releases all that wait."""
        blocked = self._blocked
        self._blocked = []
        for lease in blocked:
            self._try_start(lease, time)

        room = self._executor.room()
        while self._backlog and (room > 0 or self._stopping):
            if self._backlog.first.awaits_confirmation and not self._stopping:
                self._request_starts(room)
                return
            lease = self._backlog.take_first()
            started = self._try_start(lease, time)
            if started:
                room -= 1

    def _request_starts(self, room: int) -> None:
        """Ask the servers to store the starts of the next tasks that allow one death. The tasks keep their places meanwhile."""
        for lease in self._backlog.peek(room):
            if lease.awaits_confirmation and lease.start is Start.UNREPORTED:
                lease.session.request_start(lease)

    def _try_start(self, lease: Lease, time: float) -> bool:
        """Start a task and return True. Otherwise, the lease ends up finished or blocked."""
        if lease.finished:
            return False
        earlier = self._running.get(lease.task_id)

        # A cluster that starts from copied data directories can issue a token that a handler here still
        # uses. The servers could not tell the two leases apart, so stop that handler and release the new
        # lease. Its task comes back with another token.
        holder = self._executor.holder(lease.token)
        if holder is not None:
            self.on_revoked(holder, "lease_lost")
            lease.reissued = True

        # A lease from before a stall may have expired, and its task may be running elsewhere.
        may_be_lost = lease.requested_at < self._stalled_at
        is_late_restart = lease.dispatched and lease.is_late(time)
        if lease.reissued or may_be_lost or is_late_restart or self._stopping:
            self._release(lease)
            return False

        if earlier is not None:
            self._wait_behind(earlier, lease, time)
            return False

        started = self._executor.start(lease)
        if not started:
            self._wait_for_process(lease, time)
            return False

        self._running[lease.task_id] = lease
        self._started += 1
        self._pace.start(lease, time)
        lease.dispatched = True
        lease.crash = ""
        lease.session.mark_started(lease)
        return True

    def _wait_behind(self, earlier: Lease, lease: Lease, time: float) -> None:
        """Block a lease until the task's earlier attempt ends, or fail it if that attempt cannot be stopped."""
        # A supervisor can kill the handler. Without one, it gets as long as in a shutdown.
        give_up_at = earlier.stuck_at + self._settings.grace_period + STOP_WAIT
        if self._executor.supervised or time <= give_up_at:
            if lease.is_late(time):
                self._snooze(lease, "an earlier attempt is still running on its worker")
            else:
                self._blocked.append(lease)
            return

        worker_id = self._settings.info["worker_id"]
        error = RuntimeError(f"an earlier attempt is still running on {worker_id} and cannot be stopped")
        self._executor.report(lease, error, serious=False)
        self._finish(lease, failed={"message": str(error)})

    def _wait_for_process(self, lease: Lease, time: float) -> None:
        """Block a lease, or release a late one. A snooze would put its task behind the queue's backlog."""
        if lease.is_late(time):
            self._release(lease)
        else:
            self._blocked.append(lease)

    # Ending tasks

    def _release(self, lease: Lease) -> None:
        """Give a task back without a failure. If it is marked as unstarted, it also regains its place.

        If its process has crashed, that counts as a worker death. Otherwise, the next worker would know nothing of
        the crash, and would let the task share a process again.
        """
        if lease.crash:
            self._finish(lease, crashed=lease.crash)
        elif lease.can_undo:
            self._finish(lease, released=True, unstarted=True)
        else:
            self._finish(lease, released=True)

    def _snooze(self, lease: Lease, reason: str) -> None:
        """Postpone a task that has not started. Without a reason, a circuit breaker would count that as a success."""
        self._finish(lease, snoozed_seconds=SNOOZE, unreached=reason)

    def _finish(self, lease: Lease, **result: object) -> None:
        """End a lease with an outcome that has the fields in `result`."""
        self._send(lease, lease.outcome(**result))

    def _send(self, lease: Lease, outcome: Message) -> None:
        """Decide a lease's outcome, unless it has one, and queue it if the servers may accept it."""
        if lease.finished:
            return
        lease.finished = True

        completed = "completed" in outcome
        if lease.given_up and not completed:
            outcome = lease.outcome(crashed=LOST_CONTACT)
        elif lease.cause == "cancelled":
            return
        elif lease.cause == "lease_lost" and not completed:
            # A completion is worth sending: the lease may still exist if the servers were only unreachable.
            return
        self._outcomes[lease.session].append((lease, outcome))

    def _request_stop(self, lease: Lease, cause: Cause) -> None:
        """Ask a handler to stop. The first cause stays, but a later one can shorten the handler's time."""
        if not lease.cause:
            lease.cause = cause
            self._executor.stop(lease)

        if cause in ("timeout", "lease_lost"):  # another attempt may start elsewhere
            patience = self._settings.stop_timeout
        elif cause == "cancelled":
            patience = max(self._settings.stop_timeout, self._settings.grace_period)
        else:
            return  # a shutdown has its own deadlines
        lease.stuck_at = min(lease.stuck_at, now() + patience)

    def _abandon(self, lease: Lease) -> None:
        """Fail the attempt of a handler that has ignored the request to stop, and free its slot."""
        patience = min(self._settings.stop_timeout, self._settings.cleanup_timeout)
        lease.stuck = True
        lease.cleanup_ends = now() + max(patience, MIN_PATIENCE)

        problem = f"{lease.describe_cause()} and the handler did not stop"
        self._executor.abandon(lease, problem)
        self._pace.finish(lease, now())
        self._finish(lease, failed={"message": problem})

    # Events of the executor

    def on_outcome(self, lease: Lease, outcome: Message) -> None:
        """Handle the end of a handler. A `Runner` adds its duration to the outcome, as `took`."""
        self.detach(lease)
        took = outcome.pop("took", None)
        self._pace.finish(lease, now(), took)
        if "released" in outcome:
            self._note_release(lease, outcome)
        self._send(lease, outcome)
        if "hold_key" in outcome:  # a hold pauses the tasks with that key, but revokes no lease
            for held in self._backlog.take_key(lease.key):
                self._release(held)

    def _note_release(self, lease: Lease, outcome: Message) -> None:
        """Mark the release of a task that allows one death as unstarted if no child process has begun it, and log a shutdown's."""
        if lease.allows_one_death and self._executor.supervised and not lease.began:
            outcome["unstarted"] = True
        elif lease.cause == "shutdown" and lease.allows_one_death:
            log.warning("stopping: %s was interrupted, and becomes a dead letter, because it allows only one worker death", lease)
        elif lease.cause == "shutdown":
            log.info("stopping: %s was interrupted, and returns to its queue to run again", lease)

    def on_interrupted(self, lease: Lease) -> None:
        """Give a stuck handler that has got an exception time to clean up."""
        lease.cleanup_ends = max(lease.cleanup_ends, lease.stuck_at + self._settings.cleanup_timeout)

    def detach(self, lease: Lease) -> None:
        """Let later attempts of the task start."""
        if self._running.get(lease.task_id) is lease:
            del self._running[lease.task_id]

    def on_killed(self, leases: list[Lease]) -> None:
        """Handle tasks whose process the worker killed.

        A task that timed out fails. Others that have no outcome yet are released. They include bystanders,
        which were not asked to stop and only shared the process, unless they allow only one death and have begun.
        """
        stuck = name_tasks([lease for lease in leases if lease.stuck])
        problem = f"{KILLED}, because another task was stuck in it: {stuck}" if stuck else KILLED

        has_bystanders = any(not lease.cause for lease in leases)
        for lease in leases:
            may_recur = lease.stuck or lease.is_redelivered
            if has_bystanders and may_recur:
                self._suspect(lease)  # so that killing it again does not affect other tasks

            if lease.cause == "timeout" and not lease.stuck:
                error = TimeoutError(lease.describe_cause())
                self._executor.report(lease, error, serious=False)
                self.on_outcome(lease, lease.outcome(failed={"message": str(error)}))
            elif lease.allows_one_death and lease.began and not lease.cause:
                self._count_death(lease, problem)
            else:
                self.on_outcome(lease, lease.outcome(released=True))

    def on_crashed(self, leases: list[Lease], problem: str) -> None:
        """Handle tasks whose process died.

        The death counts against a task that ran alone, or that allows only one and has begun. One that allows
        only one and has not begun is released. Each other task runs again in isolation.
        """
        if len(leases) == 1 and not leases[0].stuck:
            self._count_death(leases[0], problem)
            return

        asked_to_stop = [lease for lease in leases if lease.cause]
        self.on_killed(asked_to_stop)
        for lease in leases:
            if lease.cause:
                continue
            if not lease.allows_one_death:
                self._restart_isolated(lease, problem)
            elif lease.began:
                self._count_death(lease, problem)
            else:
                self.on_outcome(lease, lease.outcome(released=True))

    def _count_death(self, lease: Lease, problem: str) -> None:
        """End a running attempt as crashed."""
        self._executor.report(lease, ChildProcessError(problem), serious=True)
        self.on_outcome(lease, lease.outcome(crashed=problem))

    def _restart_isolated(self, lease: Lease, problem: str) -> None:
        """Undo the start of an attempt, and let it wait for a process of its own."""
        del self._running[lease.task_id]
        self._started -= 1
        self._pace.finish(lease, now())

        lease.isolate = True
        lease.crash = problem
        # The handler may have recorded durable steps, so the next run must fetch them from the servers.
        lease.message["journal"] = {"more": True}
        lease.message["restarted"] = True
        self._blocked.append(lease)
        self._suspect(lease)  # in case the lease is lost, so that the servers do not learn of the crash

    def _suspect(self, lease: Lease) -> None:
        """Give the task's later leases a process of their own."""
        self._suspects[lease.task_id] = None
        if len(self._suspects) > MAX_SUSPECTS:
            oldest = next(iter(self._suspects))
            del self._suspects[oldest]

    # Events of the sessions: see `Listener`

    def on_open(self) -> None:
        """Announce the worker and, once, search its queues for tasks under `Settings.plain_names`.

        The worker does not run such tasks, so it warns of them. The search makes requests, so it has its own
        thread.
        """
        self._executor.announce()

        names = self._settings.plain_names
        if names and self._search is None:
            queues = [entry["queue"] for entry in self._settings.info["queues"]]
            self._search = threading.Thread(
                target=_kind_warnings.warn_of_waiting,
                args=(self._client.pages, queues, names),
                name="rowlock-search",
                daemon=True,
            )
            self._search.start()

    def on_leases(self, session: Holder, leases: list[Lease]) -> None:
        """Queue new leases for the next `_dispatch`."""
        session.mark_seen(len(leases))
        time = now()
        handler_time = self._pace.handler_time(time)
        for lease in leases:
            if lease.task_id in self._suspects:
                lease.isolate = True
            lease.handler_time = handler_time
            self._backlog.add(lease, time)

    def on_confirmed(self, leases: list[Lease]) -> None:
        """Let the next `_dispatch` start tasks whose starts the servers have stored."""
        for lease in leases:
            lease.start = Start.CONFIRMED

    def on_lost_contact(self, lease: Lease) -> None:
        """Give up a task that allows only one worker death, because the servers are unreachable.

        If it has started, it must not run again, so `_send` reports any outcome but a completion as a crash.
        """
        if self._running.get(lease.task_id) is lease:
            if not lease.finished:
                lease.given_up = True
            self._request_stop(lease, "lease_lost")
        else:
            self._release(lease)

    def on_revoked(self, lease: Lease, cause: Cause) -> None:
        """Stop the handler of a lease that the servers have ended, or keep it from starting."""
        if cause == "lease_lost":  # its token may now belong to another lease
            lease.given_up = False
        if self._running.get(lease.task_id) is lease:
            self._request_stop(lease, cause)
        else:
            self._release(lease)

    def on_cancelling(self, lease: Lease) -> None:
        """Pass a graceful cancellation on to the handler, if it is running."""
        if self._running.get(lease.task_id) is lease:
            self._executor.cancel(lease)

    def on_refused(self, lease: Lease, outcome: Message, error: errors.RowlockError) -> None:
        """Log an outcome that the servers refused, unless that is expected after a stop or a release."""
        if is_unacceptable(error):
            invalid = errors.InvalidError(f"the outcome was refused: {error}")
            self._executor.report(lease, invalid, serious=True)
        elif lease.cause == "timeout" and "completed" in outcome:
            late = TimeoutError(f"the handler returned after the timeout of {lease.timeout:g} s")
            self._executor.report(lease, late, serious=False)
        elif not lease.cause and not lease.crash and "released" not in outcome:
            log.warning("the outcome of %s was refused: %s", lease, error)

    def on_retired(self, session: Holder) -> None:
        """Replace the current session when it can lease no more tasks."""
        if session is self._sessions[-1] and not self._stopping:
            self._open_session()

    def on_drain(self) -> None:
        """Begin a shutdown at an operator's request."""
        if not self._stopping:
            self.drained = True
            self._stopping = True

    def on_empty(self) -> None:
        """Begin a shutdown because no task is left; see `Settings.until_empty`."""
        self._stopping = True

    def on_error(self, error: Exception) -> None:
        """Begin a shutdown, after which `run` raises the first error."""
        if self._error is None:
            self._error = error
        self._stopping = True
