"""The arguments that a failure handler gets from the payload of a known task."""

import random
import unittest
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from rowlock import Failure, FailureFunction, NewTask, task, testing


@dataclass
class Order:
    id: int


@dataclass
class Refund:
    id: int


@dataclass
class Line:
    order: int


@dataclass
class Envelope:
    order: Order


WHOLE = {"id": 7}
NAMED = {"id": 99, "order": WHOLE}

# The task's parameters, its payload, the handler's parameters, and its arguments or its error.
LOCATED = [
    ("order: Order", WHOLE, "user: int = 0, order: Order | None = None", [0, Order(7)]),
    ("order: Order", WHOLE, "order: Order | None = None", [Order(7)]),
    ("order: Order", WHOLE, "order", [WHOLE]),
    ("order: Order", WHOLE, "id: int, order: Refund", [7, Refund(7)]),
    ("order: Order", {"id": "x"}, "order: dict", [{"id": "x"}]),
    ("order: Order, gift=False", WHOLE, "gift=False, order=None", [False, WHOLE]),
    ("order: Order | None = None", WHOLE, "order", [WHOLE]),
    ("order: Line", {"order": 7}, "order: Line | None = None", [Line(7)]),
    ("order: Line, gift=False", {"order": 7}, "order: dict", [{"order": 7}]),
    ("order: int", 7, "user=0, order=0", [0, 7]),
    ("id: int, order: Order", NAMED, "order: Order", [Order(7)]),
    ("id: int, order: Order", {"id": 99, "order": {}}, "order: Order", "argument order"),
    ("id: int, order: Order | None = None", {"id": 99}, "order: Order", "argument order is missing"),
    ("**arguments", NAMED, "order: Order", [Order(7)]),
]

# These give the same result if the task is unknown.
INDEPENDENT = [
    ("id: int, order: Order", NAMED, "order: dict", [WHOLE]),
    ("id: int, order: Order", WHOLE, "order: Order", [Order(7)]),
    ("count: int, order: Order", {"count": "x", "order": WHOLE}, "order: Order", [Order(7)]),
    ("order: Order", WHOLE, "renamed: Order", [Order(7)]),
    ("order: Order", WHOLE, "id: int", [7]),
    ("order: Order", WHOLE, "**fields", [WHOLE]),
    ("order: Order", WHOLE, "order: Order, **rest", [Order(7), {}]),
    ("order: Order", {"order": WHOLE, "gift": True}, "order: Order, gift", [Order(7), True]),
    ("order: Line", {"order": 7}, "order: int", [7]),
    ("order: Line", {"order": 7}, "order", [7]),
    ("order: Envelope", {"order": WHOLE}, "order: Order", [Order(7)]),
    ("order: int", {"order": 7}, "order: Line", [Line(7)]),
    ("id: int", WHOLE, "order: Order", [Order(7)]),
    ("id: int", WHOLE, "order: Order | None = None", [None]),
    ("id: int, gift=False", WHOLE, "order: Order, gift=False", [Order(7), False]),
]


def function(parameters: str, calls: list[dict[str, Any]]) -> Callable[..., None]:
    scope = globals() | {"calls": calls}
    exec(f"def sender({parameters}): calls.append(locals())", scope)
    return scope["sender"]


def received(new: NewTask, parameters: str) -> list[Any] | str:
    calls: list[dict[str, Any]] = []
    handler = FailureFunction(function(f"failure, {parameters}", calls), "handler")
    end = testing.run(new, handler, failure=Failure())
    return end.error or list(calls[0].values())[1:]


class FailureArguments(unittest.TestCase):
    def test_known_task(self) -> None:
        for sent, payload, taken, want in LOCATED + INDEPENDENT:
            with self.subTest(sent=sent, payload=payload, taken=taken):
                task(function(sent, []))
                got = received(NewTask("sender", payload), taken)
                if isinstance(want, str):
                    self.assertIn(want, got)
                else:
                    self.assertEqual(got, want)

    def test_unknown_task(self) -> None:
        for _, payload, taken, want in INDEPENDENT:
            with self.subTest(payload=payload, taken=taken):
                self.assertEqual(received(NewTask("unknown sender", payload), taken), want)

    def test_round_trip(self) -> None:
        values = {
            "int": 1,
            "dict": {"id": 2},
            "Order": Order(3),
            "Order | Refund": Refund(4),
            "Line": Line(5),
            "Envelope": Envelope(Order(6)),
        }
        rng = random.Random(1)
        for _ in range(200):
            names = rng.sample(["id", "order", "user"], rng.randint(1, 3))
            hints = {name: rng.choice(list(values)) for name in names}
            wanted = rng.sample(names, rng.randint(1, len(names)))
            sent = ", ".join(f"{name}: {hints[name]}" for name in names)
            taken = ", ".join(f"{name}: {hints[name]}{rng.choice(['', ' | None = None'])}" for name in wanted)
            with self.subTest(sent=sent, taken=taken):
                new = task(function(sent, [])).new(*(values[hints[name]] for name in names))
                self.assertEqual(received(new, f"*, {taken}"), [values[hints[name]] for name in wanted])
