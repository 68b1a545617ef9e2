"""A corpus of values and annotations. As a program, it prints what the SDK on PYTHONPATH does with every combination."""

import collections
import contextlib
import enum
import http
import json
import logging
import sys
import types
import typing
from collections import abc
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv4Address
from pathlib import Path, PurePosixPath
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import django
import numpy
import pydantic
from django.conf import settings
from django.db import models
from django.http import QueryDict
from django.utils.safestring import SafeString, mark_safe

from rowlock import Task
from rowlock._values import dumps, loads

if not settings.configured:
    settings.configure(USE_I18N=False)
    django.setup()

from rest_framework import serializers
from rest_framework.exceptions import ErrorDetail

T = typing.TypeVar("T")
ID = UUID(int=0xABC)
NOON = datetime(2030, 1, 31, 12, 0, 0, 1, tzinfo=timezone.utc)


class Status(models.TextChoices):
    PAID = "paid", "Paid"


class Stars(models.IntegerChoices):
    ONE = 1, "One"


class Plan(str, enum.Enum):
    PRO = "pro"


class Color(enum.Enum):
    RED = "red"


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


class OrderSerializer(serializers.Serializer):
    order = serializers.IntegerField()


class EventSerializer(serializers.Serializer):
    id = serializers.UUIDField()
    at = serializers.DateTimeField()
    price = serializers.DecimalField(5, 2, coerce_to_string=False)
    lines = OrderSerializer(many=True)


class Items(list):
    pass


class Moment(datetime):
    pass


class Point(typing.NamedTuple):
    x: int
    y: int


class Order(typing.TypedDict):
    order: int


class Sized(typing.Protocol):
    def __len__(self): ...


@dataclass
class Charge:
    order: int


@dataclass
class Urgent(Charge):
    pass


@dataclass
class Refund(Charge):
    reason: str


@dataclass
class Box(typing.Generic[T]):
    item: T


@dataclass
class Event:
    data: dict
    tags: list = field(default_factory=list)


@dataclass
class Deferred:
    order: int
    owner: "Undefined" = None  # noqa: F821


@dataclass
class Counted:
    order: int
    copies: int = field(default=0, compare=False)

    def __post_init__(self):
        self.copies += 1


@dataclass
class Cents:
    amount: int

    def __post_init__(self):
        self.amount *= 100


class Invoice(pydantic.BaseModel):
    order: int


class Aliased(pydantic.BaseModel):
    due: datetime = pydantic.Field(alias="dueAt")


class Loose(pydantic.BaseModel):
    data: Any


class Vector(pydantic.BaseModel, arbitrary_types_allowed=True):
    items: typing.Annotated[numpy.ndarray, pydantic.BeforeValidator(numpy.array), pydantic.PlainSerializer(lambda a: a.tolist())]


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Hidden(pydantic.BaseModel):
    note: str = pydantic.Field("", exclude=True)


EVENT = {"id": ID, "at": NOON, "price": Decimal("1.10"), "lines": [{"order": 1}]}
VALUES = [
    *(None, True, 0, 1, 1.5, 2.0, "", "pro", "15", "test", "2030-01-31", "2030-01-31T12:00:00Z", str(ID).upper(), "a//b/"),
    *(mark_safe("<b>"), Status.PAID, Stars.ONE, Status.choices, QueryDict("a=1"), ErrorDetail("required", "code")),
    *(OrderSerializer({"order": 1}).data, OrderSerializer([{"order": 1}], many=True).data, EventSerializer(EVENT).data),
    *(numpy.float64(1.5), numpy.str_("pro"), [numpy.float64(0.1)], {"mean": numpy.float64(2)}, numpy.bytes_(b"a")),
    *(Plan.PRO, Color.RED, http.HTTPStatus.OK, Access.READ | Access.WRITE, [Plan.PRO], {Plan.PRO: 1}),
    *(ID, Decimal("1.10"), Decimal(15), Path("/a"), PurePosixPath("a"), b"\xff\x00", bytearray(b"abc"), timedelta(seconds=1.5)),
    *(NOON, NOON.astimezone(ZoneInfo("Europe/Berlin")), datetime(2030, 1, 31), Moment(2030, 1, 31, 1), NOON.date(), time(1, 2)),
    *([], [1, 2], [1, 1], ["a", 1], [ID], [[1, 2]], Items([1]), (), (1, 2), ((1, ID),), Point(1, 2), {1, 2}, frozenset({ID})),
    *({(1, 2)}, [(1, "2030-01-31T12:00:00Z"), (2, "2030-01-31T13:00:00Z")], {}, {"order": 1}, {1: "a"}, {None: 1, 1.5: 2}, EVENT),
    *(collections.OrderedDict(order=1), collections.defaultdict(list, a=[1]), collections.Counter("aab")),
    *(collections.ChainMap({"order": 1}), collections.UserDict(a=1), types.MappingProxyType({"a": (1,)})),
    *(Charge(1), Urgent(1), [Charge(1), Urgent(2)], Box(ID), Event({"at": NOON}, (Plan.PRO,)), Deferred("1", ID), Counted(1)),
    *({"order": 1, "note": "x"}, Refund(1, "broken"), "not base64!!!"),
    *(Invoice(order=1), Aliased(dueAt=NOON), Loose(data=[NOON, ID, b"a", timedelta(1), (1,)]), Vector(items=[1, 2])),
]
LOSSY = [
    *(2**53 + 1, {1: "a", "1": "b"}, Cents(1)),
    *(Login(password="hunter2"), [Login(password="hunter2")], [Refund(1, "broken")], Hidden(note="x")),
]
"""Values that lose data under some annotations, in other ways than by losing a top-level field."""

NO_ANNOTATION = "no annotation"
ANNOTATIONS = [
    *(NO_ANNOTATION, Any, object, T, str, int, float, bool, bytes, bytearray, list, dict, tuple, set, frozenset, "Undefined"),
    *(UUID, Decimal, Path, datetime, date, time, timedelta, Fraction, IPv4Address, complex, SafeString, numpy.float64),
    *(Status, Stars, Plan, Color, Access, typing.Literal["pro", 1], typing.NewType("UserId", UUID), typing.NewType("Count", int)),
    *(list[int], list[float], list[str], list[Any], list[dict], list[UUID], list[tuple[int, int]], list[Charge], list[Login]),
    *(tuple[int, int], tuple[Any, ...], set[int], set[tuple[int, datetime]], frozenset[str], collections.deque[int]),
    *(dict[str, Any], dict[str, int], dict[str, str], dict[Any, Any], collections.OrderedDict, collections.Counter[str]),
    *(collections.defaultdict[str, list], abc.Sequence, abc.Sequence[int], abc.Iterable[Any], abc.Mapping, abc.Mapping[str, Any]),
    *(abc.Set[int], abc.Hashable, abc.Callable[[], int], type[int], typing.List, Sized, Items, Point, Order),  # noqa: UP006
    *(str | None, int | str, float | int, str | UUID, str | Path, date | datetime, dict | list, Charge | None, Charge | Urgent),
    *(list[Charge | Urgent], typing.Annotated[int, "id"], Charge, Box, Box[int], Event, Deferred, Counted, Cents),
    *(Invoice, Aliased, Loose, Vector, Login, Hidden),
]


def plain(hint):
    def handler(value): ...

    handler.__annotations__ = {} if hint is NO_ANNOTATION else {"value": hint, "return": hint}
    return handler


def beside_an_undefined_name(hint):
    def handler(value, other=None): ...

    handler.__annotations__ = {"value": hint, "other": "Undefined", "return": hint}
    return handler


def keywords(hint):
    def handler(**values): ...

    handler.__annotations__ = {"values": hint}
    return handler


FUNCTIONS = [
    *((plain, hint) for hint in ANNOTATIONS),
    *((shape, hint) for shape in (beside_an_undefined_name, keywords) for hint in (int, UUID, list[int], Invoice)),
]


def calls():
    """Yield a description, a task and a value for every combination."""
    for shape, hint in FUNCTIONS:
        task = Task(shape(hint))
        for value in VALUES + LOSSY:
            yield f"{type(value).__name__} {value!r} as {hint} ({shape.__name__})", task, value


def receive(task, payload):
    bound = task.arguments(payload.encode())
    return (*bound.args, *bound.kwargs.values())[0]


def is_equal(a, b):
    try:
        return bool(a == b)
    except ValueError:  # NumPy arrays
        return False


def describe(value):
    """Return a representation that does not depend on the order of a set."""
    return f"{type(value).__name__} {sorted(map(repr, value))}" if isinstance(value, (set, frozenset)) else repr(value)


def outcome(task, value, older):
    """Return what happens to a value as an argument and as a result, and what the handler receives for older payloads."""
    found = {"received": {}}
    with contextlib.suppress(Exception):
        payload = task.new(value=value).data().decode()
        found |= {"payload": payload, "equal": is_equal(receive(task, payload), value)}
        older = [*older, payload]
    for payload in set(older):
        with contextlib.suppress(Exception):
            found["received"][payload] = describe(receive(task, payload))
    with contextlib.suppress(Exception):
        loads(dumps(value), task.returns)
        found["result"] = dumps(value).decode()
    return found


if __name__ == "__main__":
    logging.disable()
    older = json.load(sys.stdin)  # the outcomes of each earlier version
    rows = zip(calls(), *older, strict=True)
    print(json.dumps([outcome(task, value, [o["payload"] for o in row if "payload" in o]) for (_, task, value), *row in rows]))
