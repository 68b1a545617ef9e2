"""A helper process for workers that run handlers in their own process.

No thread can send heartbeats while a handler holds the interpreter lock, as a long regular expression or an extension does. The
helper knows the started leases and their running steps, and sends heartbeats while the worker is silent. If the worker dies, it
reports them and exits.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress
from typing import Any

from rowlock import errors
from rowlock._api import Api, transport_of
from rowlock._http import Transport
from rowlock._worker import running_steps
from rowlock._worker.channel import Channel
from rowlock._worker.step_board import StepBoard
from rowlock.running import now

START_TIMEOUT = 30.0  # seconds after which the worker starts although the helper is not ready


class HeartbeatProcess:
    """The worker's side. Any thread may record changes; `flush` sends them."""

    def __init__(self, transport: Transport, board_fd: int | None) -> None:
        fds = [] if board_fd is None else [board_fd]
        self._process, self._channel = _spawn(fds)
        self._channel.receive(START_TIMEOUT)  # the first handler's lease could expire while the helper is still starting
        self._changes: deque[tuple[Any, ...]] = deque([("config", transport.config)])
        self._interval = 1.0
        self._flush_at = 0.0

    @classmethod
    def start(cls, client: Api, board_fd: int | None = None) -> HeartbeatProcess | None:
        """Start the helper, or return None where that is not possible. `board_fd` is the file of the worker's `StepBoard`."""
        if not (transport := transport_of(client)) or getattr(sys, "frozen", False) or not sys.executable or os.name != "posix":
            return None
        try:
            return cls(transport, board_fd)
        except OSError:
            return None

    def use_session(self, session: str, ttl: float) -> None:
        """Switch to a new session."""
        self._interval = ttl / 8
        self._changes.append(("session", session, ttl))
        self._flush_at = 0.0

    def omit_starts(self) -> None:
        """List the leases as not started, for a worker that reports starts itself."""
        self._changes.append(("omit_starts",))

    def hold(self, token: str, task_id: str) -> None:
        """Add a lease whose handler is about to start."""
        self._changes.append(("hold", token, task_id))
        self._flush_at = 0.0

    def drop(self, token: str) -> None:
        """Remove a lease."""
        self._changes.append(("drop", token))
        self._flush_at = 0.0

    def flush(self) -> None:
        """Send the changes, or from time to time an empty list as a sign of life."""
        if time.monotonic() >= self._flush_at:
            self._flush_at = time.monotonic() + self._interval
            self._channel.send([self._changes.popleft() for _ in range(len(self._changes))])

    def close(self) -> None:
        """Stop the helper."""
        self._process.kill()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(5)
        self._channel.close()


def _spawn(fds: list[int]) -> tuple[subprocess.Popen[bytes], Channel]:
    """Call `main` in a new interpreter with this one's module path, out of reach of the terminal's signals."""
    ours, theirs = socket.socketpair()
    with theirs:
        passed = [theirs.fileno(), *fds]
        path = [entry for entry in sys.path if isinstance(entry, str)]
        program = f"import sys; sys.path[:] = {path!a}; from {__name__} import main; main(*{passed})"
        try:
            process = subprocess.Popen([sys.executable, "-S", "-c", program], pass_fds=passed, start_new_session=True)
        except OSError:
            ours.close()
            raise
    channel = Channel(ours)
    channel.close_in_forks()
    return process, channel


def main(fd: int, board_fd: int | None = None) -> None:
    """Run the helper until the worker's end of the channel closes."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # a service manager signals every process; the worker still needs this one
    channel = Channel(socket.socket(fileno=fd))
    channel.send("ready")
    transport: Transport | None = None
    started = True
    session = ""
    ttl = 30.0
    held: dict[str, str] = {}
    board = StepBoard(board_fd)
    heard_at = time.monotonic()

    def heartbeat() -> None:
        if held and transport is not None:
            leases = [{"task_id": task_id, "token": token, "started": started} for token, task_id in held.items()]
            steps = running_steps.fields(board.read(), held, now())
            with suppress(errors.RowlockError):
                transport.call("POST", f"/v1/sessions/{session}:heartbeat", {"held": leases, **steps})

    while (batches := channel.receive(ttl / 8)) is not None:
        if batches:
            heard_at = time.monotonic()
        elif time.monotonic() - heard_at > ttl / 3:
            heartbeat()
        for batch in batches:
            for kind, *values in batch:
                if kind == "hold":
                    held[values[0]] = values[1]
                elif kind == "drop":
                    held.pop(values[0], None)
                elif kind == "session":
                    session, ttl = values
                    held.clear()
                elif kind == "omit_starts":
                    started = False
                else:
                    transport = Transport(values[0], retry_for=2.0, attempt_timeout=5.0)
    heartbeat()
