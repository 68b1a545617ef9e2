"""The same guarantees under each of Celery's pools."""

import signal

import celery
from celery.exceptions import WorkerLostError

from tests.harness import Case, until

SHORT_SESSIONS = "ttl=4&timeout=60"


class Pool:
    pool = ""
    slots = 2
    can_stop_tasks = False

    def worker(self, *arguments):
        return self.site.worker(*arguments, pool=self.pool, concurrency=self.slots)

    def test_backlog_runs_once_through_a_warm_shutdown(self):
        site = self.new_site()
        names = [str(i) for i in range(300)]
        for name in names:
            site.send("note" if int(name) % 3 else "note_late", name)
        failed = site.send("divide", 1, 0)
        worker = self.worker()
        until(lambda: len(site.ledger()) > 20, "some tasks")
        self.assertEqual(worker.stop(), 0)
        self.assertEqual(site.queue_info()["running"], "0")

        worker = self.worker()
        self.assertIn("ZeroDivisionError", site.wait_for_state(failed, "dead_letter")["errors"][0]["message"])
        site.wait_until_idle()
        self.assertCountEqual(site.ledger(), names)
        self.assertEqual(site.queue_info()["dead_letter"], "1")
        self.assertEqual(site.app.control.ping([worker.name], timeout=60), [{worker.name: {"ok": "pong"}}])

    def test_killed_worker(self):
        for task, runs in (("wait", 1), ("wait_late", 2)):
            with self.subTest(task):
                site = self.new_site(options=SHORT_SESSIONS)
                running = [site.send(task, f"running{i}") for i in range(self.slots)]
                prefetched = site.send("note", "prefetched")
                worker = self.worker()
                until(lambda site=site: len(site.ledger()) == self.slots, "the starts")
                site.wait_for_state(prefetched, "running")
                worker.kill()

                for i in range(self.slots):
                    site.open_gate(f"running{i}")
                self.worker()
                self.assertEqual(site.result(prefetched), "prefetched")
                for i, result in enumerate(running):
                    if task == "wait":
                        self.assertIsInstance(site.result(result), WorkerLostError)
                        self.assertIn("may have finished", str(result.result))
                    site.wait_for_state(result, "dead_letter" if task == "wait" else "completed")
                    self.assertEqual(site.runs(f"running{i}"), runs)

    def test_task_that_outlasts_the_session_runs_once(self):
        site = self.new_site(options=SHORT_SESSIONS)
        self.worker()
        result = site.send("hold_interpreter", "long", 12)
        later = site.send("note", "later")
        task = site.wait_for_state(result, "completed")
        self.assertEqual((site.runs("long"), task["interruptions"], task["errors"]), (1, [], []))
        site.wait_for_state(later, "completed")
        self.assertEqual(site.runs("later"), 1)

    def test_disabled_prefetch_leases_one_task_per_slot(self):
        site = self.new_site(worker_disable_prefetch=True)
        for i in range(self.slots + 3):
            site.send("wait", str(i))
        worker = site.worker(pool=self.pool, concurrency=2)  # the solo pool has one slot nevertheless
        site.wait_for_leases(self.slots)
        site.open_gate("0")
        site.wait_for_run(str(self.slots))
        site.wait_for_leases(self.slots)
        self.assertEqual(worker.log.count("] received"), self.slots + 1)

    def test_lost_session(self):
        site = self.new_site()
        result = site.send("wait_late", "lost")
        worker = site.worker(pool=self.pool, concurrency=1)
        site.wait_for_run("lost")
        self.rowlock("workers", "evict", worker.name, "--yes")
        worker.wait_for_log("has ended on the servers")
        if self.can_stop_tasks:
            site.wait_for_run("lost", 2)
        site.open_gate("lost")
        site.wait_for_state(result, "completed")
        self.assertEqual(site.ledger(), ["lost", "lost"])
        self.assertEqual(worker.stop(), 0)

    def test_drain(self):
        site = self.new_site()
        running = [site.send("wait", f"running{i}") for i in range(self.slots)]
        worker = self.worker()
        until(lambda: len(site.ledger()) == self.slots, "the starts")
        self.rowlock("workers", "drain", worker.name)
        worker.wait_for_log("draining this worker")
        left = site.send("note", "left")
        for i in range(self.slots):
            site.open_gate(f"running{i}")
        self.assertEqual(worker.wait(), 0)
        self.assertEqual([site.stored(result)[0]["state"] for result in running], ["completed"] * self.slots)
        self.assertEqual(site.stored(left)[0]["state"], "pending")
        self.assertNotIn(worker.name, self.rowlock("workers", "list"))


class Prefork(Pool, Case):
    pool = "prefork"
    can_stop_tasks = True

    def test_cold_shutdown_repeats_only_tasks_with_acks_late(self):
        site = self.new_site()
        early, late = site.send("wait", "early"), site.send("wait_late", "late")
        worker = self.worker()
        until(lambda: len(site.app.control.inspect([worker.name], timeout=60).active()[worker.name]) == 2, "the starts")
        worker.stop(signal.SIGQUIT)
        self.assertIn("may have finished", site.wait_for_state(early, "dead_letter")["errors"][0]["message"])
        site.wait_for_state(late, "pending")

    def test_many_prefetched_tasks_are_returned_at_once(self):
        site = self.new_site()
        site.send("wait", "first")
        for i in range(900):
            site.send("note", str(i))
        worker = site.worker("--prefetch-multiplier", "1000")
        until(lambda: worker.log.count("received") == 901, "all tasks to be prefetched")
        site.app.control.cancel_consumer("celery", destination=[worker.name], reply=True, timeout=60)
        site.open_gate("first")
        until(lambda: site.queue_info()["running"] == "0", "the end of all leases")
        site.app.control.add_consumer("other", destination=[worker.name], reply=True, timeout=60)
        self.assertEqual(site.result(site.send("note", "alive", queue="other")), "alive")
        self.assertNotIn("RecursionError", worker.log)
        self.assertEqual(site.queue_info()["pending"], "900")

    def test_replaced_children_leave_the_sessions_alone(self):
        site = self.new_site()
        worker = self.worker("--max-tasks-per-child", "1")
        site.open_gate("retry")
        results = [site.send("retry_once", "retry") for _ in range(3)]
        self.assertEqual([site.result(result) for result in results], [1, 1, 1])
        site.wait_until_idle()
        self.assertEqual(site.runs("retry"), 6)
        self.assertNotIn("has ended on the servers", worker.log)


class Threads(Pool, Case):
    pool = "threads"


class Solo(Pool, Case):
    pool = "solo"
    slots = 1


class Gevent(Pool, Case):
    pool = "gevent"
    can_stop_tasks = celery.VERSION[:2] >= (5, 5)

    def test_time_limit(self):
        site = self.new_site()
        self.worker()
        result = site.send("wait", "limit", time_limit=2)
        self.assertIn("TimeLimitExceeded", site.wait_for_state(result, "dead_letter")["errors"][0]["message"])


class Beat(Case):
    def test_beat_sends_its_tasks(self):
        site = self.new_site(beat_schedule={"tick": {"task": "shop.note", "schedule": 0.5, "args": ["tick"]}})
        beat = site.celery("beat")
        site.worker()
        site.wait_for_run("tick", 3)
        self.assertEqual(beat.stop(), 0)
