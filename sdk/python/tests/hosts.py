"""Deploys one application under real web servers, with signals in the middle of a request and of a task."""

import http.client
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from tests.command import PACKAGE, CommandTest
from tests.conformance import LONGEST, eventually

REQUESTS = 40


class Hosts(CommandTest):
    def start(self, command, fds=()):
        environment = os.environ | {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(PACKAGE), "QUEUE": self.queue}
        program, *arguments = command.split()
        with open(self.directory / "log", "a") as log:
            process = subprocess.Popen(
                [os.path.join(os.path.dirname(sys.executable), program), *arguments], env=environment | self.variables,
                cwd=self.directory, stdout=log, stderr=log, pass_fds=fds, start_new_session=True,
            )  # fmt: skip

        def end():
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

        self.addCleanup(end)
        return process

    def start_worker(self, flags=""):
        return self.start(f"python -m rowlock worker tests.hosted --grace-period 10m {flags}")

    def wait_for_log(self, text):
        eventually(f"the log has {text!r}", lambda: text in "".join(self.lines("log")))

    def request(self, number):
        with closing(http.client.HTTPConnection(*self.address, timeout=LONGEST)) as connection:
            connection.request("GET", f"/?{number}")
            response = connection.getresponse()
            self.assertEqual(response.status, 200, "\n".join(self.lines("log")))
            return response.read().decode()

    def deploy(self, command, stopping, *, worker_signal=None, web_status=0, **variables):
        """`stopping` is what the web server logs at SIGTERM. Without `worker_signal`, the worker is inside the web server."""
        self.variables = variables
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.address = listener.getsockname()
            web = self.start(command.format(fd=listener.fileno()), [listener.fileno()])
        worker = worker_signal and self.start_worker()
        threads = ThreadPoolExecutor(8)
        self.addCleanup(threads.shutdown, wait=False)
        numbers = ["slow-task", *map(str, range(REQUESTS))]
        idents = dict(zip(numbers, threads.map(self.request, numbers), strict=True))
        slow_request = threads.submit(self.request, "slow-request")
        self.wait_for("request-held")
        self.wait_for("task-held")

        web.terminate()
        self.wait_for_log(stopping)
        if worker:
            os.killpg(worker.pid, worker_signal)
            self.wait_for_log("stopping: waiting for")
        (self.directory / "request-gate").touch()
        idents["slow-request"] = slow_request.result(LONGEST)
        self.wait_for_log("stopping: waiting for" if worker else "Waiting for application shutdown")
        (self.directory / "task-gate").touch()
        self.assert_exits(web, web_status)
        if worker:
            self.assert_exits(worker)
        self.assertEqual(self.client.get(idents["slow-task"]).state, "completed")

        self.assert_exits(self.start_worker("--until-empty"))
        self.assertEqual({number: self.client.result(ident) for number, ident in idents.items()}, {n: n for n in idents})
        self.assertEqual((sorted(self.lines("starts")), sorted(self.lines("ledger"))), (sorted(idents),) * 2)

    def test_gunicorn(self):
        command = "gunicorn --bind fd://{fd} --no-control-socket --preload --workers 3 tests.hosted:wsgi"
        self.deploy(command, "Handling signal: term", worker_signal=signal.SIGTERM)

    def test_uwsgi(self):
        (self.directory / "uwsgi.ini").write_text("[uwsgi]\nhook-master-start = unix_signal:15 gracefully_kill_them_all\n")
        command = "uwsgi --ini uwsgi.ini --http-socket fd://{fd} --master --processes 4 --need-app --module tests.hosted:wsgi"
        self.deploy(command, "graceful shutdown triggered", worker_signal=signal.SIGHUP)

    def test_uvicorn(self):
        # After its shutdown, uvicorn raises the signal again.
        self.deploy("uvicorn --fd {fd} --lifespan on tests.hosted:asgi", "Shutting down", web_status=-signal.SIGTERM)

    def test_gevent(self):
        command = "gunicorn --bind fd://{fd} --no-control-socket --worker-class gevent --workers 2 tests.hosted:wsgi"
        self.deploy(command, "Handling signal: term", worker_signal=signal.SIGINT, GEVENT="1")

    def test_a_timeout_interrupts_a_greenlet_under_gevents_launcher(self):
        self.variables = {}
        self.client.enqueue("call_silent_peer", queue=self.queue, timeout=1, max_attempts=1)
        self.assert_exits(
            self.start("python -m gevent.monkey --module rowlock worker tests.hosted --until-empty --stop-timeout 2s")
        )
        self.assertEqual(len(self.lines("cleaned-up")), 1, "\n".join(self.lines("log")))
