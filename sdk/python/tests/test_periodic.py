"""Task discovery and schedules declared in code."""

import os
import subprocess
import sys
import unittest
from datetime import date, datetime, timedelta, timezone
from pathlib import Path
from unittest import mock
from zoneinfo import ZoneInfo

from rowlock import Client, InvalidError, NewTask, apply_schedules, default_client, periodic, schedule, task, testing
from tests.server import Server

PROJECT = Path(__file__).with_name("project")


class Declarations(unittest.TestCase):
    def setUp(self):
        server = Server()
        self.addCleanup(server.remove)
        self.client = Client(server.address)
        self.addCleanup(self.client.close)
        self.environment = os.environ | {"ROWLOCK_URL": server.address, "PYTHONPATH": str(PROJECT.parents[1])}
        declared = mock.patch.dict(periodic._declared, clear=True)
        declared.start()
        self.addCleanup(declared.stop)

    def names(self):
        return [s.name for s in self.client.schedules.list()]

    def rowlock(self, *arguments):
        return subprocess.check_output(
            [sys.executable, "-m", "rowlock", *arguments], cwd=PROJECT, env=self.environment, text=True, timeout=60
        )

    def test_apply_updates_and_prunes(self):
        for name in ("shop-a", "shop-old", "other"):
            self.client.schedules.put(name, "@daily", NewTask("x"), start_paused=True)
        with self.assertRaisesRegex(InvalidError, "no schedules are declared.*rowlock schedule delete"):
            apply_schedules(self.client, prune="shop-")
        schedule("shop-a", "@hourly", NewTask("x"))
        schedule("shop-b", "@hourly", NewTask("x"))
        want = {"shop-a": "applied", "shop-b": "applied", "shop-old": "deleted"}
        self.assertEqual(apply_schedules(self.client, prune="shop-", dry_run=True), want)
        self.assertEqual(self.names(), ["other", "shop-a", "shop-old"])
        self.assertEqual(apply_schedules(self.client, prune="shop-"), want)
        self.assertEqual(self.names(), ["other", "shop-a", "shop-b"])
        updated = self.client.schedules.get("shop-a")
        self.assertEqual((updated.spec.expression, updated.paused), ("@hourly", True))

    def test_an_ended_schedule_is_skipped_only_if_it_is_missing(self):
        schedule("campaign", "@daily", NewTask("x"), ending_at=datetime(2020, 1, 1, tzinfo=timezone.utc))
        schedule("backup", "@yearly", NewTask("x"))
        with testing.memory():
            self.check_ended(default_client())
        self.check_ended(self.client)

    def check_ended(self, client):
        for dry_run in (True, False):
            with self.assertLogs("rowlock.schedules", "WARNING") as logs:
                self.assertEqual(apply_schedules(client, dry_run=dry_run), {"campaign": "skipped", "backup": "applied"})
            self.assertEqual(len(logs.output), 1)
            self.assertIn("schedule campaign: it is skipped", logs.output[0])
        self.assertEqual([s.name for s in client.schedules.list()], ["backup"])
        client.schedules.put("campaign", "@yearly", NewTask("x"))
        with self.assertRaisesRegex(InvalidError, "schedule campaign: .*before .* first tick"):
            apply_schedules(client)

    def test_what_a_change_leaves_running_is_logged(self) -> None:
        client = self.client
        client.schedules.put("s", "@yearly", NewTask("x", "wrong"))
        run = client.schedules.trigger("s").task_id
        worker = {"worker_id": "w", "queues": [{"queue": "default"}]}
        session = client.call("POST", "/v1/sessions", {"worker": worker})["session_id"]
        [lease] = client.call("POST", f"/v1/sessions/{session}:lease", {})["tasks"]
        client.call("POST", f"/v1/tasks/{run}:fail", {"token": lease["token"], "failure": {"message": "boom"}})
        schedule("s", "@yearly", NewTask("x", "right"))
        with self.assertLogs("rowlock", "WARNING") as logs:
            apply_schedules(client)
            client.schedules.pause("s")
            client.cancel(run)
            client.queues.delete("default")
        for text in (f"task retry {run} --payload", f"task cancel {run}", "1 schedule (s)"):
            self.assertIn(text, "\n".join(logs.output))

    def test_dialect_exclusions_and_warnings(self):
        with self.assertLogs("rowlock.schedules", "WARNING"):
            got = self.client.schedules.put(
                "s", "0 30 8 ? * 6L", NewTask("x", "{{ schedule }}"), in_dialect="quartz", except_on=["*-12-25"], preview_only=True
            )
        self.assertEqual(got.spec.expression, "30 8 * * friL\nexcept *-12-25")
        self.assertIn("last Friday", got.description)
        self.assertIn("write {{schedule}}", got.warnings[0])

    def test_zone_objects_are_accepted_and_dates_are_refused(self):
        schedule("berlin", "@daily", NewTask("x"), in_zone=ZoneInfo("Europe/Berlin"))
        schedule("utc", "@daily", NewTask("x"), in_zone=timezone.utc)
        apply_schedules(self.client)
        self.assertEqual([s.spec.time_zone or "UTC" for s in self.client.schedules.list()], ["Europe/Berlin", "UTC"])
        for options, error in [
            ({"ending_at": date(2097, 12, 20)}, r"ending_at .* is a date.*datetime\(2097, 12, 20, 23, 59, 59, tzinfo"),
            ({"starting_at": "2097-01-02"}, r"starting_at .* is a date.*datetime\(2097, 1, 2, tzinfo"),
            ({"in_zone": timezone(timedelta(hours=1), "CET")}, "needs a ZoneInfo"),
        ]:
            self.assertRaisesRegex(InvalidError, error, self.client.schedules.put, "s", "@daily", NewTask("x"), **options)
        schedule("dated", "@daily", NewTask("x"), ending_at=date(2097, 12, 20))  # a worker that only imports it keeps working
        self.assertRaisesRegex(InvalidError, "ending_at .* is a date", apply_schedules, self.client)
        self.assertRaisesRegex(InvalidError, "no time zone", self.client.enqueue, "x", run_at=date(2097, 1, 2))

    def test_an_invalid_declaration_changes_nothing(self):
        schedule("good", "@daily", NewTask("x"))
        schedule("good", "@daily", NewTask("x"))
        with self.assertRaisesRegex(InvalidError, "declared twice"):
            schedule("good", "@hourly", NewTask("x"))
        with self.assertRaisesRegex(InvalidError, "no option zone: did you mean 'in_zone'"):
            schedule("typo", "@daily", NewTask("x"), zone="UTC")
        with self.assertRaisesRegex(InvalidError, r"such as report.new\(\), not a Task"):
            schedule("no-call", "@daily", task(kind="report")(lambda: None))
        schedule("bad", "61 * * * *", NewTask("x"))
        with self.assertRaisesRegex(InvalidError, "schedule bad: "):
            apply_schedules(self.client)
        self.assertEqual(self.names(), [])

    def test_the_commands_discover_a_package(self):
        """The project's other modules fail if they are imported without Django settings."""
        self.assertEqual(self.rowlock("schedules", "shop"), "shop-digest: applied\n")
        task_id = self.client.schedules.trigger("shop-digest").task_id
        self.rowlock("worker", "shop", "--max-tasks", "1")
        self.assertEqual(self.client.get(task_id).state, "completed")
