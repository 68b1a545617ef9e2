"""Handlers whose step "answer" streams text. A gate is a file, which the test creates once it has read the text so far."""

import asyncio
import contextvars
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from rowlock import Permanent, steps, task


def pass_gate(path: str) -> None:
    while not os.path.exists(path):
        time.sleep(0.01)


def answer(gate: str) -> str:
    for text in ("Grüß ", None, "", "🚣"):
        steps.stream(text)
    pass_gate(gate + "1")
    steps.stream(" again")
    pass_gate(gate + "2")
    return "done"


async def async_answer(gate: str) -> str:
    steps.stream("Grüß 🚣")
    await asyncio.to_thread(pass_gate, gate + "1")
    steps.stream(" again")
    await asyncio.to_thread(pass_gate, gate + "2")
    return "done"


def pooled_answer(gate: str) -> str:
    with ThreadPoolExecutor() as pool:
        return pool.submit(contextvars.copy_context().run, answer, gate).result()


@task
def blocking(gate: str, how: str = "plain") -> None:
    steps.stream("outside a step")
    if how == "candidate":
        steps.candidate("answer", answer, gate).result()
    else:
        steps.run("answer", pooled_answer if how == "pool" else answer, gate, timeout="1h" if how == "timeout" else None)


@task
async def asynchronous(gate: str, how: str) -> None:
    await steps.arun("answer", async_answer if how == "plain" else lambda gate: asyncio.to_thread(answer, gate), gate)


@task(backoff=[0.001])
def flaky(gate: str) -> None:
    def call() -> str:
        if os.path.exists(gate + "0"):
            return answer(gate)
        steps.stream("wrong")
        pass_gate(gate + "0")
        raise ConnectionError("503")

    steps.run("answer", call)


@task
def turns(gate: str) -> None:
    """Stream in the second iteration of a name."""
    turn = steps.checkpoint("turn", 0)
    if turn.value == 0:
        steps.run("answer", str)
        turn.save(1, forget="answer")
    steps.run("answer", answer, gate)


@task
def overdue(gate: str) -> None:
    """An abandoned function writes before the next step does."""
    abandoned, written = threading.Event(), threading.Event()

    def slow() -> None:
        abandoned.wait()
        steps.stream("late")
        written.set()

    with suppress(steps.StepFailed):
        steps.run("slow", slow, timeout=0.01, max_attempts=1)
    abandoned.set()
    written.wait()
    steps.run("answer", answer, gate)


@task
def verbose(gate: str) -> None:
    def call() -> None:
        for _ in range(4):
            steps.stream("€" * 100_000)
        steps.stream("x")  # it would fit
        pass_gate(gate + "1")

    steps.run("answer", call)


@task(max_attempts=1)
def ends(how: str) -> None:
    def call() -> str:
        if how == "step_failed":
            raise Permanent("refused")
        return "x" * 1000

    if how != "task_ended":
        steps.run("answer", call)
