"""Sends what handlers log and write to the servers, where `rowlock task logs` reads it."""

from __future__ import annotations

import logging
import os
import threading
import time
from base64 import b64encode
from contextlib import suppress
from datetime import datetime, timezone
from typing import NamedTuple

from rowlock import _text, errors
from rowlock._control import control
from rowlock._http import Message
from rowlock.client import Client
from rowlock.keyring import Codec
from rowlock.running import RunningTask, current

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
FLUSH_INTERVAL = 0.2  # for which output is buffered
RETRY_FOR = 30.0
CLOSE_TIMEOUT = 2.0  # for the remaining output
QUIET = 60.0  # for which nothing is sent after the servers refuse output

# Sizes are in bytes.
BURST = 1 << 20  # that an attempt may write at once
STEADY = 16 << 10  # that it may write per second after that
MAX_BUFFERED = 8 << 20  # for all attempts, while the servers are unavailable
CHUNK = 64 << 10
OVERHEAD = 200  # of a chunk without its data, roughly
MAX_BATCH = 256 << 10  # per request; halved when a proxy refuses one,
MIN_BATCH = 1 << 10  # down to this


class _Buffer:
    """The unsent output of one attempt. Its chunks are numbered, so that a retry does not duplicate them."""

    def __init__(self, task: RunningTask) -> None:
        self.task = task
        self.has_ended = False
        self._began_at = time.monotonic()
        self._accepted = 0  # bytes, including those that were sent
        self._data = bytearray()
        self._since = datetime.now(timezone.utc)  # when the first of `_data` was written
        self._dropped = 0  # bytes since the last chunk
        self._sequence = 0  # of the last chunk

    @property
    def is_empty(self) -> bool:
        return not self._data and not self._dropped

    def append(self, data: bytes, room: int) -> bool:
        """Add data and return True, or count it as dropped if it exceeds `room` or the attempt's rate."""
        if not self._data:
            self._since = datetime.now(timezone.utc)
        allowance = BURST + (time.monotonic() - self._began_at) * STEADY - self._accepted
        if len(data) > min(allowance, room):
            self._dropped += len(data)
            return False
        self._data += data
        self._accepted += len(data)
        return True

    def take(self, max_bytes: int) -> _Chunk:
        """Remove the next chunk, and return it."""
        end = _text.character_boundary(self._data, max_bytes)
        self._sequence += 1
        chunk = _Chunk(self, self._sequence, at=self._since, dropped=self._dropped, data=bytes(self._data[:end]))
        del self._data[:end]
        self._dropped = 0
        return chunk

    def put_back(self, chunk: _Chunk) -> None:
        """Undo the last `take`."""
        self._data[:0] = chunk.data
        self._since = chunk.at
        self._dropped += chunk.dropped
        self._sequence -= 1


class _Chunk(NamedTuple):
    buffer: _Buffer
    sequence: int
    at: datetime
    dropped: int
    data: bytes

    def message(self, codec: Codec) -> Message:
        task = self.buffer.task
        message = {
            "task_id": task.id,
            "queue": task.queue,
            "token": str(task.token),
            "attempt": task.attempt,
            "sequence": self.sequence,
            "at": self.at.isoformat(),
            "dropped_bytes": self.dropped,
        }
        if self.data:
            message["data"] = b64encode(codec.encode(f"output:{task.id}", self.data)).decode()
        return message


class Output:
    """Buffers the output of all attempts, and sends it from a background thread. Writing never blocks or fails.

    Invariant: `_buffered` is the size of the data in `_buffers`.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._process = os.getpid()

        self._lock = threading.Lock()  # guards the two fields below
        self._buffers: dict[int, _Buffer] = {}  # by the `id` of the task object, because a token can repeat while output waits
        self._buffered = 0

        self._wake = threading.Event()
        self._is_closed = False
        self._quiet_until = 0.0
        self._max_batch = MAX_BATCH
        self._thread = threading.Thread(target=self._send_until_closed, name="rowlock-output", daemon=True)
        self._thread.start()

    def write(self, task: RunningTask, text: str) -> None:
        """Buffer an attempt's output. Output over the limits is counted and dropped."""
        if self._process != os.getpid():  # a forked process has no sender, and the lock may be taken
            return
        data = text.encode("utf-8", "replace")
        with self._lock:
            if id(task) not in self._buffers:
                self._buffers[id(task)] = _Buffer(task)
            if not self._buffers[id(task)].append(data, room=MAX_BUFFERED - self._buffered):
                return
            self._buffered += len(data)
        self._wake.set()

    def end(self, task: RunningTask) -> None:
        """Forget a finished attempt once its output is sent."""
        with self._lock:
            if (buffer := self._buffers.get(id(task))) is not None:
                buffer.has_ended = True
                self._forget_if_done(buffer)

    def close(self) -> None:
        """Send the remaining output, waiting briefly."""
        self._is_closed = True
        self._wake.set()
        self._thread.join(CLOSE_TIMEOUT)

    def _forget_if_done(self, buffer: _Buffer) -> None:
        if buffer.has_ended and buffer.is_empty:
            del self._buffers[id(buffer.task)]

    def _send_until_closed(self) -> None:
        while not self._is_closed:
            self._wake.wait()
            if not self._is_closed:
                time.sleep(FLUSH_INTERVAL)
            self._wake.clear()
            while batch := self._take():
                self._send(batch)

    def _take(self) -> list[_Chunk]:
        """Remove the chunks for one request from the buffers."""
        batch = []
        size = 0
        with self._lock:
            for buffer in list(self._buffers.values()):
                while not buffer.is_empty and size < self._max_batch:
                    chunk = buffer.take(min(CHUNK, self._max_batch))
                    batch.append(chunk)
                    size += len(chunk.data) + OVERHEAD
                    self._buffered -= len(chunk.data)
                self._forget_if_done(buffer)
        return batch

    def _put_back(self, batch: list[_Chunk]) -> None:
        """Undo the last `_take`."""
        with self._lock:
            for chunk in reversed(batch):
                self._buffers[id(chunk.buffer.task)] = chunk.buffer
                chunk.buffer.put_back(chunk)
                self._buffered += len(chunk.data)

    def _send(self, batch: list[_Chunk]) -> None:
        if time.monotonic() < self._quiet_until:
            return
        try:
            body = {"chunks": [chunk.message(self._client.codec) for chunk in batch]}
            self._client.call("POST", "/v1/output", body, retry_for=CLOSE_TIMEOUT if self._is_closed else RETRY_FOR)
        except errors.RowlockError as e:
            if e.reason == "too_large" and self._max_batch > MIN_BATCH:
                self._max_batch //= 2
                self._put_back(batch)
            else:  # for example, the servers run with --task-output-size 0
                log.debug("the servers do not accept task output: %s", e)
                self._quiet_until = time.monotonic() + QUIET


_capturing = threading.Lock()  # taken once and never released


def capture_logs() -> None:
    """Copy the log records of handlers to their tasks' output from now on.

    It wraps the method that all loggers call after their level and filters. A log handler on the root logger would miss loggers
    that do not propagate, and `dictConfig` would remove it.
    """
    original = logging.Logger.callHandlers
    formatter = logging.Formatter("%(asctime)s %(levelname)s %(message)s")

    def call_handlers(self: logging.Logger, record: logging.LogRecord) -> None:
        original(self, record)  # first, because the filters of log handlers may redact the record
        task = current.get()
        if task is not None and _is_in_worker(task) and not record.name.startswith("rowlock"):
            with suppress(Exception):  # the log handlers have reported the malformed record
                task.write(formatter.format(record) + "\n")

    if _capturing.acquire(blocking=False):
        logging.Logger.callHandlers = call_handlers  # type: ignore[method-assign]


def _is_in_worker(task: RunningTask) -> bool:
    store = control(task).steps.store
    return store is not None and not store.simulated
