"""The Python program of the features benchmark; see sdkProgram in bench/run/features_program.go."""

import asyncio
import os
import sys
import threading
from collections.abc import Callable
from typing import Any

import psycopg

from rowlock import Graph, NewBatch, NewTask, Worker, current_task, default_client, outbox, steps, task

client = default_client()


def _numbers(size: int) -> range:
    return range(1, size + 1)


@task
def add(n: int) -> int:
    """Return a number plus the results of the task's parents."""
    return n + sum(int(parent.decode()) for parent in current_task().parents)


@task
def run_steps(size: int) -> int:
    """Run steps in sequence."""
    return sum(steps.run(str(n), abs, n) for n in _numbers(size))


@task
def spawn_children(size: int) -> int:
    """Spawn children, and wait for all."""
    return sum(steps.all(steps.spawn_many({str(n): add.new(n) for n in _numbers(size)}, into=int)))


@task
def echo(items: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the payload."""
    return items


def _workflows(size: int, _queue: str) -> int:
    graph = Graph("chain")
    for n in _numbers(size):
        graph.add(str(n), add.new(n), after=[str(n - 1)] if n > 1 else [])
    return int(client.result(client.workflows.enqueue(graph).task_ids[str(size)]))


def _batches(size: int, _queue: str) -> int:
    batch = client.batches.enqueue(NewBatch(), map(add.new, _numbers(size)))
    client.batches.wait(batch.batch_id)
    results: list[int] = [t.decode_result() for t in client.list(batch_id=batch.batch_id, states="completed")]
    return sum(results)


async def _waits(size: int) -> int:
    receipts = await client.aenqueue_many(map(add.options(delay=0.1).new, _numbers(size)))
    return sum(await asyncio.gather(*(receipt.aresult() for receipt in receipts)))


def _loads(size: int, queue: str) -> int:
    client.enqueue_many(NewTask("add", n, {"queue": queue}) for n in _numbers(size))
    return 0


def _outbox(size: int, _queue: str) -> int:
    with psycopg.connect(os.environ["BENCH_DATABASE"]) as db, db.transaction():
        for n in _numbers(size):
            outbox.enqueue(db, NewTask("add", n))
    return 0


def _large(size: int, _queue: str) -> int:
    items = [{"id": n, "name": "an item of an order", "price": 9.5} for n in _numbers(size)]
    return sum(item["id"] for item in echo.enqueue(items).result())


ROUTINES: dict[str, Callable[[int, str], int]] = {
    "workflows": _workflows,
    "batches": _batches,
    "steps": lambda size, _: run_steps.enqueue(size).result(),
    "children": lambda size, _: spawn_children.enqueue(size).result(),
    "waits": lambda size, _: asyncio.run(_waits(size)),
    "lists": lambda _, queue: sum(int(t.payload) for t in client.list(queue=queue)),
    "loads": _loads,
    "outbox": _outbox,
    "large": _large,
}

if __name__ == "__main__":
    threading.Thread(target=Worker([add, run_steps, spawn_children, echo], concurrency=16).run, daemon=True).start()
    for line in sys.stdin:
        routine, size, queue = line.split()
        print("sum", ROUTINES[routine](int(size), queue), flush=True)  # noqa: T201
