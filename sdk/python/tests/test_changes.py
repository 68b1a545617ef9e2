"""Lists of IDs of any length, and negative delays."""

import asyncio
from datetime import timedelta

import rowlock
from rowlock import Client, NewTask
from tests.command import CommandTest


class Changes(CommandTest):
    def scheduled(self, count):
        return [r.id for r in self.client.enqueue_many([NewTask("job", None, {"queue": self.queue, "delay": "1d"})] * count)]

    def test_no_id_changes_nothing(self):
        [waiting], c = self.scheduled(1), self.client
        self.assertEqual([c.retry(), c.cancel(), c.delete(), c.reset(), c.move("other"), asyncio.run(c.acancel())], [[]] * 6)
        self.assertRaises(rowlock.InvalidError, c.cancel, queue=self.queue)
        self.assertEqual(c.get(waiting).state, "scheduled")

    def test_a_list_in_place_of_an_id_is_explained(self):
        self.assertRaisesRegex(rowlock.InvalidError, "its own argument", self.client.retry, self.scheduled(2))
        self.assertRaisesRegex(rowlock.InvalidError, r"write \*ids instead", self.client.move, "slow", self.scheduled(2))

    def test_a_watch_takes_an_empty_list_for_no_filter(self):
        with self.client.watch(ids=[], queue=self.queue) as events:
            [waiting] = self.scheduled(1)
            self.assertEqual(next(events).task_id, waiting)

    def test_more_ids_than_one_request_takes(self):
        other, *ids = self.scheduled(1002)
        with self.client.watch(ids=[text.lower().replace("0", "o") for text in ids]) as events:
            self.client.retry(other)
            retried = self.client.retry(*ids)
            self.assertEqual({next(events).task_id for _ in ids}, set(ids))
        for changes in (retried, self.client.move("other", *ids), asyncio.run(self.client.acancel(*ids))):
            self.assertEqual([(c.id, c.error) for c in changes], [(task_id, None) for task_id in ids])
        self.assertIsNotNone(self.client.reset(*ids)[-1].error)  # not raised, although it is alone in its request

    def test_a_failed_request_keeps_the_earlier_results(self):
        ids = self.scheduled(1002)
        address = self.proxy(lambda _, body: (403, b"") if ids[-1].encode() in body else None)
        with Client(address, attempt_timeout=60, retry_for=60) as client, self.assertRaises(rowlock.PartialError) as caught:
            client.delete(*ids)
        self.assertEqual([c.id for c in caught.exception.receipts if c.error], ids[1000:])
        self.assertEqual([t.id for t in self.client.list(queue=self.queue)], ids[1000:])

    def test_a_negative_delay_means_now(self):
        for client in (self.client, rowlock.testing.Memory().client):
            for delay in (-0.5, timedelta(days=-1), "-5s"):
                now, later = (client.enqueue("job", queue=self.queue, delay=d).id for d in (delay, "1d"))
                client.reschedule(later, delay=delay)
                self.assertEqual([client.get(now).state, client.get(later).state], ["pending"] * 2)
            self.assertRaises(rowlock.InvalidError, client.enqueue, "job", timeout=-1)
