"""When a long poll leaves its server."""

from __future__ import annotations

import contextlib
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from rowlock import Client, UnknownOutcomeError

TRIES = 5  # on a busy machine, a probe may be late


class LongPollTest(unittest.TestCase):
    def serve(self, name: str) -> tuple[str, list[str]]:
        """Start a server that responds with its name, and return its address and probes. The first freezes at /v1/freeze."""
        probes: list[str] = []
        frozen, ended = threading.Event(), threading.Event()

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                probes.append(self.path)
                self.do_POST()

            def do_POST(self) -> None:
                if self.path == "/v1/hold":
                    time.sleep(2)  # fixed wait: longer than a poll stays at a silent server
                if self.path == "/v1/freeze" and name == "first":
                    frozen.set()
                if frozen.is_set():
                    ended.wait()
                    return
                with contextlib.suppress(OSError):
                    body = f'{{"name":"{name}"}}'
                    head = f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}"
                    self.wfile.write(f"{head}\r\n\r\n{body}".encode())

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        for cleanup in (server.server_close, server.shutdown, ended.set):
            self.addCleanup(cleanup)
        return f"http://127.0.0.1:{server.server_port}", probes

    def poll(self, path: str) -> tuple[str, int]:
        """Return the server that responded to a long poll, and how often the first was probed."""
        (first, probes), (second, _) = self.serve("first"), self.serve("second")
        with contextlib.closing(Client([first, second])) as client:
            client.call("POST", "/v1/connect")
            try:  # the ordinary limits for silent servers exceed this retry_for
                return client.call("POST", path, wait=20, retry_for=2.8)["name"], len(probes)
            except UnknownOutcomeError:
                return "none", len(probes)

    def test_it_leaves_a_silent_server_early(self) -> None:
        self.assertIn("second", (self.poll("/v1/freeze")[0] for _ in range(TRIES)), "no poll failed over in time")

    def test_it_stays_at_a_server_that_responds_and_probes_once_a_second(self) -> None:
        self.assertIn(("first", 1), (self.poll("/v1/hold") for _ in range(TRIES)), "no poll stayed with one probe")
