"""Rows of SQLModel and SQLAlchemy as arguments and results."""

import json
import unittest
from typing import Any

import pydantic
from sqlalchemy import orm
from sqlmodel import Field, Relationship, Session, SQLModel, create_engine

from rowlock import InvalidError, NewTask, steps, task, testing
from tests.samples import task_of

SAVED = {"id": 1, "plan": "gold", "credit": 50}
ADVICE = "is an ORM object: send its primary key"


class Customer(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    plan: str = "free"
    credit: int = 0


class Team(SQLModel, table=True):
    id: int = Field(primary_key=True)
    name: str
    members: list["Member"] = Relationship()


class Member(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    team_id: int | None = Field(default=None, foreign_key="team.id")


class Invoice(pydantic.BaseModel):
    customers: list[Customer]
    source: Any = pydantic.Field(default=None, exclude=True)


class Base(orm.DeclarativeBase):
    pass


class Plain(Base):
    __tablename__ = "plain"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)


class Account(orm.MappedAsDataclass, Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    plan: orm.Mapped[str] = orm.mapped_column(default="free")


def received(hint, value):
    handler = task_of(hint)
    return handler.arguments(handler.new(value).data()).arguments["value"]


class Rows(unittest.TestCase):
    def setUp(self):
        engine = create_engine("sqlite://")
        self.addCleanup(engine.dispose)
        SQLModel.metadata.create_all(engine)
        Base.metadata.create_all(engine)
        self.session = Session(engine)
        self.addCleanup(self.session.close)

    def commit(self, row):
        self.session.add(row)
        self.session.commit()
        return row

    def test_a_committed_row_arrives_as_it_was_saved(self):
        row = self.commit(Customer(plan="gold", credit=50))
        for name, send in {
            "annotated": lambda: received(Customer, row).model_dump(),
            "in a list": lambda: received(list[Customer], [row])[0].model_dump(),
            "in a model": lambda: received(Invoice, Invoice(customers=[row])).model_dump()["customers"][0],
            "without a signature": lambda: json.loads(NewTask("invoice", row).data()),
            "as a result": lambda: json.loads(task_of(Any).encode_result(row).data),
        }.items():
            with self.subTest(name):
                self.session.commit()
                self.assertNotIn("plan", vars(row))
                self.assertEqual(send(), SAVED)

    def test_a_row_that_cannot_be_loaded_is_refused(self):
        customer, account = self.commit(Customer(plan="gold")), self.commit(Account(id=1, plan="gold"))
        self.session.close()
        for hint, value in [(Customer, customer), (Any, customer), (dict[str, Customer], {"a": customer}), (Account, account)]:
            with self.subTest(hint=hint), self.assertRaisesRegex(InvalidError, rf"\.id cannot be loaded.*{ADVICE}"):
                task_of(hint).new(value)
        with self.assertRaisesRegex(InvalidError, ADVICE):
            NewTask("invoice", Invoice(customers=[customer])).data()
        self.assertEqual(NewTask("invoice", Invoice(customers=[], source=customer)).data(), b'{"customers":[]}')

    def test_a_row_that_needs_no_loading_is_still_sent(self):
        row = self.commit(Customer(plan="gold", credit=50))
        self.session.refresh(row)
        self.session.close()
        self.assertEqual(received(Customer, row).model_dump(), SAVED)
        unsaved = received(Team, Team(name="red"))
        self.assertEqual((unsaved.id, unsaved.name), (None, "red"))

    def test_a_field_that_would_arrive_with_its_default_is_refused(self):
        row = Customer()
        del row.plan
        with self.assertRaisesRegex(InvalidError, rf"value\.plan.*{ADVICE}"):
            task_of(Customer).new(row)

    def test_a_relationship_that_would_arrive_empty_is_refused(self):
        team = self.commit(Team(id=1, name="red", members=[Member()]))
        self.assertRaisesRegex(InvalidError, rf"value\.members is a relationship.*{ADVICE}", received, Team, team)

    def test_every_refusal_advises_the_key(self):
        plain = self.commit(Plain(id=1))
        for hint, value in [(Plain, plain), (list[Any], [plain]), (int, Customer())]:
            with self.subTest(hint=hint), self.assertRaisesRegex(InvalidError, ADVICE):
                task_of(hint).new(value)
        with testing.memory() as memory:
            with self.assertRaisesRegex(InvalidError, ADVICE):
                memory.client.signal("0000000000001", "row", plain)

            @task
            def load() -> None:
                steps.run("load", lambda: plain)

            self.assertIn(ADVICE, testing.run(load.new()).error)

    def test_a_result_that_cannot_be_loaded_completes_its_task_and_cannot_be_read(self):
        @task
        def sign_up() -> Customer:
            with self.session:
                return self.commit(Customer(plan="gold"))

        @task
        def welcome() -> None:
            steps.spawn("child", sign_up.new()).result()

        with testing.memory(), self.assertLogs("rowlock", "WARNING") as logs:
            receipt = sign_up.enqueue()
            self.assertEqual(receipt.wait().state, "completed")
            with self.assertRaisesRegex(InvalidError, "was dropped"):
                receipt.result()
            self.assertIn("was dropped", welcome.enqueue().wait().errors[-1].message)
        self.assertIn("return its primary key", logs.output[0])
