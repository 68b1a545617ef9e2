"""The options, signals and exit statuses of the worker command."""

import argparse
import os
import signal
from contextlib import redirect_stderr
from io import StringIO
from unittest import TestCase, mock

from rowlock import __main__ as command
from rowlock import _app
from rowlock._supervisor.command import available_cpus
from tests import supervised as app
from tests.command import CommandTest, alive
from tests.conformance import LONGEST, eventually

HOOKS = ("--on-start", "tests.supervised:started", "--on-stop", "tests.supervised:stopped")

SCOPED_APP = """
import contextvars, logging
from rowlock import current_task, task
from tests.supervised import record

scope = contextvars.ContextVar("scope", default=None)  # as in Sentry's SDK
logging.getLogger("rowlock.worker").addFilter(lambda r: r.exc_info and record("scopes", f"{r.task_kind} {scope.get()}"))

@task
def plain():
    scope.set(current_task().kind)
    raise ValueError

@task
async def awaited():
    plain()
"""

DECIMAL_APP = """
import decimal, rowlock

decimal.getcontext().prec = 5
decimal.getcontext().rounding = decimal.ROUND_HALF_UP

@rowlock.task
def context():
    return [decimal.getcontext().rounding, decimal.getcontext().prec]
"""

CUSTOM_CALLER_APP = """
from rowlock import Client, Worker
from tests.supervised import pid

class Caller:
    def __getattr__(self, name, transport=Client()._caller):
        return getattr(transport, name)

worker = Worker([pid], Client(caller=Caller()))
"""


class Command(CommandTest):
    def test_tasks_are_spread_over_the_processes(self):
        receipts = [self.enqueue(app.gated, "running") for _ in range(2)]
        self.worker("--processes", "2")
        self.assertEqual(len(set(self.wait_for("running", 2))), 2)
        self.open_gate()
        for receipt in receipts:
            receipt.result(LONGEST)

    def test_task_limit_hooks_and_middleware(self):
        receipts = [self.enqueue(app.pid) for _ in range(5)]
        self.assert_exits(
            self.worker("--max-tasks-per-child", "2", "--until-empty", "--middleware", "tests.supervised:audit", *HOOKS)
        )
        pids = [str(r.result(LONGEST)) for r in receipts]
        self.assertEqual(sorted(pids.count(pid) for pid in set(pids)), [1, 2, 2])
        self.assertEqual(sorted(self.lines("started")), sorted(set(pids)))
        self.assertEqual(sorted(self.lines("stopped")), sorted(set(pids)))
        self.assertEqual(self.lines("audit"), ["pid"] * 5)

    def test_max_tasks_applies_to_each_of_several_processes(self):
        worker = self.worker("--processes", "2", "--max-tasks", "2")
        pids = [self.enqueue(app.pid).result(LONGEST) for _ in range(3)]  # one at a time, so the first process is always idle
        last, extra = self.enqueue(app.pid), self.enqueue(app.pid)
        self.assert_exits(worker)
        pids.append(last.result(LONGEST))
        self.assertEqual([pids.count(pid) for pid in pids], [2] * 4)
        self.assertEqual(self.client.get(extra.id).state, "pending")
        self.assertEqual(sum("use --max-tasks-per-child" in line for line in self.lines("log")), 1)

    def test_failures_are_logged_in_the_context_of_their_handler(self):
        (self.directory / "scoped.py").write_text(SCOPED_APP)
        for kind in ("plain", "awaited"):
            self.client.enqueue(kind, queue=self.queue, max_attempts=1)
        self.assert_exits(self.worker("--until-empty", target="scoped"))
        self.assertEqual(sorted(self.lines("scopes")), ["awaited awaited", "plain plain"])

    def test_several_processes_with_a_custom_caller(self):
        (self.directory / "custom.py").write_text(CUSTOM_CALLER_APP)
        receipts = [self.enqueue(app.pid) for _ in range(2)]
        self.assert_exits(self.worker("--processes", "2", "--max-tasks", "1", target="custom:worker"))
        self.assertEqual(len({r.result(LONGEST) for r in receipts}), 2)

    def test_memory_limit(self):
        self.worker("--max-memory-per-child", "150MiB")
        first, second, third = (self.enqueue(app.leak, size).result(LONGEST) for size in (1, 150, 1))
        self.assertEqual(first, second)
        self.assertNotEqual(second, third)

    def test_retired_processes_that_keep_their_memory_are_logged(self):
        self.worker("--max-memory-per-child", "150MiB")
        for count, level in ((1, "INFO"), (2, "WARNING")):
            self.enqueue(app.gated, "running")
            pid = self.wait_for("running", count)[-1]
            self.enqueue(app.leak, 150).result(LONGEST)
            self.assertRegex(
                "\n".join(self.lines("log")), rf"{level}.*process {pid} keeps its memory.*: {count}\).*--concurrency 1"
            )
        self.open_gate()

    def test_handlers_get_the_decimal_context_of_the_import(self):
        (self.directory / "money.py").write_text(DECIMAL_APP)
        self.worker("--concurrency", "1", target="money")
        self.assertEqual(self.client.enqueue("context", queue=self.queue).result(LONGEST), ["ROUND_HALF_UP", 5])

    def test_a_signal_to_every_process_keeps_the_grace_period(self):
        supervisor = self.worker("--grace-period", "10m", *HOOKS)
        receipt = self.enqueue(app.gated_async, "running")
        (child,) = self.wait_for("running")
        supervisor.terminate()
        os.kill(int(child), signal.SIGTERM)
        eventually("it is stopping", lambda: "stopping" in "".join(self.lines("log")))
        os.kill(int(child), signal.SIGINT)
        self.open_gate()
        self.assert_exits(supervisor)
        self.assertEqual(self.client.get(receipt.id).state, "completed")
        self.assertIn(child, self.lines("stopped"))
        self.assertFalse(alive(child))

    def test_a_second_signal_ends_the_grace_period(self):
        supervisor = self.worker("--grace-period", "10m")
        receipt = self.enqueue(app.gated_async, "running")
        self.wait_for("running")
        supervisor.terminate()
        supervisor.send_signal(signal.SIGINT)
        self.assert_exits(supervisor)
        task = self.client.get(receipt.id)
        self.assertEqual((task.state, task.attempt), ("pending", 0))

    def test_a_forked_process_can_be_terminated(self):
        self.worker()
        self.assertEqual(self.enqueue(app.terminate_a_fork).result(LONGEST), -signal.SIGTERM)

    def test_a_handler_stops_its_worker(self):
        self.enqueue(app.stop_worker)
        self.assert_exits(self.worker(target="tests.supervised:worker"))

    def test_startup_errors_end_the_command(self):
        self.assert_exits(self.worker(target="missing"), 2)
        (self.directory / "broken").touch()
        self.assert_exits(self.worker(), 1)
        self.assertIn("RuntimeError: the application is broken", self.lines("log"))

    def test_a_replacement_that_fails_to_start_is_retried(self):
        self.worker()
        first = self.enqueue(app.pid).result(LONGEST)
        (self.directory / "broken").touch()
        os.kill(first, signal.SIGTERM)
        self.wait_for("failed-imports")
        (self.directory / "broken").unlink()
        self.assertNotEqual(self.enqueue(app.pid).result(LONGEST), first)

    def test_outcomes_pass_a_proxy_with_a_small_limit(self):
        address = self.proxy(lambda _, body: (413, b"<h1>413 Request Entity Too Large</h1>") if len(body) > 20_000 else None)
        receipts = [self.enqueue(app.large_result, size) for size in (9000,) * 8 + (30_000,)]
        self.worker(ROWLOCK_URL=address)
        progress = eventually("it reports progress", lambda: self.client.get(receipts[-1].id).progress)
        self.assertEqual(progress.message, "?" + "é" * 499)
        self.open_gate()
        tasks = [r.wait(LONGEST) for r in receipts]
        self.assertEqual([(t.state, t.attempt) for t in tasks], [("completed", 1)] * 8 + [("dead_letter", 1)])

    def test_cpu_limit_of_a_container(self):
        with mock.patch("os.sched_getaffinity", return_value=set(range(8)), create=True):
            for limit, expected in (("max 100000", 8), ("250000 100000", 3), ("1000 100000", 1), ("1600000 100000", 8)):
                (self.directory / "cpu.max").write_text(limit + "\n")
                self.assertEqual(available_cpus(self.directory), expected)


class PlainSubprocesses(CommandTest):
    """What the command does on Windows."""

    def worker(self, *arguments, target="tests.supervised"):
        program = "import sys, rowlock.__main__ as m; m.CAN_SUPERVISE = False; sys.exit(m.main())"
        process = self.python("-c", program, "worker", target, "--queues", self.queue, *arguments)
        self.addCleanup(process.wait, LONGEST)
        self.addCleanup(process.terminate)  # killing it would leave its subprocesses running
        return process

    def test_each_process_is_a_worker_and_a_crashed_one_is_replaced(self):
        command = self.worker("--processes=2", "--max-tasks", "1", *HOOKS)
        killed = int(self.wait_for("started", 2)[0])
        eventually("both have a session", lambda: "".join(self.lines("log")).count(" serves ") == 2)
        os.kill(killed, signal.SIGKILL)
        self.wait_for("started", 3)
        receipts = [self.enqueue(app.pid) for _ in range(2)]
        self.assert_exits(command)
        self.assertEqual({str(r.result(LONGEST)) for r in receipts}, set(self.lines("started")[1:]))

    def test_reload_and_stop(self):
        command = self.worker("--reload", *HOOKS)
        (first,) = self.wait_for("started")
        (self.directory / "changed.py").touch()
        second = self.wait_for("started", 2)[1]
        command.terminate()
        self.assert_exits(command)
        self.assertEqual(self.lines("stopped"), [first, second])

    def test_errors_end_the_command(self):
        self.assert_exits(self.worker("--processes", "2", target="missing"), 2)
        self.assert_exits(self.worker("--max-tasks-per-child", "2"), 2)


class Options(TestCase):
    def load(self, *arguments, **environment):
        worker = app.Worker([app.pid], queues=["a", "b"], max_running={"b": 1}, concurrency=3)
        with mock.patch.dict(os.environ, environment), mock.patch.object(app, "worker", worker):
            options = command.parser().parse_args(["worker", "tests.supervised:worker", *arguments])
            command._resolve(options)
            return _app.load(options)

    def test_flags_override_code_which_overrides_the_environment(self):
        worker = self.load("--queues", "a", ROWLOCK_CONCURRENCY="9", ROWLOCK_POOL="gpu", ROWLOCK_QUEUES="c")
        self.assertEqual((worker.queues, worker.max_running, worker.concurrency, worker.pool), ({"a": 1}, {}, 3, "gpu"))

    def test_sizes(self):
        self.assertEqual([command.size(s) for s in ("0", "512MiB", "1.5GB", "2Gi")], [0, 512 << 20, 1_500_000_000, 2 << 30])
        for text in ("512", "-1MiB", "MiB", ""):
            self.assertRaises(argparse.ArgumentTypeError, command.size, text)

    def test_invalid_values(self):
        for arguments in (
            ["--processes", "-1"],
            ["--processes", "many"],
            ["--max-tasks-per-child", "x"],
            ["--log-level", "loud"],
            ["--rel"],
        ):
            with self.subTest(arguments), redirect_stderr(StringIO()), self.assertRaises(SystemExit):
                self.load(*arguments)
        with self.assertRaisesRegex(_app.UsageError, "ROWLOCK_GRACE_PERIOD"):
            self.load(ROWLOCK_GRACE_PERIOD="soon")
        with self.assertRaisesRegex(_app.UsageError, "is not a function"):
            self.load("--on-start", "tests.supervised")
