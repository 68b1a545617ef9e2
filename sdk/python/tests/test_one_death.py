"""Tasks that allow one worker death, in a process that they share."""

import os
import signal
import time

from tests import supervised as app
from tests.command import CommandTest, alive
from tests.conformance import LONGEST, eventually


class OneDeath(CommandTest):
    def pay(self):
        return self.enqueue(app.gated, "payments", max_attempts=1, max_worker_deaths=1)

    def assert_quarantined(self, receipt, message):
        task = receipt.wait(LONGEST)
        self.assertEqual((task.state, task.reason, task.worker_deaths), ("dead_letter", "poison", 1))
        self.assertIn(message, task.errors[-1].message)

    def test_it_is_not_restarted_after_a_crash_but_its_neighbour_is(self):
        self.worker("--on-start", "tests.supervised:track_errors")
        payments = [self.pay() for _ in range(2)]
        neighbour = self.enqueue(app.gated, "neighbour", max_attempts=1)
        [pid] = set(self.wait_for("payments", 2) + self.wait_for("neighbour"))  # they need no processes of their own
        os.kill(int(pid), signal.SIGKILL)
        self.wait_for("neighbour", 2)
        self.open_gate()

        for payment in payments:
            self.assert_quarantined(payment, "killed by SIGKILL")
        self.assertEqual(len(self.lines("payments")), 2)
        self.assertEqual(self.wait_for("errors", 2), ["gated ChildProcessError"] * 2)
        task = neighbour.wait(LONGEST)
        self.assertEqual((task.state, task.worker_deaths), ("completed", 0))

    def test_the_process_of_a_stuck_neighbour_stays_until_it_has_finished(self):
        self.worker("--grace-period", "0s", "--stop-timeout", "0s", "--cleanup-timeout", "0s")
        payment = self.pay()
        [pid] = self.wait_for("payments")
        self.enqueue(app.hang, "sleep", timeout=1, max_attempts=1).wait(LONGEST)
        time.sleep(2)  # fixed wait: the process must not be killed
        self.open_gate()

        self.assertEqual(payment.result(LONGEST), int(pid))
        eventually("the process is gone", lambda: not alive(pid))

    def test_it_is_not_restarted_if_the_worker_kills_a_frozen_process(self):
        self.worker("--stop-timeout", "0s")
        payment = self.pay()
        self.wait_for("payments")
        frozen = self.enqueue(app.hang, "lock", timeout=1, max_attempts=1)
        self.wait_for("hanging")
        self.open_gate()

        cause = f"because another task was stuck in it: task {frozen.id}"
        self.assert_quarantined(payment, f"the worker killed the handler's process, {cause}")
        self.assertEqual(len(self.lines("payments")), 1)

    def pay_in_a_frozen_process(self, **options):
        """Return the ID of a frozen process, and payments that the worker has passed to it."""
        self.worker("--stop-timeout", "0s")
        pid = self.enqueue(app.pid).result(LONGEST)
        self.enqueue(app.hang, "lock", max_attempts=1, max_worker_deaths=1, **options)
        self.wait_for("hanging")
        self.open_gate()
        payments = [self.pay() for _ in range(2)]
        eventually("the payments are leased", lambda: all(p.state() != "pending" for p in payments))
        return pid, payments

    def assert_paid_once(self, payments):
        self.assertEqual([(t.state, t.worker_deaths) for t in (p.wait(LONGEST) for p in payments)], [("completed", 0)] * 2)
        self.assertEqual(len(self.lines("payments")), 2)

    def test_it_runs_again_if_its_handler_had_not_begun_at_a_kill(self):
        _, payments = self.pay_in_a_frozen_process(timeout=1)
        self.assert_paid_once(payments)

    def test_it_runs_again_if_its_handler_had_not_begun_at_a_crash(self):
        pid, payments = self.pay_in_a_frozen_process()
        os.kill(pid, signal.SIGKILL)
        self.assert_paid_once(payments)

    def test_a_shutdown_spares_it_if_its_handler_had_not_begun(self):
        worker = self.worker("--grace-period", "0s")
        self.enqueue(app.hang, "lock")
        self.wait_for("hanging")
        payment = self.pay()
        eventually("the payment is leased", lambda: payment.state() == "running")
        time.sleep(1)  # fixed wait: nothing shows that the worker has passed it to the frozen process
        worker.terminate()
        self.assert_exits(worker)

        self.assertEqual((payment.state(), self.lines("payments")), ("pending", []))

    def test_a_shutdown_that_kills_its_process_is_its_death(self):
        worker = self.worker("--grace-period", "0s")
        payments = [self.pay() for _ in range(2)]
        self.wait_for("payments", 2)
        frozen = self.enqueue(app.hang, "lock")  # so that no handler can stop, and the worker must kill the process
        self.wait_for("hanging")
        worker.terminate()
        self.assert_exits(worker)

        for payment in payments:
            self.assert_quarantined(payment, "had started")
        self.assertEqual(frozen.state(), "pending")

    def test_a_shutdown_spares_a_prefetched_task(self):
        payment, prefetched = self.pay(), self.pay()
        worker = self.worker("--grace-period", "0s", "--concurrency", "1", "--prefetch", "2")
        self.wait_for("payments")
        eventually("the second payment is prefetched", lambda: prefetched.state() == "running")
        worker.terminate()
        self.assert_exits(worker)

        self.assert_quarantined(payment, "after it had started")
        self.assertEqual(prefetched.state(), "pending")
        self.assertRegex("\n".join(self.lines("log")), f"task {payment.id} .* becomes a dead letter")

    def test_it_does_not_start_under_a_lease_that_was_reset(self):
        first, payment = self.enqueue(app.gated, "first"), self.pay()
        self.worker("--concurrency", "1", "--prefetch", "2")
        self.wait_for("first")
        eventually("the payment is prefetched", lambda: payment.state() == "running")
        self.client.call("POST", f"/v1/tasks/{payment.id}:reset", {})
        self.open_gate()

        self.assertEqual([receipt.wait(LONGEST).state for receipt in (first, payment)], ["completed"] * 2)
        self.assertEqual(len(self.lines("payments")), 1)

    def test_a_shutdown_logs_the_task_that_it_gives_back(self):
        worker = self.worker("--grace-period", "0s")
        task = self.enqueue(app.gated, "payments")
        self.wait_for("payments")
        worker.terminate()
        self.assert_exits(worker)

        self.assertRegex("\n".join(self.lines("log")), f"task {task.id} .* returns to its queue")
