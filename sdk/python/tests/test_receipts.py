"""Receipts that are made from IDs, and the class of a failure."""

import asyncio
import pickle
import random
import socket
import uuid
from datetime import date

import rowlock
from rowlock import _error_text, _text, steps
from rowlock._steps import failures
from tests.application import Case, throw


class Receipts(Case):
    def test_from_an_id(self):
        @self.task
        def leap_day() -> date:
            return date(2028, 2, 29)

        receipt = leap_day.receipt(leap_day.enqueue().id)
        self.assertEqual(receipt.state(), "pending")
        self.start(leap_day)
        self.assertEqual((receipt.result(60), self.client.receipt(receipt.id).result(60)), (leap_day(), "2028-02-29"))
        self.assertEqual(asyncio.run(receipt.astate()), "completed")
        self.assertRaises(rowlock.NotFoundError, self.client.receipt("0000000099999").state)
        self.assertRaises(rowlock.InvalidError, leap_day.receipt, None)
        self.assertRaises(rowlock.InvalidError, leap_day.receipt(str(uuid.uuid4())).state)

    def test_error_type(self):
        @self.task(max_attempts=1)
        def fail(name: str) -> None:
            if name == "ConnectionResetError":
                steps.run("it's: a step", throw, "listed")
            errors = {"KeyError": KeyError("a: b"), "gaierror": socket.gaierror(), "OSError": rowlock.Permanent()}
            raise errors.get(name, rowlock.Permanent("declined: no funds")) from OSError()

        self.start(fail)
        for name in ("KeyError", "gaierror", "OSError", "ConnectionResetError", ""):
            with self.assertRaises(rowlock.TaskFailedError) as caught:
                fail.enqueue(name).result(60)
            self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).error_type, name)

    def test_the_error_type_of_a_typescript_worker(self):
        self.assertEqual(_text.error_type("Visa: declined [error type: CardError]"), "CardError")

    def test_class_names_round_trip(self):
        rng = random.Random(1)
        for _ in range(500):
            name = rng.choice(["A", "_Z"]) + "".join(rng.choices("aZ_9é", k=rng.randrange(9)))
            error = type(name, (Exception,), {})("".join(rng.choices(["B", ": ", "\n", ".", "' failed: "], k=rng.randrange(6))))
            of_step = failures.decode("pay", failures.summary(error, has_keys=False), failures.encode(error))
            for message in (
                _error_text.describe(error, "note"),
                failures.summary(error, has_keys=False),
                _error_text.describe(of_step),
            ):
                self.assertEqual(_text.error_type(message), name, message)
