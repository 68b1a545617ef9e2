"""How many tasks a worker prefetches, and how it returns them."""

from __future__ import annotations

import json
import math
import threading
import unittest
from typing import Any
from unittest import mock

from rowlock import Client, Worker, current_task, task
from rowlock._worker.dispatcher import Dispatcher
from rowlock._worker.lease import Lease
from rowlock._worker.pace import Pace
from tests.command import PACKAGE, CommandTest
from tests.conformance import LONGEST, eventually

# Runs the worker command so that it prefetches however slow the machine is. Only handler time makes it return tasks.
COMMAND = """
import runpy
from rowlock._worker import dispatcher, pace
pace.WINDOW = pace.QUICK = pace.MAX_WAIT = dispatcher.STALL = 1e6
runpy.run_module("rowlock", run_name="__main__")
"""


@task
def step(slow: bool) -> None:
    if slow:
        current_task().progress(1)
        current_task().sleep(LONGEST)


def lease(time: float = 0.0, timeout: float = math.inf, **message: object) -> Lease:
    return Lease(
        mock.sentinel.session,
        {"id": "task", "token": "1", "timeout_seconds": timeout, **message},
        requested_at=time,
        received_at=time,
    )


class Rule(unittest.TestCase):
    def test_conformance(self) -> None:
        for case in json.loads((PACKAGE.parent / "conformance/prefetch.json").read_text(encoding="utf-8")):
            with self.subTest(case["name"]):
                self.run_steps(Pace(case["slots"], case.get("fixed")), case["steps"])

    def run_steps(self, pace: Pace, steps: list[list[Any]]) -> None:
        time = 0.0
        waiting = lease()
        for action in steps:
            match action:
                case "run", count, ms:
                    for running in [lease()] * count:
                        pace.start(running, time)
                        time += ms / 1000
                        pace.finish(running, time)
                case "start", count:
                    for _ in range(count):
                        pace.start(lease(), time)
                case "pass", ms:
                    time += ms / 1000
                case "lease", level, ms:
                    waiting = lease(time, ms / 1000 or math.inf, feature_level=level)
                    waiting.handler_time = pace.handler_time(time)
                case ["return"]:
                    pace.reset()
                case "prefetch", count:
                    self.assertEqual(pace.prefetch(), count)
                case "patience", ms:
                    self.assertAlmostEqual(pace.patience(waiting, time), ms / 1000)
                case _:
                    self.fail(f"unknown step {action}")

    def settled(self, in_slot: float, in_thread: float, payload: str = "") -> int:
        pace = Pace(1, None)
        for running in [lease(payload=payload)] * 2000:
            pace.start(running, 0)
            pace.finish(running, in_slot, in_thread)
        return pace.prefetch()

    def test_count_and_bytes_are_capped(self) -> None:
        self.assertEqual(self.settled(0, 0), 1000)
        self.assertEqual(self.settled(0, 0, "x" * (1 << 20)), 16)

    def test_a_slow_handover_does_not_make_a_handler_slow(self) -> None:
        self.assertEqual(self.settled(0.03, 0.0001), 9)
        self.assertEqual(self.settled(0.03, 0.006), 0)


class Overdue(unittest.TestCase):
    def test_a_task_with_a_free_slot_is_not_returned(self) -> None:
        for free_slots, returned in enumerate(([True, True], [False, True], [False, False])):
            executor = mock.Mock(**{"slots.return_value": 2, "room.return_value": free_slots})
            dispatcher = Dispatcher(mock.Mock(), mock.Mock(), mock.Mock(), executor, lambda: 0)
            leases = [lease(), lease()]
            dispatcher.on_leases(mock.Mock(), leases)
            dispatcher._release_overdue(2.0)
            self.assertEqual([each.finished for each in leases], returned)


class Fixed(CommandTest):
    def test_setting(self) -> None:
        for given, fixed in [(True, None), (1, None), (False, 0), (0, 0), (2, 2), (5000, 1000)]:
            self.assertEqual(Worker([step], prefetch=given)._settings().prefetch, fixed)

    def test_invalid_flag(self) -> None:
        self.assert_exits(self.worker("--prefetch", "1001"), 2)
        self.assertIn("2 to 1000", self.lines("log")[-1])

    def test_each_process_prefetches_slow_tasks(self) -> None:
        self.client.enqueue_many(step.options(queue=self.queue).new(True) for _ in range(20))
        self.worker("--processes", "2", "--concurrency", "1", "--prefetch", "3", target=__name__)
        eventually("8 tasks are leased", lambda: self.client.queues.get(self.queue).running == 8)


class Returns(CommandTest):
    def setUp(self) -> None:
        super().setUp()
        self.requests: list[dict[str, Any]] = []
        self.address = self.proxy(lambda path, body: self.requests.append(json.loads(body)) if path.endswith(":exchange") else None)

    def releases(self, task_id: str) -> list[bool]:
        """Return whether each release of a task was unstarted."""
        outcomes = [o for request in self.requests for o in request["outcomes"]]
        return [o.get("unstarted", False) for o in outcomes if o["task_id"] == task_id and "released" in o]

    def check(self, processes: str) -> None:
        receipts = self.client.enqueue_many(step.options(queue=self.queue, timeout=36000).new(n == 2) for n in range(4))
        slow, behind = receipts[-2:]
        (self.directory / "command.py").write_text(COMMAND)
        flags = "--queues", self.queue, "--processes", processes, "--concurrency", "1", "--grace-period", "0"
        worker = self.python("command.py", "worker", __name__, *flags, ROWLOCK_URL=self.address)
        eventually("the slow task runs", lambda: self.client.get(slow.id).progress)
        eventually("it is the only lease", lambda: self.client.queues.get(self.queue).running == 1)
        worker.terminate()
        self.assert_exits(worker)
        self.assertEqual(self.releases(behind.id), [True])
        self.assertEqual(self.releases(slow.id), [False])
        self.assertEqual({r["max_tasks"] for r in self.requests if r.get("wait_seconds")}, {1})

    def test_behind_a_slow_task_in_a_child_process(self) -> None:
        self.check("1")

    def test_behind_a_slow_task_in_the_same_process(self) -> None:
        self.check("0")

    @mock.patch.multiple(Pace, prefetch=lambda _: 2, patience=lambda *_: math.inf)
    @mock.patch("rowlock._worker.dispatcher.STALL", math.inf)
    def test_at_shutdown(self) -> None:
        _, slow, behind = (self.enqueue(step, slow) for slow in (False, True, False))
        with Client(self.address) as client:
            worker = Worker([step], client, queues=[self.queue], concurrency=1, grace_period=0, heartbeat_process=False)
            self.addCleanup(worker.stop)
            thread = threading.Thread(target=worker.run)
            thread.start()
            eventually("the slow task runs", lambda: self.client.get(slow.id).progress)
            worker.stop()
            thread.join(LONGEST)
        self.assertEqual(self.releases(behind.id), [True])
        self.assertEqual(self.releases(slow.id), [False])
