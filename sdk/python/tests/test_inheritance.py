"""Children and failure tasks inherit the same keys on a server and in memory."""

from __future__ import annotations

import unittest

from rowlock import Client, FailureHandler, NewTask, TaskOptions, steps, task, testing, testserver


@task
def inheriting_child() -> None: ...


@task(queue="sync")
def parent() -> list[str]:
    options: list[TaskOptions] = [{"queue": "sync"}, {"queue": "sync", "fair_key": "own"}, {"queue": "other"}]
    return [steps.spawn(str(i), NewTask(inheriting_child.kind, None, given)).id for i, given in enumerate(options)]


class Inheritance(unittest.TestCase):
    def check_children(self, client: Client, ident: str) -> None:
        self.assertEqual([client.get(child).fair_key for child in client.result(ident)], ["acme", "own", ""])

    def check_failure_tasks(self, client: Client) -> None:
        first = client.enqueue("first", queue="gpu")
        for kind, queue in (("unnamed", ""), ("named", "gpu"), ("elsewhere", "ops")):
            handler = FailureHandler(kind, queue)
            client.enqueue("train", queue="gpu", fair_key="acme", require={"gpu": "yes"}, depends_on=[first.id], on_failure=handler)
        client.cancel(first.id)
        for t in list(client.list(kind="train")):
            client.wait(t.id, 60)
        got = {t.kind: (t.fair_key, t.require) for t in client.list() if t.failure}
        self.assertEqual(got, {"unnamed": ("acme", {"gpu": "yes"}), "named": ("acme", {}), "elsewhere": ("", {})})

    def test_in_memory(self) -> None:
        with testing.memory(allow_failures=True) as memory:
            self.check_failure_tasks(memory.client)
        with testing.memory(allow_failures=True) as memory:
            ident = memory.client.enqueue(parent.new(), fair_key="acme").id
            memory.run()
            self.check_children(memory.client, ident)

    def test_on_a_server(self) -> None:
        with testserver.Server() as server:
            self.check_failure_tasks(server.client)
            ident = server.client.enqueue(parent.new(), fair_key="acme").id
            server.run(parent)
            self.check_children(server.client, ident)
