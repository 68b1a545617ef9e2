"""The rules of ADR 24 with Python's threads and asyncio tasks. They must hold in memory and on a server."""

import asyncio
import contextvars
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from unittest import mock

from rowlock import (
    ChildFailed,
    Permanent,
    Snooze,
    StepFailed,
    TaskCancelled,
    TaskFailedError,
    current_task,
    steps,
    task,
)
from rowlock._steps.journal import Journal
from tests.conformance import LONGEST
from tests.step_scenarios import double, fail


class Effects(list):
    def __call__(self, name: str, failures: int = 0) -> None:
        """Note an effect, which fails the first few times."""
        self.append(name)
        if self.count(name) <= failures:
            raise ConnectionError(name)


def submit(pool, function, *arguments):
    return pool.submit(contextvars.copy_context().run, function, *arguments)


class ApiError(Exception):
    code, details = 402, {"reason": ("funds",)}


def throw(error, cause=None):
    raise error from cause


async def eventually(condition):
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.002)


class RunRules:
    """Those of `steps.run`, of faithful replays and of cancellations."""

    def test_run_has_the_attempts_of_its_task_after_progress(self):
        effect = Effects()

        @task
        def persists():
            if current_task().attempt == 1:
                raise ConnectionError
            steps.run("a", effect, name="a", failures=2)
            steps.sleep("nap", 0.01)
            steps.run("b", effect, "b", 3)

        ident = self.begin(persists, max_attempts=3)
        with self.assertRaisesRegex(TaskFailedError, "step 'b' failed: ConnectionError: b"):
            self.result(ident)
        self.client.retry(ident)
        self.assertEqual((self.result(ident), effect), (None, [*"aaabbbb"]))

    def test_run_has_the_backoff_of_its_task(self):
        @task
        def backs_off(options):
            steps.run("a", fail, **options)

        for options, seconds in (({"max_attempts": 2}, 7200), ({"backoff": ["1h"]}, 3600)):
            self.until(ident := self.begin(backs_off, options, max_attempts=2, backoff=["2h"]), "sleeping")
            [sleep] = [s for s in self.client.steps(ident) if s.kind == "sleep"]
            self.assertAlmostEqual((sleep.deadline - sleep.started_at).total_seconds(), seconds, delta=60)

    def test_a_long_initial_backoff_raises_the_default_maximum(self):
        @task
        def waits_a_day():
            steps.run("a", fail)

        self.until(ident := self.begin(waits_a_day, max_attempts=2, backoff={"initial": "24h"}), "sleeping")
        [sleep] = [s for s in self.client.steps(ident) if s.kind == "sleep"]
        self.assertAlmostEqual((sleep.deadline - sleep.started_at).total_seconds() / 3600, 18, delta=6.1)

    def test_a_final_failure_is_the_same_plain_data_in_every_attempt(self):
        seen, effect = [], Effects()
        errors = {
            "listed": (ApiError("no funds"), None),
            "cause": (RuntimeError("wrapped"), ApiError()),
            "permanent": (Permanent(), ApiError("closed")),
            "excluded": (KeyError("k"), None),
            "large": (ApiError("\U0001f600" * 9000), None),
        }
        errors["large"][0].details = object()

        @task(retry_on=lambda e: not isinstance(e, KeyError))
        async def declines():
            seen.append(found := {})
            for name in (*errors, "slow"):
                try:
                    if name == "slow":
                        await steps.arun(name, asyncio.sleep, LONGEST, timeout=0.01, max_attempts=1)
                    await steps.arun(name, lambda name=name: effect(name) or throw(*errors[name]), final=(ApiError,))
                except StepFailed as e:
                    found[e.name] = (e.error_type, e.message[:8], e.code, e.details, e.__cause__ or e.__context__, str(e), type(e))
            await steps.asleep("nap", 0.01)

        self.result(self.begin(declines, max_attempts=3))
        self.assertEqual((effect, seen[0]), (list(errors), seen[1]))
        self.assertEqual(
            [found[:5] for found in seen[0].values()],
            [
                ("ApiError", "no funds", "402", {"reason": ["funds"]}, None),
                ("RuntimeError", "wrapped", "", None, None),
                ("ApiError", "closed", "402", {"reason": ["funds"]}, None),
                ("KeyError", "'k'", "", None, None),
                ("ApiError", "\U0001f600" * 8, "402", None, None),
                ("StepTimeout", "step 'sl", "timeout", None, None),
            ],
        )

    def test_a_failure_of_run_stands_once_any_branch_starts_something_new(self):
        effect = Effects()

        @task
        async def branches_off():
            pay = asyncio.create_task(steps.arun("pay", effect, "pay", 1, max_attempts=1))
            await eventually(pay.done)
            await asyncio.create_task(steps.atimer("other", "1h"))
            await pay

        ident = self.begin(branches_off)
        for _ in range(2):
            self.assertEqual((self.client.wait(ident, LONGEST).state, effect), ("dead_letter", ["pay"]))
            self.client.retry(ident)
        self.client.wait(ident, LONGEST)

    def test_a_run_that_the_handler_cancelled_does_not_run_again(self):
        effect = Effects()

        async def slow():
            effect("slow")
            await asyncio.sleep(LONGEST)

        @task
        async def hedges():
            loser = asyncio.create_task(steps.arun("slow", slow))
            await steps.arun("fast", eventually, lambda: effect)
            loser.cancel()
            await asyncio.wait([loser])
            await steps.asleep("nap", 0.01)

        self.assertEqual((self.result(self.begin(hedges)), effect), (None, ["slow"]))

    def test_a_race_of_steps_has_the_same_winner_in_a_replay(self):
        effect = Effects()

        async def quote(name):
            await eventually(lambda: name == "fast" or effect)
            return name

        def job(name, started):
            started.wait(LONGEST)
            return steps.run(name, lambda: asyncio.run(quote(name)))

        async def in_tasks():
            # A gather is as late as its latest result.
            both = asyncio.gather(steps.arun("early", int), steps.arun("slow", quote, "slow"))
            fast = asyncio.create_task(steps.arun("fast", quote, "fast"))
            done, _ = await asyncio.wait([both, fast], return_when=asyncio.FIRST_COMPLETED)
            effect("slow" if both in done else "fast")
            await both

        @task
        def buys(threads: bool):
            if threads:
                with ThreadPoolExecutor(2) as pool:
                    started = threading.Barrier(2)
                    futures = [submit(pool, job, name, started) for name in ("slow", "fast")]
                    effect(next(as_completed(futures)).result())
            else:
                asyncio.run(in_tasks())
            steps.sleep("delivery", 0.01)

        for threads in (False, True):
            effect.clear()
            with self.subTest(threads=threads), mock.patch.multiple("rowlock._steps.order", POLLS=10_000):
                self.assertEqual((self.result(self.begin(buys, threads)), effect), (None, ["fast"] * 2))

    def test_a_cancelled_receive_takes_no_message(self):
        @task
        async def polls():
            got = []
            for turn, (seconds, early) in enumerate(((0.01, ""), (0.01, "a"), (LONGEST, ""), (LONGEST, ""))):
                message = asyncio.create_task(steps.areceive(f"message/{turn}", "inbox"))
                tick = asyncio.create_task(steps.asleep(f"tick/{turn}", seconds))
                await asyncio.wait([message, tick], return_when=asyncio.FIRST_COMPLETED)
                got.append(message.result() if message.done() else "tick")
                if early:  # the receive takes it before it is cancelled
                    await steps.arun("send", lambda text=early: self.client.send(current_task().id, "inbox", text) and None)
                message.cancel()
                tick.cancel()
                if turn == 2:
                    await steps.arun("send again", lambda: self.client.send(current_task().id, "inbox", "b") and None)
            return got

        with self.assertNoLogs("rowlock.worker", "WARNING"):
            self.assertEqual(self.result(self.begin(polls)), ["tick", "tick", "a", "b"])

    def test_a_withdrawn_receive_starts_again_if_a_replay_waits_for_it(self):
        effect = Effects()

        @task
        async def wavers():
            message = asyncio.create_task(steps.areceive("message", "inbox"))
            await steps.arun("work", eventually, lambda: "message" in self.states(current_task().id))
            if effect.count("cancel") == 0:
                effect("cancel")
                message.cancel()
                await asyncio.wait([message])
            await steps.asleep("nap", 0.01)
            return await message

        self.until(ident := self.begin(wavers), "waiting_for_signal", lambda: self.states(ident).get("nap") == "done")
        self.client.send(ident, "inbox", "hello")
        self.assertEqual((self.result(ident), effect.count("cancel")), ("hello", 1))

    def test_a_receive_behind_an_older_one_is_reported(self):
        @task
        def abandons():
            steps.signal("old", mailbox="inbox")
            with suppress(steps.SignalTimeout):
                steps.receive("new", "inbox", 0.01)

        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            self.result(self.begin(abandons))
        self.assertRegex(logs.output[0], "'new' of task .* waits behind 'old', which gets the next message in mailbox 'inbox'")

    def test_a_losing_step_is_told_to_stop_and_has_no_result(self):
        started, stopped = threading.Event(), threading.Event()

        def slow():
            started.set()
            try:
                current_task().sleep(10 * LONGEST)
            finally:
                stopped.set()

        @task
        def hedges():
            loser = steps.candidate("slow", slow)
            steps.first("race", [loser, steps.candidate("fast", started.wait, LONGEST)])
            self.assertTrue(stopped.wait(LONGEST))
            loser.result()

        with self.assertRaisesRegex(TaskFailedError, "the step 'slow' was cancelled by first"):
            self.result(ident := self.begin(hedges))
        self.assertEqual(self.states(ident), {"fast": "done", "race": "done"})

    def test_a_signal_that_arrives_during_a_step_follows_it(self):
        winners = []

        async def work():
            self.client.signal(current_task().id, "stop")
            await asyncio.sleep(0.01)

        @task
        async def stoppable():
            stop = await steps.asignal("stop")
            tasks = [asyncio.create_task(stop.aresult()), asyncio.create_task(steps.arun("work", work))]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            winners.append([t.done() for t in tasks])
            await asyncio.gather(*tasks)

        # A slow write makes the recorded start of a step late.
        write = Journal.step_write
        with mock.patch.object(Journal, "step_write", lambda *args, **fields: write(*args, **fields | {"seconds": LONGEST})):
            self.assertEqual((self.result(self.begin(stoppable)), winners), (None, [[False, True]] * 2))

    def test_deadlines_pass_while_a_step_runs(self):
        effect = Effects()

        async def waits():
            await steps.asleep("sleep", 0.01)
            with suppress(steps.SignalTimeout):
                await steps.await_signal("signal", 0.01)
            await steps.afirst("race", [await steps.asignal("never"), await steps.atimer("timer", 0.05)])
            await steps.arun("retried", effect, "retried", 1, max_attempts=2, backoff=[0.01])

        @task
        async def overlaps():
            effect("start")
            await asyncio.gather(steps.arun("long", eventually, lambda: effect.count("retried") == 2), waits())

        self.assertEqual((self.result(self.begin(overlaps)), effect), (None, ["start", "retried", "retried"]))

    def test_a_timer_that_is_due_precedes_a_step_whatever_the_clock_of_the_worker(self):
        winners = []

        async def work():
            await asyncio.sleep(0.2)

        @task
        async def limited():
            limit = await steps.atimer("limit", 0.05)
            with mock.patch.object(current_task()._control.steps.store, "now", return_value="2000-01-01T00:00:00"):
                tasks = [asyncio.create_task(limit.aresult()), asyncio.create_task(steps.arun("work", work))]
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                winners.append([t.done() for t in tasks])
                await asyncio.gather(*tasks)
            await steps.asleep("nap", 0.01)

        self.assertEqual((self.result(self.begin(limited)), winners), (None, [[True, False]] * 2))

    def test_repeated_saves_are_not_progress_and_do_not_move_the_value_back(self):
        shown = []

        def ship():
            shown.extend((s.decode(), s.revision) for s in self.client.steps(current_task().id) if s.name == "stage")
            if len(shown) < 3:
                raise ConnectionError

        @task
        def stages():
            stage = steps.checkpoint("stage", "new")
            for value in ("charging", "charging", "packing", "shipping"):
                stage.save(value)
                self.assertEqual(stage.value, value)
            steps.run("ship", ship)
            stage.save("done")

        ident = self.begin(stages, max_attempts=3)
        self.result(ident)
        self.assertEqual((shown, self.client.steps(ident)[-1].decode()), ([("shipping", 3)] * 3, "done"))

    def test_a_held_save_that_differs_is_written(self):
        values = [3, 2, 1]

        @task
        def counts():
            steps.checkpoint("n", 0).save(values.pop())
            steps.wait("a")
            if values:
                steps.wait("b")

        ident = self.begin(counts)
        for name, value in (("a", 1), ("b", 2), ("", 3)):
            if name:
                self.until(ident, "waiting_for_signal", lambda name=name: name in self.states(ident))
            else:
                self.result(ident)
            self.assertEqual([s.decode() for s in self.client.steps(ident) if s.name == "n"], [value])
            if name:
                self.client.signal(ident, name)

    def test_a_cancellation_stops_running_steps_and_waits_after_caught_failures(self):
        effect = Effects()

        async def hang(name):
            effect(name)
            await asyncio.sleep(10 * LONGEST)

        async def cancel():
            await eventually(lambda: len(effect) == 2 and current_task()._control.steps.journal.waits.all)
            self.client.cancel(current_task().id, grace="1h")

        @task
        async def trains():
            with suppress(ChildFailed):
                await (await steps.aspawn("child", double, -1)).aresult()
            with suppress(StepFailed):
                await steps.arun("logo", fail, max_attempts=1)
            never = await steps.asignal("never")
            calls = (
                steps.arun("async", hang, "async"),
                asyncio.to_thread(steps.run, "sync", lambda: effect("sync") or current_task().sleep(10 * LONGEST)),
                never.aresult(),
            )
            canceller = asyncio.create_task(cancel())
            results = await asyncio.gather(*calls, return_exceptions=True)
            canceller.cancel()
            await steps.arun("release", effect, str([type(r).__name__ for r in results]))

        self.assertEqual(self.client.wait(self.begin(trains), LONGEST).state, "cancelled")
        self.assertEqual((sorted(effect[:2]), effect[2:]), (["async", "sync"], [str(["TaskCancelled"] * 3)]))

    def test_a_cancellation_interrupts_all_steps_that_start_together(self):
        effect = Effects()

        @task
        async def together():
            with steps.shield():
                await steps.arun("cancel", lambda: bool(self.client.cancel(current_task().id, grace="1h")))
            await asyncio.gather(*(steps.arun(name, effect, name) for name in "abc"), return_exceptions=True)
            await steps.arun("undo", effect, "undo")

        self.assertEqual(self.client.wait(self.begin(together), LONGEST).state, "cancelled")
        self.assertEqual(effect, ["undo"])

    def test_a_shield_that_begins_during_a_cancellation_does_not_hide_other_waits(self):
        @task
        async def audited(running: bool):
            stopped = asyncio.Event()

            def cancel():
                self.client.cancel(current_task().id, grace="1h")

            async def work():
                try:
                    await eventually(lambda: current_task()._control.steps.journal.waits.all)
                    cancel()
                    await asyncio.sleep(10 * LONGEST)
                finally:
                    stopped.set()
                    await asyncio.sleep(0.01)

            async def audit():
                if running and not self.states(current_task().id).get("work"):
                    await stopped.wait()
                with steps.shield():
                    await steps.arun("audit", asyncio.sleep, 0.2)

            if not running:
                with steps.shield():
                    await steps.arun("cancel", cancel)
            await asyncio.gather(steps.await_signal("never"), steps.arun("work", work), audit(), return_exceptions=True)

        for running in (False, True):
            with self.subTest(running=running):
                self.assertEqual(self.client.wait(ident := self.begin(audited, running), LONGEST).state, "cancelled")
                self.assertEqual(self.states(ident)["audit"], "done")

    def test_a_cancellation_lets_protected_steps_finish(self):
        effect = Effects()

        async def work():
            self.client.cancel(current_task().id, grace="1h")
            await eventually(lambda: current_task()._control.steps.journal.cancel_requested)
            await asyncio.sleep(0.02)
            effect("work")

        @task
        async def protected():
            with steps.shield():
                await steps.arun("work", work)

        self.result(self.begin(protected))
        self.assertEqual(effect, ["work"])

    def test_a_dead_letter_keeps_its_key_for_messages(self):
        @task
        def basket():
            steps.receive("first", "items")
            raise Permanent("the prices are unavailable")

        self.result(self.begin(double, 1, handlers=[basket]))
        start = basket.options(queue=self.queue, unique="basket").new()
        ident = self.client.send(None, "items", 1, start=start).task_id
        self.client.wait(ident, LONGEST)
        self.assertEqual(self.client.send(None, "items", 2, start=start).task_id, ident)

    def test_a_first_step_is_compensated(self):
        effect = Effects()

        @task
        def charges():
            try:
                steps.run("charge", throw, Snooze("1h"))
            except TaskCancelled:
                steps.run("refund", effect, "refund")

        ident = self.begin(charges)
        self.until(ident, mock.ANY, lambda: self.client.get(ident).state == "scheduled")
        self.client.cancel(ident, grace="1h")
        self.assertEqual((self.client.wait(ident, LONGEST).state, effect), ("cancelled", ["refund"]))


class Rules(RunRules):
    """Requires what `Scenarios` does, and its methods."""

    def test_a_failure_stands_once_finally_has_recorded_work(self):
        effect = Effects()

        @task
        def capture():
            try:
                steps.run("capture", effect, "capture", 1, max_attempts=1)
            finally:
                steps.run("release", effect, "release")

        ident = self.begin(capture, max_attempts=3)
        with self.assertRaisesRegex(TaskFailedError, f"(?s)step 'release' .*in effect.*retry {ident} --only-step capture"):
            self.result(ident)
        self.assertEqual((effect, len(self.client.get(ident).errors)), (["capture", "release"], 1))
        self.client.retry_only_step(ident, "capture")
        self.assertEqual((self.result(ident), effect), (None, ["capture", "release", "capture"]))

    def test_a_failure_stands_if_its_compensation_is_snoozed(self):
        effect = Effects()

        def refund():
            effect("refund")
            if effect.count("refund") == 1:
                raise Snooze(0.01)

        @task
        async def snoozes():
            pay = asyncio.create_task(steps.arun("pay", effect, "pay", 1, max_attempts=1))
            await asyncio.gather(pay, return_exceptions=True)
            if effect.count("refund") == 1 and current_task().attempt == 1:
                raise ConnectionError  # reopens the failure, unless it stands
            if pay.exception():
                await steps.arun("refund", refund)

        self.assertEqual((self.result(self.begin(snoozes, max_attempts=2)), effect), (None, ["pay", "refund", "refund"]))

    def test_a_suspension_runs_no_step_in_finally(self):
        effect = Effects()

        @task
        def holds():
            try:
                steps.sleep("nap", 0.05)
                steps.run("capture", effect, "capture")
            finally:
                steps.run("release", effect, "release")

        self.assertEqual((self.result(self.begin(holds)), effect), (None, ["capture", "release"]))

    def test_a_failure_stands_after_the_join_of_its_branch(self):
        effect = Effects()

        @task
        async def joins(how: str):
            if how == "gather":
                await asyncio.gather(steps.arun("pay", effect, how, 1, max_attempts=1), return_exceptions=True)
            elif how == "to_thread":
                with suppress(StepFailed):
                    await asyncio.to_thread(steps.run, "pay", effect, how, 1, max_attempts=1)
            await asyncio.gather(steps.arun("undo", effect, f"undo {how}", 1))

        for how in ("gather", "to_thread"):
            self.result(self.begin(joins, how, max_attempts=2))
            self.assertEqual([e for e in effect if how in e], [how, f"undo {how}", f"undo {how}"])

    def test_an_operator_retries_one_of_many_parallel_steps(self):
        effect = Effects()

        async def pay(name):
            await asyncio.sleep(0 if name == "0" else 0.05)
            effect(name, name == "0")

        @task
        async def payroll():
            await asyncio.gather(*(steps.arun(name, pay, name, max_attempts=1) for name in "012"))

        ident = self.begin(payroll)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.client.retry(ident)
        self.assertEqual((self.result(ident), sorted(effect)), (None, [*"0012"]))

    def test_a_step_that_wait_for_cancelled_does_not_run_again(self):
        effect = Effects()

        async def book():
            effect("book")
            await asyncio.sleep(LONGEST)

        @task
        async def impatient():
            booking = asyncio.create_task(steps.arun("book", book))
            while not effect:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
            try:
                await asyncio.wait_for(booking, 0.2)
            except asyncio.TimeoutError:
                await steps.arun("undo", effect, "undo")
                await steps.asleep("settle", 0.05)
                return "undone"

        self.assertEqual((self.result(self.begin(impatient)), effect), ("undone", ["book", "undo"]))

    def test_a_step_that_is_cancelled_before_its_turn_does_not_run_after_the_refund(self):
        effect = Effects()

        @task
        async def hasty():
            booking = asyncio.create_task(steps.arun("book", effect, "book"))
            await asyncio.sleep(0.05 if effect else 0)  # only the replay leaves the step time to start
            booking.cancel()
            with suppress(asyncio.CancelledError):
                await booking
            await steps.arun("undo", effect, "undo")
            await steps.asleep("settle", 0.05)

        self.assertEqual((self.result(self.begin(hasty)), effect), (None, ["undo"]))

    if sys.version_info >= (3, 11):

        def test_a_branch_that_a_task_group_cancelled_does_not_run_after_the_refund(self):
            effect, caught = Effects(), []

            async def flight():
                while "hotel" not in effect:  # noqa: ASYNC110
                    await asyncio.sleep(0.001)
                raise Permanent("sold out")

            async def hotel():
                effect("hotel")
                await asyncio.sleep(LONGEST)

            async def car():
                await asyncio.sleep(0 if caught else LONGEST)  # only the replay reaches the step
                await steps.arun("car", effect, "car")

            async def late_flight():
                await asyncio.sleep(0.05 if caught else 0)
                await steps.arun("flight", flight, max_attempts=3)

            @task
            async def trip():
                try:
                    async with asyncio.TaskGroup() as group:
                        for branch in (steps.arun("hotel", hotel, max_attempts=3), car(), late_flight()):
                            group.create_task(branch)
                except Exception as e:
                    caught.append([member.name for member in e.exceptions])
                    await steps.arun("undo", effect, "undo")
                    await steps.asleep("settle", 0.05)

            self.assertEqual((self.result(self.begin(trip)), effect, caught), (None, ["hotel", "undo"], [["flight"]] * 2))

    def test_a_wait_does_not_starve_a_task_outside_steps(self):
        async def request():
            await asyncio.sleep(0.2)
            await steps.arun("request", int)

        @task
        async def webhook():
            await asyncio.gather(steps.await_signal("webhook"), request())

        ident = self.begin(webhook)
        self.until(ident, "waiting_for_signal")
        self.assertEqual(self.states(ident), {"webhook": "pending", "request": "done"})

    def test_a_wait_does_not_starve_a_thread_outside_steps(self):
        def request():
            time.sleep(0.2)
            steps.run("request", int)

        @task
        def webhook():
            with ThreadPoolExecutor(1) as pool:
                submit(pool, request)
                steps.wait("webhook")

        ident = self.begin(webhook)
        self.until(ident, "waiting_for_signal")
        self.assertEqual(self.states(ident), {"webhook": "pending", "request": "done"})

    def test_only_running_branches_delay_a_suspension_and_not_forever(self):
        async def joined():
            await asyncio.wait_for(asyncio.gather(steps.await_signal("a"), asyncio.to_thread(steps.wait, "b")), 10 * LONGEST)

        async def ticking():
            ticker = asyncio.create_task(asyncio.sleep(10 * LONGEST))
            try:
                await steps.await_signal("a")
            finally:
                ticker.cancel()

        @task
        def waits(how: str):
            if how == "pool":
                with ThreadPoolExecutor(2) as pool:
                    return [f.result() for f in [submit(pool, steps.wait, name) for name in "ab"]]
            return asyncio.run(joined() if how == "joined" else ticking())

        for how, linger in (("pool", 10 * LONGEST), ("joined", 10 * LONGEST), ("ticking", 0.1)):
            with self.subTest(how), mock.patch("rowlock._steps.waiting.LINGER", linger):
                self.until(self.begin(waits, how), "waiting_for_signal")

    def test_an_error_is_not_lost_to_a_waiting_branch(self):
        effect = Effects()

        async def in_finally():
            try:
                await asyncio.gather(steps.await_signal("webhook"), steps.arun("request", effect, "finally", 1))
            finally:
                await asyncio.sleep(0.1)

        async def unawaited():
            request = asyncio.create_task(steps.arun("request", effect, "unawaited", 1))
            await steps.await_signal("webhook")
            await request

        @task
        def webhook(how: str):
            if how in ("finally", "unawaited"):
                return asyncio.run(in_finally() if how == "finally" else unawaited())
            with ThreadPoolExecutor(2) as pool:
                futures = [submit(pool, steps.wait, "webhook"), submit(pool, steps.run, "request", effect, how, 1)]
                return [f.result() for f in futures[:: 1 if how == "wait first" else -1]]

        for how in ("finally", "unawaited", "wait first", "error first"):
            with self.subTest(how):
                ident = self.begin(webhook, how, max_attempts=2)
                self.until(ident, "waiting_for_signal", lambda ident=ident: self.states(ident).get("request") == "done")
                self.assertEqual(effect.count(how), 2)

    def test_progress_restarts_the_attempts(self):
        effect = Effects()

        @task
        def agent():
            for i in range(4):
                steps.run(str(i), int)
                effect(str(i), 1)

        self.assertIsNone(self.result(self.begin(agent, max_attempts=2)))

    def test_a_parent_sees_that_its_child_was_repaired(self):
        effect = Effects()

        @task
        def payroll(is_child: bool = False):
            if is_child:
                return effect("pay") or (effect.count("pay") == 1 and fail_for_good())
            children = [steps.spawn("ann", payroll, True), steps.signal("slow")]
            return steps.all(children)

        def fail_for_good():
            raise Permanent("wrong account")

        ident = self.begin(payroll)
        self.until(ident, "waiting_for_signal", lambda: self.states(ident).get("ann") == "failed")
        child = self.client.steps(ident)[0].child_id
        self.client.retry(child)
        self.client.wait(child, LONGEST)
        self.client.signal(ident, "slow", 1)
        self.assertEqual(self.result(ident), [False, 1])

    def test_arguments_matter_only_until_the_entry_exists(self):
        @task
        def dated():
            first = "date" not in self.states(current_task().id)
            steps.run("a", int, max_attempts=1 if first else 0)
            steps.sleep("past", -5 if first else "soon")
            steps.spawn("child", double, *[1][:first])
            steps.sleep_until("date", datetime.now(timezone.utc) + timedelta(seconds=0.1) if first else None)
            steps.sleep("end", 0.01)
            return first

        self.assertIs(self.result(self.begin(dated)), False)

    def test_a_race_sees_a_signal_that_arrives_during_the_attempt(self):
        @task
        def agent(keep: bool):
            stop = steps.signal("stop")
            for i in range(4):
                steps.run(f"turn/{i}", lambda i=i: i == 1 and keep and bool(self.client.signal(current_task().id, "stop", 7)))
                if steps.first(f"check/{i}", [stop, steps.timer(f"now/{i}", 0)], keep=keep) is stop:
                    return [i, stop.result()]
            return steps.first("last", [stop])

        self.assertEqual(self.result(self.begin(agent, True)), [1, 7])
        with self.assertRaisesRegex(TaskFailedError, r"first\('last'\) are cancelled: pass keep=True"):
            self.result(self.begin(agent, False))

    def test_a_mailbox_loses_no_message_when_a_loop_forgets(self):
        items, keys = [], set()

        @task
        async def cart():
            n = await steps.acheckpoint("n", 0)
            while (item := await steps.areceive("turn/item", "items")) is not None:
                await steps.asignal("turn/unread", mailbox="items")
                await steps.arun("turn/add", items.append, item)
                keys.add(steps.idempotency_key("turn/add"))
                await n.asave(n.value + 1, forget="turn/")

        self.result(self.begin(double, 1, handlers=[cart]))
        start = cart.options(queue=self.queue, unique="cart").new()
        sent = [self.client.send(None, "items", i, message_id=str(i), start=start) for i in (1, 2, 2, 3)]
        self.assertEqual([(s.started, s.duplicate) for s in sent], [(True, False), (False, False), (False, True), (False, False)])
        ident = sent[0].task_id
        self.until(ident, "waiting_for_signal", lambda: len(items) == 3)
        self.assertEqual([t.id for t in self.client.list(queue=self.queue, waiting_for="items")], [ident])
        asyncio.run(self.client.asend(ident, "items"))
        self.result(ident)
        self.assertEqual((items, keys), ([1, 2, 3], {f"{ident}{suffix}/turn/add" for suffix in ("", ".1", ".2")}))

    def test_a_message_that_wins_a_race_is_received(self):
        @task
        def counter():
            n = steps.checkpoint("n", 0)
            while n.value < 3:
                tick = steps.signal("turn/tick", mailbox="ticks")
                if steps.first("turn/race", [tick, steps.timer("turn/idle", 0)]) is not tick:
                    break
                n.save(n.value + 1, forget="turn/")
            return n.value

        ident = self.begin(counter, delay="1h")
        self.client.send(ident, "ticks")
        self.client.retry(ident)
        self.assertEqual(self.result(ident), 1)

    def test_a_rerun_keeps_its_keys(self):
        @task
        def pays():
            return steps.run("pay", steps.idempotency_key, "pay")

        ident = self.begin(pays)
        self.assertEqual(self.result(ident), f"{ident}/pay")
        self.assertEqual(self.result(self.client.retry(ident, unfinished_only=False)[0].new_id), f"{ident}/pay")

    def test_step_timeouts(self):
        gate, caught = threading.Event(), []
        self.addCleanup(gate.set)

        @task
        async def slow():
            for call in (
                lambda: steps.arun("async", asyncio.sleep, LONGEST, timeout=0.02),
                lambda: asyncio.to_thread(steps.run, "sync", gate.wait, timeout="20ms"),
                lambda: steps.arun("retried", asyncio.sleep, LONGEST, timeout=0.02, max_attempts=2, backoff=[0.001]),
            ):
                try:
                    await call()
                except StepFailed as e:
                    caught.append(e.error_type)
            return caught[-3:]

        self.assertEqual(self.result(self.begin(slow)), ["StepTimeout"] * 3)

    def test_a_step_starts_with_at_least_half_of_the_timeout(self):
        effect = Effects()

        @task
        def long():
            effect("start")
            steps.run("slow", lambda: setattr(c := current_task()._control, "deadline", c.deadline - 2000))
            steps.run("ship", effect, "ship", max_attempts=2)

        self.assertEqual((self.result(self.begin(long, timeout=3600)), effect), (None, ["start", "start", "ship"]))

    def test_a_graceful_cancellation_does_not_replace_a_compensation(self):
        effect = Effects()

        @task
        def order(rethrow: bool):
            try:
                steps.run("ship", lambda: (self.client.cancel(current_task().id, grace="1h"), fail()), max_attempts=1)
            except StepFailed:
                with steps.shield():
                    steps.run("refund", effect, "refund", 1, max_attempts=2, backoff=[0.05])
                if rethrow:
                    raise
            steps.checkpoint("refunded", False).save(True)
            steps.run("more", effect, "more")

        for rethrow, state in ((True, "dead_letter"), (False, "cancelled")):
            effect.clear()
            self.assertEqual((self.client.wait(self.begin(order, rethrow), LONGEST).state, effect), (state, ["refund"] * 2))

    def test_a_retry_finishes_a_compensation_that_was_stopped(self):
        effect = Effects()

        def release():
            effect("release")
            if effect.count("release") == 1:
                raise Permanent("the airline is down")

        @task
        def book():
            steps.run("charge", lambda: bool(self.client.cancel(current_task().id, grace="1h")))
            try:
                steps.run("mail", effect, "mail")
            except TaskCancelled:
                steps.run("refund", effect, "refund")
                release()
                raise

        ident = self.begin(book)
        self.assertEqual(self.client.wait(ident, LONGEST).state, "dead_letter")
        self.client.cancel(ident, grace="1h")
        self.assertEqual(self.client.get(ident).state, "dead_letter")
        self.client.cancel(ident)
        again = self.client.wait(self.client.retry(ident)[0].new_id, LONGEST)
        self.assertEqual((again.state, effect), ("cancelled", ["refund", "release", "release"]))

    def test_an_interrupted_cleanup_runs_under_a_second_name(self):
        effect = Effects()

        @task
        def pay():
            try:
                steps.run("pay", lambda: bool(self.client.cancel(current_task().id, grace="1h")))
            finally:
                try:
                    steps.run("unlock", effect, "unlock")
                except TaskCancelled:
                    steps.run("unlock after cancel", effect, "unlock")
                    raise

        self.assertEqual((self.client.wait(self.begin(pay), LONGEST).state, effect), ("cancelled", ["unlock"]))

    def test_a_graceful_cancellation_is_raised_at_one_recorded_point(self):
        effect = Effects()

        @task
        def order(where: str):
            steps.run("charge", lambda: where == "step" and bool(self.client.cancel(current_task().id, grace="1h")))
            try:
                if where == "race":
                    steps.first("race", [steps.signal("paid"), steps.timer("expired", "1d")])
                steps.run("ship", lambda: where == "retry" and fail(), max_attempts=2, backoff=["1d"])
                steps.wait("delivered")
            except TaskCancelled as e:
                steps.sleep("settle", 0.05)
                steps.run("refund", effect, str(e))
                raise

        for where, reason in (("step", ""), ("retry", "sleeping"), ("race", "waiting_for_signal"), ("wait", "waiting_for_signal")):
            ident = self.begin(order, where)
            if reason:
                self.until(ident, reason)
                self.client.cancel(ident, grace="1h")
            info = self.client.wait(ident, LONGEST)
            self.assertEqual((info.state, info.reason, info.errors), ("cancelled", "cancelled", []))
        self.assertEqual([text.split(" at ")[1] for text in effect], ["step 'ship'"] * 2 + ["race 'race'", "signal 'delivered'"])
