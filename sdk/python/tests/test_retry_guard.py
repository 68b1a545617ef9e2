"""The retry guard refuses the same tasks on a server and in memory, and each refusal can be overridden."""

from __future__ import annotations

import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rowlock import Client, Graph, InvalidError, Permanent, StateError, steps, task, testing, testserver

declined: set[str] = set()


@task(queue="shop")
def act(name: str) -> None:
    steps.run("look up", lambda: 1)
    if name in declined:
        raise Permanent("declined")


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


class OnServer(Memory):
    @contextmanager
    def cluster(self) -> Iterator[tuple[Client, Callable[[], object]]]:
        with testserver.Server() as server:
            yield server.client, lambda: server.run(act)
