"""The in-memory mode gives the answers of a server."""

from __future__ import annotations

import asyncio
import contextvars
import io
import itertools
import json
import logging
import pdb
import random
import re
import signal
import threading
import time
import unittest
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from datetime import datetime, timezone

import rowlock.testing
from rowlock import ConflictError, Graph, NewBatch, NewTask, Permanent, Snooze, TaskFailedError, current_task, default_client, task
from tests.application import Case
from tests.server import ROOT

ROUNDS = 200

ran: list[str] = []


@task
def add(a: int, b: int = 1) -> int:
    ran.append(f"{a}+{b}")
    return a + b


@task(max_attempts=3)
def flaky() -> int:
    if current_task().attempt < 3:
        raise RuntimeError("not yet")
    return current_task().attempt


@task
def wrong() -> None:
    raise Permanent("never")


@task
async def total() -> int:
    return sum(p.decode() for p in current_task().parents)


@task
def naps() -> None:
    if not ran:
        ran.append("nap")
        raise Snooze(5)


class Memory(unittest.TestCase):
    def setUp(self) -> None:
        ran.clear()
        self.tasks = self.enterContext(rowlock.testing.memory()) if hasattr(self, "enterContext") else self.enter()

    def enter(self) -> rowlock.testing.Memory:
        block = rowlock.testing.memory()
        self.addCleanup(block.__exit__, None, None, None)
        return block.__enter__()

    def test_nothing_runs_before_it_is_told_to(self) -> None:
        self.tasks.assert_nothing_enqueued()
        add.enqueue(1)
        add.options(queue="sums", delay=60).enqueue(2, b=2)
        self.assertEqual(ran, [])
        self.assertEqual(self.tasks.run(), 1)
        self.assertEqual(ran, ["1+1"])
        self.assertEqual(self.tasks.run(delayed=True), 1)
        self.assertEqual([t.decode_result() for t in self.tasks.enqueued(add)], [2, 4])

    def test_assertions_say_what_there_is(self) -> None:
        with self.assertRaisesRegex(AssertionError, r"add\(a=1\) was enqueued 0 times, expected at least 1. Nothing was enqueued"):
            self.tasks.assert_enqueued(add, a=1)
        add.options(queue="sums").enqueue(1, b=2)
        self.assertEqual(self.tasks.assert_enqueued(add, b=2).queue, "sums")
        self.tasks.assert_enqueued("add", times=1)
        self.tasks.assert_nothing_enqueued(wrong)
        with self.assertRaisesRegex(AssertionError, r"add\(a=2\) was enqueued 0 times(.|\n)*  add\(a=1, b=2\) in sums"):
            self.tasks.assert_enqueued(add, a=2)
        with self.assertRaisesRegex(AssertionError, r"1 tasks were enqueued, the first: add\(a=1, b=2\)"):
            self.tasks.assert_nothing_enqueued()

    def test_whoever_waits_has_it_run(self) -> None:
        self.assertEqual(add.enqueue(1).result(), 2)
        self.assertEqual(flaky.enqueue().result(), 3)
        naps.enqueue().result()
        with self.assertRaisesRegex(TaskFailedError, "dead_letter: failed: never"):
            wrong.enqueue().result()

        async def ask() -> int:
            return await (await add.aenqueue(1)).aresult()

        self.assertEqual(asyncio.run(ask()), 2)

    def test_unique_keys_and_request_ids(self) -> None:
        first = add.options(unique="k").enqueue(1)
        with self.assertRaises(ConflictError) as caught:
            add.options(unique="k").enqueue(2)
        self.assertEqual(caught.exception.existing_id, first.id)
        self.assertEqual(add.options(unique="k", unique_mode="return").enqueue(3).id, first.id)
        self.assertEqual({add.options(request_id="r").enqueue(4).id for _ in range(3)}.__len__(), 1)
        self.assertEqual(len(self.tasks.enqueued()), 2)

    def test_workflows(self) -> None:
        graph = Graph().add("sum", total.new(), after=["one", "two"]).add("one", add.new(1)).add("two", add.new(2))
        graph.add("undo", wrong.new(), after_failure="one")
        ids = default_client().workflows.enqueue(graph).task_ids
        self.tasks.run()
        self.assertEqual(default_client().result(ids["sum"]), 5)
        self.assertEqual(default_client().get(ids["undo"]).reason, "not_needed")

    def test_batches(self) -> None:
        batches = default_client().batches
        batch = batches.create(NewBatch("b", on_success=add.new(7), on_death=wrong.new()))
        add.options(in_batch=batch.id).enqueue(1)
        self.tasks.run()
        self.tasks.assert_enqueued(add, times=1)
        self.assertEqual(batches.close(batch.id).state, "ended")
        self.tasks.assert_enqueued(add, a=7, times=1)
        self.tasks.assert_nothing_enqueued(wrong)

    def test_outcome_of_a_batch(self) -> None:
        batches = default_client().batches
        for batch, outcome in ((NewBatch(on_success=add.new(7)), "failed"), (NewBatch(), "incomplete")):
            receipt = batches.enqueue(batch, [wrong.options(max_attempts=1).new()])
            self.tasks.run()
            self.assertEqual(batches.get(receipt.batch_id).outcome, outcome)
        empty = batches.close(batches.create(NewBatch(on_death=add.new(7))).id)
        self.assertEqual((empty.outcome, empty.on_death and empty.on_death.state), ("succeeded", "never"))

    def test_retried_fan_out_counts_finished_tasks(self) -> None:
        client = default_client()
        created: list[str] = []

        @task(max_attempts=2)
        def fan_out() -> None:
            created.append(client.batches.create(NewBatch()).id)
            add.options(in_batch=created[-1], unique="k", unique_mode="return", unique_for=3600).enqueue(1)
            if len(created) == 1:
                raise ConnectionError

        fan_out.enqueue()
        self.tasks.run()
        self.tasks.advance(60)
        self.tasks.run()
        self.assertEqual([client.batches.get(batch).completed for batch in created], [1, 1])

    def test_schedules(self) -> None:
        schedules = default_client().schedules
        schedules.put("nightly", "@daily", NewTask("add", {"a": "{{nominal_unix}}"}))
        schedules.trigger("nightly")
        self.assertTrue(self.tasks.assert_enqueued(add).decode_payload()["a"].isdigit())
        self.assertEqual([s.name for s in schedules.list()], ["nightly"])
        schedules.delete("nightly")

    def test_schedules_expand_dates_and_keys(self) -> None:
        schedules = default_client().schedules
        schedules.put("nightly", "@daily", NewTask("add", {"a": "{{nominal_date}}"}, {"unique": "{{schedule}}"}))
        schedules.trigger("nightly")
        created = self.tasks.assert_enqueued(add)
        self.assertRegex(created.decode_payload()["a"], r"^\d{4}-\d\d-\d\d$")
        self.assertEqual(created.unique_key, "nightly")

    def test_waiting_for_an_ordered_task_runs_those_before_it(self) -> None:
        add.options(ordered="k").enqueue(1)
        add.options(ordered="k").enqueue(2).result()
        self.assertEqual(ran, ["1+1", "2+1"])

    def test_a_debounce_moves_the_time_to_live(self) -> None:
        debounced = add.options(unique="k", unique_mode="debounce", delay="1h", ttl="10m")
        receipt = debounced.enqueue(1)
        self.tasks.advance("30m")
        debounced.enqueue(2)
        self.tasks.advance("65m")
        self.assertEqual(default_client().get(receipt.id).state, "pending")
        self.tasks.advance("6m")
        self.assertEqual(default_client().get(receipt.id).reason, "expired")

    def test_what_isnt_there_says_so(self) -> None:
        with self.assertRaisesRegex(NotImplementedError, "GET /v1/status is not supported in memory: test it with a server"):
            default_client().call("GET", "/v1/status")


def at(year):
    return datetime(year, 1, 1, tzinfo=timezone.utc)


KEYS = ["", "k", "a b", "é" * 64, "é" * 65, "x" * 256, "x" * 257, "a\n", "\x85", 7]
NAMES = ["n", "A.b-c_d", "", "a b", "_a", "é", "a*", "x" * 128, "x" * 129]
NUMBERS = [0, 1, 9, 10, 100, 101, 1000, 1001, 10_000, 10_001, 2**32, -1, 1.5, 2.0, "3", "high", True, signal.SIGINT]  # an IntEnum
TIMES = [0, 0.5, 1, 60, 86400, 86401, 367 * 86400, 1e10, -1]
DATES = [at(1960), at(2020), at(2100), at(2101)]
TASK_OPTIONS = {
    **dict.fromkeys(("unique", "fair_key", "singleton", "ordered", "sticky", "trace_context"), KEYS),
    **dict.fromkeys(("priority", "max_attempts", "max_worker_deaths"), NUMBERS),
    **dict.fromkeys(("delay", "timeout", "ttl", "unique_for", "debounce_limit"), TIMES),
    **dict.fromkeys(("after", "after_failure"), ("a", "b", "c", "", ["b", "b"])),
    **dict.fromkeys(("depends_on", "depends_on_end", "in_batch"), ("nothing", "0000000099999")),
    "labels": [{"k": v} for v in KEYS] + [{k: "v"} for k in KEYS],
    "backoff": [[], *([t] for t in TIMES), *({"initial": 9, "maximum": t} for t in TIMES), *({"multiplier": n} for n in NUMBERS)],
    "unique_mode": ["reject", "return", "replace", "debounce", "ignore"],
    "cancel_on_parent_failure": [True, False],
    "on_failure": [k for k in KEYS if k != 7],
    "queue": [*NAMES, 7],
    "run_at": DATES,
}
SCHEDULE_OPTIONS = {
    **dict.fromkeys(("catch_up", "keep_ticks", "end_after_runs", "end_after_failures"), NUMBERS),
    **dict.fromkeys(("with_jitter", "misfire_grace", "succeed_within"), TIMES),
    **dict.fromkeys(("starting_at", "ending_at"), DATES),
    "in_zone": ["", "UTC", "utc", "Europe/Berlin", "america/new york", "Europe", "Mars/Gale", "Local", "CEST", "+01:00"],
    "on_misfire": ["fire_once", "skip", "catch_up", "retry"],
    "on_overlap": ["skip", "allow", "queue_one", "terminate", "cancel", "wait"],
}
CRON_ITEMS = """0 7 12 23 24 28 32 59 60 -1 */0 */5 */24 */60 */90 5/2 5/9 1-5 5-1 1-5/5 1-5/6 1- 1-2-3 1,2 1, , ? ?/2 L L-3 L-31
    15W 32W LW W friL tue#2 tue#6 5#L &mon JAN-March monday mo fry sept ** 1.5 2099""".split()


class LikeAServer(Case):
    def setUp(self):
        super().setUp()
        logging.disable()  # the warnings about schedules
        self.addCleanup(logging.disable, logging.NOTSET)

    def accepted(self, call, *arguments, **options):
        """Report whether the server and the double accept a call."""
        answers = []
        for client in (self.client, rowlock.testing.Memory().client):
            try:
                call(client)(*arguments, **options)
                answers.append(True)
            except (rowlock.InvalidError, rowlock.NotFoundError):
                answers.append(False)
        return answers

    def compare(self, calls):
        """Require the same answers, of which many are acceptances and many are refusals."""
        answers = [(*self.accepted(call, *arguments, **options), arguments, options) for call, arguments, options in calls]
        differences = [f"{'server' if a else 'double'} alone accepts {call!r:.400}" for a, b, *call in answers if a != b]
        self.assertEqual(len(differences), 0, "\n".join(["", *differences]))
        self.assertTrue(0.1 < sum(server for server, *_ in answers) / len(answers) < 0.9)

    def test_reads_fail_with_the_same_error(self):
        calls = [lambda c, states=states: list(c.list(states=states)) for states in (["pending", "completed"], ["cancelled"])]
        for ident in ("zz!", "nope", "G000000000000", "0000000000U00", "000000zzzzzzz", "00000oil00000"):
            calls += [
                lambda c, ident=ident: c.get(ident),
                lambda c, ident=ident: c.batches.get(ident),
                lambda c, ident=ident: c.workflows.get(ident),
                lambda c, ident=ident: c.cancel(ident),
                lambda c, ident=ident: c.enqueue("x", in_batch=ident),
            ]

        def errors_of(client):
            for call in calls:
                try:
                    call(client)
                    yield None
                except rowlock.RowlockError as e:
                    yield isinstance(e, rowlock.InvalidError), isinstance(e, rowlock.NotFoundError)

        self.assertEqual(list(errors_of(rowlock.testing.Memory().client)), list(errors_of(self.client)))

    def test_random_requests(self):
        rng, numbers = random.Random(1), itertools.count()

        def options(table, most):
            return {name: rng.choice(table[name]) for name in rng.sample(list(table), rng.randint(0, most))}

        def new(most=3):
            chosen = options(TASK_OPTIONS, most)
            if chosen.get("unique") or "unique_mode" in chosen:
                chosen["queue"] = f"q{next(numbers)}"  # the server keeps the keys of earlier calls
            return NewTask(rng.choice(["x"] * 30 + KEYS), bytes(rng.choice([0] * 50 + [16385, 600_000])), chosen)

        def name():
            return rng.choice(["n"] * 20 + NAMES)

        def graph():
            return Graph(name(), {ref: new(1) for ref in rng.sample(["a", "b", name()], rng.randint(0, 3))})

        def batch():
            return NewBatch(name(), on_death=new(1), idle_timeout=rng.choice([0] * 9 + TIMES))

        def put():
            return options(SCHEDULE_OPTIONS, 2) | {"preview_only": True}

        def calls():
            yield lambda c: c.enqueue, [new()], {}
            yield lambda c: c.workflows.enqueue, [graph()], {}
            yield lambda c: c.batches.create, [batch()], {}
            start = new(1).with_options({"unique": f"k{next(numbers)}", "unique_mode": None})
            yield lambda c: c.send, [None, rng.choice(KEYS)], {"start": start}
            yield lambda c: c.schedules.put, [name() or "n", "@daily", rng.choice([new(1), new(0), graph()])], put()
            yield lambda c: c.schedules.put_batch, ["n", "@daily", batch(), [new(1) for _ in range(rng.randint(0, 2))]], put()

        self.compare(call for _ in range(ROUNDS) for call in calls())

    def test_random_expressions(self):
        rng, items = random.Random(1), [*CRON_ITEMS, "1, 2", *"*" * 150]
        expressions = [" ".join(rng.choices(items, k=rng.choice([4, 5, 5, 5, 6, 6, 7, 8]))) for _ in range(5 * ROUNDS)]
        expressions += [f"@every {t}" for t in ("", "5", "0s", "1500ms", "1.5m", "1h30m", "2w", "1d12h", "367d", "5 minutes")]
        expressions += ["", "@DAILY", "@dayly", "@reboot", "@daily\nnoon", "12:30", "CRON_TZ=UTC 0 0 * * *", "H H * * *"]
        expressions += ["rate(5 minutes)", "quartz: 0 0 8 ? * 6L", "@daily\n\nexcept *-12-25"]
        self.compare((lambda c: c.schedules.put, ["s", e, NewTask("x")], {"preview_only": True}) for e in expressions)

    def test_limits(self):
        def text(size):
            return "é" + "x" * (size - 2)

        keys = {"unique": 256, "fair_key": 128, "singleton": 256, "sticky": 256, "trace_context": 512, "request_id": 64}
        for limit, make in (
            *((limit, lambda n, name=name: {name: text(n)}) for name, limit in keys.items()),
            (1 << 20, lambda n: {"payload": bytes(n)}),
            (128, lambda n: {"task": text(n)}),
            (128, lambda n: {"queue": "q" * n}),
            (10_000, lambda n: {"max_attempts": n}),
            (32, lambda n: {"labels": {str(i): "" for i in range(n)}}),
            (63, lambda n: {"labels": {text(n): ""}}),
            (256, lambda n: {"require": {"key": text(n)}}),
            (50, lambda n: {"backoff": [1] * n}),
            (1000, lambda n: {"backoff": {"multiplier": n}}),
        ):
            for n in (limit, limit + 1):
                with self.subTest(list(make(2)), n=n):
                    self.assertEqual(self.accepted(lambda c: c.enqueue, **{"task": "x"} | make(n)), [n == limit] * 2)

    def test_invalid_tasks_in_every_request(self):
        for graph in (Graph(), Graph().add("a b", NewTask("x"))):
            self.assertEqual(self.accepted(lambda c: c.workflows.enqueue, graph), [False, False])
        for options in (
            *({"queue": "a b"}, {"queue": "_a"}, {"unique": "a\n"}, {"labels": {"": "a"}}, {"timeout": 1e10}),
            *({"backoff": b} for b in ([-1], {"multiplier": 0.5}, {"initial": 9, "maximum": 1})),
            {"unique": "a", "unique_mode": "ignore"},
        ):
            new = NewTask("x", None, options)
            for call, *arguments in (
                (lambda c: c.enqueue_many, [NewTask("x"), new]),
                (lambda c: c.workflows.enqueue, Graph().add("a", new)),
                (lambda c: c.batches.create, NewBatch(on_death=new)),
                (lambda c: c.schedules.put, "s", "@yearly", new),
                (lambda c: c.schedules.put, "s", "@yearly", Graph().add("a", new)),
            ):
                self.assertEqual(self.accepted(call, *arguments), [False, False], arguments)

    def test_a_handler_has_its_own_context_variables(self):
        tenant = contextvars.ContextVar("tenant", default="none")
        tenant.set("caller")

        @self.task
        def swap() -> str:
            before = tenant.get()
            tenant.set("handler")
            return before

        self.start(swap)
        for client in (self.client, rowlock.Client(eager=True), rowlock.testing.Memory().client):
            self.assertEqual([r.result(60) for r in client.enqueue_many([swap.new()] * 2)], ["none"] * 2)
        self.assertEqual((rowlock.testing.run(swap.new()).result, tenant.get()), (b'"none"', "caller"))


class Fields(unittest.TestCase):
    maxDiff = None

    def test_each_is_modelled_or_refused_by_name(self):
        api = json.loads((ROOT / "rpc/gateway/rowlock.openapi.json").read_text())
        schemas, refused = api["components"]["schemas"], defaultdict(list)

        def probe(where, field, method, path, body=None, query=None):
            with suppress(Exception):  # the request is incomplete
                try:
                    rowlock.testing.Memory().call(method, path, body, query=query)
                except NotImplementedError as e:
                    if f"the field {field} of" in str(e):
                        refused[where].append(field)

        for template, operations in api["paths"].items():
            for verb, operation in operations.items():
                method, path = verb.upper(), re.sub(r"\{\w+\}", "x", template)
                for name in [p["name"] for p in operation.get("parameters", ()) if p["in"] == "query"]:
                    probe(f"{method} {path}", name, method, path, query={name: 1})
                body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
                for name in schemas.get(body.get("$ref", "").split("/")[-1], {}).get("properties", ()):
                    probe(f"{method} {path}", name, method, path, {name: 1})
        for message, path, wrap in (
            ("NewTask", "/v1/tasks", lambda m: {"tasks": [m]}),
            ("Backoff", "/v1/tasks", lambda m: {"tasks": [{"backoff": m}]}),
            ("Dependency", "/v1/tasks", lambda m: {"tasks": [{"dependencies": [m]}]}),
            ("JournalWrite", "/v1/journals:write", lambda m: {"writes": [m]}),
        ):
            for name in schemas[message]["properties"]:
                probe(message, name, "POST", path, wrap({name: 1}))
        # A new field is refused, and so fails this test: model it, or add it here.
        want = {
            "GET /v1/queues/x/keys": "limit cursor",
            "GET /v1/schedules": "limit cursor unhealthy paused owner definitions",
            "DELETE /v1/schedules/x": "etag",
            "PUT /v1/schedules/x": "declared etag schedule",
            "GET /v1/tasks": "limit cursor omit_payload older_than_seconds worker_id where",
            "POST /v1/tasks": "acked_below digest producer_id request_ids sequence",
            "GET /v1/tasks:get": "id",
            "GET /v1/tasks/x": "omit_payload queue unique_key",
            "GET /v1/tasks/x:wait": "leaves_state omit_payload checkpoint after queue unique_key",
            "GET /v1/tasks/x/steps": "after",
            "POST /v1/tasks/x:reschedule": "queue unique_key",
            "POST /v1/tasks:reschedule": "id",
            "POST /v1/tasks/x:suspend": "missed_steps",
            "POST /v1/tasks:delete": "only_state",
            "POST /v1/tasks:signal": "payload_json",
            "NewTask": "depends_on payload_json",
            "JournalWrite": "value_json",
        }
        self.assertEqual({where: " ".join(fields) for where, fields in refused.items()}, want)


@task(max_attempts=2)
def buggy() -> None:
    raise KeyError("typo")


class Failures(unittest.TestCase):
    def test_an_unchecked_failure_fails_the_test(self):
        with self.assertRaisesRegex(AssertionError, "buggy failed 2 times: KeyError") as caught, rowlock.testing.memory() as tasks:
            buggy.enqueue()
            tasks.run()
            tasks.assert_enqueued(buggy)
        self.assertIsInstance(caught.exception.__cause__, KeyError)

    def test_a_test_can_expect_the_failure(self):
        for check in (
            lambda tasks, receipt: tasks.assert_enqueued(buggy).state,
            lambda tasks, receipt: tasks.enqueued()[0].errors,
            lambda tasks, receipt: receipt.wait(),
            lambda tasks, receipt: list(tasks.client.list(states="dead_letter")),
            lambda tasks, receipt: add.options(depends_on_failure=receipt.id).enqueue(1).result(),
        ):
            with rowlock.testing.memory() as tasks:
                receipt = buggy.enqueue()
                tasks.run()
                check(tasks, receipt)
        with rowlock.testing.memory(allow_failures=True) as tasks:
            buggy.enqueue()
            tasks.run()


class Attempts(unittest.TestCase):
    def test_a_progress_that_is_not_finite_fails_no_attempt(self) -> None:
        seen = []

        @task
        def empty() -> None:
            for percent in ("nan", "inf", "-inf", "49.9"):
                current_task().progress(float(percent))

        end = rowlock.testing.run(empty.new(), on_progress=lambda percent, _: seen.append(percent))
        self.assertEqual((end.state, seen), ("completed", [0, 100, 0, 49]))

    def test_a_handler_sees_what_the_test_says(self) -> None:
        seen = []

        @task
        def look(n: int) -> str:
            current_task().progress(n, "half")
            return f"{current_task().attempt} {current_task().labels}"

        end = rowlock.testing.run(look.new(50), attempt=4, labels={"a": "b"}, on_progress=lambda *p: seen.append(p))
        self.assertEqual((end.state, end.result, seen), ("completed", b"\"4 {'a': 'b'}\"", [(50, "half")]))
        self.assertEqual(rowlock.testing.run(flaky.new()).state, "failed")
        self.assertEqual(rowlock.testing.run(wrong.new()).error.splitlines()[0], "never")
        self.assertIn("at wrong (test_testing.py:", rowlock.testing.run(wrong.new()).error)
        self.assertEqual(rowlock.testing.run(total.new(), parents=[]).result, b"0")


class EventLoops(unittest.TestCase):
    """Connection pools belong to one event loop."""

    def setUp(self) -> None:
        self.clients = (rowlock.testing.Memory().client, rowlock.Client(eager=True))

    def test_an_awaited_call_runs_async_code_on_the_callers_loop(self) -> None:
        @task(max_attempts=1)
        async def loop_id() -> int:
            return id(asyncio.get_running_loop())

        @task(max_attempts=1)
        async def parent() -> int:
            return await (await rowlock.steps.aspawn("child", loop_id)).aresult()

        @task(max_attempts=1)
        def decorated():
            return loop_id()

        async def view(client: rowlock.Client) -> None:
            for handler in (loop_id, parent, decorated):
                self.assertEqual(await (await client.aenqueue(handler.new())).aresult(60), await loop_id())
            self.assertNotEqual(client.enqueue(loop_id.new()).result(60), await loop_id())  # this call blocks the loop

        for client in self.clients:
            asyncio.run(view(client))

    def test_a_handler_can_use_the_executor_of_that_loop(self) -> None:
        @task(max_attempts=1, timeout=30)
        async def resolve() -> int:
            return await asyncio.to_thread(int)

        async def view(client: rowlock.Client) -> int:
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
            return await (await client.aenqueue(resolve.new())).aresult()

        self.assertEqual([asyncio.run(view(client)) for client in self.clients], [0, 0])

    def test_a_task_runs_again_if_that_loop_stops(self) -> None:
        loop, again = asyncio.new_event_loop(), threading.Event()
        self.addCleanup(loop.close)

        @task(max_attempts=1)
        async def outlive() -> None:
            if asyncio.get_running_loop() is loop:
                loop.stop()
                await asyncio.Event().wait()
            again.set()

        client = self.clients[0]
        call = loop.create_task(client.enqueue(outlive.new()).aresult())
        loop.run_forever()
        self.assertTrue(again.wait(60))
        loop.run_until_complete(asyncio.wait(asyncio.all_tasks(loop)))
        self.assertIsNone(call.result())

    def test_middleware_wraps_sync_and_async_handlers(self) -> None:
        loops = []

        @asynccontextmanager
        async def transaction(running: rowlock.RunningTask):
            loops.append((running.kind, asyncio.get_running_loop()))
            yield

        async def view() -> None:
            with rowlock.testing.memory(middleware=[transaction]):
                await add.enqueue(1).aresult()
                await total.enqueue().aresult()
            self.assertEqual(loops, [(kind, asyncio.get_running_loop()) for kind in ("add", "total")])

        asyncio.run(view())


class Timeouts(unittest.TestCase):
    def test_a_handler_that_never_checks_is_interrupted(self) -> None:
        cleaned = []

        @task(timeout=0.5)
        def blocked() -> None:
            try:
                time.sleep(60)
            except rowlock.Stopped as e:  # returning does not complete the task
                cleaned.append(e.cause)

        @task(timeout=0.5)
        async def blocks_its_loop() -> None:
            try:
                for _ in range(6000):
                    time.sleep(0.01)  # noqa: ASYNC251
            except rowlock.Stopped as e:
                cleaned.append(e.cause)
                raise

        for handler in (blocked, blocks_its_loop):
            end = rowlock.testing.run(handler.new())
            self.assertEqual((end.state, end.error), ("failed", "the attempt timed out after 0.5 s"))
        self.assertEqual((cleaned, signal.getsignal(signal.SIGURG)), (["timeout"] * 2, signal.SIG_DFL))

    def test_a_debugger_is_not_interrupted(self) -> None:
        class Developer(io.StringIO):
            def readline(self, *_: object) -> str:
                time.sleep(1.5)  # fixed wait: longer than the handler may continue after its timeout
                return "continue\n"

        @task(timeout=0.01)
        def debugged() -> None:
            pdb.Pdb(stdin=Developer(), stdout=io.StringIO(), nosigint=True, readrc=False).set_trace()

        self.assertEqual(rowlock.testing.run(debugged.new()).state, "completed")


if __name__ == "__main__":
    unittest.main()
