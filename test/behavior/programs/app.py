"""A Python application. `app.py NAME` prints what the function of that name observed."""
# ruff: noqa: D103, T201

from __future__ import annotations

import atexit
import fcntl
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, NewType

import rowlock
from rowlock import current_task, steps, task

if TYPE_CHECKING:
    from fractions import Fraction

UserId = NewType("UserId", int)
generator = random.Random()
scratch = tempfile.mkdtemp(dir=".")
atexit.register(shutil.rmtree, scratch, ignore_errors=True)


def note(file: str, value: object) -> None:
    with open(file, "a") as output:
        print(value, file=output)


def notes(file: str) -> list[str]:
    return Path(file).read_text().splitlines() if os.path.exists(file) else []


@task(max_attempts=2, backoff=[0.01])
def order(outcome: str, price: Decimal) -> Decimal:
    note(outcome, f"{current_task().attempt} {price!r}")
    if outcome == "permanent":
        raise rowlock.Permanent("no such account")
    if outcome == "snooze" and len(notes(outcome)) == 1:
        raise rowlock.Snooze(0.01)
    if outcome == "error":
        raise ValueError("declined")
    return price * 2


def outcomes() -> object:
    receipts = {name: order.enqueue(name, Decimal("1.50")) for name in ("success", "error", "permanent", "snooze")}
    seen = {name: {"state": receipt.wait(120).state, "calls": notes(name)} for name, receipt in receipts.items()}
    return {**seen, "result": repr(receipts["success"].result(120))}


@task(max_attempts=2, backoff=[0.01])
def refund() -> None:
    steps.run("ask", note, "refund", "ask")
    steps.run("pay", note, "refund", f"pay {steps.wait('approval')}")
    raise ValueError("failed after the steps")


def durable_steps() -> object:
    receipt = refund.enqueue()
    rowlock.default_client().signal(receipt.id, "approval", "ada")
    return {"state": receipt.wait(120).state, "effects": notes("refund")}


@task(max_attempts=1)
def erase(user: UserId) -> None:
    note("erase", user)


@task(max_attempts=1)
def charge(count: int, discount: Fraction | None = None) -> None:
    note("charge", count)


def invalid_arguments() -> object:
    calls: dict[str, Any] = {"erase": {"user": None}, "charge": {"count": "two"}}
    for kind, arguments in calls.items():
        rowlock.default_client().enqueue(kind, arguments, max_attempts=1).wait(120)
    return {f"{kind}_ran": bool(notes(kind)) for kind in calls}


@task
def voucher() -> tuple[int, bool]:
    return generator.getrandbits(48), os.path.isdir(scratch)


def recycling() -> object:
    codes, directories = zip(*(voucher.enqueue().result(120) for _ in range(4)), strict=True)
    return {"codes_differ": len(set(codes)) == len(codes), "directory_exists": all(directories)}


@task(timeout=2, max_attempts=1)
def send_invoices() -> None:
    failures = []
    with open("working", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        while True:
            try:
                time.sleep(0.1)
            except Exception as error:
                failures.append(error)


def timeout() -> object:
    """Report whether a handler still works when a retry with a backoff of 10 s would start."""
    send_invoices.enqueue().wait(120)
    return {"still_working": subprocess.call(["flock", "--wait", "10", "working", "true"]) != 0}


def own_signal_handler() -> object:
    @task(queue="signals")
    def terminate() -> None:
        os.kill(os.getpid(), signal.SIGTERM)

    signal.signal(signal.SIGTERM, lambda *_: note("signals", "SIGTERM"))
    receipt = terminate.enqueue()
    rowlock.Worker([terminate]).run()
    return {"state": receipt.wait(120).state, "handler_called": bool(notes("signals"))}


def baggage() -> object:
    from opentelemetry.baggage import set_baggage
    from opentelemetry.context import attach

    attach(set_baggage("customer", "lovelace"))
    receipt = rowlock.default_client().enqueue("note", {}, queue="encrypted")
    stored = subprocess.check_output(["curl", "-sf", f"{os.environ['ROWLOCK_URL']}/v1/tasks/{receipt.id}"])
    return {"readable_without_keys": b"lovelace" in stored}


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]]()))
