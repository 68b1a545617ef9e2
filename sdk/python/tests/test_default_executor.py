"""Calls of `asyncio.to_thread` that hang after they are cancelled."""

from __future__ import annotations

import asyncio
import contextvars
import threading
import unittest
from concurrent.futures import Future, ThreadPoolExecutor
from unittest import mock

from rowlock import Worker, task
from rowlock._default_executor import PLACES, DefaultExecutor
from tests import supervised as app
from tests.command import CommandTest, alive
from tests.conformance import LONGEST, eventually

# Two calls still wait for a place when Python begins to exit.
EXIT = """
import asyncio, threading, rowlock
from tests.supervised import record

def write():
    threading.main_thread().join(1)
    record("written")

async def start():
    for _ in range(rowlock._default_executor.PLACES + 2):
        asyncio.get_running_loop().run_in_executor(None, write)

rowlock.Worker([rowlock.Task(write)], on_stop=[start], until_empty=True).run()
"""


class Places(unittest.TestCase):
    def setUp(self) -> None:
        self.executor = DefaultExecutor()
        self.addCleanup(self.executor.shutdown)
        self.gate = threading.Event()
        self.addCleanup(self.gate.set)
        self.calls = [self.executor.submit(self.gate.wait) for _ in range(PLACES + 3)]

    def started(self) -> list[bool]:
        return [call.running() for call in self.calls[PLACES:]]

    def test_a_cancelled_call_makes_room_for_one(self) -> None:
        self.calls[PLACES].cancel()
        self.assertEqual(self.started(), [False, False, False])
        self.calls[0].cancel()
        self.calls[0].cancel()
        self.assertEqual(self.started(), [False, True, False])
        self.assertEqual((self.executor.stuck(0), self.executor.stuck(3600)), (1, 0))

        self.gate.set()
        self.calls[0].result(LONGEST)
        self.assertEqual(self.executor.stuck(0), 0)

    @mock.patch("rowlock._default_executor.MAX_THREADS", PLACES + 1)
    def test_threads_are_bounded(self) -> None:
        for call in self.calls[:3]:
            call.cancel()
        self.assertEqual(self.started(), [True, False, False])

    def test_threads_are_reused(self) -> None:
        calls = [self.executor.submit(threading.current_thread) for _ in range(2000)]
        self.gate.set()
        self.assertLessEqual(len({call.result(LONGEST) for call in calls}), PLACES)

    def submit_for_users(self) -> list[Future[tuple[str, str]]]:
        """Submit calls that must wait, under a tracer that wraps `submit` as Sentry and OpenTelemetry do."""
        user = contextvars.ContextVar("user", default="nobody")
        submit = ThreadPoolExecutor.submit

        def traced(pool, function):
            return submit(pool, lambda seen=user.get(): (seen, function()))  # noqa: B008

        patcher = mock.patch.object(ThreadPoolExecutor, "submit", traced)
        patcher.start()
        self.addCleanup(patcher.stop)

        def call_as(name):
            user.set(name)
            return self.executor.submit(user.get)

        return [contextvars.Context().run(call_as, name) for name in ("ada", "bob")]

    def test_a_tracer_sees_the_context_of_the_caller_but_the_function_does_not(self) -> None:
        calls = self.submit_for_users()
        self.gate.set()
        self.assertEqual([call.result(LONGEST) for call in calls], [("ada", "nobody"), ("bob", "nobody")])

    def test_a_tracer_sees_the_context_of_the_caller_at_exit(self) -> None:
        calls = self.submit_for_users()
        self.executor.prepare_for_exit()
        self.gate.set()
        self.assertEqual([call.result(LONGEST)[0] for call in calls], ["ada", "bob"])


class Workers(CommandTest):
    def test_the_process_is_retired_and_its_neighbour_runs_once(self) -> None:
        self.worker("--grace-period", "0s", "--stop-timeout", "0s", "--cleanup-timeout", "0s")
        neighbour = self.enqueue(app.gated, "neighbour", max_attempts=1)
        [pid] = map(int, self.wait_for("neighbour"))
        self.assertEqual(self.enqueue(app.cancel_threads, 16).result(LONGEST), pid)
        self.assertEqual(self.enqueue(app.cancel_threads, 17).result(LONGEST), pid)
        eventually("another process runs tasks", lambda: self.enqueue(app.pid).result(LONGEST) != pid)

        self.open_gate()
        self.assertEqual(neighbour.result(LONGEST), pid)
        eventually("the process is gone", lambda: not alive(pid))

    def test_the_log_says_that_a_thread_can_delay_the_exit(self) -> None:
        worker = self.worker()
        self.enqueue(app.cancel_threads, 1).result(LONGEST)
        worker.terminate()
        self.assert_exits(worker)
        self.assertRegex("\n".join(self.lines("log")), "did not exit within .*asyncio.to_thread")

    def test_without_a_supervisor_it_is_unhealthy_while_the_threads_last(self) -> None:
        gate = threading.Event()
        self.addCleanup(gate.set)

        @task(max_attempts=1)
        async def convert(seconds: float) -> None:
            await asyncio.gather(*(asyncio.to_thread(gate.wait, seconds) for _ in range(PLACES)))

        worker = Worker([convert], self.client, queues=[self.queue], max_stuck=PLACES - 1)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)

        self.enqueue(convert, 3600.0, timeout=2)
        eventually("it is unhealthy", lambda: not worker.healthy)
        self.enqueue(convert, 0.0).result(LONGEST)
        gate.set()
        eventually("it is healthy", lambda: worker.healthy)

    def test_calls_that_nobody_awaits_finish_before_the_exit(self) -> None:
        self.assert_exits(self.python("-c", EXIT))
        self.assertEqual(len(self.lines("written")), PLACES + 2)

    def test_an_exit_handler_can_import_the_sdk(self) -> None:
        self.assert_exits(self.python("-c", "import atexit, threading; atexit.register(__import__, 'rowlock')"))
        self.assertEqual(self.lines("log"), [])
