"""Reads long journals, and keeps them so that a resume reads only what has changed."""

from __future__ import annotations

import bisect
import threading
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from rowlock._http import Message

MAX_BYTES = 64 << 20
ENTRY_BYTES = 1200  # of a parsed entry without its value


class _Copy(NamedTuple):
    version: str
    entries: list[Message]  # in the order of their numbers, and never changed
    size: int


class Cache:
    """The journals that this process has read most recently, by task ID."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._copies: OrderedDict[str, _Copy] = OrderedDict()
        self._size = 0

    def read(self, task_id: str, read_page: Callable[[int, str], Message]) -> Message:
        """Return a whole journal. `read_page` takes the number after which to start, and the version of the cached copy."""
        old = self._copies.get(task_id) or _Copy("", [], 0)
        first = page = read_page(0, old.version)
        entries: dict[int, Message] = {}
        after = 0
        while True:
            for span in page.get("unchanged") or ():
                start = bisect.bisect_left(old.entries, span.get("first", 0), key=_number)
                end = bisect.bisect_right(old.entries, span.get("last", 0), key=_number)
                entries |= {e["number"]: e for e in old.entries[start:end] if e["number"] not in entries}
            entries |= {e["number"]: e for e in page.get("entries") or ()}
            if not page.get("more"):
                break
            after = page["entries"][-1]["number"] if page.get("entries") else max(entries, default=after)
            page = read_page(after, old.version)
        ordered = sorted(entries.values(), key=_number)
        self._keep(task_id, first.get("version") or "", ordered)
        return {"entries": ordered, "iterations": first.get("iterations")}

    def drop(self, task_id: str) -> None:
        """Forget the journal of a task that has ended."""
        if task_id in self._copies:
            self._keep(task_id, "", [])

    def _keep(self, task_id: str, version: str, entries: list[Message]) -> None:
        fields = ("value", "value_types", "error_detail")
        size = ENTRY_BYTES * len(entries) + sum(len(e[field] or "") for field in fields for e in entries if field in e)
        with self._lock:
            if old := self._copies.pop(task_id, None):
                self._size -= old.size
            if version and 0 < size <= MAX_BYTES:
                self._copies[task_id] = _Copy(version, entries, size)
                self._size += size
            while self._size > MAX_BYTES:
                self._size -= self._copies.popitem(last=False)[1].size


def _number(entry: Message) -> int:
    return entry["number"]  # type: ignore[no-any-return]
