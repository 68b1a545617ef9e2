"""When a long poll or a write leaves its server. The connections are real, and the clock is fake."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

from rowlock import Client, _member, _retry
from rowlock._wire import TICK

HOLD = 1.75  # seconds; longer than a poll stays at a silent server, and shorter than two intervals between its probes


class FailoverTest(unittest.TestCase):
    def setUp(self) -> None:
        """Advance the clock only while the first server holds a request: one tick for each check, once its probe is answered."""
        self.now = self.start = time.monotonic() // 1
        self.holding, self.frozen, self.released = threading.Event(), False, threading.Event()
        self.requests: dict[str, list[str]] = {"first": [], "second": []}
        check = _retry.Call.check

        def tick(call: _retry.Call) -> None:
            if self.holding.is_set() and call.member.endpoint.port == self.first.server_port:
                self.now += TICK
            try:
                check(call)
            except OSError:
                self.holding.clear()
                raise
            for probe in [t for t in threading.enumerate() if t.name == "rowlock-probe" and t not in others and not self.frozen]:
                probe.join()
            if self.now - self.start >= HOLD and not self.frozen:
                self.holding.clear()
                self.released.set()

        others, readings = threading.enumerate(), itertools.count()
        clock = mock.Mock(monotonic=lambda: self.now + next(readings) * 1e-6)  # the client orders events by their times
        patches: list[Any] = [mock.patch.object(m, "time", clock) for m in (_member, _retry)]
        for patch in (*patches, mock.patch.object(_retry.Call, "check", tick)):
            patch.start()
            self.addCleanup(patch.stop)
        self.first = self.serve("first")
        self.addrs = [f"http://127.0.0.1:{s.server_port}" for s in (self.first, self.serve("second"))]

    def serve(self, name: str) -> ThreadingHTTPServer:
        test = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                if self.path != "/v1/status":
                    test.requests[name].append(self.path)
                if name == "first" and len(test.requests[name]) == 2:
                    test.holding.set()
                    test.released.wait()
                elif name == "first" and test.frozen and self.path == "/healthz":
                    test.released.wait()
                with contextlib.suppress(OSError):
                    body = '{"feature_level":14,"results":[{"task_id":"0000000000001"}]}'
                    self.wfile.write(f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

            def do_GET(self) -> None:
                self.do_POST()

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        for cleanup in (server.server_close, server.shutdown, self.released.set):
            self.addCleanup(cleanup)
        return server

    def poll(self) -> None:
        with contextlib.closing(Client(self.addrs)) as client:
            client.call("POST", "/v1/connect")
            client.call("POST", "/v1/poll", wait=20)

    def write(self) -> None:
        with contextlib.closing(Client(self.addrs)) as client:
            for _ in range(2):
                client.enqueue("job")

    def awrite(self) -> None:
        async def write(client: Client) -> None:
            for _ in range(2):
                await client.aenqueue("job")

        with contextlib.closing(Client(self.addrs)) as client:
            asyncio.run(write(client))

    def assert_left_within(self, seconds: float) -> None:
        self.assertEqual(len(self.requests["second"]), 1)
        self.assertLessEqual(self.now - self.start, seconds)

    def test_a_poll_leaves_a_silent_server_early(self) -> None:
        self.frozen = True
        self.poll()
        self.assert_left_within(2)

    def test_a_write_leaves_a_silent_server_early(self) -> None:
        self.frozen = True
        self.write()
        self.assert_left_within(1)

    def test_an_async_write_leaves_a_silent_server_early(self) -> None:
        self.frozen = True
        self.awrite()
        self.assert_left_within(1)

    def test_a_poll_stays_at_a_server_that_responds_and_probes_once_a_second(self) -> None:
        self.poll()
        self.assertEqual(self.requests, {"first": ["/v1/connect", "/v1/poll", "/healthz"], "second": []})

    def test_a_slow_write_stays_at_a_server_that_responds(self) -> None:
        self.write()
        self.assertEqual(self.requests["second"], [])

    def test_a_slow_async_write_stays_at_a_server_that_responds(self) -> None:
        self.awrite()
        self.assertEqual(self.requests["second"], [])
