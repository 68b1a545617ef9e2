"""Values that the servers omit are fetched, or fail when they are read. The test double omits the same ones."""

import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

from rowlock import Client, DeniedError, Graph, TaskFailedError, Worker, current_task, steps, task, testing
from tests.server import BINARY, Server

LONGEST = 60


@task
def page(size: int) -> str:
    return steps.run("render", lambda: "x" * size)


@task
def merge() -> int:
    return sum(len(parent.decode(str)) for parent in current_task().parents)


@task
async def merge_bytes() -> int:
    return sum(len(parent.result) - 2 for parent in current_task().parents)


@task
def count_omitted() -> int:
    assert repr(current_task().parents).startswith("[Parent(")
    return sum(parent.result_omitted for parent in current_task().parents)


class Rules:
    """The tests that a server and the double share."""

    def chord(self, last, queue="default"):
        graph = Graph()
        for n in range(10):
            graph.add(f"page{n}", page.new(40_000))
        graph.add("last", last.options(queue=queue).new(), after=list(graph.tasks))
        return self.client.workflows.enqueue(graph)

    def delete_completed(self, ids):
        for task_id in ids:
            self.client.wait(task_id, LONGEST)
        self.client.delete(*ids)

    def assert_unreadable(self, task_id):
        with self.assertRaisesRegex(TaskFailedError, "could not be fetched") as caught:
            self.client.result(task_id, LONGEST)
        self.assertEqual(caught.exception.task.attempt, 1)

    def test_results_beyond_a_lease_are_fetched(self):
        for last in (merge, merge_bytes):
            self.assertEqual(self.client.result(self.chord(last).task_ids["last"], LONGEST), 400_000)

    def test_results_that_are_gone_fail_only_their_readers(self):
        chords = [self.chord(last, "gone").task_ids for last in (merge, merge_bytes, count_omitted)]
        decodes, reads, counts = (ids.pop("last") for ids in chords)
        self.delete_completed([task_id for ids in chords for task_id in ids.values()])
        self.serve("gone")
        self.assert_unreadable(decodes)
        self.assert_unreadable(reads)
        self.assertEqual(self.client.result(counts, LONGEST), 4)

    def test_an_enqueue_carries_few_results_of_completed_parents(self):
        parents = [self.client.enqueue(page.new(40_000)).id for _ in range(3)]
        for parent in parents:
            self.client.wait(parent, LONGEST)
        child = self.client.enqueue(count_omitted.new(), queue="late", depends_on=parents)
        self.delete_completed(parents)
        self.serve("late")
        self.assertEqual(child.result(LONGEST), 2)

    def test_a_later_task_shares_the_results_that_are_kept_for_a_live_one(self):
        parents = self.chord(merge, "unserved").task_ids
        del parents["last"]
        for parent in parents.values():
            self.client.wait(parent, LONGEST)
        child = self.client.enqueue(count_omitted.new(), queue="shared", depends_on=list(parents.values()))
        self.delete_completed(parents.values())
        self.serve("shared")
        self.assertEqual(child.result(LONGEST), 4)

    def test_the_tasks_of_a_workflow_have_no_values(self):
        chord = self.chord(merge)
        self.client.wait(chord.task_ids["last"], LONGEST)
        first = next(self.client.workflows.tasks(chord.workflow_id))
        self.assertEqual((first.payload, first.result), (b"", b""))
        for read in (first.decode_payload, first.decode_result):
            self.assertRaisesRegex(ValueError, "Client.get", read)

    def test_a_finished_task_keeps_only_small_steps(self):
        small, large = (self.client.wait(self.client.enqueue(page.new(size)).id, LONGEST).id for size in (254, 255))
        self.assertEqual(self.client.steps(small)[0].decode(), "x" * 254)
        self.assertRaisesRegex(ValueError, "not requested|omits", self.client.steps(large)[0].decode)
        self.assertRaisesRegex(ValueError, "not requested|omits", self.client.steps(small, omit_values=True)[0].decode)


class OnTheDouble(Rules, unittest.TestCase):
    def setUp(self):
        self.client = testing.Memory().client

    def serve(self, queue):
        """The double runs a task when the test waits for it."""


class OnAServer(Rules, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        token = str(Path(directory.name, "token"))
        subprocess.run([BINARY, "token", "new", "--out", token], check=True, capture_output=True)
        cls.server = Server("--bootstrap-token-file", token)
        cls.addClassCleanup(cls.server.remove)
        cls.client = Client(cls.server.address, token_file=token)
        cls.addClassCleanup(cls.client.close)
        cls.serve("default")

    @classmethod
    def serve(cls, queue, client=None):
        worker = Worker([page, merge, merge_bytes, count_omitted], client=client or cls.client, queues=[queue])
        thread = threading.Thread(target=worker.run)
        thread.start()
        cls.addClassCleanup(thread.join)
        cls.addClassCleanup(worker.stop)

    def connect(self, role):
        token = self.client.call("POST", "/v1/tokens", {"name": role, "grants": [{"role": role, "queues": ["*"]}]})
        client = Client(self.server.address, token=token["secret"])
        self.addClassCleanup(client.close)
        return client

    def test_a_worker_that_may_not_read_the_parents(self):
        reads, counts = (self.chord(last, "limited").task_ids["last"] for last in (merge, count_omitted))
        self.serve("limited", self.connect("worker"))
        self.assert_unreadable(reads)
        self.assertEqual(self.client.result(counts, LONGEST), 4)

    def test_a_viewer_is_refused_values(self):
        viewer, task_id = self.connect("viewer"), self.client.enqueue(page.new(1)).id
        self.assertRaisesRegex(DeniedError, "reader role", viewer.result, task_id, LONGEST)
        self.assertRaisesRegex(ValueError, "reader role", viewer.get(task_id).decode_payload)
        self.assertRaisesRegex(ValueError, "reader role", viewer.get(task_id).decode_result)

    def test_an_explanation_has_no_values(self):
        ended = self.client.wait(self.client.enqueue(page.new(1)).id, LONGEST)
        self.assertRaisesRegex(ValueError, "not requested|omits", self.client.explain(ended.id).task.decode_result)
