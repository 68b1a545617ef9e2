"""A server that starts from a copy of its directory issues the token of a handler that is still running."""

import asyncio
import json
import os
import shutil
import time
from pathlib import Path

from rowlock import Client, UnavailableError, current_task, task
from rowlock._attempt import read_task
from rowlock._worker.output import Output
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually
from tests.supervised import record

IN_PROCESS = (
    "import sys, rowlock, tests.test_reissued as t; rowlock.Worker([t.job, t.ajob], queues=sys.argv[1:], stop_timeout=600).run()"
)


@task(max_attempts=1)
def job() -> str:
    """Outlast the lease in the first run, and return at once in later ones."""
    is_old = not os.path.exists("runs")
    record("runs", current_task().token)
    if not is_old:
        current_task().write("new")
        return "new"
    while not os.path.exists("gate"):
        if (cause := current_task().stopped) and not os.path.exists("stopped"):
            record("stopped", cause)
        time.sleep(0.01)
    return "old"


@task(max_attempts=1)
async def ajob() -> str:
    thread = asyncio.ensure_future(asyncio.to_thread(job))
    try:
        return await asyncio.shield(thread)
    except asyncio.CancelledError:
        return await thread


class Reissued(CommandTest):
    def restart(self, source: str, target: str) -> None:
        self.server.kill()
        shutil.rmtree(Path(self.server.dir, target), ignore_errors=True)
        shutil.copytree(Path(self.server.dir, source), Path(self.server.dir, target))
        self.server.start()

    def check(self, *, processes: bool, same_session: bool, same_task: bool = False, is_async: bool = False) -> None:
        def start_worker() -> None:
            # Heartbeats do not reach the server, so only the new lease can tell the worker that the old one is lost.
            url = self.proxy(lambda path, _: (200, b"{}") if path.endswith(":heartbeat") else None)
            if processes:
                self.worker("--processes", "1", "--stop-timeout", "10m", target=__name__, ROWLOCK_URL=url)
            else:
                self.python("-c", IN_PROCESS, self.queue, ROWLOCK_URL=url)
            eventually("the worker has a session", lambda: self.queue in str(self.client.call("GET", "/v1/workers")))

        handler = ajob if is_async else job
        if same_session:
            start_worker()
        self.client.queues.pause(self.queue)
        first = self.enqueue(handler) if same_task else None
        self.restart("data", "copy")
        if not same_session:
            start_worker()
        self.client.queues.resume(self.queue)
        first = first or self.enqueue(handler)
        (token,) = self.wait_for("runs")

        self.restart("copy", "data")
        self.client.queues.resume(self.queue)
        second = first if same_task else self.enqueue(handler)
        self.assertEqual(self.wait_for("stopped"), ["lease_lost"])
        if same_task:  # it waits for the old handler, under another token
            eventually(
                "it has a new token", lambda: int(self.client.call("GET", f"/v1/tasks/{second.id}")["task"]["token"]) > int(token)
            )
            self.open_gate()
        self.assertEqual(second.result(LONGEST), "new")
        self.assertEqual(self.lines("runs"), [token, str(int(token) + 1)])
        self.assertEqual(eventually("it has output", lambda: self.client.output(second.id)), "new")
        self.open_gate()
        self.assertEqual(self.enqueue(handler).result(LONGEST), "new")

    def test_processes_in_a_new_session(self) -> None:
        self.check(processes=True, same_session=False)

    def test_processes_in_the_same_session(self) -> None:
        self.check(processes=True, same_session=True)

    def test_threads_and_the_same_task(self) -> None:
        self.check(processes=False, same_session=True, same_task=True)

    def test_asyncio_in_a_new_session(self) -> None:
        self.check(processes=False, same_session=False, is_async=True)

    def test_unsent_output_stays_with_its_task(self) -> None:
        bodies: list[bytes] = []
        with Client(self.proxy(lambda _, body: bodies.append(body) if body else None)) as client:
            output = Output(client)
            for task_id in ("1", "2"):
                output.write(read_task({"id": task_id, "token": "7"}), "text")
            output.close()
            eventually("it is sent", lambda: sum(len(json.loads(body)["chunks"]) for body in bodies) >= 2)
        self.assertEqual([c["task_id"] for body in bodies for c in json.loads(body)["chunks"]], ["1", "2"])

    def test_a_member_that_waits_for_its_cluster(self) -> None:
        url = self.proxy(lambda *_: (503, b"not yet\n", ("Rowlock-Error", "forming")))
        with Client(url) as client, self.assertRaisesRegex(UnavailableError, "is starting, and waits for its cluster"):
            client.call("GET", "/v1/queues", retry_for=0.0)
