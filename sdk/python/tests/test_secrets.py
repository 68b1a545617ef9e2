"""Errors that quote an encrypted payload, or the item of another task."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from rowlock import Client, _error_text
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually
from tests.test_failure_handlers import keyring

MARKER = "planted-secret"

STORED = {
    "unexpected": "KeyError",
    "awaited": "KeyError",
    "chosen": "Your card has expired",
    "later": "the bank is closed",
    "caused": "KeyError",
    "passed": "KeyError",
    "misjudged": "KeyError",
    "mistyped": "invalid payload for mistyped",
    "step": "step 'look up' failed: KeyError",
}


class Secrets(CommandTest):
    def enqueue(self, client: Client, kind: str, secret: str = MARKER) -> Any:
        return client.enqueue(kind, {"secret": {secret: "x"} if kind == "mistyped" else secret}, queue=self.queue, max_attempts=1)

    def check_concealed(self, processes: str) -> None:
        keys = keyring(self)
        client = Client(self.server.address, codec=keys)
        self.addCleanup(client.close)
        self.worker("--processes", processes, target="tests.secret_tasks", ROWLOCK_PAYLOAD_KEYS=keys.path)
        receipts = {
            kind: self.enqueue(client, kind) for kind in (*STORED, "step_value", "changed_step", "changed_result", "replayed")
        }
        tasks = {kind: receipt.wait(LONGEST) for kind, receipt in receipts.items()}

        self.assertEqual({kind: tasks[kind].errors[-1].message for kind in STORED}, STORED)
        for kind in ("unexpected", "awaited", "caused", "passed", "mistyped"):
            self.assertIn(MARKER, tasks[kind].errors[-1].detail)
        for kind in STORED:
            eventually(f"the full error of {kind} in its output", lambda kind=kind: MARKER in client.output(tasks[kind].id))
        self.assertEqual((self.directory / "caught").read_text(), f"KeyError '{MARKER}'\n" * 2)
        unknown = client.enqueue("unexpected", {"secret": "", MARKER: ""}, queue=self.queue)
        eventually("the task with an unknown argument is postponed", lambda: client.get(unknown.id).state == "scheduled")

        files = b"".join(path.read_bytes() for path in Path(self.server.dir).rglob("*") if path.is_file())
        self.assertTrue(b"Your card has expired" in files)
        self.assertFalse(MARKER.encode() in files)
        log = (self.directory / "log").read_text()
        for logged in ("KeyError", "step 'find' of task changed_step", "the result of changed_result does not match"):
            self.assertIn(logged, log)
        self.assertNotIn(MARKER, log)

    def test_threads(self) -> None:
        self.check_concealed("0")

    def test_processes(self) -> None:
        self.check_concealed("1")

    def test_django_keeps_the_path_of_the_class(self) -> None:
        error = KeyError(MARKER)
        vars(error)[_error_text.CLASS_PATH] = "builtins.KeyError"
        self.assertEqual(_error_text.disclose(error), "builtins.KeyError")

    def test_combined_call_with_keys(self) -> None:
        self.worker("--processes", "0", "--concurrency", "2", target="tests.secret_tasks", ROWLOCK_PAYLOAD_KEYS=keyring(self).path)
        for receipt in [self.enqueue(self.client, "combined", "customer") for _ in range(2)]:
            receipt.wait(LONGEST)
        log = (self.directory / "log").read_text()
        self.assertIn("a combined call of 2 items failed", log)
        self.assertNotIn("customer", log)

    def test_combined_call(self) -> None:
        self.worker("--processes", "0", "--concurrency", "2", target="tests.secret_tasks")
        for receipt in [self.enqueue(self.client, "combined", name) for name in ("customer-a", "customer-b")]:
            task = receipt.wait(LONGEST)
            self.assertEqual(task.errors[-1].message.splitlines()[0], "a call shared by 2 items failed: Permanent")
            output = eventually("the output", lambda task=task: self.client.output(task.id))
            self.assertNotIn("customer-", task.errors[-1].message + output)
        self.assertRegex((self.directory / "log").read_text(), r"duplicate rows \['customer-")
