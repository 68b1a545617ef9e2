"""Tests without a server: enqueued tasks stay in memory, where a test can inspect and run them.

    with rowlock.testing.memory() as tasks:
        sign_up("ada@example.com")
        tasks.assert_enqueued(send_mail, to="ada@example.com")
        tasks.run()

There are no delays: retries run immediately, and waiting for a task runs it.
"""

from __future__ import annotations

import asyncio
import json
import re
import threading
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any
from urllib.parse import unquote
from zoneinfo import ZoneInfo

from rowlock import errors, outcome, records, tasks
from rowlock._http import Line, Query
from rowlock.client import Client, use_client
from rowlock.options import NewTask
from rowlock.outcome import Outcome
from rowlock.records import TaskInfo
from rowlock.running import Parent, RunningTask
from rowlock.tasks import Task

ENDED = ("completed", "cancelled", "dead_letter")


def run(new: NewTask, handler: Task[..., Any, Any] | None = None, **fields: Any) -> Outcome:
    """Run one attempt as a worker would: `run(send_mail.new(to="ada"), attempt=3).state == "completed"`.

    The fields are those of `RunningTask`, which the handler sees in `current_task()`. `on_progress` is called with the percent
    and message of each progress report, and `on_output` with the text that the handler writes to its task.
    """
    note, out = fields.pop("on_progress", None), fields.pop("on_output", None)
    running = RunningTask(**{"id": "0000000000001", "kind": new.kind, "payload": new.data(), "max_attempts": 25, **fields})
    running._note, running._out = note, out
    return _attempt(handler or _handler(new.kind), running)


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
        return defaults | shown | self.more | {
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

        `delayed` also runs tasks that are not due yet.
        """
        ended = 0
        while ready := [t for t in self._tasks.values() if t.state == "pending" or (delayed and t.state == "scheduled")]:
            for t in ready:
                if t.state in ("pending", "scheduled"):
                    self._run(t)
                    ended += t.state in ENDED
        return ended

    def _run(self, t: _Stored) -> None:
        t.state, t.attempt = "running", t.attempt + 1
        message = {"max_attempts": 25, **t.message, **t.more, "id": t.id, "token": t.attempt, "attempt": t.attempt}
        running = records.read(RunningTask, message)
        running.payload = self.client.codec.decode(f"payload:{running.kind}", running.payload)
        running.enqueued_at = self._now
        running.parents = [self._parent(d) for d in message.get("dependencies", ())]
        running._note = lambda percent, text: setattr(t, "progress", {"percent": percent, "message": text})
        end = _attempt(_handler(running.kind), running)
        if t.state != "running":  # its handler has cancelled it
            return
        if end.state == "completed":
            t.result = end.result and self.client.codec.encode(f"result:{t.id}", end.result)
            self._end(t, "completed")
        elif end.state in ("snoozed", "released"):
            t.state, t.attempt = "scheduled" if end.state == "snoozed" else "pending", t.attempt - 1
        else:
            cause = "permanent" if end.state == "permanent" else "failed"
            t.errors.append({"attempt": t.attempt, "cause": cause, "message": end.error})
            if cause == "permanent" or t.attempt >= message.get("max_attempts", 25):
                t.unchecked = None if cause == "permanent" else end.exception
                self._end(t, "dead_letter", "failed" if cause == "permanent" else "attempts_exhausted")
            else:
                t.state = "pending"

    def _parent(self, dependency: dict[str, Any]) -> Parent:
        p = self._tasks[dependency["task_id"]]
        p.unchecked = None  # a dependent task handles the failure
        return Parent(p.id, p.message.get("ref", ""), p.state, self.client.codec.decode(f"result:{p.id}", p.result))

    def _end(self, t: _Stored, state: str, reason: str = "") -> None:
        t.state, t.reason = state, reason
        for child in list(self._tasks.values()):
            if child.state == "blocked" and any(d["task_id"] == t.id for d in child.message["dependencies"]):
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
        t = _Stored(f"{len(self._tasks) + 1:013d}", json.loads(json.dumps(message)), more=more)
        for d in t.message.get("dependencies", ()):
            if d.get("task_id") not in self._tasks:
                raise errors.NotFoundError(f"no task {d.get('task_id')!r} to depend on", status="NOT_FOUND")
        self._tasks[t.id] = t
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
        while t.state not in ENDED:
            if t.state == "blocked":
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
        return {"tasks": [t for t in found if all(t.get(k) == v for k, v in same.items())]}

    def _change(self, verb: str, body: Any) -> Any:
        results: list[dict[str, Any]] = []
        for ident in body["ids"]:
            t = self._find(ident)
            ended = t.state in ("completed", "cancelled")
            if verb == "cancel" and not ended:
                self._end(t, "cancelled", "cancelled")
            elif verb == "retry" and not ended:
                t.state, t.attempt = "pending", 0
            elif verb == "delete":
                del self._tasks[ident]
            else:
                results.append(
                    {"id": ident, "error": {"code": 9, "reason": "wrong_state", "message": f"task {ident} is {t.state}"}}
                )
                continue
            results.append({"id": ident})
        return {"results": results}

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
        for name, now in due.items():
            if now and name in b and name not in b["called"]:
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
