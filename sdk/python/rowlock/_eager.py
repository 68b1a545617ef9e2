"""Eager mode, for development: tasks run in the process that enqueues them, without a server."""

from __future__ import annotations

import contextvars
import logging
import os
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timezone
from typing import Any

from rowlock import _fork, _trace, errors
from rowlock._http import Line, Query
from rowlock._plan import RUN_EAGER
from rowlock._runner import log_failure
from rowlock.outcome import Outcome
from rowlock.running import RunningTask, _current
from rowlock.testing import Memory

log = logging.getLogger("rowlock")

TICK = 0.05  # seconds between checks for tasks that are due


class _Tasks(Memory):
    """The test double, made safe for threads. Its lock is free while a handler runs, when the double expects other calls."""

    def __init__(self) -> None:
        super().__init__(step_as_run=os.environ.get("ROWLOCK_STEP_AS_RUN", "") in ("1", "true"))
        self._mutex = threading.Lock()
        self._advanced_at = time.monotonic()
        self._ticking = False
        self._times: defaultdict[str, dict[str, str]] = defaultdict(dict)  # of attempts, which the double does not record
        _trace.observers.append(self._observe)

    def call(self, *args: Any, **kwargs: Any) -> Any:
        with self._mutex:
            self._catch_up()
            response = super().call(*args, **kwargs)
            return response | {"task": task | self._times[task["id"]]} if (task := response.get("task")) else response

    def _record(self, task: RunningTask, field: str) -> None:
        self._times[task.id][field] = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")

    def _time(self) -> float:
        return time.time()  # the double adds what `advance` has skipped, which is also real time here

    def _catch_up(self) -> None:
        before, self._advanced_at = self._advanced_at, time.monotonic()
        self._journals.clock.began = self._advanced_at  # or timestamps would count this time twice
        self.advance(self._advanced_at - before)

    def run_ready(self) -> None:
        """Run the tasks that are ready in this thread, and leave those that wait for a time to a background thread."""
        with self._mutex:
            self._catch_up()
            try:
                contextvars.copy_context().run(self.run)
            except LookupError as e:
                log.warning("eager mode cannot run a task: %s", e)
            if not self._ticking and self._any_waiting():
                self._ticking = True
                threading.Thread(target=contextvars.Context().run, args=[self._tick], name="rowlock-eager", daemon=True).start()

    def _any_waiting(self) -> bool:
        return bool(super().call("GET", "/v1/tasks", query={"states": ["scheduled", "blocked", "pending"]})["tasks"])

    def _tick(self) -> None:
        while True:
            time.sleep(5 * TICK)
            self.run_ready()
            with self._mutex:
                if not self._any_waiting():
                    self._ticking = False
                    return

    @contextmanager
    def _observe(self, task: RunningTask) -> Iterator[Callable[[Outcome], None]]:
        if task._store is None or task._store._client is not self.client:
            yield lambda _: None
            return

        def report(end: Outcome) -> None:
            if isinstance(end.exception, KeyboardInterrupt):
                raise end.exception
            if end.state in ("completed", "permanent") or (end.state == "failed" and task._is_last_attempt()):
                self._record(task, "finished_at")
            # Retries are immediate, so those between the first attempt and the last would only repeat the traceback.
            if end.state == "permanent" or (end.state == "failed" and (task.attempt == 1 or task._is_last_attempt())):
                log_failure(task, end.exception, end.state == "permanent", end.no_retry)

        self._times.pop(task.id, None)
        self._record(task, "started_at")
        self._mutex.release()
        try:
            yield report
        finally:
            self._mutex.acquire()


_tasks = _fork.PerProcess(_Tasks)
_held = contextvars.ContextVar("rowlock_eager_held", default=False)


@contextmanager
def held() -> Iterator[None]:
    """Run the tasks that a block enqueues at its end."""
    token = _held.set(True)
    try:
        yield
    finally:
        _held.reset(token)
        _run_unless_held(_tasks.get())


def _run_unless_held(tasks: _Tasks) -> None:
    if _current.get() is None and not _held.get():  # the tasks that a handler enqueues run after it
        tasks.run_ready()


class Eager:
    """Implements `Caller`. All eager clients of a process share their tasks."""

    def __init__(self) -> None:
        self.codec = _tasks.get().client.codec

    def call(
        self, method: str, path: str, body: Any = None, *, query: Query | None = None,
        wait: float = 0.0, retry_for: float | None = None, line: Line | None = None,
    ) -> Any:  # fmt: skip
        tasks = _tasks.get()
        if path.endswith(":wait"):
            return self._wait(tasks, path.removesuffix(":wait"), wait)
        if path == "/v1/sessions":
            raise errors.InvalidError("in eager mode, tasks run where they are enqueued: unset ROWLOCK_EAGER to run a worker")
        if path == RUN_EAGER.path:
            return _run_unless_held(tasks)
        try:
            response = tasks.call(method, path, body, query=query)
        except NotImplementedError as e:
            raise errors.InvalidError(f"eager mode: {e}") from None
        if method == "POST" and path in ("/v1/tasks", "/v1/workflows"):
            if _current.get() is None:  # a handler's delays apply, or a task that enqueues itself would never end
                self._skip_delays(tasks, body["tasks"], response)
        elif method != "GET":
            _run_unless_held(tasks)
        return response

    def _skip_delays(self, tasks: _Tasks, messages: list[dict[str, Any]], response: Any) -> None:
        for i, message in enumerate(messages):
            result = response["results"][i] if "results" in response else {"task_id": response["task_ids"][message["ref"]]}
            if message.keys() & {"delay_seconds", "run_at"} and not (result.get("error") or result.get("existing")):
                task = tasks.call("GET", f"/v1/tasks/{result['task_id']}")["task"]
                if task["state"] == "scheduled":
                    tasks.call("POST", "/v1/tasks:retry", {"ids": [task["id"]]})

    def _wait(self, tasks: _Tasks, path: str, wait: float) -> Any:
        """Wait in real time. The double's own wait would skip sleeps and time out signals."""
        until = time.monotonic() + wait
        while True:
            tasks.run_ready()
            task = tasks.call("GET", path)["task"]
            done = task["state"] in ("completed", "cancelled", "dead_letter")
            if done or time.monotonic() >= until:
                return {"task": task, "done": done}
            time.sleep(TICK)

    def events(self, path: str, query: Query, line: Line) -> Iterator[tuple[str, str, str]]:
        raise errors.InvalidError("eager mode cannot watch tasks: use a server ('rowlock dev')")

    def close(self) -> None:
        pass
