"""The work of `testing.memory` and of eager mode is linear in the number of tasks. These tests count the lines that run."""

import logging
import os
import sys
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

import rowlock
from rowlock import Client, Graph, NewBatch, _eager, current_task, steps, task, testing

MODEL = ("rowlock._memory", "rowlock._eager", "rowlock.testing")


@task
def unit(failures: int = 0, more: int = 0) -> int:
    if current_task().attempt <= failures:
        raise ValueError("not yet")
    if more:
        unit.enqueue(more=more - 1)
    return 1


@task
def nap(seconds: int) -> None:
    steps.sleep("nap", seconds)


@task
def approval() -> None:
    steps.signal("approved").result()


@task
def fan_out(count: int) -> int:
    return sum(steps.all(steps.spawn_many({f"unit/{i}": unit.new() for i in range(count)})))


@task
def crawl(count: int) -> int:
    waiting = steps.spawn_many({f"unit/{i}": unit.new() for i in range(count)})
    for seen in range(count):
        waiting.remove(steps.first(f"next/{seen}", waiting, keep=True))
    return count - len(waiting)


def each(options: Callable[[int], dict[str, Any]], failures: int = 0) -> Callable[[Client, int], object]:
    return lambda _, n: [unit.options(**options(i)).enqueue(failures) for i in range(n)]


def chain(_: Client, n: int) -> None:
    last = unit.enqueue()
    for _i in range(n):
        last = unit.options(depends_on=last.id).enqueue()


def workflow(client: Client, n: int) -> None:
    graph = Graph().add("0", unit.new())
    for i in range(n):
        graph.add(str(i + 1), unit.new(), after=str(i))
    client.workflows.enqueue(graph)


SHAPES: dict[str, Callable[[Client, int], object]] = {
    "plain": each(lambda _: {}),
    "delays": each(lambda i: {"delay": 60 + i, "ttl": "1d", "give_up_after": "2d"}),
    "priorities and fair keys": each(lambda i: {"priority": i % 10, "fair_key": str(i)}),
    "an ordered key with retries": each(lambda i: {"ordered": "key", "priority": i % 10}, failures=1),
    "a singleton key": each(lambda _: {"singleton": "key"}),
    "unique keys": each(lambda i: {"unique": str(i)}),
    "dependencies": chain,
    "a workflow": workflow,
    "a batch": lambda c, n: c.batches.enqueue(NewBatch(on_death=unit.new()), [unit.new() for _ in range(n)]),
    "children": lambda _, n: fan_out.enqueue(n).result(),
    "a task that enqueues the next": lambda _, n: unit.enqueue(more=n),
    "sleeps": lambda _, n: [nap.enqueue(60 + i) for i in range(n)],
    "signals": lambda c, n: [c.signal(r.id, "approved") for r in [approval.enqueue() for _ in range(n)]],
    "waits": lambda _, n: [r.result() for r in [unit.enqueue() for _ in range(n)]],
    "a list": lambda c, n: ([unit.enqueue() for _ in range(n)], list(c.list())),
}


def beside_held_tasks(tasks: testing.Memory, n: int) -> None:
    tasks.client.queues.hold("held", whole_queue=True)
    for i in range(n):
        unit.options(queue="held", fair_key=str(i)).enqueue()
    unit.enqueue(more=n)
    assert tasks.run(delayed=True) == n + 1
    for _ in range(n):
        unit.enqueue()
        assert tasks.run() == 1
    tasks.client.queues.lift("held", whole_queue=True)
    assert tasks.run() == n


def held_keys(tasks: testing.Memory, n: int) -> None:
    for i in range(n):
        tasks.client.queues.hold("default", fair_key=str(i), duration=60 + i)
        unit.options(fair_key=str(i)).enqueue()
    for i in range(0, n, 2):
        tasks.client.queues.lift("default", fair_key=str(i))
        assert tasks.run() == 1
    assert tasks.run(delayed=True) == n // 2


def ticks(tasks: testing.Memory, n: int) -> None:
    tasks.client.schedules.put("tick", "@hourly", unit.new())
    for _ in range(n):
        tasks.client.schedules.trigger("tick")
        assert tasks.run() == 1


def in_memory(shape: Callable[[Client, int], object], n: int) -> None:
    with testing.memory() as tasks:
        shape(tasks.client, n)
        tasks.run(delayed=True)
        assert {t.state for t in tasks.enqueued()} == {"completed"}


def eagerly(shape: Callable[[Client, int], object], n: int) -> None:
    with mock.patch.dict(os.environ, ROWLOCK_EAGER="1"), _eager.isolated():
        shape(rowlock.default_client(), n)


def lines_of(run: Callable[..., None], *args: object) -> int:
    """Return how many lines of the model of the servers a call runs."""
    count = 0

    def on_line(*_: object) -> Any:
        nonlocal count
        count += 1
        return on_line

    before = sys.gettrace()
    sys.settrace(lambda frame, *_: on_line if frame.f_globals.get("__name__", "").startswith(MODEL) else None)
    try:
        run(*args)
    finally:
        sys.settrace(before)
    return count


class Scale(unittest.TestCase):
    def setUp(self) -> None:
        logging.disable(logging.CRITICAL)
        self.addCleanup(logging.disable, logging.NOTSET)

    def test_four_times_the_tasks_take_four_times_the_work(self) -> None:
        for run in (in_memory, eagerly):
            for name, shape in SHAPES.items():
                with self.subTest(run=run.__name__, shape=name):
                    self.assertLess(lines_of(run, shape, 120) / lines_of(run, shape, 30), 4.2)

    def test_held_tasks_and_past_ticks_are_not_looked_at(self) -> None:
        def lines(scenario: Callable[[testing.Memory, int], None], n: int) -> int:
            with testing.memory() as tasks:
                return lines_of(scenario, tasks, n)

        for scenario in (beside_held_tasks, held_keys, ticks):
            with self.subTest(scenario=scenario.__name__):
                self.assertLess(lines(scenario, 160) / lines(scenario, 40), 4.2)

    def test_a_thousand_children_as_they_finish(self) -> None:
        self.assertEqual(testing.run(crawl.new(1000)).result, b"1000")
