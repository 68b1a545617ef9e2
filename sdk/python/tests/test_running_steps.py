"""Heartbeats name the oldest running step of each task."""

import os
import random
import unittest
from unittest import mock

from rowlock._worker.running_steps import fields
from rowlock._worker.step_board import SLOTS, Step, StepBoard, shared_file
from tests import hung_steps as app
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually

TARGET = "tests.hung_steps"


class RunningStepTest(CommandTest):
    def in_process(self, name, **environment):
        worker = f"rowlock.Worker([app.{name}], queues=[{self.queue!r}])"
        return self.python("-c", f"import rowlock, {TARGET} as app; {worker}.run()", **environment)


class Reports(RunningStepTest):
    server_flags = ("--session-ttl", "10s")

    def await_step(self, receipt, name):
        def read():
            task = self.client.get(receipt.id)
            return task if task.state == "running" and (task.running_step and task.running_step.name) == name else None

        return eventually(f"the running step is {name}", read).running_step

    def follow(self, *tasks):
        receipts = [self.enqueue(task) for task in tasks]
        for name, file in (("ship", "shipped"), ("charge", "charged")):
            for receipt in receipts:
                self.assertTrue(1 <= self.await_step(receipt, name).age_seconds < 3 * LONGEST)
            (self.directory / file).touch()
        for receipt in receipts:
            self.await_step(receipt, None)

    def test_in_the_processes_of_the_command(self):
        self.worker("--concurrency", "2", target=TARGET)
        self.follow(app.in_sequence, app.in_parallel)

    def test_in_forked_processes(self):
        self.worker("--fork", "true", "--processes", "2", "--concurrency", "1", target=TARGET)
        self.follow(app.in_sequence, app.in_parallel)

    def test_in_the_process_of_the_worker(self):
        self.in_process("in_sequence")
        self.follow(app.in_sequence)

    def test_a_child_that_holds_the_interpreter_lock(self):
        self.worker(target=TARGET)
        self.await_step(self.enqueue(app.hold_the_lock), "match")

    def test_a_worker_that_holds_the_interpreter_lock(self):
        self.in_process("hold_the_lock")
        self.await_step(self.enqueue(app.hold_the_lock), "match")


class WithoutSharedMemory(RunningStepTest):
    def test_tasks_run_and_the_worker_warns_once(self):
        setup = "import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))"  # smaller than a board
        command = ["worker", TARGET, "--queues", self.queue, "--processes", "2"]
        self.python("-c", f"{setup}; from rowlock.__main__ import main; main({command})")
        for name in ("shipped", "charged", "gate"):
            (self.directory / name).touch()
        receipt = self.enqueue(app.in_sequence)
        eventually("the task is completed", lambda: self.client.get(receipt.id).state == "completed")
        self.assertEqual(sum("running steps may not be shown" in line for line in self.lines("log")), 1)


class Selection(unittest.TestCase):
    def test_quick_steps_and_other_tokens_are_omitted(self):
        steps = [Step(10.0, "1", "quick"), Step(0.0, "2", "not held")]
        self.assertEqual(fields(steps, {"1": "task"}, 10.9), {})

    def test_the_oldest_steps_fill_the_limit(self):
        steps = [Step(-age, str(age), "é" * 128) for age in range(1, 4097)]
        listed = fields(steps, {step.token: "task" for step in steps}, 0.0)["running_steps"]
        ages = [step["age_seconds"] for step in listed]
        self.assertEqual((len(ages), ages[0], ages[-1]), (390, 4096, 4096 - 389))


class Board(unittest.TestCase):
    def setUp(self):
        with shared_file() as fd:
            self.writer, self.reader = StepBoard(fd), StepBoard(fd)

    def test_the_reader_sees_the_oldest_step_of_each_lease(self):
        generator = random.Random(1)
        tokens = ["1", "17", str(2**64 - 1)]
        names = ["a", "charge", "é" * 128, "😀" * 64]
        running = set()
        for time in range(3000):
            token, name = generator.choice(tokens), generator.choice(names)
            action = generator.choice(["begin", "begin", "end", "end", "drop"])
            if action == "drop":
                self.writer.drop(token)
                running = {step for step in running if step.token != token}
            else:
                self.writer.note(token, name, time / 7 if action == "begin" else None)
                running = {step for step in running if (step.token, step.name) != (token, name)}
                running |= {Step(time / 7, token, name)} if action == "begin" else set()
            oldest = {step.token: step for step in sorted(running, reverse=True)}
            self.assertCountEqual(self.reader.read(), oldest.values())

    def test_a_full_board_keeps_its_steps_and_reuses_a_slot(self):
        for token in range(SLOTS + 1):
            self.writer.note(str(token), "step", 0.0)
        self.writer.drop("0")
        self.writer.note("new", "step", 0.0)
        self.assertCountEqual([step.token for step in self.reader.read()], ["new", *map(str, range(1, SLOTS))])

    def test_a_slot_that_is_half_written_is_skipped(self):
        self.writer.note("1", "charge", 0.0)
        memory = self.writer._memory
        memory[memory.find(b"charge")] = ord("x")
        self.assertEqual(self.reader.read(), [])

    def test_a_temporary_file_replaces_a_memory_file(self):
        with mock.patch.dict("sys.modules", ctypes=None), shared_file() as fd:
            StepBoard(fd).note("1", "charge", 0.0)
            self.assertEqual(StepBoard(fd).read(), [Step(0.0, "1", "charge")])

    def test_a_forked_handler_changes_nothing(self):
        self.writer.note("1", "charge", 0.0)
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            self.writer.note("1", "charge", None)
            self.writer.drop("1")
        self.assertEqual(self.reader.read(), [Step(0.0, "1", "charge")])
