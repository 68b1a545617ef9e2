"""The journals of all tasks in memory: the server's side of writes, signals, suspensions and repairs."""

from __future__ import annotations

import math
import threading
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable
from datetime import datetime

from rowlock import errors
from rowlock._http import Message
from rowlock._memory_journal import MAX_MESSAGES, Clock, MemoryJournal, is_unreceived, mailbox_of
from rowlock._steps.retries import backoff_of, is_backoff
from rowlock._values.stored import Encoded

MAX_ENTRIES = 20_000
MAX_CHILDREN = 10_000


class Journals:
    """`spawn` enqueues a parent's child and returns an Enqueue result. `cancel` cancels a child, optionally gracefully."""

    def __init__(self, start: datetime, spawn: Callable[[str, Message], Message], cancel: Callable[[str, bool], None]) -> None:
        self.clock = Clock(start)
        self._spawn = spawn
        self._journals: defaultdict[str, MemoryJournal] = defaultdict(lambda: MemoryJournal(self.clock, cancel))
        self._children: dict[str, Message] = {}  # by task ID
        self._child_prefixes: dict[tuple[str, int, str], str] = {}
        self._lock = threading.RLock()

    def of(self, task_id: str) -> MemoryJournal:
        """Return a journal as it is now."""
        with self._lock:
            (j := self._journals[task_id]).update()
            return j

    def page(self, task_id: str) -> list[Message]:
        """Return copies of the entries."""
        with self._lock:
            j = self.of(task_id)
            awaited = {e["number"] for e in j.awaited if e["state"] == "pending"}
            return [e | {"awaited": e["number"] in awaited} for e in j.entries.values()]

    def lease(self, task_id: str) -> Message:
        """Begin an attempt, and return the fields of its lease."""
        entries = [e for e in self.page(task_id) if e["kind"] != "message"]
        j = self._journals[task_id]
        j.awaited = []
        journal = {"entries": entries, "iterations": j.iterations} if entries or j.iterations else None
        return {"journal": journal, "key_prefix": j.key_prefix, "cancel_requested": j.cancel_requested}

    # Writes

    def write(self, w: Message) -> Message:
        """Apply a JournalWrite, and return its result."""
        with self._lock:
            j = self.of(w["task_id"])
            confirmed = j.numbered(w.get("confirm", ()))
            if any(e["state"] in ("pending", "done") for e in confirmed):
                return {"error": {"code": 9, "reason": "journal_changed", "message": "a repair has changed the journal"}}
            j.confirm(confirmed)
            if w.get("interrupt") and not w.get("stopped") and not j.cancel_requested:
                return {"cancel_requested": False}
            result = self._apply(j, w)
            j.update()
            if entry := result.get("entry"):
                decided = entry["kind"] == "race" and entry["state"] != "pending"
                changed = [entry["winner"]] if entry.get("keep") and "winner" in entry else entry.get("candidates", ())
                result |= {"entry": dict(entry), "candidates": [dict(e) for e in j.numbered(changed if decided else ())]}
            return result | {"cancel_requested": j.cancel_requested, "iteration": j.iterations.get(w.get("forget_prefix", ""), 0)}

    def _apply(self, j: MemoryJournal, w: Message) -> Message:
        key = w.get("kind", ""), w.get("name", "")
        position = j.entries.get(key, {}).get("position", 0)
        for e in j.numbered(() if w.get("interrupt") else w.get("cancel", ())):
            if e["kind"] == "signal" and e["state"] == "done":
                j.take_back(e)
            j.abandon([e])
        if forgotten := j.numbered(w.get("forget", ())):
            j.remove(forgotten)
            if "forget_prefix" in w:
                j.iterations = j.iterations | {w["forget_prefix"]: max(j.iterations.values(), default=0) + 1}
        if not key[0]:
            return {}
        old = j.entries.get(key)
        if old is not None and not position and w.get("mailbox"):  # the early signal belongs to the mailbox of its own name
            j.remove([old])
            j.post("message", old["name"], value=old["value"], origin=old["origin"])
        elif old is not None and (key[0] != "checkpoint" or w["revision"] <= old["revision"]):
            if key[0] == "checkpoint" and forgotten and not j.repeats:
                j.repeats = True
                j.progressed = False
            if old["state"] == "pending":  # a worker asks again at a deadline, and real time passes while a step runs
                for e in [old, *j.numbered(old.get("candidates", ()))]:
                    if "due" in e and e["deadline"] <= self.clock.stamp():
                        e["due"] = min(e["due"], self.clock.now)
            if not position:
                old["position"] = j.last = j.last + 1
            return {"entry": old, "existing": True}
        j.entries.pop(key, None)
        if refusal := self._refusal(j, w):
            return {"error": refusal}
        entry = j.append(*key)
        entry["position"] = position or j.last
        self._fill(j, entry, w)
        return {"entry": entry}

    def _fill(self, j: MemoryJournal, entry: Message, w: Message) -> None:
        kind = entry["kind"]
        now = self.clock.now
        entry |= {field: w[field] for field in ("mailbox", "candidates", "keep", "backoff", "save_number") if field in w}
        if kind == "step":
            entry["started_at"] = self.clock.stamp(-w.get("seconds", 0.0))
        if w.get("interrupt"):
            j.interrupt([entry, *(e for e in j.numbered(w.get("cancel", ())) if e["state"] == "pending")])
        elif kind == "child":
            result = self._spawn(w["task_id"], w["child"])
            if "error" in result:
                j.end(entry, "failed", error=f"the unique key is taken by task {result['task_id']}")
            else:
                entry["child_id"] = result["task_id"]
                j.progressed = j.progressed or not j.repeats
                self._children[result["task_id"]] = entry
                # A child that a rewind spawns again keeps the keys of the first.
                iteration = max((n for prefix, n in j.iterations.items() if w["name"].startswith(prefix)), default=0)
                key = j.key_prefix or w["task_id"], iteration, w["name"]
                self.of(result["task_id"]).key_prefix = self._child_prefixes.setdefault(key, result["task_id"])
        elif kind in ("step", "checkpoint"):
            stored = ("value", "value_types", "error", "error_detail", "attempt", "reopen", "revision", "run")
            fields = {field: w[field] for field in stored if field in w}
            j.end(entry, "failed" if "error" in w else "done", provisional=w.get("reopen", "never") != "never", **fields)
            if kind == "checkpoint":
                j.progressed = True
                j.repeats = False
        elif "until" in w:  # it is compared with a timestamp, as `steps.now` returns one
            until = (datetime.fromisoformat(w["until"]) - self.clock.start).total_seconds()
            left = max(until - self.clock.elapsed(), 0.0)
            entry |= {"due": now + left, "deadline": self.clock.text(until) if left else self.clock.stamp()}
        elif kind == "sleep" or w.get("seconds"):
            entry |= {"due": now + w["seconds"], "deadline": self.clock.stamp(w["seconds"])}

    def _refusal(self, j: MemoryJournal, w: Message) -> Message | None:
        child = w.get("child", {})
        if child.get("dependencies") or child.get("unique_mode") in ("return", "debounce"):
            return {"code": 3, "message": "a child cannot have dependencies, or the unique modes return and debounce"}
        if len(j.numbered(w.get("candidates", ()))) < len(w.get("candidates", ())):
            return {"code": 3, "message": "a candidate of the race does not exist"}
        many = child and len(j.entries) >= MAX_CHILDREN and sum(kind == "child" for kind, _ in j.entries) >= MAX_CHILDREN
        if many or len(j.entries) >= MAX_ENTRIES:
            text = f"the journal is full: the limits are {MAX_ENTRIES:,} entries and {MAX_CHILDREN:,} children"
            return {"code": 8, "reason": "journal_full", "message": text}
        return None

    # Signals

    def signal(self, task_id: str, request: Message, finished: bool) -> Message:
        """Apply a SignalTaskRequest, and return its response."""
        with self._lock:
            j = self.of(task_id)
            name = request["name"]
            ident = request.get("message_id")
            own = None if ident else j.entries.get(("signal", name))
            duplicate = ident in j.message_ids or (own is not None and own["state"] == "done")
            lost = finished and own is None and any(map(is_unreceived, j.entries.values()))
            if duplicate and not lost and (own is None or own["value"] == request["payload"] or finished):
                return {"task_id": task_id, "duplicate": True}
            expected = any(e["kind"] == "signal" and e["state"] == "pending" and mailbox_of(e) == name for e in j.entries.values())
            if finished or (own is not None and own["state"] != "done" and not expected):
                text = f"the signal is too late: task {task_id} no longer waits for {name!r}"
                raise errors.SignalTooLateError(text, status="FAILED_PRECONDITION", reason="signal_too_late")
            if not expected and sum(kind == "message" for kind, _ in j.entries) >= MAX_MESSAGES:
                text = f"task {task_id} has {MAX_MESSAGES:,} messages that it has not received"
                raise errors.MailboxFullError(text, status="RESOURCE_EXHAUSTED", reason="mailbox_full")
            j.message_ids.extend([ident] if ident else [])
            j.post("message" if ident or own else "signal", name, value=request["payload"], starts="start" in request)
            j.update()
            return {"task_id": task_id, "duplicate": duplicate, "queued": duplicate}

    def start_again(self, task_id: str) -> str:
        """Return the next state of a task whose handler has completed. Messages that may start it must not be lost."""
        j = self.of(task_id)
        left = [e for e in j.entries.values() if is_unreceived(e)]
        if not any(e.get("starts") for e in left):
            return "completed"
        if j.held and j.held <= {e["origin"] for e in left}:
            return "dead_letter"
        j.held = {e["origin"] for e in left}
        j.key_prefix = f"{task_id}-{j.last}"
        j.iterations = {}
        j.remove(e for e in j.entries.values() if not is_unreceived(e))
        return "pending"

    # Suspensions

    def suspend(self, task_id: str, suspension: Message) -> None:
        """Make a task wait for entries."""
        j = self.of(task_id)
        j.awaited = j.numbered(suspension["entries"])
        j.first = suspension["first"]
        j.shielded = suspension.get("shielded", False)
        j.children_left = []

    def waits_for(self, task_id: str) -> str:
        """Return the reason for a task's suspension; empty if it can continue."""
        j = self.of(task_id)
        while j.children_left and j.children_left[-1]["state"] != "pending":
            j.children_left.pop()
        if j.awaited and j.children_left and not j.cancel_requested:
            return "waiting_for_children"
        pending = sum(e["state"] == "pending" for e in j.awaited)
        if not pending or (j.first and pending < len(j.awaited)):
            return ""
        if j.cancel_requested and not j.shielded and (entries := j.watched()):
            j.interrupt(entries)
            return ""
        kinds = [e["kind"] for e in j.watched()]
        if not j.first and "signal" not in kinds:
            j.children_left = [e for e in j.awaited if e["kind"] == "child"]
        return "waiting_for_signal" if "signal" in kinds else "waiting_for_children" if "child" in kinds else "sleeping"

    def end_backoffs(self, task_id: str) -> bool:
        """End the sleeps before the retries of steps that a task waits for, and report whether there were any."""
        j = self.of(task_id)
        for entry in (backoffs := list(filter(is_backoff, j.watched()))):
            j.end(entry, "done")
        return bool(backoffs)

    def deadline(self, task_id: str) -> float:
        """Return when the next sleep or wait of a suspended task ends, or its grace period."""
        j = self._journals[task_id]
        return min([j.cancel_at, *(float(e.get("due", math.inf)) for e in j.watched())])

    def next_change(self, task_id: str) -> float:
        """Return when any sleep or wait of a task next ends, or its grace period."""
        with self._lock:
            return j.next_change() if (j := self._journals.get(task_id)) else math.inf

    def view(self, task_id: str) -> Message:
        """Return the fields of a task that come from its journal."""
        j = self._journals[task_id]
        return {
            "waiting_for": sorted({mailbox_of(e) for e in j.watched() if e["kind"] == "signal"}),
            "step_retry_at": min((e["deadline"] for e in j.watched() if is_backoff(e)), default=None),
            "unreceived": sum(map(is_unreceived, j.entries.values())),
            "cancel_at": self.clock.text(j.cancel_at) if j.cancel_at < math.inf else None,
        }

    # Children and repairs

    def task_ended(self, task_id: str, parent: str, state: str, result: Encoded, error: str) -> bool:
        """Propagate the end of a task, and report whether a parent was told."""
        with self._lock:
            entry = self._children.get(task_id)
            j = self._journals[task_id]
            told = entry is not None and entry["state"] == "pending"
            if told and entry is not None:
                ending = {"completed": "done", "dead_letter": "failed"}.get(state, state)
                types = {"value_types": b64encode(result.marks).decode()} if result.marks else {}
                self._journals[parent].end(entry, ending, value=b64encode(result.data).decode(), error=error, **types)
            j.awaited = []
            if state == "cancelled":  # children that are part of a finished compensation continue
                j.abandon(e for e in j.entries.values() if e["kind"] == "child" and e["number"] < (j.delivered or math.inf))
            return told

    def reopen(self, task_id: str) -> list[str]:
        """Undo the provisional failures of a dead letter, also in its parent. Return the children to retry."""
        j = self._journals[task_id]
        j.reopen_steps(("by_retry", "by_operator"))
        undone = [e for e in j.entries.values() if e.get("provisional") and e["kind"] != "step"]
        j.remove(e for e in undone if "child_id" not in e)
        if (own := self._children.get(task_id)) and own.get("provisional"):
            _await_child(own)
        return [e["child_id"] for e in undone if "child_id" in e]

    def has_later_signal(self, task_id: str, name: str) -> bool:
        """Report whether a task has a signal or message that its handler had not received before it reached a name."""
        entries = self._journals[task_id].entries.values()
        named = [e for e in entries if e["name"] == name and e["kind"] != "message"]
        start = min((e["position"] for e in named if e.get("position")), default=math.inf)
        arrived = (e for e in entries if e["kind"] in ("signal", "message") and e["state"] == "done" and e not in named)
        return any((e.get("position") or math.inf) > start for e in arrived)

    def rewind(self, task_id: str, name: str, only: bool, target: Callable[[], str]) -> tuple[str, list[str]]:
        """Repeat an entry in the task `target()`, and unless `only` is set, those after it. Also return the children to retry."""
        j = self._journals[task_id]
        named = [e for e in j.entries.values() if e["name"] == name and e["kind"] != "message"]
        if not named:
            raise errors.NotFoundError(f"task {task_id} has no step {name!r}", status="NOT_FOUND", reason="no_such_step")
        children = [e for e in named if only and e["state"] == "failed" and "child_id" in e]
        start = math.inf if only else min(e.get("position") or math.inf for e in named)
        kept = {}
        races = {e["position"] for e in j.entries.values() if e["kind"] == "race" and (e in named or e["position"] >= start)}
        for key, e in j.entries.items():
            if (e in named and e not in children) or e is backoff_of(name, j.entries) or e.get("lost_at") in races:
                continue
            if (e["number"] if e["kind"] == "checkpoint" else e.get("position", 0)) < start:
                kept[key] = e
            elif e["kind"] == "signal" and e["state"] == "done":
                kept[key] = e if e.get("mailbox") else e | {"position": 0}
        j.abandon(e for k, e in j.entries.items() if k not in kept)
        new = self._journals[ident := target()]
        new.replace(kept if new is j else {key: dict(e) for key, e in kept.items()}, j.last)
        for e in new.numbered(e["number"] for e in children):
            _await_child(e)
            self._children[e["child_id"]] = e
        return ident, [e["child_id"] for e in children]

    def inherit(self, task_id: str, original: str, entries: bool) -> None:
        """Give a rerun the idempotency keys of its task, and optionally the work that it has recorded."""
        j = self._journals[original]
        new = self._journals[task_id]
        new.key_prefix = j.key_prefix or original
        new.iterations = j.iterations
        if entries:
            undone = {"pending", "cancelled"}
            done = (item for item in j.entries.items() if item[1]["number"] < (j.delivered or math.inf))
            new.replace({key: dict(e) for key, e in done if e["state"] not in undone}, j.last)

    def inherit_interruption(self, task_id: str, original: str) -> bool:
        """Let a rerun continue the compensation of its task. Return False if that task was not interrupted."""
        j = self._journals[original]
        new = self._journals[task_id]
        last = max((e["number"] for e in j.entries.values() if e.get("interrupted")), default=0)
        if last:
            new.replace({key: dict(e) for key, e in j.entries.items() if key in new.entries or e["number"] <= last}, j.last)
            new.delivered = j.last + 1
        return last > 0


def _await_child(entry: Message) -> None:
    entry |= {"state": "pending", "provisional": False, "error": "", "finished_at": None}
