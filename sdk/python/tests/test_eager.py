"""Eager mode runs tasks in the calling process. No test here has a server."""

import asyncio
import os
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import rowlock
from rowlock import Client, Graph, InvalidError, NewBatch, TaskFailedError, Worker, _eager, current_task, steps, task
from tests.conformance import eventually

ran = []


# Other modules define tasks of the same names, and the last definition of a kind handles it.
@task(qualified=True)
def note(value: object) -> object:
    ran.append(value)
    return value


@task(max_attempts=3, qualified=True)
def fail() -> None:
    raise ValueError("broken")


class Eager(unittest.TestCase):
    def setUp(self):
        patch = mock.patch.dict(os.environ, ROWLOCK_EAGER="1", ROWLOCK_URL="127.0.0.1:1")
        patch.start()
        self.addCleanup(patch.stop)
        self.addCleanup(rowlock.use_client, rowlock.use_client(None))
        self.client = rowlock.default_client()
        ran.clear()

    def test_a_unique_window_lasts_for_its_real_duration(self):
        throttled = note.options(unique="eager-window", unique_for=100, unique_mode="return")
        throttled.enqueue(1)
        with mock.patch("time.time", return_value=time.time() + 60):
            _eager._scopes[-1].get()._advanced_at -= 60
            self.assertTrue(throttled.enqueue(2).existing)

    def test_tasks_run_before_enqueue_returns(self):
        receipt = note.enqueue((1, 2))
        note.options(delay="1d").enqueue("delayed")
        asyncio.run(note.aenqueue("async"))
        self.client.enqueue_many([note.new("many")])
        self.client.workflows.enqueue(Graph().add("b", note.new("b"), after="a").add("a", note.new("a"), delay=60))
        self.assertEqual(ran, [(1, 2), "delayed", "async", "many", "a", "b"])
        self.assertEqual(Client("127.0.0.1:1").result(receipt.id), [1, 2])

    def test_hooks_finish_before_the_task_runs(self):
        rowlock.after_enqueue(hook := lambda *_: ran.append("hook"))
        self.addCleanup(rowlock.hooks.remove, hook)
        note.enqueue("task")
        self.client.enqueue_many([note.new("task")])
        self.client.workflows.enqueue(Graph().add("a", note.new("task")))
        self.assertEqual(ran, ["hook", "task"] * 3)

    def test_a_wait_for_a_checkpoint_is_refused(self):
        self.assertRaisesRegex(InvalidError, "checkpoint", self.client.wait_for_checkpoint, note.enqueue("task").id, "status")

    def test_the_switch(self):
        self.assertEqual([self.client.eager, Client(eager=False).eager], [True, False])
        self.assertRaisesRegex(InvalidError, "unset ROWLOCK_EAGER", Worker([note]).run)
        os.environ["ROWLOCK_EAGER"] = "0"
        self.assertEqual([Client().eager, Client(eager=True).eager], [False, True])
        os.environ["ROWLOCK_EAGER"] = "maybe"
        self.assertRaisesRegex(InvalidError, "ROWLOCK_EAGER is 'maybe'", Client)

    def test_failures_are_logged_and_start_callbacks(self):
        with self.assertLogs("rowlock.worker") as logs:
            receipt = fail.enqueue()
            self.client.batches.enqueue(NewBatch(on_death=note.new("batch")), [fail.new()])
            self.client.workflows.enqueue(Graph(on_failure=note.new("graph")).add("a", fail.new()))
        self.assertEqual([(r.levelname, r.exc_info[0]) for r in logs.records[:2]], [("WARNING", ValueError), ("ERROR", ValueError)])
        self.assertRaisesRegex(TaskFailedError, "broken", receipt.result)
        self.assertEqual(ran, ["batch", "graph"])

    def test_a_kind_of_another_program(self):
        with self.assertLogs("rowlock") as logs:
            self.client.enqueue("of_another_program")
        self.assertIn("'of_another_program'", logs.output[0])
        self.assertEqual(note.enqueue(1).result(), 1)

    def test_handlers_enqueue_from_any_thread(self):
        @task
        async def from_asyncio() -> object:
            return await (await note.aenqueue("inner")).aresult()

        @task
        def from_a_pool() -> object:
            with ThreadPoolExecutor() as pool:
                return pool.submit(lambda: note.enqueue("pool").result()).result()

        self.assertEqual([from_asyncio.enqueue().result(), from_a_pool.enqueue().result()], ["inner", "pool"])

    def test_the_tasks_of_several_threads_run_at_once(self):
        barrier = threading.Barrier(4, timeout=60)

        @task(max_attempts=1)
        def meet(n: int) -> int:
            barrier.wait()
            return steps.spawn("child", note, n).result()

        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(lambda n: meet.enqueue(n).result(), range(20))), list(range(20)))
        self.assertEqual(sorted(ran), list(range(20)))

    def test_a_child_runs_in_its_parents_thread_whichever_thread_writes_it(self):
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(1e-6)  # so that concurrent writes share requests

        @task
        def thread_id() -> int:
            return threading.get_ident()

        @task
        def ask() -> int:
            return steps.spawn("child", thread_id).result()

        with _eager.isolated(), ThreadPoolExecutor(4) as pool:
            rowlock.use_client(Client(eager=True))
            moved = sum(pool.map(lambda _: ask.enqueue().result() != threading.get_ident(), range(200)))
        self.assertEqual(moved, 0)

    def test_a_thread_does_not_run_the_tasks_of_another(self):
        @task
        def where() -> None:
            note(threading.get_ident())

        async def enqueue() -> None:
            await where.aenqueue()
            other.submit(note.enqueue, "during").result()

        @task
        async def parent() -> None:
            child = await steps.aspawn("child", where)
            await steps.arun("enqueue", enqueue)
            await child.aresult()

        with ThreadPoolExecutor(1) as other, _eager.held(self.client):
            parent.enqueue()
            other.submit(lambda: note.enqueue("before").result()).result()
        self.assertEqual(ran, ["before", "during", threading.get_ident(), threading.get_ident()])

    def test_waits_take_real_time(self):
        @task
        def approve() -> None:
            value = steps.wait("approval", timeout="3d")
            steps.sleep("nap", 0.01)
            note(value)
            again.options(delay="1h").enqueue()

        @task
        def again() -> None:
            note(current_task().kind)

        receipt = approve.enqueue()
        self.assertRaises(TimeoutError, receipt.result, 0.01)
        self.client.signal(receipt.id, "approval", "yes")
        eventually("it resumes without another call", lambda: ran)
        receipt.result(60)
        [waiting] = self.client.list(kind="again")
        self.assertEqual((ran, waiting.state), (["yes"], "scheduled"))
        self.client.cancel(waiting.id)

    def test_a_unique_key_is_kept_for_its_window(self):
        once = note.options(unique="window", unique_for="1h")
        once.enqueue(1)
        with (
            mock.patch("time.time", return_value=time.time() + 2400),
            mock.patch("time.monotonic", return_value=time.monotonic() + 2400),
        ):
            self.assertRaises(rowlock.ConflictError, once.enqueue, 2)

    def test_ctrl_c_is_not_retried(self):
        @task
        def interrupted() -> None:
            note("started")
            raise KeyboardInterrupt

        self.assertRaises(KeyboardInterrupt, interrupted.enqueue)
        note.enqueue("next")
        self.assertEqual(ran, ["started", "next"])
