"""A process of the worker command: it imports the application, and runs the tasks that the supervisor sends."""

from __future__ import annotations

import argparse
import faulthandler
import fcntl
import os
import resource
import signal
import socket
import sys
from contextlib import suppress

from rowlock import _app, _interrupt, errors
from rowlock._api import transport_of
from rowlock._failure_log import report_failure
from rowlock._http import Message
from rowlock._supervisor import launch, messages, template
from rowlock._worker.channel import Channel
from rowlock._worker.hosting import Application, hosting
from rowlock._worker.runner import Runner
from rowlock._worker.signals import StopSignals
from rowlock._worker.step_board import StepBoard
from rowlock.worker import Worker

POLL_INTERVAL = 0.1  # seconds between checks for signals, `Worker.stop` and stuck handlers


def main(channel_fd: int, lifeline: int, board_fd: int | None = None) -> int:
    """Run the process and return its exit status.

    It starts no thread before the application is imported, because gevent cannot patch such a process and a fork would lose it.
    """
    link = _Link(channel_fd, lifeline, board_fd)
    with suppress(RuntimeError, OSError):  # there is no standard error
        faulthandler.enable(all_threads=False)

    link.channel.send(messages.Started())
    options = link.await_options()
    if options is None:
        return 1

    try:
        worker = _app.load(options)
        _app.start_logging(options.log_level)
        if options.fork:
            descriptors = template.serve(link.channel)
            if not descriptors:  # this process is the template, and not one of its copies
                return 0
            os.close(lifeline)
            link = _Link(*descriptors)
        hosting(worker).serve = _Child(worker, link, options.max_memory_per_child).serve
        worker.run()  # a subclass may override it
    except (_app.UsageError, errors.RowlockError) as e:
        return _app.print_error(e)
    finally:
        # Only the end of the process closes the channel, because that starts the time limit for the exit.
        link.channel.socket.detach()
    return 0


class _Link:
    """What this process shares with the supervisor."""

    def __init__(self, channel_fd: int, lifeline: int, board_fd: int | None = None) -> None:
        _die_with_supervisor(lifeline)
        self.board = StepBoard(board_fd)
        if board_fd is not None:
            os.close(board_fd)
        self.channel = Channel(socket.socket(fileno=channel_fd))
        self.channel.close_in_forks()

    def await_options(self) -> argparse.Namespace | None:
        """Return the command's options, or None if the supervisor has died."""
        while (batches := self.channel.receive()) is not None:
            if batches:
                order: messages.Configure = batches[0][0]
                return order.options
        return None


class _Child:
    """Carries out the supervisor's orders, and tells it what happens. `max_memory` is in bytes, and 0 for no limit."""

    def __init__(self, worker: Worker, link: _Link, max_memory: int) -> None:
        self._worker = worker
        self._host = hosting(worker)
        self._channel = link.channel
        self._board = link.board
        self._max_memory = max_memory

        # What the last check of the handlers has found. Only changes are reported.
        self._interrupted: list[str] = []
        self._stuck_threads = 0

    def serve(self, app: Application) -> None:
        """Run tasks until the supervisor says to exit. It replaces the body of `Worker.run`."""
        transport = transport_of(app.client)
        if transport is None:  # the supervisor will refuse this application
            self._channel.send(messages.Ready(self._host.settings(), config=None, attempt_timeout=0.0, hooks=launch.hooks()))
            self._channel.receive()
            return

        runner = Runner(app, self._board, on_outcome=self._on_outcome, on_progress=self._on_progress, on_begin=self._on_begin)
        with StopSignals() as signals, runner:
            self._channel.send(messages.Ready(self._host.settings(), transport.config, transport.attempt_timeout, launch.hooks()))
            if self._worker.concurrency == 1:  # only the main thread can set signal handlers, or be interrupted in a blocking call
                _interrupt.allow_signal()
                runner.lend_thread(lambda: self._obey(runner, signals))
            else:
                self._obey(runner, signals)

    def _obey(self, runner: Runner, signals: StopSignals) -> None:
        cleanup_timeout = self._host.settings().cleanup_timeout
        while (batches := self._channel.receive(POLL_INTERVAL)) is not None:
            self._pass_on_stop_requests(signals)
            for batch in batches:
                for order in batch:
                    if isinstance(order, messages.Exit):
                        self._worker.drained = order.drained
                        return
                    self._carry_out(order, runner)
            runner.flush()
            self._check_handlers(runner, cleanup_timeout)
        os.killpg(0, signal.SIGKILL)  # the supervisor has died

    def _pass_on_stop_requests(self, signals: StopSignals) -> None:
        """Leave it to the supervisor to end the grace period, because a service manager may signal all processes at once."""
        if signals.count:
            signals.count = 0
            self._channel.send(messages.Signaled())
        if self._host.stop.is_set():
            self._host.stop.clear()
            self._channel.send(messages.StopCalled())

    def _carry_out(self, order: messages.Order, runner: Runner) -> None:
        match order:
            case messages.Run():
                runner.accept(order.task)
            case messages.Stop():
                runner.stop(order.token, order.cause)
            case messages.Cancel():
                runner.cancel(order.token)
            case messages.Force():
                runner.force(order.token)
            case messages.Abandon():
                stack = runner.abandon(order.token)
                self._channel.send(messages.Abandoned(order.token, stack))
            case messages.Report():
                report_failure(order.task, order.cause, order.error, order.serious)
            case messages.Announce():
                self._host.announce(f" (process {os.getpid()})")

    def _check_handlers(self, runner: Runner, cleanup_timeout: float) -> None:
        """Interrupt the overdue handlers, and report what has changed."""
        interrupted = runner.interrupt(cleanup_timeout)
        if interrupted != self._interrupted:
            self._channel.send(messages.Interrupted(interrupted))
        self._interrupted = interrupted

        stuck_threads = runner.stuck_threads(self._worker.stop_timeout)
        if stuck_threads > max(self._worker.max_stuck, self._stuck_threads):
            self._channel.send(messages.ThreadsStuck(stuck_threads))
        self._stuck_threads = stuck_threads

    # The runner calls these methods in the threads of the handlers.

    def _on_begin(self, token: str) -> None:
        self._channel.send(messages.Began(token))

    def _on_progress(self, token: str, percent: int, message: str) -> None:
        self._channel.send(messages.Progressed(token, percent, message))

    def _on_outcome(self, outcome: Message) -> None:
        used = _resident_memory() if self._max_memory else 0
        self._channel.send(messages.Finished(outcome, used if used > self._max_memory else 0))


def _die_with_supervisor(lifeline: int) -> None:
    """On Linux, have the kernel kill this process group when the other end of a pipe closes.

    Unlike the check in `_Child._obey`, that works while a handler holds the interpreter lock.
    """
    os.set_inheritable(lifeline, False)
    if hasattr(fcntl, "F_SETSIG"):
        with suppress(OSError):
            fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpgrp())
            fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)


def _resident_memory() -> int:
    """Return the resident set size in bytes; without /proc, its peak."""
    try:
        with open("/proc/self/statm", "rb", buffering=0) as f:
            return int(f.read(128).split()[1]) * resource.getpagesize()
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
