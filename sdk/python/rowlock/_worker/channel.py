"""Messages between a worker and the Python processes that it starts, over a private socket pair.

A message is any value that can be pickled. Its frame is the length of the pickle in four bytes, and then the pickle.
"""

from __future__ import annotations

import os
import pickle
import select
import socket
import struct
import threading
import weakref
from contextlib import suppress
from typing import Any

_LENGTH = struct.Struct("!I")
_READ_SIZE = 1 << 16  # bytes


def encode(message: object) -> bytes:
    """Return the frame of a message."""
    data = pickle.dumps(message, pickle.HIGHEST_PROTOCOL)
    return _LENGTH.pack(len(data)) + data


class Decoder:
    """Turns a byte stream, cut at any position, into messages.

    Invariant: between calls, the buffer has the start of one frame, and never a whole one.
    """

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[Any]:
        """Return the messages that `data` completes."""
        self._buffer += data
        messages = []
        while end := self._end_of_frame():
            messages.append(pickle.loads(self._buffer[_LENGTH.size : end]))
            del self._buffer[:end]
        return messages

    def _end_of_frame(self) -> int:
        """Return where the first frame ends, or 0 if it is incomplete."""
        if len(self._buffer) < _LENGTH.size:
            return 0
        length: int = _LENGTH.unpack_from(self._buffer)[0]
        end = _LENGTH.size + length
        return end if end <= len(self._buffer) else 0


class Channel:
    """One end of the socket pair. Any thread may send, and one may receive.

    Invariant: only the process that opened the channel writes to it, so frames never interleave.
    """

    def __init__(self, end: socket.socket) -> None:
        end.set_inheritable(False)
        self.socket = end
        self._decoder = Decoder()
        self._sending = threading.Lock()
        self._owner = os.getpid()

    def send(self, message: object) -> None:
        """Send a message, blocking if necessary. A closed peer is reported by `receive`."""
        if self._owner != os.getpid():  # a handler has forked
            return
        frame = encode(message)
        with self._sending, suppress(OSError):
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
            data = self.socket.recv(_READ_SIZE)
        except BlockingIOError:
            return []
        except OSError:
            return None
        return self._decoder.feed(data) if data else None

    def close(self) -> None:
        """Close this end."""
        self.socket.close()

    def close_in_forks(self) -> None:
        """Close this end in every process that this one forks, which would otherwise hide this one's death from the peer."""
        reference = weakref.ref(self)  # the hook can never be removed

        def close() -> None:
            if (channel := reference()) is not None:
                channel.close()

        os.register_at_fork(after_in_child=close)
