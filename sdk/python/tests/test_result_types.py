"""A result keeps its types for readers that have its function, and stays plain JSON for the others."""

import asyncio
import dataclasses
import json
import pickle
import random
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pydantic

import rowlock
from rowlock import Client, InvalidError, NewTask, Task, TaskFailedError, current_task, steps
from rowlock._values import stored
from tests.application import Case, InMemory
from tests.conformance import LONGEST
from tests.test_failure_handlers import keyring

REPORT = {"at": datetime(2030, 1, 2, tzinfo=timezone.utc), "stock": {42: 15}, "total": Decimal("9.99")}
REPORT_JSON = {"at": "2030-01-02T00:00:00+00:00", "stock": {"42": 15}, "total": "9.99"}


@dataclasses.dataclass
class Public:
    name: str


@dataclasses.dataclass
class Row(Public):
    password_hash: str


@dataclasses.dataclass
class Offer:
    price: Decimal


class DatedOffer(pydantic.BaseModel):
    price: Decimal
    at: datetime


class PriceLabel(pydantic.BaseModel):
    price: Decimal

    @pydantic.field_serializer("price")
    def _with_currency(self, price):
        return f"EUR {price}"


def offers():
    return [Offer(Decimal("10.50")), DatedOffer(price=Decimal("9.99"), at=REPORT["at"])]


def report():
    return REPORT


def quote(price):
    return Decimal(price)


def mixed(count):
    """Return a list whose types need far more room than its JSON."""
    return [Decimal(1) if n % 2 else (1,) for n in range(count)]


class OnServer(Case):
    def test_every_receipt_of_a_function_has_the_types(self):
        made = self.task(report)
        self.start(made)
        receipt = made.enqueue()
        receipts = [receipt, made.receipt(receipt.id), self.client.enqueue(made.new()), *self.client.enqueue_many([made.new()])]
        self.assertEqual([each.result(LONGEST) for each in receipts], [REPORT] * 4)
        self.assertEqual(pickle.loads(pickle.dumps(receipt)).result(LONGEST), REPORT)
        self.assertEqual(asyncio.run(receipt.aresult(LONGEST)), REPORT)

    def test_an_annotation_applies_to_the_receipts_of_enqueue_many(self):
        @self.task
        def price(text: str) -> Decimal:
            return Decimal(text)

        self.start(price)
        receipts = self.client.enqueue_many(map(price.new, ["10.50", "9.99"]))
        self.assertEqual(min(receipt.result(LONGEST) for receipt in receipts), Decimal("9.99"))

    def test_a_status_page_still_gets_plain_json(self):
        made = self.task(report)
        self.start(made)
        receipt = self.client.enqueue("report", queue=self.queue)
        results = [
            receipt.result(LONGEST),
            self.client.result(receipt.id),
            self.client.receipt(receipt.id).result(),
            self.client.get(receipt.id).decode_result(),
        ]
        self.assertEqual(json.loads(json.dumps(results)), [REPORT_JSON] * 4)

    def test_a_parent_picks_the_cheaper_price(self):
        child = self.task(quote)

        @self.task
        def order() -> list[str]:
            one_by_one = [steps.spawn(price, child, price) for price in ("10.50", "9.99")]
            together = steps.spawn_many({f"many {price}": child.new(price) for price in ("10.50", "9.99")})
            steps.sleep("replay", 0.001)
            return [repr(min(steps.all(children))) for children in (one_by_one, together)]

        self.start(order, child)
        self.assertEqual(order.enqueue().result(LONGEST), ["Decimal('9.99')"] * 2)

    def test_a_parent_that_names_a_type_gets_the_json_in_that_type(self):
        child = self.task(quote)

        @self.task
        def order() -> str:
            [price] = steps.spawn_many({"price": child.new("9.99")}, into=str)
            return repr(price.result())

        self.start(order, child)
        self.assertEqual(order.enqueue().result(LONGEST), "'9.99'")

    def test_a_dependent_task_gets_plain_json(self):
        parent = self.task(report)

        @self.task
        def dependent() -> str:
            return json.dumps(current_task().parents[0].decode())

        self.start(parent, dependent)
        receipt = dependent.options(depends_on=parent.enqueue().id).enqueue()
        self.assertEqual(json.loads(receipt.result(LONGEST)), REPORT_JSON)

    def test_an_annotation_still_decides_what_is_stored(self):
        @self.task
        def profile() -> Public:
            return Row("ada", "secret")

        @self.task
        def totals() -> dict:
            return {"net": Decimal("1.10")}

        self.start(profile, totals)
        self.assertEqual(profile.enqueue().result(LONGEST), Public("ada"))
        with self.assertNoLogs("rowlock", "WARNING"):
            self.assertEqual(totals.enqueue().result(LONGEST), {"net": Decimal("1.10")})

    def test_the_fields_of_a_model_keep_their_types_without_an_annotation(self):
        made = self.task(offers)
        self.start(made)
        at = REPORT["at"]
        want = [{"price": Decimal("10.50")}, {"price": Decimal("9.99"), "at": at}]
        receipt = made.enqueue()
        self.assertEqual(receipt.result(LONGEST), want)
        self.assertEqual(self.client.result(receipt.id)[0], {"price": "10.50"})

    def test_a_field_with_its_own_serializer_arrives_as_that_wrote_it(self):
        @self.task
        def label():
            return PriceLabel(price=Decimal("9.99"))

        self.start(label)
        self.assertEqual(label.enqueue().result(LONGEST), {"price": "EUR 9.99"})

    def test_a_hook_that_builds_a_new_task_loses_no_type(self):
        hook = rowlock.before_enqueue(lambda new: NewTask(new.kind, new.payload, new.options))
        self.addCleanup(rowlock.hooks.remove, hook)
        made = self.task(quote)
        self.start(made)
        self.assertEqual(made.enqueue("9.99").result(LONGEST), Decimal("9.99"))

    def test_types_that_do_not_fit_fail_only_their_readers(self):
        made = self.task(mixed)

        @self.task
        def parent():
            return len(steps.spawn("child", made, 40_000).result())

        self.start(made, parent)
        receipt = made.enqueue(40_000)
        self.assertRaisesRegex(InvalidError, "too large to keep its types", receipt.result, LONGEST)
        self.assertEqual(len(self.client.result(receipt.id)), 40_000)
        self.assertRaisesRegex(TaskFailedError, "too large to keep its types", parent.enqueue().result, LONGEST)


class InDouble(InMemory, OnServer):
    pass


class WithKeys(Case):
    def test_the_types_are_encrypted(self):
        client = Client(self.server.address, codec=keyring(self))
        self.addCleanup(client.close)

        @self.task(client=client)
        def child():
            return {"planted-key": Decimal(1)}

        @self.task(client=client)
        def parent():
            return steps.spawn("child", child).result()

        self.start(parent, child, client=client)
        self.assertEqual(parent.enqueue().result(LONGEST), {"planted-key": Decimal(1)})
        files = b"".join(path.read_bytes() for path in Path(self.server.dir).rglob("*") if path.is_file())
        self.assertFalse(b"planted-key" in files)


class BelowLevel15(Case):
    level = 14

    def test_the_task_completes_with_plain_json(self):
        made = self.task(report)
        self.start(made)
        self.assertEqual(made.enqueue().result(LONGEST), REPORT_JSON)


class RoundTrip(InMemory, Case):
    LEAVES = (None, True, 7, 0.5, "9.99", Decimal("9.99"), UUID(int=7), date(2030, 1, 2), b"\xff")

    def value(self, rng, depth):
        if not depth:
            return rng.choice(self.LEAVES)
        items = [self.value(rng, rng.randrange(depth)) for _ in range(rng.randrange(4))]
        keys = rng.sample(["a", "b", 1, 2, date(2030, 1, 2)], len(items))
        return rng.choice([items, tuple(items), dict(zip(keys, items, strict=True))])

    def test_random_results(self):
        rng, made = random.Random(1), Task(lambda: None)
        for _ in range(300):
            value = self.value(rng, 3)
            data, types = made.encode_result(value)
            self.assertEqual(repr(stored.decode(data, made.returns, types)), repr(value))
