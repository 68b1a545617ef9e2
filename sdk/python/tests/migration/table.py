"""Checks each row of the tables in docs/celery.md against Celery's prefork worker with Redis, and against the worker command."""

import gc
import importlib
import io
import os
import re
import subprocess
import sys
import tempfile
import unittest
from contextlib import ExitStack, contextmanager, redirect_stderr, suppress
from datetime import datetime, timedelta, timezone
from pathlib import Path

import celery
import django.conf
import sentry_sdk
from celery import exceptions, signals
from celery.schedules import crontab
from django.db import transaction
from sentry_sdk.integrations.django import DjangoIntegration

import rowlock
from rowlock.django import enqueue_on_commit
from rowlock.sentry import RowlockIntegration
from rowlock.testserver import Server
from tests.conformance import eventually
from tests.migration import ledger
from tests.migration.new import tasks as new

SDK = Path(__file__).parents[2]
WAIT = 120
CELERY = (sys.executable, "-m", "celery", "-A", "tests.migration.old")
CELERY_WORKER = (*CELERY, "worker", "--without-mingle", "--without-gossip", "-c", "1")
WORKER = (sys.executable, "-m", "rowlock", "worker", "tests.migration.new", "--concurrency", "1")

checked: list[str] = []


def rows(*first_cells: str):
    """Name the rows that a test checks."""
    checked.extend(first_cells)
    return lambda test: test


@contextmanager
def running(*command: str):
    """Run a program during a block, and print its output if the block fails."""
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(command, cwd=SDK, stdout=log, stderr=log) as process:
        try:
            yield process
        except BaseException:
            log.seek(0)
            print(log.read())
            raise
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(WAIT)
            process.kill()


def setUpModule():
    global client, directory, old, server
    stack = ExitStack()
    unittest.addModuleCleanup(stack.close)
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    socket = os.environ["REDIS_SOCKET"] = f"{directory}/redis"
    stack.enter_context(running("redis-server", "--port", "0", "--unixsocket", socket, "--save", "", "--dir", directory))
    eventually("Redis listens", Path(socket).exists)
    server = stack.enter_context(Server())
    client, old = server.client, importlib.import_module("tests.migration.old.tasks")
    stack.enter_context(running(*CELERY_WORKER, "-c", "2"))
    stack.enter_context(running(*WORKER, "--processes", "2"))
    stack.callback(gc.collect)  # Celery's results unsubscribe when they are collected, which needs Redis


def queued(queue: str) -> int:
    with ledger.connect() as connection:
        return connection.llen(queue)


class Table(unittest.TestCase):
    def setUp(self):
        self.queue = self.id().rpartition(".")[2]
        self.old, self.new = f"old/{self.queue}", f"new/{self.queue}"  # keys in the ledger
        self.addCleanup(self.open_gates)

    def open_gates(self):
        ledger.note(f"{self.old}/gate")
        ledger.note(f"{self.new}/gate")

    def runs(self):
        return ledger.read(self.old), ledger.read(self.new)

    def await_runs(self):
        eventually("both have run", lambda: all(self.runs()))

    def failure(self, receipt):
        with self.assertRaises(rowlock.TaskFailedError) as caught:
            receipt.result(WAIT)
        return caught.exception

    def retry_delay(self, receipt):
        task = eventually("a failure", lambda: (t := client.get(receipt.id)).errors and t)
        client.cancel(receipt.id)
        return (task.run_at - task.errors[-1].at).total_seconds()

    def assert_has_no_worker(self, receipt):
        new.act.enqueue(self.new, "the worker is up").result(WAIT)
        self.assertIn("no_worker_for_kind", [r.code for r in client.explain(receipt.id).reasons])

    def test_every_row_is_checked_and_has_a_difference(self):
        section = (SDK / "docs/celery.md").read_text().partition("## Equivalents")[2].partition("\n## ")[0]
        table = [line.split(" | ") for line in re.findall(r"(?m)^\| (?!Celery \|)(.*) \|$", section)]
        self.assertCountEqual([first.replace("`", "") for first, _, _ in table], checked)
        self.assertIn(f"Celery {celery.VERSION.major}.{celery.VERSION.minor},", section)

    @rows("@app.task, @shared_task; name=", "Names such as shop.tasks.send_mail", "app.autodiscover_tasks()")
    def test_names(self):
        self.assertEqual(old.act.name.replace("old", "new"), new.act.kind)
        self.assertRaises(exceptions.NotRegistered, old.app.send_task("unknown").get, WAIT)
        self.assertEqual(old.app.send_task("extra").get(WAIT), "ran")
        for kind in ("unknown", "extra"):
            self.assert_has_no_worker(client.enqueue(kind))

    @rows("f.delay(x), f.apply_async(…)", "f.s(x), f.si(x)")
    def test_calls(self):
        self.assertEqual(old.act.apply_async([self.old, 1], task_id="mine").id, "mine")
        self.assertRaises(rowlock.InvalidError, new.act.options, task_id="mine")
        self.assertEqual(old.act.s(1).delay(self.old).get(WAIT), client.enqueue(new.act.new(self.new, 1)).result(WAIT))
        self.assertRaises(TypeError, new.act.new, 1)

    @rows("f.delay_on_commit(x)")
    def test_on_commit(self):
        django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        django.setup()
        for rollback in (True, False):
            with transaction.atomic():
                old.act.delay_on_commit(self.old, value := [rollback])
                enqueue_on_commit(new.act.new(self.new, value))
                value.append("later")
                transaction.set_rollback(rollback)
        self.await_runs()
        self.assertEqual(self.runs(), ([[False, "later"]], [[False]]))

    @rows('app.send_task("name", kwargs=…)')
    def test_by_name(self):
        old.app.send_task(old.listed.name, kwargs={"key": self.old, "what": "OSError"}).get(WAIT, propagate=False)
        task = client.enqueue("listed", {"key": self.new, "what": 1}).wait(WAIT)
        self.assertEqual((len(ledger.read(self.old)), task.max_attempts, task.state), (5, 25, "completed"))

    @rows("countdown, eta")
    def test_delays(self):
        for delay in (-60, 1):
            due = datetime.now(timezone.utc) + timedelta(seconds=delay)
            results = [old.act.apply_async([self.old, 1], **o) for o in ({"countdown": delay}, {"eta": due})]
            receipts = [new.act.options(**o).enqueue(self.new, 1) for o in ({"delay": delay}, {"run_at": due})]
            for result, receipt in zip(results, receipts, strict=True):
                result.get(WAIT)
                self.assertGreater(min(result.date_done, receipt.wait(WAIT).finished_at), due - timedelta(seconds=0.1))
        self.assertEqual(old.act.apply_async([self.old, 1], eta=datetime(2020, 1, 1)).get(WAIT), 1)
        self.assertRaises(rowlock.InvalidError, new.act.options(run_at=datetime(2020, 1, 1)).enqueue, self.new, 1)

    @rows("expires")
    def test_expiry(self):
        self.assertRaises(exceptions.TaskRevokedError, old.act.apply_async([self.old, 1], countdown=2, expires=1).get, WAIT)
        delayed = client.enqueue("job", queue=self.queue, delay="1h", ttl=0.1)
        expired = client.enqueue("job", queue=self.queue, ttl=1).wait(WAIT)
        self.assertEqual((delayed.state(), expired.state, expired.reason), ("scheduled", "dead_letter", "expired"))

    @rows("task_routes")
    def test_routes(self):
        old.app.send_task("routed")
        self.assertEqual((queued("routed"), old.app.conf.task_default_queue), (1, "celery"))
        self.assertEqual([client.get(client.enqueue("routed", queue=q).id).queue for q in ("routed", None)], ["routed", "default"])

    @rows("priority")
    def test_priority(self):
        for priority in (6, 0, None, 9):
            old.act.apply_async([self.old, priority], queue=self.queue, priority=priority)
            new.act.options(queue=self.queue, priority=priority).enqueue(self.new, priority)
        with running(*CELERY_WORKER, "-Q", self.queue), running(*WORKER, "--queues", self.queue, "--prefetch", "false"):
            eventually("all have run", lambda: sum(map(len, self.runs())) == 8)
        self.assertEqual(self.runs(), ([0, None, 6, 9], [9, 6, None, 0]))

    @rows("autoretry_for, max_retries=4", "dont_autoretry_for=(KeyError,)")
    def test_retries(self):
        for before, after in ((old.listed, new.listed), (old.excluded, new.excluded)):
            for error in ("OSError", "KeyError"):
                before.delay(self.old, error).get(WAIT, propagate=False)
                after.enqueue(self.new, error).wait(WAIT)
        self.assertEqual(self.runs(), ([*["OSError"] * 5, "KeyError", *["OSError"] * 4, "KeyError"],) * 2)

    @rows("retry_backoff, default_retry_delay")
    def test_backoff(self):
        fixed = new.listed.options(backoff=[180]).enqueue(self.new, "OSError")
        self.assertAlmostEqual(self.retry_delay(fixed), old.act.default_retry_delay, delta=1)
        first, second, third = new.listed.options(backoff=None, max_attempts=3).enqueue(self.new, "OSError").wait(WAIT).errors
        self.assertGreaterEqual(min((second.at - first.at) * 2, third.at - second.at), timedelta(seconds=0.9))

    @rows("raise self.retry(countdown=60)", "self.request")
    def test_explicit_retry(self):
        self.assertEqual(old.again.delay().get(WAIT), 1)
        self.assertAlmostEqual(self.retry_delay(new.again.enqueue()), 3600, delta=1)
        self.assertEqual(new.snooze.enqueue(self.new).result(WAIT), 1)
        self.assertEqual((old.again.delay(False).get(WAIT), new.again.enqueue(False).result(WAIT), old.again(False)), (0, 1, 0))
        self.assertRaises((RuntimeError, LookupError), new.again, False)

    @rows("time_limit, soft_time_limit")
    def test_time_limits(self):
        receipt = new.listed.options(timeout=2, max_attempts=2).enqueue(self.new, "wait")
        self.assertEqual(old.soft.delay(self.old).get(WAIT), "partial")
        self.assertRaises(exceptions.TimeLimitExceeded, old.listed.apply_async([self.old, "wait"], time_limit=2).get, WAIT)
        self.assertEqual(len(self.failure(receipt).task.errors), 2)

    @rows("rate_limit")
    def test_rate(self):
        client.queues.set(self.queue, rate={"tasks": 1, "per_seconds": 3600})
        with running(*CELERY_WORKER, "-Q", self.queue), running(*WORKER, "--queues", self.queue):
            for queue in ("celery", self.queue):
                old.limited.apply_async(queue=queue).get(WAIT)
            held = old.limited.apply_async(queue=self.queue)
            old.act.apply_async([self.old, 1], queue=self.queue).get(WAIT)
            self.assertEqual(held.state, "PENDING")
            new.act.options(queue=self.queue).enqueue(self.new, 1).result(WAIT)
            other_kind = new.listed.options(queue=self.queue).enqueue(self.new, 1)
            self.assertIn("queue_rate", [r.code for r in client.explain(other_kind.id).reasons])

    @rows("self.update_state(…)")
    def test_progress(self):
        result, receipt = old.progress.delay(self.old), new.progress.enqueue(self.new)
        self.await_runs()
        self.assertEqual((result.state, result.info), ("HALFWAY", {"rows": 40}))
        progress = eventually("the progress", lambda: client.get(receipt.id).progress)
        self.assertEqual((receipt.state(), progress.percent, progress.message), ("running", 40, "text"))

    @rows("result.get(timeout=10)", "AsyncResult(id), result.state")
    def test_results(self):
        result, receipt = old.act.delay(self.old, "KeyError"), new.act.enqueue(self.new, "KeyError")
        self.assertRaises(KeyError, result.get, WAIT)
        self.assertEqual(self.failure(receipt).error_type, "KeyError")
        self.assertEqual((old.app.AsyncResult(result.id).state, new.act.receipt(receipt.id).state()), ("FAILURE", "dead_letter"))
        self.assertEqual(old.app.AsyncResult("0000000099999").state, "PENDING")
        self.assertRaises(rowlock.NotFoundError, new.act.receipt("0000000099999").state)
        self.assertRaises(exceptions.TimeoutError, old.app.send_task("job", queue=self.queue).get, 0.1)
        self.assertRaises(TimeoutError, client.enqueue("job", queue=self.queue).result, 0.1)

    @rows("result.revoke()")
    def test_revoke(self):
        result, receipt = old.act.delay(self.old, "wait"), new.act.enqueue(self.new, "wait")
        self.await_runs()
        self.assertTrue(old.app.control.revoke(result.id, reply=True, limit=1, timeout=WAIT))
        client.cancel(receipt.id)
        self.assertEqual(receipt.wait(WAIT).state, "cancelled")
        self.open_gates()
        eventually("Celery's task completes", lambda: old.app.backend.get_state(result.id) == "SUCCESS")
        result.revoke()
        self.assertRaises(rowlock.RowlockError, client.cancel, new.act.enqueue(self.new, 1).wait(WAIT).id)

    @rows("chain(a, b)", "group(…)")
    def test_chain_and_group(self):
        graph = rowlock.Graph("chain").add("a", new.act.new(self.new, 7)).add("b", new.receive.new(), after="a")
        self.assertEqual(client.result(client.workflows.enqueue(graph).task_ids["b"], WAIT), 7)
        self.assertEqual(celery.chain(old.act.s(self.old, 7), old.receive.s())().get(WAIT), 7)
        receipts = client.enqueue_many(new.act.new(self.new, n) for n in range(3))
        self.assertEqual(celery.group(old.act.s(self.old, n) for n in range(3))().get(WAIT), [r.result(WAIT) for r in receipts])

    @rows("Task.on_failure, task_failure")
    def test_failure_handler(self):
        self.assertRaises(exceptions.TaskRevokedError, old.handled.apply_async([self.old], countdown=2, expires=1).get, WAIT)
        old.handled.delay(self.old)
        new.handled.enqueue(self.new)
        self.await_runs()
        self.assertEqual(self.runs(), (["KeyError"], [["attempts_exhausted", "KeyError: 'name'", True]]))
        expired = new.handled.options(queue=self.queue, ttl=0.1).enqueue(self.new).wait(WAIT)
        with running(*WORKER, "--queues", self.queue):
            eventually("the second handler", lambda: len(ledger.read(self.new)) == 2)
        self.assertEqual([expired.reason, ledger.read(self.new)[1][0]], ["expired", "expired"])

    @rows("link_error")
    def test_error_callback(self):
        old.act.apply_async([self.old, "KeyError"], link_error=old.on_error.s())
        client.workflows.enqueue(
            rowlock.Graph("g", on_failure=new.act.new(self.new, 1)).add("a", new.act.new(self.new, "KeyError"))
        )
        eventually("the callbacks", lambda: self.runs() == (["KeyError", "KeyError"], ["KeyError", 1]))

    @rows("chord(…)")
    def test_chord(self):
        self.assertEqual(celery.chord([old.receive.s(1), old.receive.s(2)])(old.receive.s()).get(WAIT), [1, 2])
        members = ("KeyError", "wait")
        result = celery.chord(old.act.s(self.old, m) for m in members)(old.receive.s().on_error(old.act.si(self.old, "failed")))
        client.batches.enqueue(
            rowlock.NewBatch(on_death=new.act.new(self.new, "failed")), [new.act.new(self.new, m) for m in members]
        )
        eventually("the failures", lambda: result.parent.failed() and "failed" in ledger.read(self.new))
        old.receive.delay(1).get(WAIT)
        self.assertNotIn("failed", ledger.read(self.old))
        self.open_gates()
        eventually("Celery's callback", lambda: "failed" in ledger.read(self.old))

    @rows("beat_schedule")
    def test_beat(self):
        for name, overlap in (("skipping", None), ("allowing", "allow")):
            rowlock.schedule(name, "@every 1s", rowlock.NewTask(name, None, {"queue": "ticks"}), on_overlap=overlap)
        self.assertEqual(list(client.schedules.list()), [])
        rowlock.apply_schedules()
        with running(*CELERY, "beat", "--schedule", f"{directory}/beat"):
            eventually("three ticks", lambda: min(queued("ticks"), len(list(client.list(kind="allowing")))) >= 3)
        self.assertEqual(len(list(client.list(kind="skipping"))), 1)

    @rows("crontab(hour=2, minute=30)")
    def test_crontab(self):
        start = datetime(2060, 3, 1, 12, tzinfo=old.app.timezone)

        def before(**fields):
            return start + crontab(app=old.app, nowfun=lambda: start, **fields).remaining_estimate(start)

        def after(expression):
            options = {"in_zone": old.app.conf.timezone, "starting_at": start, "preview_only": True}
            return client.schedules.put("preview", expression, new.hooked.new(), **options).next_times[0]

        self.assertEqual(before(hour=2, minute=30), after("30 2 * * *"))
        self.assertEqual(before(hour=0, minute=0, day_of_month=13, day_of_week="fri"), after("0 0 13 * &fri"))
        self.assertLess(after("0 0 13 * fri"), after("0 0 13 * &fri"))

    @rows("celery worker -Q mail -c 4")
    def test_shutdown(self):
        result = old.act.apply_async([self.old, "wait"], queue=self.queue)
        receipt = new.act.options(queue=self.queue).enqueue(self.new, "wait")
        with running(*CELERY_WORKER, "-Q", self.queue) as before:
            with running(*WORKER, "--queues", self.queue):
                self.await_runs()
                before.terminate()
            self.assertEqual((before.poll(), receipt.state()), (None, "pending"))
            self.open_gates()
            result.get(WAIT)
        server.run(new.act.options(queue=self.queue))
        self.assertEqual(self.runs(), (["wait"], ["wait", "wait"]))

    @rows("--max-tasks-per-child, --max-memory-per-child")
    def test_recycling(self):
        for flag, unit in (("--max-tasks-per-child", ""), ("--max-memory-per-child", "KiB")):
            with running(*CELERY_WORKER, "-Q", self.queue, flag, "1"), running(*WORKER, "--queues", self.queue, flag, f"1{unit}"):
                self.assertNotEqual(*(old.act.apply_async([self.old, "pid"], queue=self.queue).get(WAIT) for _ in range(2)))
                self.assertNotEqual(*(new.act.options(queue=self.queue).enqueue(self.new, "pid").result(WAIT) for _ in range(2)))
        with running(*WORKER, "--max-memory-per-child", "1") as worker:
            self.assertEqual(worker.wait(WAIT), 2)

    @rows("task_prerun, task_postrun", "worker_process_init")
    def test_worker_hooks(self):
        old.hooked.delay().get(WAIT)
        eventually("both signals", lambda: len(ledger.read("old/around")) == 2)
        self.assertEqual(self.failure(new.hooked.enqueue()).error_type, "KeyError")
        with running(*WORKER, "--on-start", f"{new.__name__}:start") as worker:
            self.assertEqual(worker.wait(WAIT), 1)
        self.assertTrue(ledger.read("old/start") and ledger.read("new/start"))

    @rows("before_task_publish, after_task_publish")
    def test_enqueue_hooks(self):
        def fail(*_, **__):
            raise KeyError

        self.addCleanup(rowlock.hooks.remove, rowlock.after_enqueue(fail))
        for signal in (signals.before_task_publish, signals.after_task_publish):
            self.addCleanup(signal.disconnect, signal.connect(fail))
        with self.assertLogs(level="ERROR") as logs:
            self.assertEqual(old.act.delay(self.old, 1).get(WAIT), new.act.enqueue(self.new, 1).result(WAIT))
        self.assertEqual(len(logs.records), 3)
        rowlock.before_enqueue(fail)
        self.assertRaises(KeyError, new.act.enqueue, self.new, 1)

    @rows("task_always_eager")
    def test_eager(self):
        old.app.conf.task_always_eager = True
        self.addCleanup(old.app.conf.update, task_always_eager=False)
        self.addCleanup(rowlock.use_client, rowlock.use_client(rowlock.Client(eager=True)))
        old.nest.delay(self.old)
        new.nest.enqueue(self.new)
        self.assertEqual(self.runs(), (["inner", "outer"], ["outer", "inner"]))

    @rows("Sentry's CeleryIntegration")
    def test_sentry(self):
        reported = []

        class Recorder(sentry_sdk.Transport):
            def capture_envelope(self, envelope):
                if event := envelope.get_event():
                    reported.append(event["exception"]["values"][-1]["mechanism"]["type"])

        self.addCleanup(sentry_sdk.get_global_scope().set_client, None)
        for integrations, want in (([], ["celery", "logging"]), ([RowlockIntegration()], ["celery", "rowlock", "rowlock"])):
            reported.clear()
            sentry_sdk.init(
                dsn="http://key@127.0.0.1:1/1",
                transport=Recorder,
                integrations=integrations,
                disabled_integrations=[DjangoIntegration()],
            )
            old.act.apply([self.old, "KeyError"])
            with redirect_stderr(io.StringIO()), Server() as own:
                own.work(new.act)
                new.act.options(max_attempts=3, backoff=[0.01]).enqueue(self.new, "KeyError").wait(WAIT)
            self.assertEqual(reported, want)
