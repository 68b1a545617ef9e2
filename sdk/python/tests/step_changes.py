"""Handlers whose code changes while their tasks wait. The tests run with a server and in memory."""

import asyncio
from contextlib import suppress
from datetime import timedelta, timezone

from rowlock import Permanent, StateError, TaskFailedError, current_task, steps, task
from tests.conformance import LONGEST
from tests.step_rules import throw

MISSED = "recorded steps were not reached"


class Changes:
    """Requires what `Scenarios` does."""

    def deploy(self, old, new):
        """Run one handler until it waits for the signal "deployed", and the other after that. Return the ID of the task."""
        versions = [old]

        @task
        def deployed():
            return versions[-1]()

        ident = self.begin(deployed)
        self.until(ident, "waiting_for_signal")
        versions.append(new)
        self.client.signal(ident, "deployed")
        return ident

    def saved(self, ident):
        return next(s.decode() for s in self.client.steps(ident) if s.kind == "checkpoint")

    # Patches

    def test_patched_is_false_until_the_replay_has_reached_all_entries(self):
        def old():
            steps.run("charge", int)
            steps.wait("deployed")

        def new():
            answers = [steps.patched("before"), steps.run("charge", int), steps.patched("between")]
            steps.wait("deployed")
            answers += [steps.patched("after"), steps.patched("before"), steps.patched("after")]
            steps.sleep("replay", 0.01)
            return answers

        ident = self.deploy(old, new)
        self.assertEqual(self.result(ident), [False, 0, False, True, False, True])
        markers = {s.name: s.decode() for s in self.client.steps(ident) if s.name.endswith("(patch)")}
        self.assertEqual(markers, {"before (patch)": False, "between (patch)": False, "after (patch)": True})

    def test_patched_ignores_messages_and_early_signals(self):
        @task
        async def signalled():
            await steps.await_signal("go")
            return await asyncio.gather(steps.apatched("new"), steps.apatched("new"))

        ident = self.begin(signalled)
        self.until(ident, "waiting_for_signal")
        self.client.signal(ident, "later")
        self.client.send(ident, "inbox", 1)
        self.client.signal(ident, "go")
        self.assertEqual(self.result(ident), [True, True])

    def test_patched_does_not_make_a_failure_stand(self):
        outcomes = [ConnectionError(), None]

        @task
        def flaky():
            try:
                return steps.run("call", lambda: (error := outcomes.pop(0)) and throw(error), max_attempts=1)
            finally:
                steps.patched("cleanup")

        self.assertEqual(self.client.wait(ident := self.begin(flaky), LONGEST).state, "dead_letter")
        self.client.retry(ident)
        self.assertIsNone(self.result(ident))

    def test_a_checkpoint_forgets_a_patch_with_its_prefix(self):
        def old():
            page = steps.checkpoint("page", 0)
            page.save(0)
            steps.wait("deployed")

        def new():
            page, first = steps.checkpoint("page", 0), steps.patched("loop/new")
            steps.wait("deployed")
            page.save(1, forget="loop/")
            return [first, steps.patched("loop/new")]

        self.assertEqual(self.result(self.deploy(old, new)), [False, True])

    def test_an_invalid_patch_name_is_refused(self):
        @task
        def invalid(name: str):
            steps.patched(name)

        for name in ("", "x" * 249, "a\n"):
            self.assertRaisesRegex(TaskFailedError, "name .* is not 1 to", self.result, self.begin(invalid, name))

    # Missed steps

    def old_order(self):
        for name in ("reserve", "charge"):
            steps.run(name, int)
        steps.wait("deployed")

    def test_a_renamed_step_is_reported_at_a_suspension_and_at_the_end(self):
        def new():
            for name in ("reserve", "payment"):
                steps.run(name, int)
            steps.wait("deployed")
            steps.sleep("day", 0.01)

        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            self.result(ident := self.deploy(self.old_order, new))
        self.assertEqual([f"'charge' (1 in all) of task {ident}" in line for line in logs.output if MISSED in line], [True] * 2)
        self.assertEqual(self.client.get(ident).missed_steps, ["charge"])

    def test_a_handler_without_steps_misses_them_all(self):
        with self.assertLogs("rowlock.worker", "WARNING"):
            self.result(ident := self.deploy(self.old_order, lambda: None))
        self.assertEqual(self.client.get(ident).missed_steps, ["reserve", "charge"])

    def test_unchanged_code_misses_nothing(self):
        def handler():
            if (page := steps.checkpoint("page", 0)).value == 0:
                steps.run("skipped in a replay", int)
                page.save(1)
            with suppress(steps.StepFailed):
                steps.run("declined", throw, Permanent("no"))
            steps.first("race", [steps.candidate("quote", int), steps.timer("late", "1h")])
            steps.wait("deployed")

        with self.assertLogs("rowlock.worker", "WARNING") as logs:
            self.result(ident := self.deploy(handler, handler))
        self.assertEqual(([line for line in logs.output if MISSED in line], self.client.get(ident).missed_steps), ([], []))

    # Checkpoints

    def shipment(self, added=lambda: None):
        status = steps.checkpoint("status", "new")
        status.save("packing")
        steps.run("pack", int)
        added()
        status.save("shipping")
        steps.wait("deployed")
        status.save("delivered")

    def test_an_added_step_does_not_take_a_checkpoint_back(self):
        def added():
            steps.run("label", int)
            steps.wait("printed")

        ident = self.deploy(self.shipment, lambda: self.shipment(added))
        self.until(ident, "waiting_for_signal", lambda: self.client.get(ident).waiting_for == ["printed"])
        self.assertEqual(self.saved(ident), "shipping")
        self.client.signal(ident, "printed")
        self.result(ident)
        self.assertEqual(self.saved(ident), "delivered")

    def statuses_of_attempts(self, *saves):
        """Return the stored status during each attempt of a step that fails five times."""
        shown = []

        def work():
            shown.append(self.saved(current_task().id))
            if len(shown) <= 5:
                raise ConnectionError

        @task
        def reports():
            status = steps.checkpoint("status", "")
            for value in saves:
                status.save(f"{value} {len(shown) + 1}")
            steps.run("work", work)

        self.result(self.begin(reports, max_attempts=6, backoff=[0.01]))
        return shown

    def test_each_attempt_shows_its_only_status(self):
        self.assertEqual(self.statuses_of_attempts("working"), [f"working {n}" for n in range(1, 7)])

    def test_each_attempt_shows_its_second_status(self):
        self.assertEqual(self.statuses_of_attempts("starting", "working"), [f"working {n}" for n in range(1, 7)])

    def test_a_run_that_reads_a_checkpoint_continues_its_save_numbers(self):
        @task
        def resumes():
            status = steps.checkpoint("status", "new")
            status.save("packing" if deployed or status.value == "new" else "shipping")
            steps.wait("added" if deployed else status.value)

        deployed = False
        ident = self.begin(resumes)
        self.until(ident, "waiting_for_signal")
        self.client.signal(ident, "packing")
        self.until(ident, "waiting_for_signal", lambda: self.client.get(ident).waiting_for == ["shipping"])
        deployed = True
        self.client.signal(ident, "shipping")
        self.until(ident, "waiting_for_signal", lambda: self.client.get(ident).waiting_for == ["added"])
        self.assertEqual(self.saved(ident), "shipping")

    def test_the_last_save_is_stored_even_if_the_replay_never_catches_up(self):
        self.result(ident := self.deploy(self.shipment, lambda: steps.checkpoint("status", "new").save("obsolete")))
        self.assertEqual(self.saved(ident), "obsolete")

    def test_a_finished_task_keeps_a_large_checkpoint(self):
        @task
        def report():
            steps.checkpoint("status", "").save("x" * 60_000)

        self.result(ident := self.begin(report))
        self.assertEqual(len(self.saved(ident)), 60_000)

    # Backoffs

    def test_a_retry_wakes_a_backoff(self):
        outcomes = [ConnectionError(), None]

        @task
        def flaky():
            steps.run("call", lambda: (error := outcomes.pop(0)) and throw(error), max_attempts=2, backoff=["1h"])
            steps.wait("end")

        self.until(ident := self.begin(flaky), "sleeping")
        self.assertEqual([s.name for s in self.client.steps(ident) if s.backoff], ["call (retry)"])
        self.assertIsNotNone(self.client.get(ident).step_retry_at)
        self.client.retry(ident)
        self.until(ident, "waiting_for_signal")

    def test_a_sleep_with_the_name_of_a_backoff_is_an_ordinary_sleep(self):
        calls = []

        @task
        def own_retry():
            with suppress(steps.StepFailed):
                steps.run("call", lambda: calls.append(1) or throw(Permanent("no")))
            steps.sleep("call (retry)", 0.01)
            steps.sleep("night (retry)", "1h")

        ident = self.begin(own_retry)
        self.until(ident, "sleeping", lambda: "night (retry)" in self.states(ident))
        self.assertRaises(StateError, self.client.retry, ident)
        self.assertEqual((calls, [s.name for s in self.client.steps(ident) if s.backoff]), ([1], []))

    # The time

    def test_now_is_the_same_in_every_replay_and_in_a_rerun(self):
        seen = []

        @task
        async def timed():
            seen.append(start := await steps.anow())
            await steps.asleep_until("later", start + timedelta(seconds=0.05))
            return (await steps.anow("end") - start).total_seconds()

        self.assertGreaterEqual(self.result(ident := self.begin(timed)), 0.05)
        self.result(self.client.retry_from_step(ident, "end", unfinished_only=False).new_id)
        self.assertEqual((set(seen), seen[0].tzinfo, seen[0].microsecond % 1000), ({seen[0]}, timezone.utc, 0))

    # What a handler sees

    def test_a_backoff_unwinds_the_handler_but_only_as_a_suspension(self):
        seen, outcomes = [], [ConnectionError(), None]

        def call():
            return (error := outcomes.pop(0)) and throw(error)

        @task
        async def unwinding():
            try:
                results = await asyncio.gather(steps.arun("call", call, max_attempts=2, backoff=[0.2]), return_exceptions=True)
                seen.append(type(results[0]).__name__)
                await steps.arun("summary", seen.append, "summary")
            except Exception:
                seen.append("except")
            finally:
                seen.append("finally")
                await steps.arun("cleanup", seen.append, "cleanup")

        self.result(self.begin(unwinding))
        self.assertEqual(seen, ["Suspended", "finally", "NoneType", "summary", "finally", "cleanup"])
