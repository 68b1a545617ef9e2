"""Sends what handlers log and write to the servers, where `rowlock task logs` reads it."""

from __future__ import annotations

import logging
import os
import threading
import time
from base64 import b64encode
from contextlib import suppress
from datetime import datetime, timezone
from typing import Any

from rowlock import _text, errors
from rowlock._control import control
from rowlock.client import Client
from rowlock.running import RunningTask, current

log = logging.getLogger("rowlock.worker")

FLUSH_INTERVAL = 0.2  # seconds for which output is buffered
BURST, STEADY = 1 << 20, 16 << 10  # bytes that an attempt may write at once, and per second after that
CHUNK = 64 << 10
MAX_BUFFERED = 8 << 20  # bytes buffered for all attempts while the servers are unavailable
MIN_BATCH, MAX_BATCH = 1 << 10, 256 << 10  # bytes per request; halved when a proxy refuses one
OVERHEAD = 200  # approximate bytes of a chunk without its data
QUIET = 60.0  # seconds for which nothing is sent after the servers refuse output


class _Attempt:
    """The unsent output of one attempt."""

    def __init__(self, task: RunningTask) -> None:
        self.task = task
        self.begun = time.monotonic()
        self.waiting = bytearray()
        self.since = datetime.now(timezone.utc)
        self.written = 0
        self.dropped = 0
        self.sequence = 0
        self.ended = False


class Output:
    """Buffers the output of all attempts and sends it from a background thread. Writing never blocks or fails."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._attempts: dict[int, _Attempt] = {}  # by the `id` of the task object, because a token can repeat while output waits
        self._waiting = 0
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._wake = threading.Event()
        self._quiet = 0.0
        self._max_batch = MAX_BATCH
        self._ended = False
        self._thread = threading.Thread(target=self._send_forever, name="rowlock-output", daemon=True)
        self._thread.start()

    def write(self, task: RunningTask, text: str) -> None:
        """Buffer an attempt's output. Output over the limits is counted and dropped."""
        if self._process != os.getpid():  # a forked process has no sender, and the lock may be taken
            return
        data = text.encode("utf-8", "replace")
        with self._lock:
            a = self._attempts.get(id(task))
            if a is None:
                a = self._attempts[id(task)] = _Attempt(task)
            if not a.waiting:
                a.since = datetime.now(timezone.utc)
            allowed = BURST + (time.monotonic() - a.begun) * STEADY - a.written
            if len(data) > allowed or self._waiting + len(data) > MAX_BUFFERED:
                a.dropped += len(data)
                return
            a.waiting += data
            a.written += len(data)
            self._waiting += len(data)
        self._wake.set()

    def close(self) -> None:
        """Send the remaining output, waiting briefly."""
        self._ended = True
        self._wake.set()
        self._thread.join(2.0)

    def _send_forever(self) -> None:
        while not self._ended:
            self._wake.wait()
            if not self._ended:
                time.sleep(FLUSH_INTERVAL)
            self._wake.clear()
            while chunks := self._take():
                self._send(chunks)

    def _take(self) -> list[tuple[_Attempt, dict[str, Any]]]:
        """Remove the next batch of chunks from the buffers."""
        chunks, size = [], 0
        with self._lock:
            for key, a in list(self._attempts.items()):
                while (a.waiting or a.dropped) and size < self._max_batch:
                    end = _text.character_boundary(a.waiting, min(CHUNK, self._max_batch))
                    data, a.waiting = bytes(a.waiting[:end]), a.waiting[end:]
                    a.sequence += 1
                    chunks.append((a, {
                        "task_id": a.task.id, "queue": a.task.queue, "token": str(a.task.token), "attempt": a.task.attempt,
                        "sequence": a.sequence, "at": a.since.isoformat(), "dropped_bytes": a.dropped, "data": data,
                    }))  # fmt: skip
                    a.dropped = 0
                    size += len(data) + OVERHEAD
                    self._waiting -= len(data)
                if a.ended and not a.waiting and not a.dropped:
                    del self._attempts[key]
        return chunks

    def _put_back(self, batch: list[tuple[_Attempt, dict[str, Any]]]) -> None:
        """Undo the last `_take`."""
        with self._lock:
            for a, chunk in reversed(batch):
                self._attempts[id(a.task)] = a
                a.waiting[:0] = chunk["data"]
                a.since = datetime.fromisoformat(chunk["at"])
                a.dropped += chunk["dropped_bytes"]
                a.sequence -= 1
                self._waiting += len(chunk["data"])

    def _send(self, batch: list[tuple[_Attempt, dict[str, Any]]]) -> None:
        if time.monotonic() < self._quiet:
            return
        chunks = [dict(chunk) for _, chunk in batch]
        try:
            for c in chunks:
                if c["data"]:
                    c["data"] = b64encode(self._client.codec.encode(f"output:{c['task_id']}", c["data"])).decode()
                else:
                    del c["data"]
            # Chunks are numbered, so a retry does not duplicate them.
            self._client.call("POST", "/v1/output", {"chunks": chunks}, retry_for=2.0 if self._ended else 30.0)
        except errors.RowlockError as e:
            if e.reason == "too_large" and self._max_batch > MIN_BATCH:
                self._max_batch //= 2
                self._put_back(batch)
                return
            # For example, the servers run with --task-output-size 0.
            log.debug("the servers do not accept task output: %s", e)
            self._quiet = time.monotonic() + QUIET

    def end(self, task: RunningTask) -> None:
        """Forget a finished attempt once its output is sent."""
        with self._lock:
            a = self._attempts.get(id(task))
            if a is not None:
                a.ended = True
                if not a.waiting and not a.dropped:
                    del self._attempts[id(task)]


_capturing = threading.Lock()  # taken once and never released


def capture_logs() -> None:
    """Copy the log records of handlers to their tasks' output from now on.

    It wraps the method that all loggers call after their level and filters. A log handler on the root logger would miss loggers
    that do not propagate, and `dictConfig` would remove it.
    """
    original, formatter = logging.Logger.callHandlers, logging.Formatter("%(asctime)s %(levelname)s %(message)s")

    def call_handlers(self: logging.Logger, record: logging.LogRecord) -> None:
        original(self, record)  # first, because the filters of log handlers may redact the record
        store = (task := current.get()) and control(task).steps.store
        if task and store and not store.simulated and not record.name.startswith("rowlock"):
            with suppress(Exception):  # the log handlers have reported the malformed record
                task.write(formatter.format(record) + "\n")

    if _capturing.acquire(blocking=False):
        logging.Logger.callHandlers = call_handlers  # type: ignore[method-assign]
