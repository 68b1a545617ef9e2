"""Standard types that no annotation restores: in arguments on every path, and in the values of steps."""

import dataclasses
import enum
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from base64 import b64decode
from collections import defaultdict, deque, namedtuple
from collections.abc import Hashable, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pydantic

from rowlock import Client, Graph, NewBatch, NewTask, Permanent, Task, Worker, failure_handler, hooks, outbox, steps, task, testing
from rowlock._values import DROPPED
from rowlock._values.stored import MAX_VALUE
from rowlock.errors import InvalidError
from rowlock.keyring import Keyring
from rowlock.records import StepInfo, TaskInfo
from tests import released
from tests.samples import Level, task_of
from tests.server import Server
from tests.test_languages import KEY

PRICE = Decimal("9.99")
DAY = date(2030, 1, 31)
ORDER = {42: (PRICE, DAY)}
COLLIDING = {1: "a", "1": "b"}

Pair = namedtuple("Pair", "a b")
Word = enum.Enum("Word", {"A": "a"}, type=str)

WITHOUT_TYPES = "0.11.0"
"""A release that knows only the JSON of a value."""


@dataclasses.dataclass(frozen=True)
class Event:
    data: Any


class Note(pydantic.BaseModel, extra="forbid"):
    data: dict[str, Any]


def read(sent, function):
    """Return what a function gets from a producer that has no annotation."""
    return Task(function).arguments(Task(lambda value: None).new(sent).data()).args[0]


class Arguments(unittest.TestCase):
    def test_every_path_sends_the_types(self):
        seen = []

        @failure_handler
        def failed(failure, order):
            seen.append(order)

        @task(kind="typed", on_failure=failed)
        def note(order, fail=False):
            if fail:
                raise Permanent("no")
            seen.append(order)

        @task
        def parent():
            steps.spawn("child", note.new(ORDER)).result()

        def hooked():
            hook = hooks.before_enqueue(lambda new: NewTask(new.kind, new.payload | {"fail": False}, new.options))
            note.enqueue(ORDER)
            hooks.remove(hook)

        def scheduled():
            client.schedules.put("s", "@yearly", note.new(ORDER))
            client.schedules.trigger("s")

        def relayed():
            [row] = json.loads(outbox.statement([note.new(ORDER)])[1])
            client.enqueue(row["kind"], b64decode(row["payload_base64"]))

        graph = Graph()
        graph.add("a", note.new(ORDER))
        with testing.memory() as tasks:
            client = tasks.client
            for path, send in {
                "enqueue": lambda: note.options(priority=1).enqueue(ORDER),
                "kind": lambda: client.enqueue("typed", {"order": ORDER}),
                "bulk": lambda: client.enqueue_many([note.new(ORDER)]),
                "child": parent.enqueue,
                "batch": lambda: client.batches.enqueue(NewBatch(), [note.new(ORDER)]),
                "workflow": lambda: client.workflows.enqueue(graph),
                "schedule": scheduled,
                "outbox": relayed,
                "hook": hooked,
                "failure handler": lambda: note.enqueue(ORDER, fail=True),
                "eager": lambda: Client(eager=True).enqueue(note.new(ORDER)),
            }.items():
                with self.subTest(path):
                    seen.clear()
                    send()
                    tasks.run()
                    self.assertEqual(seen, [ORDER])
            tasks.assert_enqueued(note, order=ORDER)

    def test_the_format(self):
        new = Task(lambda prices, count: None).new([(1, PRICE)] * 2, 3)
        self.assertEqual(
            new.data(),
            b'{"prices":[[1,"9.99"],[1,"9.99"]],"count":3,'
            b'"$types":{"prices":[{"each":{"type":"tuple","items":{"1":{"type":"decimal"}}}}]}}',
        )

    def test_parts_that_an_annotation_leaves_open(self):
        for hint, value in [
            (dict, ORDER),
            (dict[int, Any], ORDER),
            (dict[str, Any], {"price": PRICE}),
            (tuple, (PRICE, 1)),
            (set, {PRICE, Decimal(1)}),
            (Hashable, (DAY,)),
            (Event, Event(ORDER)),
            (list[Event] | None, [Event(PRICE), Event("9.99")]),
            (Note, Note(data={"price": PRICE, "days": (DAY,)})),
        ]:
            handler = task_of(hint)
            with self.subTest(hint=hint):
                self.assertEqual(handler.arguments(handler.new(value).data()).args, (value,))

    def test_the_annotation_of_the_worker_wins(self):
        for hint, sent, want in [
            (str, DAY, "2030-01-31"),
            (str | None, PRICE, "9.99"),
            (Sequence[str], (DAY,), ["2030-01-31"]),
            (list, (DAY,), [DAY]),
            (dict[str, int], {42: 15}, {"42": 15}),
            (dict[str, Any], {42: PRICE}, {"42": PRICE}),
            (Any, ORDER, {"42": ["9.99", "2030-01-31"]}),
            ("Any", PRICE, "9.99"),
        ]:

            def function(value): ...

            function.__annotations__ = {"value": hint}
            with self.subTest(hint=hint):
                self.assertEqual(repr(read(sent, function)), repr(want))

    def test_a_parameter_that_is_annotated_any_is_sent_as_json(self):
        with self.assertNoLogs("rowlock"):
            self.assertEqual(task_of(Any).new([PRICE, Event(1)]).data(), b'{"value":["9.99",{"data":1}]}')

    def test_an_edited_payload(self):
        handler = Task(lambda order=None: None)
        sent = json.loads(handler.new({"price": PRICE, "days": [DAY]}).data())

        def edited(order):
            return handler.arguments(json.dumps(sent | {"order": order}).encode()).args[0]

        self.assertEqual(edited({"price": 1.5, "note": "7"}), {"price": Decimal("1.5"), "note": "7"})
        self.assertEqual(edited({"price": None, "days": ["2030-01-31"] * 2}), {"price": None, "days": [DAY] * 2})
        self.assertRaisesRegex(Permanent, "argument order: it was sent with the type decimal", edited, {"price": "9,99"})

    def test_a_strict_model_reads_a_stored_payload(self):
        with testing.memory() as tasks:
            info = tasks.client.get(Task(lambda data: None).enqueue({"price": PRICE}).id)
        self.assertEqual(info.decode_payload(Note), Note(data={"price": "9.99"}))
        self.assertEqual(info.decode_payload(dict), {"data": {"price": "9.99"}})

    def test_a_subclass_arrives_equal_unless_it_has_named_fields(self):
        for value in (Level.LOW, Word.A, defaultdict(list, {1: [2]}), deque([1], maxlen=3), datetime(2030, 1, 31, fold=1)):
            self.assertEqual(read(value, lambda value: None), value)
        for value in (Pair(1, 2), {"a": [Pair(1, 2)]}, {Pair(1, 2)}, time.gmtime(0)):
            with self.subTest(value):
                self.assertRaisesRegex(InvalidError, "would arrive as tuple", read, value, lambda value: None)
        for hint in (Pair, tuple, tuple[int, int], Any):
            task_of(hint).new(Pair(1, 2))


class ByKind(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        server = Server()
        cls.addClassCleanup(server.remove)
        cls.client = Client(server.address)
        cls.addClassCleanup(cls.client.close)

    def test_a_dictionary_is_sent_like_arguments(self):
        self.assertEqual(NewTask("k", {"a": ORDER, "b": 1}).data(), Task(lambda a, b: None).new(ORDER, 1).data())

    def test_other_payloads_are_plain_json(self):
        for payload, want in [
            ({"a": [1, {"b": None}], "é": 1.5}, '{"a":[1,{"b":null}],"é":1.5}'),
            ({"$types": "own"}, '{"$types":"own"}'),
            ({1: Level.LOW}, '{"1":1}'),
            (Event(PRICE), '{"data":"9.99"}'),
            (Note(data={"price": PRICE}), '{"data":{"price":"9.99"}}'),
            ({"event": Event(PRICE)}, '{"event":{"data":"9.99"}}'),
            ([PRICE], '["9.99"]'),
        ]:
            self.assertEqual(NewTask("k", payload).data().decode(), want)

    def test_a_model_reads_a_dictionary(self):
        self.assertEqual(task_of(Note).arguments(NewTask("k", {"data": {"n": (1,)}}).data()).args, (Note(data={"n": [1]}),))

    def test_a_decoded_payload_can_be_edited(self):
        def function(order, place: str | Path, count): ...

        handler = Task(function)
        for place in ("a", Path("a")):
            ident = self.client.enqueue(handler.new(ORDER, place, 1)).id
            self.client.edit(ident, payload=self.client.get(ident).decode_payload() | {"count": PRICE})
            self.assertEqual(handler.arguments(self.client.get(ident).payload).args, (ORDER, place, PRICE))

    def test_a_decoded_payload_is_as_it_was_sent(self):
        self.assertEqual(self.client.get(self.client.enqueue("k", {"order": ORDER}).id).decode_payload(), {"order": ORDER})
        misfit = {"price": "9,99", "$types": {"price": [{"type": "decimal"}]}}
        self.assertEqual(self.client.get(self.client.enqueue("k", misfit).id).decode_payload(), misfit)

    def test_a_call_refuses_keys_that_collide(self):
        ident = self.client.enqueue("k").id
        for name, call in {
            "enqueue": lambda value: self.client.enqueue("k", value),
            "edit": lambda value: self.client.edit(ident, payload=value),
            "signal": lambda value: self.client.signal(ident, "go", value),
            "message": lambda value: self.client.send(ident, "box", value),
            "step": lambda value: self.client.complete_step(ident, "a", value),
        }.items():
            for value in (COLLIDING, [Event({None: 1, "null": 2})]):
                with self.subTest(name):
                    self.assertRaisesRegex(InvalidError, "same in JSON", call, value)
        self.assertRaisesRegex(InvalidError, "is reserved", NewTask, "k", {"$types": "own", "price": PRICE})


class Results(unittest.TestCase):
    def test_keys_that_collide_drop_the_result(self):
        def annotated() -> dict[int, str]:
            return COLLIDING

        for function in (lambda: COLLIDING, lambda: [Event(COLLIDING)], annotated):
            with self.subTest(function), testing.memory() as tasks:
                receipt = task(kind="collides")(function).enqueue()
                with self.assertLogs("rowlock", "WARNING"):
                    tasks.run()
                self.assertRaisesRegex(InvalidError, "was dropped", receipt.result)
        self.assertEqual(Task(lambda: None).encode_result({1: "a", "2": {1: PRICE}}).data, b'{"1":"a","2":{"1":"9.99"}}')

    def test_a_deep_result(self):
        value = json.loads("[" * 600 + "]" * 600)
        self.assertEqual(len(Task(lambda: None).encode_result(value).data), 1200)

    def test_every_reader_reports_a_dropped_result(self):
        self.assertRaisesRegex(InvalidError, "task 7 was dropped", TaskInfo(id="7", result=DROPPED).decode_result)
        self.assertRaisesRegex(InvalidError, "child 'a' was dropped", StepInfo(kind="child", name="a", value=DROPPED).decode)

    def test_a_step_keeps_a_timedelta_that_a_float_cannot_hold(self):
        long = timedelta(days=400000, microseconds=1)
        for value, hint in [(long, Any), (long, timedelta), ({-long: [timedelta.max, timedelta.min, long]}, Any)]:
            with self.subTest(value=value, hint=hint), testing.memory() as tasks:
                handler = task(kind="long")(lambda value=value, hint=hint: steps.run("a", lambda: value, into=hint) == value)
                receipt = handler.enqueue()
                tasks.run()
                self.assertIs(receipt.result(), True)


RELEASED_WORKER = """
import sys
from rowlock import Client, Worker, steps, task

@task
def quote(count, pad=0):
    return repr((count, steps.run("price", lambda: "again")))

Worker([quote], Client(sys.argv[1]), until_empty=True, heartbeat_process=False).run()
"""


class Steps(unittest.TestCase):
    def setUp(self):
        self.seen = []

        @task(max_attempts=1)
        def quote(count, pad=0):
            self.seen.append(steps.run("price", lambda: [PRICE, "x" * pad] if pad else PRICE))
            steps.wait("go")

        self.quote = quote

    def serve(self, codec=None):
        self.server = Server()
        self.addCleanup(self.server.remove)
        self.client = Client(self.server.address, codec=codec)
        self.addCleanup(self.client.close)

    def work(self):
        worker = Worker([self.quote], self.client, until_empty=True, heartbeat_process=False)
        thread = threading.Thread(target=worker.run)
        thread.start()
        thread.join()

    def run_twice(self, *args):
        """Run a task until it waits, and then to its end. Return the stored entry of its step."""
        ident = self.client.enqueue(self.quote.new(*args)).id
        self.work()
        entry = self.client.call("GET", f"/v1/tasks/{ident}/steps")["journal"]["entries"][0]
        self.client.signal(ident, "go")
        self.work()
        self.assertEqual(self.client.get(ident).state, "completed")
        return entry

    def test_types_are_encrypted(self):
        with tempfile.TemporaryDirectory() as directory:
            (keys := Path(directory, "keys")).write_text(KEY)
            self.serve(codec=Keyring(str(keys)))
            entry = self.run_twice(3)
        self.assertEqual(self.seen, [PRICE] * 2)
        self.assertNotIn(b"decimal", b64decode(entry["value_types"]))

    def test_a_value_at_the_size_limit_is_stored_without_its_types(self):
        self.serve()
        with self.assertLogs("rowlock", "WARNING"):
            self.run_twice(3, MAX_VALUE - len('["9.99",""]'))
        self.assertEqual([value[0] for value in self.seen], ["9.99"] * 2)

    def test_a_released_worker_reads_the_plain_values(self):
        self.serve()
        ident = self.client.enqueue(self.quote.new((DAY,))).id
        self.work()
        self.client.signal(ident, "go")
        environment = os.environ | {"PYTHONPATH": str(released.checkout(self, WITHOUT_TYPES))}
        subprocess.run([sys.executable, "-c", RELEASED_WORKER, self.server.address], env=environment, cwd="/", check=True)
        self.assertEqual(self.client.result(ident, 10), "(['2030-01-31'], '9.99')")
