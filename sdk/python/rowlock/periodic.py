"""Schedules that are declared in code and applied to the cluster during a deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from rowlock._options import suggestion
from rowlock.client import Client, default_client
from rowlock.errors import InvalidError, NotFoundError
from rowlock.options import NewTask
from rowlock.schedules import ScheduleOptions
from rowlock.workflows import Graph

if TYPE_CHECKING:
    from typing_extensions import Unpack

_declared: dict[str, tuple[str, NewTask | Graph, ScheduleOptions]] = {}


def schedule(name: str, expression: str, task: NewTask | Graph, **options: Unpack[ScheduleOptions]) -> None:
    """Declare a schedule at module level: `schedule("nightly", "30 2 * * *", report.new())`.

    The arguments are those of `Client.schedules.put`. Nothing is sent until `apply_schedules` runs.
    """
    if not isinstance(task, (NewTask, Graph)):
        raise InvalidError(
            f"schedule {name} needs a Graph or a call of a @rowlock.task, such as report.new(), not a {type(task).__name__}"
        )
    if unknown := options.keys() - (ScheduleOptions.__annotations__.keys() - {"preview_only"}):
        hint = suggestion(min(unknown), ScheduleOptions.__annotations__)
        raise InvalidError(f"schedule {name} has no option {', '.join(sorted(unknown))}{hint}")
    declaration = (expression, task, options)
    if _declared.setdefault(name, declaration) != declaration:
        raise InvalidError(f"schedule {name} is declared twice with different settings")


def apply_schedules(client: Client | None = None, *, prune: str = "", dry_run: bool = False) -> dict[str, str]:
    """Create or update the declared schedules, and return "applied", "skipped" or "deleted" for each name.

    All schedules are validated before any is stored. Existing ones keep their history and paused state. `prune` deletes the
    schedules whose names have this prefix and that are not declared. The client needs the operator role.

    If the cluster lacks a schedule whose ticks are all in the past, that schedule is skipped with a warning.
    """
    if not _declared:  # pruning would delete everything because of a missing import
        raise InvalidError(
            "no schedules are declared: import the modules that call rowlock.schedule(), "
            "or if you have removed the last one, delete it with 'rowlock schedule delete NAME'"
        )
    schedules = (client or default_client()).schedules
    results = dict.fromkeys(_declared, "applied")
    for preview in (True,) if dry_run else (True, False):
        for name, (expression, task, options) in _declared.items():
            settings = cast("ScheduleOptions", {**options, "preview_only": preview})
            try:
                if results[name] == "applied" and not schedules._declare(name, expression, task, settings):  # noqa: SLF001
                    results[name] = "skipped"
            except InvalidError as e:
                raise InvalidError(f"schedule {name}: {e}") from e
    stale = [s.name for s in schedules.list(prune) if s.name.startswith(prune) and s.name not in _declared] if prune else []
    for name in () if dry_run else stale:
        try:
            schedules.delete(name)
        except NotFoundError:
            pass  # a concurrent deployment deleted it
    return results | dict.fromkeys(stale, "deleted")
