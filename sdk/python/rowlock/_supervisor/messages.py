"""What the supervisor and a child process say to each other.

The supervisor sends lists of orders, and a child sends single events. A token is that of a lease.
"""

from __future__ import annotations

import argparse
from collections import Counter
from typing import NamedTuple

from rowlock._config import Config
from rowlock._http import Message
from rowlock._worker.executor import Settings

# Orders


class Configure(NamedTuple):
    """Load the application. It is the first order to every child that is not forked from a template."""

    options: argparse.Namespace


class Announce(NamedTuple):
    """Log that the servers know the worker."""


class Run(NamedTuple):
    """Run a leased task."""

    task: Message


class Stop(NamedTuple):
    """Ask a handler to stop."""

    token: str
    cause: str


class Cancel(NamedTuple):
    """Tell a handler that a graceful cancellation waits to be delivered."""

    token: str


class Force(NamedTuple):
    """Raise an exception in a handler that has ignored `Stop`."""

    token: str


class Abandon(NamedTuple):
    """Like `Force`, for a handler whose attempt is over. The child answers with `Abandoned`."""

    token: str


class Report(NamedTuple):
    """Log a failure that no handler has raised. Only a child has the application's log handlers and error tracker."""

    task: Message
    cause: str
    error: Exception
    serious: bool


class Exit(NamedTuple):
    """Run the stop hooks, and exit."""

    drained: bool


Order = Configure | Announce | Run | Stop | Cancel | Force | Abandon | Report | Exit

# Events


class Started(NamedTuple):
    """The child has reached the worker command, past the script that launches it."""


class BecameTemplate(NamedTuple):
    """The child has loaded the application, and from now on speaks the protocol of `template`."""


class Ready(NamedTuple):
    """The child takes tasks. The fields are what the supervisor, which never imports the application, needs to know of it."""

    settings: Settings
    config: Config | None
    """Of the client's transport; None if it has a custom caller."""
    attempt_timeout: float
    hooks: Counter[str]


class Began(NamedTuple):
    """The handler of a task that allows one worker death is about to be called."""

    token: str


class Progressed(NamedTuple):
    """A handler has reported progress."""

    token: str
    percent: int
    message: str


class Finished(NamedTuple):
    """A handler has ended."""

    outcome: Message
    memory: int
    """The child's resident memory in bytes if that is over the limit, and otherwise 0."""


class Abandoned(NamedTuple):
    """The answer to `Abandon`, with the place where the handler is stuck."""

    token: str
    stack: str


class Interrupted(NamedTuple):
    """The handlers that have got an exception, and may be cleaning up."""

    tokens: list[str]


class ThreadsStuck(NamedTuple):
    """More threads than `Worker.max_stuck` are stuck in cancelled calls."""

    threads: int


class Signaled(NamedTuple):
    """The child has got a stop signal. Only the supervisor decides when it exits."""


class StopCalled(NamedTuple):
    """The application has called `Worker.stop`."""


Event = (
    Started
    | BecameTemplate
    | Ready
    | Began
    | Progressed
    | Finished
    | Abandoned
    | Interrupted
    | ThreadsStuck
    | Signaled
    | StopCalled
)
