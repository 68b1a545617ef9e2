"""Circuit breakers, `give_up_after` and `cost`."""

import asyncio
import math
import threading
import unittest
from datetime import datetime, timedelta, timezone

import rowlock.testing
from rowlock import Graph, InvalidError, NewTask, RetryAfter, errors, outbox, steps, task
from rowlock.records import TaskError, TaskInfo
from tests.application import Case
from tests.conformance import eventually

WAIT = 60


@task(give_up_after="1h", cost=40)
def send_code() -> None: ...


@task(max_attempts=1)
def log_in() -> str:
    return steps.spawn("code", send_code).id


def call_service() -> None:
    raise ConnectionError("the service is down")


class Options(Case):
    def test_tasks_keep_the_options_of_their_definition(self):
        self.start(log_in)
        self.client.schedules.put("codes", "@yearly", send_code.new())
        ids = {
            "task": send_code.enqueue().id,
            "child": log_in.enqueue().result(WAIT),
            "workflow": self.client.workflows.enqueue(Graph().add("a", send_code.new())).task_ids["a"],
            "schedule": self.client.schedules.trigger("codes").task_id,
        }
        for source, task_id in ids.items():
            with self.subTest(source):
                info = self.client.get(task_id)
                self.assertEqual((info.give_up_after_seconds, info.cost), (3600, 40))
                self.assertEqual(info.give_up_at, info.enqueued_at + timedelta(hours=1))

    def test_a_task_that_gave_up_reports_its_newest_error(self):
        old = TaskError(datetime(2030, 1, 1, tzinfo=timezone.utc), message="KeyError: old")
        new = TaskError(datetime(2030, 1, 2, tzinfo=timezone.utc), message="OSError: new")
        for reason, of_task, of_steps, want in (
            ("expired", [], [new], new),
            ("expired", [old], [new], new),
            ("expired", [new], [old], new),
            ("poison", [old], [new], old),
        ):
            info = TaskInfo(state="dead_letter", reason=reason, errors=of_task, step_errors=of_steps)
            self.assertIn(want.message, str(errors.TaskFailedError(info)))

    def test_a_retry_delay_that_cannot_be_used_keeps_the_error(self):
        @self.task
        def throttled(delay: str) -> None:
            raise RetryAfter(float(delay), "429 from the mail service")

        self.start(throttled)
        for delay, attempts, why in (("1e12", 1, "100 years"), ("inf", 2, "must be finite")):
            info = throttled.enqueue(delay).wait(WAIT)
            self.assertEqual((info.state, info.attempt), ("dead_letter", attempts))
            self.assertRegex(info.errors[-1].message, f"(?s)429 from the mail service.*{why}")

    def test_an_invalid_value_names_its_range(self):
        invalid = [("cost", cost, "1 to 1,000,000") for cost in (0, -1, 1.5, 2**32, math.nan, True, "many")]
        invalid += [("give_up_after", period, "above 0 and at most 100 years") for period in (0, -1, "-5m", math.inf)]
        for option, value, limits in invalid:
            with self.subTest(option, value=value):
                new = NewTask("x", None, {option: value})
                self.assertRaisesRegex(InvalidError, f"{option} .*{limits}", self.client.enqueue, new)
                self.assertRaisesRegex(InvalidError, f"{option} .*{limits}", outbox.statement, [new])


class Breakers(Case):
    def open_breaker(self, mode):
        self.assertEqual(self.client.queues.set(self.queue, breaker=mode).settings["breaker"], mode)
        failing = self.task(call_service, fair_key="acme", max_attempts=1)
        self.start(failing)
        return [failing.enqueue().wait(WAIT) for _ in range(5)][-1]

    def test_the_breaker_of_a_kind(self):
        queues = self.client.queues
        last = self.open_breaker("kind")

        summary = queues.get(self.queue).open_breakers
        self.assertEqual(summary.count, 1)
        for [breaker] in (summary.first, queues.breakers(self.queue)):
            self.assertEqual((breaker.kind, breaker.fair_key), ("call_service", None))
            self.assertEqual((breaker.task_id, breaker.opened_at), (last.id, last.finished_at))
            self.assertIn("the service is down", breaker.last_error)

        self.assertTrue(queues.lift(self.queue, kind=breaker.kind))
        self.assertIsNone(queues.get(self.queue).open_breakers)

    def test_the_breaker_of_a_key(self):
        queues = self.client.queues
        self.open_breaker("key")

        [key] = queues.keys(self.queue, only="breaker")
        [breaker] = asyncio.run(queues.abreakers(self.queue))
        self.assertEqual((key.breaker.fair_key, breaker.fair_key), ("acme", "acme"))

        self.assertNotIn("breaker", queues.set(self.queue, breaker="off").settings)
        self.assertEqual(queues.breakers(self.queue), [])

    def test_a_retry_that_waits_for_its_hung_call_is_no_success(self):
        response = threading.Event()

        def hang() -> None:
            response.wait()

        def is_snoozed() -> bool:
            info = self.client.get(first.id)
            return info.state == "scheduled" and info.started_at > info.errors[0].at

        self.client.queues.set(self.queue, breaker="kind")
        hanging = self.task(hang, timeout=2)
        self.start(hanging, concurrency=8, grace_period=10 * WAIT)
        self.addCleanup(response.set)
        first = hanging.enqueue()
        eventually("the retry is snoozed", is_snoozed)

        self.client.enqueue_many(hanging.new() for _ in range(4))
        eventually("the breaker opens", lambda: self.client.queues.breakers(self.queue))

    def test_an_invalid_setting_names_the_valid_ones(self):
        self.assertRaisesRegex(InvalidError, "kind.*key", self.client.queues.set, self.queue, breaker="on")


class Refusals(unittest.TestCase):
    def test_the_double_names_the_test_server(self):
        client = rowlock.testing.Memory().client
        client.enqueue("x")
        for call in (lambda: client.queues.set("default", breaker="kind"), lambda: client.queues.breakers("default")):
            self.assertRaisesRegex(NotImplementedError, "rowlock_server", call)
