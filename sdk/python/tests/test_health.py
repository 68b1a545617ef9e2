"""The health checks of the worker command."""

import argparse
import http.client
import socket
import threading
from contextlib import closing, suppress

from rowlock.__main__ import address
from tests.command import CommandTest
from tests.conformance import eventually

APP = """
import os, rowlock

assert not os.path.exists("broken")

@rowlock.task
def crash():
    os._exit(1)

@rowlock.task
def block():
    os.system("echo >running; while kill -0 $PPID; do sleep 1; done")
"""


class Health(CommandTest):
    def setUp(self):
        super().setUp()
        (self.directory / "app.py").write_text(APP)
        # Bound but not listening, so that the worker can use the port and no other test picks it.
        self.reserved = socket.socket()
        self.addCleanup(self.reserved.close)
        self.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.reserved.getsockname()[1]}"

    def status(self, path):
        with suppress(ConnectionError), closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status

    def expect(self, *statuses):
        eventually(f"the statuses {statuses}", lambda: (self.status("/healthz"), self.status("/readyz")) == statuses)

    def test_with_a_supervisor(self):
        reachable = threading.Event()
        servers = self.proxy(lambda *_: None if reachable.is_set() else (503, b""))
        worker = self.worker("--health-addr", self.address, target="app", ROWLOCK_URL=servers)
        self.expect(200, 503)
        reachable.set()
        self.expect(200, 200)
        self.assertEqual(self.status("/"), 404)
        (self.directory / "broken").touch()
        self.client.enqueue("crash", queue=self.queue, max_worker_deaths=1)
        self.expect(503, 503)
        (self.directory / "broken").unlink()
        self.expect(200, 200)
        worker.terminate()
        self.assert_exits(worker)

    def test_a_stuck_handler_without_a_supervisor(self):
        self.worker(
            "--processes", "0", "--stop-timeout", "0", "--grace-period", "0", target="app", ROWLOCK_HEALTH_ADDR=self.address
        )
        self.expect(200, 200)
        receipt = self.client.enqueue("block", queue=self.queue)
        self.wait_for("running")
        self.client.cancel(receipt.id)
        self.expect(503, 503)

    def test_addresses(self):
        self.assertEqual([address(":1"), address("[::1]:2")], [("", 1), ("::1", 2)])
        for text in ("7303", "host", ":0", ":65536", "http://host:1"):
            self.assertRaises(argparse.ArgumentTypeError, address, text)
        self.reserved.listen()
        self.assert_exits(self.worker("--health-addr", self.address, target="app"), 1)
        self.assertIn("cannot listen on --health-addr", self.lines("log")[-1])
