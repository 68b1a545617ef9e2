"""Lists of IDs of any length, negative delays, pages and edits."""

import asyncio
from datetime import timedelta
from unittest import mock

import rowlock
from rowlock import Client, NewTask
from tests.command import CommandTest


class BoundToSubject:
    def encode(self, subject, data):
        return subject.encode() + data

    def decode(self, subject, data):
        assert data.startswith(subject.encode())
        return data.removeprefix(subject.encode())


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

    def test_a_page_continues_at_its_cursor(self):
        ids = self.scheduled(3)
        first = self.client.page(queue=self.queue, page_size=2)
        last = self.client.page(queue=self.queue, page_size=2, cursor=first.next_cursor)
        self.assertEqual([[t.id for t in page.tasks] for page in (first, last)], [ids[:2], ids[2:]])
        self.assertEqual(last.next_cursor, "")
        self.assertEqual(self.client.page(queue=self.queue, page_size=1, newest_first=True).tasks[0].id, ids[2])
        self.assertRaises(rowlock.InvalidError, self.client.page, cursor="nonsense")
        self.assertRaisesRegex(rowlock.InvalidError, "page_size must be", self.client.page, page_size=1001)
        self.assertEqual(len(self.client.page(queue=self.queue, page_size=1000).tasks), 3)

    def test_an_edit_keeps_the_run_time_and_the_other_fields(self):
        task_id = self.client.enqueue("job", [1], queue=self.queue, delay="1d").id
        run_at = self.client.get(task_id).run_at
        self.client.edit(task_id, queue="edited", priority=0, timeout="90s")
        got = self.client.get(task_id)
        self.assertEqual((got.queue, got.priority, got.timeout_seconds), ("edited", 0, 90))
        self.assertEqual((got.state, got.run_at, got.payload), ("scheduled", run_at, b"[1]"))
        self.assertRaisesRegex(rowlock.InvalidError, "priority or timeout$", self.client.edit, task_id)
        self.client.cancel(task_id)
        self.assertRaises(rowlock.StateError, self.client.edit, task_id, priority=1)

    def test_an_edit_encodes_the_payload_for_its_kind(self):
        [task_id] = self.scheduled(1)
        with mock.patch.object(self.client, "codec", BoundToSubject()):
            for payload, stored in (({"a": 1}, b'{"a":1}'), (0, b"0"), (NewTask("job", [2]), b"[2]"), (b"", b"")):
                self.client.edit(task_id, payload=payload)
                self.assertEqual(self.client.page(queue=self.queue).tasks[0].payload, stored)
        self.assertRaisesRegex(rowlock.InvalidError, "not 'other'", self.client.edit, task_id, payload=NewTask("other"))
