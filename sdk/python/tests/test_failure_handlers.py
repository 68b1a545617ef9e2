"""Failure handlers, on a real server and in memory."""

from __future__ import annotations

import itertools
import logging
import tempfile
import threading
import unittest
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from pathlib import Path

from rowlock import (
    Client,
    Failure,
    FailureFunction,
    FailureHandler,
    InvalidError,
    NewBatch,
    NewTask,
    Permanent,
    Task,
    Worker,
    current_task,
    failure_handler,
    steps,
    task,
    testing,
    testserver,
)
from rowlock.keyring import Keyring
from tests.conformance import LONGEST, eventually
from tests.server import Server
from tests.test_last_attempt import die

KEY = "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c"
DAY = date(2026, 1, 31)
handled: list[tuple[str, Failure, date, dict[str, str]]] = []


@failure_handler
def charge_failed(failure: Failure, case: str, day: date) -> None:
    handled.append((case, failure, day, current_task().labels))


@task(queue="billing", on_failure=charge_failed, max_attempts=2, backoff=[0.001], labels={"tenant": "acme"})
def charge(case: str, day: date, note: str = "") -> None:
    raise Permanent("declined") if case == "failed" else ConnectionError("down")


@task(queue="billing")
def order() -> None:
    steps.spawn("charge", charge, "child", DAY)
    steps.wait("never")


@dataclass
class Card:
    expires: date


def keyring(test: unittest.TestCase) -> Keyring:
    directory = tempfile.TemporaryDirectory()
    test.addCleanup(directory.cleanup)
    (path := Path(directory.name) / "keys").write_text(KEY)
    path.chmod(0o600)
    return Keyring(str(path))


class FailureHandlers(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        logging.disable(logging.ERROR)
        self.addCleanup(logging.disable, logging.NOTSET)
        handled.clear()

    def work(self, worker: Worker) -> None:
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)

    def enqueue_cases(self, client: Client) -> dict[str, tuple[str, str]]:
        """Enqueue a task for each way to fail, and each source. Return the reasons and errors that their handlers must get."""
        failed = client.enqueue(charge.new("failed", DAY, "the handler omits this argument")).id
        client.enqueue(charge.new("attempts_exhausted", DAY))
        client.enqueue(charge.new("dependency_failed", DAY), depends_on=failed)
        blocker = client.enqueue(NewTask("blocker"), queue="unserved", delay="1h").id
        client.enqueue(charge.new("expired", DAY), ttl=0.001, depends_on=blocker)
        client.schedules.put("yearly", "@yearly", charge.new("schedule", DAY))
        client.schedules.trigger("yearly")
        client.batches.enqueue(NewBatch(), [charge.new("batch", DAY)])
        client.enqueue(order.new())
        exhausted = dict.fromkeys(("attempts_exhausted", "schedule", "batch", "child"), ("attempts_exhausted", "ConnectionError"))
        return exhausted | {
            "failed": ("failed", "declined"),
            "expired": ("expired", ""),
            "dependency_failed": ("dependency_failed", ""),
        }

    def check(self, client: Client, expected: dict[str, tuple[str, str]], finish: Callable[[int], object]) -> None:
        """Check that each dead letter has one task of the handler, which has run, and that a second death has another."""
        finish(len(expected))
        got = sorted((case, (f.reason, f.summary)) for case, f, *_ in handled)
        self.assertEqual(got, sorted(expected.items()))
        for case, failure, day, labels in handled:
            dead = client.get(failure.task_id)
            self.assertEqual((dead.state, dead.decode_payload()["case"]), ("dead_letter", case))
            self.assertEqual(dead.errors[-1].summary if dead.errors else "", failure.summary)
            self.assertEqual(dead.on_failure, FailureHandler("charge_failed"))
            self.assertEqual((failure.kind, failure.queue, day, labels), ("charge", "billing", DAY, {"tenant": "acme"}))
        client.retry(again := next(f.task_id for case, f, *_ in handled if case == "failed"))
        finish(len(expected) + 1)
        self.assertEqual([f.task_id for _, f, *_ in handled[len(expected) :]], [again])
        self.assertEqual([t.id for t in client.list(queue="billing") if t.failure], [])
        done = [client.get(t.id) for t in client.list(queue="billing", states=["completed"])]
        self.assertEqual(sorted(t.decode_payload()["case"] for t in done if t.failure), sorted([*expected, "failed"]))

    def test_each_dead_letter_runs_the_handler_once_with_its_encrypted_payload(self) -> None:
        server = Server()
        self.addCleanup(server.remove)
        client = Client(server.address, codec=keyring(self))
        self.addCleanup(client.close)
        client.enqueue(charge.new("poison", DAY), max_worker_deaths=1)
        die(client, "billing")
        expected = self.enqueue_cases(client) | {"poison": ("poison", "killed")}
        eventually("a task expires", lambda: any(t.reason == "expired" for t in client.list(queue="billing")))
        self.work(Worker([charge, order], client=client))

        def finish(count: int) -> None:
            eventually("the handlers complete", lambda: len([*client.list(queue="billing", states=["completed"])]) >= count)

        self.check(client, expected, finish)

        # An ordinary task must not get the plaintext of another kind.
        ordinary = task(kind="ordinary", queue="other", max_attempts=1)(lambda case, day: None)
        self.work(Worker([ordinary], client=client))
        client.enqueue(charge.new("failed", DAY), on_failure=FailureHandler("ordinary", "other"))
        eventually("it fails", lambda: [t.state for t in client.list(queue="other")] == ["dead_letter"])

    def test_in_memory(self) -> None:
        with testing.memory(allow_failures=True) as memory:
            memory.client.codec = keyring(self)
            expected = self.enqueue_cases(memory.client)
            memory.advance(1)
            self.check(memory.client, expected, lambda _: memory.run())

    def test_parameters(self) -> None:
        got: list[object] = []

        @failure_handler
        def model(failure: Failure, card: Card) -> None:
            got.append(card)

        @failure_handler
        async def any_kind(failure: Failure) -> None:
            got.append((failure.kind, current_task().payload))

        @failure_handler
        def all_arguments(failure: Failure, **arguments: object) -> None:
            got.append(arguments)

        failure = Failure(kind="pay")
        card = {"expires": "2026-01-31"}
        for payload, handler in [(b"\xff", any_kind), ({"a": 1}, all_arguments), (card, model), ({"card": card, "a": 1}, model)]:
            self.assertEqual(testing.run(NewTask("pay", payload), handler, failure=failure).state, "completed")
        self.assertEqual(got, [("pay", b"\xff"), {"a": 1}, Card(DAY), Card(DAY)])
        self.assertIn("reports no failure", testing.run(NewTask("any_kind"), any_kind).error)

    def test_a_parameter_that_the_task_never_sends_is_refused(self) -> None:
        def by_id(user_id: int) -> None: ...
        def by_model(card: Card) -> None: ...
        def by_later_model(card: Later) -> None: ...  # type: ignore[name-defined]  # noqa: F821
        def misnamed(failure: Failure, user: int) -> None: ...
        def whole(failure: Failure, card: Card) -> None: ...
        def field(failure: Failure, expires: date) -> None: ...

        def define(fn: Callable[..., None], handler: Callable[..., None]) -> None:
            task(kind=f"sender{next(numbers)}", on_failure=failure_handler(kind=f"handler{next(numbers)}")(handler))(fn)

        numbers = itertools.count()
        self.assertRaisesRegex(InvalidError, "requires user, which task sender0 does not send", define, by_id, misnamed)
        self.assertRaisesRegex(InvalidError, "requires user_id", define, lambda user: None, lambda failure, user, user_id: None)
        self.assertRaisesRegex(InvalidError, "requires case, day", order.options, on_failure=charge_failed)
        define(by_id, lambda failure, user=0: None)
        define(lambda **arguments: None, misnamed)
        define(lambda user=0: None, misnamed)
        define(by_model, field)
        define(by_later_model, field)
        define(lambda expires: None, whole)

    def test_a_renamed_handler_runs_the_failure_tasks_of_its_alias(self) -> None:
        got: list[str] = []
        renamed = failure_handler(kind="new_name", aliases=["old_name"])(lambda failure: got.append(failure.summary))

        @task(on_failure=renamed, retry_on=ConnectionError)
        def find() -> None:
            raise LookupError("no such user")

        self.assertEqual(set(Worker([find])._settings().info["kinds"]), {"find", "new_name", "old_name"})
        with testing.memory(allow_failures=True) as memory:
            find.options(on_failure="old_name").enqueue()
            memory.run()
        self.assertEqual(got, ["LookupError: no such user"])

    def test_a_worker_runs_the_handlers_that_share_its_queues(self) -> None:
        elsewhere = failure_handler(kind="elsewhere", queue="ops")(lambda failure: None)
        report = task(kind="report", queue="reports", on_failure=elsewhere)(lambda: None)
        for tasks, kinds, queues in [
            ([charge], {"charge", "charge_failed"}, {"billing"}),
            ([report], {"report"}, {"reports"}),
            ([report, elsewhere], {"report", "elsewhere"}, {"reports", "ops"}),
        ]:
            info = Worker(tasks)._settings().info
            self.assertEqual((set(info["kinds"]), {q["queue"] for q in info["queues"]}), (kinds, queues))

    def test_a_worker_with_a_handler_has_up_to_1000_kinds(self) -> None:
        many = [Task(lambda: None, f"{i:0128}") for i in range(999)]
        self.assertEqual(len(Worker(many[:100])._settings().info["kinds"]), 100)
        self.assertEqual(Worker(many[:101])._settings().info["kinds"], [])
        self.assertRaisesRegex(InvalidError, "at most 1,000 kinds", Worker, [charge, *many])
        with testserver.Server() as server:
            charge.enqueue("failed", DAY)
            server.run(Worker([charge, *many[1:]]))
        self.assertEqual([case for case, *_ in handled], ["failed"])

    def test_the_failed_task_chooses_among_handlers_of_one_kind(self) -> None:
        marked: list[str] = []

        def marker(table: str, queue: str = "") -> FailureFunction:
            @failure_handler(kind="mark_failed", aliases="marked", queue=queue)
            def mark(failure: Failure) -> None:
                marked.append(f"{failure.kind} in {table}")

            return mark

        def check(run: Callable[[], object], *tables: str) -> None:
            marked.clear()
            refund.enqueue()
            sale.enqueue()
            sale.options(on_failure="marked").enqueue()
            invoice.enqueue()
            other.options(on_failure="mark_failed").enqueue()
            run()
            kinds = ("refund", "sale", "sale", "invoice", "other")
            self.assertCountEqual(marked, [f"{kind} in {table}" for kind, table in zip(kinds, tables, strict=True)])

        def fail() -> None:
            raise Permanent("declined")

        refund = task(kind="refund", on_failure=marker("refunds", queue="default"))(fail)
        sale = task(kind="sale", on_failure=marker("sales"))(fail)
        invoice = task(kind="invoice", on_failure=marker("invoices"))(fail)
        other = task(kind="other")(fail)
        own = ("refunds", "sales", "sales", "invoices", "invoices")
        with testing.memory() as memory:
            check(memory.run, *own)
            listed = marker("all")
            check(memory.run, *["all"] * 5)
        with testserver.Server() as server:
            check(lambda: server.run(refund, sale, invoice, other), *own)
            check(lambda: server.run(refund, sale, invoice, other, listed), *["all"] * 5)

    def test_a_worker_locates_arguments_by_its_own_task_or_an_imported_one(self) -> None:
        got: list[Card | None] = []

        @failure_handler(queue="ops")
        def card_failed(failure: Failure, user: int = 0, card: Card | None = None) -> None:
            got.append(card)

        @task(on_failure=card_failed)
        def verify(card: Card) -> None:
            raise Permanent("declined")

        with testserver.Server() as server:
            verify.enqueue(Card(DAY))
            server.run(verify)
            server.run(card_failed)
            task(kind="verify")(lambda: None)
            verify.enqueue(Card(DAY))
            server.run(verify, card_failed)
        self.assertEqual(got, [Card(DAY), Card(DAY)])

    def test_mistakes(self) -> None:
        self.assertRaisesRegex(InvalidError, "first parameter", failure_handler, lambda: None)
        self.assertRaisesRegex(InvalidError, "no option 'max_attempts'.*aliases.*queue set", failure_handler, max_attempts=2)
        with testing.memory():
            self.assertRaisesRegex(InvalidError, "cannot enqueue the failure handler", charge_failed.enqueue)
            self.assertRaisesRegex(InvalidError, "@failure_handler", order.options(on_failure=charge).enqueue)
            self.assertRaisesRegex(InvalidError, "must differ", order.options(on_failure="order").enqueue)
