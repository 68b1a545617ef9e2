"""`is_last_attempt` agrees with the server and the test doubles, over all short histories."""

from __future__ import annotations

import itertools
import logging
import threading
import unittest
from collections import defaultdict

from rowlock import Client, RunningTask, Worker, current_task, steps, task, testing
from tests.conformance import LONGEST, eventually
from tests.server import Server

SCRIPTS = {"".join(letters): 2 + i % 2 for i, letters in enumerate(itertools.product("fk", "fswkr", "fswkr"))}
"""With their limits on attempts."""

answers: defaultdict[str, list[bool]] = defaultdict(list)


@task(backoff=[0.001], max_worker_deaths=9)
def act(script: str) -> None:
    """Act out one letter in each attempt, and fail.

    `s` records a step, and `w` sleeps. `k` forgets a step in a checkpoint with a new value, and `r` with the same value.
    """
    done = len(answers[script])
    for i, letter in enumerate(script[: done + 1]):
        if letter == "s":
            steps.run(f"s{i}", lambda: 1)
        elif letter == "w":
            steps.sleep(f"w{i}", 0.005)
        elif letter in "kr" and i == done:
            cursor = steps.checkpoint("c", 0)
            value = cursor.value + (letter == "k")
            steps.run("x", lambda: 1)
            cursor.save(value, forget="x")
    answers[script].append(current_task().is_last_attempt)
    raise ValueError("failed")


def die(client: Client, queue: str) -> None:
    """Let another worker lease the only task of a queue, and crash."""
    session = client.call("POST", "/v1/sessions", {"worker": {"worker_id": queue, "queues": [{"queue": queue}]}})["session_id"]
    path = f"/v1/sessions/{session}:exchange"
    (lease,) = client.call("POST", path, {"max_tasks": 1, "wait_seconds": 10})["tasks"]
    client.call("POST", path, {"outcomes": [{"task_id": lease["id"], "token": lease["token"], "crashed": "killed"}]})


class LastAttempt(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        logging.disable(logging.ERROR)
        self.addCleanup(logging.disable, logging.NOTSET)
        answers.clear()

    def test_on_the_server_and_in_memory(self) -> None:
        server = Server()
        self.addCleanup(server.remove)
        client = Client(server.address)
        self.addCleanup(client.close)
        ids = {s: client.enqueue(act.new(s), queue=f"q.{s}", max_attempts=limit).id for s, limit in SCRIPTS.items()}
        died = list(SCRIPTS)[::3]
        for script in died:
            die(client, f"q.{script}")
        worker = Worker([act], client=client, queues=["q.*"], concurrency=16)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)

        def await_dead_letters(earlier: dict[str, list[bool]]) -> dict[str, list[bool]]:
            for ident in ids.values():
                eventually("a dead letter", lambda: client.get(ident).reason == "attempts_exhausted")  # noqa: B023
            new = {s: answers[s][len(earlier.get(s, ())) :] for s in SCRIPTS}
            self.assertEqual({s: a for s, a in new.items() if any(a[:-1]) or not a[-1]}, {})
            return new

        on_server = await_dead_letters({})
        for ident in ids.values():
            client.retry(ident)
        await_dead_letters(on_server)

        answers.clear()
        with testing.memory(allow_failures=True) as memory:
            for script in set(SCRIPTS) - set(died):
                memory.client.enqueue(act.new(script), max_attempts=SCRIPTS[script])
                memory.run(delayed=True)
        self.assertEqual({s: (a, on_server[s]) for s, a in answers.items() if a != on_server[s]}, {})

    def test_in_a_single_run(self) -> None:
        for script, attempt, deaths, expected in [
            ("f", 24, 0, False), ("f", 25, 0, True), ("f", 25, 1, False), ("s", 25, 0, False), ("w", 25, 0, False),
        ]:  # fmt: skip
            answers.clear()
            testing.run(act.new(script), attempt=attempt, worker_deaths=deaths)
            self.assertEqual(answers[script], [expected], (script, attempt, deaths))

    def test_it_is_estimated_if_the_lease_does_not_say(self) -> None:
        got = [RunningTask(attempt=3, max_attempts=3, worker_deaths=deaths).is_last_attempt for deaths in (0, 1)]
        self.assertEqual(got, [True, False])
