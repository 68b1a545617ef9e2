"""Reads the stream of a step, for blocking and asyncio callers."""

from __future__ import annotations

import dataclasses
from base64 import b64decode

from rowlock import errors, records
from rowlock._failures import is_retryable
from rowlock._http import Message, Query
from rowlock._plan import Plan, Request
from rowlock._steps import retries
from rowlock.keyring import Codec
from rowlock.records import StepInfo, StreamEvent

WAIT = 30.0  # seconds that the server holds a request
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 1.0


class StreamReader:
    """Reads one stream. The caller runs the plan that `read` returns, yields its events, and sleeps for `pause`, until `ended`."""

    def __init__(self, codec: Codec, task_path: str, step: str, after: str) -> None:
        if not isinstance(step, str) or not step:
            raise errors.InvalidError(f"a stream requires the name of its step, not {step!r}")
        self._codec, self._path, self._step, self._after = codec, task_path, step, after
        self.pause = 0.0
        self.ended = False

    def read(self) -> Plan[list[StreamEvent]]:
        """Return the next events, if any arrive in time."""
        self.pause = min(max(2 * self.pause, FIRST_PAUSE), LONGEST_PAUSE)
        try:
            return (yield from self._wait())
        except errors.RowlockError as e:
            if not (is_retryable(e) or isinstance(e, errors.OverloadedError)):
                raise
            return []

    def _wait(self) -> Plan[list[StreamEvent]]:
        query: Query = {"step": self._step, "after": self._after, "wait_seconds": WAIT}
        try:
            response = yield Request("GET", f"{self._path}/stream", query=query, wait=WAIT)
        except errors.RowlockError as e:
            if e.reason != "no_such_path" and e.status != "UNIMPLEMENTED":
                raise
            return (yield from self._poll())
        self._after, self.pause = response["position"], 0.0
        return [self._event(response["task_id"], e) for e in response["events"] if e["type"] in ("text", "restart", "result")]

    def _event(self, task_id: str, event: Message) -> StreamEvent:
        if event["type"] == "result":
            return self._result(event["entry"], event["position"])
        data = self._codec.decode(f"output:{task_id}", b64decode(event["data"])) if event["type"] == "text" else b""
        return StreamEvent(event["type"], event["position"], data.decode("utf-8", "replace"))

    def _result(self, entry: Message, position: str) -> StreamEvent:
        step = records.read(StepInfo, entry)
        value = step.value and self._codec.decode(f"step:{step.name}", step.value)
        self.ended, self.pause = True, 0.0
        return StreamEvent("result", position, result=dataclasses.replace(step, value=value))

    def _poll(self) -> Plan[list[StreamEvent]]:
        """Look for the result in the journal, on servers without streams."""
        task = (yield Request("GET", self._path, query={"omit_payload": True}))["task"]
        if task.get("redacted"):
            raise errors.DeniedError(
                f"reading a stream requires the reader role on queue {task['queue']!r}", status="PERMISSION_DENIED"
            )
        entries: dict[tuple[str, str], Message] = {}
        page: Message = {"more": True}
        while page.get("more"):
            after = page["entries"][-1]["number"] if page.get("entries") else None
            page = (yield Request("GET", f"{self._path}/steps", query={"after": after})).get("journal") or {}
            entries |= {(e["kind"], e["name"]): e for e in page.get("entries") or ()}
        entry = entries.get(("step", self._step), {})
        state, stands = entry.get("state"), not entry.get("reopened") and (entry.get("by_operator") or not entry.get("provisional"))
        if state == "done" and entry.get("value_omitted"):
            raise self._error("value_omitted", "has a value that its finished task no longer keeps")
        if state == "done":
            return [self._result(entry, self._after)]
        if state == "cancelled":
            raise self._error("step_cancelled", "was cancelled")
        if state == "failed" and stands and not retries.backoff_of(self._step, entries):
            raise self._error("step_failed", f"failed: {entry.get('error')}")
        if task["state"] in ("completed", "cancelled", "dead_letter"):
            raise self._error("task_ended", f"has no result, and task {task['id']} is {task['state']}")
        return []

    def _error(self, reason: str, text: str) -> errors.StateError:
        return errors.StateError(f"step {self._step!r} {text}", status="FAILED_PRECONDITION", reason=reason)
