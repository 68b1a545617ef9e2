"""Go writes a nil slice or map as null, which a handler receives as an empty collection."""

import dataclasses
import json
import unittest
from collections.abc import Sequence
from typing import Any

import pydantic

from rowlock import Permanent
from rowlock._values import loads, stored
from rowlock._values.signature import Signature
from rowlock.errors import InvalidError


@dataclasses.dataclass
class Order:
    lines: list[int]


class Model(pydantic.BaseModel):
    lines: list[int]
    notes: list[str] | None


def signature(hint: Any) -> Signature:
    def handler(value: Any, tags: list[str]) -> None: ...

    handler.__annotations__["value"] = hint
    return Signature(handler, "handler")


class NilTest(unittest.TestCase):
    def receive(self, hint: Any, value: Any) -> Any:
        arguments = signature(hint).decode(json.dumps({"value": value, "tags": None}).encode()).arguments
        self.assertEqual(arguments["tags"], [])
        return arguments["value"]

    def test_a_collection_is_empty(self) -> None:
        for hint, value, want in [
            (list, None, []),
            (Sequence[int], None, []),
            (set[int], None, set()),
            (tuple[int, ...], None, ()),
            (dict[str, int], None, {}),
            (bytes, None, b""),
            (dict[str, list[list[int]]], {"a": None, "b": [None]}, {"a": [], "b": [[]]}),
            (Order, {"lines": None}, Order([])),
            (Model, {"lines": None, "notes": None}, Model(lines=[], notes=None)),
        ]:
            with self.subTest(hint):
                self.assertEqual(self.receive(hint, value), want)

    def test_so_is_one_in_a_result_or_a_signal(self) -> None:
        for decode in (loads, stored.decode):
            self.assertEqual([decode(b"null", list[int]), decode(b'{"lines":null}', Order)], [[], Order([])])
            self.assertIsNone(decode(b"null", list[int] | None))
            self.assertRaises(ValueError, decode, b"null", int)

    def test_a_model_may_be_the_whole_payload(self) -> None:
        def handler(order: Order) -> None: ...

        self.assertEqual(Signature(handler, "handler").decode(b'{"lines":null}').arguments, {"order": Order([])})

    def test_an_annotation_that_allows_none_gets_it(self) -> None:
        for hint in (list[int] | None, Any):
            self.assertIsNone(self.receive(hint, None))

    def test_other_types_are_still_required(self) -> None:
        for hint in (int, str, Order, tuple[int, int]):
            with self.subTest(hint), self.assertRaisesRegex(Permanent, "argument value"):
                self.receive(hint, None)

    def test_python_cannot_enqueue_none_for_a_list(self) -> None:
        with self.assertRaises(InvalidError):
            signature(int).encode((1, None), {})
