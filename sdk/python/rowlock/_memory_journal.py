"""One journal in memory, with the server's rules for mailboxes, races and failures. Entries are in the format of the API."""

from __future__ import annotations

import itertools
import json
import math
import time
from base64 import b64encode
from collections import deque
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta

from rowlock._http import Message
from rowlock._steps.retries import SUFFIX, is_backoff

MAX_MESSAGES = 1000

_CONTENT = ("value", "origin", "starts")  # the fields that move with a message


class Clock:
    """Time that only tests move. Timestamps also include the real time that handlers take, which orders their results."""

    def __init__(self, start: datetime) -> None:
        self.start = start
        self.now = 0.0
        """Seconds since the start."""
        self.began = time.monotonic()
        self.events = itertools.count(1)
        """Orders what happens at the same time."""

    def text(self, seconds: float) -> str:
        """Return a timestamp of the API."""
        return (self.start + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")

    def elapsed(self) -> float:
        """Return the seconds since the start that a timestamp shows now."""
        return self.now + time.monotonic() - self.began

    def stamp(self, seconds: float = 0.0) -> str:
        """Return the timestamp of an entry, for a time relative to now."""
        return self.text(self.elapsed() + seconds)


def is_unreceived(e: Message) -> bool:
    """Report whether an entry holds a signal or message that the handler has not reached."""
    return bool(e["kind"] == "message" or (e["kind"] == "signal" and e["state"] == "done" and not e.get("position")))


def mailbox_of(e: Message) -> str:
    """Return the mailbox of a signal or message."""
    return str(e.get("mailbox") or e["name"])


def _key(e: Message) -> tuple[str, str]:
    return e["kind"], e["name"]


class MemoryJournal:
    """`cancel_child` takes a task ID, and whether the child may compensate."""

    def __init__(self, clock: Clock, cancel_child: Callable[[str, bool], None]) -> None:
        self.entries: dict[tuple[str, str], Message] = {}
        """In the order of their numbers. A message has its number in place of its name."""
        self.last = 0
        self.awaited: list[Message] = []
        self.children_left: list[Message] = []
        """Awaited children. While one of them is pending, the task waits for nothing that would change its reason."""
        self.first = self.shielded = False
        self.key_prefix = ""
        self.iterations: dict[str, int] = {}
        self.message_ids: deque[str] = deque(maxlen=MAX_MESSAGES)
        self.held: set[int] = set()
        """The messages for which the task was started again."""
        self.progressed = False
        self.repeats = False  # a checkpoint has forgotten entries without a new value, so only a signal is progress
        """Work was recorded since the count of attempts last restarted."""
        self.cancel_at = math.inf
        self.delivered = 0
        """The number after which the entries follow the delivery of a graceful cancellation."""
        self._open: list[Message] = []  # the entries that `update` may end
        self._clock = clock
        self._cancel_child = cancel_child

    @property
    def cancel_requested(self) -> bool:
        return self.cancel_at < math.inf and not self.delivered

    def numbered(self, numbers: Iterable[int]) -> list[Message]:
        """Return the entries that exist, in the given order."""
        by_number = {e["number"]: e for e in self.entries.values()} if (numbers := list(numbers)) else {}
        return [by_number[n] for n in numbers if n in by_number]

    def append(self, kind: str, name: str) -> Message:
        """Add a pending entry."""
        self.last += 1
        entry = {"number": self.last, "kind": kind, "name": name, "state": "pending", "begun": next(self._clock.events)}
        self.entries[kind, str(self.last) if kind == "message" else name] = entry
        entry["started_at"] = self._clock.stamp()
        if kind != "child":
            self._open.append(entry)
        return entry

    def replace(self, entries: dict[tuple[str, str], Message], last: int) -> None:
        """Start again with these entries."""
        self.entries = entries
        self.last = last
        self.awaited = []
        self._open = list(entries.values())

    def remove(self, entries: Iterable[Message]) -> None:
        """Delete entries."""
        if numbers := {e["number"] for e in entries}:
            self.entries = {key: e for key, e in self.entries.items() if e["number"] not in numbers}

    def end(self, entry: Message, state: str, **fields: object) -> None:
        """End a pending entry. The caller calls `update` afterwards."""
        event = next(self._clock.events)
        at = min(self._clock.now, entry.get("due", math.inf))
        provisional = state in ("failed", "timed_out") and entry["kind"] != "step"
        entry |= {"state": state, "ended": (at, event), "finished_at": min(self._clock.stamp(), entry.get("deadline", "~"))}
        entry |= {"provisional": provisional, **fields}
        if state == "done" and entry.get("position") and entry["kind"] != "checkpoint" and not is_backoff(entry):
            self.progressed |= not self.repeats or entry["kind"] == "signal"

    def abandon(self, entries: Iterable[Message], gracefully: bool = False) -> None:
        """Cancel pending entries, and unfinished children."""
        for entry in [e for e in entries if e["state"] in ("pending", "failed")]:
            pending = entry["state"] == "pending"
            if pending:
                self.end(entry, "cancelled")
            if "child_id" in entry:
                self._cancel_child(entry["child_id"], gracefully and pending)

    def update(self) -> None:
        """Apply deadlines in their order, decide races, and give messages to the entries that wait for them."""
        while True:
            pending = self._open = [e for e in self._open if e["state"] == "pending" and self.entries.get(_key(e)) is e]
            if any(self._decide(e) for e in pending if e["kind"] == "race"):
                continue
            due = [e for e in pending if e.get("due", math.inf) <= self._clock.now]
            if entry := min(due, key=lambda e: e["due"], default=None):
                self.end(entry, "done" if entry["kind"] == "sleep" else "timed_out")
            elif not any(self._receive(e) for e in pending if e["kind"] == "signal"):
                return

    def next_change(self) -> float:
        """Return the earliest deadline of the pending entries and of the grace period."""
        return min([self.cancel_at, *(float(e.get("due", math.inf)) for e in self._open if e["state"] == "pending")])

    # Mailboxes

    def post(self, kind: str, mailbox: str, **content: object) -> None:
        """Add a message, or a signal that has arrived before its wait."""
        entry = self.append(kind, mailbox)
        self.end(entry, "done", **{"origin": entry["begun"], **content})

    def take_back(self, entry: Message) -> None:
        """Cancel a signal entry, and return its message to the mailbox."""
        self.post("message", mailbox_of(entry), **{field: entry.pop(field, None) for field in _CONTENT})
        entry["state"] = "cancelled"

    def _receive(self, entry: Message) -> bool:
        waiting = (e for e in self.entries.values() if is_unreceived(e) and e["name"] == mailbox_of(entry))
        if (message := min(waiting, key=lambda e: e["origin"], default=None)) is None:
            return False
        self.remove([message])
        self.end(entry, "done", ended=message["ended"], **{field: message.get(field) for field in _CONTENT})
        return True

    # Races

    def _decide(self, race: Message) -> bool:
        field = [e for e in self.numbered(race["candidates"]) if e["state"] != "cancelled"]
        ended = sorted((e for e in field if e["state"] != "pending"), key=lambda e: e["ended"])
        if not ended:
            if not field:
                self.end(race, "cancelled")
            return not field
        winner = ended[0]
        if winner["kind"] == "sleep" and not race["keep"]:  # nothing would read such a signal afterwards
            accepted = (e for e in ended if e["kind"] == "signal" and e["state"] == "done" and e["ended"][1] < race["begun"])
            winner = next(accepted, winner)
        winner |= {"provisional": False, "won": True}
        value = json.dumps({"kind": winner["kind"], "name": winner["name"]}, separators=(",", ":"), ensure_ascii=False)
        self.end(race, "done", value=b64encode(value.encode()).decode(), winner=winner["number"])
        for loser in () if race["keep"] else [e for e in field if not e.get("won")]:
            if loser["state"] == "pending":
                self.abandon([loser])
                loser["lost_at"] = race["position"]
            elif loser["state"] == "done" and loser.get("mailbox"):
                self.take_back(loser)
        return True

    def watched(self) -> list[Message]:
        """Return the pending entries whose ends can resume the task."""
        awaited = [e for e in self.awaited if e["state"] == "pending"]
        return awaited + [c for c in self.numbered(n for e in awaited for n in e.get("candidates", ())) if c["state"] == "pending"]

    # Failures

    def confirm(self, entries: Iterable[Message]) -> None:
        """Make failures stand."""
        for e in entries:
            e |= {"provisional": False, "reopened": False}

    def reopen_steps(self, by: tuple[str, ...]) -> None:
        """Reopen the provisional failures of steps, and remove one that no entry follows unless it may compensate another."""
        latest = max((max(e["position"], e["number"]) for e in self.entries.values() if e.get("position")), default=0)
        reopened = [e for e in self.entries.values() if e.get("provisional") and e.get("reopen") in by]
        for e in reopened:
            e["reopened"] = True
        if sum(e["kind"] == "step" and bool(e.get("provisional")) for e in self.entries.values()) == 1:
            self.remove(e for e in reopened if e["number"] == latest)

    def _retried(self, entry: Message) -> Message | None:
        return self.entries.get(("step", entry["name"].removesuffix(SUFFIX))) if is_backoff(entry) else None

    def interrupt(self, entries: list[Message]) -> None:
        """Deliver the graceful cancellation to entries. A step that waits for its retry takes the place of its sleep."""
        for entry in entries:
            if step := self._retried(entry):
                self.remove([entry])
                step |= {"state": "cancelled", "interrupted": True}
            self.abandon([entry], gracefully=True)
            entry["interrupted"] = True
        self.delivered = self.delivered or self.last + 1
