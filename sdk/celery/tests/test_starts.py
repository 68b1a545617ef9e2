"""A task without acks_late starts only when the servers have stored that, and never runs twice."""

import json

from celery.exceptions import WorkerLostError

from tests.harness import Case, until


def reports_start(path, body):
    if not path.endswith((":exchange", ":heartbeat")):
        return False
    request = json.loads(body)
    return bool(request.get("started")) or any(lease["started"] for lease in request.get("held", ()))


class Starts(Case):
    def test_task_waits_while_the_report_of_its_start_fails(self):
        for pool in ("prefork", "threads"):
            with self.subTest(pool):
                site = self.site_behind_proxy()
                self.proxy.loses_request = reports_start
                result = site.send("note", "gated")
                site.worker(pool=pool)
                until(lambda: sum(reports_start(*request) for request in self.proxy.requests) >= 10, "ten failed reports")
                self.assertEqual(site.runs("gated"), 0)
                self.proxy.loses_request = lambda path, body: False
                site.wait_for_state(result, "completed")
                self.assertEqual(site.runs("gated"), 1)

    def test_one_request_has_a_start_an_outcome_and_the_next_lease(self):
        site = self.site_behind_proxy()
        for i in range(60):
            site.send("note", str(i))
        site.worker(pool="solo")
        site.wait_until_idle()
        starts = [body for path, body in self.proxy.requests if path.endswith(":exchange") and reports_start(path, body)]
        self.assertTrue(any(json.loads(body)["outcomes"] and json.loads(body)["max_tasks"] for body in starts))

    def test_killed_worker(self):
        site = self.new_site(options="ttl=5&timeout=60")
        early, late = site.send("wait", "early"), site.send("wait_late", "late")
        prefetched = site.send("note", "prefetched")
        worker = site.worker(pool="threads", concurrency=2)
        until(lambda: len(site.ledger()) == 2, "the starts")
        site.wait_for_state(prefetched, "running")
        worker.kill()

        site.open_gate("early")
        site.open_gate("late")
        site.worker()
        self.assertEqual((site.result(late), site.result(prefetched)), ("late", "prefetched"))
        self.assertIsInstance(site.result(early), WorkerLostError)
        self.assertIn("may have finished", str(early.result))
        self.assertCountEqual(site.ledger(), ["early", "late", "late", "prefetched"])

        dead_letter = site.wait_for_state(early, "dead_letter")
        site.post("/v1/tasks:retry", ids=[dead_letter["id"]])
        site.wait_for_state(early, "completed")
