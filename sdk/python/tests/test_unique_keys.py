"""Calls that name a task by its unique key, on a server and in memory."""

from __future__ import annotations

import asyncio
import unittest
from typing import Any

from rowlock import Client, InvalidError, NotFoundError, StateError, Worker, task
from rowlock.testing import Memory
from tests.command import CommandTest

KEY = "reminder/7 é&?"


@task
def remind(n: int) -> int:
    return n


class Rules:
    """What a server and the test double have in common."""

    client: Client
    queue: str

    def run_all(self) -> None:
        raise NotImplementedError

    @property
    def key(self) -> dict[str, Any]:
        return {"queue": self.queue, "unique": KEY}

    def add(self, n: int = 1, **options: Any) -> str:
        return self.client.enqueue(remind.new(n), **self.key, **options).id

    def test_a_key_names_its_task_until_it_is_free(self):
        ident = self.add(delay="1h")
        self.assertEqual(self.client.get(**self.key).decode_payload(), {"n": 1})
        self.client.reschedule(priority=9, **self.key)
        self.assertEqual((self.client.get(ident).state, self.client.get(ident).priority), ("scheduled", 9))
        self.client.reschedule(delay=0, **self.key)
        self.assertEqual(self.client.get(ident).state, "pending")
        self.assertEqual([change.id for change in self.client.cancel(**self.key)], [ident])
        self.assertEqual(self.client.get(ident).state, "cancelled")
        for call in (self.client.get, self.client.wait, self.client.result, self.client.reschedule, self.client.cancel):
            self.assertRaises(NotFoundError, call, **self.key)

    def test_a_finished_task_keeps_its_key_within_the_window(self):
        ident = self.add(7, unique_for="1h")
        self.run_all()
        self.assertEqual((self.client.wait(**self.key).id, self.client.result(timeout=60, **self.key)), (ident, 7))
        self.assertRaises(StateError, self.client.cancel, **self.key)
        self.assertRaises(StateError, self.client.reschedule, delay=1, **self.key)

        async def calls() -> Any:
            return (await self.client.await_task(**self.key)).id, await self.client.aresult(**self.key)

        self.assertEqual(asyncio.run(calls()), (ident, 7))

    def test_asyncio_changes_a_task_by_key_or_id(self):
        ident = self.add()

        async def calls() -> None:
            await self.client.areschedule(delay="1h", **self.key)
            await self.client.areschedule(ident, priority=1)
            found = await self.client.aget(**self.key)
            self.assertEqual((found.id, found.state, found.priority), (ident, "scheduled", 1))
            self.assertEqual([change.id for change in await self.client.acancel(**self.key)], [ident])

        asyncio.run(calls())

    def test_an_empty_or_ambiguous_key_is_refused(self):
        ident = self.add()
        for call in (self.client.get, self.client.wait, self.client.result, self.client.reschedule, self.client.cancel):
            for changes in ({"unique": ""}, {"unique": None}, {"queue": ""}, {"queue": None}):
                self.assertRaises(InvalidError, call, **self.key | changes)
            self.assertRaises(InvalidError, call, ident, **self.key)


class InMemory(Rules, unittest.TestCase):
    def setUp(self):
        self.memory = Memory()
        self.client, self.queue = self.memory.client, "mail"

    def run_all(self) -> None:
        self.memory.run()


class OnAServer(Rules, CommandTest):
    def run_all(self) -> None:
        Worker([remind], self.client, queues=[self.queue], max_tasks=1, heartbeat_process=False).run()

    def test_a_wait_does_not_follow_the_key_to_its_next_task(self):
        first, replaced = self.add(), list[str]()

        def replace_before_polling(path: str, _: bytes) -> None:
            if ":wait" in path and not replaced:
                replaced.append(self.add(unique_mode="replace"))

        with Client(self.proxy(replace_before_polling)) as client:
            ended = client.wait(timeout=60, **self.key)
        self.assertEqual((ended.id, ended.reason), (first, "replaced"))
        self.assertRaises(TimeoutError, self.client.wait, timeout=0, **self.key)

    def test_a_retried_cancellation_spares_the_next_task(self):
        first, later = self.add(), list[str]()

        def lose_the_response(path: str, body: bytes) -> Any:
            if later or not body:
                return None
            self.client.call("POST", path, body)
            later.append(self.add())
            return 502, b""

        with Client(self.proxy(lose_the_response)) as client:
            self.assertEqual([change.id for change in client.cancel(**self.key)], [first])
        self.assertEqual(self.client.get(later[0]).state, "pending")
