"""A Django project with a worker started by its management command."""

import asyncio
import contextvars
import json
import os
import subprocess
import sys
import tempfile
import unittest
from datetime import timedelta
from pathlib import Path

import django
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, transaction
from django.test import TestCase, override_settings
from django.utils import timezone

import rowlock
from rowlock import steps
from rowlock.django import enqueue_on_commit
from tests.conformance import eventually
from tests.server import Server

PROJECT = Path(__file__).with_name("project")
MANAGE = [sys.executable, str(PROJECT / "manage.py")]

WITH_FAILURE_HANDLERS = """
import rowlock
from django.conf import settings

settings.configure(ROWLOCK_IMPORTS=["__main__"])
local = rowlock.failure_handler(kind="local")(lambda failure: None)
elsewhere = rowlock.failure_handler(kind="elsewhere", queue="ops")(lambda failure: None)
charge = rowlock.task(kind="charge", queue="billing", on_failure=local)(lambda: None)

from rowlock.django.app import worker
print(*worker.queues)
"""


def setUpModule():
    server, directory = Server(), tempfile.TemporaryDirectory()
    unittest.addModuleCleanup(server.remove)
    unittest.addModuleCleanup(directory.cleanup)
    os.environ.update(ROWLOCK_URL=server.address, SHOP_DATABASE=f"{directory.name}/db", PYTHONPATH=str(PROJECT.parents[1]))
    sys.path.insert(0, str(PROJECT))
    # The worker gets the settings from manage.py, and runs outside the project directory.
    worker = subprocess.Popen([*MANAGE, "rowlock_worker", "--concurrency", "4", "--processes", "2"], cwd=directory.name)
    unittest.addModuleCleanup(stop, worker)
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    django.setup()
    with connection.schema_editor() as editor:
        editor.create_model(django.apps.apps.get_model("orders.Order"))


def stop(worker):
    worker.terminate()
    assert worker.wait(60) == 0


def new_order(customer):
    return django.apps.apps.get_model("orders.Order").objects.create(customer=customer).pk


class Commands(unittest.TestCase):
    def test_the_worker_discovers_the_tasks_of_apps(self):
        self.assertEqual(
            rowlock.default_client().enqueue("confirm", {"order": new_order("ada")}, queue="orders").result(60), "confirmed to ada"
        )

    def test_a_failure_handler_adds_only_its_own_queue(self):
        self.assertEqual(subprocess.check_output([sys.executable, "-c", WITH_FAILURE_HANDLERS], text=True), "billing ops\n")

    def test_the_help_lists_the_options_of_the_worker_and_of_django(self):
        text = subprocess.check_output([*MANAGE, "rowlock_worker", "--help"], text=True)
        self.assertRegex(text, r"(?s)--settings SETTINGS  .*--max-tasks-per-child N")

    def test_schedules(self):
        self.assertEqual(subprocess.check_output([*MANAGE, "rowlock_schedules"], text=True), "shop-digest: applied\n")
        client = rowlock.default_client()
        self.assertGreater(client.result(client.schedules.trigger("shop-digest").task_id, 60), 2000)

    def test_enqueue_on_commit(self):
        from shop.orders.tasks import confirm

        with rowlock.testing.memory() as tasks:
            for order in (1, 2):
                with transaction.atomic():
                    enqueue_on_commit(confirm.new(order))
                    self.assertEqual(len(tasks.enqueued()), order - 1)
                    transaction.set_rollback(order == 2)
            tasks.assert_enqueued(confirm, times=1)

    def test_enqueue_on_commit_keeps_the_request_id_and_the_context(self):
        from shop.orders.tasks import confirm

        tenant = contextvars.ContextVar("tenant")
        rowlock.before_enqueue(hook := lambda task: task.with_labels({"tenant": tenant.get()}))
        self.addCleanup(rowlock.hooks.remove, hook)
        with rowlock.testing.memory() as tasks, transaction.atomic():
            tenant.set("ada")
            for _ in range(2):
                enqueue_on_commit(confirm.options(request_id="once").new(1))
            tenant.set("bob")
        self.assertEqual(tasks.assert_enqueued(confirm, times=1).labels, {"tenant": "ada"})

    def test_the_outbox_refuses_sqlite(self):
        self.assertRaisesRegex(rowlock.InvalidError, "needs PostgreSQL", rowlock.outbox.enqueue, connection, rowlock.NewTask("job"))

    def test_eager_mode_waits_for_the_commit(self):
        from shop.orders.tasks import confirm

        with override_settings(ROWLOCK_EAGER=True):
            client = rowlock.default_client()
            with transaction.atomic():
                enqueue_on_commit(confirm.new(new_order("ada")))
                rowlock.outbox.enqueue(connection, confirm.new(new_order("bob")))
                self.assertEqual(list(client.list(kind="confirm", states="completed")), [])
            results = [t.decode_result() for t in client.list(kind="confirm", states="completed")]
        self.assertEqual((results, rowlock.default_client().eager), (["confirmed to ada", "confirmed to bob"], False))

    def test_eager_tasks_end_with_override_settings(self):
        started = []

        @rowlock.task
        def background():
            started.append(True)
            eventually("the block is ending", lambda: not hasattr(django.conf.settings, "ROWLOCK_EAGER"))
            background.enqueue()

        @rowlock.task(unique="key", unique_for="1h")
        def begin():
            background.options(delay=0.01).enqueue()

        for _ in range(2):
            started.clear()
            with override_settings(ROWLOCK_EAGER=True):
                client = rowlock.default_client()
                begin.enqueue()
                eventually("a task runs in the background", lambda: started)
            self.assertEqual(list(client.list()), [])
        self.assertEqual(list(rowlock.default_client().list(kind="background")), [])


class StepsInTransactions(unittest.TestCase):
    def outcome(self, handler):
        return rowlock.testing.run(rowlock.task(handler).new())

    def test_work_that_could_roll_back_is_not_recorded(self):
        def writes():
            with transaction.atomic():
                steps.run("create", new_order, "rolled back")
                steps.sleep("nap", 1)

        def saves():
            cursor = steps.checkpoint("cursor", 0)
            with transaction.atomic():
                cursor.save(new_order("rolled back"))

        for handler in (writes, saves):
            outcome = self.outcome(handler)
            self.assertEqual((outcome.state, "inside transaction.atomic" in outcome.error), ("permanent", True))

    def test_safe_uses(self):
        orders = django.apps.apps.get_model("orders.Order").objects.filter(customer="safe")

        def safe():
            steps.run("create", transaction.atomic(new_order), "safe")
            with transaction.atomic():
                count = steps.run("count", orders.count)
                orders.delete()
            return count

        self.assertEqual(self.outcome(safe).result, b"1")
        blocks = TestCase._enter_atomics()
        self.addCleanup(TestCase._rollback_atomics, blocks)
        self.assertEqual(self.outcome(safe).result, b"1")


@unittest.skipIf(django.VERSION < (6, 0), "newest Django only")
class Backend(unittest.TestCase):
    def setUp(self):
        from shop import jobs

        self.jobs, self.client = jobs, rowlock.default_client()

    def finish(self, result):
        self.assertEqual((result.status, result.attempts), ("READY", 0))
        self.client.wait(result.id, 60)
        result.refresh()
        return result

    def signals(self, result):
        return Path(f"{os.environ['SHOP_DATABASE']}-{result.id}").read_text().split()

    def test_success(self):
        result = self.finish(self.jobs.add.using(queue_name="reports", priority=7).enqueue(1, 2, start=3))
        self.assertEqual((result.status, result.return_value, result.attempts, result.errors), ("SUCCESSFUL", 6, 1, []))
        self.assertTrue(result.enqueued_at <= result.started_at <= result.finished_at)
        fetched = self.jobs.add.get_result(result.id)
        self.assertEqual((fetched.args, fetched.kwargs, fetched.task), ([1, 2], {"start": 3}, result.task))
        self.assertEqual(self.signals(result), ["RUNNING", "SUCCESSFUL"])

    def test_steps(self):
        result = self.jobs.approved_order.enqueue("eve")
        eventually("it waits", lambda: self.client.get(result.id).reason == "waiting_for_signal")
        self.client.signal(result.id, "approval", True)
        result = self.finish(result)
        self.assertEqual((result.return_value, result.attempts), ([1, "eve", True], 1))
        self.assertEqual(self.signals(result), ["RUNNING", "RUNNING", "SUCCESSFUL"])

    def test_an_argument_of_a_newer_version_postpones_the_task(self):
        for kind in ("echo", "customer_of", "decorated"):
            for args, kwargs in (([1], {"language": "de"}), ([1, "de"], {})):
                with self.subTest(kind, args=args):
                    ident = self.client.enqueue(f"shop.jobs.{kind}", {"args": args, "kwargs": kwargs}, max_attempts=1).id
                    t = eventually(
                        "it has run", lambda i=ident: (t := self.client.get(i)).state not in ("pending", "running") and t
                    )
                    self.client.cancel(ident)
                    self.assertEqual((t.state, t.attempt), ("scheduled", 0))
                    self.assertIn(f"has no argument {'language' if kwargs else 'at position 2'}", t.progress.message)

    def test_a_type_error_of_the_function_is_a_failure(self):
        self.assertIs(self.finish(self.jobs.decorated.enqueue(1)).errors[0].exception_class, TypeError)

    def test_a_hidden_journal_error_is_reported_as_a_failure(self):
        result = self.finish(self.jobs.hides_a_journal_error.enqueue())
        self.assertEqual((result.status, self.signals(result)), ("FAILED", ["RUNNING", "FAILED", "Permanent"]))

    def test_async(self):
        result = self.finish(asyncio.run(self.jobs.customer_of.aenqueue(new_order("bob"))))
        self.assertEqual(result.return_value, "bob")
        self.assertEqual(self.signals(result), ["RUNNING", "SUCCESSFUL"])

    def test_a_failure_is_final_by_default(self):
        result = self.finish(self.jobs.reserve.enqueue())
        self.assertEqual((result.status, result.attempts), ("FAILED", 1))
        self.assertIs(result.errors[0].exception_class, self.jobs.OutOfStock)
        self.assertRegex(result.errors[0].traceback, r"(?s)no tea.*reserve \(jobs.py")
        self.assertEqual(self.signals(result), ["RUNNING", "FAILED", "OutOfStock"])

    def test_receivers_see_the_exception_of_an_async_task(self):
        self.assertEqual(self.signals(self.finish(self.jobs.reserve_async.enqueue())), ["RUNNING", "FAILED", "OutOfStock"])

    def test_a_task_of_another_backend_is_sent_with_using(self):
        result = self.finish(self.jobs.not_moved.using(backend="default").enqueue())
        self.assertEqual(
            (result.return_value, result.backend, self.signals(result)), ("moved", "default", ["RUNNING", "SUCCESSFUL"])
        )

    def test_a_fetched_result_equals_the_enqueued_one(self):
        for use_tz in (True, False):
            with override_settings(USE_TZ=use_tz):
                result = self.jobs.add.using(run_after=timezone.now() + timedelta(days=1)).enqueue(1)
                self.assertEqual(self.jobs.add.get_result(result.id), result)

    def test_a_task_that_exits(self):
        result = self.finish(self.jobs.leave.enqueue())
        self.assertEqual(
            (result.errors[0].exception_class, self.signals(result)), (SystemExit, ["RUNNING", "FAILED", "SystemExit"])
        )
        self.assertRegex(result.errors[0].traceback, r"(?s)sys.exit\(3\).*\nSystemExit: 3\n\Z")

    def test_what_is_not_retried(self):
        for problem, errors in (("listed", [KeyError] * 2), ("other", [ValueError]), ("result", [TypeError])):
            result = self.finish(self.jobs.picky.enqueue(problem))
            self.assertEqual([error.exception_class for error in result.errors], errors)
            self.assertEqual(self.signals(result), ["RUNNING"] * len(errors) + ["FAILED", errors[0].__name__])
        self.assertIn("the handler finished its work, but its result cannot be stored", result.errors[0].traceback)

    def test_hooks_and_eager_mode(self):
        seen = []
        rowlock.after_enqueue(hook := lambda task, task_id: seen.append((task.kind, task_id)))
        self.addCleanup(rowlock.hooks.remove, hook)
        with override_settings(ROWLOCK_EAGER=True), self.assertLogs("django.tasks", "DEBUG") as logs:
            result = self.jobs.add.enqueue(1, 2)
            self.assertRegex(" ".join(logs.output), "enqueued.*RUNNING.*SUCCESSFUL")
            self.assertTrue(result.enqueued_at <= result.started_at <= result.finished_at)
            self.assertEqual((result.return_value, seen), (3, [("shop.jobs.add", result.id)]))

    def test_retries_and_context(self):
        result = self.finish(self.jobs.flaky.enqueue())
        self.assertEqual((result.return_value, result.attempts), ([3, result.id], 3))
        self.assertEqual([error.exception_class for error in result.errors], [KeyError, KeyError])
        self.assertEqual(self.signals(result), ["RUNNING"] * 3 + ["SUCCESSFUL"])

    def test_run_after_and_priority(self):
        later = timezone.now() + timedelta(days=1)
        for priority, want in ((-100, 0), (-1, 4), (0, 5), (1, 6), (100, 9)):
            result = self.jobs.add.using(run_after=later, priority=priority).enqueue()
            info = self.client.get(result.id)
            self.assertEqual((info.state, info.priority), ("scheduled", want))
            self.assertAlmostEqual(info.run_at, later, delta=timedelta(milliseconds=1))
        self.assertEqual(self.jobs.add.get_result(result.id).task.run_after, later)

    def test_run_after_replaces_a_default_delay(self):
        from rowlock.django.backend import RowlockBackend

        later = timezone.now() + timedelta(days=1)
        result = RowlockBackend("default", {"OPTIONS": {"delay": 60}}).enqueue(self.jobs.add.using(run_after=later), (), {})
        self.assertAlmostEqual(self.client.get(result.id).run_at, later, delta=timedelta(milliseconds=1))

    def test_invalid_calls_are_refused(self):
        from django.tasks.exceptions import TaskResultDoesNotExist

        from rowlock.django.backend import RowlockBackend

        for error, call in [
            (TypeError, lambda: self.jobs.add.enqueue(timezone.now())),
            (TypeError, lambda: self.jobs.reserve.enqueue(1)),
            (TaskResultDoesNotExist, lambda: self.jobs.add.get_result("0000000000ZZZ")),
            (TaskResultDoesNotExist, lambda: self.jobs.add.get_result("not an ID")),
            (TaskResultDoesNotExist, lambda: self.jobs.add.get_result(self.client.enqueue("os.system").id)),
            (ImproperlyConfigured, lambda: RowlockBackend("x", {"OPTIONS": {"retries": 3}})),
        ]:
            with self.subTest(error), self.assertRaises(error):
                call()

    def test_values_are_those_of_the_immediate_backend(self):
        from tests import corpus

        extras = [float("nan"), [float("-inf")], "\ud800", b"text", range(2), {True: 1}, {(1,): 2}, object()]
        pairs = []
        with self.assertNoLogs("rowlock", "WARNING"):
            for value in corpus.VALUES + corpus.LOSSY + extras:
                if isinstance(value, dict) and {1, "1"} <= value.keys():  # JSON has only one of these keys
                    self.assertRaises(rowlock.InvalidError, self.jobs.echo.enqueue, value)
                    continue
                try:
                    want = self.jobs.echo.using(backend="immediate").enqueue(value).return_value
                except (TypeError, ValueError) as e:
                    self.assertRaises(type(e), self.jobs.echo.enqueue, value)
                else:
                    pairs.append((self.jobs.echo.enqueue(value), want))
        self.assertGreater(len(pairs), 50)
        for result, want in pairs:
            self.client.wait(result.id, 60)
            result.refresh()
            self.assertEqual(json.dumps(result.return_value), json.dumps(json.loads(json.dumps(want))))

    def test_a_result_with_keys_that_collide_is_dropped(self):
        from rowlock.django import _json

        self.assertEqual(_json.result([{1: "a", "1": "b"}]), rowlock._values.DROPPED)
        self.assertEqual(_json.result({1: float("nan")}), b'{"1":NaN}')

    def test_keys_keep_their_types(self):
        seen, value = [], {7: {None: [1.5]}, "8": {True: 1}}
        with rowlock.testing.memory() as tasks:
            from django.tasks.signals import task_started

            task_started.connect(receiver := lambda task_result, **_: seen.append((task_result.args, task_result.kwargs)))
            self.addCleanup(task_started.disconnect, receiver)
            result = self.jobs.echo.enqueue(value)
            self.jobs.echo.enqueue(value=value)
            tasks.run()
            self.assertEqual(seen, [([value], {}), ([], {"value": value})])
            self.assertEqual(self.jobs.echo.get_result(result.id).args, [value])

    def test_in_memory(self):
        from django.tasks.signals import task_enqueued

        seen = []
        task_enqueued.connect(receiver := lambda task_result, **_: seen.append(task_result.id))
        self.addCleanup(task_enqueued.disconnect, receiver)
        with rowlock.testing.memory() as tasks:
            result = self.jobs.add.enqueue(1, 2)
            tasks.assert_enqueued(self.jobs.add.module_path, args=[1, 2])
            tasks.run()
            result.refresh()
        self.assertEqual((result.return_value, seen), (3, [result.id]))
