"""The errors of a quota that is full or has used up its rate, and the follow-ups that it accepts."""

from __future__ import annotations

import asyncio
import unittest
from typing import Any

from rowlock import Client, Graph, NewBatch, NewTask, OverloadedError, PartialError, QueueFullError, Worker, task
from rowlock.testing import memory
from tests.command import CommandTest
from tests.server import Server


class Quotas(unittest.TestCase):
    server: Server

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Server()
        cls.addClassCleanup(cls.server.remove)

    def limited(self, pattern: str, limits: dict[str, Any]) -> Client:
        client = Client(self.server.address, retry_for=3600)
        self.addCleanup(client.close)
        client.call("PUT", f"/v1/quotas/{pattern}", {"limits": limits})
        return client

    def test_a_full_quota_is_typed_and_not_retried(self) -> None:
        client = self.limited("full.*", {"queues": 1})
        client.enqueue("x", queue="full.a")
        with self.assertRaisesRegex(QueueFullError, r'quota "full\.\*" has 1 of at most 1 queues') as refusal:
            client.enqueue("x", queue="full.b")
        self.assertEqual((refusal.exception.reason, refusal.exception.retry_after), ("quota_exceeded", 0))

        with self.assertRaises(PartialError) as partial:
            client.enqueue_many(NewTask("x", None, {"queue": queue}) for queue in ("full.b", "other"))
        refused, accepted = partial.exception.receipts
        self.assertIsInstance(refused.error, QueueFullError)
        self.assertEqual(client.get(accepted.id).queue, "other")

    def test_the_client_waits_for_the_rate(self) -> None:
        client = self.limited("paced", {"rate": {"tasks": 1, "per_seconds": 1}})
        ids = [client.enqueue("x", queue="paced").id for _ in range(2)]
        self.assertEqual([t.id for t in client.list(queue="paced")], ids)

    def test_a_rate_that_allows_no_retry_in_time_is_typed(self) -> None:
        self.limited("slow", {"rate": {"tasks": 1, "per_seconds": 3600}}).enqueue("x", queue="slow")
        client = Client(self.server.address, retry_for=2)
        self.addCleanup(client.close)
        with self.assertRaisesRegex(OverloadedError, 'quota "slow" allows 1 tasks') as refusal:
            client.enqueue("x", queue="slow")
        self.assertEqual(refusal.exception.reason, "rate_limited")
        self.assertGreater(refusal.exception.retry_after, 3000)


class FollowUps(CommandTest):
    def run_all_paths(self, client: Client) -> int:
        """Run a handler that adds work in every way under a full quota, and return the number of tasks that it has added."""
        new = NewTask("next", None, {"queue": f"{self.queue}.next"})

        @task
        def stage() -> None:
            client.enqueue(new)
            client.enqueue_many([new, new])
            asyncio.run(client.aenqueue(new))
            graph = Graph("g")
            graph.add("a", new)
            client.workflows.enqueue(graph)
            client.batches.enqueue(NewBatch(on_death=new), [new])

        self.run_task(stage)
        return len(list(self.client.list(queue=f"{self.queue}.next")))

    def run_task(self, handler: Any) -> None:
        receipt = self.enqueue(handler, max_attempts=1)
        Worker([handler], self.client, queues=[self.queue], max_tasks=1, heartbeat_process=False).run()
        ended = self.client.get(receipt.id)
        self.assertEqual(ended.state, "completed", ended.errors)

    def fill_quota(self) -> None:
        self.client.call("PUT", f"/v1/quotas/{self.queue}.*", {"limits": {"memory_bytes": 1}})
        with self.assertRaises(QueueFullError):
            self.client.enqueue("x", queue=f"{self.queue}.next")

    def test_a_handler_adds_to_a_full_quota(self) -> None:
        self.fill_quota()
        self.assertEqual(self.run_all_paths(self.client), 6)

    def test_a_message_starts_a_task_in_a_full_quota(self) -> None:
        @task
        def sender() -> None:
            self.client.send(None, "inbox", start=NewTask("next", None, {"queue": f"{self.queue}.next", "unique": "k"}))

        self.fill_quota()
        self.run_task(sender)

    def test_only_a_member_adds_to_a_closed_batch_in_memory(self) -> None:
        with memory() as m:
            batch = m.client.batches.create(NewBatch())

            @task
            def adder() -> None:
                m.client.enqueue(adder.new(), in_batch=batch.id, delay=3600)

            member = m.client.enqueue(adder.new(), in_batch=batch.id, max_attempts=1)
            stranger = m.client.enqueue(adder.new(), max_attempts=1)
            m.client.batches.close(batch.id)
            m.run()
            self.assertEqual([m.client.get(t.id).state for t in (member, stranger)], ["completed", "dead_letter"])
