"""Bulk operations, which cancel, retry or delete all tasks that match a selection."""

from __future__ import annotations

import math
import time
import uuid
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Literal, TypedDict

from rowlock import _options, errors, records
from rowlock._api import Resource
from rowlock._http import Message
from rowlock.errors import Duration
from rowlock.records import State, TaskInfo

if TYPE_CHECKING:
    from typing_extensions import Unpack

Action = Literal["cancel", "retry", "delete"]
"""The change that an operation applies to each task."""

_LONGEST_COUNT = 30.0  # seconds for which the servers may count


class Selection(TypedDict, total=False):
    """The tasks that match every criterion. It needs `queue` or `all_queues=True`. None or an empty value is an error."""

    queue: str
    all_queues: bool
    kind: str
    states: State | Sequence[State]
    """Live or finished states. Defaults to the live ones that the action covers; a retry leaves out tasks that never failed."""
    where: str
    """A CEL filter, such as `labels.campaign == "spring"`."""


@dataclass(frozen=True)
class Canary:
    """Makes a retry begin with one task and then 1% of the tasks, and stop if too many of them fail again."""

    wait: Duration = 300.0
    """How long to wait for each of the two trials."""
    max_failed_percent: float = 10.0


@dataclass(frozen=True)
class OperationCount:
    """The tasks that an operation would change."""

    matched: int = 0
    visited: int = 0
    failed: int = 0
    """The tasks for which the filter could not be evaluated."""
    complete: bool = False
    """False if the count timed out after 30 s, so that more tasks may match."""
    states: dict[str, int] = field(default_factory=dict)
    """The matching tasks by state."""
    examples: list[TaskInfo] = field(default_factory=list)
    """Up to five matching tasks, without payloads and results."""
    dependency_failed: int = 0
    """How many of the matching tasks a retry would skip for an unmet dependency."""
    key_held: int = 0
    outdated: int = 0
    """Likewise, how many it would skip because of their unique keys; see `OperationInfo`."""


@dataclass(frozen=True)
class OperationFailure:
    """A task that an operation could not change."""

    task_id: str = ""
    message: str = ""


@dataclass(frozen=True)
class OperationInfo:
    """A snapshot of a bulk operation."""

    id: str = ""
    action: str = ""
    name: str = ""
    state: str = ""
    """running or waiting_canary, and in the end done, aborted or stopped."""
    message: str = ""
    """Why it stopped, or why its canary tasks have not started."""
    visited: int = 0
    matched: int = 0
    """The sum of `changed`, `skipped`, `failed`, `dependency_failed`, `key_held` and `outdated`."""
    changed: int = 0
    skipped: int = 0
    """The tasks that another request changed first."""
    failed: int = 0
    errors: list[OperationFailure] = field(default_factory=list)
    """The first ten failures."""
    started_at: datetime | None = None
    ended_at: datetime | None = None
    dependency_failed: int = 0
    """The tasks that a retry skipped for an unmet dependency."""
    key_held: int = 0
    """Those that it skipped because another task held their unique key. Retry them again once the key is free."""
    outdated: int = 0
    """Those that it skipped because a later task had replaced or debounced them."""


class Operations(Resource):
    """Bulk operations: `client.operations`. They run on the servers, even if the program exits."""

    _collection = "operations"

    def count(self, action: Action, **selection: Unpack[Selection]) -> OperationCount:
        """Count the tasks that `start` would change now, and change nothing."""
        body = {"action": action, "selection": _selection(selection)}
        response = self._client.call("POST", "/v1/operations:count", body, wait=_LONGEST_COUNT)
        response["states"] = {count["state"]: int(count["tasks"]) for count in response["states"]}
        response["examples"] = [task | {"values_omitted": True} for task in response["examples"]]
        return records.read(OperationCount, response)

    def start(
        self,
        action: Action,
        *,
        name: str = "",
        rate: int = 0,
        canary: bool | Canary = False,
        request_id: str | None = None,
        **selection: Unpack[Selection],
    ) -> OperationInfo:
        """Start an operation on the tasks that exist now, and return without waiting: `start("cancel", queue="mail")`.

        `name` describes it, and `rate` limits the tasks that it changes per second.
        """
        body: Message = {"action": action, "selection": _selection(selection)}
        body |= {"name": name, "rate": rate, "request_id": request_id or uuid.uuid4().hex}
        if canary:
            trial = Canary() if canary is True else canary
            body["canary"] = {"wait_seconds": errors.seconds(trial.wait), "max_failed_percent": trial.max_failed_percent}
        return _info(self._client.call("POST", "/v1/operations", body, wait=_LONGEST_COUNT if canary else 0.0))

    def get(self, operation_id: str) -> OperationInfo:
        """Return an operation. The last 1,000 that have ended are kept for up to 7 days."""
        return _info(self._get(operation_id))

    def wait(self, operation_id: str, timeout: Duration | None = None) -> OperationInfo:
        """Poll until an operation has ended, with any `state`. `TimeoutError` at the timeout does not stop the operation."""
        until = math.inf if timeout is None else time.monotonic() + errors.seconds(timeout)
        pause = 0.02
        while (operation := self.get(operation_id)).state not in ("done", "aborted", "stopped"):
            if (left := until - time.monotonic()) <= 0:
                raise TimeoutError(f"operation {operation_id} is still {operation.state} at the timeout")
            time.sleep(min(pause, left))
            pause = min(pause * 2, 1.0)
        return operation

    def abort(self, operation_id: str) -> OperationInfo:
        """Stop an operation without undoing its changes. Raises `StateError` if it has already ended."""
        return _info(self._post(operation_id, "abort"))


def _selection(selection: Selection) -> Message:
    """Return a selection in the format of the API, which would read an absent or empty criterion as "any"."""
    criteria: Message = {name: value for name, value in selection.items() if name != "all_queues"}
    if unknown := criteria.keys() - Selection.__annotations__.keys():
        hint = ": use count" if "dry_run" in unknown else _options.suggestion(min(unknown), Selection.__annotations__)
        raise errors.InvalidError(f"a bulk operation has no option {', '.join(sorted(unknown))}{hint}")
    if (selection.get("all_queues") is True) == ("queue" in criteria):
        raise errors.InvalidError(f"a bulk operation needs either queue or all_queues=True, not {selection}")
    for name, value in criteria.items():
        parts = [*value] if name == "states" and isinstance(value, (list, tuple, set, frozenset)) else [value]
        if not parts or not all(isinstance(part, str) and part.strip() for part in parts):
            raise errors.InvalidError(f"{name} is {value!r} in a bulk operation: give it a value, or leave it out")
        criteria[name] = parts if name == "states" else value
    return criteria


def _info(response: Message) -> OperationInfo:
    operation = response["operation"]
    failures = [{"task_id": e["task_id"], "message": e["error"]["message"]} for e in operation["errors"]]
    return records.read(OperationInfo, operation | {"errors": failures})
