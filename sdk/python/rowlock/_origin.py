"""What a `NewTask` keeps of the function whose call it is."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol


class Origin(NamedTuple):
    """The parts of a function's declaration that matter wherever its task is sent."""

    aliases: tuple[str, ...]
    result: Any
    """The type with which the task's result is read."""


NO_ORIGIN = Origin(aliases=(), result=Any)
"""That of a task that is made of a kind and a payload."""


class HasOrigin(Protocol):
    """A `NewTask`."""

    @property
    def _origin(self) -> Origin: ...


def origin_of(task: HasOrigin) -> Origin:
    """Return what a new task keeps of its function."""
    return task._origin  # noqa: SLF001
