"""Schedules as application data: reading them whole, updating them, and conditional writes."""

from __future__ import annotations

import asyncio
import json
import subprocess
from datetime import date
from decimal import Decimal
from typing import Any
from unittest import mock

from rowlock import (
    ChangedMeanwhileError,
    Client,
    DeniedError,
    Graph,
    InvalidError,
    NewBatch,
    NewTask,
    NotFoundError,
    StateError,
    UnknownOutcomeError,
    _hooks,
    default_client,
    testing,
)
from rowlock.keyring import Keyring
from rowlock.records import ScheduleInfo, ScheduleMisfire, ScheduleSpec
from tests.command import CommandTest
from tests.conformance import eventually
from tests.server import BINARY, Server


def digest(*to: str, **options: Any) -> NewTask:
    return NewTask("digest", {"to": [*to]}, options)


def recipients(schedule: ScheduleInfo) -> list[str]:
    return schedule.task.decode_payload()["to"]


def adding(to: str) -> Any:
    return lambda schedule: {"task": digest(*recipients(schedule), to)}


class Updates(CommandTest):
    def setUp(self) -> None:
        super().setUp()
        self.schedules = self.client.schedules
        self.name = self.queue
        self.path = f"/v1/schedules/{self.name}"

    def connect(self, address: str, **settings: Any) -> Client:
        client = Client(address, **settings)
        self.addCleanup(client.close)
        return client

    def with_keys(self) -> Client:
        keys = str(self.directory / "keys")
        subprocess.run([BINARY, "key", "create", keys], check=True, capture_output=True)
        return self.connect(self.server.address, codec=Keyring(keys))

    def update(self, **changes: Any) -> ScheduleInfo:
        return self.schedules.update(self.name, **changes)

    def definition(self) -> dict[str, Any]:
        """Return the stored schedule in the format of the API, without what changes by itself."""
        stored = self.client.call("GET", self.path)["schedule"]
        return {field: value for field, value in stored.items() if field not in ("etag", "revision", "updated_at", "health")}

    def test_get_returns_the_task_workflow_or_batch_with_its_types(self) -> None:
        payload = {"since": date(2030, 1, 2), "limit": Decimal("1.50")}
        one = NewTask("digest", payload, {"queue": "mail", "timeout": "1m", "labels": {"team": "a"}})
        for schedules in (self.schedules, self.with_keys().schedules):
            schedules.put(self.name, "@yearly", one, catch_up=3)
            found = schedules.get(self.name)
            task = found.task
            self.assertEqual((task.queue, task.kind, task.timeout_seconds, task.labels), ("mail", "digest", 60, {"team": "a"}))
            self.assertEqual((task.decode_payload(), task.unique_mode), (payload, ""))
            self.assertEqual(found.misfire, ScheduleMisfire("catch_up", 3, 60))

            schedules.put(self.name, "@yearly", Graph("g").add("a", digest()).add("b", one, after="a"))
            second = asyncio.run(schedules.aget(self.name)).workflow.tasks[1]
            self.assertEqual((second.ref, second.dependencies[0].ref, second.decode_payload()), ("b", "a", payload))

            schedules.put_batch(self.name, "@yearly", NewBatch(on_death=one), [digest()])
            found = schedules.get(self.name)
            self.assertEqual((found.task, found.batch.on_death.decode_payload()), (None, payload))
            self.assertEqual(found.batch.tasks[0].decode_payload(), {"to": []})

    def test_a_list_has_one_customer_and_no_payloads(self) -> None:
        names = [f"customer-4.{n:03}" for n in range(101)]  # more than a page

        async def fill_and_list() -> list[ScheduleInfo]:
            await asyncio.gather(*(self.schedules.aput(name, "@yearly", digest()) for name in (*names, "customer-42.000")))
            return [schedule async for schedule in self.schedules.alist("customer-4.")]

        for listed in (asyncio.run(fill_and_list()), list(self.schedules.list("customer-4."))):
            self.assertEqual([(s.name, s.task.kind) for s in listed], [(name, "digest") for name in names])
            self.assertRaisesRegex(ValueError, "a list omits payloads", listed[0].task.decode_payload)

    def test_only_the_given_fields_change(self) -> None:
        stored = {
            "spec": {"expression": "0 9 1 1 *\nexcept *-12-25", "time_zone": "Asia/Tokyo", "end_at": "2099-01-01T00:00:00.000001Z"},
            "task": {"queue": "mail", "kind": "digest", "payload_json": {"to": []}, "priority": 0, "cost": 2},
            "misfire": {"policy": "catch_up", "catch_up_ticks": 3},
            "declared": {"owner": "shop", "fields": {}},
            "max_runs": 7,
            "paused": True,
        }
        self.client.call("PUT", self.path, stored)
        before = self.definition()
        updated = self.schedules.update(self.name, {"keep_ticks": 5})
        self.assertEqual((updated.owner, updated.paused), ("shop", True))
        self.assertEqual(self.definition(), before | {"history_ticks": 5})

        self.assertEqual(self.update(expression="0 8 1 1 *").spec.expression, "0 8 1 1 *\nexcept *-12-25")
        self.assertEqual(self.update(except_on="*-12-24").spec.expression, "0 8 1 1 *\nexcept *-12-24")
        reset = self.update(except_on=None, in_zone=None, ending_at=None, end_after_runs=None)
        self.assertEqual((reset.spec, reset.max_runs), (ScheduleSpec("0 8 1 1 *"), 0))
        self.assertEqual(self.update(on_misfire="skip").misfire, ScheduleMisfire("skip", 0, 60))
        self.assertEqual(self.update(catch_up=2).misfire, ScheduleMisfire("catch_up", 2, 60))
        self.assertEqual(self.update(catch_up=None).misfire, ScheduleMisfire("fire_once", 0, 60))

        previewed = self.update(keep_ticks=9, preview_only=True)
        self.assertEqual((previewed.history_ticks, self.schedules.get(self.name).history_ticks), (9, 5))

    def test_the_options_that_a_new_task_lacks_stay(self) -> None:
        labels = {"team": "a", "rowlock.types": '{"date":[["since"]]}'}
        self.schedules.put(self.name, "@yearly", digest(queue="mail", priority=0, ordered="k", unique="u", cost=2, labels=labels))

        task = self.update(task=digest("ada", singleton="s", labels={"plan": "b"})).task
        self.assertEqual((task.decode_payload(), task.labels), ({"to": ["ada"]}, labels | {"plan": "b"}))
        self.assertEqual((task.queue, task.priority, task.cost, task.singleton_key, task.ordered), ("mail", 0, 2, "s", False))

        task = self.update(task_options={"priority": 9, "cost": None, "unique": None, "labels": None}).task
        self.assertEqual((task.queue, task.priority, task.cost, task.unique_key), ("mail", 9, 0, ""))
        self.assertEqual((task.decode_payload(), list(task.labels)), ({"to": ["ada"]}, ["rowlock.types"]))
        task = self.update(task=NewTask("ping")).task
        self.assertEqual((task.decode_payload(), task.labels), (None, {}))

        self.assertIsNone(self.update(task=Graph().add("a", digest())).task)
        self.assertRaisesRegex(InvalidError, "only to a single task", self.update, task_options={"priority": 1})
        self.assertEqual(len(self.update(batch=(NewBatch(), [digest(), digest()])).batch.tasks), 2)
        self.assertEqual(self.update(task=digest()).task.queue, "default")

    def test_unknown_fields_are_sent_back(self) -> None:
        self.schedules.put(self.name, "@yearly", digest())
        stored = self.client.call("GET", self.path)["schedule"]
        future = stored | {"a": 1, "spec": stored["spec"] | {"b": 2}, "task": stored["task"] | {"c": 3}}
        bodies = []

        def respond(path: str, body: bytes) -> tuple[int, bytes] | None:
            bodies.append(body)
            return (200, json.dumps({"schedule": future}).encode()) if path == self.path else None

        schedules = self.connect(self.proxy(respond)).schedules
        schedules.update(self.name, in_zone="Asia/Tokyo", task=digest("ada"), task_options={"priority": 1})
        sent = json.loads(bodies[-1])
        self.assertEqual((sent["a"], sent["spec"]["b"], sent["task"]["c"]), (1, 2, 3))

    def test_no_concurrent_edit_is_lost(self) -> None:
        self.schedules.put(self.name, "@yearly", digest())

        async def edit() -> None:
            in_loop = [self.schedules.aupdate(self.name, adding(to)) for to in "abc"]
            in_threads = [asyncio.to_thread(self.schedules.update, self.name, adding(to)) for to in "def"]
            await asyncio.gather(*in_loop, *in_threads, self.schedules.apause(self.name))

        asyncio.run(edit())
        self.assertEqual(sorted(recipients(self.schedules.get(self.name))), [*"abcdef"])

        def resume_meanwhile(schedule: ScheduleInfo) -> Any:
            if schedule.paused:
                asyncio.run(self.schedules.aresume(self.name))
            return {"keep_ticks": 5}

        resumed = self.schedules.update(self.name, resume_meanwhile)
        self.assertEqual((resumed.paused, resumed.history_ticks), (False, 5))

        self.assertRaises(NotFoundError, self.update, changes=lambda _: self.schedules.delete(self.name) or {"keep_ticks": 6})
        self.assertRaises(NotFoundError, self.schedules.get, self.name)

    def test_an_update_gives_up_on_a_schedule_that_always_changes(self) -> None:
        self.schedules.put(self.name, "@yearly", digest())

        def overtaken(schedule: ScheduleInfo) -> Any:
            self.update(keep_ticks=schedule.history_ticks + 1)
            return {"in_zone": "Asia/Tokyo"}

        with mock.patch("rowlock.schedules._UPDATE_ATTEMPTS", 3):
            self.assertRaises(ChangedMeanwhileError, self.update, changes=overtaken)
        self.assertEqual(self.schedules.get(self.name).history_ticks, 103)

    def test_an_update_whose_response_is_lost_is_applied_once(self) -> None:
        self.schedules.put(self.name, "@yearly", digest())
        bodies = []

        def lose_each_first_response(path: str, body: bytes) -> tuple[int, bytes] | None:
            if not body or body in bodies:
                return None
            bodies.append(body)
            self.client.call("PUT", path, body)
            self.update(keep_ticks=len(bodies))
            return 502, b""

        address = self.proxy(lose_each_first_response)
        updated = self.connect(address).schedules.update(self.name, adding("ada"))
        self.assertEqual((recipients(updated), updated.history_ticks), (["ada"], 1))

        self.assertRaises(UnknownOutcomeError, self.connect(address, retry_for=0).schedules.update, self.name, adding("bob"))
        self.assertEqual(recipients(self.schedules.get(self.name)), ["ada", "bob"])

    def test_an_encrypted_schedule_is_updated_without_its_key(self) -> None:
        keyed = self.with_keys().schedules
        etag = keyed.put(self.name, "@yearly", digest("ada")).etag
        self.assertEqual(keyed.update(self.name, task=digest("ada")).etag, etag)

        updated = self.update(in_zone="Asia/Tokyo", task_options={"priority": 9})
        self.assertRaisesRegex(ValueError, "encrypted with key", recipients, updated)
        self.assertRaisesRegex(ValueError, "encrypted with key", self.update, changes=adding("bob"))

        self.assertEqual(recipients(keyed.update(self.name, adding("bob"))), ["ada", "bob"])
        self.assertRaisesRegex(ValueError, "encrypted with key", recipients, self.schedules.get(self.name))

    def test_an_encrypted_payload_cannot_have_a_placeholder(self) -> None:
        keyed = self.with_keys().schedules
        dated = digest("{{nominal_date}}")
        self.assertRaisesRegex(InvalidError, "cannot expand {{nominal_date}}", keyed.put, self.name, "@yearly", dated)

        keyed.put(self.name, "@yearly", digest("{{not a placeholder}}", unique="{{schedule}}"))
        self.assertRaisesRegex(InvalidError, "cannot expand", keyed.update, self.name, task=dated)
        self.schedules.put(self.name, "@yearly", dated)  # without keys

    def test_hooks_see_only_a_new_task_and_restart_nothing(self) -> None:
        expiring = {"queue": self.queue, "ttl": 0.001}
        self.schedules.put(self.name, "@every 1s", digest(**expiring), end_after_failures=1)
        eventually("the schedule has ended", lambda: self.schedules.get(self.name).ended)
        hook = mock.Mock(side_effect=lambda task: task.with_options({"fair_key": "hooked"}))

        with mock.patch.object(_hooks.before, "all", (hook,)):
            self.assertEqual((self.update().ended, hook.call_count), ("max_failures", 0))
            self.assertEqual(self.update(task=digest()).ended, "max_failures")
            restarted = self.update(task=digest("ada"), expression="@yearly")
            self.assertEqual((restarted.ended, restarted.task.fair_key), ("", "hooked"))

    def test_an_outdated_etag_is_refused(self) -> None:
        name, schedules = self.name, self.schedules
        etag = schedules.put(name, "@yearly", digest(), etag="none").etag
        self.assertRaises(ChangedMeanwhileError, schedules.put, name, "@monthly", digest(), etag="none")
        current = self.update(keep_ticks=5, etag=etag)
        self.assertRaises(ChangedMeanwhileError, self.update, keep_ticks=6, etag=etag)
        self.assertRaises(ChangedMeanwhileError, asyncio.run, schedules.aupdate(name, keep_ticks=6, etag=etag))
        self.assertRaises(ChangedMeanwhileError, asyncio.run, schedules.aput(name, "@daily", digest(), etag=etag))
        self.assertRaises(ChangedMeanwhileError, schedules.put_batch, name, "@daily", NewBatch(), [digest()], etag=etag)
        schedules.delete(name, etag=current.etag)

        queues = self.client.queues
        first = queues.set(name, max_running=1, etag="none")
        queues.set(name, max_running=2, etag=first.etag)
        self.assertRaises(ChangedMeanwhileError, queues.set, name, max_running=3, etag=first.etag)
        queues.set(name, **first.settings)  # settings that were read carry no condition
        queues.delete(name, etag=queues.get(name).etag)

    def test_what_would_be_ignored_is_refused(self) -> None:
        etag = self.schedules.put(self.name, "@yearly", digest()).etag
        for changes in (
            lambda _: None,
            "@daily",
            {"start_paused": False},
            {"zone": None},
            {"etag": etag},
            {"task": None},
            {"expression": None},
            {"also_at": "@daily"},
            {"task": digest(), "batch": (NewBatch(), [digest()])},
            {"task_options": {"priorty": None}},
        ):
            with self.subTest(changes):
                self.assertRaises(InvalidError, self.update, changes=changes)
        for missing in (None, ""):
            self.assertRaises(InvalidError, self.update, keep_ticks=5, etag=missing)
            self.assertRaises(InvalidError, self.schedules.put, self.name, "@daily", digest(), etag=missing)
            self.assertRaises(InvalidError, self.client.queues.set, self.queue, max_running=1, etag=missing)
        self.assertEqual(self.schedules.get(self.name).etag, etag)

    def test_a_viewer_neither_reads_the_payload_nor_updates(self) -> None:
        bootstrap = str(self.directory / "bootstrap")
        subprocess.run([BINARY, "token", "new", "--out", bootstrap], check=True, capture_output=True)
        server = Server("--bootstrap-token-file", bootstrap)
        self.addCleanup(server.remove)
        admin = self.connect(server.address, token_file=bootstrap)
        admin.schedules.put(self.name, "@yearly", digest("ada"))
        token = admin.call("POST", "/v1/tokens", {"name": "viewer", "grants": [{"role": "viewer"}]})["secret"]

        schedules = self.connect(server.address, token=token).schedules
        self.assertRaisesRegex(ValueError, "reader role", recipients, schedules.get(self.name))
        self.assertRaises(DeniedError, schedules.update, self.name, keep_ticks=5)

    def test_nothing_is_written_unconditionally_below_level_15(self) -> None:
        server = Server("--bootstrap-expect", "1", "--max-feature-level", "14", command="server")
        self.addCleanup(server.remove)
        client = self.connect(server.address)
        stored = client.schedules.put("old", "@yearly", digest("ada"))
        self.assertEqual((stored.etag, recipients(stored)), ("", ["ada"]))
        for call in (
            lambda: client.schedules.update("old", keep_ticks=5),
            lambda: client.schedules.put("old", "@daily", digest(), etag="none"),
            lambda: client.schedules.delete("old", etag="none"),
            lambda: asyncio.run(client.schedules.adelete("old", etag="none")),
            lambda: client.queues.set("old", max_running=1, etag="none"),
            lambda: client.queues.delete("old", etag="none"),
        ):
            self.assertRaisesRegex(StateError, "requires feature level 15", call)
        self.assertEqual(client.schedules.get("old").revision, stored.revision)

    def test_memory_returns_the_task_and_refuses_conditional_writes(self) -> None:
        with testing.memory():
            schedules = default_client().schedules
            schedules.put("double", "@yearly", digest("ada"))
            self.assertEqual(recipients(schedules.get("double")), ["ada"])
            self.assertRaisesRegex(NotImplementedError, "the field etag", schedules.update, "double", keep_ticks=5)
            self.assertRaisesRegex(NotImplementedError, "the field etag", schedules.delete, "double", etag="none")
