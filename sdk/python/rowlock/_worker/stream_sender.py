"""Sends the text that steps stream to the leader, where `Client.stream` reads it.

A run is one call of a step's function. Its chunks are kept until it ends, because a new leader needs them again. Text that cannot
be sent is dropped, because the step's result replaces it.
"""

from __future__ import annotations

import itertools
import logging
import os
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from rowlock import _text, errors
from rowlock._failures import is_retryable
from rowlock._http import Message
from rowlock._lines import Lines
from rowlock.client import Client
from rowlock.running import RunningTask

log = logging.getLogger("rowlock.worker")

INTERVAL, RETRY_INTERVAL, TIMEOUT = 0.1, 0.5, 5.0  # seconds after a request, after a failed one, and for one
CHUNK = 64 << 10
MAX_RUN, MAX_TOTAL = 1 << 20, 32 << 20  # bytes that are kept of one run, and of all
MAX_WRITES, MAX_CHUNKS, MAX_BATCH = 500, 1000, 256 << 10  # per request


@dataclass(eq=False, slots=True)
class Run:
    """The text of one run. The sender's lock guards it."""

    sender: StreamSender
    task: RunningTask
    numbers: Iterator[int]
    """The counter of the runs in the task's lease."""
    step: str
    iteration: int
    number: int = 0
    """Assigned at the first text."""
    chunks: list[bytes] = field(default_factory=list)
    uncut: bytearray = field(default_factory=bytearray)
    stored: int = 0
    """How many of the chunks the leader has."""
    size: int = 0
    closed: bool = False
    """It takes no further text."""

    def write(self, text: str) -> None:
        self.sender.write(self, text)

    def end(self) -> None:
        self.sender.drop(self)


class StreamSender:
    """Sends the runs of a process from a background thread, one request at a time. Writing never blocks or fails."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._process = os.getpid()  # a forked process has no sender, and the lock may be taken
        self._lock = threading.Lock()
        self._due: dict[Run, None] = {}  # the runs with text that the leader lacks, in the order of their turns
        self._size = 0
        self._wake = threading.Event()
        self._lines = Lines("the worker has stopped")
        self._thread = threading.Thread(target=self._send_forever, name="rowlock-streams", daemon=True)
        self._thread.start()

    def opener(self, task: RunningTask) -> Callable[[str, int], Run]:
        """Return the function that starts a run in a task's lease, given a step's name and iteration."""
        numbers = itertools.count(1)
        return lambda step, iteration: Run(self, task, numbers, step, iteration)

    def write(self, run: Run, text: str) -> None:
        """Append text to a run. At a limit, the run keeps what fits and takes no more, so that its text has no gap."""
        if run.closed or self._process != os.getpid():
            return
        data = text[: MAX_RUN + 1].encode("utf-8", "replace")
        with self._lock:
            if run.closed:
                return
            end = _text.character_boundary(data, min(MAX_RUN - run.size, MAX_TOTAL - self._size))
            run.closed, run.number = end < len(data), run.number or next(run.numbers)
            run.uncut += data[:end]
            run.size += end
            self._size += end
            self._due[run] = None
        self._wake.set()

    def drop(self, run: Run) -> None:
        """Free a run's text, and ignore its later writes."""
        if self._process != os.getpid():
            return
        with self._lock:
            self._due.pop(run, None)
            self._size -= run.size
            run.closed, run.size, run.chunks, run.uncut = True, 0, [], bytearray()

    def close(self) -> None:
        """Stop sending."""
        self._lines.hang_up()
        self._wake.set()
        self._thread.join(2.0)

    def _send_forever(self) -> None:
        while not self._lines.closed.is_set():
            self._wake.wait()
            self._wake.clear()
            while batch := self._next_batch():
                if self._lines.closed.wait(self._send(batch)):
                    return

    def _next_batch(self) -> dict[Run, list[bytes]]:
        """Return the chunks for one request, from the runs whose turn it is."""
        batch: dict[Run, list[bytes]] = {}
        count = size = 0
        with self._lock:
            while self._due and len(batch) < MAX_WRITES and count < MAX_CHUNKS and size < MAX_BATCH:
                del self._due[run := next(iter(self._due))]
                while end := _text.character_boundary(run.uncut, CHUNK):
                    run.chunks.append(bytes(run.uncut[:end]))
                    del run.uncut[:end]
                for chunk in run.chunks[run.stored : run.stored + MAX_CHUNKS - count]:
                    batch.setdefault(run, []).append(chunk)
                    count, size = count + 1, size + len(chunk)
                    if size >= MAX_BATCH:
                        break
        return batch

    def _send(self, batch: dict[Run, list[bytes]]) -> float:
        """Make one request, and return the pause before the next."""
        try:
            body = {"writes": [self._message(run, chunks) for run, chunks in batch.items()]}
            with self._lines.use() as line:
                results = self._client.call("POST", "/v1/streams/write", body, retry_for=TIMEOUT, line=line)["results"]
            for run, result in zip(batch, results, strict=True):
                if result.get("error"):
                    self._give_up(run, result["error"].get("message"))
                else:
                    self._continue(run, result.get("stored", 0))
        except Exception as e:
            for run in batch:
                if _is_transient(e):
                    self._continue(run, run.stored)
                else:
                    self._give_up(run, e)
            return RETRY_INTERVAL
        return INTERVAL

    def _message(self, run: Run, chunks: list[bytes]) -> Message:
        task, encode = run.task, self._client.codec.encode
        return {
            "task_id": task.id, "token": str(task.token), "step": run.step, "iteration": run.iteration, "run": run.number,
            "after": run.stored, "chunks": [b64encode(encode(f"output:{task.id}", chunk)).decode() for chunk in chunks],
        }  # fmt: skip

    def _continue(self, run: Run, stored: int) -> None:
        """Note how many chunks the leader has, which after a leader change is fewer than before."""
        with self._lock:
            run.stored = stored
            if stored < len(run.chunks):
                self._due[run] = None

    def _give_up(self, run: Run, why: object) -> None:
        log.debug("the stream of step %r of task %s has stopped: %s", run.step, run.task.id, why)
        self.drop(run)


def _is_transient(e: Exception) -> bool:
    if isinstance(e, (errors.UnknownOutcomeError, errors.OverloadedError)):
        return True
    return isinstance(e, errors.RowlockError) and is_retryable(e)
