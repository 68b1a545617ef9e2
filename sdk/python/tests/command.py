"""A base class for tests that run the worker command."""

import http.client
import os
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from rowlock import Client
from tests.conformance import LONGEST, eventually
from tests.server import Server

PACKAGE = Path(__file__).parents[1]

# Under nohup, a command would inherit ignored signals. It gets the default action for one that has a handler here.
for _number in (signal.SIGHUP, signal.SIGINT):
    if signal.getsignal(_number) == signal.SIG_IGN:
        signal.signal(_number, lambda *_: None)


def alive(pid):
    try:
        os.kill(int(pid), 0)
        return not os.path.isdir("/proc") or Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


class CommandTest(unittest.TestCase):
    server_flags = ()

    @classmethod
    def setUpClass(cls):
        cls.server = Server(*cls.server_flags)
        cls.addClassCleanup(cls.server.remove)

    def setUp(self):
        self.client = Client(self.server.address)
        self.addCleanup(self.client.close)
        self.queue = self.id().rsplit(".", 1)[1][:60]
        # The children of a killed worker may still write here until they notice that it is gone.
        directory = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    def python(self, *arguments, **environment):
        environment = os.environ | {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(PACKAGE)} | environment
        with open(self.directory / "log", "a") as log:
            process = subprocess.Popen([sys.executable, *arguments], cwd=self.directory, env=environment, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def worker(self, *arguments, target="tests.supervised", **environment):
        return self.python("-m", "rowlock", "worker", target, "--queues", self.queue, *arguments, **environment)

    def enqueue(self, task, *arguments, **options):
        return self.client.enqueue(task.new(*arguments), queue=self.queue, **options)

    def lines(self, name):
        path = self.directory / name
        return path.read_text().splitlines() if path.exists() else []

    def wait_for(self, name, count=1):
        eventually(f"{name} has {count} lines", lambda: len(self.lines(name)) >= count)
        return self.lines(name)

    def open_gate(self):
        (self.directory / "gate").touch()

    def assert_exits(self, process, status=0):
        self.assertEqual(process.wait(LONGEST), status, "\n".join(self.lines("log")))

    def proxy(self, intercept):
        """Start a proxy to the server. `intercept(path, body)` returns a status, a body and any headers, or None to forward."""
        upstream = self.server.address

        class Handler(BaseHTTPRequestHandler):
            def forward(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                connection = http.client.HTTPConnection(upstream)
                try:
                    if (reply := intercept(self.path, body)) is None:
                        connection.request(self.command, self.path, body, {"Content-Type": "application/json"})
                        response = connection.getresponse()
                        reply = response.status, response.read()
                    self.send_response(reply[0])
                    for header in (("Content-Length", str(len(reply[1]))), *reply[2:]):
                        self.send_header(*header)
                    self.end_headers()
                    self.wfile.write(reply[1])
                except OSError:
                    pass  # the worker or the server has stopped
                finally:
                    connection.close()

            do_GET = do_POST = do_PUT = do_DELETE = forward  # noqa: N815

            def log_message(self, *_):
                pass

        proxy = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return f"127.0.0.1:{proxy.server_port}"
