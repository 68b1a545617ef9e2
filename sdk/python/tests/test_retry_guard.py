"""The retry guard refuses the same tasks on a server and in memory, and each refusal can be overridden."""

from __future__ import annotations

import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rowlock import (
    Client,
    ConflictError,
    Graph,
    InvalidError,
    NewBatch,
    Permanent,
    StateError,
    current_task,
    steps,
    task,
    testing,
    testserver,
)

declined: set[str] = set()


@task(queue="shop")
def act(name: str) -> None:
    steps.run("look up", lambda: 1)
    if name in declined:
        raise Permanent("declined")


@task(queue="shop")
def decline() -> None:
    raise Permanent("declined")


@task(queue="shop")
def inputs() -> list[object]:
    running = current_task()
    return [running.schedule, str(running.nominal_at), [parent.state for parent in running.parents]]


class Memory(unittest.TestCase):
    @contextmanager
    def cluster(self) -> Iterator[tuple[Client, Callable[[], object]]]:
        """Yield a client, and a function that runs the tasks that are ready."""
        with testing.memory(allow_failures=True) as memory:
            yield memory.client, memory.run

    def setUp(self) -> None:
        cluster = self.cluster()
        self.client, self.work = cluster.__enter__()
        self.addCleanup(cluster.__exit__, None, None, None)
        self.addCleanup(declined.clear)

    def order(self) -> tuple[str, str]:
        graph = Graph().add("charge", act.new("charge")).add("ship", act.new("ship"), after=["charge"])
        ids = self.client.workflows.enqueue(graph).task_ids
        return ids["charge"], ids["ship"]

    def unpaid_order(self) -> tuple[str, str]:
        declined.add("charge")
        charge, ship = self.order()
        self.work()
        self.assertEqual(self.client.wait(ship, 60).reason, "dependency_failed")
        return charge, ship

    def test_an_unpaid_order_is_shipped_only_on_request(self) -> None:
        _, ship = self.unpaid_order()
        self.assertRaisesRegex(StateError, "keep_dependencies=false", self.client.retry, ship)
        self.assertRaises(InvalidError, self.client.retry, ship, keep_dependencies=0)
        self.client.retry(ship, keep_dependencies=False)
        self.assertEqual(self.client.get(ship).state, "pending")

    def test_a_task_waits_for_a_parent_that_is_retried_with_it(self) -> None:
        charge, ship = self.unpaid_order()
        self.client.retry(ship, charge)
        self.assertEqual(self.client.get(ship).state, "blocked")

    def test_a_refunded_order_is_shipped_only_on_request(self) -> None:
        declined.add("ship")
        graph = Graph().add("charge", act.new("charge")).add("ship", act.new("ship"), after="charge")
        graph.add("refund", act.new("refund"), after="charge", after_failure="ship")
        ids = self.client.workflows.enqueue(graph).task_ids
        while self.client.get(ids["refund"]).state != "completed":
            self.work()
        self.assertRaisesRegex(StateError, "keep_dependencies=false", self.client.retry, ids["ship"])
        self.client.retry(ids["ship"], keep_dependencies=False)

    def test_a_workflow_with_a_deleted_dead_letter_is_cancelled(self) -> None:
        charge, ship = self.unpaid_order()
        self.client.delete(charge, ship)
        workflow = self.client.workflows.get(charge)
        self.assertEqual((workflow.state, workflow.counts.deleted), ("cancelled", 2))

    def test_a_copy_does_not_overtake_its_parent(self) -> None:
        charge, ship = self.order()
        self.client.cancel(ship, charge)
        refused, copied = self.client.retry(ship, charge)
        self.assertIn("keep_dependencies=false", str(refused.error))
        self.assertEqual(self.client.get(copied.new_id).state, "pending")
        [forced] = self.client.retry(ship, keep_dependencies=False)
        self.assertEqual(self.client.get(forced.new_id).state, "pending")

    def test_a_completed_task_runs_again_only_on_request(self) -> None:
        ident = self.client.enqueue(act.new("refund")).id
        self.work()
        self.assertRaisesRegex(StateError, "unfinished_only=false", self.client.retry, ident)
        self.assertTrue(self.client.retry(ident, unfinished_only=False)[0].new_id)
        for rewind in (self.client.retry_from_step, self.client.retry_only_step):
            self.assertRaisesRegex(StateError, "unfinished_only=false", rewind, ident, "look up")
            self.assertTrue(rewind(ident, "look up", unfinished_only=False).new_id)

    def run_to_its_end(self, ident: str) -> str:
        while self.client.get(ident).state not in ("completed", "dead_letter"):
            self.work()
        return ident

    def dead_letters(self, mode: str) -> list[str]:
        keyed = decline.options(unique="order-7", unique_mode=mode)
        return [self.run_to_its_end(self.client.enqueue(keyed.new()).id) for _ in range(2)]

    def test_one_task_with_a_unique_key_is_retried_at_a_time(self) -> None:
        first, second = self.dead_letters("reject")
        self.client.retry(first)
        self.assertRaisesRegex(ConflictError, f"task {first} holds its unique key", self.client.retry, second)
        self.run_to_its_end(first)
        self.client.retry(second)
        self.client.retry(first, keep_dependencies=False)

    def test_an_outdated_payload_is_retried_only_on_request(self) -> None:
        old, latest = self.dead_letters("replace")
        refused, retried = self.client.retry(old, latest)
        self.assertEqual((refused.error.reason, retried.error), ("outdated", None))
        self.client.retry(old, keep_dependencies=False)

    def test_a_replaced_task_runs_only_on_request(self) -> None:
        keyed = inputs.options(unique="price", unique_mode="replace")
        old = self.client.enqueue(keyed.new()).id
        self.run_to_its_end(self.client.enqueue(keyed.new()).id)
        self.assertRaisesRegex(StateError, "replaced.*unfinished_only=false", self.client.retry, old)
        self.assertTrue(self.client.retry(old, unfinished_only=False)[0].new_id)

    def test_a_copy_gets_the_inputs_of_its_original(self) -> None:
        self.client.schedules.put("report", "@yearly", inputs.new())
        graph = Graph().add("charge", act.new("charge")).add("join", inputs.new(), after="charge")
        for original in (self.client.workflows.enqueue(graph).task_ids["join"], self.client.schedules.trigger("report").task_id):
            self.run_to_its_end(original)
            copy = self.run_to_its_end(self.client.retry(original, unfinished_only=False)[0].new_id)
            self.assertEqual(self.client.get(copy).result, self.client.get(original).result)

    def test_a_batch_whose_success_is_ruled_out_has_failed(self) -> None:
        batch = self.client.batches.enqueue(NewBatch(on_success=act.new("report")), [act.new("part")])
        self.client.cancel(*batch.task_ids)
        self.assertEqual(self.client.batches.get(batch.batch_id).outcome, "failed")


class OnServer(Memory):
    @contextmanager
    def cluster(self) -> Iterator[tuple[Client, Callable[[], object]]]:
        with testserver.Server() as server:
            yield server.client, lambda: server.run(act, decline, inputs)
