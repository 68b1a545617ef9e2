"""`give_up_after` and `cost` without a server."""

import unittest
from datetime import datetime, timezone

from rowlock import Client, Failure, Graph, RetryAfter, Snooze, TaskCancelled, current_task, failure_handler, steps, task, testing

events = []


@task(give_up_after="5m", cost=40)
def nap(seconds: int) -> str:
    try:
        steps.sleep("nap", seconds)
    except TaskCancelled:
        steps.sleep("compensate", 600)
        steps.run("note", events.append, "compensated")
        raise
    return "awake"


@task(give_up_after="5m")
def approval() -> None:
    steps.wait("approved")


@task(give_up_after="5m")
def poll(hold: bool) -> None:
    events.append("polled")
    raise Snooze(120, hold_key=hold)


@task
def long_nap() -> None:
    steps.sleep("nap", "1h")


@task(give_up_after="5m")
def spawner() -> None:
    steps.spawn("child", long_nap).result()


@failure_handler
def report(failure: Failure, fails: bool) -> None:
    events.append((failure.reason, failure.error))


def ending(info):
    return info.state, info.reason


EXPIRED, COMPLETED = ("dead_letter", "expired"), ("completed", "")


class InMemory(unittest.TestCase):
    def setUp(self):
        events.clear()
        block = testing.memory()
        self.tasks = block.__enter__()
        self.addCleanup(block.__exit__, None, None, None)
        self.client = self.tasks.client

    def after(self, duration, receipt):
        self.tasks.advance(duration)
        return ending(self.client.get(receipt.id))

    def test_the_options_are_stored(self):
        nap.options(delay="1h").enqueue(1)
        info = self.tasks.assert_enqueued(nap)
        self.assertEqual((info.cost, info.give_up_after_seconds), (40, 300))
        self.assertAlmostEqual((info.give_up_at - datetime.now(timezone.utc)).total_seconds(), 3900, delta=60)

    def test_a_wait_beyond_the_limit_expires_the_task(self):
        self.assertEqual(nap.options(delay="1h").enqueue(200).result(), "awake")
        for receipt in (nap.enqueue(400), approval.enqueue()):
            self.assertEqual(ending(receipt.wait()), EXPIRED)

    def test_it_expires_at_the_limit_and_not_earlier(self):
        receipt = nap.enqueue(400)
        self.tasks.run()
        self.assertEqual(self.after("4m", receipt), ("scheduled", "sleeping"))
        self.assertEqual(self.after("1m", receipt), EXPIRED)

    def test_snoozes_and_holds_count(self):
        for hold in (False, True):
            events.clear()
            self.assertEqual(ending(poll.enqueue(hold).wait()), EXPIRED)
            self.assertEqual(events, ["polled"] * 3)

    def test_backoffs_and_requested_delays_count(self):
        @task(give_up_after="5m")
        def call(delay: int) -> None:
            raise RetryAfter(delay) if delay else ConnectionError("down")

        for backoff, delay, attempts in (([120], 0, 3), ([1], 120, 3), ([1, 2, 3, 600], 0, 4)):
            info = call.options(backoff=backoff).enqueue(delay).wait()
            self.assertEqual((ending(info), info.attempt), (EXPIRED, attempts))

        info = call.options(backoff=[120], max_attempts=2).enqueue(0).wait()
        self.assertEqual(ending(info), ("dead_letter", "attempts_exhausted"))

    def test_a_running_attempt_may_finish_but_not_wait_again(self):
        @task(give_up_after="5m", on_failure=report)
        def slow(fails: bool) -> None:
            self.tasks.advance("6m")
            self.client.get(current_task().id)
            if fails:
                raise ConnectionError("down")

        self.assertEqual(ending(slow.enqueue(False).wait()), COMPLETED)
        failed = slow.enqueue(True)
        self.assertEqual(self.tasks.run(), 2)
        self.assertEqual(self.client.get(failed.id).attempt, 1)
        [(reason, error)] = events
        self.assertEqual((reason, error.splitlines()[0]), ("expired", "ConnectionError: down"))

    def test_children_continue_without_the_limit(self):
        spawner.enqueue()
        self.tasks.run(delayed=True)
        self.assertEqual([ending(t) for t in self.tasks.enqueued()], [EXPIRED, COMPLETED])

    def test_blocked_time_counts(self):
        self.client.workflows.enqueue(Graph().add("first", long_nap.new()).add("second", nap.new(1), after=["first"]))
        self.tasks.run(delayed=True)
        self.assertEqual([ending(t) for t in self.tasks.enqueued()], [COMPLETED, EXPIRED])

    def test_a_graceful_cancellation_replaces_the_limit(self):
        receipt = nap.enqueue(200)
        self.tasks.run()
        self.client.cancel(receipt.id, grace="1h")
        self.assertEqual((receipt.wait().state, events), ("cancelled", ["compensated"]))

    def test_a_retry_restarts_a_period_that_has_passed(self):
        receipt = nap.enqueue(400)
        receipt.wait()
        self.client.retry(receipt.id)
        self.assertEqual(receipt.result(), "awake")

    def test_a_debounce_restarts_the_period_and_replaces_the_cost(self):
        debounced = nap.options(unique="key", unique_mode="debounce", delay="1m")
        receipt = debounced.enqueue(1)
        self.tasks.advance("4m")
        debounced.options(cost=7).enqueue(1)
        self.assertEqual(self.client.get(receipt.id).cost, 7)
        self.assertEqual([self.after("5m", receipt), self.after("1m", receipt)], [("pending", ""), EXPIRED])

    def test_rescheduling_moves_the_period_only_before_the_first_start(self):
        started = poll.enqueue(False)
        self.tasks.run()
        waiting = nap.enqueue(1)
        for receipt in (started, waiting):
            self.client.reschedule(receipt.id, delay="1h")
        self.assertEqual([self.after("1h", started), self.after(0, waiting)], [EXPIRED, ("pending", "")])


class Elsewhere(unittest.TestCase):
    def test_run_fails_permanently_if_the_task_is_suspended_at_the_limit(self):
        self.assertEqual(testing.run(nap.new(200)).state, "completed")
        for new in (nap.new(400), approval.new(), spawner.new()):
            end = testing.run(new)
            self.assertEqual((end.state, end.error), ("permanent", "the task is a dead letter: expired"))

    def test_eager_mode_enforces_it_in_real_time(self):
        client = Client(eager=True)
        self.assertEqual(client.enqueue(nap.new(0)).result(60), "awake")
        self.assertEqual(ending(client.enqueue(nap.new(3600), give_up_after=0.2).wait(60)), EXPIRED)
