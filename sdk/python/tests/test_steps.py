"""Durable steps in workers, with a real server."""

import asyncio
import json
import logging
import subprocess
import threading
import time
from collections import Counter
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta, timezone
from unittest import mock

from rowlock import (
    ChildFailed,
    Client,
    NewBatch,
    Permanent,
    Snooze,
    StateError,
    StepFailed,
    Stopped,
    TaskFailedError,
    Worker,
    current_task,
    steps,
    task,
)
from rowlock._worker.runner import Runner
from rowlock.keyring import Keyring
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually
from tests.server import BINARY
from tests.step_changes import Changes
from tests.step_rules import Rules, throw
from tests.step_scenarios import NOON, Scenarios, double, fail, make_invoice, waits_forever

CRASHING_APP = """
import asyncio, os, time
from rowlock import steps, task

def note(name):
    with open("runs", "a") as f:
        print(name, file=f)

@task
async def innocent():
    upload = asyncio.create_task(steps.arun("upload", int, "not a number", max_attempts=1))
    while not upload.done():
        await asyncio.sleep(0.01)
    await steps.arun("once", note, "innocent")
    upload.exception()
    await asyncio.to_thread(wait_for_the_crash)

def wait_for_the_crash():
    open("recorded", "w").close()
    while not os.path.exists("crashed"):
        time.sleep(0.01)
    if open("crashed").read() == str(os.getpid()):
        time.sleep(60)
    steps.sleep("nap", 0.01)

@task
def guilty():
    while not os.path.exists("recorded"):
        time.sleep(0.01)
    if not os.path.exists("crashed"):
        with open("pid", "w") as f:
            f.write(str(os.getpid()))
        os.rename("pid", "crashed")
        os._exit(1)
"""

TRAINING_APP = """
from rowlock import current_task, steps, task

def note(name):
    with open("runs", "a") as f:
        print(name, file=f)

def train():
    note("train")
    if open("runs").read() == "train\\n":
        raise ConnectionError
    current_task().sleep(600)

@task
def job():
    try:
        steps.run("train", train)
    finally:
        steps.run("release", note, "release")
"""


def refusal(http, code, status, reason, message="refused"):
    return http, json.dumps({"code": code, "status": status, "reason": reason, "message": message}).encode()


class Reversing:
    """A codec that depends on the subject, as encryption does."""

    def encode(self, subject, data):
        return subject.encode() + data[::-1]

    def decode(self, subject, data):
        return data.removeprefix(subject.encode())[::-1] if data.startswith(subject.encode()) else data


class Steps(Scenarios, Rules, Changes, CommandTest):
    def setUp(self):
        super().setUp()
        self.serving = False
        quiet = mock.patch.multiple(logging.getLogger("rowlock.worker"), handlers=[logging.NullHandler()], propagate=False)
        quiet.start()
        self.addCleanup(quiet.stop)

    def start(self, *tasks, client=None, **settings):
        settings = {"queues": [self.queue], "grace_period": 0, "heartbeat_process": False} | settings
        worker = Worker([*tasks, double, make_invoice, waits_forever], client or self.client, **settings)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)
        self.serving = True
        return worker

    def begin(self, handler, *arguments, handlers=(), **options):
        if not self.serving:
            self.start(handler, *handlers)
        return self.enqueue(handler, *arguments, **{"max_attempts": 1, "backoff": [0.01]} | options).id

    def until(self, ident, reason, condition=lambda: True):
        eventually(reason, lambda: condition() and self.client.get(ident).reason == reason)

    def through(self, intercept):
        client = Client(self.proxy(intercept))
        self.addCleanup(client.close)
        return client

    def test_a_delayed_suspension_notices_signals_in_their_order(self):
        @task
        async def approved(names: list[str]):
            ticker = asyncio.create_task(asyncio.sleep(10 * LONGEST))
            handles, seen = [await steps.asignal("late"), await steps.asignal("early", "1h")], []

            async def note(handle):
                seen.append(await handle.aresult())

            for name in names:
                await asyncio.to_thread(self.client.signal, current_task().id, name, name)
            try:
                await asyncio.gather(*map(note, handles))
            finally:
                ticker.cancel()
            return seen

        with mock.patch("rowlock._steps.waiting.LONGEST_POLL", 0.02):
            with mock.patch("rowlock._steps.waiting.LINGER", 10 * LONGEST):
                self.assertEqual(self.result(self.begin(approved, ["early", "late"])), ["early", "late"])
            with mock.patch("rowlock._steps.waiting.LINGER", 0.3):  # polls do not restart it
                self.until(self.begin(approved, []), "waiting_for_signal")

    async def receive_later(self, turn):
        """Receive a message that arrives after the receive has begun, so that only a poll or a replay finds it."""

        def send():
            self.client.send(current_task().id, "inbox", turn)

        message = await steps.asignal(f"{turn}/message", mailbox="inbox")
        await steps.arun(f"{turn}/send", send)
        return await message.aresult()

    def state_after_one_attempt(self, handler, **options):
        """Return the state in which an async function leaves its task. It runs beside an endless branch, in a paused queue."""
        began = threading.Event()

        @task
        async def paused():
            await asyncio.to_thread(self.client.queues.pause, self.queue)
            began.set()
            ticker = asyncio.create_task(asyncio.sleep(10 * LONGEST))
            try:
                await handler()
            finally:
                ticker.cancel()

        with mock.patch("rowlock._steps.waiting.LONGEST_POLL", 0.2):
            ident = self.begin(paused, **options)
            eventually("the end of the attempt", lambda: began.is_set() and self.client.get(ident).state != "running")
        return self.client.get(ident).state

    async def chat(self):
        """Receive messages for at least four seconds, because each takes a poll."""
        for turn in range(20):
            await self.receive_later(turn)

    def test_messages_continue_an_attempt_only_during_its_first_delay(self):
        with mock.patch("rowlock._steps.waiting.LINGER", 1):
            self.assertEqual(self.state_after_one_attempt(self.chat), "pending")

    def test_messages_continue_an_attempt_only_for_a_tenth_of_its_timeout(self):
        with mock.patch("rowlock._steps.waiting.LINGER", 10 * LONGEST):
            self.assertEqual(self.state_after_one_attempt(self.chat, timeout=20), "pending")

    def test_a_signal_after_the_first_delay_suspends_at_once(self):
        async def chat():
            with mock.patch("rowlock._steps.waiting.LINGER", 1):
                await self.receive_later("first")
            with mock.patch("rowlock._steps.waiting.LINGER", 10 * LONGEST):
                await self.chat()

        self.assertEqual(self.state_after_one_attempt(chat), "pending")

    def test_an_early_approval_does_not_wait_behind_a_backlog(self):
        self.assertEqual(self.state_after_one_attempt(lambda: self.receive_later("approval")), "completed")

    def test_early_messages_do_not_cut_off_a_slow_branch(self):
        async def report(received):
            await received.wait()
            await steps.arun("report", int)

        async def chat_and_report():
            received = asyncio.Event()
            slow = asyncio.create_task(report(received))
            for turn in range(3):
                await self.receive_later(turn)
            received.set()
            await slow

        with mock.patch("rowlock._steps.waiting.LINGER", 10 * LONGEST):
            self.assertEqual(self.state_after_one_attempt(chat_and_report), "completed")

    def test_an_operator_supplies_the_result_of_a_failing_step(self):
        def pay() -> datetime:
            raise ConnectionError

        @task
        def paying(attempts: int):
            return steps.run("pay", pay, max_attempts=attempts, backoff=["1h"]) == NOON and steps.patched("encrypted")

        self.client.codec = Reversing()
        for attempts, reason in ((2, "sleeping"), (1, "failed")):
            self.until(ident := self.begin(paying, attempts), reason)
            self.client.complete_step(ident, "pay", NOON)
            self.assertIs(self.result(ident), True)
            self.assertEqual([s.name for s in self.client.steps(ident) if s.supplied], ["pay"])
            self.assertRaises(StateError, self.client.complete_step, ident, "pay", NOON)

    def test_an_operator_replaces_a_value_that_cannot_be_stored(self):
        values, runs = {"large": "x" * (3 << 20), "unencodable": threading.Lock()}, []

        def tool(kind):
            runs.append(kind)
            return values[kind]

        @task
        def calls_a_tool(kind: str):
            try:
                return steps.run("tool", tool, kind)
            except Exception:
                return "the tool failed"

        @task
        async def races_a_tool(kind: str):
            call = await steps.acandidate("tool", tool, kind)
            await steps.afirst("race", [call, await steps.atimer("late", "1h")])
            return await call.aresult()

        self.start(calls_a_tool, races_a_tool)
        for handler, kind in ((calls_a_tool, "large"), (calls_a_tool, "unencodable"), (races_a_tool, "large")):
            runs.clear()
            self.until(ident := self.begin(handler, kind), "failed")
            self.client.retry(ident)
            self.until(ident, "failed")
            self.client.complete_step(ident, "tool", "short")
            self.assertEqual((self.result(ident), runs), ("short", [kind] * 2))

    def test_a_queue_keeps_the_step_values_of_finished_tasks(self):
        @task
        def answers_at_length():
            steps.run("answer", lambda: "x" * 400)

        self.result(dropped := self.begin(answers_at_length))
        self.client.queues.set(self.client.get(dropped).queue, keep_step_values=True)
        self.result(kept := self.begin(answers_at_length))
        self.assertEqual(self.client.steps(kept)[0].decode(), "x" * 400)
        self.assertRaisesRegex(ValueError, "keep_step_values", self.client.steps(dropped)[0].decode)

    def test_recording_a_patch_does_not_change_the_winner_of_a_recorded_race(self):
        winners = []

        async def slow():
            await asyncio.to_thread(eventually, "the race is decided", lambda: winners)
            return "slow"

        async def fast():
            if winners:  # the deploy
                await steps.apatched("new")
            return await steps.arun("fast", str, "fast")

        @task
        async def racing():
            both = [asyncio.create_task(steps.arun("slow", slow)), asyncio.create_task(fast())]
            winners.append(await next(asyncio.as_completed(both)))
            await asyncio.gather(*both)
            await steps.asleep("replay", 0.2)

        self.result(self.begin(racing))
        self.assertEqual(winners, ["fast", "fast"])

    def test_writes_share_requests_and_long_journals_are_paged(self):
        paths = []

        @task
        async def wide():
            values = await asyncio.gather(*(steps.arun(str(i), str(i).zfill, 2000) for i in range(300)))
            large = await steps.arun("large", "x".__mul__, 1_000_000)
            children = await steps.aspawn_many({str(i): double.options(queue="nobody").new(i) for i in range(2500)})
            await steps.await_signal("go")
            return [sum(map(int, values)), len({child.id for child in children}), large]

        self.start(wide, client=self.through(lambda path, _: paths.append(path.partition("?")[0])))
        self.assertEqual(self.result(self.begin(double, 1)), 2)
        self.assertEqual([p for p in paths if "journals" in p], [])
        ident = self.begin(wide)
        self.until(ident, "waiting_for_signal")
        writes = paths.count("/v1/journals:write")
        self.assertLess(writes, 100)
        self.assertEqual(len(self.client.steps(ident)), 2802)
        self.client.signal(ident, "go")
        self.assertEqual(self.result(ident), [sum(range(300)), 2500, "x" * 1_000_000])
        self.assertEqual(paths.count("/v1/journals:write"), writes)
        self.assertGreater(paths.count(f"/v1/journals/{ident}"), 1)

    def test_a_failing_step_is_logged_and_recorded(self):
        @task
        def job():
            steps.run("charge", throw, LookupError("gateway says no"), max_attempts=5, backoff=[0.001, "1h"])

        with self.assertLogs("rowlock.worker", "WARNING") as logged:
            ident = self.begin(job)
            eventually("two failures", lambda: len(self.client.get(ident).step_errors) == 2)
        found = self.client.get(ident)
        self.assertEqual((found.errors, found.retry_count), ([], 0))
        failing = found.failing_step
        self.assertEqual((failing.step, failing.step_attempt, failing.message), ("charge", 2, "LookupError: gateway says no"))
        self.assertEqual(sum("step 'charge'" in line and "gateway says no" in line for line in logged.output), 2)
        eventually("the output of both", lambda: self.client.output(ident).count("LookupError: gateway says no") == 2)
        self.assertIn("step 'charge' failed, attempt 2 of 5:\nTraceback", self.client.output(ident))

    def test_a_graceful_cancellation_runs_only_a_handler_that_has_started_a_step(self):
        runs = Counter()

        @task
        def job(uses_steps: bool):
            runs[uses_steps] += 1
            return steps.run("charge", throw, Snooze("1h")) if uses_steps else fail()

        for uses_steps in (True, False):
            ident = self.begin(job, uses_steps, max_attempts=3, backoff=["1h"])
            eventually("a failure", lambda ident=ident: self.client.get(ident).state == "scheduled")
            self.client.cancel(ident, grace="1h")
            ended = self.client.wait(ident, LONGEST)
            self.assertEqual((ended.state, runs[uses_steps]), ("cancelled", 2 if uses_steps else 1))

    def test_a_caller_waits_for_a_checkpoint(self):
        @task
        def order():
            status = steps.checkpoint("status", "")
            status.save("paid")
            steps.wait("packed")
            status.save("shipped")

        ident = self.begin(order)
        paid = self.client.wait_for_checkpoint(ident, "status", timeout=LONGEST)
        self.assertEqual(paid.decode(), "paid")
        with self.assertRaises(TimeoutError):
            self.client.wait_for_checkpoint(ident, "status", after=paid.number, timeout=0.02)
        self.client.signal(ident, "packed")
        shipped = asyncio.run(self.client.await_checkpoint(ident, "status", after=paid.number, timeout=LONGEST))
        self.assertEqual(shipped.decode(), "shipped")
        with self.assertRaisesRegex(StateError, "ended as completed without saving checkpoint 'other'"):
            self.client.wait_for_checkpoint(ident, "other", timeout=LONGEST)
        with self.assertRaisesRegex(ValueError, "requires its name"):
            self.client.wait_for_checkpoint(ident, "")

    def test_a_write_whose_response_is_lost_is_applied_once(self):
        applied = set()

        def lose_each_first_response(path, body):
            if path == "/v1/journals:write" and body not in applied:
                applied.add(body)
                self.client.call("POST", path, body)
                return 502, b"Bad Gateway"
            return None

        @task
        def unlucky():
            cursor = steps.checkpoint("cursor", 0)
            cursor.save(steps.run("seven", lambda: 7))
            return steps.spawn("child", double, cursor.value).result()

        self.start(unlucky, client=self.through(lose_each_first_response))
        self.assertEqual(self.result(self.begin(unlucky)), 14)
        self.assertEqual(len(list(self.client.list(queue=self.queue, kind="double", states="completed"))), 1)

    def test_a_cancellation_interrupts_a_wait_that_is_being_written(self):
        writing, stopped, later = threading.Event(), threading.Event(), datetime.now(timezone.utc) + timedelta(hours=1)

        async def race():
            await steps.afirst("slow", [await steps.atimer("timer", "1h")])

        waits = {
            "asleep": lambda: steps.asleep("slow", "1h"),
            "asleep_until": lambda: steps.asleep_until("slow", later),
            "await_signal": lambda: steps.await_signal("slow"),
            "afirst": race,
            "arun": lambda: steps.arun("slow", fail, max_attempts=2, backoff=["1h"]),
            "sleep": lambda: asyncio.to_thread(steps.sleep, "slow", "1h"),
            "sleep_until": lambda: asyncio.to_thread(steps.sleep_until, "slow", later),
            "wait": lambda: asyncio.to_thread(steps.wait, "slow"),
            "first": lambda: asyncio.to_thread(lambda: steps.first("slow", [steps.timer("timer", "1h")])),
        }

        def delay(path, body):
            if path == "/v1/journals:write" and b'"slow"' in body:
                writing.set()
                stopped.wait(LONGEST)
                time.sleep(0.1)  # gives the step's interruption time to overtake this write

        def train():
            writing.wait(LONGEST)
            self.client.cancel(current_task().id, grace="1h")
            try:
                current_task().sleep(LONGEST)
            finally:
                stopped.set()

        @task
        async def both(wait: str):
            await asyncio.gather(waits[wait](), asyncio.to_thread(steps.run, "train", train), return_exceptions=True)

        self.start(both, client=self.through(delay))
        for wait in waits:
            writing.clear()
            stopped.clear()
            self.assertEqual(self.client.wait(ident := self.begin(both, wait), LONGEST).state, "cancelled", wait)
            self.assertLessEqual({"slow", "train"}, {s.name for s in self.client.steps(ident) if s.interrupted}, wait)

    def test_a_write_that_a_proxy_refuses_fails_alone(self):
        @task
        async def mixed():
            writes = [steps.arun(str(size), "x".__mul__, size) for size in (*range(20), 30_000, 20)]
            await asyncio.gather(*writes, return_exceptions=True)

        self.start(mixed, client=self.through(lambda _, body: (413, b"too large") if len(body) > 20_000 else None))
        with self.assertRaisesRegex(TaskFailedError, "too large for the proxy"):
            self.result(ident := self.begin(mixed))
        self.assertEqual(self.states(ident), {str(size): "done" for size in range(21)} | {"30000": "failed"})

    @mock.patch("rowlock._retry.LONGEST_PROXY_PAUSE", 0.01)
    def test_a_proxy_cannot_pause_a_write_for_hours(self):
        replies = [(503, b"<h1>Maintenance</h1>", ("Retry-After", "7200"))]

        @task
        def patient():
            return steps.run("a", int)

        self.start(patient, client=self.through(lambda path, _: replies.pop() if "journals" in path and replies else None))
        self.assertEqual((self.result(self.begin(patient)), replies), (0, []))

    def test_a_suspension_is_a_return_for_middleware(self):
        seen = []

        @contextmanager
        def middleware(_):
            yield
            seen.append("committed")

        self.start(middleware=[middleware])
        with self.assertNoLogs("rowlock.worker", "WARNING"):
            self.until(self.begin(waits_forever), "waiting_for_signal")
        self.assertEqual(seen, ["committed"])

    @mock.patch("rowlock._steps.store.OVERLOAD_SNOOZE", 0.05)
    def test_a_refused_child_uses_no_attempt(self):
        attempts = []

        @task
        def parent():
            attempts.append(current_task().attempt)
            with suppress(Exception):
                return steps.spawn("child", double.options(queue="draining"), 1).id

        self.client.enqueue("x", queue="draining")
        self.client.call("POST", "/v1/queues/draining:drain", {})
        ident = self.begin(parent)
        eventually("it is tried again", lambda: len(attempts) > 1)
        self.client.queues.resume("draining")
        self.assertEqual((self.client.get(self.result(ident)).spawned_by, set(attempts)), (ident, {1}))

    def test_full_memory_delays_steps_and_never_repeats_one(self):
        runs, full = [], {"error": {"code": 8, "reason": "no_memory", "message": "full"}}
        replies = [refusal(429, 8, "RESOURCE_EXHAUSTED", "no_space"), (200, json.dumps({"results": [full]}).encode())]

        def refuse_and_then_pause(path, body):
            if path != "/v1/journals:write" or replies:
                return replies.pop() if path == "/v1/journals:write" else None
            results = [result | {"pause_seconds": 0.01} for result in self.client.call("POST", path, body)["results"]]
            return 200, json.dumps({"results": results}).encode()

        @task
        def pays():
            runs.append("start")
            for name in "ab":
                steps.run(name, runs.append, name)

        self.start(pays, client=self.through(refuse_and_then_pause))
        self.assertEqual((self.result(self.begin(pays)), runs), (None, ["start", "a", "start", "b"]))

    def test_a_lease_at_full_memory_starts_no_step(self):
        runs, pauses, accept = [], [0, 0.01], Runner.accept

        @task
        def pays():
            runs.append("start")
            steps.run("pay", runs.append, "pay")

        with mock.patch.object(Runner, "accept", lambda runner, task: accept(runner, task | {"pause_seconds": pauses.pop()})):
            self.assertEqual((self.result(self.begin(pays)), runs), (None, ["start", "start", "pay"]))

    def test_a_resume_reads_only_what_has_changed(self):
        read = []

        def count(path, _):
            if not path.startswith("/v1/journals/"):
                return None
            page = self.client.call("GET", path)
            read.append(len(page["journal"]["entries"]))
            return 200, json.dumps(page).encode()

        @task
        def agent():
            history = []
            for i in range(40):
                history.append(steps.run(f"turn/{i}", str(i).ljust, 20_000))
                steps.sleep(f"pause/{i}", 0.001)
            return sum(map(int, history))

        self.start(agent, client=self.through(count))
        self.assertEqual(self.result(self.begin(agent)), sum(range(40)))
        self.assertTrue(0 < sum(read) < 400, f"read {sum(read)} entries, want far fewer than the 1,600 of all resumes")

    def test_a_parent_starts_again_if_a_failure_that_it_saw_is_repaired(self):
        refunds, errors = [], [Permanent("wrong account")]

        @task
        def payout():
            if errors:
                raise errors.pop()

        @task
        def payroll():
            try:
                steps.spawn("child", payout).result()
            except ChildFailed as e:
                self.client.retry(e.task_id)
                steps.run("refund", refunds.append, 1)

        ident = self.begin(payroll, handlers=[payout])
        self.assertEqual((self.result(ident), refunds, self.states(ident)), (None, [], {"child": "done"}))

    @mock.patch.multiple("rowlock._steps.execution", MARGIN=0.97, LONGEST_MARGIN=10)
    def test_a_hung_step_is_compensated_within_the_timeout_of_its_task(self):
        runs, gate = Counter(), threading.Event()
        self.addCleanup(gate.set)

        async def hang():
            await asyncio.sleep(LONGEST)

        @task
        def blocks():
            try:
                steps.run("ship", gate.wait, max_attempts=1)
            except StepFailed as e:
                return e.error_type

        @task
        async def awaits():
            runs["start"] += 1
            try:
                await steps.arun("ship", lambda: runs.update(["ship"]) or hang(), max_attempts=2, backoff=[0.001])
            except StepFailed as e:
                return e.error_type

        self.start(awaits)
        other = self.start(blocks, queues=["hung"], grace_period=0)
        idents = [self.client.enqueue(blocks.new(), queue="hung", timeout=10, max_attempts=1).id, self.begin(awaits, timeout=10)]
        eventually("the blocked step has failed", lambda: self.states(idents[0]) == {"ship": "failed"})
        self.assertEqual(([self.result(ident) for ident in idents], runs), (["StepTimeout"] * 2, {"ship": 2, "start": 3}))
        gate.set()  # only now: the compensation must not wait for the blocked thread
        other.stop()

    def test_a_lost_lease_stops_the_handler_and_records_nothing(self):
        causes = []

        @task
        def stale():
            try:
                return steps.run("token", lambda: bool(causes or not self.client.reset(current_task().id)))
            except Stopped as e:
                causes.append(e.cause)
                raise

        self.assertEqual((self.result(self.begin(stale)), causes), (True, ["lease_lost"]))

    def test_a_timeout_ends_a_write_that_cannot_be_delivered(self):
        causes = []

        @task
        def cut_off():
            try:
                steps.run("a", int)
            except Stopped as e:
                causes.append(e.cause)

        self.start(cut_off, client=self.through(lambda path, _: (503, b"") if "journals" in path else None))
        self.begin(cut_off, timeout=2)
        self.assertEqual(eventually("the handler stops", lambda: causes), ["timeout"])

    def test_a_shutdown_keeps_progress_and_is_not_a_failure(self):
        started = threading.Semaphore(0)

        @task
        def interrupted():
            cursor = steps.checkpoint("cursor", 0)
            try:
                started.release()
                current_task().sleep(LONGEST)
            except Stopped:
                cursor.save(1)

        worker, ident = self.start(interrupted), self.begin(interrupted)
        self.assertTrue(started.acquire(timeout=LONGEST))
        worker.stop()
        eventually("it is released", lambda: self.client.get(ident).state == "pending")
        self.assertEqual(self.states(ident), {"cursor": "done"})

    def test_a_catch_all_cannot_skip_the_steps_that_a_shutdown_interrupts(self):
        started = threading.Semaphore(0)

        def send():
            started.release()
            current_task().sleep(LONGEST)

        async def asend():
            started.release()
            await asyncio.sleep(LONGEST)

        @task
        def mails():
            cursor = steps.checkpoint("cursor", 0)
            for i in range(3):
                with suppress(Exception):
                    steps.run(f"mail/{i}", send)
                with suppress(Exception):
                    cursor.save(i + 1)

        @task
        async def amails():
            for i in range(3):
                with suppress(BaseException):
                    await steps.arun(f"mail/{i}", asend)

        worker, idents = self.start(mails, amails), [self.begin(mails), self.begin(amails)]
        for _ in idents:
            self.assertTrue(started.acquire(timeout=LONGEST))
        worker.stop()
        eventually("they end", lambda: all(self.client.get(ident).state != "running" for ident in idents))
        self.assertEqual([(self.client.get(ident).state, self.states(ident)) for ident in idents], [("pending", {})] * 2)

    def test_a_member_adds_to_its_closed_batch(self):
        @task
        def member():
            new = double.options(queue=self.queue, in_batch=current_task().batch_id).new(1)
            self.client.enqueue(new)
            self.client.batches.close(current_task().batch_id)
            self.client.enqueue_many([new])

        batch = self.client.batches.create(NewBatch())
        self.result(self.begin(member, in_batch=batch.id))
        self.assertEqual(self.client.batches.wait(batch.id, LONGEST).completed, 3)

    def encrypt(self):
        keys = str(self.directory / "keys")
        subprocess.run([BINARY, "key", "create", keys], check=True, capture_output=True)
        self.client = Client(self.server.address, codec=Keyring(keys))
        self.addCleanup(self.client.close)

    def test_an_unchanged_checkpoint_does_not_restart_the_attempts(self):
        attempts = []

        @task
        def stuck():
            attempts.append(current_task().attempt)
            cursor = steps.checkpoint("cursor", 0)
            if len(attempts) > 1:
                steps.timer("it/poll", "1h")
                cursor.save(1, forget="it/")
            raise Permanent("the loop does not end") if len(attempts) > 5 else ConnectionError

        self.encrypt()
        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            self.client.wait(self.begin(stuck, max_attempts=2), LONGEST)
        levels = [r.levelname for r in logs.records if "failed, attempt" in r.msg]
        self.assertEqual((attempts, levels), ([1, 2, 2], ["WARNING", "WARNING", "ERROR"]))

    def test_a_value_without_its_key_leaves_the_task_to_another_worker(self):
        @task
        def blind():
            with suppress(Exception):
                steps.wait("secret")

        self.start(blind)
        ident = self.begin(blind)
        self.encrypt()
        self.client.signal(ident, "secret", 1)
        eventually("the attempt ends", lambda: self.client.get(ident).state in ("scheduled", "dead_letter"))
        info = self.client.get(ident)
        self.assertEqual((info.state, info.errors), ("scheduled", []))

    def test_encryption(self):
        class Slow(Keyring):
            """A custom codec, which must not run on the event loop."""

            def encode(_, subject, data):  # noqa: N805
                self.assertIsNone(asyncio._get_running_loop())
                return super().encode(subject, data)

        keys = str(self.directory / "keys")
        subprocess.run([BINARY, "key", "create", keys], check=True, capture_output=True)
        blind, self.client = self.client, Client(self.server.address, codec=Slow(keys))
        self.addCleanup(self.client.close)

        @task
        async def secret():
            cursor = await steps.acheckpoint("cursor", 0)
            await cursor.asave(await steps.arun("step", lambda: 1))
            return [cursor.value, await (await steps.aspawn("child", double, 1)).aresult(), await steps.await_signal("signal")]

        self.start(secret, refuse_plain=True)
        ident, forged = self.begin(secret), self.begin(secret)
        self.client.signal(ident, "signal", 3)
        blind.signal(forged, "signal", 3)
        self.assertEqual(self.result(ident), [1, 2, 3])
        self.assertEqual({s.name: s.decode() for s in self.client.steps(ident)}, {"cursor": 1, "step": 1, "child": 2, "signal": 3})
        self.assertEqual({s.value[:8] for s in blind.steps(ident)}, {b"\xf5rowlock"})
        with self.assertRaisesRegex(TaskFailedError, "encrypted tasks only"):
            self.result(forged)

    def test_results_that_do_not_fit_in_the_journal_are_fetched(self):
        @task
        def fetches():
            child = steps.spawn("child", double, 21)
            child.result()
            child._slot.entry |= {"value": "", "value_omitted": True}  # filling a journal would take 64 MiB
            return child.result()

        self.assertEqual(self.result(self.begin(fetches)), 42)

    def test_cancellations_reach_worker_processes(self):
        (self.directory / "app.py").write_text(TRAINING_APP)
        receipt = self.client.enqueue("job", queue=self.queue, backoff=[0.01])
        self.worker(target="app")
        eventually("the step is retried", lambda: self.lines("runs") == ["train"] * 2)
        self.client.cancel(receipt.id, grace="1h")
        self.assertEqual((receipt.wait(LONGEST).state, self.lines("runs")), ("cancelled", ["train", "train", "release"]))

    def test_a_step_is_not_repeated_when_another_task_crashes_its_process(self):
        (self.directory / "app.py").write_text(CRASHING_APP)
        receipts = [self.client.enqueue(kind, queue=self.queue) for kind in ("innocent", "guilty")]
        self.worker(target="app")
        self.assertEqual([r.wait(LONGEST).state for r in receipts], ["completed"] * 2)
        self.assertEqual(self.lines("runs"), ["innocent"])
        # Work that depends on the failure may have started in the lost process, so the failure stands.
        self.assertEqual([s.provisional for s in self.client.steps(receipts[0].id) if s.name == "upload"], [False])
