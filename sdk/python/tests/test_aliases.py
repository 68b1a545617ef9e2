"""A renamed task keeps the unique keys and the request IDs of its former kinds, on every path."""

import asyncio
import json
import uuid
from unittest import mock

from rowlock import Client, ConflictError, Graph, NewBatch, NewTask, Task, _level, outbox, steps
from tests.application import Case, InMemory
from tests.command import CommandTest
from tests.conformance import LONGEST


def welcome(user: int) -> int:
    return user


class Renamed(Case):
    def rename(self, **options):
        """Return a task before and after a deploy. Only the second one runs."""
        former = f"welcome-{self.queue}"
        old = Task(welcome, former, {"queue": self.queue, **options})
        return old, self.task(welcome, kind=f"send-{former}", aliases=[former], **options)


class OnServer(Renamed):
    def test_a_waiting_holder_is_returned_on_every_path(self):
        old, new = self.rename(unique="user-7", unique_mode="return")
        first = old.enqueue(7)
        repeats = [new.enqueue(7), asyncio.run(new.aenqueue(7)), *self.client.enqueue_many([new.new(7)])]
        self.assertEqual([(receipt.id, receipt.existing) for receipt in repeats], [(first.id, True)] * 3)
        self.assertEqual(self.client.send(None, "inbox", start=new.new(7)).task_id, first.id)

    def test_a_finished_holder_is_returned_with_its_result(self):
        old, new = self.rename(unique="user-7", unique_mode="return", unique_for="30d")
        self.start(new)
        first = old.enqueue(7)
        first.wait(LONGEST)
        repeat = new.enqueue(8)
        self.assertEqual((repeat.id, repeat.result(LONGEST)), (first.id, 7))

    def test_a_waiting_holder_is_replaced(self):
        for mode in ("replace", "debounce"):
            old, new = self.rename(unique=mode, unique_mode=mode, delay="1h")
            first, second = old.enqueue(7), new.enqueue(8)
            self.assertEqual((first.state(), self.client.get(first.id).reason), ("cancelled", "replaced"))
            self.assertEqual((second.existing, second.state()), (False, "scheduled"))

    def test_a_debounce_keeps_a_holder_that_another_task_waits_for(self):
        old, new = self.rename(unique="user-7", unique_mode="debounce", delay="1h")
        first = old.enqueue(7)
        self.client.enqueue("dependent", queue=self.queue, depends_on=first.id)
        self.assertEqual((new.enqueue(8).state(), first.state()), ("scheduled", "scheduled"))

    def test_a_child_replaces_the_holder(self):
        old, new = self.rename(unique="user-7", unique_mode="replace")
        first = old.options(delay="1h").enqueue(7)

        @self.task
        def parent() -> int:
            return steps.spawn("child", new, 8).result()

        self.start(parent, new)
        self.assertEqual((parent.enqueue().result(LONGEST), first.state()), (8, "cancelled"))

    def test_a_request_id_is_replayed_on_every_path(self):
        old, new = self.rename()
        for send in (
            lambda task, name: task.options(request_id=name).enqueue(7).id,
            lambda task, name: self.client.enqueue(task.new(7), request_id=name).id,
            lambda task, name: [receipt.id for receipt in self.client.enqueue_many([task.new(7), task.new(8)], request_id=name)],
            lambda task, name: self.client.workflows.enqueue(Graph().add("a", task.new(7)), request_id=name),
            lambda task, name: self.client.batches.enqueue(NewBatch(on_success=task.new(0)), [task.new(7)], request_id=name),
        ):
            name = uuid.uuid4().hex
            self.assertEqual(send(old, name), send(new, name))

    def test_any_other_kind_still_conflicts(self):
        old, new = self.rename(unique="user-7", unique_mode="return")
        self.client.enqueue("invoice", queue=self.queue, unique="user-7", request_id=self.queue)
        self.assertRaises(ConflictError, new.enqueue, 7)
        self.assertRaises(ConflictError, new.options(unique="other", request_id=self.queue).enqueue, 7)

        new.options(unique="user-8").enqueue(8)
        self.assertRaises(ConflictError, old.options(unique="user-8").enqueue, 8)


class InDouble(InMemory, OnServer):
    pass


class Stored(Renamed):
    def test_an_outbox_row_has_them_only_for_a_unique_key(self):
        old, new = self.rename()
        _, rows = outbox.statement([new.options(unique="user-7").new(7), new.new(7)])
        self.assertEqual([row.get("former_kinds") for row in json.loads(rows)], [[old.kind], None])

    def test_a_schedule_keeps_them_until_its_task_changes(self):
        old, new = self.rename(unique="user-7", unique_mode="replace")
        schedules = self.client.schedules

        def former_kinds():
            return self.client.call("GET", f"/v1/schedules/{self.queue}")["schedule"]["task"].get("former_kinds") or []

        schedules.put(self.queue, "@yearly", old.new(7))
        schedules.update(self.queue, task=new.new(7))
        schedules.update(self.queue, expression="@monthly")
        self.assertEqual(former_kinds(), [old.kind])

        first = old.enqueue(7)
        schedules.trigger(self.queue)
        self.assertEqual(first.state(), "cancelled")

        schedules.update(self.queue, task=NewTask("invoice"))
        self.assertEqual(former_kinds(), [])


class BelowLevel15(Renamed):
    level = 14

    def test_they_are_left_out_on_every_path(self):
        old, new = self.rename(unique="user-7", unique_mode="return", labels={"former_kinds": "a label"})
        old.enqueue(7)
        self.assertRaises(ConflictError, new.enqueue, 7)

        def fresh():
            return new.options(unique=uuid.uuid4().hex, unique_mode=None).new(7)

        @self.task
        def parent() -> int:
            return steps.spawn("child", fresh()).result()

        receipt = asyncio.run(self.client.aenqueue(fresh()))
        self.assertEqual(self.client.get(receipt.id).labels, {"former_kinds": "a label"})
        self.client.workflows.enqueue(Graph().add("a", fresh()))
        self.client.batches.enqueue(NewBatch(on_success=fresh()), [fresh()])
        self.client.schedules.put(self.queue, "@yearly", fresh())
        self.client.send(None, "inbox", start=fresh())
        self.start(parent, new)
        self.assertEqual(parent.enqueue().result(LONGEST), 7)


class RaisedLevel(CommandTest):
    def test_a_running_client_starts_to_send_them(self):
        status, paths = {"feature_level": 14}, []

        def intercept(path, _):
            paths.append(path)
            return (200, json.dumps(status).encode()) if path == _level.STATUS else None

        client = Client(self.proxy(intercept))
        self.addCleanup(client.close)
        options = {"queue": self.queue, "unique": "user-7", "unique_mode": "return"}
        first = Task(welcome, "welcome", options, client).enqueue(7)
        new = Task(welcome, "send_welcome", options, client, aliases="welcome")

        with mock.patch.object(_level, "RECHECK_AFTER", LONGEST):
            self.assertRaises(ConflictError, new.enqueue, 7)
        self.assertEqual(paths.count(_level.STATUS), 1)

        status["feature_level"] = 15
        with mock.patch.object(_level, "RECHECK_AFTER", 0):
            self.assertEqual([new.enqueue(7).id for _ in range(2)], [first.id] * 2)
        self.assertEqual(paths.count(_level.STATUS), 2)
