"""What surrounds a handler in a worker: context, middleware, logging, Django, and handlers that cannot be killed."""

import asyncio
import functools
import gc
import json
import random
import subprocess
import sys
import threading
import time
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from unittest import TestCase

from rowlock import Client, RowlockError, Snooze, Stopped, Worker, _text, current_task, records, task
from rowlock._attempt import read_task
from rowlock._worker import channel
from rowlock._worker.lease import Lease
from rowlock.running import RunningTask
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually
from tests.server import BINARY

tenant = ContextVar("tenant", default=None)

DJANGO_APP = """
import django
from django.conf import settings
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})
django.setup()
from asgiref.sync import sync_to_async
from django.core.cache import caches
from django.db import connection
from rowlock import current_task, task

@task
def plain():
    connection.cursor().execute("SELECT 1")
    connection.connection.close()  # as when the database restarts
    return vars(caches["default"]).setdefault("first_task", current_task().id)

@task
async def awaited():
    return await sync_to_async(plain.fn)()

@task
def wrapped():
    return awaited()
"""

LOCK_APP = """
import ctypes, pathlib, sys
from rowlock import task

slow = pathlib.Path("slow-python").absolute()  # the heartbeat process takes longer than the session's TTL to start
slow.write_text(f'#!/bin/sh\\nsleep 6\\nexec "{sys.executable}" "$@"')
slow.chmod(0o700)
sys.executable = str(slow)

@task
def hold():
    with open("holding", "w") as f:
        f.write("yes")
    ctypes.PyDLL(None).sleep(9)  # longer than the session's TTL and than a lease may stay unlisted

@task
def mail():
    with open("sent", "a") as f:
        f.write("sent\\n")
"""


class Handlers(CommandTest):
    def start(self, *tasks, client=None, **settings):
        worker = Worker(tasks, client or self.client, queues=[self.queue], **{"grace_period": 0} | settings)
        self.errors = []

        def run():
            try:
                worker.run()
            except RowlockError as e:
                self.errors.append(e)

        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)
        self.assertTrue(worker.ready.wait(LONGEST))
        return worker

    def test_each_task_has_its_own_context(self):
        @task
        def serve():
            before = tenant.get()
            tenant.set("ada")
            return before

        self.start(serve, concurrency=1)
        self.assertEqual([self.enqueue(serve).result(LONGEST) for _ in range(4)], [None] * 4)

    def test_an_async_function_behind_a_plain_decorator(self):
        async def nap(seconds: float):
            await asyncio.sleep(seconds)
            return "awake"

        wrapped = task(functools.wraps(nap)(lambda seconds: nap(seconds)))
        worker = self.start(wrapped)
        self.assertEqual(self.enqueue(wrapped, 0).result(LONGEST), "awake")
        with self.assertLogs("rowlock.worker", "ERROR") as logs:
            self.enqueue(wrapped, 600, timeout=0.5, max_attempts=1)
            eventually("it is cancelled", lambda: logs.records)
        self.assertIs(logs.records[0].exc_info[0], asyncio.CancelledError)
        self.assertTrue(worker.healthy)

    def test_sys_exit_does_not_end_the_event_loop(self):
        async def part():
            sys.exit(2)

        @task
        async def leave(really: bool):
            if really:
                await asyncio.gather(part())

        self.start(leave)
        with self.assertLogs("rowlock.worker"):
            self.assertIn("SystemExit", self.enqueue(leave, True, max_attempts=1).wait(LONGEST).errors[-1].message)
        self.enqueue(leave, False).result(LONGEST)

    def test_async_middleware_around_both_kinds_of_handler(self):
        seen = []

        @asynccontextmanager
        async def scope(running):
            if running.labels:
                raise PermissionError("refused")
            token = tenant.set("ada")
            try:
                yield
            except KeyError:
                seen.append("suppressed")
            finally:
                tenant.reset(token)  # fails in another context

        @task
        def plain(error: str):
            if error:
                raise {"key": KeyError, "index": IndexError, "value": ValueError}[error]
            return tenant.get()

        @task
        async def awaited(error: str):
            return plain(error)

        self.start(plain, awaited, middleware=[lambda _: suppress(IndexError), scope])
        for handler in (plain, awaited):
            with self.subTest(handler.kind), self.assertLogs("rowlock.worker"):
                self.assertEqual([self.enqueue(handler, e).result(LONGEST) for e in ("", "key", "index")], ["ada", None, None])
                for error, labels, expected in (("value", {}, "ValueError"), ("", {"a": "b"}, "PermissionError")):
                    failed = self.enqueue(handler, error, labels=labels, max_attempts=1).wait(LONGEST)
                    self.assertIn(expected, failed.errors[-1].message)
        self.assertEqual(seen, ["suppressed"] * 2)

    def test_only_the_last_failure_is_an_error(self):
        @task
        def bug():
            raise ValueError("\ud83d" + "😀" * 2000)

        self.start(bug)
        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            failed = self.enqueue(bug, max_attempts=2, backoff=[0.01]).wait(LONGEST)
        self.assertEqual([(r.levelname, r.exc_info[0]) for r in logs.records], [("WARNING", ValueError), ("ERROR", ValueError)])
        self.assertTrue(failed.errors[-1].message.startswith("ValueError: ?😀"))

    def test_a_delay_that_cannot_be_sent_fails_the_attempt(self):
        @task
        def forever():
            raise Snooze(float("inf"))

        self.start(forever)
        with self.assertLogs("rowlock.worker"):
            self.assertEqual(self.enqueue(forever, max_attempts=1).wait(LONGEST).state, "dead_letter")

    def test_more_kinds_than_a_session_can_name(self):
        self.start(*(task(kind=f"kind-{n}")(lambda: "done") for n in range(101)))
        self.assertEqual(self.client.enqueue("kind-100", queue=self.queue).result(LONGEST), "done")
        other = self.client.enqueue("other", queue=self.queue)
        eventually("it is snoozed", lambda: self.client.get(other.id).state == "scheduled")
        self.assertIn("with a handler for the kind 'other'", self.client.get(other.id).progress.message)

    def stuck_task(self):
        gate, runs = threading.Event(), []
        self.addCleanup(gate.set)

        @task
        def block(wait: bool):
            if wait:
                runs.append(gate.is_set())
                gate.wait()

        return block, gate, runs

    def test_a_stuck_handler_makes_the_worker_unhealthy_and_is_not_run_twice(self):
        block, gate, runs = self.stuck_task()
        worker = self.start(block, concurrency=1, stop_timeout=0.05, grace_period=600)
        with self.assertLogs("rowlock.worker", "ERROR") as logs:
            stuck = self.enqueue(block, True, timeout=1, backoff=[0.01])
            eventually("it is logged", lambda: logs.output)
        self.assertIn("in block", logs.output[0])
        self.assertFalse(worker.healthy)
        self.enqueue(block, False).result(LONGEST)
        eventually("the retry is snoozed", lambda: (t := self.client.get(stuck.id)).state == "scheduled" and t.attempt == 1)
        self.assertEqual(runs, [False])
        gate.set()
        stuck.result(LONGEST)
        self.assertTrue(worker.healthy)

    def test_a_handler_that_discards_its_timeout_is_interrupted_again(self):
        seen = []

        @task
        def stubborn():
            try:
                while True:
                    try:
                        while True:
                            time.sleep(0.01)
                    except Exception as e:
                        seen.append(isinstance(e, Stopped) and e.cause)
            finally:
                seen.append("ended")

        worker = self.start(stubborn, stop_timeout=0)
        with self.assertLogs("rowlock.worker", "ERROR"):
            self.enqueue(stubborn, timeout=1, max_attempts=1)
            eventually("it has ended", lambda: "ended" in seen and worker.healthy)
        self.assertEqual(seen, ["timeout", "ended"])

    def test_too_many_stuck_handlers_end_the_worker(self):
        block, _, _ = self.stuck_task()
        self.start(block, stop_timeout=0.05, max_stuck=0)
        with self.assertLogs("rowlock.worker", "ERROR"):
            self.enqueue(block, True, timeout=1)
            self.assertEqual(eventually("run raises", lambda: self.errors)[0].reason, "stuck_handlers")

    def test_output_passes_a_proxy_with_a_small_limit(self):
        text = "".join(f"line {n} é\n" for n in range(4000))

        @task
        def chatty():
            current_task().write(text)

        client = Client(self.proxy(lambda _, body: (413, b"too large") if len(body) > 16_000 else None))
        self.addCleanup(client.close)
        worker = Worker([chatty], client, queues=[self.queue])
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(worker.stop)
        command = [BINARY, "task", "logs", self.enqueue(chatty).id, "--addr", self.server.ports["api"]]
        eventually("all output is stored", lambda: text in subprocess.run(command, capture_output=True, encoding="utf-8").stdout)

    def test_outcomes_are_batched_with_the_next_leases(self):
        @task
        def nothing():
            pass

        requests = []
        client = Client(self.proxy(lambda path, body: requests.append((path, body))))
        self.addCleanup(client.close)
        receipts = self.client.enqueue_many(nothing.options(queue=self.queue).new() for _ in range(1000))
        Worker([nothing], client, queues=[self.queue], until_empty=True, concurrency=100).run()
        self.assertEqual(receipts[-1].wait(LONGEST).state, "completed")
        bodies = [json.loads(body) for path, body in requests if path.endswith(":exchange")]
        self.assertEqual(sum("completed" in o for b in bodies for o in b["outcomes"]), 1000)
        self.assertTrue(any(len(b["outcomes"]) > 1 and b.get("max_tasks") for b in bodies))

    def test_finished_tasks_are_not_retained(self):
        @task
        def plain():
            current_task().progress(1)
            current_task().write("output")

        @task
        async def awaited():
            plain()

        def retained():
            gc.collect()
            return sum(type(o) in (RunningTask, Lease) and self.queue in repr(o) for o in gc.get_objects())

        self.start(plain, awaited)
        for receipt in self.client.enqueue_many(t.options(queue=self.queue, timeout=600).new() for t in (plain, awaited) * 250)[
            -2:
        ]:
            receipt.result(LONGEST)
        eventually("nothing refers to them", lambda: not retained())

    def test_django_connections_are_refreshed_and_caches_are_reused(self):
        (self.directory / "app.py").write_text(DJANGO_APP)
        self.worker("--concurrency", "1", target="app")
        kinds = ("plain", "awaited", "wrapped") * 3
        backends = {self.client.enqueue(kind, queue=self.queue, max_attempts=1).result(LONGEST) for kind in kinds}
        self.assertLessEqual(len(backends), 2)  # "wrapped" has one in its thread and one on the event loop


class InterpreterLock(CommandTest):
    server_flags = ("--session-ttl", "5s")

    def test_an_in_process_worker_keeps_its_leases_and_runs_nothing_twice(self):
        (self.directory / "app.py").write_text(LOCK_APP)
        worker = self.worker("--processes", "0", target="app")
        hold = self.client.enqueue("hold", queue=self.queue)
        self.wait_for("holding")
        self.client.enqueue("mail", queue=self.queue).result(LONGEST)
        self.assertEqual(hold.wait(LONGEST).attempt, 1)
        worker.terminate()
        self.assert_exits(worker)
        self.assertEqual(self.lines("sent"), ["sent"])


class Encoding(TestCase):
    def text(self, rng):
        return "".join(rng.choices("aé€😀\n", k=rng.randrange(40)))

    def test_frames_survive_any_split(self):
        rng = random.Random(1)
        for _ in range(200):
            messages = [(self.text(rng), rng.randbytes(rng.randrange(300))) for _ in range(rng.randrange(6))]
            stream, decoder, decoded = b"".join(map(channel.encode, messages)), channel.Decoder(), []
            while stream:
                size = rng.randint(1, 200)
                decoded += decoder.feed(stream[:size])
                stream = stream[size:]
            self.assertEqual(decoded, messages)

    def test_text_is_cut_between_characters(self):
        rng = random.Random(2)
        for _ in range(1000):
            text, limit = self.text(rng), rng.randrange(80)
            cut = _text.truncate(text, limit)
            self.assertTrue(text.startswith(cut))
            self.assertLessEqual(len(cut.encode()), limit)
            self.assertTrue(cut == text or len(text[: len(cut) + 1].encode()) > limit)
            self.assertEqual(text.encode()[: _text.character_boundary(text.encode(), limit)].decode(), cut)

    def test_the_fast_reader_agrees_with_the_general_one(self):
        rng = random.Random(3)
        optional = {
            "queue": "q", "kind": "k", "payload": "e30=", "attempt": 2, "max_attempts": 3, "timeout_seconds": 1.5,
            "enqueued_at": "2026-01-02T03:04:05.123456789Z", "labels": {"a": "b"}, "trace_context": "t", "fair_key": "f",
            "worker_deaths": 4,
        }  # fmt: skip
        for _ in range(100):
            message = {"id": "1", "token": str(2**63), "priority": 7} | {k: v for k, v in optional.items() if rng.random() < 0.5}
            self.assertEqual(read_task(message), records.read(RunningTask, message))
