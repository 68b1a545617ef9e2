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

# Times are in seconds.
INTERVAL = 0.1  # after a request
RETRY_INTERVAL = 0.5  # after one that has failed
TIMEOUT = 5.0  # for one
CLOSE_TIMEOUT = 2.0

# Sizes are in bytes.
CHUNK = 64 << 10
MAX_RUN = 1 << 20  # that are kept of one run
MAX_TOTAL = 32 << 20  # that are kept of all runs

# The limits of one request.
MAX_WRITES = 500
MAX_CHUNKS = 1000
MAX_BATCH = 256 << 10


@dataclass(eq=False, slots=True)
class Run:
    """The text of one run. The sender's lock guards it.

    Invariant: its text is `chunks` followed by `uncut`. A chunk never changes, because the leader counts them.
    """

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

    def unsent(self) -> list[bytes]:
        """Cut the new text into chunks, and return those that the leader lacks."""
        while end := _text.character_boundary(self.uncut, CHUNK):
            self.chunks.append(bytes(self.uncut[:end]))
            del self.uncut[:end]
        return self.chunks[self.stored :]


class StreamSender:
    """Sends the runs of a process from a background thread, one request at a time. Writing never blocks or fails."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._process = os.getpid()  # a forked process has no sender, and the lock may be taken

        self._lock = threading.Lock()  # guards the runs, and the two fields below
        self._due: dict[Run, None] = {}  # the runs with text that the leader lacks, in the order of their turns
        self._size = 0  # of all runs that have not ended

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
            run.closed = end < len(data)
            run.number = run.number or next(run.numbers)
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
            run.closed = True
            run.size = 0
            run.chunks = []
            run.uncut = bytearray()

    def close(self) -> None:
        """Stop sending."""
        self._lines.hang_up()
        self._wake.set()
        self._thread.join(CLOSE_TIMEOUT)

    def _send_forever(self) -> None:
        while not self._lines.closed.is_set():
            self._wake.wait()
            self._wake.clear()
            while batch := self._next_batch():
                pause = self._send(batch)
                if self._lines.closed.wait(pause):
                    return

    def _next_batch(self) -> dict[Run, list[bytes]]:
        """Return the chunks for one request, from the runs whose turn it is."""
        batch: dict[Run, list[bytes]] = {}
        count = 0
        size = 0
        with self._lock:
            while self._due and len(batch) < MAX_WRITES and count < MAX_CHUNKS and size < MAX_BATCH:
                run = next(iter(self._due))
                del self._due[run]
                for chunk in run.unsent():
                    batch.setdefault(run, []).append(chunk)
                    count += 1
                    size += len(chunk)
                    if count == MAX_CHUNKS or size >= MAX_BATCH:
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
        task = run.task
        encoded = [self._client.codec.encode(f"output:{task.id}", chunk) for chunk in chunks]
        return {
            "task_id": task.id,
            "token": str(task.token),
            "step": run.step,
            "iteration": run.iteration,
            "run": run.number,
            "after": run.stored,
            "chunks": [b64encode(chunk).decode() for chunk in encoded],
        }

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
