"""Imports the application that the worker command names and applies the command's options to its worker."""

from __future__ import annotations

import argparse
import importlib
import logging
import os
import sys
from collections.abc import Iterable
from types import ModuleType
from typing import Any

from rowlock import _handlers, logs, periodic
from rowlock._worker.hosting import hosting
from rowlock.discovery import discover
from rowlock.tasks import Task, defined
from rowlock.worker import Worker, default_name


class UsageError(Exception):
    """The command line is invalid."""


def load(options: argparse.Namespace) -> Worker:
    """Return the worker. A flag overrides the code, which overrides the environment."""
    found = [find(target) for target in options.targets]
    if workers := [(target, f) for target, f in zip(options.targets, found, strict=True) if isinstance(f, Worker)]:
        target, worker = workers[0]
        if len(found) > 1:
            raise UsageError(f"{target} is a Worker, which cannot be combined with other targets")
    else:
        worker = Worker(_handlers.select(*(tasks for tasks in found if isinstance(tasks, list))))
        if any(":" not in target for target in options.targets):
            hosting(worker).modules_from = "the command"
    defaults = Worker(hosting(worker).selection())
    limits = worker.max_running
    for name, value in options.fallback_settings.items():
        if getattr(worker, name) == getattr(defaults, name):
            setattr(worker, name, value)
    for name, value in options.settings.items():
        setattr(worker, name, value)
    if worker.max_running is limits:  # the code's limits may name queues that the options left out
        worker.max_running = {queue: limit for queue, limit in limits.items() if queue in hosting(worker).queues()}
    if worker.name in ("", default_name()):
        worker.name = options.default_name
    for name in ("middleware", "on_start", "on_stop"):
        setattr(worker, name, (*getattr(worker, name), *map(_function, getattr(options, name))))
    hosting(worker).settings()  # validates them
    return worker


def find(target: str) -> Worker | list[Task[..., Any, Any]]:
    """Import the worker or the tasks that a target names."""
    value = _resolve(target)
    if isinstance(value, Worker):
        return value
    if isinstance(value, Task):
        return [value]
    candidates: Iterable[Any] = ()
    if isinstance(value, ModuleType):
        candidates = vars(value).values()
    elif isinstance(value, (list, tuple, set, frozenset)):
        candidates = value
    found = [t for t in candidates if isinstance(t, Task)]
    if isinstance(value, ModuleType):
        found = _handlers.Selection(found, discovered=found) if found else discover(value.__name__)
    elif isinstance(value, _handlers.Selection):
        found = value
    if not found:
        advice = "decorate a function with @task ('from rowlock import task')"
        if modules := sorted({t.__module__ for t in defined.values()}):
            advice += f", or name a module that has some: {', '.join(modules)}"
        raise UsageError(f"{target} has no tasks: {advice}")
    return found


def import_all(targets: Iterable[str]) -> None:
    """Import the targets and the task modules below them."""
    for value in map(_resolve, targets):
        if isinstance(value, ModuleType):
            discover(value.__name__)


def _function(target: str) -> Any:
    if not callable(value := _resolve(target)):
        raise UsageError(f"{target} is not a function: expected MODULE:FUNCTION")
    return value


def _resolve(target: str) -> Any:
    name, _, attribute = target.partition(":")
    if name.endswith(".py") or "/" in name:
        name = name.removesuffix(".py").strip("./").replace("/", ".")
        raise UsageError(f"{target} is a file: name its module, {name}{':' + attribute if attribute else ''}")
    if not name or name.startswith("."):
        raise UsageError(f"{target!r} does not name a module")
    value: Any = _import(name)
    for part in filter(None, attribute.split(".")):
        if not hasattr(value, part) and isinstance(value, ModuleType) and hasattr(value, "__path__"):
            _import(f"{value.__name__}.{part}")
        if not hasattr(value, part):
            raise UsageError(f"{target}: {name} has no {part}")
        value = getattr(value, part)
    return value


def _import(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as e:
        if e.name and (name == e.name or name.startswith(e.name + ".")):
            raise UsageError(f"there is no module {e.name} in {os.getcwd()} or among the installed packages") from None
        raise


def start_logging(level: int) -> None:
    """Log to standard error, unless the application has configured the root logger."""
    root = logging.getLogger()
    if not root.handlers:
        stream = logging.StreamHandler()
        stream.setFormatter(logging.Formatter(logs.FORMAT))
        root.addHandler(stream)
        root.setLevel(level)
    for handler in root.handlers:
        handler.addFilter(logs.TaskFilter())
    # `dictConfig` disables the loggers that exist when it is called, and these were created before the application was imported.
    for name in ("rowlock", "rowlock.worker"):
        logging.getLogger(name).disabled = False


def print_error(error: Exception) -> int:
    """Print an error that ends the command, and return the exit status."""
    sys.stderr.write(f"rowlock: {error}\n")
    return 2 if isinstance(error, UsageError) else 1


def add_schedule_options(parser: argparse.ArgumentParser) -> None:
    """Add the flags of the commands that apply schedules."""
    parser.add_argument("--prune", default="", metavar="PREFIX", help="delete undeclared schedules whose names have this prefix")
    parser.add_argument("--dry-run", action="store_true", help="validate the schedules and list the changes without applying them")


def apply_schedules(prune: str, dry_run: bool) -> str:
    """Apply the declared schedules, and return a line for each."""
    results = periodic.apply_schedules(prune=prune, dry_run=dry_run)
    return "\n".join(f"{name}: {'would be ' if dry_run else ''}{result}" for name, result in results.items())
