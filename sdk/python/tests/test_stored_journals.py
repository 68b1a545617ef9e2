"""A run whose journal `steps.step` of 0.11.0 has written resumes under `steps.run`, and repeats no step."""

from tests import released
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually

COMMON = """
import asyncio
from rowlock import StepFailed, steps, task

class Declined(Exception):
    def __init__(self, message):
        super().__init__(message)
        self.code, self.details = 402, {"reason": "funds"}

def effect(name, failures=0):
    with open("effects", "a+") as f:
        print(name, file=f)
        f.seek(0)
        if f.read().split().count(name) <= failures:
            raise Declined("no funds")
    return name
"""

BEFORE = """
@task
def order():
    steps.step("reserve", effect, "reserve")
    try:
        steps.step("charge", effect, "charge", 1)
    except Declined:
        steps.step("release", effect, "release")
    steps.wait("deployed")

@task
def retried():
    steps.step("mail", effect, "mail", 1, max_attempts=2, backoff=["1h"])

@task
async def branches(depends):
    upload = asyncio.create_task(steps.astep("upload", effect, "upload", 1))
    while not upload.done():
        await asyncio.sleep(0.01)
    await steps.astep("next", effect, "next")
    await upload

@task
def race():
    steps.step("race", lambda: {"kind": "signal", "name": "b"})  # as a cluster without the kind "race" recorded it
    steps.wait("deployed")
"""

AFTER = """
@task
def order():
    reserved = steps.run("reserve", effect, "reserve")
    try:
        steps.run("charge", effect, "charge", 1, final=Declined)
    except StepFailed as e:
        steps.run("release", effect, "release")
        steps.wait("deployed")
        return [reserved, e.error_type, e.message, e.code, e.details]

@task
def retried():
    return steps.run("mail", effect, "mail", 1, max_attempts=2, backoff=["1h"])

@task
async def branches(depends):
    upload = asyncio.create_task(steps.arun("upload", effect, "upload", 1))
    if depends:
        await asyncio.wait([upload])
    await steps.arun("next", effect, "next")
    try:
        return await upload
    except StepFailed as e:
        return e.error_type

@task
def race():
    return steps.first("race", [steps.timer("a", 0), steps.signal("b")]).name
"""


class StoredJournals(CommandTest):
    def suspend(self, kind, payload=None):
        """Run a task with the first version of the application until it waits."""
        (self.directory / "before.py").write_text(COMMON + BEFORE)
        receipt = self.client.enqueue(kind, payload, queue=self.queue, backoff=["1h"])
        worker = self.worker("--processes=0", "--max-tasks=1", target="before", PYTHONPATH=str(released.checkout(self, "0.11.0")))
        self.assert_exits(worker)
        eventually("it waits", lambda: self.client.get(receipt.id).state in ("blocked", "scheduled"))
        return receipt

    def resume(self, receipt):
        (self.directory / "after.py").write_text(COMMON + AFTER)
        self.worker("--processes=0", target="after")
        return receipt.result(LONGEST), self.lines("effects")

    def test_values_and_a_caught_failure_are_replayed(self):
        receipt = self.suspend("order")
        self.client.signal(receipt.id, "deployed")
        result = ["reserve", "Declined", "no funds", "402", {"reason": "funds"}]
        self.assertEqual(self.resume(receipt), (result, ["reserve", "charge", "release"]))

    def test_a_step_that_waits_for_its_retry_continues(self):
        receipt = self.suspend("retried")
        self.client.retry(receipt.id)
        self.assertEqual(self.resume(receipt), ("mail", ["mail", "mail"]))

    def test_a_failure_on_which_nothing_depends_is_retried(self):
        receipt = self.suspend("branches", {"depends": False})
        self.client.retry(receipt.id)
        self.assertEqual(self.resume(receipt), ("upload", ["upload", "next", "upload"]))

    def test_a_failure_on_which_a_step_depends_stands(self):
        receipt = self.suspend("branches", {"depends": True})
        self.client.retry(receipt.id)
        self.assertEqual(self.resume(receipt), ("Declined", ["upload", "next"]))

    def test_a_race_that_is_stored_as_a_step_keeps_its_winner(self):
        receipt = self.suspend("race")
        self.client.signal(receipt.id, "deployed")
        self.assertEqual(self.resume(receipt), ("b", []))
