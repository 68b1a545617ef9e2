"""The errors of a quota that is full or has used up its rate."""

from __future__ import annotations

import unittest
from typing import Any

from rowlock import Client, NewTask, OverloadedError, PartialError, QueueFullError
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
        self.assertEqual([task.id for task in client.list(queue="paced")], ids)

    def test_a_rate_that_allows_no_retry_in_time_is_typed(self) -> None:
        self.limited("slow", {"rate": {"tasks": 1, "per_seconds": 3600}}).enqueue("x", queue="slow")
        client = Client(self.server.address, retry_for=2)
        self.addCleanup(client.close)
        with self.assertRaisesRegex(OverloadedError, 'quota "slow" allows 1 tasks') as refusal:
            client.enqueue("x", queue="slow")
        self.assertEqual(refusal.exception.reason, "rate_limited")
        self.assertGreater(refusal.exception.retry_after, 3000)
