"""What Celery's features and Rowlock's operations do with one prefork worker, which the tests share."""

import json
import threading
from base64 import b64decode, b64encode
from datetime import datetime, timezone
from decimal import Decimal

from celery import chord
from celery.exceptions import NotRegistered, QueueNotFound, TaskRevokedError, TimeLimitExceeded, WorkerLostError
from kombu import Exchange

from tests.harness import PATIENCE, Case, Site, payload, until


class SharedWorker(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.site = Site(cls.addClassCleanup, cls.server.address)
        cls.worker = cls.site.worker("--task-events", concurrency=2, queues="celery,paid,audit,everyone")

    def error(self, result_or_id):
        return self.site.wait_for_state(result_or_id, "dead_letter")["errors"][-1]["message"]

    def enqueue(self, kind, data):
        task = {"queue": self.site.queue, "kind": kind, "payload": b64encode(data).decode()}
        return self.site.post("/v1/tasks", tasks=[task])["results"][0]["task_id"]

    # Celery's features

    def test_task_has_its_name_arguments_and_result(self):
        result = self.site.task("divide").delay(6, b=3)
        self.assertEqual(self.site.result(result), 2)
        task = self.site.wait_for_state(result, "completed")
        self.assertEqual(task["kind"], "shop.divide")
        self.assertEqual((payload(task)["args"], payload(task)["kwargs"]), ([6], {"b": 3}))
        self.assertEqual(json.loads(b64decode(task["result"])), "2.0")

    def test_ignored_result_is_not_stored(self):
        by_name = self.site.app.send_task("shop.note_quietly", ["private"])
        for result in (self.site.send("note_quietly", "private"), self.site.send("note", "private", ignore_result=True), by_name):
            self.assertFalse(self.site.wait_for_state(result, "completed").get("result"))

    def test_values_survive_every_form_of_message(self):
        values = [datetime(2030, 1, 2, tzinfo=timezone.utc), Decimal("1.10"), b"\xff", 2**70, "ü\n"]
        for options in ({}, {"compression": "zlib"}, {"argsrepr": "(hidden)"}):
            with self.subTest(options):
                self.assertEqual(self.site.result(self.site.send("echo", *values, **options)), [values, {}])

    def test_lease_lasts_for_the_run(self):
        result = self.site.send("wait", "lease")
        self.site.wait_for_run("lease")
        self.assertEqual(self.site.stored(result)[0]["state"], "running")
        self.site.open_gate("lease")
        self.site.wait_for_state(result, "completed")

    def test_chain_and_chord(self):
        divide = self.site.task("divide")
        header = [divide.s(8, 2) | divide.s(2), divide.s(9, 3)]
        self.assertEqual(self.site.result(chord(header, app=self.site.app)(self.site.task("total").s())), 5)

    def test_retry_is_a_new_task(self):
        self.site.open_gate("retry")
        result = self.site.send("retry_once", "retry")
        self.assertEqual(self.site.result(result), 1)
        until(lambda: [task["state"] for task in self.site.stored(result)] == ["completed"] * 2, "both tasks")
        self.assertEqual([task["errors"] for task in self.site.stored(result)], [[], []])

    def test_ignore_completes_and_reject_requeues(self):
        self.site.wait_for_state(self.site.send("ignore"), "completed")
        self.site.wait_for_state(self.site.send("requeue_once", "requeue"), "completed")
        self.assertEqual(self.site.runs("requeue"), 2)

    def test_eta_waits_on_the_servers_until_an_operator_runs_it(self):
        result = self.site.send("note", "eta", countdown=3600)
        [task] = self.site.stored(result)
        self.assertEqual(task["state"], "scheduled")
        self.site.post("/v1/tasks:retry", ids=[task["id"]])
        self.assertEqual(self.site.result(result), "eta")

    def test_task_that_expires_before_its_eta_is_cancelled(self):
        result = self.site.send("note", "expired", countdown=3600, expires=0.2)
        self.assertIsInstance(self.site.result(result), TaskRevokedError)
        self.site.wait_for_state(result, "cancelled")
        self.assertEqual(self.site.runs("expired"), 0)

    def test_task_goes_to_every_matching_queue(self):
        orders = Exchange("orders", type="topic")
        result = self.site.send("note", "routed", exchange=orders, routing_key="order.paid")
        self.site.wait_for_run("routed", 2)
        self.assertEqual({task["queue"].partition(".")[2] for task in self.site.stored(result)}, {"paid", "audit"})
        with self.assertRaisesRegex(QueueNotFound, "reaches no queue"):
            self.site.send("note", "unrouted", exchange=orders, routing_key="refund")

    def test_broadcast(self):
        self.site.send("note", "broadcast", queue="everyone")
        self.site.wait_for_run("broadcast")

    def test_control_and_a_new_queue(self):
        control = {"destination": [self.worker.name], "reply": True, "timeout": PATIENCE}
        self.site.app.control.add_consumer("added queue!", **control)
        self.assertEqual(self.site.result(self.site.send("note", "added", queue="added queue!")), "added")
        self.site.app.control.cancel_consumer("added queue!", **control)
        left = self.site.send("note", "left", queue="added queue!")
        self.assertEqual(self.site.result(self.site.send("note", "kept")), "kept")
        self.site.wait_for_state(left, "pending")

    def test_events_reach_a_monitor(self):
        events = []

        def monitor():
            with self.site.app.connection() as connection:
                receiver = self.site.app.events.Receiver(connection, handlers={"*": events.append})
                for _ in receiver.itercapture(timeout=PATIENCE):
                    if any(event["type"] == "task-succeeded" and event["result"] == "'event'" for event in events):
                        return

        thread = threading.Thread(target=monitor, daemon=True)
        thread.start()
        until(lambda: events, "a heartbeat event")
        self.site.send("note", "event")
        thread.join(PATIENCE)
        self.assertFalse(thread.is_alive(), events)

    # Failures

    def test_dead_letter_has_its_traceback_and_can_be_edited(self):
        result = self.site.send("divide", 1, 0)
        self.assertIsInstance(self.site.result(result), ZeroDivisionError)
        self.assertRegex(self.error(result), r"(?s)return a / b.*ZeroDivisionError")
        [task] = self.site.stored(result)
        self.site.post("/v1/tasks:correct", corrections=[{"id": task["id"], "payload_json": payload(task) | {"args": [1, 4]}}])
        self.site.wait_for_state(result, "completed")
        self.assertEqual(self.site.app.AsyncResult(result.id).result, 0.25)

    def test_error_starts_with_the_type_and_the_message(self):
        self.assertRegex(self.error(self.site.send("divide", 1, 0)), r"^ZeroDivisionError: division by zero\nTraceback")
        error = self.error(self.site.send("decline", "ü" * 5000 + " call the bank"))
        self.assertRegex(error, r"^DeclinedError: card declined with 51\nü+ call the bank")

    def test_time_limit(self):
        result = self.site.send("wait", "limit", time_limit=0.5)
        self.assertIsInstance(self.site.result(result), TimeLimitExceeded)
        self.assertIn("TimeLimitExceeded", self.error(result))

    def test_crash_without_acks_late_runs_once(self):
        result = self.site.send("crash", "crash")
        self.assertIsInstance(self.site.result(result), WorkerLostError)
        self.assertRegex(self.error(result), "^WorkerLostError: ")
        self.assertEqual(self.site.runs("crash"), 1)

    def test_crash_loop_ends_after_three_runs(self):
        result = self.site.send("crash_late", "loop", link_error=self.site.task("on_error").s())
        self.assertIn("WorkerLostError", self.error(result))
        self.assertIsInstance(self.site.result(result), WorkerLostError)
        self.site.wait_for_run(f"error {result.id}")
        self.assertEqual(self.site.runs("loop"), 3)

    def test_unknown_and_unreadable_messages_become_dead_letters(self):
        unknown = self.site.app.send_task("shop.missing")
        self.assertIsInstance(self.site.result(unknown), NotRegistered)
        self.assertIn("no task named 'shop.missing'", self.error(unknown))
        self.assertIn("ContentDisallowed", self.error(self.site.send("echo", serializer="pickle")))

        envelope = {"content-type": "application/json", "content-encoding": "utf-8", "properties": {"delivery_info": {}}}
        headers = {"task": "shop.echo", "id": "1"}
        broken = [
            {"headers": headers, "body": b64encode(b"{").decode()},
            {"headers": headers, "body": b64encode(b"[1]").decode()},
            {"headers": headers | {"compression": "application/x-gzip"}, "body": "AAAA"},
            {"headers": {"task": "shop.echo"}, "body": b64encode(b"[[], {}, {}]").decode()},
        ]
        for data in [b"\xff", b"7", b'{"celery": 1}', *(json.dumps({"celery": envelope | part}).encode() for part in broken)]:
            with self.subTest(data):
                self.assertRegex(self.error(self.enqueue("shop.echo", data)), "not a readable|cannot be decoded|cannot read")
        self.assertEqual(self.site.result(self.site.send("note", "alive")), "alive")

    # Rowlock's operations

    def test_schedule_runs_a_celery_task(self):
        self.rowlock(
            "schedule", "put", "daily", self.site.queue, "--cron", "0 0 1 1 *", "--kind", "shop.note", "--payload", '["tick"]'
        )
        self.rowlock("schedule", "trigger", "daily")
        self.site.wait_for_run("tick")
        self.site.wait_for_state(self.enqueue("shop.note", b'{"name": "keyword"}'), "completed")
        self.assertEqual(self.site.runs("keyword"), 1)

    def test_hold_on_a_task_name(self):
        target = {"kind": "shop.note_late"}
        self.site.post(f"/v1/queues/{self.site.queue}:hold", target=target)
        held = self.site.send("note_late", "held")
        self.site.result(self.site.send("note", "not held"))
        self.assertEqual(self.site.stored(held)[0]["state"], "pending")
        self.site.post(f"/v1/queues/{self.site.queue}:lift", target=target)
        self.assertEqual(self.site.result(held), "held")

    def test_cancellation_and_terminate_stop_a_running_task(self):
        cancelled = self.site.send("wait", "cancelled")
        terminated = self.site.send("wait", "terminated")
        for result in (cancelled, terminated):
            until(lambda result=result: self.is_active(result), "the start")
        self.site.post("/v1/tasks:cancel", ids=[self.site.stored(cancelled)[0]["id"]])
        terminated.revoke(terminate=True)
        for result in (cancelled, terminated):
            self.assertIsInstance(self.site.result(result), TaskRevokedError)
            self.site.wait_for_state(result, "cancelled")

    def is_active(self, result):
        active = self.site.app.control.inspect([self.worker.name], timeout=PATIENCE).active()
        return result.id in [task["id"] for task in active[self.worker.name]]

    def test_dead_letters_have_a_retention(self):
        self.assertEqual(self.site.queue_info()["settings"]["dead_letter_retention_seconds"], 14 * 86400)
        self.assertEqual(self.site.queue_info(self.site.bus)["settings"]["retention_seconds"], 60)
