"""Tests without a server: enqueued tasks stay in memory, where a test can inspect and run them.

    with rowlock.testing.memory() as tasks:
        sign_up("ada@example.com")
        tasks.assert_enqueued(send_mail, to="ada@example.com")
        tasks.run()

There are no delays: retries run immediately, and waiting for a task runs it, skipping its sleeps and timing out its waits.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import math
import re
import threading
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any
from urllib.parse import unquote
from zoneinfo import ZoneInfo

from rowlock import errors, outcome, records, tasks
from rowlock._http import Line, Query
from rowlock._steps.memory import Journals
from rowlock._steps.store import Store
from rowlock.client import Client, use_client
from rowlock.options import NewTask
from rowlock.outcome import Outcome
from rowlock.records import TaskInfo
from rowlock.running import Parent, RunningTask, now
from rowlock.tasks import Task

ENDED = ("completed", "cancelled", "dead_letter")
_SUSPENDED = ("sleeping", "waiting_for_signal", "waiting_for_children")
_MAX_SKIPS = 10_000  # of the clock in one call, because a handler may sleep in an endless loop


def run(
    new: NewTask, handler: Task[..., Any, Any] | None = None, *, signals: Mapping[str, Any] | None = None, **fields: Any
) -> Outcome:
    """Run one attempt as a worker would: `run(send_mail.new(to="ada"), attempt=3).state == "completed"`.

    The fields are those of `RunningTask`, which the handler sees in `current_task()`. `on_progress` is called with the percent
    and message of each progress report, and `on_output` with the text that the handler writes to its task.

    When the handler waits, its children run, time is skipped, and it resumes. `signals` has the payloads of the signals that have
    arrived, by name. A wait for another signal times out, and without a timeout the state is `suspended`.
    """
    note, out = fields.pop("on_progress", None), fields.pop("on_output", None)
    fields = {"id": "0000000000001", "kind": new.kind, "payload": new.data(), "max_attempts": 25, **fields}
    m = Memory()
    t = m._tasks[fields["id"]] = _Stored(fields["id"], {"kind": new.kind, "queue": fields.get("queue", "default")})
    t.journal_fields = m._journals.view
    for name, payload in (signals or {}).items():
        m.client.signal(t.id, name, payload)
    m._handlers[new.kind] = handler = handler or _handler(new.kind)
    while True:
        running = RunningTask(**fields)
        running._note, running._out = note, out
        end = m._attempt(t, handler, running)
        while t.reason in _SUSPENDED and m._progress(m._family(t), delayed=True):
            pass
        if end.state != "suspended" or t.state != "pending":
            return end


def _attempt(handler: Task[..., Any, Any], running: RunningTask) -> Outcome:
    if not handler.is_async:
        return outcome.run(handler, running)
    # Use a separate thread, because the test may be running an event loop.
    ended: list[Outcome] = []
    thread = threading.Thread(target=lambda: ended.append(asyncio.run(outcome.run_async(handler, running))))
    thread.start()
    thread.join()
    return ended[0]


def _handler(kind: str) -> Task[..., Any, Any]:
    try:
        return tasks.defined[kind]
    except KeyError:
        raise LookupError(f"no task of kind {kind!r} is defined: is its module imported?") from None


@contextmanager
def memory(*, allow_failures: bool = False) -> Iterator[Memory]:
    """Replace the default client with an in-memory one for the duration of the block.

    If a handler raised an exception on its last attempt and the test never checked the outcome of that task, leaving the block
    raises `AssertionError`. `allow_failures` disables this check.
    """
    m = Memory()
    before = use_client(m.client)
    try:
        yield m
    finally:
        use_client(before)
    for t in m._tasks.values():
        if t.unchecked is not None and not allow_failures:
            raise AssertionError(
                f"{t.message['kind']} failed {len(t.errors)} times: {t.errors[-1]['message']}\n"
                "If this is expected, check the task's state or use memory(allow_failures=True)."
            ) from t.unchecked


@dataclass
class _Stored:
    """A task in memory. `message` is the enqueued task in the format of the API."""

    id: str
    message: dict[str, Any]
    state: str = "pending"
    attempt: int = 0
    result: bytes = b""
    errors: list[dict[str, Any]] = field(default_factory=list)
    reason: str = ""
    progress: dict[str, Any] | None = None
    more: dict[str, Any] = field(default_factory=dict)
    journal_fields: Callable[[str], dict[str, Any]] = lambda _: {}
    baseline: int = 0
    """The attempts before the last progress, which do not count."""
    due: float = 0.0
    """When its delay ends, on the clock of the journals."""
    unchecked: BaseException | None = None
    """The exception of the last attempt, until the test observes that the task failed."""

    @property
    def payload(self) -> bytes:
        return b64decode(self.message.get("payload", ""))

    def observe(self) -> dict[str, Any]:
        """Return the view for a request that reveals the outcome."""
        self.unchecked = None
        return self.view()

    def info(self) -> TaskInfo:
        """Return the task for a test, which observes a failure by reading one of the fields that show it."""
        if self.unchecked is None:
            return records.read(TaskInfo, self.view())
        observe = self.observe

        class FailedTask(TaskInfo):
            def __getattribute__(self, name: str) -> Any:
                if name in ("state", "errors", "reason", "attempt", "retry_count"):
                    observe()
                return super().__getattribute__(name)

        return FailedTask(**vars(records.read(TaskInfo, self.view())))

    def view(self) -> dict[str, Any]:
        """Return the task in the format of the API."""
        shown = {k: v for k, v in self.message.items() if k not in ("delay_seconds", "backoff")}
        defaults = {"priority": 5, "max_attempts": 25, "errors": self.errors, "labels": {}}
        failed = sum(e["cause"] != "released" for e in self.errors)
        return defaults | shown | self.more | self.journal_fields(self.id) | {
            "id": self.id, "state": self.state, "attempt": self.attempt, "retry_count": failed,
            "result": b64encode(self.result).decode(), "reason": self.reason, "progress": self.progress,
        }  # fmt: skip


class Memory:
    """Tasks that were enqueued in memory. `client` is a `Client` for programs that pass one around."""

    def __init__(self) -> None:
        self.client = Client(caller=self)
        self._tasks: dict[str, _Stored] = {}
        self._answers: dict[str, Any] = {}
        self._schedules: dict[str, dict[str, Any]] = {}
        self._batches: dict[str, dict[str, Any]] = {}
        self._now = datetime.now(timezone.utc)
        self._handlers: dict[str, Task[..., Any, Any]] = {}
        self._journals = Journals(self._now, self._spawn, self._cancel_child)
        self._store = Store(self.client, simulated=True)
        self._finished = self._skips = 0

    # Inspecting tasks

    def enqueued(self, task: Task[..., Any, Any] | str | None = None) -> list[TaskInfo]:
        """Return the enqueued tasks in order, optionally only those of one task or kind."""
        kind = task.kind if isinstance(task, Task) else task
        return [t.info() for t in self._tasks.values() if kind in (None, t.message["kind"])]

    def assert_enqueued(self, task: Task[..., Any, Any] | str, /, *, times: int | None = None, **arguments: Any) -> TaskInfo:
        """Assert that the task was enqueued with at least these arguments, and return the last match.

        `times` is the exact number of matches to expect.
        """
        kind = task.kind if isinstance(task, Task) else task
        wanted = json.loads(NewTask(kind, arguments).data())
        found = [t for t in self.enqueued(kind) if _has(t.decode_payload(), wanted)]
        if found and times in (None, len(found)):
            return found[-1]
        text = f"{kind}({_show(wanted)}) was enqueued {len(found)} times, expected {times or 'at least 1'}. Enqueued:"
        for t in self.enqueued():
            text += f"\n  {t.kind}({_show(t.decode_payload() or {})}) in {t.queue}"
        raise AssertionError(text if self._tasks else text.replace(" Enqueued:", " Nothing was enqueued."))

    def assert_nothing_enqueued(self, task: Task[..., Any, Any] | str | None = None) -> None:
        """Assert that no task, or no task of the given kind, was enqueued."""
        if found := self.enqueued(task):
            raise AssertionError(
                f"{len(found)} tasks were enqueued, the first: {found[0].kind}({_show(found[0].decode_payload())})"
            )

    # Running tasks

    def run(self, *, delayed: bool = False) -> int:
        """Run pending tasks, including the ones that they enqueue, until none is left. Return how many finished.

        `delayed` also runs tasks that are not due yet, skips sleeps and times out waits. Otherwise a task that waits stays
        suspended until `client.signal` or `advance` lets the next `run` resume it.
        """
        before, self._skips = self._finished, 0
        while self._progress(list(self._tasks.values()), delayed):
            pass
        return self._finished - before

    def advance(self, duration: errors.Duration) -> None:
        """Move the clock of sleeps, timeouts and delays forward. Tasks that become due are pending until the next `run`."""
        self._set_clock(self._journals.clock.now + max(errors.seconds(duration), 0.0))

    def _set_clock(self, at: float) -> None:
        self._journals.clock.now = at
        for t in self._tasks.values():
            if t.state == "scheduled" and t.reason not in _SUSPENDED and t.due <= at:
                t.state = "pending"
            if t.state not in ENDED and self._journals.of(t.id).cancel_at <= at:
                self._journals.of(t.id).delivered = 0  # the compensation's children are cancelled too
                self._end(t, "cancelled", "grace_expired")
            self._resume(t)

    def _progress(self, among: list[_Stored], delayed: bool) -> bool:
        """Run the tasks that are ready, or else skip to the next deadline. Report whether anything happened."""
        deadline = min((self._journals.deadline(t.id) for t in among if t.reason in _SUSPENDED), default=math.inf)

        def is_ready(t: _Stored) -> bool:
            if t.state == "scheduled" and t.reason not in _SUSPENDED:
                return delayed and t.due <= deadline
            return t.state == "pending"

        ready = list(filter(is_ready, among))
        for t in filter(is_ready, ready):
            self._run(t)
            self._finished += t.state in ENDED
            if t.reason in _SUSPENDED:
                deadline = min(deadline, self._journals.deadline(t.id))
        if ready or not delayed or deadline == math.inf:
            return bool(ready)
        self._skips += 1
        if self._skips > _MAX_SKIPS:
            raise RuntimeError(f"time was skipped {_MAX_SKIPS:,} times: test an endless loop with advance() and run()")
        self._set_clock(deadline)
        return True

    def _family(self, t: _Stored) -> list[_Stored]:
        """Return a task and its descendants."""
        found = {t.id: t}
        for other in self._tasks.values():  # children follow their parents
            if other.more.get("spawned_by") in found:
                found[other.id] = other
        return list(found.values())

    def _resume(self, t: _Stored) -> None:
        """Update a suspended task from its journal."""
        if t.reason in _SUSPENDED:
            t.reason = self._journals.waits_for(t.id)
            t.state = "scheduled" if t.reason == "sleeping" else "blocked" if t.reason else "pending"

    def _attempt(self, t: _Stored, handler: Task[..., Any, Any], running: RunningTask) -> Outcome:
        t.state, t.reason = "running", ""
        running._store, running._lease = self._store, self._journals.lease(t.id)
        running._deadline = now() + (running.timeout_seconds or math.inf)
        end = _attempt(handler, running)
        if end.suspension is not None and t.state == "running":
            self._suspend(t.id, {"suspension": end.suspension})
        return end

    def _suspend(self, ident: str, body: Any) -> Any:
        t = self._tasks[ident]
        self._journals.suspend(ident, body["suspension"])
        t.attempt, t.reason = t.attempt - 1, "sleeping"
        self._resume(t)
        return {"state": t.state}

    def _note_progress(self, t: _Stored) -> None:
        """Restart the count of attempts if the task has recorded work."""
        j = self._journals.of(t.id)
        if j.progressed and t.message.get("max_attempts") != 1:
            t.baseline = t.attempt - 1
        j.progressed = False

    def _run(self, t: _Stored) -> None:
        t.state, t.attempt = "running", t.attempt + 1
        message = {"max_attempts": 25, **t.message, **t.more, "id": t.id, "token": t.attempt, "attempt": t.attempt}
        self._note_progress(t)
        running = records.read(RunningTask, message | {"max_attempts": message["max_attempts"] + t.baseline})
        running.payload = self.client.codec.decode(f"payload:{running.kind}", running.payload)
        running.enqueued_at = self._now
        running.parents = [self._parent(d) for d in message.get("dependencies", ())]
        running._note = lambda percent, text: setattr(t, "progress", {"percent": percent, "message": text})
        end = self._attempt(t, self._handlers.get(running.kind) or _handler(running.kind), running)
        if t.state != "running":  # it is suspended, or its handler has cancelled it
            return
        self._note_progress(t)
        j = self._journals.of(t.id)
        if end.state == "completed":
            self._complete(t, end.result)
        elif end.state in ("snoozed", "released"):
            t.state, t.attempt = "scheduled" if end.state == "snoozed" else "pending", t.attempt - 1
            t.due = self._journals.clock.now + end.delay
            if end.state == "released":
                j.confirm(e for e in j.entries.values() if e["kind"] == "step" and not e.get("reopened"))
        else:
            cause = "permanent" if end.state == "permanent" else "failed"
            t.errors.append({"attempt": t.attempt, "cause": cause, "message": end.error})
            j.reopen_steps(("by_retry",))
            if cause == "permanent" or t.attempt - t.baseline >= message["max_attempts"]:
                t.unchecked = None if isinstance(end.exception, errors.Permanent) else end.exception
                self._end(t, "dead_letter", "failed" if cause == "permanent" else "attempts_exhausted")
            else:
                t.state = "pending"

    def _complete(self, t: _Stored, result: bytes) -> None:
        if self._journals.of(t.id).delivered:
            self._end(t, "cancelled", t.more.pop("cancel_reason"))
        elif (state := self._journals.start_again(t.id)) == "pending":
            t.state, t.attempt, t.baseline = state, 0, 0
        elif state == "dead_letter":
            text = "the handler completed without receiving any of the messages for which it was started"
            t.errors.append({"attempt": t.attempt, "cause": "permanent", "message": text})
            self._end(t, state, "failed")
        else:
            t.result = result and self.client.codec.encode(f"result:{t.id}", result)
            self._end(t, state)

    def _cancel(self, t: _Stored, reason: str, deadline: float) -> None:
        """Cancel a task. If it has started and there is time until the deadline, let it compensate."""
        j = self._journals.of(t.id)
        started = t.state == "running" or any(e.get("position") for e in j.entries.values())
        if deadline <= self._journals.clock.now or not started or t.state == "dead_letter":
            j.delivered = 0
            self._end(t, "cancelled", reason)
            return
        j.cancel_at = min(j.cancel_at, deadline)
        t.more.setdefault("cancel_reason", reason)
        if t.state == "scheduled" and t.reason not in _SUSPENDED:
            t.state = "pending"
        self._resume(t)

    def _parent(self, dependency: dict[str, Any]) -> Parent:
        p = self._tasks[dependency["task_id"]]
        p.unchecked = None  # a dependent task handles the failure
        return Parent(p.id, p.message.get("ref", ""), p.state, self.client.codec.decode(f"result:{p.id}", p.result))

    def _end(self, t: _Stored, state: str, reason: str = "") -> None:
        t.state, t.reason = state, reason
        error = t.errors[-1]["message"] if state == "dead_letter" and t.errors else ""
        told = self._journals.task_ended(t.id, t.more.get("spawned_by", ""), state, b64encode(t.result).decode(), error)
        if told and (parent := self._tasks.get(t.more["spawned_by"])):
            t.unchecked = None  # the parent handles the failure
            self._resume(parent)
        for child in list(self._tasks.values()):
            blocked = child.state == "blocked" and child.reason not in _SUSPENDED
            if blocked and any(d["task_id"] == t.id for d in child.message.get("dependencies", ())):
                self._unblock(child)
        self._count(t.message.get("batch_id", ""))

    def _unblock(self, t: _Stored) -> None:
        """Update a blocked task from the states of its parents."""
        waits = False
        for d in t.message["dependencies"]:
            state, when = self._tasks[d["task_id"]].state, d["when"]
            if state not in ENDED:
                waits = True
            elif when == "failure" and state == "completed":
                return self._end(t, "cancelled", "not_needed")
            elif when == "success" and state != "completed":
                cancel = t.message.get("on_parent_failure") == "cancel"
                return self._end(t, "cancelled" if cancel else "dead_letter", "dependency_failed")
        t.state = "blocked" if waits else "scheduled" if t.message.get("delay_seconds") else "pending"
        return None

    # The API

    def call(
        self, method: str, path: str, body: Any = None, *, query: Query | None = None,
        wait: float = 0.0, retry_for: float | None = None, line: Line | None = None,
    ) -> Any:  # fmt: skip
        """Handle a request as a server would."""
        body = body or {}
        name = body.get("request_id", "")
        if name and name in self._answers:
            return self._answers[name]
        for pattern, answer in self._ROUTES.items():
            if match := re.fullmatch(pattern, f"{method} {path}"):
                result = answer(
                    self, *map(unquote, match.groups()), **({"body": body} if method != "GET" else {"query": query or {}})
                )
                if name:
                    self._answers[name] = result
                return result
        raise NotImplementedError(f"{method} {path} is not supported in memory: test it with a server ('rowlock dev')")

    def events(self, path: str, query: Query, line: Line) -> Iterator[tuple[str, str, str]]:
        """Refuse to watch."""
        raise NotImplementedError("watching is not supported in memory: test it with a server ('rowlock dev')")

    def close(self) -> None:
        """Do nothing, so that the tasks can still be inspected."""

    def _add(self, message: dict[str, Any], **more: Any) -> _Stored:
        ident = next(i for n in itertools.count(len(self._tasks) + 1) if (i := f"{n:013d}") not in self._tasks)
        t = _Stored(ident, json.loads(json.dumps(message)), more=more, journal_fields=self._journals.view)
        for d in t.message.get("dependencies", ()):
            if d.get("task_id") not in self._tasks:
                raise errors.NotFoundError(f"no task {d.get('task_id')!r} to depend on", status="NOT_FOUND")
        self._tasks[t.id] = t
        t.due = self._journals.clock.now + t.message.get("delay_seconds", 0.0)
        if "run_at" in t.message:
            t.due = (datetime.fromisoformat(t.message["run_at"]) - self._now).total_seconds()
        if t.message.get("dependencies"):
            self._unblock(t)
        elif t.message.get("delay_seconds") or "run_at" in t.message:
            t.state = "scheduled"
        return t

    def _enqueue(self, body: Any) -> Any:
        results: list[dict[str, Any]] = []
        for message in body["tasks"]:
            key, mode = message.get("unique_key"), message.get("unique_mode", "reject")
            same = [
                t
                for t in self._tasks.values()
                if key and t.state not in ENDED and (t.message.get("unique_key"), t.message["queue"]) == (key, message["queue"])
            ]
            if same and mode == "replace" and same[0].state != "running":
                self._end(same.pop(), "cancelled", "replaced")
            if same and mode == "debounce":
                same[0].message["payload"] = message.get("payload", "")
            if not same:
                results.append({"task_id": self._add(message).id})
            elif mode in ("return", "debounce"):
                results.append({"task_id": same[0].id, "existing": True})
            else:
                error = {"code": 6, "reason": "unique_taken", "message": f"task {same[0].id} has the unique key {key!r}"}
                results.append({"task_id": same[0].id, "error": error})
        return {"results": results}

    def _find(self, ident: str) -> _Stored:
        if ident not in self._tasks:
            raise errors.NotFoundError(f"no task {ident!r}", status="NOT_FOUND", reason="not_found")
        return self._tasks[ident]

    def _get(self, ident: str, query: Query) -> Any:
        return {"task": self._find(ident).observe()}

    def _wait(self, ident: str, query: Query) -> Any:
        t = self._find(ident)
        self._skips = 0
        while t.state not in ENDED:
            if t.reason in _SUSPENDED:
                if not self._progress(self._family(t), delayed=True):
                    raise RuntimeError(f"task {t.id} is {t.reason} without a timeout: send the signal first, with client.signal")
            elif t.state == "blocked":
                for d in t.message["dependencies"]:
                    self._wait(d["task_id"], query)
            elif t.state == "running":
                raise RuntimeError(f"task {t.id} waits for itself")
            else:
                self._run(t)
        return {"task": t.observe(), "done": True}

    def _list(self, query: Query) -> Any:
        states = query.get("states") or ["scheduled", "blocked", "pending", "running", "dead_letter"]
        same = {k: v for k, v in query.items() if k in ("queue", "kind", "batch_id") and v}
        if query.get("where"):
            raise NotImplementedError("filters are not supported in memory: test them with a server ('rowlock dev')")
        found = [t.observe() for t in self._tasks.values() if t.state in states]  # type: ignore[operator]
        if name := query.get("waiting_for"):
            found = [t for t in found if name in t["waiting_for"]]
        return {"tasks": [t for t in found if all(t.get(k) == v for k, v in same.items())]}

    def _change(self, verb: str, body: Any) -> Any:
        results: list[dict[str, Any]] = []
        for ident in body["ids"]:
            t = self._find(ident)
            ended = t.state in ("completed", "cancelled")
            if verb == "cancel" and not ended:
                self._cancel(t, "cancelled", self._journals.clock.now + body.get("grace_seconds", 0.0))
            elif verb == "retry" and ended:
                results.append({"id": ident, "new_id": self._rerun(t, keep_entries=t.state == "cancelled")})
                continue
            elif verb == "retry" and t.reason not in _SUSPENDED:
                self._retry(t)
            elif verb == "delete":
                del self._tasks[ident]
            else:
                results.append(
                    {"id": ident, "error": {"code": 9, "reason": "wrong_state", "message": f"task {ident} is {t.state}"}}
                )
                continue
            results.append({"id": ident})
        return {"results": results}

    def _retry(self, t: _Stored) -> None:
        for child in self._journals.reopen(t.id) if t.state == "dead_letter" else ():
            self._retry(self._find(child))
        t.state, t.attempt, t.baseline, t.reason = "pending", 0, 0, ""
        if parent := self._tasks.get(t.more.get("spawned_by", "")):
            self._resume(parent)

    def _rerun(self, t: _Stored, keep_entries: bool = False) -> str:
        new = self._add(t.message, retry_of=t.id)
        self._journals.inherit(new.id, t.id, keep_entries)
        return new.id

    def _spawn(self, parent: str, message: dict[str, Any]) -> dict[str, Any]:
        result: dict[str, Any] = self._enqueue({"tasks": [message]})["results"][0]
        if "error" not in result:
            self._tasks[result["task_id"]].more["spawned_by"] = parent
        return result

    def _cancel_child(self, ident: str, gracefully: bool) -> None:
        if (t := self._tasks.get(ident)) is None or t.state in ("completed", "cancelled"):
            return
        parent = self._journals.of(t.more["spawned_by"])
        if gracefully or not (parent.delivered and "cancel_reason" in t.more):  # otherwise it is still compensating
            self._cancel(t, "parent_cancelled", parent.cancel_at if gracefully else 0.0)

    def _write_journals(self, body: Any) -> Any:
        return {"results": [self._write_journal(w) for w in body["writes"]]}

    def _write_journal(self, w: dict[str, Any]) -> dict[str, Any]:
        if (t := self._find(w["task_id"])).state != "running":
            return {"error": {"code": 9, "reason": "stale_token", "message": "the task is not running"}}
        result = self._journals.write(w)
        if w.get("kind") == "checkpoint" and w.get("forget") and not result.get("existing"):
            t.attempt, t.baseline = 1, 0
        return result

    def _signal(self, body: Any) -> Any:
        ident = body.get("task_id", "")
        for t in self._tasks.values() if not ident else ():
            if t.state not in ENDED and (t.message["queue"], t.message.get("unique_key")) == (body["queue"], body["unique_key"]):
                ident = t.id
        if started := not ident and "start" in body:
            ident = self._add(body["start"] | {"queue": body["queue"], "unique_key": body["unique_key"]}).id
        t = self._find(ident or body["unique_key"])
        response = self._journals.signal(t.id, body, t.state in ("completed", "cancelled"))
        self._resume(t)
        return response | {"started": started}

    def _steps(self, ident: str, query: Query) -> Any:
        entries = self._journals.page(self._find(ident).id)
        for e in entries:
            if e["state"] == "pending" and e["kind"] != "child" and self._find(ident).state in ("completed", "cancelled"):
                e |= {"state": "cancelled", "awaited": False}
            e["value_bytes"] = len(b64decode(e.get("value", "")))
            if query.get("omit_values") and e["value_bytes"]:
                e |= {"value": "", "value_omitted": True}
        return {"journal": {"entries": entries}}

    def _rewind(self, ident: str, body: Any) -> Any:
        t = self._find(ident)
        if t.state == "running":
            raise errors.StateError(f"task {ident} is running", status="FAILED_PRECONDITION", reason="wrong_state")
        finished = t.state in ("completed", "cancelled")
        target = partial(self._rerun, t) if finished else lambda: ident
        ident, children = self._journals.rewind(ident, body["name"], body.get("only", False), target)
        for child in map(self._find, children):
            child.more["spawned_by"] = ident
            if child.state == "dead_letter":
                self._retry(child)
            elif child.state in ENDED:  # it was repaired after its parent had acted on the failure
                self._end(child, child.state, child.reason)
        self._retry(self._tasks[ident])
        return {"task_id": ident}

    def _graph(self, body: Any) -> Any:
        left = {t["ref"]: t for t in body["tasks"]}
        ids: dict[str, str] = {}
        first = f"{len(self._tasks) + 1:013d}"
        while left:
            ready = [t for t in left.values() if not any(d.get("ref") in left for d in t.get("dependencies", ()))]
            if not ready:
                raise errors.InvalidError(f"the tasks {', '.join(left)} wait for each other", status="INVALID_ARGUMENT")
            for t in ready:
                parents = [d if "task_id" in d else d | {"task_id": ids.get(d["ref"])} for d in t.get("dependencies", ())]
                ids[t["ref"]] = self._add(t | {"dependencies": parents}, workflow_id=first).id
                del left[t["ref"]]
        return {"workflow_id": first, "task_ids": ids}

    def _create_batch(self, body: Any) -> Any:
        ident = f"{len(self._batches) + 1:013d}"
        self._batches[ident] = body | {"id": ident, "state": "open", "called": {}}
        return self._get_batch(ident, {})

    def _get_batch(self, ident: str, query: Query) -> Any:
        b = self._batches[ident]
        states = [t.state for t in self._tasks.values() if t.message.get("batch_id") == ident]
        counts = {s: states.count(s) for s in (*ENDED, "running")}
        shown = {"id": ident, "name": b.get("name", ""), "state": b["state"], "total": len(states), **counts}
        for name in ("on_success", "on_death", "on_complete"):
            if name in b:
                state = {"state": "enqueued", "task_id": b["called"][name]} if name in b["called"] else {"state": "waiting"}
                shown[name] = {"queue": b[name]["queue"], "kind": b[name]["kind"], **state}
        return {"batch": shown | {"waiting": len(states) - sum(counts.values())}}

    def _close_batch(self, ident: str, body: Any) -> Any:
        if self._batches[ident]["state"] == "open":
            self._batches[ident]["state"] = "closed"
        self._count(ident)
        return self._get_batch(ident, {})

    def _count(self, ident: str) -> None:
        """Enqueue the callbacks of a batch that are due."""
        if not ident:
            return
        b, counts = self._batches[ident], self._get_batch(ident, {})["batch"]
        ended = b["state"] == "closed" and not counts["waiting"] + counts["running"]
        due = {
            "on_death": counts["dead_letter"],
            "on_complete": ended,
            "on_success": ended and counts["completed"] == counts["total"],
        }
        if ended:
            b["state"] = "ended"
        for name, is_due in due.items():
            if is_due and name in b and name not in b["called"]:
                b["called"][name] = self._add(b[name], callback_of=ident, callback=name).id
        if "on_death" in b:  # the callback handles the failures
            for t in self._tasks.values():
                if t.message.get("batch_id") == ident:
                    t.unchecked = None

    def _put_schedule(self, name: str, body: Any) -> Any:
        shown = {"name": name, "spec": body["spec"], "overlap": body.get("overlap", "skip"), "paused": body.get("paused", False)}
        self._schedules[name] = body
        return {"schedule": shown}

    def _schedule(self, name: str) -> dict[str, Any]:
        if name not in self._schedules:
            raise errors.NotFoundError(f"no schedule {name!r}", status="NOT_FOUND", reason="no_such_schedule")
        return self._schedules[name]

    def _get_schedule(self, name: str, query: Query) -> Any:
        return self._put_schedule(name, self._schedule(name))

    def _list_schedules(self, query: Query) -> Any:
        return {"schedules": [self._get_schedule(name, {})["schedule"] for name in sorted(self._schedules)]}

    def _delete_schedule(self, name: str, body: Any) -> Any:
        self._schedule(name)
        return self._schedules.pop(name) and {}

    def _trigger(self, name: str, body: Any) -> Any:
        s = self._schedule(name)
        if "task" not in s:
            raise NotImplementedError(
                "schedules of workflows and batches do not fire in memory: test them with a server ('rowlock dev')"
            )
        tick = self._now.replace(microsecond=0) + timedelta(seconds=len(self._tasks))
        text, key = b64decode(s["task"].get("payload", "")).decode(), s["task"].get("unique_key", "")
        zone = s["spec"].get("time_zone")
        for placeholder, value in {
            "nominal_time": tick.strftime("%Y-%m-%dT%H:%M:%SZ"), "nominal_unix": str(int(tick.timestamp())), "schedule": name,
            "nominal_date": str((tick.astimezone(ZoneInfo(zone)) if zone and "{{nominal_date}}" in text + key else tick).date()),
        }.items():  # fmt: skip
            text, key = (part.replace("{{" + placeholder + "}}", value) for part in (text, key))
        expanded = {"payload": b64encode(text.encode()).decode()} | ({"unique_key": key} if key else {})
        task = self._add(s["task"] | expanded, schedule=name, nominal_at=tick.isoformat())
        return {"task_id": task.id}

    _ROUTES: dict[str, Callable[..., Any]] = {  # noqa: RUF012
        r"POST /v1/tasks": _enqueue,
        r"GET /v1/tasks": _list,
        r"GET /v1/tasks/([^/:]+)": _get,
        r"GET /v1/tasks/([^/:]+):wait": _wait,
        r"POST /v1/tasks:(cancel|retry|delete)": _change,
        r"POST /v1/journals:write": _write_journals,
        r"POST /v1/tasks/([^/:]+):suspend": _suspend,
        r"POST /v1/tasks:signal": _signal,
        r"GET /v1/tasks/([^/:]+)/steps": _steps,
        r"POST /v1/tasks/([^/:]+):rewind": _rewind,
        r"POST /v1/workflows": _graph,
        r"POST /v1/batches": _create_batch,
        r"GET /v1/batches/([^/:]+)": _get_batch,
        r"POST /v1/batches/([^/:]+):close": _close_batch,
        r"PUT /v1/schedules/([^/:]+)": _put_schedule,
        r"GET /v1/schedules/([^/:]+)": _get_schedule,
        r"GET /v1/schedules": _list_schedules,
        r"DELETE /v1/schedules/([^/:]+)": _delete_schedule,
        r"POST /v1/schedules/([^/:]+):trigger": _trigger,
    }


def _has(payload: Any, wanted: dict[str, Any]) -> bool:
    return not wanted or (isinstance(payload, dict) and all(k in payload and payload[k] == v for k, v in wanted.items()))


def _show(payload: Any) -> str:
    if isinstance(payload, dict):
        return ", ".join(f"{k}={v!r}" for k, v in payload.items())
    return repr(payload)
