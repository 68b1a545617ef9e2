"""The changes of docs/guides/changing-steps.md, deployed and rolled back while an order is stopped at each of its points."""

from __future__ import annotations

import logging
import threading
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import product
from unittest import mock

from rowlock import Task, Worker, current_task, steps
from tests.command import CommandTest

CHANGES = ("add", "remove", "rename", "retype")
ROLLOUTS = (("old", "new"), ("new", "old"), ("old", "new", "old"), ("new", "old", "new"))
STEPS = ("reserve", "charge", "pack", "ship", "notify")
POINTS = (*(f"{when} {step}" for step in STEPS for when in ("before", "inside", "after")), "in cooling-off", "in pickup")
CHARGES = ("charge", "payment", "charge-v2")
LONGEST = 180  # seconds for all orders


def order(change):
    """Yield the calls of a version of the handler: the function of `steps`, the name, and for a step its key's name and value."""
    yield "run", "reserve", "reserve", None
    if change == "add" and (yield "patched", "fraud-check"):
        yield "run", "fraud-check", "fraud-check", None
    if change == "rename" and (yield "patched", "payment"):
        charge = yield "run", "payment", "charge", "ch_1"
    elif change == "retype" and (yield "patched", "receipt"):
        charge = (yield "run", "charge-v2", "charge", {"id": "ch_1"})["id"]
    else:
        charge = yield "run", "charge", "charge", "ch_1"
    yield "sleep", "cooling-off"
    if not (change == "remove" and (yield "patched", "no-pack")):
        yield "run", "pack", "pack", None
    yield "wait", "pickup"
    yield "run", "ship", "ship", None
    return (yield "run", "notify", "notify", charge)


class Killed(BaseException):
    pass


@dataclass
class Run:
    """One order. Its first version stops at `point`, and a second that is not the last stops after one more step."""

    change: str
    versions: tuple[str, ...]
    point: str
    mode: str
    id: str = ""
    stage: int = 0
    calls: list[tuple[int, str, str]] = field(default_factory=list, repr=False)
    """The stage, name and idempotency key of each call of a step's function."""
    recorded: dict[str, int] = field(default_factory=dict, repr=False)
    """The stage in which each step first returned."""
    repeated: list[str] = field(default_factory=list, repr=False)

    def passing(self, client, when, name):
        """Lose the lease, as a killed worker does, if the run must stop here. The task then waits for the next stage."""
        if self.stage == 0:
            stops = self.point == f"{when} {'charge' if name in CHARGES else name}"
        else:
            stops = self.stage < len(self.versions) - 1 and when == "after" and self.recorded[name] == self.stage
        if stops:
            task = current_task()
            client.call("POST", f"/v1/tasks/{task.id}:snooze", {"token": str(task.token), "delay_seconds": 3600})
            raise Killed

    def effect(self, client, name, key, value):
        self.calls.append((self.stage, name, key))
        self.repeated += [name] * (name in self.recorded)
        self.passing(client, "inside", name)
        return value

    def arguments(self, client, function, name, key_name="", value=None):
        if function == "run":
            self.passing(client, "before", name)
            return name, self.effect, client, name, steps.idempotency_key(key_name), value
        return (name, 3600 if self.point == "in cooling-off" else 0) if function == "sleep" else (name,)

    def returned(self, client, function, name, *_):
        if function == "run":
            self.recorded.setdefault(name, self.stage)
            self.passing(client, "after", name)


class Deploys(CommandTest):
    def handlers(self, version):
        def calls_of(run):
            return order(run.change if version == "new" else "")

        def blocking(index: int):
            run, value = self.runs[index], None
            calls = calls_of(run)
            while True:
                try:
                    call = calls.send(value)
                except StopIteration as end:
                    return end.value
                value = getattr(steps, call[0])(*run.arguments(self.client, *call))
                run.returned(self.client, *call)

        async def concurrent(index: int):
            run, value = self.runs[index], None
            calls = calls_of(run)
            while True:
                try:
                    call = calls.send(value)
                except StopIteration as end:
                    return end.value
                function = steps.await_signal if call[0] == "wait" else getattr(steps, f"a{call[0]}")
                value = await function(*run.arguments(self.client, *call))
                run.returned(self.client, *call)

        return [Task(blocking, "sync"), Task(concurrent, "async")]

    def run_stage(self, stage):
        """Run an old and a new worker side by side until every order has stopped. Each rollout has its own queue."""
        with ExitStack() as stack:
            for version in ("old", "new"):
                queues = ["-".join(r) for r in ROLLOUTS if r[min(stage, len(r) - 1)] == version]
                worker = Worker(self.handlers(version), self.client, queues=queues, concurrency=32, heartbeat_process=False)
                thread = threading.Thread(target=worker.run)
                thread.start()
                stack.callback(thread.join)
                stack.callback(worker.stop)
            until = time.monotonic() + LONGEST
            while next(iter(self.client.list(states=["pending", "running"])), None):
                self.assertLess(time.monotonic(), until, f"stage {stage} does not end")
                time.sleep(0.1)

    def test_no_recorded_step_repeats(self):
        quiet = mock.patch.multiple(logging.getLogger("rowlock.worker"), handlers=[logging.NullHandler()], propagate=False)
        quiet.start()
        self.addCleanup(quiet.stop)
        self.runs = [Run(*case) for case in product(CHANGES, ROLLOUTS, POINTS, ("sync", "async"))]
        kinds = {t.kind: t for t in self.handlers("old")}
        tasks = [kinds[r.mode].options(queue="-".join(r.versions), max_attempts=1).new(i) for i, r in enumerate(self.runs)]
        for run, receipt in zip(self.runs, self.client.enqueue_many(tasks), strict=True):
            run.id = receipt.id
            if run.point != "in pickup":
                self.client.signal(run.id, "pickup")
        by_id = {run.id: run for run in self.runs}
        for stage in range(3):
            for t in list(self.client.list(states=["scheduled", "blocked"])):
                by_id[t.id].stage = stage
                if t.state == "blocked":
                    self.client.signal(t.id, "pickup")
                else:
                    self.client.reschedule(t.id, delay=0)
            self.run_stage(stage)
        for run in self.runs:
            with self.subTest(run):
                self.check(run, self.client.get(run.id))

    def check(self, run, finished):
        self.assertEqual((finished.state, finished.errors), ("completed", []))
        self.assertEqual((finished.decode_result(), run.repeated), ("ch_1", []))
        self.assertEqual([key for _, _, key in run.calls], [f"{run.id}/{'charge' if n in CHARGES else n}" for _, n, _ in run.calls])
        skipped_point = run.change == "remove" and run.versions[0] == "new" and run.point.endswith(" pack")
        self.assertEqual(run.stage == 0, skipped_point, "it has stopped")
        before = {name for name, stage in run.recorded.items() if stage == 0}
        later = [name for stage, name, _ in run.calls if stage > 0]
        if run.versions == ("old", "new"):
            self.assertEqual("fraud-check" in later, run.change == "add" and "charge" not in before)
            self.assertEqual("pack" in later, run.change != "remove" and "pack" not in before)
            self.assertEqual((sum(name in CHARGES for name in later), finished.missed_steps), ("charge" not in before, []))
        elif run.versions == ("new", "old") and not skipped_point:
            # The limit: old code does not know the marker. It charges again, with the same key, and reports the new steps.
            self.assertEqual(("charge" in later, "pack" in later), ("charge" not in before, "pack" not in before))
            self.assertEqual(set(finished.missed_steps), before - set(STEPS))
