"""The outbox helper, with real PostgreSQL, the relay and a server."""

import asyncio
import json
import os
import re
import sqlite3
import subprocess
import unittest
from datetime import datetime, timezone
from pathlib import Path
from unittest import mock

import django.conf
import psycopg
import sqlalchemy
from django.db import connection, transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from rowlock import Client, FailureHandler, InvalidError, NewTask, RowlockError, outbox, task, testserver
from tests.postgres import Postgres
from tests.server import BINARY, ROOT, Server


# region insert
@task(queue="mail")
def receipt(order: int, details: dict | None = None) -> None: ...


# endregion


def example_task(name, valid, kind="", payload_bytes=0, labels_count=0, require_count=0, parents_count=0, **options):
    """Return the task of an element of sdk/conformance/new-tasks.json."""
    for option, count in (("labels", labels_count), ("require", require_count)):
        if count:
            options[option] = {str(i): "" for i in range(count)}
    if parents_count:
        options["depends_on"] = [f"{1_000_000 + i:013}" for i in range(parents_count)]
    if "on_failure" in options or "on_failure_queue" in options:
        options["on_failure"] = FailureHandler(options.get("on_failure", ""), options.pop("on_failure_queue", ""))
    return NewTask(kind, b"x" * payload_bytes, options)


def is_valid(call, new):
    try:
        call(new)
    except RowlockError as e:
        return not isinstance(e, InvalidError)
    return True


class Outbox(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.database = Postgres()
        cls.addClassCleanup(cls.database.remove)
        cls.server = Server()
        cls.addClassCleanup(cls.server.remove)
        cls.client = Client(cls.server.address)
        cls.addClassCleanup(cls.client.close)

    def setUp(self):
        self.connection = psycopg.connect(self.database.dsn, autocommit=True)
        self.addCleanup(self.connection.close)
        self.connection.execute(outbox.schema())

    def relay(self, table=outbox.TABLE):
        """Run the relay, then remove and return the tasks that it enqueued."""
        command = [BINARY, "outbox", "--once", "--dsn", self.database.dsn, "--table", table, "--addr", self.server.ports["api"]]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        self.assertEqual(done.returncode, 0, done.stderr)
        tasks = [self.client.get(t.id) for t in self.client.list(queue="mail")]
        if tasks:
            self.client.delete(*(t.id for t in tasks))
        return tasks

    def orders(self, **options):
        return sorted(t.decode_payload()["order"] for t in self.relay(**options))

    def test_only_committed_tasks_are_enqueued(self):
        with self.connection.transaction():
            outbox.enqueue(self.connection, receipt.new(1), receipt.new(2))
            self.assertEqual(self.orders(), [])
        with self.connection.transaction(force_rollback=True):
            outbox.enqueue(self.connection, receipt.new(3))
        outbox.enqueue(self.connection)
        self.assertEqual(self.orders(), [1, 2])

    def test_the_failure_handler_is_preserved(self):
        handler = FailureHandler("receipt_failed", "ops")
        outbox.enqueue(self.connection, receipt.options(on_failure=handler).new(1))
        self.assertEqual([t.on_failure for t in self.relay()], [handler])

    def test_payload_and_options_are_preserved(self):
        run_at = datetime(2099, 1, 31, tzinfo=timezone.utc)
        options = {"run_at": run_at, "priority": 0, "max_attempts": 3, "timeout": "90s", "labels": {"a": "b"}, "backoff": [1, 2]}
        new = receipt.options(**options, unique="k", unique_mode="return", ordered="o").new(1, {"z": 1e300, "a": "\0%s'"})
        outbox.enqueue(self.connection, new)
        (got,) = self.relay()
        self.assertEqual(got.payload, new.data())
        self.assertEqual((got.run_at, got.priority, got.max_attempts, got.timeout_seconds), (run_at, 0, 3, 90))
        self.assertEqual((got.labels, got.unique_key, got.singleton_key, got.ordered), ({"a": "b"}, "k", "o", True))

    def test_async_connection_and_custom_table(self):
        table = 'public.100% "outbox"'
        self.connection.execute(outbox.schema(table))

        async def place_order():
            async with await psycopg.AsyncConnection.connect(self.database.dsn) as connection:
                await outbox.aenqueue(connection, receipt.new(4), table=table)

        asyncio.run(place_order())
        query, argument = outbox.statement([receipt.new(5)], table=table, placeholder="$1")
        psycopg.RawCursor(self.connection).execute(query, [argument])
        self.assertEqual(self.orders(table=table), [4, 5])

    def test_django_connection(self):
        database = {"ENGINE": "django.db.backends.postgresql", "HOST": self.database.dir, "USER": "app", "NAME": "postgres"}
        django.conf.settings.configure(DATABASES={"default": database})
        django.setup()
        self.addCleanup(connection.close)
        for order in (6, 7):
            with transaction.atomic():
                outbox.enqueue(connection, receipt.new(order))
                transaction.set_rollback(order == 7)
        self.assertEqual(self.orders(), [6])

    def url(self):
        return f"postgresql+psycopg://app@/postgres?host={self.database.dir}"

    def test_example_in_the_guide(self):
        self.connection.execute("CREATE TABLE orders (id bigint)")
        self.addCleanup(self.connection.execute, "DROP TABLE orders")
        database_url = self.database.dsn
        # region insert
        with psycopg.connect(database_url) as db, db.transaction():
            db.execute("INSERT INTO orders (id) VALUES (4711)")
            outbox.enqueue(db, receipt.new(4711))
        # endregion
        self.assertEqual(self.orders(), [4711])

    def test_sqlalchemy(self):
        table = "a :name, 100%"
        self.connection.execute(outbox.schema(table))
        engine = sqlalchemy.create_engine(self.url())
        self.addCleanup(engine.dispose)
        for order, tx in enumerate((orm.Session(engine), orm.scoped_session(orm.sessionmaker(engine)), engine.connect())):
            outbox.enqueue(tx, receipt.new(-1), table=table)
            tx.rollback()
            outbox.enqueue(tx, receipt.new(order), table=table)
            with self.assertRaisesRegex(TypeError, "use outbox.enqueue"):
                asyncio.run(outbox.aenqueue(tx, receipt.new(-2), table=table))
            tx.commit()
            tx.close()
        self.assertRaisesRegex(TypeError, "no transaction", outbox.enqueue, engine, receipt.new(-3))
        self.assertEqual(self.orders(table=table), [0, 1, 2])

    def test_sqlite_creates_the_table_and_refuses_tasks(self):
        sqlite = sqlalchemy.create_engine("sqlite://")
        postgres = sqlalchemy.create_engine(self.url())
        table = outbox.sqlalchemy_table(sqlalchemy.MetaData(), "declared")
        for engine in (sqlite, postgres):
            self.addCleanup(engine.dispose)
            table.metadata.create_all(engine)
            with engine.begin() as tx:
                tx.execute(table.delete())  # as the clean-up of a test does
        for tx in (orm.Session(sqlite), sqlite.connect(), sqlite3.connect(":memory:")):
            self.assertRaisesRegex(InvalidError, "needs PostgreSQL", outbox.enqueue, tx, receipt.new(1))
            tx.close()
        outbox.enqueue(self.connection, receipt.new(2), table="declared")
        self.assertEqual(self.orders(table="declared"), [2])

    def test_async_sqlalchemy(self):
        async def place_orders():
            engine = create_async_engine(self.url())
            for order, tx in enumerate((AsyncSession(engine), await engine.connect())):
                await outbox.aenqueue(tx, receipt.new(-1))
                await tx.rollback()
                await outbox.aenqueue(tx, receipt.new(order))
                self.assertRaisesRegex(TypeError, "await outbox.aenqueue", outbox.enqueue, tx, receipt.new(-2))
                await tx.commit()
                await tx.close()
            await engine.dispose()

        asyncio.run(place_orders())
        self.assertEqual(self.orders(), [0, 1])

    def test_a_test_server_delivers_the_rows(self):
        self.connection.execute(outbox.schema("delivered"))
        outbox.enqueue(self.connection, *(receipt.options(unique="k").new(order) for order in (8, 9)), table="delivered")
        with mock.patch.dict(os.environ, ROWLOCK_BINARY=str(BINARY)), testserver.Server() as server:
            self.assertEqual(server.deliver_outbox(self.url(), table="delivered"), (1, 1))
            self.assertEqual([server.client.get(t.id).decode_payload()["order"] for t in server.client.list(queue="mail")], [8])
            with self.assertRaisesRegex(RowlockError, "has no table missing: .*--table.*schema=.*create it with CREATE"):
                server.deliver_outbox(self.database.dsn, table="missing")

    def test_a_test_server_takes_the_url_of_an_engine(self):
        database = Postgres()
        self.addCleanup(database.remove)
        with psycopg.connect(database.dsn) as db:
            db.execute(f"ALTER ROLE app PASSWORD 'a b+c@?'; {outbox.schema()}")
            outbox.enqueue(db, receipt.new(1))
        Path(database.dir, "data/pg_hba.conf").write_text("local all all scram-sha-256")
        database.run("pg_ctl", "-w", "-l", "log", "restart")
        with mock.patch.dict(os.environ, ROWLOCK_BINARY=str(BINARY)), testserver.Server() as server:
            for driver, rows in (("postgresql+psycopg", 1), ("postgresql", 0)):
                url = sqlalchemy.URL.create(driver, "app", "a b+c@?", database="postgres", query={"host": database.dir})
                self.assertEqual(server.deliver_outbox(url), (rows, 0))
            self.assertRaisesRegex(RowlockError, "password authentication failed", server.deliver_outbox, str(url))

    def test_exactly_the_tasks_that_a_server_refuses_as_invalid_are_refused(self):
        table = (ROOT / "sdk/conformance/new-tasks.json").read_text(encoding="utf-8")
        examples = json.loads(re.sub(r'"(.)\*(\d+)"', lambda m: f'"{m[1] * int(m[2])}"', table))
        # Python can also pass values of the wrong type.
        lenient = [{"priority": "5"}, {"max_attempts": "0"}, {"priority": 5.0}, {"unique": "case", "unique_mode": "RETURN"}]
        wrong = [{"unique": 7}, {"fair_key": 0}, {"priority": 1.5}, {"priority": False}, {"priority": ""}, {"queue": 7}]
        examples += [{"name": str(options), "valid": options in lenient, **options} for options in lenient + wrong]
        for example in examples:
            with self.subTest(example["name"]):
                new = example_task(**example)
                got = {"server": is_valid(self.client.enqueue, new), "outbox": is_valid(lambda t: outbox.statement([t]), new)}
                self.assertEqual(got, dict.fromkeys(got, example["valid"]))

    def test_invalid_tasks_are_refused_before_the_insert(self):
        for invalid in (receipt, NewTask("x", None, {"after": "a"}), NewTask("x", None, {"dellay": 1})):
            with self.assertRaises(InvalidError):
                outbox.enqueue(self.connection, invalid)

    def test_the_schema_is_the_documented_one(self):
        self.assertIn(outbox.schema().partition("(")[2], (ROOT / "docs/guides/outbox.md").read_text())
