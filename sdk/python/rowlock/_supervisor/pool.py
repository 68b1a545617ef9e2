"""The executor of the worker command: child processes that are replaced when they crash, hang or reach a limit."""

from __future__ import annotations

import argparse
import logging
import math
import subprocess
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from rowlock._failure_log import report_failure
from rowlock._supervisor import launch, messages
from rowlock._supervisor.process import EXIT_TIMEOUT, Process, State, describe_exit
from rowlock._supervisor.template import Copy, Template
from rowlock._worker.dispatcher import TICK
from rowlock._worker.executor import Events, Settings
from rowlock._worker.lease import Lease, name_tasks
from rowlock._worker.loop import Loop
from rowlock._worker.step_board import Step
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
MIN_RESTART_DELAY = 0.5
MAX_RESTART_DELAY = 10.0
KILL_WAIT = 1.0  # for a killed process to end
CLOSE_TICK = 0.01  # between the checks of a pool that waits for its children to exit

MIN_ISOLATED = 4  # processes for suspected tasks that may exist by default, even in a smaller pool
MAX_REPORTS = 1000  # failures that wait for a child to log them


class StartupError(Exception):
    """The application failed to load. The child has printed why."""

    def __init__(self, status: int, in_launcher: bool) -> None:
        super().__init__(f"the worker process {describe_exit(status)} during startup")
        self.status = status
        self.in_launcher = in_launcher
        """Whether it ended before it reached the worker command, unlike this process."""


class _Restarts:
    """Paces the starts of children. The delay doubles with each failure, until a child becomes ready."""

    def __init__(self) -> None:
        self.delay = 0.0
        self.due_at = 0.0
        self.is_failing = False  # the latest start has failed
        self.last_error: StartupError | None = None  # stays after a later success

    def postpone(self) -> None:
        self.delay = min(max(self.delay * 2, MIN_RESTART_DELAY), MAX_RESTART_DELAY)
        self.due_at = now() + self.delay

    def fail(self) -> None:
        self.is_failing = True
        self.postpone()

    def succeed(self) -> None:
        self.is_failing = False
        self.delay = 0.0


class ProcessPool:
    """Implements `Executor` with shared processes, plus isolated ones for tasks that may have crashed a process.

    `options` are those of the worker command. `open` must return before a dispatcher is attached.

    Invariants:
    - A token is in `_owners` exactly while it is in the leases of that child.
    - `_active` is the sum of the children's `active`.
    """

    supervised = True

    def __init__(self, loop: Loop, options: argparse.Namespace) -> None:
        self._loop = loop
        self._options = options
        self._size: int = options.processes
        self._max_tasks_per_child: float = options.max_tasks_per_child or math.inf
        self._max_isolated: int = options.max_isolated or max(self._size, MIN_ISOLATED)
        self.quota: float = math.inf
        """Tasks after which a shared child gets no more, without being replaced."""

        self._children: list[Process] = []
        self._template: Template | None = None
        self._restarts = _Restarts()
        self._ready: messages.Ready | None = None  # from the first child that became ready
        self._dispatcher: Events | None = None
        self._concurrency = 0  # of each child
        self._announced = False
        self._stopping = False

        self._owners: dict[str, Process] = {}  # by token
        self._active = 0  # running tasks, without stuck ones
        self._want_isolated = 0  # tasks that found no isolated process since the last flush
        self._reserved = 0  # slots for those of them whose processes are starting
        self._reports: deque[messages.Report] = deque(maxlen=MAX_REPORTS)

    def open(self, cancelled: Callable[[], object]) -> messages.Ready | None:
        """Start the children and wait for all of them, so that the first tasks are spread evenly. One is enough if others fail."""
        while len(self._shared()) < (1 if self._restarts.last_error else self._size):
            self.tick(stopping=False)
            self.flush()
            if cancelled():
                return None
            if self._restarts.last_error is not None and not self._children:
                raise self._restarts.last_error
            self._loop.run_once(TICK)
        return self._ready

    def close(self, drained: bool = False) -> None:
        """Let the children run their stop hooks and exit; kill those that cannot."""
        self._stopping = True
        self.terminate()
        self.flush()
        for child in self._children:
            if child.state is State.STARTING:
                child.kill()
            elif child.is_working:
                child.ask_to_exit(drained=drained)

        while self._children:
            self.flush()
            self._loop.run_once(CLOSE_TICK)
            self.tick(stopping=True)
        if self._template is not None:
            self._template.close(EXIT_TIMEOUT)

        for report in self._reports:
            report_failure(report.task, report.cause, report.error, report.serious)

    def problem(self) -> str:
        """Return why no task can run, or an empty string. Safe in any thread."""
        is_working = any(child.is_working for child in list(self._children))
        if self._restarts.is_failing and not is_working:
            return "no worker process is running, and a new one fails to start"
        return ""

    def is_announced(self) -> bool:
        """Report whether the worker has registered with the servers. Safe in any thread."""
        return self._announced

    @property
    def _settings(self) -> Settings:
        assert self._ready is not None
        return self._ready.settings

    @property
    def _events(self) -> Events:
        assert self._dispatcher is not None  # only a dispatcher starts tasks
        return self._dispatcher

    def _shared(self) -> list[Process]:
        """Return the children that take any task."""
        return [child for child in self._children if child.state is State.READY and not child.isolated]

    # The methods of `Executor`

    def attach(self, dispatcher: Events) -> None:
        self._dispatcher = dispatcher
        self._concurrency = self._settings.concurrency

    def announce(self) -> None:
        if self._announced:
            return
        self._announced = True
        for child in self._children:
            if child.state is State.READY:
                child.order(messages.Announce())

    def slots(self) -> int:
        return self._size * self._concurrency

    def room(self) -> int:
        limit = min(self._max_tasks_per_child, self.quota)
        in_children = sum(min(self._concurrency - len(child.leases), limit - child.accepted) for child in self._shared())
        in_pool = max(self.slots() - self._active - self._reserved, 0)
        return int(min(in_children, in_pool))

    def holder(self, token: str) -> Lease | None:
        child = self._owners.get(token)
        return None if child is None else child.leases[token]

    def running_steps(self) -> list[Step]:
        return [step for child in list(self._children) for step in child.board.read()]

    def start(self, lease: Lease) -> bool:
        reserved = 0 if lease.isolate else self._reserved
        if self._active + reserved >= self.slots():
            return False
        needs_isolation = lease.isolate and self._concurrency > 1
        child = self._isolated_child() if needs_isolation else self._least_busy()
        if child is None:
            return False

        child.run(lease)
        self._owners[lease.token] = child
        self._active += 1
        if child.accepted >= self._max_tasks_per_child:
            self._retire(child, logging.DEBUG, f"has started {child.accepted} tasks")
        return True

    def stop(self, lease: Lease) -> None:
        self._owners[lease.token].order(messages.Stop(lease.token, lease.cause))

    def cancel(self, lease: Lease) -> None:
        self._owners[lease.token].order(messages.Cancel(lease.token))

    def force(self, lease: Lease) -> None:
        self._owners[lease.token].order(messages.Force(lease.token))

    def abandon(self, lease: Lease, problem: str) -> None:
        child = self._owners[lease.token]
        self._retire(child, logging.WARNING, f"is stuck in {lease}")
        child.abandon(lease, problem, self._settings.grace_period)
        self._active -= 1

    def report(self, lease: Lease, error: Exception, serious: bool) -> None:
        self._reports.append(messages.Report(lease.message, lease.cause, error, serious))

    def flush(self) -> None:
        if self._reports and (shared := self._shared()):
            least_busy = min(shared, key=lambda child: len(child.leases))
            while self._reports:
                least_busy.order(self._reports.popleft())
        if self._want_isolated or self._reserved:
            self._spawn_isolated()
        for child in self._children:
            child.flush()

    def tick(self, stopping: bool) -> None:
        self._stopping |= stopping
        if self._template is not None and not self._template.receive():
            self._lose_template(self._template)

        time = now()
        for child in list(self._children):
            self._check(child, time)

        shared = sum(child.state in (State.STARTING, State.READY) and not child.isolated for child in self._children)
        for _ in range(self._size - shared):
            self._spawn(isolated=False)

    def terminate(self) -> None:
        busy = [child for child in self._children if child.leases]
        for child in busy:
            child.kill()
        for child in busy:
            with suppress(subprocess.TimeoutExpired):
                child.handle.wait(KILL_WAIT)

    # Choosing a child

    def _least_busy(self) -> Process | None:
        best = None
        load = self._concurrency
        for child in self._shared():
            if len(child.leases) < load and child.accepted < self.quota:
                best = child
                load = len(child.leases)
        return best

    def _isolated_child(self) -> Process | None:
        """Return an idle child that shares its process with no other task. Without one, the next `flush` starts one."""
        idle = [child for child in self._children if child.state is State.READY and not child.leases]
        for child in idle:
            if child.isolated:
                return child
        if idle and self._may_isolate():
            idle[0].isolated = True  # `tick` starts another shared process
            return idle[0]
        self._want_isolated += 1
        return None

    def _may_isolate(self) -> bool:
        return sum(child.isolated for child in self._children) < self._max_isolated

    # Starting children

    def _spawn(self, isolated: bool) -> None:
        if not self._may_spawn():
            return
        start = self._template.fork if self._template else partial(launch.start, self._options.child_command)
        try:
            child = Process(start, self._loop.selector, self._on_event, isolated=isolated)
        except OSError as e:
            log.error("could not start a worker process: %s", e)
            self._restarts.fail()
            return
        self._children.append(child)
        if self._template is None:
            child.order(messages.Configure(self._options))

    def _may_spawn(self) -> bool:
        if self._stopping or now() < self._restarts.due_at:
            return False
        if self._restarts.last_error is not None and self._dispatcher is None:  # `open` does not retry
            return False
        if self._options.fork and self._template is None:  # the first child becomes the template
            return not any(child.state in (State.STARTING, State.TEMPLATE) for child in self._children)
        return True

    def _spawn_isolated(self) -> None:
        """Start processes for the tasks that found none, and keep a backlog from taking their slots meanwhile."""
        for _ in range(self._want_isolated - self._starting_isolated()):
            if self._may_isolate():
                self._spawn(isolated=True)
        self._reserved = min(self._want_isolated, self._starting_isolated())
        self._want_isolated = 0

    def _starting_isolated(self) -> int:
        return sum(child.isolated and child.state is State.STARTING for child in self._children)

    def _adopt_template(self, child: Process) -> None:
        assert not isinstance(child.handle, Copy)
        child.stop_listening()
        self._children.remove(child)
        self._template = Template(child.handle, child.channel, child.lifeline)

    def _lose_template(self, template: Template) -> None:
        log.warning("the template process %d has ended: replacing it and its copies", template.process.pid)
        self._template = None
        for child in self._children:
            if child.handle.poll() is None:
                child.kill()
        template.close(0)
        self._restarts.postpone()

    # Ending children

    def _check(self, child: Process, time: float) -> None:
        """Take the step that is due in a child's life, if any."""
        status = child.handle.poll()
        if status is not None:
            self._reap(child, status)
        elif child.state is State.TEMPLATE:
            self._adopt_template(child)
        elif child.state is not State.KILLED and child.is_overdue(time):
            _log_kill(child)
            child.kill()
        elif child.is_done(time):
            child.ask_to_exit()

    def _retire(self, child: Process, level: int, reason: str) -> None:
        if child.state is State.READY:
            child.retire(self._settings.grace_period)
            log.log(level, "process %d %s: replacing it", child.pid, reason)

    def _reap(self, child: Process, status: int) -> None:
        """Forget a child that has ended, and tell the dispatcher which tasks have ended with it."""
        last_state = child.state
        child.kill()  # whatever its handlers started
        child.close()
        self._children.remove(child)
        self._active -= child.active
        for token in child.leases:
            del self._owners[token]
            self._report_stuck(child, token)
        leases = list(child.leases.values())

        match last_state:
            case State.STARTING:
                self._fail_to_start(StartupError(status, child.in_launcher))
            case State.EXITING | State.KILLED if self._restarts.last_error is not None:
                self._restarts.due_at = 0.0  # it may have held what its replacement needs
            case State.READY | State.RETIRING | State.DISCONNECTED if leases:
                log.warning("process %d %s while running %s", child.pid, describe_exit(status), name_tasks(leases))
            case State.READY | State.RETIRING | State.DISCONNECTED:
                log.warning("process %d %s", child.pid, describe_exit(status))
                self._restarts.postpone()

        if leases and last_state is State.KILLED:
            self._events.on_killed(leases)
        elif leases:
            self._events.on_crashed(leases, f"the handler's process {describe_exit(status)}")

    def _fail_to_start(self, error: StartupError) -> None:
        self._restarts.last_error = error
        self._restarts.fail()
        if self._dispatcher is None or self._stopping:
            return
        log.error("%s: retrying in %g s", error, self._restarts.delay)

        # A retiring process may hold what its replacement needs, such as a port that is bound at import.
        for child in self._children:
            if child.resume():
                log.warning("process %d takes tasks again, because its replacement cannot start", child.pid)

    def _report_stuck(self, child: Process, token: str, stack: str = "") -> None:
        """Report a handler if it is stuck, unless that has been done."""
        if problem := child.stuck.get(token):
            child.stuck[token] = ""
            text = f"{problem}, so its process is replaced" + (f":\n{stack}" if stack else "")
            self.report(child.leases[token], TimeoutError(text), serious=True)

    # Events of the children

    def _on_event(self, child: Process, event: messages.Event) -> None:
        match event:
            case messages.Finished():
                self._on_finished(child, event)
            case messages.Began():
                child.leases[event.token].began = True
            case messages.Progressed():
                if lease := child.leases.get(event.token):
                    lease.session.set_progress(lease, event.percent, event.message)
            case messages.Started():
                child.in_launcher = False
            case messages.BecameTemplate() if child.state is State.STARTING:
                child.state = State.TEMPLATE
            case messages.Ready():
                self._on_ready(child, event)
            case messages.Abandoned():
                child.note_response()
                self._report_stuck(child, event.token, event.stack)
            case messages.Interrupted():
                for token in child.stuck.keys() & event.tokens:
                    self._events.on_interrupted(child.leases[token])
            case messages.ThreadsStuck():
                reason = f"has {event.threads} threads that are stuck in cancelled calls, such as those of asyncio.to_thread"
                self._retire(child, logging.WARNING, reason)
            case messages.Signaled():
                self._retire(child, logging.DEBUG, "received a signal")
            case messages.StopCalled() if self._dispatcher is not None:
                self._dispatcher.stop()

    def _on_ready(self, child: Process, ready: messages.Ready) -> None:
        self._ready = self._ready or ready
        self._restarts.succeed()
        if child.state is State.STARTING:
            child.become_ready()
            if self._announced:
                child.order(messages.Announce())

    def _on_finished(self, child: Process, event: messages.Finished) -> None:
        token = event.outcome["token"]
        if token in child.stuck:
            self._report_stuck(child, token)
        else:
            self._active -= 1
        del self._owners[token]
        lease = child.finish(token)

        if event.memory and child.state is State.READY:
            self._retire(child, logging.INFO, f"uses {event.memory >> 20} MiB of memory")
            if child.leases:
                self._log_retained_memory(child)
        self._events.on_outcome(lease, event.outcome)

    def _log_retained_memory(self, child: Process) -> None:
        """Explain why memory grows beyond the limit. It is a warning once the retired processes outnumber the others."""
        retired = sum(other.state is State.RETIRING and bool(other.leases) for other in self._children)
        log.log(
            logging.WARNING if retired > self._size else logging.INFO,
            "process %d keeps its memory until its other tasks end (retired processes with tasks: %d); "
            "--max-memory-per-child limits the total only with --concurrency 1",
            child.pid,
            retired,
        )


def _log_kill(child: Process) -> None:
    if child.state is State.EXITING:
        log.warning(
            "process %d did not exit within %g s: killing it. Look for a slow stop hook, "
            "or a thread that still runs, such as that of a cancelled asyncio.to_thread",
            child.pid,
            EXIT_TIMEOUT,
        )
    elif child.active:
        log.warning("killing process %d, which interrupts %d other tasks", child.pid, child.active)
