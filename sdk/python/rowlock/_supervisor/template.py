"""A template is a process that has imported the application and runs no task. Forking it costs far less than another import.

The supervisor sends one byte with the descriptors for a copy. The template answers with `_Forked` and later `_Exited`, or with
`_ForkFailed`. Every copy runs the `atexit` functions that the application registered at import.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import subprocess
import sys
import weakref
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from rowlock._supervisor.messages import BecameTemplate
from rowlock._worker.channel import Channel
from rowlock._worker.signals import StopSignals
from rowlock.running import now

# Times are in seconds.
POLL_INTERVAL = 0.02
FORK_TIMEOUT = 10.0

MAX_DESCRIPTORS = 3  # of a copy: its channel, its lifeline and its step board


class _Forked(NamedTuple):
    pid: int


class _ForkFailed(NamedTuple):
    error: OSError


class _Exited(NamedTuple):
    pid: int
    status: int


class Template:
    """The supervisor's side."""

    def __init__(self, process: subprocess.Popen[bytes], channel: Channel, lifeline: int) -> None:
        self.process = process
        self._channel = channel
        self._lifeline = lifeline
        self._copies: dict[int, Copy] = {}
        self._newest: Copy | OSError | None = None  # the answer that `fork` waits for
        self._connected = True

    def fork(self, fds: Sequence[int]) -> Copy:
        """Start a copy in which `serve` returns `fds`."""
        socket.send_fds(self._channel.socket, [b"\0"], fds)
        deadline = now() + FORK_TIMEOUT
        while self._newest is None and now() < deadline and self.receive(POLL_INTERVAL):
            pass
        copy = self._newest
        self._newest = None
        if copy is None:
            self.process.kill()
            raise ChildProcessError(f"the template process {self.process.pid} did not fork")
        if isinstance(copy, OSError):
            raise copy
        return copy

    def receive(self, timeout: float = 0.0) -> bool:
        """Process the template's messages, and report whether it is still running."""
        messages = self._channel.receive(timeout) if self._connected else None
        self._connected = messages is not None
        for message in messages or ():
            match message:
                case _Forked(pid):
                    self._copies[pid] = Copy(self, pid)
                    self._newest = self._copies[pid]
                case _ForkFailed(error):
                    self._newest = error
                case _Exited(pid, status):
                    self._copies.pop(pid).returncode = status
        return self._connected

    def close(self, timeout: float) -> None:
        """Let the template exit. Remaining copies count as killed, because nothing can report their status."""
        self._connected = False
        self._channel.close()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(timeout)
        self.process.kill()
        self.process.wait()
        os.close(self._lifeline)
        for copy in self._copies.values():
            copy.returncode = -signal.SIGKILL


class Copy:
    """A forked process, with the part of `Popen` that the pool uses."""

    def __init__(self, template: Template, pid: int) -> None:
        self._template = template
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout: float) -> None:
        deadline = now() + timeout
        while self.returncode is None and now() < deadline and self._template.receive(POLL_INTERVAL):
            pass


def serve(channel: Channel) -> list[int]:
    """Fork on request. Return the passed descriptors in each copy, and none in the template once the supervisor is done."""
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()  # or each copy would repeat what is buffered
    gc.freeze()  # collections in a copy would touch, and so duplicate, all memory
    copies: set[int] = set()
    with StopSignals():  # a service manager may signal every process
        channel.send(BecameTemplate())
        while True:
            _report_exits(copies, channel)
            if not channel.readable(POLL_INTERVAL):
                continue
            try:
                _, fds, _, _ = socket.recv_fds(channel.socket, 1, MAX_DESCRIPTORS)
            except ConnectionError:
                return []
            if not fds:
                return []
            try:
                if (pid := _fork()) == 0:
                    return fds
                copies.add(pid)
                channel.send(_Forked(pid))
            except OSError as e:  # too little memory, or too many processes
                channel.send(_ForkFailed(e))
            for fd in fds:
                os.close(fd)


def _report_exits(copies: set[int], channel: Channel) -> None:
    """Remove the copies that have ended, and tell the supervisor."""
    for pid in list(copies):
        ended, status = os.waitpid(pid, os.WNOHANG)
        if ended:
            copies.remove(pid)
            channel.send(_Exited(pid, os.waitstatus_to_exitcode(status)))


def _fork() -> int:
    pid = os.fork()
    with suppress(OSError):
        os.setpgid(pid, pid)  # in both processes, so that the group exists before either relies on it
    if pid == 0:
        # What the import has created, such as a temporary directory, must outlive this copy.
        for finalizer in list(getattr(weakref.finalize, "_registry", ())):
            finalizer.atexit = False
        if (generator := sys.modules.get("numpy.random")) is not None:
            generator.seed()  # as Python does for `random`, or every copy would draw the same numbers
    return pid
