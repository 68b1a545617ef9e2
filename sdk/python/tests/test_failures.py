"""Which failures are retried, and the callbacks that they start."""

from unittest import mock

import rowlock
from rowlock import Graph, InvalidError, NewBatch, NewTask, _control, current_task, task
from tests.application import Case, labels, throw


async def athrow(name: str) -> None:
    throw(name)


class Outcomes(Case):
    @mock.patch.object(_control, "ARGUMENT_WAIT", 0)
    def test_retry_on(self):
        listed = self.task(throw, retry_on=(ConnectionError, EOFError))
        decided = self.task(athrow, retry_on=lambda e: "key" in e.args)
        self.start(listed, decided)
        for new, attempts in [
            (listed.new("listed"), 2),
            (listed.new("other"), 1),
            (listed.new("after"), 2),
            (listed.options(timeout=0.05).new("timeout"), 2),
            (NewTask("throw", {"name": "other", "for_a_newer_worker": 1}, listed.default_options), 2),
            (decided.new("other"), 2),
            (decided.new("listed"), 1),
        ]:
            with self.subTest(new):
                info = self.client.enqueue(new).wait(60)
                self.assertEqual((info.state, info.attempt), ("dead_letter", attempts))
                self.assertEqual("retry_on does not include it" in info.errors[-1].message, attempts == 1)
        self.assertRaisesRegex(InvalidError, "retry_on is", task(retry_on=["KeyError"]), throw)

    def test_the_log_says_why_a_task_is_not_retried(self):
        listed = self.task(throw, retry_on=ConnectionError)
        self.start(listed)
        with self.assertLogs("rowlock.worker", "ERROR") as logs:
            listed.enqueue("other").wait(60)
        self.assertIn("attempt 1 of 2: it is not retried, because retry_on does not include it", logs.records[0].getMessage())

    def test_a_result_that_cannot_be_stored_says_that_the_work_is_done(self):
        class Broken(dict):
            def items(self):
                raise RuntimeError("no items")

        @self.task
        def odd(n: int):
            return [object(), "x" * (1 << 20), Broken(a=1)][n]

        self.start(odd)
        for n in range(3):
            info = odd.enqueue(n).wait(60)
            self.assertEqual(info.attempt, 1)
            self.assertRegex(info.errors[0].message, "^the handler finished its work, but the result of odd ")

    def test_a_callback_when_any_member_fails(self):
        good, bad = self.task(labels), self.task(throw, max_attempts=1)

        @self.task
        def alert() -> bool:
            return any(self.client.list(batch_id=current_task().callback_of, states="dead_letter"))

        def graph(*members):
            tasks = {f"t{n}": new for n, new in enumerate(members)}
            return self.client.workflows.enqueue(Graph(tasks=tasks, on_failure=alert.new())).batch_id

        def batch(*members):
            return self.client.batches.enqueue(NewBatch(on_death=alert.new()), members).batch_id

        self.start(good, bad, alert)
        for group in (graph, batch):
            self.assertEqual(self.client.batches.wait(group(good.new(), good.new()), 60).on_death.state, "never")
            for members in ([good.new(), bad.new("other")], [bad.new("other"), bad.new("other"), good.new()]):
                self.assertTrue(self.client.result(self.client.batches.wait(group(*members), 60).on_death.task_id, 60))
        self.assertEqual(len(list(self.client.list(queue=self.queue, kind="alert", states="completed"))), 4)

    def test_a_batch_with_a_refused_member_does_not_succeed(self):
        t = self.task(labels, unique="same")
        with self.assertRaises(rowlock.PartialError) as raised:
            self.client.batches.enqueue(NewBatch(on_success=t.new()), [t.new(), t.new()])
        self.assertEqual(self.client.batches.get(self.client.get(raised.exception.receipts[0].id).batch_id).state, "open")
