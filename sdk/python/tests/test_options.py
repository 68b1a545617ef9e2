"""Every spelling of a call sends the same task, and no option is dropped or changed on the way."""

import asyncio
import copy
import json
import logging
import os
import pickle
import random
import typing
import unittest
from base64 import b64decode
from datetime import datetime, timedelta, timezone
from unittest import mock

import rowlock
from rowlock import Client, Graph, InvalidError, NewBatch, NewTask, TaskOptions, Worker, outbox, steps, task
from tests.application import Case

# A value for each option, and the fields of the API that it must become.
OPTIONS = {
    "queue": ("mail", {"queue": "mail"}),
    "priority": (0, {"priority": 0}),
    "delay": ("1m", {"delay_seconds": 60}),
    "run_at": (datetime(2040, 1, 1, tzinfo=timezone.utc), {"run_at": "2040-01-01T00:00:00+00:00"}),
    "max_attempts": (3, {"max_attempts": 3}),
    "max_worker_deaths": (2, {"max_worker_deaths": 2}),
    "timeout": (timedelta(minutes=2), {"timeout_seconds": 120}),
    "ttl": (30, {"ttl_seconds": 30}),
    "give_up_after": ("5m", {"give_up_after_seconds": 300}),
    "cost": (40, {"cost": 40}),
    "unique": ("u", {"unique_key": "u"}),
    "unique_mode": ("return", {"unique_mode": "return"}),
    "unique_for": ("1h", {"unique_window_seconds": 3600}),
    "debounce_limit": (9, {"debounce_max_seconds": 9}),
    "fair_key": ("f", {"fair_key": "f"}),
    "singleton": ("k", {"singleton_key": "k"}),
    "ordered": ("k", {"singleton_key": "k", "ordered": True}),
    "sticky": ("s", {"sticky_key": "s"}),
    "require": ({"gpu": "yes", "zone": None}, {"require": {"gpu": "yes"}}),
    "labels": ({"a": "b", "c": None}, {"labels": {"a": "b"}}),
    "backoff": ({"initial": "2s", "maximum": None}, {"backoff": {"initial_seconds": 2}}),
    "on_failure": ("charge_failed", {"on_failure": {"kind": "charge_failed"}}),
    "depends_on": ("A", {"dependencies": [{"task_id": "A", "when": "success"}]}),
    "depends_on_failure": (["B"], {"dependencies": [{"task_id": "B", "when": "failure"}]}),
    "depends_on_end": ("C", {"dependencies": [{"task_id": "C", "when": "any"}]}),
    "cancel_on_parent_failure": (True, {"on_parent_failure": "cancel"}),
    "after": ("a", {"dependencies": [{"ref": "a", "when": "success"}]}),
    "after_failure": ("b", {"dependencies": [{"ref": "b", "when": "failure"}]}),
    "after_end": ("c", {"dependencies": [{"ref": "c", "when": "any"}]}),
    "in_batch": ("D", {"batch_id": "D"}),
    "trace_context": ("00-1-2-01", {"trace_context": "00-1-2-01"}),
}


class Sent(BaseException):
    """Ends a call at its first request that has a task."""


class Recorder:
    def call(self, method, path, body=None, **_):
        if path == "/v1/batches" and "on_death" not in body:
            return {"batch": {"id": "D"}}
        raise Sent(body)


def charge(order: int) -> None: ...


def sent(call, *path):
    try:
        call()
    except Sent as e:
        found = e.args[0]
    for step in path:
        found = found[step]
    return found


def outbox_row(new):
    with mock.patch.object(outbox, "check_new_task"):  # most combinations of options are invalid
        [row] = json.loads(outbox.statement([new])[1])
    row["payload"] = row.pop("payload_base64")
    return row


def layered(options, layer):
    """Return the options after a layer, whose `delay` or `run_at` replaces both earlier ones."""
    times = {"delay", "run_at"}
    replaced = times if any(layer.get(name) is not None for name in times) else set()
    return {name: value for name, value in options.items() if name not in replaced} | layer


def spellings(client, defined, last):
    """Return the ways to send a task with the options of `defined`, and then those of `last`."""
    t = defined.options(**last)
    new, first = t.new(7), ("tasks", 0)
    unmerged = NewTask("charge", {"order": 7}, layered(defined.default_options, last))
    return {
        "enqueue": lambda: sent(lambda: t.enqueue(7), *first),
        "aenqueue": lambda: sent(lambda: asyncio.run(t.aenqueue(7)), *first),
        "by kind": lambda: sent(lambda: client.enqueue("charge", {"order": 7}, **unmerged.options), *first),
        "NewTask": lambda: sent(lambda: client.enqueue(unmerged), *first),
        "options of the call": lambda: sent(lambda: client.enqueue(defined.new(7), **last), *first),
        "with_options": lambda: sent(lambda: client.enqueue(defined.new(7).with_options(last)), *first),
        "pickled": lambda: sent(lambda: client.enqueue(pickle.loads(pickle.dumps(new))), *first),
        "many": lambda: sent(lambda: client.enqueue_many([new]), *first),
        "graph": lambda: sent(lambda: client.workflows.enqueue(Graph().add("x", defined.new(7), **last)), *first),
        "on_failure": lambda: sent(lambda: client.workflows.enqueue(Graph(on_failure=new)), "on_death"),
        "batch": lambda: sent(lambda: client.batches.enqueue(NewBatch(), [new]), *first),
        "callback": lambda: sent(lambda: client.batches.create(NewBatch(on_death=new)), "on_death"),
        "schedule": lambda: sent(lambda: client.schedules.put("s", "@daily", new, with_jitter=None), "task"),
        "scheduled batch": lambda: sent(lambda: client.schedules.put_batch("s", "@daily", NewBatch(), [new]), "batch", *first),
        "message": lambda: sent(lambda: client.send(None, "m", unique="k", start=new), "start"),
        "outbox": lambda: outbox_row(new),
    }


class Spellings(unittest.TestCase):
    def test_the_table_has_every_option(self):
        self.assertEqual(OPTIONS.keys(), TaskOptions.__annotations__.keys())

    def test_every_option_may_be_none_as_an_argument(self):
        optional = {name: hint | None for name, hint in typing.get_type_hints(TaskOptions).items()}
        self.assertEqual(typing.get_type_hints(rowlock.options.OptionChanges), optional)

    def test_all_spellings_send_the_same_task(self):
        client = Client(caller=Recorder())
        for seed in range(60):
            rng, final = random.Random(seed), {}
            layers = [
                {name: rng.choice([OPTIONS[name][0]] * 3 + [None]) for name in rng.sample(sorted(OPTIONS), rng.randint(0, 9))}
                for _ in range(4)
            ]
            for layer in layers:
                final = layered(final, layer)
            want, parents = {"kind": "charge", "queue": "default"}, []
            for name in (name for name, value in final.items() if value is not None):
                want |= OPTIONS[name][1]
                parents += want.pop("dependencies", [])
            defined = task(client=client, **layers[0])(charge).options(**layers[1]).options(**layers[2])
            self.assertEqual(list(Worker([defined])._weights()), [defined.new(7).message(client.codec)["queue"]])
            for name, send in spellings(client, defined, layers[3]).items():
                with self.subTest(name, seed=seed):
                    if name == "batch" and "batch_id" in want:
                        self.assertRaises(InvalidError, send)
                        continue
                    got = send()
                    self.assertEqual(b64decode(got.pop("payload")), b'{"order":7}')
                    self.assertCountEqual(got.pop("dependencies", []), parents)
                    expected = want | {"graph": {"ref": "x"}, "batch": {"batch_id": "D"}}.get(name, {})
                    if name in ("schedule", "scheduled batch"):  # a tick belongs to no trace
                        expected.pop("trace_context", None)
                    self.assertEqual(got, expected)

    def test_the_run_time_of_a_call_replaces_the_default(self):
        client = Client(caller=Recorder())
        for default, given in (("delay", "run_at"), ("run_at", "delay")):
            defined = task(client=client, **{default: OPTIONS[default][0]})(charge)
            got = defined.options(**{given: OPTIONS[given][0]}).new(7).message(client.codec)
            self.assertEqual({name: got[name] for name in got.keys() & {"delay_seconds", "run_at"}}, OPTIONS[given][1])

    def test_a_misspelled_option_is_refused_even_if_it_is_none(self):
        t = task(charge)
        for call in (lambda: task(qeue=None)(charge), lambda: t.options(qeue=None), lambda: Graph().add("a", t.new(1), qeue=None)):
            self.assertRaisesRegex(InvalidError, "did you mean 'queue'", call)

    def test_what_has_no_effect_is_reported(self):
        client = Client(caller=Recorder())
        new = task(kind="ignored")(charge).options(request_id="r").new(7)
        for problem, call in {
            "a message starts": lambda: client.send(None, "m", unique="k", start=new),
            "payload argument": lambda: client.enqueue(new, {"order": 8}),
            "singleton and ordered": lambda: client.enqueue(new, singleton="a", ordered="b"),
        }.items():
            with self.subTest(problem), self.assertLogs("rowlock", logging.WARNING) as logs:
                sent(call)
            self.assertIn(problem, logs.output[0])

    def test_a_request_id_is_refused_in_the_outbox_and_in_schedules(self):
        client = Client(caller=Recorder())
        new = task(kind="ignored")(charge).options(request_id="r").new(7)
        graph = rowlock.Graph()
        graph.add("a", new)
        for call in (
            lambda: outbox_row(new),
            lambda: client.schedules.put("s", "@daily", new),
            lambda: client.schedules.put("s", "@daily", graph),
            lambda: client.schedules.put_batch("s", "@daily", NewBatch(), [new]),
        ):
            self.assertRaisesRegex(InvalidError, "request_id has no effect", call)
        with mock.patch.dict(os.environ, ROWLOCK_EAGER="1"), self.assertRaisesRegex(InvalidError, "request_id has no effect"):
            rowlock.outbox.enqueue(mock.Mock(spec=["on_commit"]), new)

    def test_a_child_may_have_a_request_id(self):
        @task
        def parent():
            steps.spawn("child", task(kind="ignored")(charge).options(request_id="r").new(7))

        with self.assertNoLogs("rowlock"):
            self.assertEqual(rowlock.testing.run(parent.new()).state, "completed")

    def test_ordered_as_a_flag_is_refused_with_an_example(self):
        for options in ({"singleton": "a", "ordered": True}, {"ordered": False}):
            with self.subTest(options), self.assertRaisesRegex(InvalidError, "ordered takes a key"):
                outbox_row(task(kind="book")(lambda: None).options(**options).new())

    def test_exceptions_survive_pickling(self):
        refused = rowlock.Receipt("", error=rowlock.ConflictError("taken", existing_id="A"), _client=Client("127.0.0.1:1"))
        arguments = {"RetryAfter": [60, "later"], "Snooze": ["1m"], "PartialError": [[refused]]}
        arguments["TaskFailedError"] = [rowlock.TaskInfo(id="A")]
        for name in rowlock.__all__:
            if isinstance(cls := getattr(rowlock, name), type) and issubclass(cls, BaseException):
                e = cls(*arguments.get(name, ["text"]))
                for clone in (pickle.loads(pickle.dumps(e)), copy.copy(e)):
                    self.assertEqual((type(clone), str(clone), repr(vars(clone))), (cls, str(e), repr(vars(e))))


class FromCelery(unittest.TestCase):
    def test_errors_name_the_equivalent(self):
        t = task(kind="from_celery")(lambda: None)
        self.assertRaisesRegex(AttributeError, "instead of Celery's delay, use enqueue", lambda: t.delay())
        self.assertRaisesRegex(InvalidError, "instead of Celery's countdown, use delay", t.options, countdown=1)
        self.assertRaisesRegex(InvalidError, "use max_attempts", task(max_retries=1), lambda: None)


class WithServer(Case):
    def setUp(self):
        super().setUp()
        self.charge = task(client=self.client, queue=self.queue)(charge)

    def orders(self):
        return [t.decode_payload()["order"] for t in self.client.list(queue=self.queue)]

    def test_a_request_id_makes_one_task(self):
        client, t = self.client, self.charge.options(request_id="one")
        ids = {
            t.enqueue(1).id,
            t.options(delay=60).options(priority=1).enqueue(1).id,
            asyncio.run(t.options(delay=60).aenqueue(1)).id,
            client.enqueue(t.new(1)).id,
            client.enqueue(t.new(1), delay=60, request_id=None).id,
            client.enqueue(t.new(1).with_labels({"a": "b"})).id,
            client.enqueue(self.charge.options(request_id="replaced").new(1), request_id="one").id,
            *(r.id for r in client.enqueue_many([self.charge.new(2), t.new(1), t.new(1), self.charge.new(3)])[1:3]),
        }
        self.assertEqual(len(ids), 1)
        t.options(request_id=None).enqueue(4)
        self.assertEqual(self.orders(), [1, 2, 3, 4])

    def test_groups_take_the_request_ids_of_their_tasks(self):
        client, new = self.client, lambda n: self.charge.options(request_id=f"group-{n}").new(n)
        for call in (
            lambda: client.workflows.enqueue(Graph().add("a", new(1)).add("b", self.charge.new(2))),
            lambda: client.workflows.enqueue(Graph(on_failure=self.charge.new(0)).add("a", new(3))),
            lambda: client.batches.enqueue(NewBatch(), [new(4), self.charge.new(5)]),
            lambda: client.batches.create(NewBatch(on_success=new(0))).id,
            lambda: client.enqueue_many([self.charge.new(6), new(7), self.charge.new(8)], request_id="many"),
        ):
            self.assertEqual(call(), call())
        self.assertEqual(self.orders(), [1, 2, 3, 4, 5, 6, 7, 8])

    def test_different_tasks_with_one_request_id_are_not_lost(self):
        tasks = [self.charge.options(request_id="shared").new(n) for n in range(3)]
        with self.assertLogs("rowlock", logging.WARNING):
            self.assertEqual(self.client.enqueue_many(tasks), self.client.enqueue_many(tasks))
        self.assertEqual(self.orders(), [0, 1, 2])

    def test_none_is_unset_in_other_calls(self):
        client = Client(self.server.address, retry_for=None, attempt_timeout=None)
        self.addCleanup(client.close)
        receipt = client.enqueue(NewTask("unset", None, None), unique="unset")
        self.assertEqual([t.id for t in client.list(queue=None, states=None, where=None, kind="unset")], [receipt.id])
        self.assertEqual(client.signal(None, "go", queue=None, unique="unset").task_id, receipt.id)

    def test_the_deadline_and_health_of_a_schedule(self):
        schedules = self.client.schedules
        self.assertEqual(schedules.put("late", "@yearly", self.charge.new(1), succeed_within="1h").deadline_seconds, 3600)
        schedules.put("fine", "@yearly", self.charge.new(1), succeed_within=None, in_zone=None, starting_at=None)
        self.assertEqual((schedules.get("fine").health.verdict, schedules.get("fine").deadline_seconds), ("new", 0))
        failing = task(kind="charge", queue=self.queue, retry_on=())(lambda order: 1 / 0)
        run = schedules.trigger("late").task_id
        with self.assertLogs("rowlock.worker"):
            Worker([failing], self.client, max_tasks=1, heartbeat_process=False).run()
        [late] = schedules.list(unhealthy=True)
        health = schedules.get(late.name).health
        self.assertEqual((late.name, health.verdict, health.unhealthy, health.task_id), ("late", "failing", True, run))
        self.assertEqual((health.last_run.outcome, health.recent_runs[0].task_id, health.last_success), ("failed", run, None))

    def test_a_wait_does_not_queue_behind_other_waits(self):
        blocker, waiting, later, ended = self.client.enqueue_many(self.charge.new(n) for n in range(4))
        self.client.cancel(ended.id)

        async def main():
            other = asyncio.create_task(blocker.aresult())
            await asyncio.sleep(0)
            self.assertEqual((await self.client.await_task(ended.id)).state, "cancelled")
            with self.assertRaisesRegex(TimeoutError, "still pending"):
                await waiting.aresult(timeout=0.05)
            pending = asyncio.create_task(self.client.await_task(later.id))
            await self.client.aget(later.id)
            self.client.cancel(later.id)
            self.assertEqual((await pending).state, "cancelled")
            other.cancel()

        # The only long poll does not end, so a call that queued behind it would not either.
        with mock.patch.multiple("rowlock._waits", MAX_LONG_POLLS=1, PATIENCE=50.0):
            asyncio.run(asyncio.wait_for(main(), 40))
