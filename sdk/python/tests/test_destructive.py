"""Every call that deletes, cancels or prunes, with an unknown, an empty and a missing selector, and bulk operations."""

from __future__ import annotations

import asyncio
import inspect
import re
import unittest
from typing import Any
from unittest import mock

import rowlock
from rowlock import Canary, Client, Graph, InvalidError, NewBatch, NewTask, NotFoundError, StateError, periodic
from rowlock._api import Resource
from tests.command import CommandTest

UNKNOWN_ID = "0ZZZZZZZZZZZZ"
NOTHING = "nothing"

Case = tuple[Any, tuple[Any, ...], dict[str, Any]]


def case(want: Any, *args: Any, **options: Any) -> Case:
    return want, args, options


def by_name(unknown: str, existing: str) -> dict[str, list[Case]]:
    return {
        "unknown": [case(NotFoundError, unknown), case(TypeError, existing, dry_run=True)],
        "empty": [case(InvalidError, "")],
        "missing": [case(TypeError), case((InvalidError, TypeError), None)],
    }


def conditional(existing: str) -> dict[str, list[Case]]:
    cases = by_name("unknown", existing)
    cases["unknown"].append(case(rowlock.ChangedMeanwhileError, existing, etag="0123456789abcdef"))
    cases["empty"].append(case(InvalidError, existing, etag=""))
    cases["missing"].append(case(InvalidError, existing, etag=None))
    return cases


def by_ids(*more: Case) -> dict[str, list[Case]]:
    return {
        "unknown": [case(NotFoundError, UNKNOWN_ID), case(TypeError, UNKNOWN_ID, where="false"), *more],
        "empty": [case(InvalidError, ""), case(InvalidError, [])],
        "missing": [case(NOTHING), case(InvalidError, None)],
    }


def each(*values: Any) -> list[Case]:
    return [
        case(InvalidError, "delete", **{"queue": "q", name: v}) for name in ("queue", "kind", "states", "where") for v in values
    ]


CANCEL = by_ids(case(NotFoundError, unique="unknown"), case(InvalidError, unique=""), case(InvalidError, queue="q", unique=None))
SELECTION = {
    "unknown": [
        case(NotFoundError, "delete", queue="unknown"),
        case(InvalidError, "delete", queue="q", status="failed"),
        case(InvalidError, "delete", queue="q", filter=None),
        case(InvalidError, "delete", queue="q", states="failed"),
        case(InvalidError, "delete", queue="q", dry_run=True),
        case(InvalidError, "delete", queue="q", all_queues=True),
        case(InvalidError, "delete", all_queues="false"),
        case(InvalidError, "purge", queue="q"),
    ],
    "empty": [case(InvalidError, "", queue="q"), *each("", " ", [], [""])],
    "missing": [case(InvalidError, "delete"), case(InvalidError, "delete", all_queues=False), *each(None)],
}
CALLS = {
    "cancel": CANCEL,
    "acancel": CANCEL,
    "delete": by_ids(case(InvalidError, UNKNOWN_ID, only_state="failed"), case(InvalidError, UNKNOWN_ID, only_state="")),
    "queues.purge": by_name("unknown", "q"),
    "queues.delete": conditional("empty"),
    "schedules.delete": conditional("shop-a"),
    "schedules.adelete": conditional("shop-a"),
    "batches.cancel": by_name(UNKNOWN_ID, UNKNOWN_ID),
    "workflows.cancel": by_name(UNKNOWN_ID, UNKNOWN_ID),
    "operations.abort": by_name(UNKNOWN_ID, UNKNOWN_ID),
    "operations.count": SELECTION,
    "operations.start": SELECTION,
    "rowlock.apply_schedules": {
        "unknown": [case(NOTHING, prune="unknown-"), case(TypeError, prune="shop-", preview_only=True)],
        "empty": [case(NOTHING, prune="")],
        "missing": [case(NOTHING), case(NOTHING, prune=None)],
    },
}


def public_calls(client: Client) -> dict[str, Any]:
    """Return the functions of the package, of a client and of its services, by names such as queues.purge."""
    owners = {"": client, "rowlock.": rowlock} | {f"{name}.": s for name, s in vars(client).items() if isinstance(s, Resource)}
    return {
        prefix + name: call
        for prefix, owner in owners.items()
        for name, call in inspect.getmembers(owner, lambda member: inspect.isfunction(member) or inspect.ismethod(member))
        if not name.startswith("_")
    }


class Selectors(CommandTest):
    def test_every_call_whose_name_or_code_deletes_cancels_or_prunes_has_cases(self):
        destructive = re.compile(r"(delete|cancel|purge|prune|remove|backfill|abort)(?!l?ed|d\b)|_selection\(", re.IGNORECASE)
        code = {name: re.sub(r'(?s)""".*?"""', "", inspect.getsource(call)) for name, call in public_calls(self.client).items()}
        self.assertEqual({name for name in code if destructive.search(code[name])}, set(CALLS))

    def everything(self):
        c = self.client
        tasks, batches = [(t.id, t.state) for t in c.list()], [(b.id, b.state) for b in c.batches.list()]
        return tasks, batches, [q.name for q in c.queues.list()], [s.name for s in c.schedules.list()]

    @mock.patch.dict(periodic._declared, clear=True)
    def test_an_unknown_empty_or_missing_selector_changes_nothing(self):
        c = self.client
        self.addCleanup(rowlock.use_client, rowlock.use_client(c))
        c.enqueue("job", unique="k")
        c.enqueue("job", queue="None")
        c.enqueue("job", queue="q", in_batch=c.batches.create(NewBatch()).id)
        c.workflows.enqueue(Graph().add("a", NewTask("job"), queue="q"))
        c.queues.set("empty", max_running=1)
        c.schedules.put("shop-a", "@yearly", NewTask("job"), start_paused=True)
        rowlock.schedule("shop-b", "@yearly", NewTask("job"), start_paused=True)
        rowlock.apply_schedules()
        before, calls = self.everything(), public_calls(c)

        def run(name, args, options):
            result = calls[name](*args, **options)
            return asyncio.run(result) if inspect.iscoroutine(result) else result

        for name, cases in CALLS.items():
            for want, args, options in (*cases["unknown"], *cases["empty"], *cases["missing"]):
                with self.subTest(name, args=args, options=options):
                    if want == NOTHING:
                        self.assertIn(run(name, args, options), ([], {"shop-b": "applied"}))
                    else:
                        self.assertRaises(want, run, name, args, options)
                    self.assertEqual(self.everything(), before)

    def test_delete_can_require_a_state(self):
        due, later = (self.client.enqueue("job", queue=self.queue, delay=delay) for delay in (0, "1h"))
        spared, deleted = self.client.delete(due.id, later.id, only_state="scheduled")
        self.assertEqual((type(spared.error), deleted.error, due.state()), (StateError, None, "pending"))
        self.assertRaises(NotFoundError, later.state)

    def test_an_empty_reschedule_means_now(self):
        later = self.client.enqueue("job", queue=self.queue, delay="30d")
        self.client.reschedule(later.id)
        self.assertEqual(later.state(), "pending")

    def test_a_reschedule_with_only_missing_values_is_refused(self):
        later = self.client.enqueue("job", queue=self.queue, delay="30d")
        for options in ({"run_at": None}, {"delay": None}, {"priority": None}, {"run_at": None, "priority": None}):
            self.assertRaisesRegex(InvalidError, "got None for", self.client.reschedule, later.id, **options)
            self.assertRaisesRegex(InvalidError, "got None for", asyncio.run, self.client.areschedule(later.id, **options))
        self.client.reschedule(later.id, run_at=None, priority=2)
        self.assertEqual((later.state(), self.client.get(later.id).priority), ("scheduled", 2))
        self.client.reschedule(later.id, run_at=None, delay=0)
        self.assertEqual(later.state(), "pending")

    def test_a_list_refuses_an_empty_batch_id_but_not_the_empty_fields_of_a_search_form(self):
        receipt = self.client.enqueue("job", queue=self.queue)
        for batch_id in ("", None):
            self.assertRaisesRegex(InvalidError, "batch_id is", list, self.client.list(batch_id=batch_id))
            self.assertRaisesRegex(InvalidError, "batch_id is", self.client.page, batch_id=batch_id)
        self.assertIn(receipt.id, [t.id for t in self.client.list(queue="", kind="")])

    def test_purge_and_delete_a_queue(self):
        queues, bystander = self.client.queues, self.client.enqueue("job")
        self.client.enqueue("job", queue=self.queue)
        self.assertRaises(StateError, queues.delete, self.queue)
        self.assertEqual(queues.purge(self.queue), 1)
        queues.delete(self.queue)
        self.assertRaises(NotFoundError, queues.get, self.queue)
        self.assertEqual(bystander.state(), "pending")


class Operations(CommandTest):
    def dead_letters(self, count):
        for _ in range(count):
            self.client.enqueue("expired", queue=self.queue, ttl=0.001).wait(60)

    def changed(self, action, **options):
        operations = self.client.operations
        return operations.wait(operations.start(action, **options).id, 60).changed

    def test_a_retry_runs_a_delayed_task_only_if_its_state_is_named(self):
        self.dead_letters(2)
        delayed = self.client.enqueue("later", queue=self.queue, delay="30d")
        count = self.client.operations.count("retry", queue=self.queue)
        self.assertEqual((count.matched, count.complete, count.states), (2, True, {"dead_letter": 2}))
        self.assertEqual({(t.kind, t.values_omitted) for t in count.examples}, {("expired", True)})
        self.assertEqual([self.changed("retry", queue=self.queue, request_id="once") for _ in range(2)], [2, 2])
        self.assertEqual(delayed.state(), "scheduled")
        self.assertEqual((self.changed("retry", queue=self.queue, states="scheduled"), delayed.state()), (1, "pending"))

    def test_a_guarded_retry_skips_a_task_whose_dependency_failed(self):
        graph = Graph().add("charge", NewTask("charge"), queue=self.queue, ttl=0.001)
        graph.add("ship", NewTask("ship"), queue=self.queue, after=["charge"])
        ship = self.client.workflows.enqueue(graph).task_ids["ship"]
        self.assertEqual(self.client.wait(ship, 60).reason, "dependency_failed")

        operations, selection = self.client.operations, {"queue": self.queue, "kind": "ship"}
        self.assertEqual(operations.count("retry", **selection).dependency_failed, 1)
        done = operations.wait(operations.start("retry", **selection).id, 60)
        self.assertEqual((done.matched, done.changed, done.dependency_failed), (1, 0, 1))

    def test_all_queues_are_covered_only_on_request(self):
        self.client.enqueue_many([NewTask(kind, None, {"queue": queue}) for queue in "abc" for kind in ("old", "new")])
        self.assertEqual([self.changed("delete", kind="old", **scope) for scope in ({"queue": "a"}, {"all_queues": True})], [1, 2])
        self.assertEqual(self.client.operations.count("cancel", all_queues=True, where='kind == "new"').matched, 3)

    def test_a_canary_waits_until_it_is_aborted(self):
        self.dead_letters(3)
        operations = self.client.operations
        for canary, want in ((True, [300, 10]), (Canary("1h", 0), [3600, 0])):
            started = operations.start("retry", queue=self.queue, canary=canary, rate=50, name="trial")
            sent = self.client.call("GET", f"/v1/operations/{started.id}")["operation"]
            self.assertEqual((list(sent["canary"].values()), sent["rate"], started.name), (want, 50, "trial"))
            self.assertRaises(TimeoutError, operations.wait, started.id, 0.05)
            operations.abort(started.id)
            self.assertEqual(operations.wait(started.id).state, "aborted")
            self.assertRaises(StateError, operations.abort, started.id)

    def test_a_failure_names_its_task(self):
        receipt, operations = self.client.enqueue("job", {"pattern": "x" * 5000}, queue=self.queue), self.client.operations
        operation = operations.wait(operations.start("cancel", queue=self.queue, where="kind.matches(payload.pattern)").id, 60)
        self.assertEqual((operation.failed, [e.task_id for e in operation.errors if e.message]), (1, [receipt.id]))


class Callbacks(unittest.TestCase):
    def test_the_copy_of_a_callback_names_its_batch_in_memory(self):
        @rowlock.task(kind="names_its_batch")
        def callback() -> str:
            return rowlock.current_task().callback_of

        with rowlock.testing.memory() as tasks:
            batch_id = tasks.client.batches.enqueue(NewBatch(on_complete=callback.new()), []).batch_id
            tasks.run()
            [copy] = tasks.client.retry(tasks.client.batches.get(batch_id).on_complete.task_id, unfinished_only=False)
            self.assertEqual(tasks.client.result(copy.new_id), batch_id)
