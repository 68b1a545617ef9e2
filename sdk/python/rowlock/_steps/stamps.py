"""The times in journal entries. They stay text, which sorts in the order of time and costs nothing to read."""

from __future__ import annotations

from collections.abc import Iterable

from rowlock import records
from rowlock._http import Message

NEVER = "~"  # sorts after every time


def stamp(entry: Message, field: str = "finished_at") -> str:
    """Return a time of an entry without its zone, or an empty string."""
    return (entry.get(field) or "")[:-1]


def deadline_of(entry: Message) -> str:
    """Return the deadline of an entry, or NEVER."""
    return stamp(entry, "deadline") or NEVER


def first_deadline(entries: Iterable[Message]) -> str:
    """Return the earliest deadline of some entries, or NEVER."""
    return min(map(deadline_of, entries), default=NEVER)


def gap(earlier: str, later: str) -> float:
    """Return the seconds between two stamps, or 0 if the first is missing or not earlier."""
    if not earlier or earlier >= later:
        return 0.0
    return (records.read_time(later) - records.read_time(earlier)).total_seconds()
