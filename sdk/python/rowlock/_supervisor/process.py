"""The supervisor's side of one child process: its state, its leases, its deadlines and its channel."""

from __future__ import annotations

import enum
import math
import os
import selectors
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress

from rowlock._supervisor import messages
from rowlock._supervisor.template import Copy
from rowlock._worker.channel import Channel, encode
from rowlock._worker.lease import Lease
from rowlock._worker.step_board import StepBoard, shared_file
from rowlock.running import now

# Times are in seconds.
EXIT_TIMEOUT = 10.0  # for stop hooks and interpreter shutdown
RESPONSE_TIMEOUT = 3.0  # for a child to report the stack of a stuck handler; a silent child cannot run its other tasks either
ISOLATED_IDLE = 1.0  # until an idle process for suspected tasks exits

Start = Callable[[Sequence[int]], "subprocess.Popen[bytes] | Copy"]
"""Starts a process that gets the given file descriptors."""


class State(enum.Enum):
    """Where a child is in its life. The pool forgets it when it has ended, or has become the template.

    STARTING ─▶ READY ◀─▶ RETIRING ─▶ EXITING
       │          ├──────────────────────▲
       ▼          ▼
    TEMPLATE   DISCONNECTED                     any state ─▶ KILLED
    """

    STARTING = enum.auto()
    """It is loading the application."""
    TEMPLATE = enum.auto()
    """It has loaded the application, and will fork the other children."""
    READY = enum.auto()
    """It takes tasks."""
    RETIRING = enum.auto()
    """It finishes its tasks while a replacement starts. It is ready again only if no replacement can start."""
    DISCONNECTED = enum.auto()
    """It has closed its channel unasked, so it is about to end."""
    EXITING = enum.auto()
    """It was told to exit, and has no tasks."""
    KILLED = enum.auto()


class Process:
    """A child process. It is used only on the loop, which passes the child's events to `on_event`.

    Invariants:
    - Only a child that is `READY` gets a lease.
    - Every token in `stuck` is in `leases`.
    - Nothing here blocks, because a child whose handler holds the interpreter lock does not read.
    """

    def __init__(
        self,
        start: Start,
        selector: selectors.BaseSelector,
        on_event: Callable[[Process, messages.Event], None],
        *,
        isolated: bool,
    ) -> None:
        # The child's process group is killed when this pipe closes, which the kernel does if the supervisor dies.
        lifeline, self.lifeline = os.pipe()
        try:
            ours, theirs = socket.socketpair()
            with theirs, shared_file() as board_fd:
                self.channel = Channel(ours)
                self.board = StepBoard(board_fd)
                self.handle = start([fd for fd in (theirs.fileno(), lifeline, board_fd) if fd is not None])
        except OSError:
            os.close(self.lifeline)
            raise
        finally:
            os.close(lifeline)

        self.pid = self.handle.pid
        self.state = State.STARTING
        self.in_launcher = not isinstance(self.handle, Copy)
        """It may not have reached the worker command yet."""
        self.isolated = isolated
        """It runs one task at a time, and only those that may have crashed a process."""

        self.leases: dict[str, Lease] = {}  # by token
        self.stuck: dict[str, str] = {}  # by token, the problem to report; empty once it is reported
        self.accepted = 0  # the tasks that count toward its limit

        self._idle_since = now()
        self._exit_by = math.inf
        self._respond_by = math.inf  # to `messages.Abandon`
        self._grace_ends = math.inf  # for its other tasks, once a handler has been stuck
        self._resume_at = math.inf  # from when it takes tasks again if its replacement cannot start

        self._selector = selector
        self._on_event = on_event
        self._orders: list[messages.Order] = []  # until the next `flush`
        self._unsent = bytearray()
        self._watched = 0  # the events that are registered with the selector
        self.channel.socket.setblocking(False)
        self._watch(selectors.EVENT_READ)

    # Leases

    @property
    def active(self) -> int:
        """The number of its handlers that are not stuck."""
        return len(self.leases) - len(self.stuck)

    def run(self, lease: Lease) -> None:
        """Give it a task."""
        if self.isolated:
            lease.message["isolated"] = True
        self.leases[lease.token] = lease
        self.accepted += 1
        self.order(messages.Run(lease.message))

    def finish(self, token: str) -> Lease:
        """Remove the lease of a handler that has ended, and return it."""
        self.stuck.pop(token, None)
        if self.isolated:
            self._idle_since = now()
        return self.leases.pop(token)

    def abandon(self, lease: Lease, problem: str, grace_period: float) -> None:
        """Give up on a stuck handler. The other handlers have the grace period to end before the process is killed."""
        time = now()
        self.stuck[lease.token] = problem
        self._respond_by = min(self._respond_by, max(time + RESPONSE_TIMEOUT, lease.cleanup_ends))
        self._grace_ends = min(self._grace_ends, time + grace_period)
        self._resume_at = min(self._resume_at, time)
        self.order(messages.Abandon(lease.token))

    def note_response(self) -> None:
        """Record that it has answered `abandon`."""
        self._respond_by = math.inf

    # Changes of state

    @property
    def is_working(self) -> bool:
        """Whether it can run handlers, although it may take no new ones."""
        return self.state in (State.READY, State.RETIRING)

    def become_ready(self) -> None:
        """Let it take tasks."""
        self.state = State.READY
        self._idle_since = now()

    def retire(self, grace_period: float) -> None:
        """Give it no more tasks."""
        self.state = State.RETIRING
        self._resume_at = now() + grace_period

    def resume(self) -> bool:
        """Make it ready again if long tasks have kept it from retiring, and report whether they have."""
        if self.state is not State.RETIRING or not self.active or now() < self._resume_at:
            return False
        self.state = State.READY
        self.accepted = len(self.leases)
        return True

    def ask_to_exit(self, *, drained: bool = False) -> None:
        """Let it run its stop hooks and exit, within EXIT_TIMEOUT."""
        self.state = State.EXITING
        self._respond_by = math.inf
        self._exit_by = now() + EXIT_TIMEOUT
        self.order(messages.Exit(drained))

    def kill(self) -> None:
        """Kill it, with whatever its handlers have started."""
        self.state = State.KILLED
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

    def is_overdue(self, time: float) -> bool:
        """Report whether it must be killed."""
        if time >= min(self._exit_by, self._respond_by):
            return True
        is_cleaning_up = any(time < self.leases[token].cleanup_ends for token in self.stuck)
        if not self.stuck or is_cleaning_up:
            return False
        others = [lease for token, lease in self.leases.items() if token not in self.stuck]
        if not others:
            return True
        return time >= self._grace_ends and not any(map(_is_left_to_finish, others))

    def is_done(self, time: float) -> bool:
        """Report whether it should exit."""
        if self.leases or not self.is_working:
            return False
        was_stuck = self._grace_ends < math.inf  # the exception may have left any library in an inconsistent state
        is_unused = self.isolated and time - self._idle_since > ISOLATED_IDLE
        return self.state is State.RETIRING or was_stuck or is_unused

    # The channel

    def order(self, order: messages.Order) -> None:
        """Queue an order for the next `flush`."""
        self._orders.append(order)

    def flush(self) -> None:
        """Send the queued orders, as far as the socket takes them. The loop sends the rest."""
        if self._orders:
            self._unsent += encode(self._orders)
            self._orders = []
            self._write()

    def stop_listening(self) -> None:
        """Leave the channel to another reader."""
        self._watch(0)

    def close(self) -> None:
        """Pass on the events that it sent before it ended, and release its descriptors."""
        while self._watched and self.channel.readable(0):
            self._read()
        self.stop_listening()
        self.channel.close()
        os.close(self.lifeline)

    def _watch(self, events: int) -> None:
        if events == self._watched:
            return
        if self._watched:
            self._selector.unregister(self.channel.socket)
        if events:
            self._selector.register(self.channel.socket, events, self._on_socket)
        self._watched = events

    def _on_socket(self, events: int) -> None:
        if events & selectors.EVENT_WRITE:
            self._write()
        if events & selectors.EVENT_READ:
            self._read()

    def _write(self) -> None:
        try:
            sent = self.channel.socket.send(self._unsent)
        except BlockingIOError:
            sent = 0
        except OSError:  # it has ended
            sent = len(self._unsent)
        del self._unsent[:sent]

        if self._watched:
            self._watch(selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unsent else 0))

    def _read(self) -> None:
        events = self.channel.receive()
        if events is None:
            self._disconnect()
            return
        for event in events:
            self._on_event(self, event)

    def _disconnect(self) -> None:
        """Wait for the end of a process that has closed its channel."""
        self.stop_listening()
        self._exit_by = min(self._exit_by, now() + EXIT_TIMEOUT)
        if self.state is State.READY:
            self.state = State.DISCONNECTED


def _is_left_to_finish(lease: Lease) -> bool:
    """Report whether a task keeps the process of a stuck handler alive.

    One that allows one death could not run again. One that has been delivered before may have been killed before, by any worker.
    """
    return lease.allows_one_death or lease.is_redelivered


def describe_exit(status: int) -> str:
    """Return how a process has ended, as in "was killed by SIGSEGV"."""
    if status >= 0:
        return f"exited with status {status}"
    try:
        return f"was killed by {signal.Signals(-status).name}"
    except ValueError:
        return f"was killed by signal {-status}"
