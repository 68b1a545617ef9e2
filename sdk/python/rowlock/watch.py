"""A stream of task events."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Any

from rowlock import _http, errors, records
from rowlock._changes import MAX_IDS
from rowlock._failures import is_retryable
from rowlock._lines import Line
from rowlock._retry import LONGEST_PROXY_PAUSE, backoff
from rowlock._validation import canonical_id
from rowlock.records import Event


class Watch(Iterator[Event]):
    """Events, each once and in order, starting when `watch` returned.

    It reconnects when a server stops. To resume after your program restarts, store `position` and pass it as `after`.
    Raises `PositionLostError` if the events after the position are no longer kept, and `UnavailableError` if no server responds.
    """

    def __init__(self, caller: _http.Caller, query: dict[str, Any], after: str, retry_for: float) -> None:
        self.position = after
        """Where to resume: after the last returned event and any that did not match."""
        self._caller = caller
        self._query = query
        self._retry_for = retry_for
        self._ids: set[str] = set()  # filtered here, if there are too many for the servers
        if len(query.get("ids") or ()) > MAX_IDS:
            self._ids = set(map(canonical_id, query["ids"]))
            self._query = query | {"ids": []}
        self._line = Line()
        self._ready: list[tuple[str, Event]] = []
        self._stream = self._open()

    def _open(self) -> Iterator[tuple[str, str, str]]:
        """Connect and wait for the first message, after which no event is missed."""
        deadline = time.monotonic() + self._retry_for
        lost = failures = 0
        while True:
            stream = self._caller.events("/v1/events", {**self._query, "after": self.position}, self._line)
            try:
                self._take(*next(stream))
                return stream
            except errors.PositionLostError:
                lost += 1
                if lost > 3:  # another member may know them
                    raise
            except errors.RowlockError as e:
                if self._line.closed:
                    raise errors.ClosedError("the watch was closed") from None
                pause = max(backoff(failures), min(e.retry_after, LONGEST_PROXY_PAUSE))
                if not is_retryable(e) or time.monotonic() + pause > deadline:
                    raise
                failures += 1
                time.sleep(pause)

    def _take(self, ident: str, kind: str, data: str) -> None:
        if kind == "error":
            raise errors.from_status(json.loads(data))
        if data:
            self._ready.append((ident, records.read(Event, json.loads(data))))
        elif ident:
            self._ready.append((ident, Event()))

    def __next__(self) -> Event:
        while True:
            while self._ready:
                self.position, event = self._ready.pop(0)
                if event.type and (not self._ids or event.task_id in self._ids):
                    return event
            if self._line.closed:
                raise StopIteration
            try:
                self._take(*next(self._stream))
            except errors.DeniedError:
                # The stream's token expired, was rotated or has new grants. Opening fails if the current token is rejected too.
                self._stream = self._open()
            except errors.RowlockError as e:
                if self._line.closed:
                    raise StopIteration from None
                if not is_retryable(e):
                    raise
                self._stream = self._open()

    def __iter__(self) -> Watch:
        return self

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the stream. Iteration ends, even in a thread that is waiting for an event."""
        self._line.hang_up()
