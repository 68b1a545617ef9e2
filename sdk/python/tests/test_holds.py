"""Holds and the limits of single fair keys, on a server and in memory."""

from __future__ import annotations

import asyncio
import json
import math
import threading
import unittest
from datetime import datetime, timedelta, timezone
from typing import Any
from unittest import mock

import rowlock
from rowlock import Client, InvalidError, NotFoundError, Snooze, Worker, steps, task
from rowlock._worker.dispatcher import Dispatcher
from rowlock.testing import Memory
from tests.command import CommandTest
from tests.conformance import eventually

HOUR = 3600


def refuse(reason: str = "429") -> None:
    raise Snooze(HOUR, hold_key=True, reason=reason)


@task
def in_thread() -> None:
    refuse()


@task
async def in_coroutine() -> None:
    refuse()


@task
def in_step() -> None:
    steps.run("call", refuse, timeout=HOUR)


@task
async def in_async_step() -> None:
    async def call() -> None:
        refuse()

    await steps.arun("call", call)


@task
def succeed() -> str:
    return "done"


HOLDERS = [in_thread, in_coroutine, in_step, in_async_step]


def api_error(status: int, code: int, name: str, reason: str, message: str) -> tuple[int, bytes]:
    return status, json.dumps({"code": code, "status": name, "reason": reason, "message": message}).encode()


class Rules:
    """What a server and the test double have in common."""

    client: Client
    queue: str

    def run_all(self, *tasks: Any) -> None:
        raise NotImplementedError

    def add(self, handler: Any, key: str = "") -> str:
        return self.client.enqueue(handler.new(), queue=self.queue, fair_key=key).id

    def states(self, *ids: str) -> list[tuple[str, int]]:
        return [(t.state, t.attempt) for t in map(self.client.get, ids)]

    def test_a_hold_covers_its_target_until_it_is_lifted(self):
        queues = self.client.queues
        for target, want in (
            ({"fair_key": "acme"}, ["pending", "completed", "completed"]),
            ({"no_fair_key": True}, ["completed", "completed", "pending"]),
            ({"kind": succeed.kind}, ["pending"] * 3),
            ({"kind": "another"}, ["completed"] * 3),
            ({"whole_queue": True}, ["pending"] * 3),
        ):
            with self.subTest(target):
                hold = queues.hold(self.queue, reason="migration", **target)
                self.assertEqual(
                    ({name: getattr(hold, name) for name in target}, hold.reason, hold.until), (target, "migration", None)
                )
                self.assertEqual(queues.holds(self.queue), [hold])
                ids = [self.add(succeed, key) for key in ("acme", "other", "")]
                self.run_all(succeed)
                self.assertEqual([state for state, _ in self.states(*ids)], want)
                self.assertEqual([queues.lift(self.queue, **target) for _ in range(2)], [True, False])
                self.run_all(succeed)
                self.assertEqual(self.states(*ids), [("completed", 1)] * 3)

    def test_a_later_hold_never_shortens_an_earlier_one(self):
        long = self.client.queues.hold(self.queue, fair_key="acme", duration="2h", reason="long")
        self.assertAlmostEqual(long.until, datetime.now(timezone.utc) + timedelta(hours=2), delta=timedelta(minutes=10))
        self.assertEqual(self.client.queues.hold(self.queue, fair_key="acme", duration="1h", reason="short"), long)

    def test_a_missing_or_empty_target_changes_nothing(self):
        queues = self.client.queues
        hold = queues.hold(self.queue, whole_queue=True)
        for target in (
            {}, {"fair_key": None}, {"fair_key": ""}, {"fair_key": 0}, {"kind": ""}, {"whole_queue": False}, {"whole_queue": "no"},
            {"key": "acme"}, {"fair_key": "acme", "kind": "k"}, {"fair_key": "", "whole_queue": True}, {"fair_key": "x" * 129},
        ):  # fmt: skip
            for call in (queues.hold, queues.lift):
                with self.subTest(target), self.assertRaises(InvalidError):
                    call(self.queue, **target)
        for options in ({"duration": 0}, {"duration": -1}, {"reason": "x" * 257}):
            with self.subTest(options), self.assertRaises(InvalidError):
                queues.hold(self.queue, fair_key="acme", **options)
        self.assertEqual(queues.holds(self.queue), [hold])
        self.assertRaises(NotFoundError, queues.lift, "unknown", whole_queue=True)

    def test_a_key_keeps_the_limits_that_a_call_does_not_name(self):
        queues = self.client.queues

        def limits() -> list[tuple[str, int, Any]]:
            return [(k.key, k.max_running, k.rate and k.rate["tasks"]) for k in queues.keys(self.queue, only="limited")]

        queues.set_key_limits(self.queue, ["b", "a"], max_running=2)
        queues.set_key_limits(self.queue, "a", rate={"tasks": 30, "per_seconds": 60})
        self.assertEqual(limits(), [("a", 2, 30), ("b", 2, None)])
        queues.set_key_limits(self.queue, ["a", "b"], max_running=None)
        self.assertEqual(limits(), [("a", 0, 30)])
        queues.set_key_limits(self.queue, "a", rate=None)
        self.assertEqual(limits(), [])
        for key, given in (
            (None, {"max_running": 1}),
            ("", {"max_running": 1}),
            ([], {"rate": None}),
            ("a", {}),
            ("a", {"max_running": -1}),
            ("a", {"rate": {"tasks": 1, "per": 60}}),
            ("a", {"limit": 1}),
        ):
            with self.subTest((key, given)), self.assertRaises(InvalidError):
                queues.set_key_limits(self.queue, key, **given)

    def test_keys_are_listed_by_their_pending_tasks(self):
        for key in ("a", "b", "b", "b", "", ""):
            self.add(succeed, key)

        async def calls() -> Any:
            queues = self.client.queues
            hold = await queues.ahold(self.queue, fair_key="a")
            await queues.aset_key_limits(self.queue, "c", max_running=7)
            listed = [(k.key, k.pending, k.max_running, k.hold) async for k in queues.akeys(self.queue)]
            self.assertEqual(listed, [("b", 3, 0, None), ("", 2, 0, None), ("a", 1, 0, hold), ("c", 0, 7, None)])
            self.assertEqual(await queues.aholds(self.queue), [hold])
            self.assertTrue(await queues.alift(self.queue, fair_key="a"))

        asyncio.run(calls())
        self.assertEqual([(k.key, k.pending) for k in self.client.queues.keys(self.queue, fair_key="unused")], [("unused", 0)])

    def test_a_handler_holds_its_own_key(self):
        first = [self.add(handler, handler.kind) for handler in HOLDERS] + [self.add(in_thread)]
        later = [self.add(succeed, key) for key in (in_thread.kind, "")]
        other = self.add(succeed, "other")
        self.run_all(succeed, *HOLDERS)
        self.assertEqual(self.states(*first, *later, other), [("pending", 0)] * 7 + [("completed", 1)])
        holds = self.client.queues.holds(self.queue)
        want = dict(zip(first, [handler.kind for handler in HOLDERS] + [None], strict=True))
        self.assertEqual({h.task_id: h.fair_key for h in holds}, want)
        self.assertEqual({h.reason for h in holds}, {"429"})


class InMemory(Rules, unittest.TestCase):
    def setUp(self):
        self.memory = Memory()
        self.client, self.queue = self.memory.client, "sync"

    def run_all(self, *_: Any) -> None:
        self.memory.run()

    def test_time_ends_a_hold(self):
        for finish in (lambda: self.memory.advance("1h") or self.memory.run(), lambda: self.memory.run(delayed=True)):
            self.client.queues.hold(self.queue, fair_key="acme", duration="1h")
            held = self.add(succeed, "acme")
            self.assertEqual((self.memory.run(), finish()), (0, 1))
            self.assertEqual((self.states(held), self.client.queues.holds(self.queue)), ([("completed", 1)], []))

    def test_a_wait_skips_a_hold_only_if_it_has_a_duration(self):
        self.client.queues.hold(self.queue, fair_key="acme", duration="1h")
        self.assertEqual(self.client.result(self.add(succeed, "acme")), "done")
        self.client.queues.hold(self.queue, fair_key="acme")
        self.assertRaisesRegex(RuntimeError, "queues.lift", self.client.result, self.add(succeed, "acme"))

    def test_a_single_attempt_shows_the_hold(self):
        end = rowlock.testing.run(in_step.new())
        self.assertEqual((end.state, end.delay, end.hold_key, end.hold_reason), ("snoozed", HOUR, True, "429"))


class OnAServer(Rules, CommandTest):
    def run_all(self, *tasks: Any, client: Client | None = None) -> None:
        """Run a worker until only held tasks are pending. With `until_empty`, it would wait for those too."""
        worker = Worker(tasks, client or self.client, queues=[self.queue], concurrency=1, prefetch=False, heartbeat_process=False)
        thread = threading.Thread(target=worker.run)
        thread.start()
        try:
            eventually("the worker is ready", worker.ready.is_set)
            eventually("all tasks are held", lambda: (q := self.client.queues.get(self.queue)).pending + q.running == q.held)
        finally:
            worker.stop()
            thread.join()

    def test_a_child_process_holds_its_key(self):
        self.add(in_thread, "acme")
        self.assert_exits(self.worker("--processes", "1", "--max-tasks", "1", target="tests.test_holds"))
        self.assertEqual([h.fair_key for h in self.client.queues.holds(self.queue)], ["acme"])
        self.assertEqual(self.client.queues.get(self.queue).held, 1)

    def test_prefetched_tasks_of_the_key_do_not_start(self):
        self.add(in_thread, "acme")
        same, other = self.add(succeed, "acme"), self.add(succeed, "other")
        worker = Worker([in_thread, succeed], self.client, queues=[self.queue], concurrency=1, heartbeat_process=False)

        def wanted(dispatcher: Any, _room: int) -> int:
            """Lease all three tasks with the first request, and stop when none is left in the worker."""
            if dispatcher._sessions[-1]._requests._seen and not (dispatcher._backlog or dispatcher._running):
                worker.stop()
            return 0 if dispatcher._sessions[-1]._requests._seen else 3

        with mock.patch("rowlock._worker.backlog.MIN_REVIEW", math.inf), mock.patch("rowlock._worker.dispatcher.STALL", math.inf):  # noqa: SIM117
            with mock.patch.object(Dispatcher, "_wanted", wanted):
                worker.run()
        self.assertEqual(self.states(same, other), [("pending", 0), ("completed", 1)])

    def test_any_reason_reaches_the_server(self):
        @task
        def verbose() -> None:
            refuse("\ud800" + "é" * 1000)

        self.add(verbose, "key")
        self.run_all(verbose)
        self.assertEqual([h.reason for h in self.client.queues.holds(self.queue)], ["?" + "é" * 127])

    def test_lists_have_every_page(self):
        keys = [f"{n:03}" for n in range(101)]
        self.client.queues.set_key_limits(self.queue, keys, max_running=1)
        self.assertEqual([k.key for k in self.client.queues.keys(self.queue, only="limited")], keys)
