"""Changes any number of tasks, in as many requests as needed."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

from rowlock import errors
from rowlock._http import Message
from rowlock.records import TaskChange

MAX_IDS = 1000  # the servers' limit for one request


class Changes:
    """Collects the results of one call in a `with` block, whose end raises the call's error."""

    def __init__(self, body: Message) -> None:
        self._body = body
        self.results: list[TaskChange] = []

    def requests(self) -> Iterator[Message]:
        """Yield the bodies to send, each with its own request ID. An empty list of IDs yields none."""
        ids = self._body.get("ids")
        if any(isinstance(task_id, (list, tuple, set)) for task_id in ids or ()):
            raise errors.InvalidError("pass each task ID as its own argument: write *ids instead of ids")
        parts: list[Message] = [{}] if ids is None else [{"ids": ids[i : i + MAX_IDS]} for i in range(0, len(ids), MAX_IDS)]
        for part in parts:
            yield self._body | part | {"request_id": uuid.uuid4().hex}

    def add(self, response: Message) -> None:
        """Record the response to a request."""
        for r in response["results"]:
            self.results.append(
                TaskChange(r["id"], r.get("new_id", ""), errors.from_status(r["error"]) if r.get("error") else None)
            )

    def __enter__(self) -> Changes:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if isinstance(error, errors.RowlockError) and self.results:
            rest = [TaskChange(task_id, "", error) for task_id in self._body["ids"][len(self.results) :]]
            raise errors.PartialError(self.results + rest) from error
        if len(self.results) == 1 and self.results[0].error is not None:
            raise self.results[0].error
