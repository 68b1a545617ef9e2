"""Real servers, and real Celery processes that run tests/shop.py."""

import contextlib
import importlib.util
import itertools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from base64 import b64decode
from pathlib import Path

import rowlock

from tests import PACKAGE, shop
from tests.proxy import Proxy

# The SDK's tests are also a package named "tests".
_spec = importlib.util.spec_from_file_location("sdk_server", PACKAGE.parent / "python/tests/server.py")
sdk_server = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(sdk_server)

PATIENCE = 90  # seconds
_numbers = itertools.count()


def until(condition, what):
    """Return the first true value of a function."""
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.1)
    return value


def payload(task):
    return json.loads(b64decode(task["payload"]))


class Process:
    """A `celery` command, with its descendants."""

    def __init__(self, command, environment, log_path):
        self.log_path = log_path
        with open(log_path, "w") as log:
            self.process = subprocess.Popen(
                command, cwd=log_path.parent, env=environment, stdout=log, stderr=log, start_new_session=True
            )

    @property
    def log(self):
        return self.log_path.read_text()

    def wait_for_log(self, text):
        until(lambda: text in self.log or self.process.poll() is not None, f"{text!r} in the log")
        assert text in self.log, self.log

    def wait(self):
        return self.process.wait(PATIENCE)

    def stop(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        return self.wait()

    def signal_all(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def kill(self):
        if self.process.poll() is None:
            self.signal_all(signal.SIGKILL)
            self.wait()


class Site:
    """One deployment of the application, with queues of its own."""

    def __init__(self, add_cleanup, hosts, *, options="", token="", client=None, prefix=None, **settings):
        self._add_cleanup = add_cleanup
        directory = tempfile.TemporaryDirectory(prefix="rowlock-celery-")
        add_cleanup(directory.cleanup)
        self.dir = Path(directory.name)
        (self.dir / "results").mkdir()
        (self.dir / "ledger").touch()

        self.prefix = f"site{next(_numbers)}" if prefix is None else prefix
        self.queue = f"{self.prefix}.celery"
        self.bus = f"{self.prefix}.celery-bus"
        credentials = f":{token}@" if token else ""
        self.url = ";".join(f"rowlock://{credentials}{host}/{self.prefix}?{options or 'timeout=60'}" for host in hosts.split(";"))
        self.client = client or rowlock.Client(hosts.replace(";", ","))
        self.environment = os.environ | {"SHOP": json.dumps([self.url, str(self.dir), settings]), "C_FORCE_ROOT": "1"}
        self.app = shop.create(self.url, self.dir, settings)
        add_cleanup(self.app.close)

    # Processes

    def celery(self, *arguments, **variables):
        command = [sys.executable, "-m", "celery", "-A", "tests.shop", *arguments]
        process = Process(command, self.environment | variables, self.dir / f"{next(_numbers)}.log")
        self._add_cleanup(process.kill)
        return process

    def start_worker(self, *arguments, pool="prefork", concurrency=1, queues="celery", **variables):
        name = f"worker{next(_numbers)}@test"
        options = ["--pool", pool, "--concurrency", str(concurrency), "--queues", queues, "--hostname", name, "--loglevel", "info"]
        process = self.celery("worker", *options, *arguments, **variables)
        process.name = name
        return process

    def worker(self, *arguments, **options):
        process = self.start_worker(*arguments, **options)
        process.wait_for_log(" ready.")
        return process

    # The application

    def task(self, name):
        return self.app.tasks[f"shop.{name}"]

    def send(self, name, *arguments, **options):
        return self.task(name).apply_async(arguments, **options)

    def result(self, result):
        """Return the value or the exception. The file backend can be read while it is written, so this also waits for that."""

        def is_ready():
            with contextlib.suppress(Exception):
                return result.ready()

        until(is_ready, "a result")
        return result.result

    def ledger(self):
        return (self.dir / "ledger").read_text().splitlines()

    def runs(self, name):
        return self.ledger().count(name)

    def wait_for_run(self, name, count=1):
        until(lambda: self.runs(name) >= count, f"run {count} of {name}")

    def open_gate(self, name):
        (self.dir / f"gate-{name}").touch()

    # The servers

    def post(self, path, **body):
        return self.client.call("POST", path, body)

    def queue_info(self, name=None):
        return self.client.call("GET", f"/v1/queues/{name or self.queue}")["queue"]

    def stored(self, result):
        """Return the Rowlock tasks of a Celery task, oldest first."""
        where = f'"celery_id" in labels && labels["celery_id"] == "{result.id}" && kind != "celery.dead_letter"'
        tasks = {task["id"]: task for task in self.client.pages("/v1/tasks:search", "tasks", {"where": where})}
        return [tasks[task_id] for task_id in sorted(tasks)]

    def wait_for_state(self, result_or_id, state):
        """Return the newest Rowlock task of a Celery task, or the task with an ID, once it has a state."""

        def find():
            if isinstance(result_or_id, str):
                tasks = [self.client.call("GET", f"/v1/tasks/{result_or_id}")["task"]]
            else:
                tasks = self.stored(result_or_id)
            return tasks[-1] if tasks and tasks[-1]["state"] == state else None

        return until(find, f"the state {state}")

    def wait_for_leases(self, count):
        """Wait until a number of tasks are leased, and check that the workers then ask for no more."""
        until(lambda: int(self.queue_info()["running"]) >= count, f"{count} leases")
        time.sleep(0.5)  # fixed wait: a worker that has room asks within milliseconds
        running = int(self.queue_info()["running"])
        assert running == count, f"got {running} leases, want {count}"

    def wait_until_idle(self):
        def is_idle():
            counts = self.queue_info()  # one request, because a task can change its state between two
            return not any(int(counts[state]) for state in ("pending", "scheduled", "running"))

        until(is_idle, "an empty queue")

    def logs(self):
        return "".join(f"== {path.name}\n{path.read_text()[-6000:]}\n" for path in sorted(self.dir.glob("*.log")))


class Case(unittest.TestCase):
    """Its tests share a server. A failure shows the logs of the Celery processes."""

    site = None
    server_flags = ()

    @classmethod
    def setUpClass(cls):
        cls.server = sdk_server.Server(*cls.server_flags)
        cls.addClassCleanup(cls.server.remove)

    def new_site(self, hosts=None, **options):
        self.site = Site(self.addCleanup, hosts or self.server.address, **options)
        return self.site

    def site_behind_proxy(self, **options):
        """Return a site whose Celery processes reach the server through `self.proxy`."""
        self.proxy = Proxy(self.server.address)
        self.addCleanup(self.proxy.close)
        return self.new_site(self.proxy.address, client=rowlock.Client(self.server.address), **options)

    def _callTestMethod(self, method):  # noqa: N802 (unittest calls it before the cleanups, which delete the logs)
        try:
            method()
        except Exception:
            print(self.site.logs() if self.site else "", file=sys.stderr)
            raise

    def rowlock(self, *arguments):
        command = [sdk_server.BINARY, *arguments]
        environment = os.environ | {"ROWLOCK_ADDR": self.server.ports["api"]}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout
