"""`combine` in real workers and test doubles. test_combine_rule.py has the rule itself."""

import asyncio
import contextvars
import gc
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import weakref
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partialmethod
from pathlib import Path

from rowlock import Client, InvalidError, RunningTask, StepFailed, Worker, combine, steps, task, testing
from rowlock._control import control
from rowlock.running import current
from tests.server import Server

PACKAGE = Path(__file__).parents[1]
RUNS = json.loads((PACKAGE.parent / "conformance/combine.json").read_text(encoding="utf-8"))["bad_tasks"]


def setUpModule():
    global server, client
    server = Server()
    unittest.addModuleCleanup(server.remove)
    client = Client(server.address)


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)


class BadTasks(unittest.TestCase):
    def check(self, run, kind):
        queue = f"{kind}-{run['how'].replace(' ', '-')}"

        @task(kind=kind, queue=queue, max_attempts=25 if run["how"] == "throw in a step" else 3, backoff=[0.001])
        def numbered(number: int) -> None: ...

        ids = [receipt.id for receipt in client.enqueue_many(numbered.new(n) for n in range(run["tasks"]))]
        with tempfile.NamedTemporaryFile("r") as log:
            environment = os.environ | {"ROWLOCK_URL": server.address, "BAD_TASKS": json.dumps(run | {"log": log.name})}
            command = [sys.executable, "-m", "rowlock", "worker", "tests.bad_tasks", "--queues", queue]
            command += ["--processes", "1", "--concurrency", str(run["concurrency"])]
            with subprocess.Popen(command, cwd=PACKAGE, env=environment, stderr=subprocess.DEVNULL) as worker:
                try:
                    until(lambda: (q := client.queues.get(queue)).completed_total + q.dead_letter == run["tasks"])
                finally:
                    worker.terminate()
            calls = log.read()

        self.assertEqual(sorted(ids.index(t.id) for t in client.list(queue=queue, states=["dead_letter"])), run["bad"])
        self.assertEqual([call for call in calls.splitlines() if not re.fullmatch("1( 1)*|2( 2)*|3|crashed", call)], [])
        self.assertIn("1 1", calls)
        if run["how"] != "crash":
            self.assertIn("2 2", calls)
            self.assertEqual(calls.count("1"), run["tasks"])


for run in RUNS:
    usual = ["sync"] if run["how"] == "throw" else ["async"]  # both kinds share the code that chooses a call
    for kind in ["sync", "async"] if os.environ.get("ROWLOCK_TEST_LONG") else usual:
        setattr(BadTasks, f"test {kind} {run['how']}", partialmethod(BadTasks.check, run, kind))


transaction = contextvars.ContextVar("transaction", default=None)


@combine(size=2, wait="1h")
def look(items):
    return [[len(items), current.get() is not None, transaction.get()]] * len(items)


@combine(size=2, wait="1h")
async def alook(items):
    return [[len(items), current.get() is not None, transaction.get()]] * len(items)


@task(queue="looks")
def looks() -> list:
    return [*look(None), transaction.get()]


@task(queue="looks")
async def alooks() -> list:
    return [*await alook(None), transaction.get()]


class InWorkers(unittest.TestCase):
    def work(self, *tasks, **options):
        worker = Worker(tasks, client, heartbeat_process=False, **options)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(worker.stop)
        return worker

    def test_the_call_runs_inside_no_task_or_middleware(self):
        @contextmanager
        def middleware(running):
            transaction.set(running.id)
            yield

        self.work(looks, alooks, middleware=[middleware])
        for receipt in client.enqueue_many(handler.new() for handler in (looks, looks, alooks, alooks)):
            self.assertEqual(receipt.result(60), [2, False, None, receipt.id])

    def test_items_are_freed_without_the_garbage_collector(self):
        class Item: ...

        items = weakref.WeakSet()

        @task(queue="freed")
        def sends() -> None:
            items.add(item := Item())
            look(item)

        @task(queue="freed")
        async def asends() -> None:
            items.add(item := Item())
            await alook(item)

        gc.disable()
        self.addCleanup(gc.enable)
        self.work(sends, asends)
        for handler in (asends, sends):
            with self.subTest(handler.kind):
                for receipt in client.enqueue_many([handler.new(), handler.new()]):
                    receipt.result(60)
                until(lambda: not items)

    def test_each_member_holds_a_slot(self):
        count = combine(size=4)(lambda items: [len(items)] * len(items))

        @task(queue="slots")
        def counted() -> int:
            return count(None)

        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            self.work(counted, concurrency=2)
            for receipt in client.enqueue_many(counted.new() for _ in range(4)):
                self.assertLessEqual(receipt.result(60), 2)
        self.assertEqual(sum("concurrency (2) is below the size of a combined call (4)" in line for line in logs.output), 1)

    def test_a_hung_call_leaves_a_stuck_handler(self):
        release = threading.Event()

        @combine(size=1, calls=1)
        def submit(items):
            if items[0]:
                release.wait()

        @task(queue="hangs", backoff=[0.01])  # on a busy machine, an attempt can time out before its call starts
        def hang(hangs: bool) -> None:
            submit(hangs)

        with self.assertLogs("rowlock.worker", "ERROR"):
            worker = self.work(hang)
            self.addCleanup(release.set)
            client.enqueue(hang.options(timeout=2).new(True))
            until(lambda: not worker.healthy)
            client.enqueue(hang.new(False)).result(60)
            release.set()
            until(lambda: worker.healthy)

    def test_a_step_that_times_out_removes_its_item(self):
        @combine(size=2, wait="1h")
        async def submit(items):
            return [items] * len(items)

        @task(queue="steps")
        async def late() -> list:
            with suppress(StepFailed):
                await steps.arun("first", submit, "late", timeout=0.02, max_attempts=1)
            return (await asyncio.gather(submit("a"), submit("b")))[0]

        with self.assertLogs("rowlock.worker", "WARNING"):
            self.work(late)
            self.assertEqual(client.enqueue(late.new()).result(60), ["a", "b"])

    def test_the_late_last_retries_of_steps_share_a_call(self):
        calls, tries, busy, all_wait = [], [], threading.Event(), asyncio.Event()

        @combine(size=3, calls=1)
        async def submit(items):
            calls.append(sorted(items))
            if items == [0]:  # holds the only place until every last retry is late
                busy.set()
                await all_wait.wait()
                await asyncio.sleep(8.1)

        async def work(n):
            tries.append(n)
            if tries.count(n) == 1:
                raise ConnectionError
            if len(tries) == 6:
                all_wait.set()
            await submit(n)

        @task(queue="late-steps", backoff=[0.001])
        async def late(n: int) -> None:
            await (steps.arun("work", work, n, timeout=10, max_attempts=2) if n else submit(0))

        self.work(late, concurrency=7)
        client.enqueue(late.new(0))
        self.assertTrue(busy.wait(60))
        for handle in [client.enqueue(late.new(n)) for n in (1, 2, 3)]:
            handle.result(60)
        self.assertEqual(calls, [[0], [1, 2, 3]])


def as_task_of_worker(function, *arguments):
    running = RunningTask(max_attempts=25)
    control(running).worker.concurrency = 16
    context = contextvars.Context()
    context.run(current.set, running)
    return context.run(function, *arguments)


class Processes(unittest.TestCase):
    def test_a_forked_process_combines_separately(self):
        script = """if True:
            import os, signal
            from tests.test_combine import as_task_of_worker, combine
            pid = combine(size=1)(lambda items: [os.getpid()])
            as_task_of_worker(pid, None)
            if os.fork() == 0:
                signal.alarm(30)
                os._exit(as_task_of_worker(pid, None) != os.getpid())
            assert os.wait()[1] == 0
        """
        subprocess.run([sys.executable, "-W", "ignore", "-c", script], cwd=PACKAGE, check=True)


@dataclass
class Point:
    x: int


class WithoutAWorker(unittest.TestCase):
    def test_it_calls_at_once_outside_the_task(self):
        alone = [1, False, None, None]
        for handler in (looks, alooks):
            with self.subTest(handler.kind):
                self.assertEqual(json.loads(testing.run(handler.new()).result), alone)
                with testing.memory():
                    self.assertEqual(handler.enqueue().result(), alone)
                self.assertEqual(Client(eager=True).enqueue(handler.new()).result(), alone)
        self.assertEqual(looks(), alone)

    def test_a_step_records_one_value(self):
        @combine(size=2)
        def numbers(items: list[int]) -> list[int]:
            return items

        points = combine(size=2)(lambda items: map(Point, items))

        @task
        def durable() -> int:
            return steps.run("number", numbers, 1) + steps.run("point", points, 2, into=Point).x

        self.assertEqual(testing.run(durable.new()).result, b"3")

    def test_invalid_options_and_results(self):
        for options in ({"size": 0}, {"size": 1.5}, {"size": 1, "calls": 0}, {"size": 1, "wait": -1}, {"size": 1, "wait": "soon"}):
            with self.subTest(options), self.assertRaises(InvalidError):
                combine(**options)
        for returned in ("x", {"a": 1}, {1}, 1):
            with self.subTest(returned), self.assertRaisesRegex(TypeError, "must return a list or None"):
                combine(size=1)(lambda _, returned=returned: returned)(1)
