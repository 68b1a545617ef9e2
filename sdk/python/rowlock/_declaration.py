"""The parts of a task's declaration that only the SDK reads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Protocol

from rowlock.client import Client
from rowlock.errors import InvalidError


class Declaration(NamedTuple):
    """The client of a task, its test for `retry_on`, and its plain name if it is qualified and declares no aliases."""

    client: Client | None
    retry_test: Callable[[BaseException], bool] | None
    plain_name: str


class Declared(Protocol):
    """A `Task`."""

    _declaration: Declaration
    _decorator: str


def declared(task: Declared) -> Declaration:
    """Return what a task's decorator has declared."""
    return task._declaration  # noqa: SLF001


def names(setting: str | Sequence[str] | None) -> tuple[str, ...]:
    """Return a setting that takes one name or several."""
    return (setting,) if isinstance(setting, str) else tuple(setting or ())


def retry_test(retry_on: Any) -> Callable[[BaseException], bool] | None:
    """Return the function that decides whether `retry_on` includes an error."""
    if retry_on is None or (callable(retry_on) and not isinstance(retry_on, type)):
        return retry_on
    classes: Any = tuple(retry_on) if isinstance(retry_on, (list, tuple, set, frozenset)) else (retry_on,)
    if not all(isinstance(c, type) and issubclass(c, BaseException) for c in classes):
        raise InvalidError(f"retry_on is {retry_on!r}: expected exception classes or a function")
    return lambda e: isinstance(e, classes)
