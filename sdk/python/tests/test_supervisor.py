"""The worker command when handlers hang or crash."""

import os
import signal
import sys
import time
import unittest

from tests import supervised as app
from tests.command import CommandTest, alive
from tests.conformance import LONGEST, eventually

TRACK_ERRORS = ("--on-start", "tests.supervised:track_errors")


class Timeouts(CommandTest):
    def ready_worker(self, *arguments):
        worker = self.worker("--stop-timeout", "100ms", *TRACK_ERRORS, *arguments)
        self.enqueue(app.pid).result(LONGEST)
        return worker

    def test_a_hung_handler_is_killed_before_its_retry(self):
        self.ready_worker()
        task = self.enqueue(app.hang, "sleep", timeout=1, backoff=[0.01], max_attempts=2).wait(LONGEST)
        self.assertEqual((task.reason, task.worker_deaths), ("attempts_exhausted", 0))
        pids = self.wait_for("hanging", 2)
        eventually("both processes are gone", lambda: not any(map(alive, pids)))
        self.assertEqual(self.lines("overlap"), [])
        self.assertEqual(self.wait_for("errors", 2), ["hang TimeoutError"] * 2)
        self.assertNotIn(str(self.enqueue(app.pid).result(LONGEST)), pids)

    def test_the_interpreter_lock_and_subprocesses_do_not_prevent_the_kill(self):
        self.ready_worker()
        self.enqueue(app.hang, "subprocess", timeout=1, max_attempts=1)
        pids = self.wait_for("hanging") + self.lines("descendants")
        eventually("the handler and its subprocess are gone", lambda: not any(map(alive, pids)))
        self.assertEqual(self.wait_for("errors"), ["hang TimeoutError"])

    def test_neighbours_finish_while_the_hung_handler_is_interrupted(self):
        self.ready_worker("--grace-period", "10m")
        neighbour = self.enqueue(app.gated, "neighbour")
        (pid,) = self.wait_for("neighbour")
        self.enqueue(app.hang, "spin", timeout=1, max_attempts=1)
        self.assertEqual(self.wait_for("interrupted"), [pid])
        self.assertNotEqual(self.enqueue(app.pid).result(LONGEST), int(pid))
        self.open_gate()
        self.assertEqual(neighbour.result(LONGEST), int(pid))
        eventually("the process is gone", lambda: not alive(pid))
        self.assertIn("in hang", "\n".join(self.lines("log")))

    def test_a_handler_that_blocks_the_event_loop_is_interrupted(self):
        self.ready_worker("--grace-period", "10m")
        neighbour = self.enqueue(app.gated_async, "neighbour")
        self.wait_for("neighbour")
        self.enqueue(app.hang_async, "spin", timeout=1, max_attempts=1)
        self.wait_for("hanging")
        self.open_gate()
        neighbour.result(LONGEST)
        self.assertEqual(self.lines("interrupted"), self.lines("neighbour"))

    def test_neighbours_that_outlast_the_grace_period_keep_their_attempt(self):
        self.ready_worker("--grace-period", "100ms")
        neighbour = self.enqueue(app.gated, "neighbour", max_attempts=1)
        self.wait_for("neighbour")
        self.enqueue(app.hang, "sleep", timeout=1, max_attempts=1)
        self.wait_for("neighbour", 2)
        self.open_gate()
        task = neighbour.wait(LONGEST)
        self.assertEqual((task.state, task.attempt, task.worker_deaths), ("completed", 1, 0))

    def test_a_neighbour_is_killed_only_once(self):
        self.ready_worker("--grace-period", "100ms")
        neighbour = self.enqueue(app.gated, "neighbour", max_attempts=1)
        for starts in (1, 2):
            self.wait_for("neighbour", starts)
            hung = self.enqueue(app.hang, "sleep", timeout=1, backoff=[0.01], max_attempts=starts)
            self.wait_for("errors", starts)
        time.sleep(7)  # fixed wait: the process must not be killed, and the retry that waits for it must not fail
        self.assertEqual(len(self.client.get(hung.id).errors), 1)
        self.open_gate()
        self.assertEqual(str(neighbour.result(LONGEST)), self.lines("neighbour")[1])

    def test_the_retry_of_a_handler_that_froze_its_process_runs_alone(self):
        self.ready_worker()
        self.enqueue(app.gated, "neighbour")
        self.wait_for("neighbour")
        self.enqueue(app.hang, "lock", timeout=1, backoff=[0.01], max_attempts=2)
        self.assertNotEqual(self.wait_for("hanging", 2)[1], self.wait_for("neighbour", 2)[1])

    def test_at_concurrency_1_a_blocking_call_is_interrupted_and_the_cleanup_finishes(self):
        self.enqueue(app.clean_up_slowly, timeout=1, max_attempts=1)
        self.assert_exits(self.worker("--concurrency=1", "--stop-timeout=2s", "--cleanup-timeout=10m", "--until-empty"))
        self.assertEqual(self.lines("cleaned"), ["timeout"])

    def test_a_handler_that_stores_every_exception_is_killed(self):
        self.ready_worker("--grace-period", "10m")
        self.enqueue(app.collect_errors, True, timeout=1, max_attempts=1)
        (pid,) = self.wait_for("collecting")
        eventually("the process is gone", lambda: not alive(pid))

    def test_a_handler_that_stores_its_exception_is_interrupted_beside_a_neighbour(self):
        self.ready_worker("--grace-period", "10m")
        self.enqueue(app.gated, "neighbour")
        pids = self.wait_for("neighbour")
        self.enqueue(app.collect_errors, False, timeout=1, max_attempts=1)
        self.assertEqual(self.wait_for("interrupted"), pids)

    def test_an_async_cleanup_is_interrupted_beside_a_neighbour(self):
        self.ready_worker("--grace-period", "10m")
        self.enqueue(app.gated, "neighbour")
        pids = self.wait_for("neighbour")
        self.enqueue(app.clean_up_forever, timeout=2, max_attempts=1)
        self.assertEqual(self.wait_for("interrupted"), pids)

    def test_a_cancelled_handler_is_killed_after_the_grace_period(self):
        self.ready_worker("--grace-period", "100ms")
        receipt = self.enqueue(app.hang, "sleep")
        (pid,) = self.wait_for("hanging")
        self.client.cancel(receipt.id)
        eventually("the process is gone", lambda: not alive(pid))
        eventually("the log names the cancellation", lambda: any("(hang) was cancelled" in line for line in self.lines("log")))

    @unittest.skipUnless(sys.platform == "linux", "elsewhere a process that holds the interpreter lock cannot notice")
    def test_no_process_outlives_a_killed_supervisor(self):
        supervisor = self.worker()
        self.enqueue(app.hang, "subprocess")
        pids = self.wait_for("hanging") + self.lines("descendants")
        supervisor.kill()
        eventually("the handler and its subprocess are gone", lambda: not any(map(alive, pids)))


class Shutdown(CommandTest):
    def test_busy_handlers_clean_up_and_keep_their_attempt(self):
        tasks = [(t, name) for t in (app.poll, app.poll_in_step) for name in ("raise", "swallow")]
        receipts = [self.enqueue(*t, max_attempts=1) for t in tasks]
        workers = []
        for processes in ("0", "1"):
            workers.append(self.worker("--grace-period", "0s", "--processes", processes, "--concurrency", "2", *TRACK_ERRORS))
            self.wait_for("polling", 2 * len(workers))
        for worker in workers:
            worker.terminate()
        for worker in workers:
            self.assert_exits(worker)
        self.assertCountEqual(self.lines("cleaned"), [name for _, name in tasks])
        self.assertEqual([self.lines(name) for name in ("failures", "errors", "released")], [[], [], []])
        for task in (self.client.get(r.id) for r in receipts):
            self.assertEqual((task.state, task.attempt, list(self.client.steps(task.id))), ("pending", 0, []))


class Crashes(CommandTest):
    server_flags = ("--session-ttl", "10s")

    def assert_quarantined_alone(self, deaths, **environment):
        self.worker(*TRACK_ERRORS, **environment)
        neighbours = [self.enqueue(app.gated, "neighbours", max_attempts=1, max_worker_deaths=2) for _ in range(2)]
        self.wait_for("neighbours", 2)
        poison = self.enqueue(app.crash, max_worker_deaths=deaths)
        self.wait_for("neighbours", 4)
        self.open_gate()
        task = poison.wait(LONGEST)
        self.assertEqual((task.reason, task.worker_deaths), ("poison", deaths))
        unattributed = 0 if deaths == 1 else 1  # the first crash is shared
        self.assertEqual(len(self.lines("crashes")), deaths + unattributed)
        self.assertEqual([(t.state, t.worker_deaths) for t in (n.wait(LONGEST) for n in neighbours)], [("completed", 0)] * 2)
        self.assertEqual(self.wait_for("errors", deaths), ["crash ChildProcessError"] * deaths)
        self.enqueue(app.pid).result(LONGEST)

    def test_the_log_says_which_crash_is_the_last(self):
        self.worker()
        self.open_gate()
        self.enqueue(app.crash, max_attempts=1, max_worker_deaths=2).wait(LONGEST)

        def failures():
            return [line for line in self.lines("log") if "failed, attempt" in line]

        eventually("both crashes are logged", lambda: len(failures()) == 2)
        [last] = [line for line in failures() if "dead letter (poison)" in line]
        self.assertIn("attempt 2 of 2", last)
        [first] = set(failures()) - {last}
        self.assertIn("attempt 1 of 1: a crash counts toward max_worker_deaths, not max_attempts", first)

    def test_a_neighbour_gets_a_new_timeout_ahead_of_the_backlog(self):
        self.worker("--concurrency", "3")
        neighbours = [self.enqueue(app.note_lease, timeout=40, max_attempts=1) for _ in range(3)]
        pid = self.wait_for("leases", 3)[0].split()[0]
        for _ in range(6):
            self.enqueue(app.gated, "backlog")
        time.sleep(4)  # fixed wait: a tenth of the timeout
        os.kill(int(pid), signal.SIGKILL)

        pids, tokens = zip(*map(str.split, self.wait_for("leases", 6)), strict=True)
        self.assertEqual((len(set(pids)), len(set(tokens))), (4, 6))
        self.assertEqual(self.lines("backlog"), [])
        self.open_gate()
        self.assertEqual([(t.state, t.worker_deaths) for t in (n.wait(LONGEST) for n in neighbours)], [("completed", 1)] * 3)

    def test_a_shared_crash_counts_if_a_stopping_worker_gives_the_tasks_back(self):
        worker = self.worker("--grace-period", "10m")
        receipts = [self.enqueue(app.gated, "tasks") for _ in range(2)]
        pid = int(self.wait_for("tasks", 2)[0])
        worker.terminate()
        eventually("it is stopping", lambda: any("stopping" in line for line in self.lines("log")))
        os.kill(pid, signal.SIGKILL)
        self.assert_exits(worker)
        for task in (self.client.get(r.id) for r in receipts):
            self.assertEqual((task.state, task.worker_deaths, task.retry_count), ("pending", 1, 0))
            self.assertIn("killed by SIGKILL", task.errors[-1].message)

    def test_a_task_in_a_process_of_its_own_does_not_wait_in_combine(self):
        self.worker()
        receipts = [self.enqueue(app.combined_after_crash) for _ in range(2)]
        os.kill(int(self.wait_for("waiting", 2)[0]), signal.SIGKILL)  # each is rerun by the supervisor
        os.kill(int(self.wait_for("waiting", 4)[2]), signal.SIGKILL)  # this one returns with a worker death
        self.wait_for("waiting", 5)
        self.open_gate()
        self.assertEqual([receipt.result(LONGEST) for receipt in receipts], [1, 1])

    def test_max_isolated_caps_the_extra_processes(self):
        self.worker("--max-isolated", "1", "--on-start", "tests.supervised:started")
        neighbours = [self.enqueue(app.gated, "neighbours", max_attempts=1) for _ in range(4)]
        os.kill(int(self.wait_for("neighbours", 4)[0]), signal.SIGKILL)
        self.wait_for("neighbours", 5)
        self.enqueue(app.pid).result(LONGEST)  # the tasks that wait do not block others
        self.open_gate()
        self.assertEqual(len({n.result(LONGEST) for n in neighbours}), 1)
        self.assertEqual(len(self.lines("started")), 3)
        self.assert_exits(self.worker("--max-isolated", "0"), 2)

    def test_only_the_task_that_crashes_is_quarantined(self):
        self.assert_quarantined_alone(2)

    def test_an_immediate_crash_of_an_in_process_worker_counts(self):
        receipts = []
        for helper in (True, False):
            queue = f"{self.queue}-{helper}"
            receipts.append(self.client.enqueue(app.crash.new(), queue=queue, max_worker_deaths=1))
            worker = f"rowlock.Worker([app.crash], queues=[{queue!r}], heartbeat_process={helper})"
            self.assert_exits(self.python("-c", f"import rowlock, tests.supervised as app; {worker}.run()"), -9)
        self.assertEqual([r.wait(LONGEST).reason for r in receipts], ["poison"] * 2)
