"""A task meets a worker whose function has fewer parameters than its producer's."""

import contextlib
import importlib.util
import json
import subprocess
import sys
import threading
import types
import unittest
from unittest import mock

import rowlock.testing
from rowlock import Client, NewTask, Permanent, Task, TaskFailedError, Worker, _control, task, testserver
from tests import released
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually
from tests.server import BINARY

MODELS = """
import dataclasses, typing, pydantic
from pydantic import AliasChoices, BaseModel, ConfigDict, Field

@dataclasses.dataclass
class Data:
    customer: int = 0

@dataclasses.dataclass
class Required:
    customer: int

@dataclasses.dataclass
class SameName:
    event: int

class Keys(typing.TypedDict, total=False):
    customer: int

class Model(BaseModel):
    customer: int = 0

class Open(Model):
    model_config = ConfigDict(extra="allow")

class Closed(Model):
    model_config = ConfigDict(extra="forbid")

class Aliased(BaseModel):
    customer: int = Field(0, alias="customerId")

class Root(pydantic.RootModel[Model]):
    pass

class Numbers(pydantic.RootModel[list[int]]):
    pass

ORDINARY = [
    ("Data", Data(7)), ("Required", Required(7)), ("SameName", SameName(7)), ("Keys", {"customer": 7}),
    ("Model", Model(customer=7)), ("Open", Open(customer=7, more=1)), ("Closed", Closed(customer=7)),
    ("Aliased", Aliased(customerId=7)),
    ("Root", Root(Model(customer=7))), ("Numbers", Numbers([7])), ("Model | None", Model(customer=7)), ("Model | None", None),
    ("Open | None", Open(customer=7)), ("Required | Aliased", Required(7)), ("Data = Data(1)", Data(7)), ("Data = None", Data(7)),
]

# These write an object under the parameter's name.

@dataclasses.dataclass
class Envelope:
    event: dict
    id: int = 0

class EnvelopeKeys(typing.TypedDict):
    event: dict

class AliasedEnvelope(BaseModel):
    body: dict = Field(alias="event")

class Anything(BaseModel):
    model_config = ConfigDict(extra="allow")

class Mapping(pydantic.RootModel[dict]):
    pass

class Wrapped(Model):
    @pydantic.model_serializer
    def wrap(self):
        return {"event": {"customer": self.customer}, "version": 2}

    @pydantic.model_validator(mode="before")
    @classmethod
    def unwrap(cls, data):
        return data.get("event", data)

BODY = {"customer": 7}
LOOK_NAMED = [
    ("Envelope", Envelope(BODY, 1)), ("EnvelopeKeys", {"event": BODY}), ("AliasedEnvelope", AliasedEnvelope(event=BODY)),
    ("Anything", Anything(event=BODY, id=1)), ("Mapping", Mapping({"event": BODY, "id": 1})), ("Wrapped", Wrapped(customer=7)),
]

class Choices(BaseModel):
    kind: str = Field("", validation_alias=AliasChoices("type", "event"))

@dataclasses.dataclass
class Event:
    event: str
"""
if importlib.util.find_spec("msgspec"):
    MODELS += """
import msgspec

class Struct(msgspec.Struct, rename="upper", omit_defaults=True):
    customer: int = 0

class RenamedEnvelope(msgspec.Struct, rename={"body": "event"}):
    body: dict

ORDINARY += [("Struct", Struct(7)), ("Struct", Struct())]
LOOK_NAMED += [("RenamedEnvelope", RenamedEnvelope(BODY))]
"""

WRITE_PAYLOADS = """
import json, rowlock
for hint, value in ORDINARY + LOOK_NAMED:
    exec(f"def f(event: {hint}): ...")
    print(rowlock.Task(f).new(value).data().decode())
"""

models = sys.modules["signature_models"] = types.ModuleType("signature_models")
exec(MODELS, vars(models))


def function(parameters):
    exec(f"def f({parameters}): ...", vars(models))
    return Task(models.f)


class Layouts(unittest.TestCase):
    def test_an_old_worker_finds_the_new_argument_instead_of_an_empty_model(self):
        for hint, value in models.ORDINARY:
            old, new = function(f"event: {hint}"), function(f"event: {hint}, notify: bool = True")
            with self.subTest(hint):
                self.assertEqual(old.arguments(new.new(value).data()).args, (value,))
                self.assertRaisesRegex(TypeError, "f has no argument notify", old.arguments, new.new(value, notify=False).data())

    def test_none_is_not_read_as_an_empty_model(self):
        self.assertRaisesRegex(
            TypeError, "no argument notify", function("event: Data = None").arguments, b'{"event":null,"notify":1}'
        )
        self.assertRaises(Permanent, function("event: Data").arguments, b'{"event":null}')

    def test_the_payloads_of_every_release_decode(self):
        for version in released.COMMITS:
            written = subprocess.check_output([sys.executable, "-c", MODELS + WRITE_PAYLOADS], cwd=released.checkout(self, version))
            for (hint, value), payload in zip(models.ORDINARY + models.LOOK_NAMED, written.splitlines(), strict=True):
                with self.subTest(version=version, hint=hint, payload=payload):
                    self.assertEqual(function(f"event: {hint}").arguments(payload).args, (value,))

    def test_a_model_that_looks_like_named_arguments_can_be_enqueued(self):
        for hint, value in models.LOOK_NAMED:
            with self.subTest(hint):
                handler = function(f"event: {hint}")
                self.assertEqual(handler.arguments(handler.new(value).data()).args, (value,))

    def test_a_field_may_have_the_name_of_its_parameter(self):
        for hint, want in [("Event", models.Event("created")), ("Choices", models.Choices(type="created"))]:
            for parameters in (f"event: {hint}", f"event: {hint} | None", f"event: {hint}, notify: bool = True"):
                with self.subTest(parameters):
                    self.assertEqual(function(parameters).arguments(b'{"event":"created"}').args, (want,))

    def test_unknown_fields_are_ignored(self):
        for payload in (
            {"customer": 7, "dry_run": True},
            {"customer": 7, "event": {}},
            {"event": {"customer": 7, "dry_run": True}},
        ):
            with self.subTest(payload):
                self.assertEqual(function("event: Data").arguments(json.dumps(payload).encode()).args, (models.Data(7),))


@task(kind="send")
def send(to: str) -> str:
    return "old"


@task(kind="send_async")
async def send_async(to: str) -> str:
    return "old"


def newer(kind):
    return NewTask(kind, {"to": "ada", "language": "de"}, {"max_attempts": 1})


class Postponement(CommandTest):
    @contextlib.contextmanager
    def serving(self, *tasks):
        worker = Worker(tasks, self.client, queues=[self.queue], grace_period=0, heartbeat_process=False)
        thread = threading.Thread(target=worker.run)
        thread.start()
        try:
            yield
        finally:
            worker.stop()
            thread.join(LONGEST)

    def enqueue_newer(self):
        return [self.client.enqueue(newer(kind), queue=self.queue).id for kind in ("send", "send_async")]

    def await_postponed(self, ident):
        t = eventually("it is postponed", lambda: (t := self.client.get(ident)).state in ("scheduled", "dead_letter") and t)
        self.assertEqual((t.state, t.attempt, t.errors), ("scheduled", 0, []))

    def test_a_newer_worker_runs_the_task_with_its_only_attempt(self):
        def upgraded(to: str, language: str = "en") -> str:
            return language

        idents = self.enqueue_newer()
        with self.assertLogs("rowlock.worker", "WARNING") as logs, self.serving(send, send_async):
            for ident in idents:
                self.await_postponed(ident)
        self.assertRegex("\n".join(logs.output), "is postponed without using an attempt.*: send_async has no argument language")
        self.assertIn("send has no argument language", self.client.get(idents[0]).progress.message)
        with self.serving(Task(upgraded, "send"), Task(upgraded, "send_async")):
            self.assertEqual([self.client.result(ident, LONGEST) for ident in idents], ["de", "de"])

    def test_a_worker_with_processes_postpones(self):
        self.worker("--processes", "1", target="tests.test_signature_changes")
        for ident in self.enqueue_newer():
            self.await_postponed(ident)

    def test_the_task_fails_when_the_wait_is_over_however_old_it_is(self):
        with mock.patch.object(_control, "ARGUMENT_WAIT", 0.5), self.assertLogs("rowlock.worker") as logs, self.serving(send):
            ident = self.client.enqueue(newer("send"), queue=self.queue, delay=0.6).id
            failed = self.client.wait(ident, LONGEST)
        self.assertEqual((failed.state, failed.attempt), ("dead_letter", 1))
        self.assertEqual([e.message for e in failed.errors], ["TypeError: send has no argument language"])
        self.assertGreaterEqual((failed.errors[0].at - failed.enqueued_at).total_seconds(), 1.1, logs.output)


class InTests(unittest.TestCase):
    """No newer worker can follow, so the task fails at once."""

    def assert_fails(self, client):
        self.assertRaisesRegex(TaskFailedError, "send has no argument language", client.enqueue(newer("send")).result, LONGEST)

    def test_without_a_server(self):
        self.assertEqual(rowlock.testing.run(newer("send")).state, "failed")
        with rowlock.testing.memory() as tasks:
            self.assert_fails(tasks.client)
        with self.assertLogs("rowlock.worker"):
            self.assert_fails(Client(eager=True))

    def test_with_the_test_server(self):
        with mock.patch.dict("os.environ", ROWLOCK_BINARY=BINARY), testserver.Server() as server, self.assertLogs("rowlock.worker"):
            server.work(send)
            self.assert_fails(server.client)
