"""Revocations outlast the workers that have heard of them."""

import time

from celery import chord
from celery.exceptions import ChordError, TaskRevokedError
from kombu import Exchange, Queue

from tests.harness import Case, until


class Revocation(Case):
    def test_seven_revocations_hold_after_a_restart(self):
        site = self.new_site()
        note = site.task("note")

        # No worker hears of the first three.
        pending = site.send("note", "pending")
        scheduled = site.send("note", "scheduled", countdown=3600)
        member = note.s("member")
        in_chord = member.freeze()
        callback = chord([member], app=site.app)(site.task("echo").s())
        site.app.control.revoke([pending.id, scheduled.id, in_chord.id])

        # The first worker hears of a prefetched task, a task that retries later, and a link that is not sent yet.
        retrying = site.send("retry_once", "retrying", 3600)
        link = (site.task("wait").s("head") | note.si("link").set(countdown=3600)).delay()
        prefetched = site.send("note", "prefetched")
        worker = site.worker(concurrency=2)
        site.wait_for_run("retrying")
        site.wait_for_run("head")
        site.wait_for_state(prefetched, "running")
        site.app.control.revoke([retrying.id, link.id, prefetched.id])
        site.wait_for_state(prefetched, "cancelled")
        site.open_gate("retrying")
        site.open_gate("head")
        for result in (retrying, link):
            site.wait_for_state(result, "cancelled")
        self.assertEqual(worker.stop(), 0)

        between = site.send("note", "between")
        between.revoke()
        site.worker(pool="solo")
        for result in (pending, scheduled, in_chord, retrying, link, prefetched, between):
            site.wait_for_run(f"revoked {result.id}")
            self.assertIsInstance(site.result(result), TaskRevokedError)
            self.assertEqual(site.stored(result)[-1]["state"], "cancelled")
        self.assertIsInstance(site.result(callback), ChordError)
        site.wait_until_idle()
        self.assertCountEqual([line for line in site.ledger() if not line.startswith("revoked")], ["retrying", "head"])

    def test_expiry_does_not_revoke_another_task_with_the_same_id(self):
        """Otherwise, a token that may only enqueue could revoke tasks."""
        site = self.new_site()
        site.worker()
        site.send("wait", "busy")
        site.wait_for_run("busy")
        site.wait_for_state(site.send("note", "expired", task_id="on-arrival", expires=-1), "cancelled")
        prefetched = site.send("note", "expired", task_id="in-the-worker", expires=2)
        time.sleep(2)  # fixed wait: until it has expired
        site.open_gate("busy")
        site.wait_for_state(prefetched, "cancelled")

        for name in ("on-arrival", "in-the-worker"):
            result = site.send("note", name, task_id=name)
            site.wait_until_idle()
            self.assertEqual(site.stored(result)[-1]["state"], "completed", name)

    def test_full_queue_takes_the_copy(self):
        site = self.new_site()
        site.post(f"/v1/queues/{site.queue}", settings={"max_tasks": 1})
        result = site.send("note", "full")
        result.revoke()
        site.wait_for_state(result, "cancelled")
        tasks = until(lambda: site.client.call("GET", "/v1/tasks", query={"queue": site.queue})["tasks"], "the copy")
        self.assertEqual([task["kind"] for task in tasks], ["celery.revoked"])

    def test_another_prefix_keeps_its_task_with_the_same_id(self):
        other = self.new_site(prefix="shop.eu")
        result = other.send("note", "other")
        for prefix in ("", "shop", "shop.e", "shop.eu.north"):
            self.new_site(prefix=prefix).app.control.revoke(result.id)
            self.assertEqual([task["state"] for task in other.stored(result)], ["pending"], prefix)

    def test_queues_with_dots_are_reached(self):
        for prefix in ("", "dots"):
            site = self.new_site(prefix=prefix)
            site.app.amqp.queues.add(Queue("eu.refunds", Exchange("refunds", type="topic"), routing_key="refund.#"))
            results = [site.send("note", "", queue="eu.mail"), site.send("note", "", exchange="refunds", routing_key="refund.1")]
            del site.app.amqp.queues["eu.mail"]  # another process has not heard of this queue
            site.app.control.revoke([result.id for result in results])
            self.assertEqual([site.stored(result)[0]["state"] for result in results], ["cancelled"] * 2, prefix)
