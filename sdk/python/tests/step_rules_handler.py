"""Interprets the handlers of sdk/conformance/steps, with threads and with asyncio."""

from __future__ import annotations

import asyncio
import contextvars
import secrets
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from rowlock import NewTask, Permanent, current_task, steps

Op = dict[str, Any]
DELAYS = [0.02]


class ProviderError(Exception):
    def __init__(self, *, code: str) -> None:
        super().__init__(f"the provider says {code}")
        self.code = code


class FatalError(ProviderError, Permanent):
    pass


def code_of(e: BaseException) -> str:
    if members := getattr(e, "exceptions", None):
        return code_of(members[0])
    if isinstance(e, steps.TaskCancelled):
        return "cancelled"
    if isinstance(e, ProviderError) or (isinstance(e, steps.StepFailed) and "error_type" in vars(e)):
        return e.code
    if isinstance(e, (steps.StepTimeout, steps.SignalTimeout)):
        return "timeout"
    if isinstance(e, steps.ChildFailed):
        return "child"
    return "lost" if isinstance(e, steps.StepFailed) else "other"


@dataclass
class Attempt:
    """What both interpreters share."""

    ledger: str
    suffix: str
    started: int
    actor: str = field(default_factory=lambda: secrets.token_hex(3))
    handles: dict[str, steps.Handle[Any]] = field(default_factory=dict)
    statuses: dict[str, steps.Cursor[Any]] = field(default_factory=dict)

    def note(self, *words: str) -> None:
        with open(self.ledger, "a") as f:
            f.write(" ".join((self.actor, *words, "\n")))

    def count(self, words: str) -> int:
        return Path(self.ledger).read_text().count(f" {words} ")

    def label(self, op: Op) -> str:
        return str(op.get("name") or ",".join(op["of"])) + self.suffix

    def delays(self, op: Op) -> Iterator[float]:
        while "after" in op and not self.count(op["after"]):
            yield 0.02
        if "ms" in op:
            yield op["ms"] / 1000

    def call(self, op: Op) -> tuple[int, str, Op]:
        """Start an effect. Return the number of the call, its outcome and how long it takes."""
        n = self.count(f"call {self.label(op)}") + 1
        self.note("call", self.label(op), steps.idempotency_key(op.get("key_name") or op["name"]))
        outcome = dict(enumerate(op.get("calls", ()), 1)).get(n, "ok")
        return n, outcome, {"ms": 60_000} if outcome == "hang" else op

    def respond(self, op: Op, n: int, outcome: str) -> str:
        if outcome == "ok":
            self.note("ok", self.label(op))
            return str(n) + "." * int(op.get("size", 0))
        if outcome != "hang":
            self.note("fail", self.label(op), outcome)
        raise (FatalError if outcome == "fatal" else ProviderError)(code=outcome)

    @contextmanager
    def noting_errors(self, op: Op) -> Iterator[None]:
        try:
            yield
        except Exception as e:
            self.note("threw", self.label(op), code_of(e))
            raise

    def got(self, op: Op, value: Any) -> list[Op]:
        """Note the value of an op, and return the ops that it selects."""
        if op["op"] in ("timer", "message", "spawn", "candidate"):
            self.handles[op["name"]], value = value, None
        value = value.name if op["op"] == "race" else ",".join(value) if op["op"] == "await" else value
        if op["op"] in ("patched", "now"):
            value = str(value).lower() if op["op"] == "patched" else str(round(value.timestamp() * 1000))
        if op["op"] not in ("timer", "message", "candidate"):
            self.note("got", self.label(op), (value or "-").rstrip("."))
        return list(op.get("then", {}).get(value, ()))

    def deployed(self, op: Op) -> list[Op]:
        """Return the ops of the version that is deployed."""
        return list(op.get("then", {}).get("new" if "note deploy" in Path(self.ledger).read_text() else "old", ()))

    def arguments(self, op: Op) -> tuple[str, tuple[Any, ...], dict[str, Any]]:
        """Return the sync function of `steps` for an op other than a step, and its arguments."""
        name, seconds, timeout = op.get("name"), op.get("ms", 0) / 1000, timeout_of(op)
        due, handles = self.started / 1000 + seconds, [self.handles[h] for h in op.get("of", ())]
        child = {"ledger": self.ledger, "task": self.label(op), "suffix": self.suffix, "started": self.started, "do": op.get("do")}
        calls: dict[str, tuple[str, tuple[Any, ...], dict[str, Any]]] = {
            "sleep": ("sleep", (name, seconds), {}),
            "date": ("sleep_until", (name, datetime.fromtimestamp(due, timezone.utc)), {}),
            "difference": ("sleep", (name, due - time.time()), {}),
            "receive": ("receive", (name, op.get("mailbox", name), timeout), {}),
            "timer": ("timer", (name, seconds), {}),
            "message": ("signal", (name, timeout), {"mailbox": op.get("mailbox", "")}),
            "spawn": ("spawn", (name, NewTask("job", child, {"backoff": DELAYS})), {}),
            "patched": ("patched", (name,), {}),
            "now": ("now", (name,), {}),
            "await": ("all", (handles,), {}),
            "race": ("first", (name, handles), {"keep": op.get("keep", False)}),
        }
        return calls[op.get("until") or op["op"]]


def timeout_of(op: Op) -> float | None:
    return op["timeout"] / 1000 if "timeout" in op else None


def step_options(op: Op) -> dict[str, Any]:
    options = {"max_attempts": op.get("attempts"), "backoff": [op["backoff"] / 1000] if "backoff" in op else None}
    return {"timeout": timeout_of(op), "final": ProviderError if op.get("final") else (), **options}


class Sync(Attempt):
    def block(self, ops: list[Op]) -> None:
        for op in ops:
            getattr(self, f"run_{op['op']}", self.durable)(op)

    def durable(self, op: Op) -> None:
        value: Any
        with self.noting_errors(op):
            if op["op"] == "step":
                value = steps.run(op["name"], self.effect, op, **step_options(op))
            elif op["op"] == "candidate":
                value = steps.candidate(op["name"], self.effect, op)
            else:
                function, args, options = self.arguments(op)
                value = getattr(steps, function)(*args, **options)
        self.block(self.got(op, value))

    def effect(self, op: Op) -> str:
        n, outcome, duration = self.call(op)
        self.run_pause(duration)
        return self.respond(op, n, outcome)

    def run_pause(self, op: Op) -> None:
        for seconds in self.delays(op):
            current_task().sleep(seconds)

    def run_try(self, op: Op) -> None:
        try:
            self.block(op["do"])
        except Exception as e:
            if code_of(e) not in op.get("catch", ()):
                raise
            self.block(op.get("handle", []))
            if op.get("rethrow"):
                raise
        finally:
            self.block(op.get("finally", []))

    def run_parallel(self, op: Op) -> None:
        """Threads cannot be cancelled, so even a group that fails fast waits for them when it leaves the pool."""
        with ThreadPoolExecutor(op.get("limit", len(op["branches"]))) as pool:
            futures = [pool.submit(contextvars.copy_context().run, self.block, branch) for branch in op["branches"]]
            for future in as_completed(futures) if op.get("fail_fast") else ():
                future.result()
        for future in futures:
            future.result()

    def run_any(self, op: Op) -> None:
        pool = ThreadPoolExecutor(len(op["branches"]))
        futures = {pool.submit(contextvars.copy_context().run, self.block, branch): branch[0] for branch in op["branches"]}
        pool.shutdown(wait=False)
        (first := next(as_completed(futures))).result()
        self.block(self.got(op, futures[first]["name"]))
        for future in [f for f, branch in futures.items() if branch["op"] == "step"]:
            future.result()

    def run_version(self, op: Op) -> None:
        self.block(self.deployed(op))

    def run_status(self, op: Op) -> None:
        if op["name"] not in self.statuses:
            self.statuses[op["name"]] = steps.checkpoint(op["name"], "")
        self.statuses[op["name"]].save(op["value"])

    def run_shield(self, op: Op) -> None:
        with steps.shield():
            self.block(op["do"])

    def run_loop(self, op: Op) -> None:
        n = steps.checkpoint(op["name"], 0)
        while n.value < op["times"]:
            replace(self, suffix=f"#{n.value}").block(op["do"])
            n.save(n.value + 1, forget=op["name"] + "/")


class Async(Attempt):
    async def block(self, ops: list[Op]) -> None:
        for op in ops:
            await getattr(self, f"run_{op['op']}", self.durable)(op)

    async def durable(self, op: Op) -> None:
        value: Any
        with self.noting_errors(op):
            if op["op"] == "step":
                value = await steps.arun(op["name"], self.effect, op, **step_options(op))
            elif op["op"] == "candidate":
                value = await steps.acandidate(op["name"], self.effect, op)
            else:
                function, args, options = self.arguments(op)
                value = await getattr(steps, f"a{function}")(*args, **options)
        await self.block(self.got(op, value))

    async def effect(self, op: Op) -> str:
        n, outcome, duration = self.call(op)
        await self.run_pause(duration)
        return self.respond(op, n, outcome)

    async def run_pause(self, op: Op) -> None:
        for seconds in self.delays(op):
            await asyncio.sleep(seconds)

    async def run_try(self, op: Op) -> None:
        try:
            await self.block(op["do"])
        except Exception as e:
            if code_of(e) not in op.get("catch", ()):
                raise
            await self.block(op.get("handle", []))
            if op.get("rethrow"):
                raise
        finally:
            await self.block(op.get("finally", []))

    async def run_parallel(self, op: Op) -> None:
        slots = asyncio.Semaphore(op.get("limit", len(op["branches"])))

        async def limited(branch: list[Op]) -> None:
            async with slots:
                await self.block(branch)

        if not op.get("fail_fast"):
            for result in await asyncio.gather(*map(limited, op["branches"]), return_exceptions=True):
                if isinstance(result, BaseException):
                    raise result
        elif sys.version_info >= (3, 11):
            async with asyncio.TaskGroup() as group:
                for branch in op["branches"]:
                    group.create_task(limited(branch))
        else:
            raise Permanent("TaskGroup requires Python 3.11")

    async def run_any(self, op: Op) -> None:
        tasks = {asyncio.create_task(self.block(branch)): branch[0] for branch in op["branches"]}
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        (first := done.pop()).result()
        await self.block(self.got(op, tasks[first]["name"]))
        for task in [t for t, branch in tasks.items() if branch["op"] == "step"]:
            await task

    async def run_version(self, op: Op) -> None:
        await self.block(self.deployed(op))

    async def run_status(self, op: Op) -> None:
        if op["name"] not in self.statuses:
            self.statuses[op["name"]] = await steps.acheckpoint(op["name"], "")
        await self.statuses[op["name"]].asave(op["value"])

    async def run_shield(self, op: Op) -> None:
        with steps.shield():
            await self.block(op["do"])

    async def run_loop(self, op: Op) -> None:
        n = await steps.acheckpoint(op["name"], 0)
        while n.value < op["times"]:
            await replace(self, suffix=f"#{n.value}").block(op["do"])
            await n.asave(n.value + 1, forget=op["name"] + "/")


def handle(ledger: str, task: str, suffix: str, started: int, do: list[Op]) -> str:
    attempt = Sync(ledger, suffix, started)
    attempt.note("begin", task)
    attempt.block(do)
    return "done"


async def ahandle(ledger: str, task: str, suffix: str, started: int, do: list[Op]) -> str:
    attempt = Async(ledger, suffix, started)
    attempt.note("begin", task)
    await attempt.block(do)
    return "done"
