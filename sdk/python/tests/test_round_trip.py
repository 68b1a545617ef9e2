"""Property tests: a value arrives equal to what it was at the call, or enqueue refuses it."""

import collections
import contextlib
import dataclasses
import json
import typing
import unittest
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from uuid import UUID

import pydantic
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rowlock import InvalidError, NewTask, Permanent, Task, steps, testing
from rowlock._values import dumps, load_payload, loads
from tests.samples import Charge, Color, Level, Point, Refund, task_of

deterministic = settings(derandomize=True, database=None, deadline=None, max_examples=200, suppress_health_check=list(HealthCheck))

ZONES = st.none() | st.integers(-720, 840).map(lambda minutes: timezone(timedelta(minutes=minutes)))
# Each entry is an annotation and a strategy for its values.
KEYS = [
    (str, st.text(max_size=8)),
    (int, st.integers()),
    (bool, st.booleans()),
    (bytes, st.binary(max_size=8)),
    (UUID, st.uuids()),
    (date, st.dates()),
    (Color, st.sampled_from(Color)),
    (Level, st.sampled_from(Level)),
    (IPv4Address, st.ip_addresses(v=4)),
]
LEAVES = [
    *KEYS,
    (float, st.floats(allow_nan=False, allow_infinity=False)),
    (Decimal, st.decimals(allow_nan=False)),
    (datetime, st.datetimes(timezones=ZONES).map(lambda value: value.replace(fold=0))),
    (time, st.times().map(lambda value: value.replace(fold=0))),
    (timedelta, st.timedeltas(timedelta(days=-9999), timedelta(days=9999))),
    (Point, st.builds(Point, st.integers(), st.decimals(allow_nan=False))),
    (Charge | Refund, st.builds(Charge, st.integers()) | st.builds(Refund, st.integers(), st.text(max_size=3))),
]


def record(a, b):
    cls = dataclasses.make_dataclass("Record", [("a", a[0]), ("value", b[0])])
    return cls, st.builds(cls, a[1], b[1])


def typed_dict(a, b):
    return typing.TypedDict("Fields", {"a": a[0], "b": b[0]}), st.fixed_dictionaries({"b": b[1], "a": a[1]})


def model(a):
    cls = pydantic.create_model("Model", a=(a[0], ...))
    return cls, st.builds(cls, a=a[1])


def containers(inner):
    key = st.sampled_from(KEYS)
    return st.one_of(
        inner.map(lambda t: (list[t[0]], st.lists(t[1], max_size=3))),
        inner.map(lambda t: (t[0] | None, st.none() | t[1])),
        key.map(lambda t: (frozenset[t[0]], st.frozensets(t[1], max_size=1))),
        st.builds(lambda a, b: (tuple[a[0], b[0]], st.tuples(a[1], b[1])), inner, inner),
        st.builds(lambda k, v: (dict[k[0], v[0]], st.dictionaries(k[1], v[1], max_size=3)), key, inner),
        st.builds(record, inner, inner),
        st.builds(typed_dict, inner, inner),
    )


def ambiguous(inner):
    return st.one_of(
        containers(inner),
        st.builds(lambda a, b: (typing.Union[a[0], b[0]], a[1] | b[1]), inner, inner),  # noqa: UP007
        inner.map(lambda t: (typing.Union[typing.Any, None], t[1])),  # noqa: UP007
    )


def calls(leaves, extend):
    types = st.recursive(st.sampled_from(leaves), extend, max_leaves=4)
    return types.flatmap(lambda t: st.tuples(st.just(t[0]), t[1]))


STANDARD_KEYS = st.one_of(
    *(values for hint, values in LEAVES if hint not in (Color, Level, IPv4Address, Point, Charge | Refund, timedelta)),
    st.timedeltas(),
    st.none(),
    st.sampled_from([Path("a/b"), Path("/")]),
)


WORDS = st.sampled_from(["type", "items", "each", "keys", "0", "1", "decimal", "tuple", "set", "int", "timedelta", "date", "1e999"])
JSON = st.recursive(
    WORDS | st.none() | st.integers(),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(WORDS, inner, max_size=3),
    max_leaves=6,
)


def untyped(leaves):
    """Return a strategy for nested values that have no annotation."""

    def extend(inner):
        items = st.lists(inner, max_size=3)
        hashable = st.lists(STANDARD_KEYS | st.tuples(STANDARD_KEYS), max_size=3)
        return st.one_of(
            *(items.map(cls) for cls in (list, tuple, collections.deque)),
            *(hashable.map(cls) for cls in (set, frozenset)),
            st.dictionaries(STANDARD_KEYS, inner, max_size=3).filter(has_distinct_json_keys),
            leaves.map(lambda value: dict.fromkeys(range(20), value)),
        )

    return st.recursive(leaves, extend, max_leaves=6)


def has_distinct_json_keys(mapping):
    try:
        return len(json.loads(dumps(dict.fromkeys(mapping)))) == len(mapping)
    except TypeError:
        return False


def typed(value):
    """Return a value in a form that is equal only to that of the same classes. The order of a set does not count."""
    if isinstance(value, dict):
        return dict, [(typed(key), typed(item)) for key, item in value.items()]
    if isinstance(value, (set, frozenset)):
        return type(value), sorted(repr(typed(item)) for item in value)
    if isinstance(value, (list, tuple, collections.deque)):
        return type(value), [typed(item) for item in value]
    return repr(value)


def run(function, *args):
    handler = Task(function)
    end = testing.run(handler.new(*args), handler)
    assert end.state == "completed", end.error


class RoundTrip(unittest.TestCase):
    """`repr` and `==` are the oracles: they share no code with the SDK's comparison."""

    @deterministic
    @given(calls(LEAVES, containers))
    def test_unambiguous_types_always_arrive(self, call):
        hint, value = call
        handler = task_of(hint)
        self.assertEqual(repr(handler.arguments(handler.new(value).data()).args), repr((value,)))
        self.assertEqual(repr(loads(handler.encode_result(value).data, hint)), repr(value))

    @deterministic
    @given(calls([*LEAVES, (float, st.floats()), (timedelta, st.timedeltas()), *map(model, KEYS)], ambiguous))
    def test_any_value_arrives_or_is_refused(self, call):
        hint, value = call
        handler = task_of(hint)
        try:
            payload = handler.new(value).data()
        except InvalidError:
            return
        self.assertEqual(handler.arguments(payload).args, (value,))

    @deterministic
    @given(untyped(STANDARD_KEYS | st.binary().map(bytearray)))
    def test_standard_types_arrive_through_arguments_steps_and_checkpoints(self, value):
        seen = []

        def handler(argument):
            cursor = steps.checkpoint("cursor", None)
            cursor.save(value)
            seen.extend([argument, steps.run("step", lambda: value)])
            steps.sleep("replay", 60)
            seen.append(cursor.value)

        run(handler, value)
        self.assertEqual([typed(each) for each in seen], [typed(value)] * 5)

    @deterministic
    @given(untyped(st.one_of(st.floats(), st.timedeltas(), *(values for _, values in LEAVES))))
    def test_any_argument_without_an_annotation_arrives_or_is_refused(self, value):
        seen = []
        try:
            run(lambda argument: seen.append(argument), value)
        except InvalidError:
            return
        self.assertEqual(seen, [value])

    @deterministic
    @given(calls(LEAVES, ambiguous))
    def test_a_step_keeps_every_value_that_is_accepted_as_an_argument(self, call):
        hint, value = call
        try:
            task_of(hint).new(value)
        except InvalidError:
            return
        seen = []

        def handler():
            seen.append(steps.run("step", lambda: value, into=hint))
            steps.sleep("replay", 60)

        run(handler)
        self.assertEqual(seen, [value] * 2)

    @deterministic
    @given(untyped(STANDARD_KEYS))
    def test_standard_types_arrive_by_kind_and_survive_decoding(self, value):
        first = NewTask("k", {"value": value}).data()
        again = NewTask("k", load_payload(first)).data()
        for data in (first, again):
            self.assertEqual(typed(Task(lambda value: None).arguments(data).args[0]), typed(value))

    @deterministic
    @given(JSON, JSON)
    def test_any_marks_are_read_or_refused(self, value, shape):
        with contextlib.suppress(Permanent):
            Task(lambda value: None).arguments(json.dumps({"value": value, "$types": {"value": [shape]}}).encode())
