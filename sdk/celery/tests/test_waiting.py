"""Which tasks wait on the servers, and what purges, quotas and the prefetch limit do to them."""

import json
from base64 import b64encode
from datetime import datetime, timedelta, timezone

from rowlock.errors import QueueFullError

from tests.harness import Case, payload, until


def utc_without_zone(**delay):
    return datetime.now(timezone.utc).replace(tzinfo=None) + timedelta(**delay)


class Eta(Case):
    def test_time_without_a_zone_is_in_utc(self):
        site = self.new_site(timezone="Asia/Tokyo")
        soon, later = datetime(2090, 1, 2, 3), datetime(2091, 1, 1)
        for options in (
            {"eta": soon},
            {"eta": "2090-01-02T03:00:00"},
            {"eta": later.replace(tzinfo=timezone.utc), "expires": soon},
            {"eta": soon, "expires": later.replace(tzinfo=timezone.utc)},
        ):
            with self.subTest(options):
                [task] = site.stored(site.send("note", "", **options))
                self.assertEqual((task["state"], task["run_at"]), ("scheduled", "2090-01-02T03:00:00Z"))

    def test_extreme_times_are_accepted(self):
        site = self.new_site()
        for eta, state in ((datetime.min, "pending"), (datetime.max, "scheduled")):
            [task] = site.stored(site.send("note", "", eta=eta))
            self.assertEqual(task["state"], state)

    def test_task_from_an_older_producer_does_not_run_early(self):
        site = self.new_site()
        [stored] = site.stored(site.send("note", "tomorrow", eta=utc_without_zone(days=1)))
        data = b64encode(json.dumps(payload(stored)).encode()).decode()
        site.post("/v1/tasks", tasks=[{"queue": site.queue, "kind": "shop.note", "payload": data}])  # without run_at
        worker = site.worker()
        until(lambda: "] received" in worker.log, "the task to arrive")
        self.assertEqual(site.result(site.send("note", "now")), "now")
        self.assertEqual(site.ledger(), ["now"])


class Purge(Case):
    def counts(self):
        info = self.site.queue_info()
        return int(info["pending"]), int(info["scheduled"])

    def test_queue_with_workers_keeps_its_future_tasks(self):
        site = self.new_site(worker_prefetch_multiplier=1)
        running = site.send("wait_late", "busy")
        site.worker(pool="threads")
        site.wait_for_run("busy")
        site.send("note", "reminder", countdown=3600)
        for _ in range(5):
            site.send("note", "flood")

        self.assertEqual(site.app.control.purge(), 5)
        self.assertEqual(self.counts(), (0, 1))
        site.open_gate("busy")
        self.assertEqual(site.result(running), "busy")

    def test_queue_without_workers_loses_all_waiting_tasks(self):
        site = self.new_site()
        site.send("note", "reminder", countdown=3600)
        site.send("note", "flood")
        self.assertEqual(site.app.control.purge(), 2)
        until(lambda: self.counts() == (0, 0), "the deletions")


class DisabledPrefetch(Case):
    def test_autoscaling_worker_leases_one_task_per_possible_child(self):
        site = self.new_site(worker_disable_prefetch=True)
        for i in range(8):
            site.send("wait", str(i))
        worker = site.worker("--autoscale", "3,1")
        until(lambda: len(site.ledger()) == 3, "three children")
        site.wait_for_leases(3)

        site.open_gate("0")
        site.wait_for_run("3")
        site.wait_for_leases(3)

        site.app.control.autoscale(4, 1, destination=[worker.name], reply=True, timeout=60)
        site.wait_for_run("4")
        site.wait_for_leases(4)
        self.assertNotIn("Ignoring disable_prefetch", worker.log)
        self.assertTrue(site.app.control.inspect([worker.name], timeout=60).conf()[worker.name]["worker_disable_prefetch"])

    def test_default_worker_replaces_a_task_that_has_started(self):
        site = self.new_site(worker_prefetch_multiplier=1)
        for i in range(3):
            site.send("wait", str(i))
        site.worker(pool="threads")
        site.wait_for_leases(2)


class Quota(Case):
    def test_full_quota_lets_chains_retries_and_control_commands_continue(self):
        for pool in ("prefork", "threads", "gevent"):
            with self.subTest(pool):
                site = self.new_site()
                self.rowlock("quota", "set", site.queue, "--max-memory", "64KiB")
                link = (site.task("wait").s("head") | site.task("note").si("link")).delay()
                retry = site.send("retry_once", "retry")
                worker = site.worker(pool=pool, concurrency=2)
                site.wait_for_run("head")
                site.wait_for_run("retry")
                with self.assertRaises(QueueFullError):
                    for _ in range(10_000):
                        site.send("note", "reminder", countdown=3600)

                self.assertEqual(site.app.control.ping([worker.name], timeout=60), [{worker.name: {"ok": "pong"}}])
                site.open_gate("head")
                site.open_gate("retry")
                self.assertEqual((site.result(link), site.result(retry)), ("link", 1))
                worker.stop()

    def test_task_with_a_timeout_sends_no_follow_ups(self):
        site = self.site_behind_proxy()
        site.post(f"/v1/queues/{site.queue}", settings={"timeout_seconds": 3600})
        site.worker()
        self.assertEqual(site.result((site.task("note").s("head") | site.task("note").si("link")).delay()), "link")
        enqueues = [body for path, body in self.proxy.requests if path == "/v1/tasks"]
        self.assertEqual([b"added_by" in body for body in enqueues], [False, False])
