"""A process of the worker command: it imports the application and runs the tasks that the supervisor sends. See `_pool`."""

from __future__ import annotations

import faulthandler
import fcntl
import os
import resource
import signal
import socket
import sys
from contextlib import suppress
from functools import partial

from rowlock import _app, _interrupt, _launch, _template, errors
from rowlock._api import transport_of
from rowlock._channel import Channel
from rowlock._failure_log import report_failure
from rowlock._hosting import Application, hosting
from rowlock._http import Message
from rowlock._pool import Hello
from rowlock._runner import Runner
from rowlock._signals import StopSignals
from rowlock._step_board import StepBoard
from rowlock.worker import Worker

POLL_INTERVAL = 0.1  # seconds between checks for signals, `Worker.stop` and stuck handlers


def main(channel_fd: int, lifeline: int, board_fd: int | None = None) -> int:
    """Run the process and return its exit status.

    It starts no thread before the application is imported, because gevent cannot patch such a process and a fork would lose it.
    """
    channel, board = _connect(channel_fd, lifeline, board_fd)
    with suppress(RuntimeError, OSError):  # there is no standard error
        faulthandler.enable(all_threads=False)
    channel.send(("started",))
    while (batches := channel.receive()) == []:
        pass
    if batches is None:
        return 1
    _, options = batches[0][0]
    try:
        worker = _app.load(options)
        _app.start_logging(options.log_level)
        if options.fork:
            if not (fds := _template.serve(channel)):
                return 0
            os.close(lifeline)
            channel, board = _connect(*fds)
        hosting(worker).serve = partial(_serve, worker, channel, board, options.max_memory_per_child)
        worker.run()  # a subclass may override it
    except (_app.UsageError, errors.RowlockError) as e:
        return _app.print_error(e)
    finally:
        channel.socket.detach()  # only the end of the process closes it, because that starts the time limit for the exit
    return 0


def _connect(channel_fd: int, lifeline: int, board_fd: int | None = None) -> tuple[Channel, StepBoard]:
    """Open the channel and the board. On Linux, also have the kernel kill this process group when the lifeline's other end closes.

    Unlike the check in `_obey`, that works while a handler holds the interpreter lock.
    """
    os.set_inheritable(lifeline, False)
    if hasattr(fcntl, "F_SETSIG"):
        with suppress(OSError):
            fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpgrp())
            fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    board = StepBoard(board_fd)
    if board_fd is not None:
        os.close(board_fd)
    return Channel(socket.socket(fileno=channel_fd)), board


def _resident_memory() -> int:
    """Return the resident set size in bytes; without /proc, its peak."""
    try:
        with open("/proc/self/statm", "rb", buffering=0) as f:
            return int(f.read(128).split()[1]) * resource.getpagesize()
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def _serve(worker: Worker, channel: Channel, board: StepBoard, max_memory: int, app: Application) -> None:
    def on_outcome(outcome: Message) -> None:
        used = _resident_memory() if max_memory else 0
        channel.send(("outcome", outcome, used if used > max_memory else 0))

    settings = hosting(worker).settings
    if (transport := transport_of(app.client)) is None:
        channel.send(("ready", Hello(settings(), None, 0.0, _launch.hooks())))
        channel.receive()
        return
    runner = Runner(
        app,
        on_outcome,
        lambda *progress: channel.send(("progress", *progress)),
        board,
        on_begin=lambda token: channel.send(("began", token)),
    )
    with StopSignals() as signals, runner:
        channel.send(("ready", Hello(settings(), transport.config, transport.attempt_timeout, _launch.hooks())))
        obey = partial(_obey, worker, runner, channel, signals)
        if worker.concurrency == 1:  # only the main thread can set signal handlers, or be interrupted in a blocking call
            _interrupt.allow_signal()
            runner.lend_thread(obey)
        else:
            obey()


def _obey(worker: Worker, runner: Runner, channel: Channel, signals: StopSignals) -> None:
    """Carry out the supervisor's messages until it says to exit."""
    interrupted: list[str] = []
    stuck_before = 0
    host = hosting(worker)
    cleanup_timeout = host.settings().cleanup_timeout
    while (batches := channel.receive(POLL_INTERVAL)) is not None:
        # Only the supervisor ends the grace period: a service manager may signal all processes at once.
        if signals.count:
            signals.count = 0
            channel.send(("retire",))
        if host.stop.is_set():
            host.stop.clear()
            channel.send(("shutdown",))
        for batch in batches:
            for kind, *values in batch:
                if kind == "run":
                    runner.accept(*values)
                elif kind == "stop":
                    runner.stop(*values)
                elif kind == "cancel":
                    runner.cancel(*values)
                elif kind == "force":
                    runner.force(*values)
                elif kind == "abandon":
                    channel.send(("abandoned", values[0], runner.abandon(values[0])))
                elif kind == "report":
                    report_failure(*values)
                elif kind == "announce":
                    host.announce(f" (process {os.getpid()})")
                elif kind == "exit":
                    worker.drained = values[0]
                    return
        runner.flush()
        if interrupted != (interrupted := runner.interrupt(cleanup_timeout)):
            channel.send(("interrupted", interrupted))

        stuck_threads = runner.stuck_threads(worker.stop_timeout)
        if stuck_threads > max(worker.max_stuck, stuck_before):
            channel.send(("stuck_threads", stuck_threads))
        stuck_before = stuck_threads
    os.killpg(0, signal.SIGKILL)  # the supervisor has died
