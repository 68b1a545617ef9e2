"""A worker through a gap in its connection, and through the loss of its session."""

import signal

from tests.harness import Case, until


class Outages(Case):
    def test_first_link_and_retry_of_a_child_wait_for_the_servers(self):
        site = self.site_behind_proxy(options="timeout=1")
        link = (site.task("wait").s("head") | site.task("note").si("link")).delay()
        retry = site.send("retry_once", "retry")
        site.worker(concurrency=2)
        site.wait_for_run("head")
        site.wait_for_run("retry")

        self.proxy.requests.clear()
        self.proxy.loses_request = lambda path, body: True
        site.open_gate("head")
        site.open_gate("retry")

        def attempts():
            routes = ("/v1/status", "/v1/queues/", "/v1/tasks", "/v1/producers")
            return sum(path.startswith(routes) for path, _ in self.proxy.requests)

        until(lambda: attempts() > 40, "more attempts than Celery's own retries make")
        self.proxy.loses_request = lambda path, body: False
        self.assertEqual((site.result(link), site.result(retry)), ("link", 1))

    def test_worker_without_retries_at_its_start_exits_at_once(self):
        site = self.site_behind_proxy(broker_connection_retry_on_startup=False)
        self.proxy.loses_request = lambda path, body: True
        self.assertEqual(site.start_worker(pool="solo").wait(), 1)
        requests = [path for path, _ in self.proxy.requests if path != "/healthz"]
        self.assertEqual(set(requests), {"/v1/status"})
        self.assertLessEqual(len(requests), 2)  # Celery connects twice

    def test_reconnection_keeps_all_slots_of_a_worker_without_prefetch(self):
        site = self.new_site(worker_disable_prefetch=True)
        worker = site.worker(concurrency=3)
        for name in "ab":
            site.send("wait", name)
            site.wait_for_run(name)
        self.reconnect(worker)

        for name in "ab":
            site.open_gate(name)
        site.wait_until_idle()
        for name in "cdef":
            site.send("wait", name)
        site.wait_for_leases(3)

    def reconnect(self, worker):
        self.site.app.control.broadcast("lose_connection", destination=[worker.name])
        until(lambda: worker.log.count("Connected to rowlock://") == 2, "the reconnection")

    def test_reconnection_keeps_running_leases_until_they_end(self):
        for pool in ("prefork", "threads"):
            with self.subTest(pool):
                site = self.new_site()
                worker = site.worker(pool=pool, concurrency=2)
                running = [site.send("wait", "once", link_error=site.task("on_error").s()), site.send("wait_late", "late")]
                site.wait_for_run("once")
                site.wait_for_run("late")
                prefetched = site.send("note", "prefetched")
                site.wait_for_state(prefetched, "running")
                self.reconnect(worker)
                self.assertEqual([site.stored(result)[0]["state"] for result in running], ["running"] * 2)

                site.open_gate("late")
                site.open_gate("once")
                for result in (*running, prefetched):
                    site.wait_for_state(result, "completed")
                self.assertEqual(worker.stop(), 0)
                self.assertCountEqual(site.ledger(), ["once", "late", "prefetched"])

    def test_shutdown_reports_a_task_from_before_a_reconnection(self):
        for number, state in ((signal.SIGTERM, "completed"), (signal.SIGQUIT, "dead_letter")):
            with self.subTest(state):
                site = self.new_site()
                worker = site.worker()
                result = site.send("wait", "old")
                site.wait_for_run("old")
                self.reconnect(worker)
                worker.process.send_signal(number)
                if state == "completed":
                    worker.wait_for_log("Warm shutdown")
                    site.open_gate("old")
                worker.wait()
                self.assertEqual(site.stored(result)[0]["state"], state)

    def test_cancellation_stops_a_task_after_a_reconnection(self):
        site = self.new_site()
        worker = site.worker()
        result = site.send("wait", "cancelled")
        site.wait_for_run("cancelled")
        self.reconnect(worker)
        site.post("/v1/tasks:cancel", ids=[site.stored(result)[0]["id"]])
        site.wait_for_run(f"revoked {result.id}")

    def test_evicted_task_without_acks_late_does_not_run_again(self):
        site = self.new_site()
        result = site.send("wait", "evicted")
        worker = site.worker()
        site.wait_for_run("evicted")
        self.assertIn("now a dead letter", self.rowlock("workers", "evict", worker.name, "--yes"))
        site.wait_for_state(result, "dead_letter")

        site.open_gate("evicted")
        self.assertEqual(worker.stop(), 0)
        self.assertEqual(site.ledger(), ["evicted"])

    def test_lost_session_stops_a_task_without_announcing_a_retry(self):
        site = self.new_site()
        result = site.send("wait_late", "lost")
        worker = site.worker()
        site.wait_for_run("lost")
        self.rowlock("workers", "evict", worker.name, "--yes")
        site.wait_for_run("lost", 2)
        self.assertEqual(result.state, "PENDING")

        site.open_gate("lost")
        self.assertEqual(site.result(result), "lost")
        self.assertEqual(site.ledger(), ["lost", "lost"])
        self.assertEqual(worker.stop(), 0)
