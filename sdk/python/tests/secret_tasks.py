"""Handlers that raise their arguments. Some note what they catch in the file `caught`."""

from __future__ import annotations

from dataclasses import make_dataclass
from pathlib import Path

from rowlock import Permanent, RetryAfter, StepFailed, combine, steps, task


def look_up(secret: str) -> str:
    raise KeyError(secret)


@task
def unexpected(secret: str) -> None:
    look_up(secret)


@task
async def awaited(secret: str) -> None:
    look_up(secret)


@task
def chosen(secret: str) -> None:
    raise Permanent("Your card has expired") from KeyError(secret)


@task
def later(secret: str) -> None:
    raise RetryAfter(1, "the bank is closed") from KeyError(secret)


@task
def caused(secret: str) -> None:
    raise Permanent from KeyError(secret)


@task
def passed(secret: str) -> None:
    raise Permanent(KeyError(secret))


@task(retry_on=lambda e: e.status == 503)
def misjudged(secret: str) -> None:
    look_up(secret)


@task
def mistyped(secret: dict[str, int]) -> None:
    pass


@task
def step(secret: str) -> None:
    steps.run("look up", lambda: look_up(secret), max_attempts=2, backoff=[0.001])


@task
def step_value(secret: str) -> None:
    steps.run("count", lambda: secret, into=int)


@task
def changed_step(secret: str) -> None:
    steps.run("find", lambda: {secret: make_dataclass("Row", ["id"])(1)})


@task
def changed_result(secret: str) -> dict[str, int]:
    return {secret: secret}  # type: ignore[dict-item]


@task
def replayed(secret: str) -> None:
    try:
        steps.run("look up", lambda: look_up(secret))
    except StepFailed as e:
        with Path("caught").open("a") as caught:
            print(e.error_type, e.message, file=caught)
    steps.sleep("pause", 1)


@combine(size=2, wait=60)
def insert(rows: list[str]) -> None:
    raise Permanent(f"duplicate rows {rows}")


@task
def combined(secret: str) -> None:
    insert(secret)
