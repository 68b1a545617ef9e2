"""The worker command's /healthz and /readyz. As in `rowlock worker`, an outage of the servers fails neither."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from rowlock import errors

POLL_INTERVAL = 0.1  # seconds until the listener notices the shutdown
REQUEST_TIMEOUT = 10.0


@contextmanager
def serving(address: tuple[str, int] | None, problem: Callable[[], str], registered: Callable[[], bool]) -> Iterator[None]:
    """Serve the probes during a block, if there is an address. `problem` returns why the worker needs a restart."""
    if address is None:
        yield
        return
    # These modules bind their selector at import, which must follow any patching by gevent.
    from http.server import BaseHTTPRequestHandler
    from socketserver import ThreadingTCPServer

    checks: dict[str, Callable[[], str]] = {
        "/healthz": problem,
        "/readyz": lambda: problem() if registered() else "the worker has not registered with the servers",
    }
    dual_stack = not address[0] and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if dual_stack or ":" in address[0] else socket.AF_INET

    class Probe(BaseHTTPRequestHandler):
        timeout = REQUEST_TIMEOUT

        def handle(self) -> None:
            with suppress(ConnectionError):  # the prober has given up
                super().handle()

        def do_GET(self) -> None:
            if (check := checks.get(self.path.partition("?")[0])) is None:
                self.send_error(404)
                return
            self.send_response(503 if (text := check()) else 200)
            self.send_header("Content-Type", "text/plain; charset=utf-8")
            self.end_headers()
            self.wfile.write(f"{text or 'ok'}\n".encode())

        def log_message(self, *_: object) -> None:
            pass

    try:
        listener = socket.create_server(address, family=family, dualstack_ipv6=dual_stack)
    except OSError as e:
        raise errors.RowlockError(f"cannot listen on --health-addr: {e}") from None
    with ThreadingTCPServer(address, Probe, bind_and_activate=False) as server:
        server.socket.close()
        server.socket = listener
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[POLL_INTERVAL], name="rowlock-health", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
