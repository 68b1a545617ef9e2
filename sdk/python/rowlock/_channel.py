"""Messages between a worker and the Python processes that it starts, over a private socket pair."""

from __future__ import annotations

import os
import pickle
import select
import socket
import struct
import subprocess
import sys
import threading
import weakref
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

_LENGTH = struct.Struct("!I")


def encode(message: Any) -> bytes:
    """Return the frame of a message."""
    data = pickle.dumps(message, pickle.HIGHEST_PROTOCOL)
    return _LENGTH.pack(len(data)) + data


class Decoder:
    """Turns a byte stream, cut at any position, into messages."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[Any]:
        """Return the messages that `data` completes."""
        buffer = self._buffer
        buffer += data
        messages, offset = [], 0
        while len(buffer) >= (start := offset + _LENGTH.size):
            end = start + _LENGTH.unpack_from(buffer, offset)[0]
            if end > len(buffer):
                break
            messages.append(pickle.loads(buffer[start:end]))
            offset = end
        del buffer[:offset]
        return messages


class Channel:
    """One end of the socket pair."""

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self._decoder = Decoder()
        self._lock = threading.Lock()
        self._process = os.getpid()
        sock.set_inheritable(False)
        _channels.add(self)

    def send(self, message: Any) -> None:
        """Send a message, blocking if necessary. Safe in any thread. A closed peer is reported by `receive`."""
        if self._process != os.getpid():  # a handler has forked
            return
        frame = encode(message)
        with self._lock, suppress(OSError):
            self.socket.sendall(frame)

    def readable(self, timeout: float) -> bool:
        """Wait until data has arrived or the peer has closed its end."""
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return bool(poll.poll(timeout * 1000))

    def receive(self, timeout: float | None = None) -> list[Any] | None:
        """Return the messages that have arrived, possibly none, or None if the peer has closed its end."""
        if timeout is not None and not self.readable(timeout):
            return []
        try:
            data = self.socket.recv(1 << 16)
        except BlockingIOError:
            return []
        except OSError:
            return None
        return self._decoder.feed(data) if data else None


_channels: weakref.WeakSet[Channel] = weakref.WeakSet()


def _close_after_fork() -> None:
    """Keep processes that handlers fork from holding a channel open."""
    for channel in list(_channels):
        channel.socket.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_after_fork)


def spawn(module: str, *, flags: Sequence[str] = (), fds: Sequence[int] = ()) -> tuple[subprocess.Popen[bytes], Channel]:
    """Call `module.main(channel_fd, *fds)` in a new interpreter with this one's module path, out of reach of terminal signals."""
    ours, theirs = socket.socketpair()
    with theirs:
        passed = [theirs.fileno(), *fds]
        program = f"from {module} import main; sys.exit(main(*{passed}))"
        path = [p for p in sys.path if isinstance(p, str)]
        command = [sys.executable, *flags, "-c", f"import sys; sys.path[:] = {path!a}; {program}"]
        try:
            process = subprocess.Popen(command, pass_fds=passed, start_new_session=True)
        except OSError:
            ours.close()
            raise
    return process, Channel(ours)
