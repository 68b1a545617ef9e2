"""Workers and producers through failing servers, frozen processes and long waits."""

import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import rowlock
from celery.exceptions import QueueNotFound, WorkerLostError
from kombu import Exchange
from rowlock._level import MIN_LEVEL

from tests.harness import PATIENCE, Case, sdk_server, until


class ThreeMembers(Case):
    @classmethod
    def setUpClass(cls):
        pass  # each test damages a cluster of its own

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        ports = [{name: sdk_server.free_address() for name in ("api", "http", "raft")} for _ in range(3)]
        join = ",".join(member["api"] for member in ports)
        self.members = {}
        for i, member in enumerate(ports):
            flags = [f"--{name}-addr={address}" for name, address in member.items()]
            flags += [f"--data-dir={directory.name}/{i}", f"--node-id=n{i}", f"--join={join}", "--bootstrap-expect=3"]
            process = subprocess.Popen([sdk_server.BINARY, "server", *flags], stderr=subprocess.DEVNULL)
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)
            self.members[f"n{i}"] = process
        self.hosts = ",".join(member["http"] for member in ports)
        self.client = rowlock.Client(self.hosts, retry_for=PATIENCE)
        until(lambda: self.client.call("GET", "/v1/status")["feature_level"] >= MIN_LEVEL, "the cluster")

    def leader(self):
        return self.members[until(lambda: self.client.call("GET", "/v1/status")["leader_id"], "a leader")]

    def test_worker_dies_during_a_change_of_leader(self):
        site = self.new_site(self.hosts, options="ttl=8&timeout=60")
        workers = []
        early = {}
        for pool in ("prefork", "threads", "gevent", "solo"):
            early[pool] = site.send("wait", pool, queue=pool)
            workers.append(site.worker(pool=pool, queues=pool))
            site.wait_for_run(pool)
        late = site.send("wait_late", "late")
        workers.append(site.worker())
        site.wait_for_run("late")

        # The workers die while no leader exists, so the next one knows only the starts that were replicated.
        self.leader().kill()
        for worker in workers:
            worker.kill()
        for name in [*early, "late"]:
            site.open_gate(name)
        site.worker(queues=",".join(["celery", *early]))
        self.assertEqual(site.result(late), "late")
        for result in early.values():
            self.assertIsInstance(site.result(result), WorkerLostError)
        self.assertCountEqual(site.ledger(), [*early, "late", "late"])

    def test_no_task_is_lost_or_repeated_when_the_leader_dies(self):
        site = self.new_site(self.hosts)
        workers = [site.worker(concurrency=2), site.worker(pool="gevent", concurrency=10)]
        sent = []
        stop = threading.Event()

        def produce():
            while not stop.is_set():
                site.send("note", str(len(sent)))
                sent.append(str(len(sent)))

        producer = threading.Thread(target=produce, daemon=True)
        producer.start()
        until(lambda: len(site.ledger()) > 100, "some tasks")
        self.leader().kill()
        count = len(sent)
        until(lambda: len(sent) > count + 100, "tasks after the change of leader")
        stop.set()
        producer.join(PATIENCE)
        site.wait_until_idle()
        self.assertCountEqual(site.ledger(), sent)
        for worker in workers:
            self.assertNotIn("Connection to broker lost", worker.log)


class OneServer(Case):
    def test_outage_is_hidden_from_the_worker(self):
        site = self.new_site(options="ttl=5&timeout=60")
        running = site.send("wait", "running")
        prefetched = site.send("note", "prefetched")
        worker = site.worker()
        site.wait_for_run("running")
        self.server.kill()
        site.open_gate("running")
        site.result(running)
        time.sleep(8)  # fixed wait: the outage outlasts the session's TTL
        self.assertEqual(site.runs("prefetched"), 0)
        self.server.start()
        for result in (running, prefetched):
            site.wait_for_state(result, "completed")
        self.assertEqual(site.ledger(), ["running", "prefetched"])
        self.assertNotIn("Connection to broker lost", worker.log)

    def test_first_link_and_retry_outlast_a_restart_in_every_pool(self):
        site = self.new_site(options="timeout=5")
        results = {}
        for pool in ("prefork", "threads", "gevent", "solo"):
            link, retry = f"{pool}-link", f"{pool}-retry"
            results[link] = (site.task("wait").s(link).set(queue=link) | site.task("note").si("end").set(queue=link)).delay()
            results[retry] = site.send("retry_once", retry, queue=retry)
            site.start_worker(pool=pool, queues=link)
            site.start_worker(pool=pool, queues=retry)
        for name in results:
            site.wait_for_run(name)

        self.server.kill()
        for name in results:
            site.open_gate(name)
        time.sleep(8)  # fixed wait: the outage outlasts the URL's timeout and Celery's own retries
        self.server.start()
        for name, result in results.items():
            self.assertEqual(site.result(result), "end" if name.endswith("link") else 1, name)

    def test_worker_starts_before_the_server(self):
        site = self.new_site()
        self.server.kill()
        worker = site.start_worker()
        worker.wait_for_log("Cannot connect to rowlock://")
        self.server.start()
        self.assertEqual(site.result(site.send("note", "started")), "started")

    def test_frozen_worker(self):
        site = self.new_site(options="ttl=4&timeout=60")
        running = site.send("wait", "running")
        prefetched = site.send("note", "prefetched")
        frozen = site.worker()
        site.wait_for_run("running")
        site.wait_for_state(prefetched, "running")
        frozen.signal_all(signal.SIGSTOP)
        other = site.worker()
        self.assertRegex(str(site.result(running)), "may have finished")
        site.wait_for_state(prefetched, "completed")
        other.stop()

        site.open_gate("running")
        frozen.signal_all(signal.SIGCONT)
        self.assertEqual(site.result(site.send("note", "thawed")), "thawed")
        self.assertEqual(site.ledger(), ["running", "prefetched", "thawed"])
        self.assertEqual(site.stored(running)[0]["state"], "dead_letter")

    def test_result_stays_if_only_the_outcome_is_lost(self):
        site = self.site_behind_proxy(options="ttl=5&timeout=60")
        self.proxy.loses_request = lambda path, body: b"ZeroDivisionError" in body
        result = site.send("divide", 1, 0, link_error=site.task("on_error").s())
        worker = site.worker(pool="solo")
        site.wait_for_run(f"error {result.id}")
        worker.kill()

        site.worker()
        site.wait_for_state(result, "dead_letter")
        until(lambda: site.queue_info()["completed_total"] == "1", "the notice of the dead letter")
        self.assertIsInstance(site.result(result), ZeroDivisionError)
        self.assertEqual(site.runs(f"error {result.id}"), 1)

    def test_queue_timeout_does_not_repeat_a_task(self):
        site = self.new_site()
        site.worker()
        site.post(f"/v1/queues/{site.queue}", settings={"timeout_seconds": 5})
        result = site.send("wait", "slow")
        self.assertIn("an earlier attempt timed out", site.wait_for_state(result, "dead_letter")["errors"][-1]["message"])
        self.assertIsInstance(site.result(result), WorkerLostError)
        self.assertEqual(site.runs("slow"), 1)

    def test_limit_of_the_queue_applies_to_all_workers(self):
        site = self.new_site()
        site.post(f"/v1/queues/{site.queue}", settings={"max_running": 1})
        site.worker(concurrency=2)
        site.send("wait", "first")
        second = site.send("note", "second")
        site.wait_for_run("first")
        explanation = site.client.call("GET", f"/v1/tasks/{site.stored(second)[0]['id']}:explain")
        self.assertEqual(explanation["reasons"][0]["code"], "queue_limit")
        site.open_gate("first")
        self.assertEqual(site.result(second), "second")

    def test_breaker_counts_neither_retries_nor_failures(self):
        site = self.new_site()
        site.post(f"/v1/queues/{site.queue}", settings={"breaker": "kind"})
        site.open_gate("retry")
        retried = [site.send("retry_once", "retry", 3600) for _ in range(6)]
        failed = [site.send("divide", 1, 0) for _ in range(5)]
        site.worker()
        for result in retried:
            site.wait_for_state(result, "scheduled")
        site.wait_for_state(failed[-1], "dead_letter")
        self.assertNotIn("open_breakers", site.queue_info())

    def test_eta_that_outlasts_the_session_runs_once(self):
        site = self.new_site(options="ttl=4&timeout=60")
        site.worker()
        site.worker()
        due_at = time.time() + 10
        site.wait_for_state(site.send("note", "eta", countdown=10), "completed")
        self.assertGreaterEqual((site.dir / "ledger").stat().st_mtime, due_at - 0.1)
        self.assertEqual(site.ledger(), ["eta"])

    def test_tasks_with_an_eta_take_no_memory_in_the_worker(self):
        site = self.new_site()
        worker = site.worker()

        def resident_kib():
            site.result(site.send("note", "marker"))
            status = Path(f"/proc/{worker.process.pid}/status").read_text()
            return int(status.partition("VmRSS:")[2].split()[0])

        before = resident_kib()
        for _ in range(3000):
            site.send("note", "x" * 10_000, countdown=3600)
        self.assertLess(resident_kib() - before, 10_000)  # their arguments alone have 30,000
        self.assertEqual(site.queue_info()["scheduled"], "3000")

    def test_protocol_1(self):
        site = self.new_site(task_protocol=1)
        site.worker(queues="celery,paid,audit")
        self.assertEqual(site.result(site.send("divide", 6, 3)), 2)
        orders = Exchange("orders", type="topic")
        site.send("note", "routed", exchange=orders, routing_key="order.paid")
        site.wait_for_run("routed", 2)
        with self.assertRaises(QueueNotFound):
            site.send("note", "unrouted", exchange=orders, routing_key="refund")

    def test_rpc_results(self):
        site = self.new_site(result_backend="rpc://")
        site.worker()
        self.assertEqual(site.send("divide", 6, 3).get(timeout=PATIENCE), 2)
        self.assertEqual(site.result(site.send("divide", 9, 3)), 3)

    def test_worker_without_the_payload_key_leaves_the_task(self):
        site = self.new_site()
        keys = str(site.dir / "payload.keys")
        self.rowlock("key", "create", keys)
        self.assertEqual(site.celery("call", "shop.note", "--args", '["sealed"]', ROWLOCK_PAYLOAD_KEYS=keys).wait(), 0)
        worker = site.worker()
        worker.wait_for_log("is left to another worker")
        worker.stop()
        site.worker(ROWLOCK_PAYLOAD_KEYS=keys)
        site.wait_for_run("sealed")
