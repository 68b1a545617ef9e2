"""The rules of sdk/conformance/combine.json, for sync and async functions, in fake time."""

import asyncio
import json
import logging
import queue
import threading
import time
import unittest
from collections import defaultdict
from contextlib import suppress
from functools import partialmethod
from pathlib import Path
from unittest import mock

from rowlock import Permanent, RetryAfter, RunningTask, Snooze, Stopped, _combiner, combine, outcome
from rowlock._combiner import AsyncGroup, Combiner, ThreadGroup
from rowlock._control import control
from rowlock.running import current, now

RULES = json.loads((Path(__file__).parents[2] / "conformance/combine.json").read_text(encoding="utf-8"))["rules"]
ERRORS = {"error": ValueError("bad"), "permanent": Permanent("bad"), "snooze": Snooze(7), "retry_after": RetryAfter(7)}


def describe(error):
    if isinstance(error, (Stopped, asyncio.CancelledError)):
        return "stopped"
    end = outcome.failed(RunningTask(), error)
    if end.state == "snoozed":
        return f"snoozed {end.delay:g}"
    return f"retry after {end.delay:g}" if end.delay else end.state


def result_of(step):
    if "error" in step:
        raise ERRORS[step["error"]]
    return [ERRORS.get(value, value) for value in step["with"]] if "with" in step else None


class Play:
    """Performs the steps of one rule. The subclasses run its members and calls."""

    def setUp(self):
        self.events = queue.SimpleQueue()
        self.now = 0
        self.timers = {}  # the callbacks, with the times at which they are due
        self.members = {}

        def set_timer(group, seconds, callback):
            self.timers[callback] = self.now + round(seconds * 1000)
            group.timer = mock.Mock(cancel=lambda: self.timers.pop(callback, None))

        self.patch(self.group, "set_timer", set_timer)
        self.patch(_combiner, "monotonic", lambda: time.monotonic() + self.now / 1000)
        self.patch(logging.getLogger("rowlock.worker"), "warning", lambda *_, exc_info=None: exc_info or self.events.put("warning"))

    def patch(self, target, name, value):
        patcher = mock.patch.object(target, name, value)
        patcher.start()
        self.addCleanup(patcher.stop)

    def play(self, rule):
        options = {name: rule[name] for name in ("size", "calls") if name in rule}
        if "wait" in rule:
            options["wait"] = rule["wait"] / 1000
        self.submit = combine(**options, key=(lambda item: item[0]) if rule.get("key") else None)(self.call)
        for number, step in enumerate(rule["steps"], 1):
            for item in step.get("add", "").split():
                task = RunningTask(max_attempts=step.get("max_attempts", 25), fair_key=step.get("fair_key", ""))
                task.attempt, task.worker_deaths = step.get("attempt", 1), step.get("worker_deaths", 0)
                control(task).worker.concurrency = rule.get("concurrency", 16)
                if timeout := step.get("timeout"):
                    task.timeout_seconds = timeout / 1000
                    control(task).deadline = now() + (self.now + timeout) / 1000
                self.add(item, task)
            for item in step.get("stop", "").split():
                self.stop(item, "cancelled")
            if name := step.get("return") or step.get("throw"):
                self.ends[name].put_nowait(step)
            self.now += step.get("pass", 0)
            for callback in [callback for callback, due in self.timers.items() if due <= self.now]:
                del self.timers[callback]
                callback()
            got, want = self.observe(step.get("then", []))
            self.assertEqual(sorted(got), sorted(want), f"step {number}")


class Sync(Play, unittest.TestCase):
    group = ThreadGroup

    def setUp(self):
        super().setUp()
        self.ends = defaultdict(queue.SimpleQueue)
        self.moved = threading.Semaphore(0)
        for name in ("join", "leave"):
            self.patch(Combiner, name, self.announcing(getattr(Combiner, name)))

    def announcing(self, method):
        def announce(*arguments):
            try:
                return method(*arguments)
            finally:
                self.moved.release()

        return announce

    def call(self, items):
        self.events.put("call " + " ".join(items))
        return result_of(self.ends[" ".join(items)].get())

    def add(self, item, task):
        def run():
            current.set(task)
            try:
                self.events.put(f"{item}: {self.submit(item) or 'nothing'}")
            except Exception as e:
                self.events.put(f"{item}: {describe(e)}")

        self.members[item] = task
        threading.Thread(target=run, daemon=True).start()
        self.assertTrue(self.moved.acquire(timeout=30))

    def stop(self, item, cause):
        control(self.members[item]).stop(cause)
        self.assertTrue(self.moved.acquire(timeout=30))

    def observe(self, then):
        want = [event for event in then if not event.startswith("abort")]  # a thread cannot be cancelled
        got = []
        with suppress(queue.Empty):
            while True:  # a surplus event that comes later fails the next step
                got.append(self.events.get(timeout=30 if len(got) < len(want) else 0.01))
        return got, want


class Async(Play, unittest.TestCase):
    group = AsyncGroup

    def setUp(self):
        super().setUp()
        self.ends = defaultdict(asyncio.Queue)
        self.loop = asyncio.new_event_loop()

    def tearDown(self):
        while tasks := asyncio.all_tasks(self.loop):
            for ends in self.ends.values():
                ends.put_nowait({})
            for task in tasks:
                task.cancel()
            self.settle()
        self.loop.close()

    def settle(self):
        for _ in range(20):
            self.loop.run_until_complete(asyncio.sleep(0))

    async def call(self, items):
        name = " ".join(items)
        self.events.put(f"call {name}")
        while True:
            try:
                return result_of(await self.ends[name].get())
            except asyncio.CancelledError:
                self.events.put(f"abort {name}")

    def add(self, item, task):
        async def run():
            current.set(task)
            try:
                self.events.put(f"{item}: {await self.submit(item) or 'nothing'}")
            except BaseException as e:
                self.events.put(f"{item}: {describe(e)}")

        control(task).stopping.tell_stop = self.loop.create_task(run()).cancel
        self.members[item] = task
        self.settle()

    def stop(self, item, cause):
        control(self.members[item]).stop(cause)
        self.settle()

    def observe(self, then):
        self.settle()
        return [self.events.get() for _ in range(self.events.qsize())], then


assert RULES
for rule in RULES:
    setattr(Play, f"test {rule['name']}", partialmethod(Play.play, rule))
