"""Durable steps in the test mode, and their values."""

import random
import unittest
from datetime import timedelta
from decimal import Decimal
from functools import partial
from unittest import mock

import rowlock.testing
from rowlock import SignalTimeout, steps, task
from rowlock._steps import cache
from rowlock._values import stored
from tests.step_changes import Changes
from tests.step_rules import Rules
from tests.step_scenarios import NOON, Invoice, Scenarios, double, waits_forever


@task
def review() -> str:
    steps.sleep("cool off", "1d")
    try:
        return f"{steps.wait('approval', '3d')} {steps.spawn('child', double, 2).result()}"
    except SignalTimeout:
        return "expired"


class InMemory(Scenarios, Rules, Changes, unittest.TestCase):
    queue = "steps"

    def setUp(self):
        memory = rowlock.testing.memory()
        self.tasks = memory.__enter__()
        self.addCleanup(memory.__exit__, None, None, None)
        self.client = self.tasks.client

    def begin(self, handler, *arguments, handlers=(), **options):
        return self.client.enqueue(handler.new(*arguments), **{"queue": self.queue, "max_attempts": 1} | options).id

    def until(self, ident, reason, condition=lambda: True):
        for _ in range(2):
            self.tasks.run()
            self.tasks.advance(1)
        self.assertEqual((self.client.get(ident).reason, condition()), (reason, True))

    def test_the_clock(self):
        receipt = review.enqueue()
        for duration, reason in (("23h", "sleeping"), ("1h", "waiting_for_signal"), ("71h", "waiting_for_signal"), ("1h", "")):
            self.tasks.run()
            self.tasks.advance(duration)
            self.tasks.run()
            self.assertEqual(self.client.get(receipt.id).reason, reason)
        self.assertEqual(receipt.result(), "expired")

    def test_now_follows_the_skipped_sleeps(self):
        @task
        def trial():
            end, day = steps.now("start") + timedelta(days=3), 0
            while day < 50 and steps.now(f"now/{day}") < end:
                steps.sleep(f"night/{day}", "1d")
                day += 1
            return day

        self.assertEqual((trial.enqueue().result(), rowlock.testing.run(trial.new()).result), (3, b"3"))

    def test_advancing_the_clock_ends_a_sleep_until_now_plus_that_time(self):
        @task
        def reminder():
            steps.sleep_until("trial", end := steps.now() + timedelta(days=3))
            return steps.now("end") >= end

        receipt = reminder.enqueue()
        for duration, state in (("0", "scheduled"), ("71h", "scheduled"), ("1h", "completed")):
            self.tasks.advance(duration)
            self.tasks.run()
            self.assertEqual(self.client.get(receipt.id).state, state)
        self.assertIs(receipt.result(), True)

    def test_supplying_a_result_needs_a_server(self):
        self.assertRaisesRegex(NotImplementedError, "rowlock_server", self.client.complete_step, review.enqueue().id, "step", 1)

    def test_a_timer_beats_a_delayed_child(self):
        @task
        def impatient():
            return steps.first("race", [steps.spawn("child", double.options(delay="1h"), 1), steps.timer("timer", "1m")]).name

        receipt = impatient.enqueue()
        self.tasks.run(delayed=True)
        self.assertEqual(receipt.result(), "timer")

    def test_a_wait_that_cannot_end(self):
        with self.assertRaisesRegex(RuntimeError, "send the signal first"):
            waits_forever.enqueue().result()

    def test_run(self):
        self.assertEqual(rowlock.testing.run(review.new(), signals={"approval": "yes"}).result, b'"yes 4"')
        self.assertEqual(rowlock.testing.run(review.new(), id="0000000000002", attempt=3).result, b'"expired"')
        self.assertEqual(rowlock.testing.run(waits_forever.new()).state, "suspended")

    def test_a_span_for_each_executed_step(self):
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        exporter, provider = InMemorySpanExporter(), TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)

        @task
        def traced():
            steps.spawn("child", rowlock.NewTask("double", {"n": steps.run("count", int)})).result()

        traced.enqueue().result()
        step, parent, child, _ = spans = exporter.get_finished_spans()
        self.assertEqual([s.name for s in spans], ["step count", *["process default"] * 3])
        self.assertEqual([step.parent.span_id, child.parent.span_id], [parent.context.span_id] * 2)
        self.assertTrue(all(s.status.is_ok and not s.events for s in spans))


class JournalCache(unittest.TestCase):
    @mock.patch.object(cache, "MAX_BYTES", 30 * cache.ENTRY_BYTES)
    def test_any_changes_in_any_pages(self):
        r, copies, versions, journals = random.Random(44), cache.Cache(), {"": {}}, {name: {} for name in "abc"}
        hits = 0

        def read_page(journal, version, after, since):
            nonlocal hits
            hits += bool(since)
            same = [n for n in sorted(journal) if n > after and versions[since].get(n) == journal[n]]
            changed = [journal[n] for n in sorted(journal) if n > after and n not in same]
            unchanged = [{"first": n, "last": n} for n in same]
            return {"entries": changed[:2], "more": len(changed) > 2, "unchanged": unchanged, "version": version}

        for i in range(300):
            journal = journals[name := r.choice("abc")]
            for number in r.sample(range(1, 20), r.randrange(6)):
                journal[number] = {"number": number, "revision": i}
            journal.pop(r.randrange(20), None)
            versions[str(i)] = dict(journal)
            got = copies.read(name, partial(read_page, journal, str(i)))["entries"]
            self.assertEqual(got, [journal[n] for n in sorted(journal)])
            self.assertLessEqual(sum(len(copy.entries) for copy in copies._copies.values()), 30)
        self.assertGreater(hits, 100)


class Values(unittest.TestCase):
    def test_round_trip(self):
        r = random.Random(31)

        def sample(depth):
            number = r.randrange(-(10**12), 10**12)
            leaves = [
                (number, int),
                (chr(r.randrange(0xD800)) * r.randrange(3), str),
                (r.randbytes(r.randrange(4)), bytes),
                (Invoice(Decimal(number) / 100, NOON + timedelta(microseconds=number)), Invoice),
                (r.choice([None, 0.5]), float | None),
            ]
            if not depth:
                return r.choice(leaves)
            value, hint = sample(depth - 1)
            return r.choice([([value], list[hint]), ({number: value}, dict[int, hint]), ((value, True), tuple[hint, bool])])

        for _ in range(200):
            value, hint = sample(r.randrange(3))
            (data, marks), _ = stored.encode(value, hint)
            self.assertEqual(repr(stored.decode(data, hint, marks)), repr(value))

    def test_return_types(self):
        class Biller:
            async def __call__(self, total: int) -> "Invoice": ...

        for fn in (Biller(), Biller().__call__, partial(Biller(), 1), Invoice):
            self.assertIs(stored.return_type(fn), Invoice)
        self.assertIs(stored.return_type(double), int)
