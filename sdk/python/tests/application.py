"""A base for tests that define tasks and run them with a server and a worker in this process."""

import logging
import threading
import unittest
import uuid

import rowlock
from rowlock import Client, Worker, current_task, task
from tests.server import Server


class Case(unittest.TestCase):
    level = 0
    """The highest feature level of the server, or 0 for its latest."""

    @classmethod
    def setUpClass(cls):
        cls.server = (
            Server("--bootstrap-expect", "1", "--max-feature-level", str(cls.level), command="server") if cls.level else Server()
        )
        cls.addClassCleanup(cls.server.remove)
        cls.client = Client(cls.server.address)
        cls.addClassCleanup(cls.client.close)
        cls.addClassCleanup(rowlock.use_client, rowlock.use_client(cls.client))
        logging.getLogger("rowlock.worker").addHandler(logging.NullHandler())

    def setUp(self):
        self.queue = f"q{uuid.uuid4().hex}"

    def task(self, fn=None, **options):
        make = task(**{"queue": self.queue, "backoff": [0.001], "max_attempts": 2, **options})
        return make(fn) if fn else make

    def start(self, *tasks, **settings):
        worker = Worker(tasks, heartbeat_process=False, **settings)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(worker.stop)


def labels() -> dict:
    return current_task().labels


def throw(name: str) -> None:
    errors = {"listed": ConnectionResetError(), "other": KeyError("key"), "after": rowlock.RetryAfter(0)}
    if name == "timeout":
        current_task().sleep(60)
    raise errors[name]


class InMemory:
    """Makes the tests of a `Case` use the test double instead of a server. List it first among the bases."""

    @classmethod
    def setUpClass(cls):
        pass

    def setUp(self):
        block = rowlock.testing.memory(allow_failures=True)
        self.client = block.__enter__().client
        self.addCleanup(block.__exit__, None, None, None)
        super().setUp()

    def start(self, *tasks, **settings):
        """Do nothing, because waiting for a task runs it."""
