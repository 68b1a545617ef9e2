"""What a `Worker` shares with the code that runs it: the application, and the interface for the worker commands."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from rowlock._worker.executor import Settings
from rowlock.client import Client
from rowlock.outcome import Middleware
from rowlock.running import RunningTask
from rowlock.tasks import Task

Hook = Callable[[], object]
"""A function, sync or async, that runs once in each process that runs handlers."""

OnFailure = Callable[[RunningTask, BaseException], None]
"""Gets the errors of attempts, and of steps that will be retried, before the servers do."""


@dataclass(frozen=True, kw_only=True)
class Application:
    """The part of a worker's settings that is the application's code."""

    handler_for: Callable[[RunningTask], Task[..., Any, Any] | None]
    client: Client
    middleware: Sequence[Middleware]
    on_start: Sequence[Hook]
    on_stop: Sequence[Hook]
    refuse_plain: bool
    send_output: bool
    expects_deploys: bool
    on_failure: OnFailure | None = None
    concurrency: int = 0


@dataclass(kw_only=True)
class Hosting:
    """What the worker commands can ask of a `Worker`, and tell it."""

    selection: Callable[[], Sequence[Task[..., Any, Any]]]
    """The tasks that it was given, from which a copy can be made."""
    queues: Callable[[], Mapping[str, int]]
    settings: Callable[[], Settings]
    announce: Callable[[str], None]
    stop: threading.Event
    modules_from: str = ""
    """Where its modules are listed, unless the program has listed the tasks themselves."""
    serve: Callable[[Application], None] | None = None
    """Replaces the body of `run` in a supervised process."""
    in_test: bool = False
    """No worker with newer code will follow."""
    on_failure: OnFailure | None = None


class Hosted(Protocol):
    """A `Worker`."""

    _hosting: Hosting


def hosting(worker: Hosted) -> Hosting:
    """Return the commands' interface to a worker."""
    return worker._hosting  # noqa: SLF001
