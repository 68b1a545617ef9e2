"""Finds the tasks of a package."""

from __future__ import annotations

import importlib
import os
import pkgutil
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Any

from rowlock._handlers import Selection
from rowlock.tasks import Task


def discover(*names: str) -> list[Task[..., Any, Any]]:
    """Import the given modules and every `tasks` module or package below them, and return their tasks.

    `discover("shop")` imports `shop.tasks`, `shop.billing.tasks` and `shop.mail.tasks.digest`, but not `shop.views`.
    A `Worker` treats the result like modules of the worker command. In a copy of it, every failure handler counts as listed.
    """
    modules = [module for name in names for module in _import(name)]
    tasks = dict.fromkeys(value for module in modules for value in vars(module).values() if _is_task(value))
    return Selection(tasks, discovered=tasks)


def _is_task(value: object) -> bool:
    return issubclass(type(value), Task)  # isinstance would evaluate lazy objects, such as Django's settings


def _import(name: str) -> Iterator[ModuleType]:
    module = importlib.import_module(name)
    yield module
    yield from map(importlib.import_module, _task_modules(name, getattr(module, "__path__", ())))


def _task_modules(package: str, path: Iterable[str]) -> Iterator[str]:
    """List the modules to import without importing the packages in between."""
    for found in pkgutil.iter_modules(path):
        if found.name.startswith("__") or found.name in ("tests", "conftest") or found.name.startswith("test_"):
            continue
        name = f"{package}.{found.name}"
        if "tasks" in name.split("."):
            yield name
        if found.ispkg:
            yield from _task_modules(name, [os.path.join(directory, found.name) for directory in path])
