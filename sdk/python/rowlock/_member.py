"""One address of the cluster: its idle connections, and whether the server behind it still responds."""

from __future__ import annotations

import contextlib
import http.client
import math
import ssl
import threading
import time
from collections import deque

from rowlock import _fork
from rowlock._config import SDK_ADVICE, Advice, Endpoint, proxy_for
from rowlock._wire import Connection, NotHTTPError

IDLE = 60.0  # servers close idle connections after two minutes
SUSPECT_AFTER = 1.0  # seconds of silence before a probe
PROBE_TIMEOUT = 2.0
LONGEST_PROBE_TIMEOUT = 8.0
# A write that can be retried at another address has shorter limits, so that it arrives there when a new leader has been elected.
URGENT_SUSPECT_AFTER = 0.2
URGENT_PROBE_TIMEOUT = 0.45
SLOW_FACTOR = 4  # it waits this many times as long as the slowest recent probe took
SLOW_HALF_LIFE = 10.0  # seconds after which that probe counts half
FROZEN_AFTER = 3.0  # a server whose response took longer was frozen instead of slow, which must not delay the next failover


class Member:
    """Safe for use by many threads."""

    def __init__(self, endpoint: Endpoint, tls: ssl.SSLContext | None, advice: Advice = SDK_ADVICE) -> None:
        self.endpoint = endpoint
        self.advice = advice
        self.proxy = proxy_for(endpoint)
        self.tls = tls
        self.heard_at = -math.inf
        """When the latest response arrived."""
        self.silent_at = -math.inf
        """When a probe last got no response."""
        self._probe_timeout = PROBE_TIMEOUT
        self._slowest = (0.0, 0.0)  # the duration of the slowest recent probe, and when it ended
        self._probing = _fork.PerProcess(threading.Lock)
        self._idle: deque[Connection] = deque()  # the longest idle comes first; adding and removing are atomic
        self._closed = False

    def __str__(self) -> str:
        return f"{self.endpoint} (through the proxy {self.proxy})" if self.proxy else str(self.endpoint)

    def connect(self, timeout: float) -> Connection:
        return Connection(self.endpoint, self.proxy, self.tls, timeout)

    def take(self) -> Connection | None:
        """Return an idle connection, if there is one."""
        while True:
            try:
                connection = self._idle.pop()
            except IndexError:
                return None
            if time.monotonic() - connection.idle_since < IDLE and not connection.is_inherited():
                return connection
            connection.close()

    def release(self, connection: Connection) -> None:
        """Keep a connection for the next request."""
        connection.idle_since = time.monotonic()
        self._idle.append(connection)
        if self._closed:
            self.drop_idle()
        # `take` prefers the newest connection, so it would never reach those that a burst of requests has left.
        with contextlib.suppress(IndexError):
            while connection.idle_since - self._idle[0].idle_since >= IDLE:
                self._idle.popleft().close()

    def drop_idle(self) -> None:
        while connection := self.take():
            connection.close()

    def close(self) -> None:
        self._closed = True
        self.drop_idle()

    def is_silent(self, since: float) -> bool:
        """Report whether a request sent at `since` should be abandoned. Starts a probe when one is due, and never blocks.

        A frozen process or a vanished machine keeps its connections open, so a long poll cannot tell it from an empty queue.
        """
        if self.silent_at > since:
            return True
        if time.monotonic() - max(since, self.heard_at) >= SUSPECT_AFTER:
            self.start_probe()
        return False

    def start_probe(self) -> None:
        """Probe the server in the background, unless a probe is in progress."""
        if self._probing.get().acquire(blocking=False):
            try:
                threading.Thread(target=self._probe, name="rowlock-probe", daemon=True).start()
            except RuntimeError:  # the interpreter is exiting; the request's own timeout still applies
                self._probing.get().release()

    def urgent_timeout(self) -> float:
        """Return how long an urgent write waits for the response to a probe."""
        return min(max(URGENT_PROBE_TIMEOUT, SLOW_FACTOR * self._slowest_probe()), LONGEST_PROBE_TIMEOUT)

    def _slowest_probe(self) -> float:
        took, at = self._slowest
        return took * math.pow(0.5, max(time.monotonic() - at, 0) / SLOW_HALF_LIFE)

    def speaks_another_protocol(self) -> bool:
        """Report whether the peer responds to a request with something other than HTTP."""

        def give_up() -> None:
            raise TimeoutError

        try:
            with contextlib.closing(self.connect(PROBE_TIMEOUT)) as connection:
                connection.socket.settimeout(PROBE_TIMEOUT)
                connection.request("GET", "/healthz", "", b"", give_up)
        except (OSError, http.client.HTTPException, NotHTTPError) as e:
            return isinstance(e, NotHTTPError)
        return False

    def _probe(self) -> None:
        start = time.monotonic()
        try:
            idle = self.take()
            if (idle is not None and self._responds(idle, start)) or self._responds(None, start):
                now = self.heard_at = time.monotonic()
                if now - start <= FROZEN_AFTER:
                    self._slowest = (max(now - start, self._slowest_probe()), now)
                self._probe_timeout = max(PROBE_TIMEOUT, self._probe_timeout * 0.9)
            elif self.heard_at < start:
                self.silent_at = time.monotonic()
                self.drop_idle()
                if self.silent_at - start >= self._probe_timeout:  # the server may only be slow: wait longer next time
                    self._probe_timeout = min(self._probe_timeout * 2, LONGEST_PROBE_TIMEOUT)
        finally:
            self._probing.get().release()

    def _responds(self, connection: Connection | None, start: float) -> bool:
        """Request /healthz. Any response counts, because a proxy may not route that path."""
        deadline = start + self._probe_timeout

        def check() -> None:
            if time.monotonic() >= deadline:
                raise TimeoutError

        try:
            check()
            connection = connection or self.connect(max(deadline - time.monotonic(), 0.1))
            if connection.request("GET", "/healthz", "", b"", check).reusable:
                self.release(connection)
                connection = None
            return True
        except (OSError, http.client.HTTPException, NotHTTPError):
            return False
        finally:
            if connection is not None:
                connection.close()
