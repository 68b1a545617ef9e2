"""The executor of the worker command: child processes that are replaced when they crash, hang or reach a limit.

Messages are tuples. To a child (see `_child`): configure, announce, run, stop, cancel, force, abandon, report, exit.
From a child: started, template, ready, began, outcome, progress, abandoned, interrupted, stuck_threads, retire, shutdown.
"""

from __future__ import annotations

import logging
import math
import os
import selectors
import signal
import socket
import subprocess
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from rowlock import _channel, _launch
from rowlock._dispatcher import TICK, Dispatcher, Settings
from rowlock._failure_log import report_failure
from rowlock._http import Transport
from rowlock._loop import Loop
from rowlock._session import Lease
from rowlock._step_board import Step, StepBoard, shared_file
from rowlock._template import Copy, Template
from rowlock.client import Client
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
EXIT_TIMEOUT = 10.0  # for stop hooks and interpreter shutdown
RESPONSE_TIMEOUT = 3.0  # for a child to report the stack of a stuck handler; a silent child cannot run its other tasks either
ISOLATED_IDLE = 1.0  # until an idle process for suspected tasks exits
MAX_RESTART_DELAY = 10.0
MIN_ISOLATED = 4  # processes for suspected tasks that may exist by default, even in a smaller pool
MAX_REPORTS = 1000  # failures that wait for a child to log them


@dataclass(frozen=True)
class Hello:
    """What the supervisor, which never imports the application, learns from a child."""

    settings: Settings
    config: Any
    """Of the client's transport; None if it has a custom caller."""
    attempt_timeout: float
    hooks: Counter[str]

    def client(self) -> Client:
        """Return a client for the same servers."""
        return Client(caller=Transport(self.config, attempt_timeout=self.attempt_timeout))


class StartupError(Exception):
    """The application failed to load. The child has printed why."""

    def __init__(self, status: int, in_launcher: bool) -> None:
        super().__init__(f"the worker process {_describe_exit(status)} during startup")
        self.status = status
        self.in_launcher = in_launcher
        """Whether it ended before it reached the worker command, unlike this process."""


class _Child:
    def __init__(self, isolated: bool, start: Callable[[Sequence[int]], subprocess.Popen[bytes] | Copy]) -> None:
        # The child's process group is killed when this pipe closes, which the kernel does if the supervisor dies.
        lifeline, self.lifeline = os.pipe()
        try:
            ours, theirs = socket.socketpair()
            with theirs, shared_file() as board_fd:
                self.channel = _channel.Channel(ours)
                self.board = StepBoard(board_fd)
                self.process = start([fd for fd in (theirs.fileno(), lifeline, board_fd) if fd is not None])
        except OSError:
            os.close(self.lifeline)
            raise
        finally:
            os.close(lifeline)
        self.channel.socket.setblocking(False)
        self.state: Literal["starting", "template", "ready", "retiring", "disconnected", "exiting", "killed"] = "starting"
        self.in_launcher = not isinstance(self.process, Copy)
        self.isolated = isolated
        self.leases: dict[str, Lease] = {}
        self.stuck: dict[str, str] = {}  # by token, what to report; empty once it is reported
        self.accepted = 0
        self.idle_since = now()
        self.kill_at = self.respond_by = math.inf  # deadlines for an exit and for a response
        self.grace_ends = math.inf  # for the other tasks, once a handler has been stuck
        self.resume_at = math.inf  # from when it takes tasks again if its replacement cannot start
        self.messages: list[tuple[Any, ...]] = []
        self.unsent = bytearray()
        self.events = 0  # registered with the selector

    @property
    def active(self) -> int:
        return len(self.leases) - len(self.stuck)

    def is_overdue(self, time: float) -> bool:
        """Report whether it must be killed."""
        if time >= min(self.kill_at, self.respond_by):
            return True
        if not self.stuck or any(time < self.leases[token].cleanup_ends for token in self.stuck):
            return False
        others = [lease for token, lease in self.leases.items() if token not in self.stuck]
        return not others or (time >= self.grace_ends and not any(map(_is_left_to_finish, others)))

    def is_done(self, time: float) -> bool:
        """Report whether it should exit."""
        if self.leases or self.state not in ("ready", "retiring"):
            return False
        was_stuck = self.grace_ends < math.inf  # the exception may have left any library in an inconsistent state
        return self.state == "retiring" or was_stuck or (self.isolated and time - self.idle_since > ISOLATED_IDLE)

    def kill(self) -> None:
        self.state = "killed"
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)


class ProcessPool:
    """Implements `Executor` with `size` shared processes, plus isolated ones for tasks that may have crashed a process."""

    supervised = True

    def __init__(
        self,
        loop: Loop,
        size: int,
        max_tasks_per_child: int,
        command: Sequence[str],
        configuration: Any,
        fork: bool,
        max_isolated: int | None,
    ) -> None:
        self._loop, self._size, self._command, self._configuration = loop, size, command, configuration
        self._fork = fork  # whether children come from a template
        self._template: Template | None = None
        self._max_tasks_per_child = max_tasks_per_child or math.inf
        self._max_isolated = max_isolated or max(size, MIN_ISOLATED)
        self.quota: float = math.inf
        """Tasks after which a shared child gets no more, without being replaced."""
        self._children: list[_Child] = []
        self._owners: dict[str, _Child] = {}  # by token
        self._active = 0  # running tasks, without stuck ones
        self._reports: deque[tuple[Lease, Exception, bool]] = deque(maxlen=MAX_REPORTS)
        self._hello: Hello | None = None
        self._dispatcher: Dispatcher | None = None
        self._concurrency = 0
        self._announced = self._stopping = False
        self._want_isolated = 0  # tasks that found no isolated process since the last flush
        self._reserved = 0  # slots for those of them whose processes are starting
        self._spawn_at = self._restart_delay = 0.0
        self._startup_error: StartupError | None = None
        self._cannot_start = False  # the latest start of a child has failed

    def open(self, cancelled: Callable[[], object]) -> Hello | None:
        """Start the children and wait for all of them, so that the first tasks are spread evenly. One is enough if others fail."""
        while len(self._shared()) < (1 if self._startup_error else self._size):
            self.tick(stopping=False)
            self.flush()
            if cancelled():
                return None
            if self._startup_error is not None and not self._children:
                raise self._startup_error
            self._loop.run_once(TICK)
        return self._hello

    def close(self, drained: bool = False) -> None:
        """Let the children run their stop hooks and exit; kill those that cannot."""
        self._stopping = True
        self.terminate()
        self.flush()
        for child in self._children:
            if child.state == "starting":
                child.kill()
            elif child.state in ("ready", "retiring"):
                self._ask_to_exit(child, drained)
        while self._children:
            self.flush()
            self._loop.run_once(0.01)
            self.tick(stopping=True)
        if self._template is not None:
            self._template.close(EXIT_TIMEOUT)
        for lease, error, serious in self._reports:
            report_failure(lease.message, lease.cause, error, serious)

    def problem(self) -> str:
        """Return why no task can run, or an empty string. Safe in any thread."""
        working = any(c.state in ("ready", "retiring") for c in list(self._children))
        return "no worker process is running, and a new one fails to start" if self._cannot_start and not working else ""

    def is_announced(self) -> bool:
        """Report whether the worker has registered with the servers. Safe in any thread."""
        return self._announced

    # Executor

    def attach(self, dispatcher: Dispatcher) -> None:
        assert self._hello is not None
        self._dispatcher, self._concurrency = dispatcher, self._hello.settings.concurrency

    def announce(self) -> None:
        if not self._announced:
            self._announced = True
            for child in self._children:
                if child.state == "ready":
                    child.messages.append(("announce",))

    def slots(self) -> int:
        return self._size * self._concurrency

    def room(self) -> int:
        limit = min(self._max_tasks_per_child, self.quota)
        free = sum(min(self._concurrency - len(c.leases), limit - c.accepted) for c in self._shared())
        return int(min(free, max(self.slots() - self._active - self._reserved, 0)))

    def _shared(self) -> list[_Child]:
        return [c for c in self._children if c.state == "ready" and not c.isolated]

    def holder(self, token: str) -> Lease | None:
        child = self._owners.get(token)
        return None if child is None else child.leases[token]

    def running_steps(self) -> list[Step]:
        return [step for child in list(self._children) for step in child.board.read()]

    def start(self, lease: Lease) -> bool:
        reserved = 0 if lease.isolate else self._reserved
        if self._active + reserved >= self.slots():
            return False
        child = self._isolated_child() if lease.isolate and self._concurrency > 1 else self._least_busy()
        if child is None:
            return False
        if child.isolated:
            lease.message["isolated"] = True
        child.leases[lease.token] = lease
        child.messages.append(("run", lease.message))
        child.accepted += 1
        self._owners[lease.token] = child
        self._active += 1
        if child.accepted >= self._max_tasks_per_child:
            self._retire(child, logging.DEBUG, f"has started {child.accepted} tasks")
        return True

    def _least_busy(self) -> _Child | None:
        best, load = None, self._concurrency
        for child in self._children:
            if len(child.leases) < load and child.state == "ready" and not child.isolated and child.accepted < self.quota:
                best, load = child, len(child.leases)
        return best

    def _isolated_child(self) -> _Child | None:
        idle = [c for c in self._children if c.state == "ready" and not c.leases]
        child = next((c for c in idle if c.isolated), None)
        if child is None and idle and self._may_isolate():
            child = idle[0]
            child.isolated = True  # `tick` starts another shared process
        self._want_isolated += child is None
        return child

    def _may_isolate(self) -> bool:
        return sum(c.isolated for c in self._children) < self._max_isolated

    def stop(self, lease: Lease) -> None:
        self._owners[lease.token].messages.append(("stop", lease.token, lease.cause))

    def cancel(self, lease: Lease) -> None:
        self._owners[lease.token].messages.append(("cancel", lease.token))

    def force(self, lease: Lease) -> None:
        self._owners[lease.token].messages.append(("force", lease.token))

    def abandon(self, lease: Lease, problem: str) -> None:
        assert self._hello is not None
        child = self._owners[lease.token]
        child.stuck[lease.token] = problem
        self._active -= 1
        child.messages.append(("abandon", lease.token))
        self._retire(child, logging.WARNING, f"is stuck in {lease}")
        child.respond_by = min(child.respond_by, max(now() + RESPONSE_TIMEOUT, lease.cleanup_ends))
        child.grace_ends = min(child.grace_ends, now() + self._hello.settings.grace_period)
        child.resume_at = min(child.resume_at, now())

    def report(self, lease: Lease, error: Exception, serious: bool) -> None:
        self._reports.append((lease, error, serious))

    def flush(self) -> None:
        if self._reports and (shared := self._shared()):
            # A child logs them because it has the application's log handlers and error tracker.
            child = min(shared, key=lambda c: len(c.leases))
            child.messages += [("report", lease.message, lease.cause, error, serious) for lease, error, serious in self._reports]
            self._reports.clear()
        if self._want_isolated or self._reserved:
            self._spawn_isolated()
        for child in self._children:
            if child.messages:
                child.unsent += _channel.encode(child.messages)
                child.messages = []
                self._write(child)

    def tick(self, stopping: bool) -> None:
        self._stopping |= stopping
        time = now()
        if self._template is not None and not self._template.receive():
            self._lose_template(self._template)
        for child in list(self._children):
            if (status := child.process.poll()) is not None:
                self._reap(child, status)
            elif child.state == "template":
                self._adopt_template(child)
            elif child.state == "killed":
                pass
            elif child.is_overdue(time):
                if child.state == "exiting":
                    log.warning(
                        "process %d did not exit within %g s: killing it. Look for a slow stop hook, "
                        "or a thread that still runs, such as that of a cancelled asyncio.to_thread",
                        child.process.pid,
                        EXIT_TIMEOUT,
                    )
                elif child.active:
                    log.warning("killing process %d, which interrupts %d other tasks", child.process.pid, child.active)
                child.kill()
            elif child.is_done(time):
                self._ask_to_exit(child)
        for _ in range(self._size - sum(c.state in ("starting", "ready") and not c.isolated for c in self._children)):
            self._spawn(isolated=False)

    def terminate(self) -> None:
        busy = [c for c in self._children if c.leases]
        for child in busy:
            child.kill()
        for child in busy:
            with suppress(subprocess.TimeoutExpired):
                child.process.wait(1.0)

    # The life of a child

    def _spawn(self, isolated: bool) -> None:
        awaits_template = self._fork and self._template is None
        if self._stopping or now() < self._spawn_at or (self._startup_error and self._dispatcher is None):
            return
        if awaits_template and any(c.state in ("starting", "template") for c in self._children):
            return
        try:
            child = _Child(isolated, self._template.fork if self._template else partial(_launch.start, self._command))
        except OSError as e:
            log.error("could not start a worker process: %s", e)
            self._cannot_start = True
            self._delay_restart()
            return
        self._children.append(child)
        if self._template is None:
            child.messages.append(("configure", self._configuration))
        self._watch(child, selectors.EVENT_READ)

    def _spawn_isolated(self) -> None:
        """Start processes for the tasks that found none, and keep a backlog from taking their slots meanwhile."""
        for _ in range(self._want_isolated - self._starting_isolated()):
            if self._may_isolate():
                self._spawn(isolated=True)
        self._reserved = min(self._want_isolated, self._starting_isolated())
        self._want_isolated = 0

    def _starting_isolated(self) -> int:
        return sum(c.isolated and c.state == "starting" for c in self._children)

    def _adopt_template(self, child: _Child) -> None:
        assert not isinstance(child.process, Copy)
        self._watch(child, 0)
        self._children.remove(child)
        self._template = Template(child.process, child.channel, child.lifeline)

    def _lose_template(self, template: Template) -> None:
        log.warning("the template process %d has ended: replacing it and its copies", template.process.pid)
        self._template = None
        for child in self._children:
            if child.process.poll() is None:
                child.kill()
        template.close(0)
        self._delay_restart()

    def _delay_restart(self) -> None:
        self._restart_delay = min(self._restart_delay * 2 or 0.5, MAX_RESTART_DELAY)
        self._spawn_at = now() + self._restart_delay

    def _retire(self, child: _Child, level: int, reason: str) -> None:
        if child.state == "ready":
            assert self._hello is not None
            child.state, child.resume_at = "retiring", now() + self._hello.settings.grace_period
            log.log(level, "process %d %s: replacing it", child.process.pid, reason)

    def _resume_retiring(self) -> None:
        """Use processes that long tasks keep alive. They may hold what a replacement needs, such as a port bound at import."""
        for child in self._children:
            if child.state == "retiring" and child.active and now() >= child.resume_at:
                child.state, child.accepted = "ready", len(child.leases)
                log.warning("process %d takes tasks again, because its replacement cannot start", child.process.pid)

    def _ask_to_exit(self, child: _Child, drained: bool = False) -> None:
        child.state, child.respond_by, child.kill_at = "exiting", math.inf, now() + EXIT_TIMEOUT
        child.messages.append(("exit", drained))

    def _reap(self, child: _Child, status: int) -> None:
        state = child.state
        child.kill()  # whatever its handlers started
        while child.events and child.channel.readable(0):  # outcomes that it sent before it died
            self._read(child)
        self._watch(child, 0)
        child.channel.socket.close()
        os.close(child.lifeline)
        self._children.remove(child)
        self._active -= child.active
        for token in child.leases:
            del self._owners[token]
            self._report_stuck(child, token, "")
        leases = list(child.leases.values())
        if state == "starting":
            self._startup_error = StartupError(status, child.in_launcher)
            self._cannot_start = True
            self._delay_restart()
            if self._dispatcher is not None and not self._stopping:
                log.error("%s: retrying in %g s", self._startup_error, self._restart_delay)
                self._resume_retiring()
        elif state in ("exiting", "killed") and self._startup_error is not None:
            self._spawn_at = 0.0  # it may have held what its replacement needs
        elif state in ("ready", "retiring", "disconnected"):
            running = f" while running {', '.join(map(str, leases[:16]))}" if leases else ""
            log.warning("process %d %s%s", child.process.pid, _describe_exit(status), running)
            if not leases:
                self._delay_restart()
        if self._dispatcher is not None and state == "killed":
            self._dispatcher.on_killed(leases)
        elif self._dispatcher is not None:
            self._dispatcher.on_crashed(leases, f"the handler's process {_describe_exit(status)}")

    def _report_stuck(self, child: _Child, token: str, stack: str) -> None:
        if problem := child.stuck.get(token):
            child.stuck[token] = ""
            text = f"{problem}, so its process is replaced" + (f":\n{stack}" if stack else "")
            self.report(child.leases[token], TimeoutError(text), serious=True)

    # Input and output

    def _watch(self, child: _Child, events: int) -> None:
        if events != child.events:
            if child.events:
                self._loop.selector.unregister(child.channel.socket)
            if events:
                self._loop.selector.register(child.channel.socket, events, partial(self._on_socket, child))
            child.events = events

    def _on_socket(self, child: _Child, events: int) -> None:
        if events & selectors.EVENT_WRITE:
            self._write(child)
        if events & selectors.EVENT_READ:
            self._read(child)

    def _write(self, child: _Child) -> None:
        """Never blocks: a child whose handler holds the interpreter lock does not read."""
        try:
            del child.unsent[: child.channel.socket.send(child.unsent)]
        except BlockingIOError:
            pass
        except OSError:
            child.unsent.clear()
        if child.events:
            self._watch(child, selectors.EVENT_READ | (selectors.EVENT_WRITE if child.unsent else 0))

    def _read(self, child: _Child) -> None:
        messages = child.channel.receive()
        if messages is None:  # `tick` collects the exit status
            self._watch(child, 0)
            child.kill_at = min(child.kill_at, now() + EXIT_TIMEOUT)
            if child.state == "ready":
                child.state = "disconnected"
            return
        for kind, *values in messages:
            getattr(self, f"_on_{kind}")(child, *values)

    def _on_started(self, child: _Child) -> None:
        child.in_launcher = False

    def _on_template(self, child: _Child) -> None:
        if child.state == "starting":
            child.state = "template"

    def _on_ready(self, child: _Child, hello: Hello) -> None:
        self._hello = self._hello or hello
        self._restart_delay, self._cannot_start = 0.0, False
        if child.state == "starting":
            child.state, child.idle_since = "ready", now()
            if self._announced:
                child.messages.append(("announce",))

    def _on_began(self, child: _Child, token: str) -> None:
        child.leases[token].began = True

    def _on_outcome(self, child: _Child, outcome: dict[str, Any], over_memory: int) -> None:
        assert self._dispatcher is not None
        token = outcome["token"]
        if token in child.stuck:
            self._report_stuck(child, token, "")
            del child.stuck[token]
        else:
            self._active -= 1
        del self._owners[token]
        if child.isolated:
            child.idle_since = now()
        lease = child.leases.pop(token)
        if over_memory and child.state == "ready":
            self._retire(child, logging.INFO, f"uses {over_memory >> 20} MiB of memory")
            if child.leases:
                self._log_retained_memory(child)
        self._dispatcher.on_outcome(lease, outcome)

    def _log_retained_memory(self, child: _Child) -> None:
        """Explain why memory grows beyond the limit. It is a warning once the retired processes outnumber the others."""
        retired = sum(c.state == "retiring" and bool(c.leases) for c in self._children)
        log.log(
            logging.WARNING if retired > self._size else logging.INFO,
            "process %d keeps its memory until its other tasks end (retired processes with tasks: %d); "
            "--max-memory-per-child limits the total only with --concurrency 1",
            child.process.pid,
            retired,
        )

    def _on_progress(self, child: _Child, token: str, percent: int, message: str) -> None:
        if lease := child.leases.get(token):
            lease.session.set_progress(lease, percent, message)

    def _on_abandoned(self, child: _Child, token: str, stack: str) -> None:
        child.respond_by = math.inf
        self._report_stuck(child, token, stack)

    def _on_interrupted(self, child: _Child, tokens: list[str]) -> None:
        assert self._dispatcher is not None
        for token in child.stuck.keys() & tokens:
            self._dispatcher.on_interrupted(child.leases[token])

    def _on_stuck_threads(self, child: _Child, count: int) -> None:
        reason = f"has {count} threads that are stuck in cancelled calls, such as those of asyncio.to_thread"
        self._retire(child, logging.WARNING, reason)

    def _on_retire(self, child: _Child) -> None:
        self._retire(child, logging.DEBUG, "received a signal")

    def _on_shutdown(self, child: _Child) -> None:
        if self._dispatcher is not None:
            self._dispatcher.stop()


def _is_left_to_finish(lease: Lease) -> bool:
    """Report whether a task keeps the process of a stuck handler alive.

    One that allows one death could not run again. One that has been delivered before may have been killed before, by any worker.
    """
    return lease.allows_one_death or bool(lease.message.get("redelivered"))


def _describe_exit(status: int) -> str:
    if status >= 0:
        return f"exited with status {status}"
    try:
        return f"was killed by {signal.Signals(-status).name}"
    except ValueError:
        return f"was killed by signal {-status}"
