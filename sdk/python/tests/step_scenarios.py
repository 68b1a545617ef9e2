"""Scenarios of durable steps, which must end alike in memory and on a server."""

import asyncio
import contextvars
import ipaddress
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timezone
from decimal import Decimal

from rowlock import (
    ChildFailed,
    ConflictError,
    NewTask,
    Permanent,
    SignalTimeout,
    SignalTooLateError,
    StateError,
    StepFailed,
    TaskFailedError,
    current_task,
    steps,
    task,
)
from tests.conformance import LONGEST

NOON = datetime(2030, 1, 31, 12, tzinfo=timezone.utc)


@dataclass
class Invoice:
    total: Decimal
    due: datetime


@task
def double(n: int) -> int:
    if n < 0:
        raise Permanent("negative")
    return 2 * n


@task
def waits_forever() -> None:
    steps.wait("never")


@task
def make_invoice() -> Invoice:
    return Invoice(Decimal("1.10"), NOON)


class DeclinedError(OSError):
    def __init__(self, code, why):
        self.code, self.why = code, why

    def __str__(self):
        return f"{self.code} {self.why}"


def fail(message="broken"):
    raise ValueError(message)


class Scenarios:
    """Requires `client`, `begin(handler, …)`, which returns a task's ID, and `until(id, reason)`."""

    def result(self, ident):
        return self.client.result(ident, LONGEST)

    def states(self, ident):
        return {s.name: s.state for s in self.client.steps(ident)}

    def test_first_run_and_replay_return_the_same_types(self):
        seen, runs = [], Counter()

        def bill(total: str) -> Invoice:
            runs["bill"] += 1
            return Invoice(Decimal(total), NOON)

        def as_list() -> list[int]:
            return (1, 2)

        @task
        def typed():
            seen.append(
                [
                    steps.run("bill", bill, "1.10"),
                    steps.run("list", as_list),
                    steps.run("time", lambda: NOON, into=datetime),
                    steps.run("bytes", lambda: b"\xff", into=bytes),
                    steps.run("none", lambda: None),
                    steps.spawn("child", make_invoice).result(),
                ]
            )
            steps.sleep("nap", 0.01)
            return current_task().attempt

        self.assertEqual(self.result(self.begin(typed)), 1)
        invoice = Invoice(Decimal("1.10"), NOON)
        self.assertEqual(seen, [[invoice, [1, 2], NOON, b"\xff", None, invoice]] * 2)
        self.assertEqual(runs["bill"], 1)

    def test_a_deploy_may_reorder_add_and_remove_steps(self):
        runs, names = [], ["a", "b", "c"]

        @task
        def changing():
            values = [steps.run(name, lambda name=name: runs.append(name) or name) for name in names]
            steps.wait("deployed")
            return values

        ident = self.begin(changing)
        self.until(ident, "waiting_for_signal")
        names[:] = "c", "d", "a"
        self.client.signal(ident, "deployed")
        self.assertEqual((self.result(ident), runs), (["c", "d", "a"], ["a", "b", "c", "d"]))

    def test_signals(self):
        @task
        async def listens():
            try:
                await steps.await_signal("late", 0.01)
            except SignalTimeout as e:
                late = e.name
            empty = await steps.await_signal("empty", "1h")
            early = await steps.await_signal("early", into=Invoice)
            return [late, empty, str(early.total), (await steps.await_signal("raw")).hex()]

        ident = self.begin(listens, unique="order-7")
        self.assertFalse(self.client.signal(ident, "early", Invoice(Decimal(3), NOON)).duplicate)
        again = asyncio.run(self.client.asignal(None, "early", 4, queue=self.queue, unique="order-7"))
        self.assertEqual((again.task_id, again.duplicate), (ident, True))
        self.until(ident, "waiting_for_signal", lambda: self.states(ident).get("empty") == "pending")
        with self.assertRaises(SignalTooLateError):
            self.client.signal(ident, "late")
        self.client.signal(ident, "raw", b"\xff")
        self.client.signal(ident, "empty")
        self.assertEqual(self.result(ident), ["late", None, "3", "ff"])

    def test_a_catch_all_cannot_swallow_the_suspension(self):
        runs = []

        @task
        def careless(rethrow: bool):
            with suppress(BaseException):
                return steps.wait("go")
            with suppress(BaseException):
                steps.run("after", runs.append, "after")
            return fail() if rethrow else "swallowed"

        for rethrow in (False, True):
            ident = self.begin(careless, rethrow)
            self.until(ident, "waiting_for_signal")
            self.client.signal(ident, "go", "signalled")
            self.assertEqual((self.result(ident), self.client.get(ident).errors, runs), ("signalled", [], []))

    def test_a_handled_error_is_replayed(self):
        caught, error = [], KeyError("card")

        def charge():
            raise error

        @task
        def handles():
            try:
                steps.run("charge", charge)
            except StepFailed as e:
                caught.append((e.error_type, e.message))
            steps.spawn("child", double, 1).result()
            with suppress(StepFailed):
                steps.run("last", fail)

        ident = self.begin(handles)
        self.result(ident)
        self.assertEqual(caught, [("KeyError", "'card'")] * 2)
        self.assertEqual(self.states(ident), {"charge": "failed", "child": "done", "last": "failed"})

    def test_a_catch_all_cannot_mistake_a_journal_error_for_a_failed_step(self):
        runs = []
        problems = {
            "cannot be stored": lambda: steps.run("charge", lambda: {1: "a", "1": "b"}),
            "used twice": lambda: [steps.run("a", int) for _ in range(2)],
            "cannot be nested": lambda: steps.run("a", steps.sleep, "b", 1),
            "does not match its type": lambda: steps.spawn_many({"a": double.new(1)}, into=Invoice)[0].result(),
        }

        @task
        def careless(message: str):
            try:
                problems[message]()
            except Exception:
                with suppress(Exception):
                    steps.run("refund", runs.append, message)

        for message, ident in [(message, self.begin(careless, message)) for message in problems]:
            with self.subTest(message), self.assertRaisesRegex(TaskFailedError, message):
                self.result(ident)
        self.assertEqual(runs, [])

    def test_values_without_an_annotation_keep_their_standard_types(self):
        seen, value = [], {7: (NOON, b"\xff", {1})}

        @task(kind=f"untyped-{type(self).__name__}")
        def untyped():
            cursor = steps.checkpoint("cursor", None)
            cursor.save(value)
            seen.append([steps.run("value", lambda: value), steps.run("text", lambda: NOON, into=str), cursor.value])
            steps.sleep("pause", 0.01)
            return cursor.value == value

        with self.assertNoLogs("rowlock", "WARNING"):
            self.assertIs(self.result(self.begin(untyped)), True)
        self.assertEqual(seen, [[value, NOON.isoformat(), value]] * 2)

    def test_a_value_of_another_type_is_not_refused_after_its_effect(self):
        @task(kind=f"changed-{type(self).__name__}")
        def changed():
            values = [steps.run(f"{i}", lambda: [NOON, ipaddress.ip_address(1)]) for i in range(3)]
            return values == [[NOON, "0.0.0.1"]] * 3

        with self.assertLogs("rowlock", "WARNING") as logs:
            self.assertIs(self.result(self.begin(changed)), True)
        self.assertEqual(sum("is of type IPv4Address but would arrive as str" in line for line in logs.output), 1)

    def test_bytes_in_a_union(self):
        @task
        def receives():
            return repr([steps.wait("a", into=bytes | None), steps.wait("b", into=bytes | int), steps.wait("c", into=bytes | int)])

        ident = self.begin(receives)
        for name, payload in (("a", b"12"), ("b", b"\xff"), ("c", 12)):
            self.client.signal(ident, name, payload)
        self.assertEqual(self.result(ident), repr([b"12", b"\xff", 12]))

    def test_a_failed_compensation_does_not_repeat_the_step_that_it_follows(self):
        runs = []

        @task
        def saga():
            try:
                steps.run("pay", lambda: runs.append("pay") or fail(), max_attempts=1)
            except Exception:
                steps.run("undo", lambda: runs.append("undo") or (len(runs) == 2 and fail()))

        self.result(self.begin(saga, max_attempts=2))
        self.assertEqual(runs, ["pay", "undo", "undo"])

    def test_misuse_is_a_permanent_error(self):
        async def later():
            pass

        async def blocks():
            steps.sleep("a", 1)

        misuses = {
            "include the loop variable": lambda: [steps.run("a", int) for _ in range(2)],
            "cannot be nested": lambda: steps.run("a", steps.sleep, "b", 1),
            "1 to 256 bytes": lambda: steps.run("a\n", fail),
            "different number of items.*into=": lambda: steps.run("a", lambda: {1: "a", "1": "b"}),
            "the limit is 1,048,576": lambda: steps.run("a", lambda: "x" * (1 << 20)),
            "use arun": lambda: steps.run("a", later),
            "block the event loop": lambda: asyncio.run(blocks()),
            "must be finite": lambda: steps.sleep("a", float("nan")),
            "at least one handle": lambda: steps.first("a", []),
            "cannot have dependencies": lambda: steps.spawn("a", double.options(depends_on=current_task().id), 1),
            "did not arrive in time": lambda: steps.wait("a", 0),
        }

        @task
        def misuse(message: str):
            misuses[message]()

        for message, ident in [(message, self.begin(misuse, message)) for message in misuses]:
            with self.subTest(message), self.assertRaisesRegex(TaskFailedError, message):
                self.result(ident)
            self.assertEqual(self.client.get(ident).errors[0].cause, "permanent")

    def test_a_checkpoint_survives_failures_and_bounds_a_loop(self):
        pages = []

        @task
        def loop():
            cursor = steps.checkpoint("page/cursor", Invoice(Decimal(0), NOON))
            while (page := int(cursor.value.total)) < 5:
                steps.run("page/work", pages.append, page)
                if (page, current_task().attempt) == (3, 1):
                    fail()
                steps.sleep("page/pause", 0.001)
                cursor.save(Invoice(cursor.value.total + 1, NOON), forget="page/")

        ident = self.begin(loop, max_attempts=2, delay="1h")
        self.client.signal(ident, "page/unread")
        self.client.retry(ident)
        self.result(ident)
        self.assertEqual(pages, [0, 1, 2, 3, 4])
        self.assertEqual([(s.name, s.revision) for s in self.client.steps(ident)], [("page/unread", 0), ("page/cursor", 5)])

    def test_children(self):
        @task
        def parent():
            children = steps.spawn_many({str(n): double.new(n) for n in (1, -1, -2, 3)})
            with self.assertRaises(ChildFailed) as caught:
                steps.all(children)
            self.assertEqual((caught.exception.task_id, caught.exception.error[:8]), (children[1].id, "negative"))
            with self.assertRaisesRegex(ChildFailed, "unique key is taken"):
                steps.spawn("twin", NewTask("double", {"n": 1}, {"unique": "mine"})).result()
            return [children[3].result(), children[3].id]

        ident = self.begin(parent, unique="mine")
        with self.assertRaises(ConflictError):
            self.begin(parent, unique="mine")
        value, child = self.result(ident)
        self.assertEqual((value, self.client.get(child).spawned_by, self.client.get(child).queue), (6, ident, self.queue))

    def test_first_is_recorded_and_cancels_the_losers(self):
        @task
        def race(keep: bool):
            child = steps.spawn("child", waits_forever)
            handles = [steps.timer("deadline", "1h"), child, steps.signal("b"), steps.signal("a")]
            winner = steps.first("race", handles, keep=keep)
            steps.wait("end")
            return [winner.name, winner.result()]

        for keep, loser in ((False, "cancelled"), (True, "pending")):
            ident = self.begin(race, keep)
            self.until(ident, "waiting_for_signal")
            self.client.signal(ident, "a", 1)
            self.until(ident, "waiting_for_signal", lambda ident=ident: "end" in self.states(ident))
            entries = {s.name: s for s in self.client.steps(ident)}
            self.assertEqual([entries[name].state for name in ("deadline", "child", "b")], [loser] * 3)
            self.assertEqual(entries["race"].value, b'{"kind":"signal","name":"a"}')
            if keep:
                self.client.signal(ident, "b", 2)
            else:
                self.assertEqual(self.client.wait(entries["child"].child_id, LONGEST).reason, "parent_cancelled")
            self.client.signal(ident, "end")
            self.assertEqual(self.result(ident), ["a", 1])

    def test_async_branches_progress_independently(self):
        runs = []

        async def work(name: str) -> str:
            runs.append(name)
            await asyncio.sleep(0.1)
            return name

        async def branch(name):
            await steps.await_signal(name)
            return await steps.arun(f"{name} 1", work, f"{name} 1") + await steps.arun(f"{name} 2", work, f"{name} 2")

        @task
        async def branches():
            return await asyncio.gather(branch("a"), branch("b"))

        ident = self.begin(branches)
        self.until(ident, "waiting_for_signal")
        self.client.signal(ident, "b")
        self.until(ident, "waiting_for_signal", lambda: "b 2" in self.states(ident))
        self.client.signal(ident, "a")
        self.assertEqual((self.result(ident), runs), (["a 1a 2", "b 1b 2"], ["b 1", "b 2", "a 1", "a 2"]))

    def test_a_step_in_another_thread_is_recorded_before_the_suspension(self):
        started, runs = threading.Event(), []

        def slow():
            started.set()
            current_task().sleep(0.2)
            runs.append(1)

        @task
        def threaded():
            pool = ThreadPoolExecutor(1)
            future = pool.submit(contextvars.copy_context().run, steps.run, "slow", slow)
            pool.shutdown(wait=False)
            started.wait(LONGEST)
            steps.wait("go")
            future.result()

        ident = self.begin(threaded)
        self.until(ident, "waiting_for_signal")
        self.assertEqual(self.states(ident)["slow"], "done")
        self.client.signal(ident, "go")
        self.assertEqual((self.result(ident), runs), (None, [1]))

    def test_a_running_step_is_recorded_when_its_sibling_fails(self):
        runs = []

        async def slow():
            await asyncio.sleep(0.1)
            runs.append(current_task().attempt)

        async def flaky():
            await steps.arun("first", int)
            if current_task().attempt == 1:
                fail()

        @task
        async def siblings():
            await asyncio.gather(steps.arun("slow", slow), flaky())

        self.assertEqual((self.result(self.begin(siblings, max_attempts=2)), runs), (None, [1]))

    if sys.version_info >= (3, 11):

        def test_task_groups(self):
            @task
            async def grouped():
                async with asyncio.TaskGroup() as group:
                    group.create_task(steps.await_signal("a", 0.3))
                    group.create_task(steps.asleep("b", "1h"))

            errors = self.client.wait(self.begin(grouped, max_attempts=2), LONGEST).errors
            self.assertEqual([(e.cause, e.message[:14]) for e in errors], [("permanent", "the signal 'a'")])

    def test_a_loop_outlives_max_attempts(self):
        @task
        def polling():
            cursor = steps.checkpoint("cursor", 0)
            while cursor.value < 3:
                if not (polled := steps.checkpoint("it/polled", False)).value:
                    polled.save(True)
                    raise ConnectionError
                cursor.save(cursor.value + 1, forget="it/")
            return cursor.value

        self.assertEqual(self.result(self.begin(polling, max_attempts=2)), 3)

    def test_a_step_retries_without_using_attempts_of_the_task(self):
        runs = Counter()

        def flaky(name):
            runs[name] += 1
            return runs[name] if runs[name] == 3 else fail()

        @task
        async def shipping():
            return await asyncio.gather(
                steps.arun("a", flaky, "a", max_attempts=3, backoff=[0.001]),
                steps.arun("b", flaky, "b", max_attempts=3, backoff={"initial": "20ms"}),
            )

        ident = self.begin(shipping, max_attempts=1)
        self.assertEqual((self.result(ident), self.states(ident)), ([3, 3], {"a": "done", "b": "done"}))

    def test_a_compensated_step_runs_again_only_after_a_rewind(self):
        runs = []

        def work(name, failures):
            runs.append(name)
            if runs.count(name) <= failures:
                raise DeclinedError(503, "no carrier")

        @task
        def order():
            try:
                steps.run("ship", work, "ship", 3, max_attempts=2, backoff=[0.001])
            except StepFailed as e:
                runs.append((e.name, e.message, e.error_type))
                steps.run("refund", work, "refund", 1)
                raise

        ident, failure = self.begin(order, max_attempts=5), ("ship", "503 no carrier", "DeclinedError")
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.client.retry(ident)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.assertEqual(runs, ["ship", "ship", failure, "refund", failure, "refund", failure])
        self.assertIn("no carrier", self.client.get(ident).errors[-1].message)
        self.client.retry_from_step(ident, "ship")
        self.result(ident)
        self.assertEqual((runs[7:], self.states(ident)), (["ship", "ship"], {"ship": "done"}))

    def test_a_retry_runs_a_step_again_whose_failure_ended_the_task(self):
        runs = []

        def upload():
            runs.append(1)
            if len(runs) < 4:
                raise OSError("bucket unreachable")

        @task
        def archive():
            steps.run("upload", upload, max_attempts=2, backoff=[0.001])
            steps.timer("unused", "1h")

        ident = self.begin(archive)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.client.retry(ident)
        self.result(ident)
        self.assertEqual((len(runs), self.states(ident)), (4, {"upload": "done", "unused": "cancelled"}))

    def test_a_rewind_from_an_early_signal_keeps_earlier_steps_and_cancels_dead_children(self):
        runs, children = [], []

        @task
        def order():
            steps.run("charge", runs.append, "charge")
            steps.wait("approval")
            children.append(child := steps.spawn("parcel", double, -1))
            steps.all([child])

        ident = self.begin(order, delay="1h")
        self.client.signal(ident, "approval")
        self.client.retry(ident)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.client.retry_from_step(ident, "approval")
        self.client.signal(ident, "approval")
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.assertEqual((runs, self.client.get(children[0].id).state), (["charge"], "cancelled"))

    def test_permanent_errors_and_invalid_policies_are_not_retried(self):
        runs = []

        def refuse():
            runs.append(1)
            raise Permanent("refused")

        @task
        def shipping(name, options):
            steps.run(name, refuse, **options)

        for name, options, message in (
            ("a", {"max_attempts": 9}, "refused"),
            ("a", {"max_attempts": 0}, "require max_attempts"),
            ("a", {"max_attempts": 2, "backoff": {"multiplier": 0.5}}, "multiplier of at least 1"),
            ("a", {"max_attempts": 2, "backoff": {"delay": 1}}, "unknown backoff option"),
            ("a" * 249, {"max_attempts": 2}, "limited to 248 bytes"),
        ):
            with self.assertRaisesRegex(TaskFailedError, message):
                self.result(self.begin(shipping, name, options, max_attempts=5))
        self.assertEqual(runs, [1])

    def test_a_repeated_race_restarts_its_losers(self):
        @task
        def race():
            return steps.first("race", [steps.timer("late", "1h"), steps.timer("early", 0.01), steps.signal("go")]).name

        ident = self.begin(race)
        self.assertEqual(self.result(ident), "early")
        self.assertEqual(self.result(self.client.retry_from_step(ident, "early", unfinished_only=False).new_id), "early")

    def test_operators_retry_a_timeout_and_from_a_step(self):
        runs, timeout = [], 0.01

        @task
        def reviewed():
            steps.run("a", runs.append, "a")
            steps.run("b", runs.append, "b")
            return steps.wait("review", timeout)

        ident = self.begin(reviewed)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        timeout = None
        self.client.retry(ident)
        self.client.signal(ident, "review", "fine")
        self.assertEqual(self.result(ident), "fine")
        with self.assertRaises(StateError) as refusal:
            self.client.retry_from_step(ident, "b", unfinished_only=False)
        self.assertEqual(refusal.exception.reason, "signal_received")
        self.assertEqual(self.result(self.client.retry_from_step(ident, "b", signals="keep", unfinished_only=False).new_id), "fine")
        self.assertEqual(runs, ["a", "b", "b"])
