"""Which failures of a step count towards a queue whose attempts all fail."""

from __future__ import annotations

import logging
import re
import threading
import unittest
import urllib.request

from rowlock import Client, RetryAfter, Worker, steps, task
from tests.conformance import LONGEST, eventually
from tests.server import Server


@task(backoff=[0.001, 0.001, 3600])
def call_vendor(limited: bool) -> None:
    def call() -> None:
        raise RetryAfter(0.001) if limited else ConnectionError("down")

    steps.run("call", call)


class FailingQueue(unittest.TestCase):
    def test_retry_after_in_a_step_does_not_count(self) -> None:
        logging.disable(logging.ERROR)
        self.addCleanup(logging.disable, logging.NOTSET)
        server = Server()
        self.addCleanup(server.remove)
        client = Client(server.address)
        self.addCleanup(client.close)
        worker = Worker([call_vendor], client=client, queues=["broken", "limited"])
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)

        ids = [client.enqueue(call_vendor.new(queue == "limited"), queue=queue).id for queue in ("broken", "limited")]
        eventually("three failures", lambda: all(len(client.get(i).step_errors) == 3 for i in ids))
        with urllib.request.urlopen(f"http://{server.address}/metrics") as response:
            ages = re.findall(r'^rowlock_queue_failing_seconds{queue="(broken|limited)"} (.+)', response.read().decode(), re.M)
        self.assertEqual({queue: float(age) > 0 for queue, age in ages}, {"broken": True, "limited": False})
