"""Arguments and results as JSON."""

from __future__ import annotations

import collections
import enum
import functools
import json
import os
import subprocess
import sys
import typing
import unittest
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING, Any
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
from django.utils.functional import lazy
from django.utils.text import format_lazy

from rowlock import NewTask, Permanent, Task, task
from rowlock._values import dumps, loads
from rowlock.errors import InvalidError, seconds
from tests import released, samples
from tests.samples import NOON, Charge, Color, Level, Line, Page, Refund, task_of

if TYPE_CHECKING:
    from collections.abc import Iterable
    from fractions import Fraction

T = typing.TypeVar("T")


@dataclass
class Box(typing.Generic[T]):
    items: list[T]


@dataclass
class Tree:
    price: Decimal
    children: list[Tree]


@dataclass
class Urgent(Charge):
    pass


@dataclass
class Cents:
    amount: int

    def __post_init__(self):
        self.amount *= 100


@dataclass
class Job:
    started: date = field(init=False, default=date(2000, 1, 1))


@dataclass
class Copy:
    source: str | Path


class Status(str, enum.Enum):
    PAID = "paid"


class Size(enum.Enum):
    A4 = (210, 297)


class Slug(str):
    def __repr__(self):
        return f"Slug({self!s})"


class OneWayAliases(pydantic.BaseModel):
    a: int = pydantic.Field(0, serialization_alias="out")
    b: int = pydantic.Field(0, validation_alias="in")


class Strict(pydantic.BaseModel, strict=True, extra="forbid"):
    day: date

    @pydantic.computed_field
    def year(self) -> int:
        return self.day.year


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class RevealedLogin(Login):
    @pydantic.field_serializer("password")
    def reveal(self, value):
        return value.get_secret_value()


class Hidden(pydantic.BaseModel):
    note: str = pydantic.Field("", exclude=True)


class Configured(pydantic.BaseModel, use_enum_values=True):
    color: Color = Color.RED
    _lock: object = pydantic.PrivateAttr(default_factory=object)
    _count: int = 0


class Rounded(pydantic.BaseModel):
    at: typing.Annotated[datetime, pydantic.PlainSerializer(lambda at: at.isoformat(timespec="seconds"))]


class Traced(pydantic.BaseModel):
    _id: UUID = pydantic.PrivateAttr(default_factory=uuid4)


@dataclass
class Note:
    text: str = None
    copies: int = 1


class Address(typing.NamedTuple):
    street: str
    flat: str = None


@pydantic.dataclasses.dataclass
class Checked:
    text: str = pydantic.Field(default=None)


class Body(pydantic.BaseModel):
    day: date = pydantic.Field(None, alias="Day")
    note: Note = None
    copies: int = 1
    reason: str | None = "none given"
    replies: dict[str, list[Body]] = {}


class Bodies(pydantic.RootModel[list[Body]]):
    pass


class Nullable(pydantic.BaseModel):
    note: str | None = "none given"


class Either(pydantic.BaseModel):
    body: Body | Nullable
    text: str = None


@dataclass
class Switch:
    order: bool


# The first use of the SDK and of the annotations happens in either state, and each is followed by the other.
FROZEN = """
from __future__ import annotations
import contextlib, dataclasses, sys
from datetime import date, datetime
from freezegun import freeze_time

@dataclasses.dataclass
class Stay:
    days: list[date]

real = (datetime, date)
for frozen in sys.argv[1:]:
    with freeze_time("2030-01-31") if frozen == "frozen" else contextlib.nullcontext():
        import rowlock

        def book(at: datetime, stay: Stay) -> date | None:
            assert (type(at), type(stay.days[0])) == real, (at, stay)
            return stay.days[0]

        with rowlock.testing.memory() as tasks:
            receipt = rowlock.task(book).enqueue(datetime.now(), Stay([today := date.today()]))
            assert receipt.result() == today
        assert isinstance(rowlock.records.read(rowlock.TaskInfo, {"run_at": "2030-01-31T00:00:00Z"}).run_at, datetime)
"""


def arrive(hint, value):
    handler = task_of(hint)
    return handler.arguments(handler.new(value).data()).args[0]


class Values(unittest.TestCase):
    def test_values_arrive_unchanged(self):
        job = Job()
        job.started = date(2030, 1, 1)
        for hint, value in [
            *samples.RELEASED,
            (Box[Decimal], Box([Decimal(1)])),
            (Tree, Tree(Decimal(1), [Tree(Decimal(2), [])])),
            (Job, job),
            (Charge | Urgent, Urgent(1)),
            (Urgent | Charge, Charge(1)),
            (Charge | dict, {"order": 1}),
            (str | bytes, "test"),
            (str | Path, "a"),
            (str | os.PathLike, Path("a")),
            (int | Level, Level.LOW),
            (list[int] | tuple[int, ...], (1,)),
            (Copy, Copy("a")),
            (Size, Size.A4),
            (Slug, Slug("a")),
            (OneWayAliases, OneWayAliases(**{"a": 1, "in": 2})),
            (Strict, Strict(day=date(2030, 1, 31))),
            (RevealedLogin, RevealedLogin(password="hunter2")),
            (dict[UUID, IPv4Address], {UUID(int=1): IPv4Address("192.0.2.1")}),
            (collections.Counter[str], collections.Counter("aab")),
            (collections.defaultdict[str, list[int]], collections.defaultdict(list, a=[1])),
            (collections.deque[int], collections.deque([1])),
            (bytearray, bytearray(b"\xff")),
            (typing.Annotated[Decimal, {"unhashable": True}], Decimal(1)),
            (tuple[()], ()),
        ]:
            with self.subTest(hint=hint):
                received = arrive(hint, value)
                self.assertEqual((received, repr(received)), (value, repr(value)))

    def test_equal_values_are_accepted_silently(self):
        for hint, value in [
            (Any, Status.PAID),
            (Any, Slug("a")),
            (list, [[1, {"a": Status.PAID}]]),
            (dict, {Status.PAID: collections.OrderedDict(a=Level.LOW)}),
            (Any, collections.defaultdict(list, a=[1])),
            (collections.deque[int], collections.deque([1], 5)),
        ]:
            with self.subTest(value), self.assertNoLogs("rowlock"):
                self.assertEqual(arrive(hint, value), value)

    def test_values_that_would_change_are_refused(self):
        for hint, value, message in [
            (Charge, Urgent(1), "value is of type Urgent but would arrive as Charge: add Urgent to the annotation"),
            (list[Charge | Urgent], [Charge(1), Urgent(1)], "JSON cannot tell these types apart"),
            (bytes, "/w==", "would arrive as bytes"),
            (dict, {"at": NOON, "charge": Charge(1)}, "value['charge'] is of type Charge but would arrive as dict"),
            (object, Color.RED, "would arrive as str: annotate it as Color"),
            (set, {Decimal(1), "2"}, "is of type Decimal but would arrive as str"),
            (str, b"abc", "would arrive as str"),
            (datetime, date(2030, 1, 31), "would arrive as datetime"),
            (set[int], [1, 1], "different number of items"),
            (Rounded, Rounded(at=NOON), "value.at would arrive with a different value"),
            (Traced, Traced(), "value._id would arrive with a different value"),
        ]:
            with self.subTest(message, hint=hint):
                with self.assertRaises(InvalidError) as caught:
                    task_of(hint).new(value)
                self.assertIn(message, str(caught.exception))

    def test_values_that_would_lose_data_are_refused(self):
        loop = []
        loop.append(loop)
        for hint, value, message in [
            (list[Charge], [Charge(1), Refund(1)], "value[1] is of type Refund but would arrive as Charge"),
            (Charge, {"order": 1, "reason": "x"}, "value is of type dict but would arrive as Charge"),
            (pydantic.BaseModel, Hidden(), "BaseModel cannot be instantiated"),
            (bytes, "2030-01-31", "argument value: "),
            (dict, {1: "a", "1": "b"}, "different number of items"),
            (Any, [NOON, Login(password="hunter2")], "Pydantic masks secrets"),
            (date, datetime(2030, 1, 31), "would arrive as date"),
            (float, 2**53 + 1, "would arrive as float"),
            (Cents, Cents(1), "value.amount would arrive with a different value"),
            (Hidden, Hidden(note="x"), "value.note would arrive with a different value"),
            (Login, Login(password="hunter2"), "value.password would be lost. Pydantic masks secrets"),
            (pydantic.SecretStr, pydantic.SecretStr("hunter2"), "Pydantic masks secrets"),
            (int, "hunter2", "argument value: Input should be a valid integer"),
            (float, float("nan"), "not JSON compliant"),
            (str, "\ud800", "unpaired surrogate"),
            (list[int], iter([1]), "cannot be encoded as JSON"),
            (Any, object(), "cannot be encoded as JSON"),
            (list, loop, "Circular reference"),
        ]:
            with self.subTest(message, hint=hint):
                with self.assertRaises(InvalidError) as caught:
                    task_of(hint).new(value)
                self.assertIn(message, str(caught.exception))
                self.assertNotIn("hunter2", str(caught.exception))

    def test_an_annotation_can_ask_for_a_lossless_conversion(self):
        for hint, value, want in [
            (float, 1, 1.0),
            (Decimal, 15, Decimal(15)),
            (UUID, str(UUID(int=1)), UUID(int=1)),
            (str, Status.PAID, "paid"),
            (Sequence[Color], (Color.RED,), [Color.RED]),
            (Mapping[str, float], collections.OrderedDict(a=1), {"a": 1.0}),
            (Refund, {"order": 1}, Refund(1)),
            (Box[float], Box((1,)), Box([1.0])),
            (datetime, NOON.astimezone(ZoneInfo("Europe/Berlin")), NOON.astimezone(timezone(timedelta(hours=1)))),
        ]:
            with self.subTest(hint=hint):
                self.assertEqual(repr(arrive(hint, value)), repr(want))

    def test_a_bool_is_a_number(self):
        for hint, value, want in [
            (int, True, 1),
            (float | None, True, 1.0),
            (Charge, Charge(False), Charge(0)),
            (dict[int, int], {True: False}, {1: 0}),
            (list[float | int | bool], [True, 1, 1.0], [True, 1, 1.0]),
        ]:
            with self.subTest(hint=hint):
                self.assertEqual(repr(arrive(hint, value)), repr(want))
        self.assertEqual(loads(b'{"order":true}', Charge | Switch), Switch(True))

    def test_a_field_that_defaults_to_none_is_optional(self):
        nested = Body(note=Note(), reason=None, replies={"a": [Body()]})
        for value in (Note(), Address("Main St"), Checked(), Body(), nested, Bodies([nested]), Either(body=Nullable(note=None))):
            with self.subTest(value), warnings.catch_warnings():
                warnings.simplefilter("error")
                self.assertEqual(arrive(type(value), value), value)

    def test_no_other_field_accepts_null(self):
        for hint, payload in [(Note, b'{"copies":null}'), (Body, b'{"Day":null,"copies":null}'), (Address, b"[null,null]")]:
            with self.subTest(hint=hint):
                self.assertRaises(Permanent, task_of(hint).arguments, payload)

    def test_a_lazy_string_is_a_string(self):
        text = format_lazy("{}", "hello")
        for hint, value, want in [
            (str, text, "hello"),
            (str | Path, text, "hello"),
            (Any, {text: [text]}, {"hello": ["hello"]}),
            (Note, Note(text), Note("hello")),
        ]:
            with self.subTest(hint=hint):
                received = arrive(hint, value)
                self.assertEqual((type(received), received), (type(want), want))
        self.assertRaisesRegex(InvalidError, "cannot be encoded", task_of(Any).new, lazy(list, list)())

    def test_dates_keep_their_types_under_freezegun(self):
        for states in (["frozen", "real"], ["real", "frozen"]):
            with self.subTest(states):
                subprocess.run([sys.executable, "-c", FROZEN, *states], check=True)

    def test_only_ambiguous_unions_name_their_member(self):
        self.assertEqual(task_of(str | Path).new(Path("a")).data(), b'{"value":"a"}')
        self.assertEqual(task_of(str | Path).new("a").data(), b'{"value":"a","$types":{"value":["str"]}}')

    def test_private_attributes_count_only_if_they_are_data(self):
        model = Configured()
        self.assertEqual(arrive(Configured, model).color, "red")
        model._count = 1
        with self.assertRaisesRegex(InvalidError, "value._count"):
            arrive(Configured, model)

    def test_values_are_captured_at_the_call(self):
        items = [1]
        typed, untyped = task_of(list[int]).new(items), NewTask("x", items)
        items.append(2)
        self.assertEqual(typed.with_options({"delay": 1}).data(), b'{"value":[1]}')
        self.assertEqual(untyped.with_options({"delay": 1}).data(), b"[1]")

    def test_schedule_placeholders_are_sent_as_they_are(self):
        for hint in (datetime, str, list[str] | str):
            self.assertEqual(task_of(hint).new("{{nominal_time}}").data(), b'{"value":"{{nominal_time}}"}')

    def test_a_placeholder_that_would_not_match_its_annotation_is_refused(self):
        self.assertRaisesRegex(InvalidError, "valid integer", task_of(int).new, "{{nominal_unix}}")

    def test_an_invalid_argument_never_reaches_the_handler(self):
        def keywords(**values: int): ...
        def beside_an_undefined_name(value: int, share: Fraction | None = None): ...

        annotated = map(task_of, (typing.NewType("UserId", int), pydantic.HttpUrl, Box[int]))
        for handler in (*annotated, Task(keywords), Task(beside_an_undefined_name)):
            self.assertRaises(InvalidError, handler.new, value="two")
            self.assertRaises(Permanent, handler.arguments, b'{"value":"two"}')

    def test_decoding_errors_have_a_location(self):
        for value, hint, message in [
            ({"lines": [{"text": 1}]}, Page, "lines.0.text: Input should be a valid string"),
            ({"lines": [{}]}, Page, "lines.0: Line requires text"),
            ("1", int, "Input should be a valid integer"),
            (1.0, int, "Input should be a valid integer"),
            ("1", float, "Input should be a valid number"),
            (1, bool, "Input should be a valid boolean"),
            ("green", Color, "Input should be 'red' or 'blue'"),
            (0, date, "Input should be a date in ISO 8601 format"),
        ]:
            with self.subTest(message), self.assertRaises(ValueError) as caught:
                loads(dumps(value), hint)
            self.assertEqual(str(caught.exception), message)

    def test_a_result_that_would_change_is_logged_once(self):
        handler = task_of(Charge)
        with self.assertLogs("rowlock", "WARNING") as logs:
            self.assertEqual([handler.encode_result(Urgent(1)).data for _ in range(2)], [b'{"order":1}'] * 2)
        self.assertEqual(len(logs.output), 1)

    def test_scalars_do_not_import_pydantic(self):
        program = "import sys, rowlock\ndef f(a: int, b: str | None): ...\nt = rowlock.task(f)\nt.arguments(t.new(1, 'x').data())\n"
        subprocess.run([sys.executable, "-c", program + "assert 'pydantic' not in sys.modules"], check=True)

    def test_the_format_is_that_of_the_released_sdk(self):
        environment = os.environ | {"PYTHONPATH": str(released.checkout(self))}
        written = json.loads(subprocess.check_output([sys.executable, samples.__file__], env=environment, cwd=Path.home().anchor))
        for (hint, value), payload in zip(samples.RELEASED, written, strict=True):
            with self.subTest(payload):
                self.assertEqual(repr(task_of(hint).arguments(payload.encode()).args), repr((value,)))
                self.assertEqual(task_of(hint).new(value).data().decode(), payload)


def define(source, **names):
    """Return the task `f` of a module that does not use `from __future__ import annotations`."""
    names |= {"task": task, "Decimal": Decimal}
    exec(compile(source, "app.py", "exec", dont_inherit=True), names)
    return names["f"]


class Annotations(unittest.TestCase):
    def test_an_undefined_name_affects_only_its_own_argument(self):
        @task
        def cost(price: Decimal, days: Iterable[date], share: Fraction | None = None) -> Fraction: ...

        self.assertEqual(cost.arguments(cost.new(Decimal(15), [date.min]).data()).args, (Decimal(15), [date.min]))
        self.assertEqual(cost.arguments(cost.new(Decimal(15), [], Decimal(1)).data()).args[2], Decimal(1))
        self.assertRaisesRegex(InvalidError, "not defined at run time: Fraction", cost.new, Decimal(15), [], Color.RED)

    def test_a_name_can_be_defined_after_the_first_use(self):
        f = define("@task\ndef f(a: 'Later', b: int = 0): ...\nf.new(1)\nLater = Decimal")
        self.assertEqual(repr(f.arguments(b'{"a":"1"}').args), "(Decimal('1'),)")

    @unittest.skipIf(sys.version_info < (3, 14), "newest Python only")
    def test_deferred_annotations(self):
        f = define("@task\ndef f(a: list[Later], b: Missing | None, c: Decimal): ...\nLater = Decimal")
        arguments = ([Decimal(1)], None, Decimal(2))
        self.assertEqual(f.arguments(f.new(*arguments).data()).args, arguments)

    @unittest.skipIf(sys.version_info < (3, 12), "newest Python only")
    def test_type_statements(self):
        f = define("type Nest[T] = T | list[Nest[T]]\n@task\ndef f(a: Nest[Decimal]): ...")
        self.assertEqual(f.arguments(f.new([Decimal(1), [Decimal(2)]]).data()).args, ([Decimal(1), [Decimal(2)]],))


class Deploys(unittest.TestCase):
    """A task is enqueued for one signature and run with another."""

    def test_optional_parameters_and_fields_can_be_added(self):
        names = {"Charge": Charge, "Refund": Refund, "Page": Page, "Movie": samples.Movie, "NONE": Refund(0, "none")}
        movie = {"name": "Emma", "released": date(2020, 2, 14)}
        for before, after, sent, want in [
            ("page: Page", "page: Page, fast: bool = False", [Page([])], [Page([])]),
            ("page: Page", "page: Page | None = None, *, fast: bool = False", [Page([])], [Page([])]),
            ("page: Page", "page: Page, **more", [Page([])], [Page([])]),
            ("page: Page, fast: bool = False", "page: Page", [Page([])], [Page([])]),
            ("order: Charge", "order: Charge, fast: bool = False", [Charge(7)], [Charge(7)]),
            ("order: Refund", "order: Refund, reason: str = ''", [Refund(7, "x")], [Refund(7, "x")]),
            ("name: Movie", "name: Movie, fast: bool = False", [movie], [movie]),
            ("order: Charge", "order: Refund", [Charge(7)], [Refund(7)]),
            ("", "order: Refund = NONE", [], []),
            ("n: int", "n: int, order: Refund = NONE", [1], [1]),
        ]:
            with self.subTest(after):
                old, new = (define(f"@task\ndef f({parameters}): ...", **names) for parameters in (before, after))
                self.assertEqual(list(new.arguments(old.new(*sent).data()).args), want)


@task
def mail(to: str, subject: str = "Hi", *, copies: int = 0) -> None: ...


@task
def anything(**fields: Decimal) -> None: ...


@task
def ship(order: Charge, express: bool = False) -> None: ...


class Arguments(unittest.TestCase):
    def test_arguments_are_sent_by_name(self):
        self.assertEqual(mail.new("ada", copies=2).data(), b'{"to":"ada","copies":2}')
        bound = mail.arguments(b'{"copies":2,"to":"ada"}')
        self.assertEqual((bound.args, bound.kwargs), (("ada",), {"copies": 2}))
        self.assertEqual(anything.arguments(anything.new(a=Decimal(1)).data()).kwargs, {"a": Decimal(1)})

    def test_a_single_object_is_the_whole_payload(self):
        self.assertEqual(task_of(Line).new(Line("x")).data(), b'{"text":"x","at":null}')

    def test_a_payload_that_is_not_an_object_is_the_only_argument(self):
        self.assertEqual(task_of(int).arguments(b"7").args, (7,))

    def test_an_invalid_payload_is_a_permanent_error(self):
        for payload, message in [
            (b"{}", "invalid payload for mail: argument to is missing"),
            (b'{"to": 1}', "invalid payload for mail: argument to: Input should be a valid string"),
            (b"{", "the payload of mail is not valid JSON"),
        ]:
            with self.subTest(message), self.assertRaisesRegex(Permanent, message):
                mail.arguments(payload)

    def test_an_argument_of_a_newer_version_is_retried(self):
        with self.assertRaisesRegex(TypeError, "mail has no argument cc"):
            mail.arguments(b'{"to":"ada","cc":"bob"}')
        with self.assertRaisesRegex(TypeError, "ship has no argument gift"):
            ship.arguments(b'{"order":{"order":7},"gift":true}')

    def test_an_invalid_call_fails_immediately(self):
        with self.assertRaises(TypeError):
            mail.new(too="ada")
        with self.assertRaisesRegex(InvalidError, r"takes \*rest"):
            Task(lambda *rest: None)

    def test_a_decorator_supplies_parameters_by_position_or_by_keyword(self):
        def first(session: object, n: int, day: date = date.min):
            return session, n, day

        def middle(n: int, session: object, day: date = date.min):
            return session, n, day

        def last(n: int, day: date = date.min, *, session: object, **more):
            return session, n, day

        for fn, before, named in [(first, ["db"], {}), *((fn, [], {"session": "db"}) for fn in (first, middle, last))]:
            handler = Task(functools.wraps(fn)(functools.partial(fn, *before, **named)), supplied="session")
            with self.subTest(fn.__name__, by_keyword=bool(named)):
                payload = handler.new(7, date.max).data()
                self.assertEqual(payload, b'{"n":7,"day":"9999-12-31"}')
                bound = handler.arguments(payload)
                self.assertEqual(handler(*bound.args, **bound.kwargs), ("db", 7, date.max))
                self.assertRaisesRegex(TypeError, "unexpected keyword argument 'session'", handler.new, 7, session="other")
        self.assertRaisesRegex(InvalidError, "first has no parameter 'db'", task(supplied=["session", "db"]), first)

    def test_an_option_that_isnt_one_is_refused(self) -> None:
        with self.assertRaisesRegex(InvalidError, "a task has no option 'dellay': did you mean 'delay'"):
            mail.options(dellay=3)

    def test_durations(self) -> None:
        for value, want in (
            *((90, 90), (0.5, 0.5), (timedelta(minutes=1), 60), ("0", 0)),
            *(("90s", 90), ("1h30m", 5400), (" 7 d ", 604800), ("1.5h", 5400)),
        ):
            self.assertEqual(seconds(value), want, value)
        wrong = ["", "90", "s", "1M", "5m3", "-5s", "1..5s", "٣s", True, None]
        for bad in wrong:
            with self.subTest(bad), self.assertRaisesRegex(InvalidError, "isn't a duration"):
                seconds(bad)


if __name__ == "__main__":
    unittest.main()
