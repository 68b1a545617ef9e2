"""Workers whose process, session or handler ends at the wrong moment."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from rowlock import Client, InvalidError, Stopped, Task, TaskFailedError, Worker, current_task, task
from tests import program
from tests.conformance import LONGEST, eventually
from tests.server import Server

PACKAGE = Path(__file__).parents[1]


class Processes(unittest.TestCase):
    """Workers as users start them."""

    server: Server

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Server("--session-ttl", "8s")

    @classmethod
    def tearDownClass(cls) -> None:
        cls.server.remove()

    def setUp(self) -> None:
        self.client = Client(self.server.address)
        self.addCleanup(self.client.close)
        self.queue = self.id().rsplit(".", 1)[1]

    def worker(self, *arguments: str, cwd: Path | str = PACKAGE, target: str = "tests.program") -> subprocess.Popen[str]:
        command = [sys.executable, "-m", "rowlock", "worker", target, "--queues", self.queue, *arguments]
        environment = os.environ | {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(PACKAGE)}
        worker = subprocess.Popen(command, cwd=cwd, env=environment, stderr=subprocess.PIPE, text=True)

        def end() -> None:
            worker.kill()
            worker.wait()
            if worker.stderr is not None:
                worker.stderr.close()

        self.addCleanup(end)
        return worker

    def enqueue(self, t: Task[..., Any, Any], *arguments: Any) -> str:
        return self.client.enqueue(t.new(*arguments), queue=self.queue).id

    def test_a_worker_that_is_killed(self) -> None:
        self.worker()
        self.worker()
        self.assertEqual(self.client.result(self.enqueue(program.die_once)), 1)

    def test_a_handler_that_holds_the_interpreter_for_longer_than_a_session_lives(self) -> None:
        self.worker()
        self.assertEqual(self.client.result(self.enqueue(program.hold_the_interpreter, 11)), 1)

    def test_sigterm_lets_handlers_finish(self) -> None:
        worker = self.worker()
        first = self.enqueue(program.finish, 0.5)
        eventually("it has begun", lambda: (t := self.client.get(first)).progress or t.state == "completed")
        worker.terminate()
        _, log = worker.communicate(timeout=LONGEST)
        self.assertEqual(worker.returncode, 0, log)
        self.assertEqual(self.client.get(first).state, "completed")

    def test_sigterm_gives_back_what_doesnt_finish(self) -> None:
        worker = self.worker("--grace-period", "100ms")
        first = self.enqueue(program.finish, 600)
        eventually("it runs", lambda: self.client.get(first).progress)
        worker.terminate()
        _, log = worker.communicate(timeout=LONGEST)
        self.assertEqual(worker.returncode, 0, log)
        self.assertIn("handlers did not stop, so other workers will run task ", log)
        task_info = self.client.get(first)
        self.assertEqual((task_info.state, task_info.attempt, task_info.worker_deaths), ("pending", 0, 0))

    def test_several_processes(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            receipts = self.client.enqueue_many(program.meet.options(queue=self.queue).new(directory, 2) for _ in range(40))
            supervisor = self.worker("--processes", "2", "--concurrency", "1", "--until-empty")
            self.assertEqual(len({r.result(LONGEST) for r in receipts}), 2)
            _, log = supervisor.communicate(timeout=LONGEST)
        self.assertEqual(supervisor.returncode, 0, log)

    def test_reload(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory, "app.py")
            source = "from rowlock import task\n@task\ndef version():\n    return {}\n"

            def write(text: str) -> None:  # at once: half a file would be another change
                Path(directory, "next").write_text(text)
                Path(directory, "next").replace(file)

            write(source.format(1))
            supervisor = self.worker("--reload", cwd=directory, target="app")
            self.assertEqual(self.client.result(self.client.enqueue("version", queue=self.queue).id), 1)
            write("an unfinished (")
            assert supervisor.stderr is not None
            log = iter(supervisor.stderr)
            self.assertIn("app.py changed: restarting", next(line for line in log if "changed" in line))
            next(line for line in log if "it restarts when a file changes" in line)
            write(source.format("'the second'"))
            self.assertEqual(self.client.result(self.client.enqueue("version", queue=self.queue).id), "the second")
            supervisor.send_signal(signal.SIGINT)
            supervisor.stderr.read()
            self.assertEqual(supervisor.wait(), 0)


class Threads(unittest.TestCase):
    """Workers in this process."""

    server: Server

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Server()

    @classmethod
    def tearDownClass(cls) -> None:
        cls.server.remove()

    def setUp(self) -> None:
        self.client = Client(self.server.address)
        self.addCleanup(self.client.close)
        self.queue = self.id().rsplit(".", 1)[1]

    def start(self, *tasks: Task[..., Any, Any], **settings: Any) -> tuple[Worker, threading.Thread]:
        worker = Worker(tasks, self.client, queues=[self.queue], heartbeat_process=False, grace_period=0, **settings)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, 60)
        self.addCleanup(worker.stop)
        self.assertTrue(worker.ready.wait(60))
        return worker, thread

    def test_a_session_that_was_ended(self) -> None:
        causes: list[str] = []
        begun = threading.Event()

        @task
        def patient() -> int:
            running = current_task()
            begun.set()
            if not causes:
                try:
                    running.sleep(60)
                except Stopped as e:
                    causes.append(e.cause)
                    raise
            return running.attempt

        worker, _ = self.start(patient)
        receipt = self.client.enqueue(patient.new(), queue=self.queue)
        self.assertTrue(begun.wait(LONGEST))
        with self.assertLogs("rowlock.worker", "WARNING"):
            self.client.call("POST", f"/v1/workers/{worker.name}:evict", {})
            self.assertEqual(self.client.result(receipt.id), 1)
        self.assertEqual(causes, ["lease_lost"])

    def test_an_operator_drains_it(self) -> None:
        worker, thread = self.start(program.pid, name="drained")
        self.assertIn("drained", [w.worker_id for w in self.client.workers()])
        self.client.drain_worker("drained")
        thread.join(60)
        self.assertTrue(worker.drained)
        self.assertNotIn("drained", [w.worker_id for w in self.client.workers()])

    def test_the_next_tick_of_a_schedule_waits(self) -> None:
        causes: list[str] = []
        begun = threading.Event()

        @task
        async def endless() -> None:
            import asyncio

            begun.set()
            try:
                await asyncio.sleep(60)
            except asyncio.CancelledError:
                causes.append(current_task().stopped)
                raise

        self.start(endless)
        self.client.schedules.put("waits", "@yearly", endless.options(queue=self.queue).new(), on_overlap="cancel")
        first = self.client.schedules.trigger("waits").task_id
        self.assertTrue(begun.wait(LONGEST))
        self.assertTrue(self.client.schedules.trigger("waits").queued)
        self.assertEqual(self.client.wait(first).reason, "superseded")
        self.assertEqual(causes, ["superseded"])
        self.client.schedules.delete("waits")

    def test_outcomes_that_cant_be_kept(self) -> None:
        @task
        def large() -> str:
            return "x" * 1_100_000

        @task
        def odd() -> Any:
            return object()

        @task
        def leave() -> None:
            sys.exit("that ends the attempt, not the worker")

        self.start(large, odd, leave)
        for t, message in (
            (large, "the result of large has 1,100,002 bytes, but the limit is 1,048,576"),
            (odd, "the result of odd cannot be stored"),
            (leave, "SystemExit: that ends the attempt, not the worker"),
        ):
            with self.subTest(t.kind), self.assertLogs("rowlock.worker"), self.assertRaisesRegex(TaskFailedError, message):
                self.client.result(self.client.enqueue(t.new(), queue=self.queue, max_attempts=1).id)

    def test_a_dropped_result_is_an_error_and_a_codec_error_is_retried(self) -> None:
        @task
        def dropped() -> bytes:
            return b"[dropped: the result could not be encoded]"  # as a TypeScript worker stores it

        def encode(subject: str, data: bytes) -> bytes:
            if subject.startswith("result:"):
                raise OSError("no key")
            return data

        self.start(dropped)
        with self.assertRaisesRegex(Exception, "was dropped"):
            self.client.enqueue(dropped.new(), queue=self.queue).result(60)
        with mock.patch.object(self.client.codec, "encode", encode), self.assertLogs("rowlock.worker"):
            info = self.client.wait(self.client.enqueue(dropped.new(), queue=self.queue, backoff=[0.01], max_attempts=2).id, 60)
        self.assertEqual((info.state, info.attempt), ("dead_letter", 2))

    def test_a_dropped_result_fails_only_the_dependents_that_read_it(self) -> None:
        @task
        def export() -> bytes:
            return b"[dropped: the result could not be encoded]"

        @task
        def load(reads: bool) -> int:
            (parent,) = current_task().parents
            return len(parent.result) if reads else 0

        self.start(export, load)
        parents = [self.client.enqueue(export.new(), queue=self.queue).id]
        self.assertEqual(self.client.enqueue(load.new(False), queue=self.queue, depends_on=parents).result(60), 0)
        with self.assertLogs("rowlock.worker"), self.assertRaisesRegex(TaskFailedError, "was dropped"):
            self.client.enqueue(load.new(True), queue=self.queue, depends_on=parents).result(60)

    def test_what_handlers_write(self) -> None:
        log = logging.getLogger("shop")
        log.setLevel("INFO")

        @task
        def talk() -> int:
            log.info("looking at %s", "ada")
            print("über all", file=current_task())
            if current_task().attempt == 1:
                raise RuntimeError("lost my voice")
            return 1

        self.start(talk, send_output=True)
        with self.assertLogs("rowlock.worker", "WARNING"):
            receipt = self.client.enqueue(talk.new(), queue=self.queue, backoff=[0.01])
            self.assertEqual(receipt.result(), 1)  # whether the servers keep output or not
        if "/v1/output" not in self.client.call("GET", "/openapi.json")["paths"]:
            return
        for attempt, words in ((1, ("INFO looking at ada", "über all", "RuntimeError: lost my voice")), (2, ("ada", "über"))):
            for word in words:
                eventually(word, lambda n=attempt, w=word: w in self.client.output(receipt.id, n))  # type: ignore[misc]

    def test_the_output_has_loggers_that_do_not_propagate(self) -> None:
        @task
        def talk() -> None:
            log = logging.getLogger("separate")
            log.propagate = False
            log.addHandler(logging.NullHandler())
            log.addFilter(lambda record: record.msg != "secret")
            for word in ("first", "secret", "last"):
                log.warning(word)

        self.start(talk, send_output=True)
        (receipt := self.client.enqueue(talk.new(), queue=self.queue)).result()
        eventually("the output", lambda: "last" in self.client.output(receipt.id))
        self.assertEqual([line.split()[-1] for line in self.client.output(receipt.id).splitlines()], ["first", "last"])

    def test_it_ends_when_there_is_nothing_to_do(self) -> None:
        ids = [self.client.enqueue(program.pid.new(), queue=self.queue).id for _ in range(10)]
        worker = Worker([program.pid], self.client, queues=[self.queue], until_empty=True)
        worker.run()
        self.assertEqual({self.client.get(i).state for i in ids}, {"completed"})

    def test_settings_that_are_wrong(self) -> None:
        @task(kind="pid")
        def other() -> None: ...

        for tasks, settings, message in (
            ([], {}, "a worker needs at least one task"),
            ([program.pid, other], {}, "two tasks are of the kind 'pid'"),
            ([other], {"concurrency": 0}, "concurrency must be 1 to 4096, not 0"),
            ([other], {"max_running": {"mail": 1}}, "max_running names mail, which isn't among the queues"),
            ([other], {"grace_period": "20"}, "'20' isn't a duration"),
        ):
            with self.subTest(message), self.assertRaisesRegex(InvalidError, message):
                Worker(tasks, self.client, **settings)  # type: ignore[arg-type]


if __name__ == "__main__":
    unittest.main()
