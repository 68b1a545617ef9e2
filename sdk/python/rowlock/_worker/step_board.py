"""The oldest running step of each lease, in memory that the handlers' process shares with the one that sends heartbeats.

A step is visible there even if it holds the interpreter lock. Writing needs no I/O, which would release that lock and
cost about as much as the rest of a short step.

The memory begins with one byte for each slot, which tells whether it is in use. A slot has a checksum, so that the reader can
skip one that is being written.
"""

from __future__ import annotations

import binascii
import logging
import mmap
import os
import struct
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import NamedTuple

from rowlock._steps.journal import MAX_NAME

log = logging.getLogger("rowlock.worker")

SLOTS = 4096  # the most leases that a session can hold

_RECORD = struct.Struct(f"d20s{MAX_NAME}s")  # when the step began, the lease's token and the step's name
_CHECKSUM_SIZE = 4
_SLOT_SIZE = _CHECKSUM_SIZE + _RECORD.size
_SIZE = SLOTS + SLOTS * _SLOT_SIZE
_MFD_CLOEXEC = 1


class Step(NamedTuple):
    """A step whose function is running."""

    began: float
    """The start time, from `running.now`."""
    token: str
    name: str


class StepBoard:
    """Maps a file from `shared_file`, or anonymous memory if there is none. One process writes, from any thread."""

    def __init__(self, fd: int | None = None) -> None:
        self._memory = mmap.mmap(-1 if fd is None else fd, _SIZE)
        self._process = os.getpid()
        self._lock = threading.RLock()  # the garbage collector can end a step in a thread that holds it
        self._steps: dict[str, dict[str, float]] = {}  # by token and name, when each step began; oldest first
        self._slots: dict[str, int] = {}  # by token

    def note(self, token: str, name: str, began: float | None) -> None:
        """Add a step, or remove it if `began` is None."""
        if self._process != os.getpid():  # a handler has forked
            return

        with self._lock:
            steps = self._steps.setdefault(token, {})
            steps.pop(name, None)
            if began is not None:
                steps[name] = began
            if steps:
                oldest = next(iter(steps))
                self._write(token, oldest, steps[oldest])
            else:
                self._clear(token)

    def drop(self, token: str) -> None:
        """Remove the steps of a lease."""
        if token in self._steps and self._process == os.getpid():
            with self._lock:
                self._clear(token)

    def read(self) -> list[Step]:
        """Return the oldest step of each lease. Any process that maps the file may call this."""
        steps = []
        for slot, is_used in enumerate(self._memory[:SLOTS].rstrip(b"\0")):
            content = self._memory[_span(slot)]
            checksum = content[:_CHECKSUM_SIZE]
            record = content[_CHECKSUM_SIZE:]
            if is_used and checksum == _checksum(record):
                began, token, name = _RECORD.unpack(record)
                steps.append(Step(began, _text(token), _text(name)))
        return steps

    def _write(self, token: str, name: str, began: float) -> None:
        slot = self._slots.get(token)
        if slot is None:
            slot = self._memory.find(b"\0", 0, SLOTS)
            if slot < 0:
                return
            self._slots[token] = slot

        record = _RECORD.pack(began, token.encode(), name.encode())
        self._memory[_span(slot)] = _checksum(record) + record
        self._memory[slot] = 1

    def _clear(self, token: str) -> None:
        slot = self._slots.pop(token, None)
        if slot is not None:
            self._memory[slot] = 0
        self._steps.pop(token, None)


def _span(slot: int) -> slice:
    start = SLOTS + slot * _SLOT_SIZE
    return slice(start, start + _SLOT_SIZE)


def _checksum(record: bytes) -> bytes:
    return binascii.crc32(record).to_bytes(_CHECKSUM_SIZE, "little")


def _text(field: bytes) -> str:
    return field.rstrip(b"\0").decode(errors="ignore")


@contextmanager
def shared_file() -> Iterator[int | None]:
    """Provide the descriptor of an empty board, or None on failure. A mapping remains valid after the descriptor is closed."""
    try:
        fd = _create_file() if os.name == "posix" else None  # elsewhere, a worker has one process
    except OSError as e:
        _warn_once(e.strerror)
        fd = None

    try:
        yield fd
    finally:
        if fd is not None:
            os.close(fd)


def _create_file() -> int:
    fd = _create_memory_file() if sys.platform == "linux" else -1
    if fd >= 0:
        with open(fd, "wb") as memory:
            memory.truncate(_SIZE)
            return os.dup(fd)

    with tempfile.TemporaryFile(prefix="rowlock-steps-") as file:
        file.write(bytes(_SIZE))  # with a sparse file, a full disk would kill the process that writes to the mapping
        file.flush()
        return os.dup(file.fileno())


def _create_memory_file() -> int:
    """Return a descriptor, or -1. Some builds of Python lack `os.memfd_create`, and others lack `ctypes`."""
    try:
        import ctypes

        return int(ctypes.CDLL(None).memfd_create(b"rowlock-steps", _MFD_CLOEXEC))
    except (ImportError, AttributeError, OSError):
        return -1


@cache
def _warn_once(reason: str | None) -> None:
    log.warning("running steps may not be shown, because shared memory is unavailable: %s", reason)
