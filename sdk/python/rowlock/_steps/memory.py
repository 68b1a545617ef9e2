"""Journals in memory, with the server's rules and a clock that only tests move. Entries are in the format of the API."""

from __future__ import annotations

import itertools
import math
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from rowlock import errors
from rowlock._exchange import Message
from rowlock._steps.retries import SUFFIX

MAX_ENTRIES, MAX_CHILDREN = 20_000, 10_000


@dataclass
class _Journal:
    entries: dict[tuple[str, str], Message] = field(default_factory=dict)  # in the order of their numbers
    last: int = 0
    furthest: int = 0  # the number at which the handler last reached a new entry or saved a checkpoint
    awaited: list[Message] = field(default_factory=list)
    first: bool = False
    leased_at: int = 0
    handled_before: int = 0  # when the last attempt that wrote an entry started


class Journals:
    """The journals of all tasks. `spawn` enqueues a parent's child and returns an Enqueue result; `cancel` cancels a child."""

    def __init__(self, start: datetime, spawn: Callable[[str, Message], Message], cancel: Callable[[str], None]) -> None:
        self.now = 0.0
        """Seconds since the start."""
        self._start, self._spawn, self._cancel = start, spawn, cancel
        self._journals: defaultdict[str, _Journal] = defaultdict(_Journal)
        self._children: dict[str, Message] = {}  # by task ID
        self._events = itertools.count(1)
        self._lock = threading.RLock()

    def page(self, task_id: str) -> Message:
        """Return a copy of a journal."""
        with self._lock:
            j = self._expired(task_id)
            awaited = {e["number"] for e in j.awaited if e["state"] == "pending"}
            return {"entries": [e | {"awaited": e["number"] in awaited} for e in j.entries.values()]}

    def lease(self, task_id: str) -> Message:
        """Begin an attempt, and return its journal."""
        page, j = self.page(task_id), self._journals[task_id]
        j.awaited, j.leased_at = [], next(self._events)
        return page

    def write(self, w: Message) -> Message:
        """Apply a JournalWrite, and return its result."""
        with self._lock:
            j, key = self._expired(w["task_id"]), (w.get("kind", ""), w.get("name", ""))
            position = j.entries.get(key, {}).get("position", 0)
            if cancel := set(w.get("cancel", ())):
                losers = [e for e in j.entries.values() if e["number"] in cancel and e["state"] == "pending"]
                self._abandon(losers)
                for e in losers:
                    e["lost_at"] = j.last + 1  # the number of the step that records the winner
            if forget := set(w.get("forget", ())):
                j.entries = {k: e for k, e in j.entries.items() if e["number"] not in forget}
            if not key[0]:
                return {}
            old = j.entries.get(key)
            if old is not None and (key[0] != "checkpoint" or w["revision"] <= old["revision"]):
                if not position:
                    old["position"] = j.furthest = j.last = j.last + 1
                return {"entry": dict(old), "existing": True}
            j.entries.pop(key, None)
            if refusal := self._refusal(j, w):
                return {"error": refusal}
            entry, j.handled_before = self._append(j, *key), j.leased_at
            entry["position"] = position or j.last
            if not position or key[0] == "checkpoint":
                j.furthest = j.last
            if key[0] == "child":
                result = self._spawn(w["task_id"], w["child"])
                if "error" in result:
                    self._end(entry, "failed", error=f"the unique key is taken by task {result['task_id']}")
                else:
                    entry["child_id"] = result["task_id"]
                    self._children[result["task_id"]] = entry
            elif key[0] in ("step", "checkpoint"):
                self._end(
                    entry, "failed" if "error" in w else "done", **{k: w[k] for k in ("value", "error", "revision") if k in w}
                )
            elif w["seconds"]:
                entry |= {"due": self.now + w["seconds"], "deadline": self._time(self.now + w["seconds"])}
            elif key[0] == "sleep":
                self._end(entry, "done")
            return {"entry": dict(entry)}

    def ends_iteration(self, w: Message) -> bool:
        """Report whether a JournalWrite saves a new value and forgets entries, which restarts the count of attempts."""
        with self._lock:
            old = self._journals[w["task_id"]].entries.get(("checkpoint", w.get("name", "")))
            if w.get("kind") != "checkpoint" or not w.get("forget"):
                return False
            return not old or (w["revision"] > old["revision"] and old.get("value") != w.get("value"))

    def signal(self, task_id: str, name: str, payload: str, finished: bool) -> bool:
        """Deliver a signal, and report whether it is a duplicate."""
        with self._lock:
            j = self._expired(task_id)
            entry = j.entries.get(("signal", name))
            if entry is not None and entry["state"] == "done":
                return True
            if finished or (entry is not None and entry["state"] != "pending"):
                text = f"the signal is too late: task {task_id} no longer waits for {name!r}"
                raise errors.SignalTooLateError(text, status="FAILED_PRECONDITION", reason="signal_too_late")
            self._end(entry or self._append(j, "signal", name), "done", value=payload)
            return False

    def suspend(self, task_id: str, suspension: Message) -> None:
        """Make a task wait for entries."""
        j, numbers = self._journals[task_id], set(suspension["entries"])
        j.awaited, j.first = [e for e in j.entries.values() if e["number"] in numbers], suspension["first"]

    def waits_for(self, task_id: str) -> str:
        """Return the reason for a task's suspension; empty if it can continue."""
        j = self._expired(task_id)
        kinds = [e["kind"] for e in j.awaited if e["state"] == "pending"]
        if not kinds or (j.first and len(kinds) < len(j.awaited)):
            return ""
        return "waiting_for_signal" if "signal" in kinds else "waiting_for_children" if "child" in kinds else "sleeping"

    def deadline(self, task_id: str) -> float:
        """Return when the next sleep or wait of a suspended task ends."""
        return min((e.get("due", math.inf) for e in self._journals[task_id].awaited if e["state"] == "pending"), default=math.inf)

    def task_ended(self, task_id: str, state: str, result: str, error: str) -> bool:
        """Propagate the end of a task, and report whether a parent was told."""
        with self._lock:
            entry = self._children.get(task_id)
            if told := entry is not None and entry["state"] == "pending":
                assert entry is not None
                self._end(entry, {"completed": "done", "dead_letter": "failed"}.get(state, state), value=result, error=error)
            if state == "cancelled":
                self._abandon(e for e in self._journals[task_id].entries.values() if e["kind"] == "child")
            return told

    def reopen(self, task_id: str) -> list[str]:
        """Undo the timeouts and failures that a dead letter did not handle. Return the children to retry."""
        j, children = self._journals[task_id], []
        for key, e in list(j.entries.items()):
            if e["state"] == "timed_out" and e["event"] > j.handled_before:
                del j.entries[key]
            elif e["state"] == "failed" and e["kind"] == "step":
                if e["number"] >= j.furthest and ("sleep", e["name"] + SUFFIX) not in j.entries:
                    del j.entries[key]
            elif e["state"] == "failed" and "child_id" in e and e["event"] > j.handled_before:
                e |= {"state": "pending", "error": "", "finished_at": None}
                children.append(e["child_id"])
        return children

    def rewind(self, task_id: str, name: str, target: Callable[[], str]) -> str:
        """Give the task `target()` the entries that were reached before a name, and the other signals that have arrived."""
        j = self._journals[task_id]
        named = [e for e in j.entries.values() if e["name"] == name]
        if not named:
            raise errors.NotFoundError(f"task {task_id} has no step {name!r}", status="NOT_FOUND", reason="no_such_step")
        start, kept = min(e.get("position") or math.inf for e in named), {}
        for key, e in j.entries.items():
            if e["name"] == name or key == ("sleep", name + SUFFIX):
                continue
            if (e["number"] if e["kind"] == "checkpoint" else e.get("lost_at") or e.get("position", 0)) < start:
                kept[key] = e
            elif e["kind"] == "signal" and e["state"] == "done":
                kept[key] = e | {"position": 0}
        self._abandon(e for k, e in j.entries.items() if k not in kept)
        self._journals[ident := target()] = _Journal(kept, j.last, j.furthest)
        return ident

    def _refusal(self, j: _Journal, w: Message) -> Message | None:
        child = w.get("child", {})
        if child.get("dependencies") or child.get("unique_mode") in ("return", "debounce"):
            return {"code": 3, "message": "a child cannot have dependencies, or the unique modes return and debounce"}
        many = child and len(j.entries) >= MAX_CHILDREN and sum(kind == "child" for kind, _ in j.entries) >= MAX_CHILDREN
        if many or len(j.entries) >= MAX_ENTRIES:
            text = f"the journal is full: the limits are {MAX_ENTRIES:,} entries and {MAX_CHILDREN:,} children"
            return {"code": 8, "reason": "journal_full", "message": text}
        return None

    def _append(self, j: _Journal, kind: str, name: str) -> Message:
        j.last += 1
        j.entries[kind, name] = {
            "number": j.last,
            "kind": kind,
            "name": name,
            "state": "pending",
            "started_at": self._time(self.now),
        }
        return j.entries[kind, name]

    def _end(self, entry: Message, state: str, **fields: object) -> None:
        event = next(self._events)  # orders the entries that end at the same time
        at = min(self.now, entry.get("due", math.inf)) + event / 1e6
        entry |= {"state": state, "event": event, "finished_at": self._time(at), **fields}

    def _abandon(self, entries: Iterable[Message]) -> None:
        for entry in [e for e in entries if e["state"] in ("pending", "failed")]:
            if entry["state"] == "pending":
                self._end(entry, "cancelled")
            if "child_id" in entry:
                self._cancel(entry["child_id"])

    def _expired(self, task_id: str) -> _Journal:
        j = self._journals[task_id]
        for entry in j.entries.values() if self.now else ():
            if entry["state"] == "pending" and entry.get("due", math.inf) <= self.now:
                self._end(entry, "done" if entry["kind"] == "sleep" else "timed_out")
        return j

    def _time(self, seconds: float) -> str:
        return (self._start + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
