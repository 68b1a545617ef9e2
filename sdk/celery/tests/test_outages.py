"""A worker through a gap in its connection, and through the loss of its session."""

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
            return sum(path.startswith(("/v1/queues/", "/v1/tasks", "/v1/producers")) for path, _ in self.proxy.requests)

        until(lambda: attempts() > 40, "more attempts than Celery's own retries make")
        self.proxy.loses_request = lambda path, body: False
        self.assertEqual((site.result(link), site.result(retry)), ("link", 1))

    def test_worker_without_retries_at_its_start_exits_after_one_probe(self):
        site = self.site_behind_proxy(broker_connection_retry_on_startup=False)
        self.proxy.loses_request = lambda path, body: True
        self.assertEqual(site.start_worker(pool="solo").wait(), 1)
        self.assertEqual({path for path, _ in self.proxy.requests} - {"/healthz"}, {"/v1/whoami"})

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
