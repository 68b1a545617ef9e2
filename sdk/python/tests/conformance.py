"""Plays the scenarios that all SDKs share: see sdk/conformance."""

from __future__ import annotations

import copy
import json
import re
import threading
import time
import unittest
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import rowlock.testing
from rowlock import (
    BatchClosedError,
    Client,
    ConflictError,
    Graph,
    InvalidError,
    NewBatch,
    NewTask,
    Permanent,
    Receipt,
    RowlockError,
    Snooze,
    StateError,
    Task,
    TaskFailedError,
    TaskInfo,
    Watch,
    Worker,
    current_task,
)
from rowlock.records import TaskError
from tests.server import ROOT, Server

LONGEST = 60.0
SCENARIOS = json.loads((ROOT / "sdk/conformance/scenarios.json").read_text())["scenarios"]
ERRORS: dict[str, type[RowlockError]] = {
    "invalid": InvalidError,
    "conflict": ConflictError,
    "state": StateError,
    "batch_closed": BatchClosedError,
    "task_failed": TaskFailedError,
}


def eventually(what: str, condition: Callable[[], Any]) -> Any:
    """Wait until something is true."""
    until = time.monotonic() + LONGEST
    while time.monotonic() < until:
        if value := condition():
            return value
        time.sleep(0.02)
    raise AssertionError(f"not within {LONGEST:g} s: {what}")


def expect(error: str) -> AbstractContextManager[Any]:
    """Require the block to fail with an error, if one is named."""
    return unittest.TestCase().assertRaises(ERRORS[error]) if error else nullcontext()


def nothing() -> None:
    """Stand for the handlers of a scenario that has none."""


class Fault(Exception):
    """What a program throws that nobody expects."""


class Player:
    """One scenario: its worker, its handlers, and what they did."""

    server: Server

    def __init__(self, scenario: dict[str, Any], client: Client) -> None:
        self.scenario = copy.deepcopy(scenario)
        self.queue = "conformance-" + re.sub("[^a-z]+", "-", scenario["name"])
        self.client = client
        self.receipts: dict[str, Receipt[Any]] = {}
        self.order: list[str] = []
        self.named: dict[str, str] = {}
        self.watches: dict[str, Watch] = {}
        self.runs: Counter[str] = Counter()
        self.causes: defaultdict[str, list[str]] = defaultdict(list)
        self.gates: defaultdict[str, threading.Event] = defaultdict(threading.Event)
        self.lock = threading.Lock()
        self.background: list[threading.Thread] = []
        self.start_worker()

    def play(self) -> None:
        try:
            for step in self.scenario["steps"]:
                ((word, arguments),) = step.items()
                method = getattr(self, f"do_{word}")
                method(**arguments) if isinstance(arguments, dict) else method(arguments)
                self.work()
        finally:
            for gate in self.gates.values():
                gate.set()
            for watch in self.watches.values():
                watch.close()
            for thread in self.background:
                thread.join(LONGEST)
            self.stop_worker()
            self.client.close()

    # Handlers

    def start_worker(self) -> None:
        tasks: list[Task[..., Any, Any]] = [Task(self.handler(kind), kind) for kind in self.scenario["handlers"]]
        self.worker = Worker(
            tasks or [Task(nothing)], self.client, queues=[self.queue], concurrency=self.scenario.get("concurrency", 4),
            grace_period=0, heartbeat_process=False,
        )  # fmt: skip
        self.thread = threading.Thread(target=self.worker.run)
        self.thread.start()
        assert self.worker.ready.wait(LONGEST)

    def work(self) -> None:
        """Run the tasks that are due, if no worker does that in the background."""

    def stop_worker(self) -> None:
        self.worker.stop()
        self.thread.join(LONGEST)
        assert not self.thread.is_alive(), "the worker doesn't stop"

    def handler(self, kind: str) -> Callable[..., Any]:
        entries = self.scenario["handlers"][kind]

        def handle(**payload: Any) -> Any:
            with self.lock:
                entry = dict(entries[min(self.runs[kind], len(entries) - 1)])
                self.runs[kind] += 1
                self.order.append(kind)
            if "progress" in entry:
                current_task().progress(*entry.pop("progress"))
            if entry.pop("hold", False):
                assert self.gates[kind].wait(LONGEST)
            ((word, value),) = entry.items()
            return getattr(self, f"end_{word}")(value, payload)

        return handle

    def end_complete(self, value: Any, _: Any) -> Any:
        return value

    def end_echo(self, _: Any, payload: Any) -> Any:
        return payload

    def end_unstorable(self, kind: str, _: Any) -> Any:
        return "x" * (1 << 20) if kind == "large" else print

    def end_tell(self, names: list[str], _: Any) -> Any:
        return {name: getattr(current_task(), name) for name in names}

    def end_parents(self, _: Any, __: Any) -> Any:
        return [{"state": p.state, "result": p.decode()} for p in current_task().parents]

    def end_fail(self, text: str, _: Any) -> Any:
        raise RuntimeError(text)

    def end_permanent(self, text: str, _: Any) -> Any:
        raise Permanent(text)

    def end_snooze(self, delay: float, _: Any) -> Any:
        raise Snooze(delay)

    def end_crash(self, text: str, _: Any) -> Any:
        raise Fault(text)

    def end_block(self, _: Any, __: Any) -> Any:
        task = current_task()
        try:
            task.sleep(LONGEST)
        finally:
            self.causes[task.kind].append(task.stopped)

    # Steps

    def new(self, kind: str, payload: Any = None, **options: Any) -> NewTask:
        if "batch" in options:
            options["in_batch"] = self.named[options.pop("batch")]
        for option in options.keys() & {"depends_on", "depends_on_failure", "depends_on_end"}:
            options[option] = [self.named[name] for name in options[option]]
        return NewTask(kind, payload, {"queue": self.queue, **options})  # type: ignore[typeddict-item]

    def do_enqueue(self, kind: str, payload: Any = None, **step: Any) -> None:
        name, error, message = step.pop("as", ""), step.pop("error", ""), step.pop("message", "")
        existing, request_id = step.pop("existing", ""), step.pop("request_id", None)
        mailbox = step.pop("send", "")
        task = self.new(kind, payload, **step)
        try:
            if mailbox:
                sent = self.client.send(None, mailbox, start=task)
                receipt: Receipt[Any] = Receipt(sent.task_id, not sent.started)
            else:
                receipt = self.client.enqueue(task, request_id=request_id)
        except RowlockError as e:
            assert error, f"refused: {e}"
            assert isinstance(e, ERRORS[error]), repr(e)
            assert message in str(e), str(e)
            assert e.existing_id == (existing and self.named[existing]), e.existing_id
            return
        assert not error, "it wasn't refused"
        assert receipt.existing == bool(existing)
        if existing:
            assert receipt.id == self.named[existing]
        self.named[name], self.receipts[name] = receipt.id, receipt

    def do_wait(self, task: str, **expected: Any) -> None:
        self.check(self.client.wait(self.named[task], LONGEST), **expected)

    def do_get(self, task: str, **expected: Any) -> None:
        self.check(self.client.get(self.named[task]), **expected)

    def do_result(self, task: str, value: Any = None, error: str = "") -> None:
        with expect(error):
            assert self.receipts[task].result(LONGEST) == value

    def do_order(self, kinds: list[str]) -> None:
        eventually(f"{len(kinds)} runs", lambda: len(self.order) >= len(kinds))
        assert self.order == kinds, self.order

    def do_elapse(self, seconds: float) -> None:
        time.sleep(seconds)  # fixed wait: the scenario lets a window or a time to live pass

    def do_members(self, batch: str, total: int, cancelled: int) -> None:
        info = self.client.batches.get(self.named[batch])
        assert (info.total, info.cancelled) == (total, cancelled), info

    def check(self, info: TaskInfo, **expected: Any) -> None:
        if "payload" in expected:
            assert info.decode_payload() == expected.pop("payload"), info.payload
        if "error" in expected:
            text = expected.pop("error")
            assert text in info.errors[-1].message, info.errors
        if "result" in expected:
            result = expected.pop("result")
            assert info.decode_result() == result, info.result
        assert {name: getattr(info, name) for name in expected} == expected, info

    def do_reach(self, task: str, state: str) -> None:
        eventually(f"{task} is {state}", lambda: self.client.get(self.named[task]).state == state)

    def do_progress(self, task: str, percent: int, message: str) -> None:
        def shown() -> bool:
            p = self.client.get(self.named[task]).progress
            return p is not None and (p.percent, p.message) == (percent, message)

        eventually(f"{task} shows {percent}% {message}", shown)

    def do_ran(self, kind: str, times: int) -> None:
        eventually(f"{kind} ran {times} times, not {self.runs[kind]}", lambda: self.runs[kind] >= times)
        assert self.runs[kind] == times, self.runs

    def do_stopped(self, kind: str, cause: str) -> None:
        eventually(f"{kind} stopped: {cause}", lambda: cause in self.causes[kind])

    def do_let_go(self, kind: str) -> None:
        self.gates[kind].set()

    def do_tasks(self, count: int) -> None:
        found = [t.id for states in ((), ("completed", "cancelled")) for t in self.client.list(queue=self.queue, states=states)]  # type: ignore[arg-type]
        assert len(set(found)) == count, len(set(found))

    def do_same(self, tasks: list[str]) -> None:
        assert len({self.named[t] for t in tasks}) == 1, self.named

    def do_cancel(self, task: str) -> None:
        self.client.cancel(self.named[task])

    def do_retry(self, task: str) -> None:
        self.client.retry(self.named[task])

    def do_workflow(self, tasks: list[dict[str, Any]], name: str, **step: Any) -> None:
        graph = Graph(name)
        for t in tasks:
            graph.add(t.pop("ref"), self.new(**t))
        with expect(step.get("error", "")):
            receipt = self.client.workflows.enqueue(graph)
            self.named[step["as"]] = receipt.workflow_id
            self.named |= {f"{step['as']}.{ref}": task for ref, task in receipt.task_ids.items()}

    def do_workflow_state(self, workflow: str, state: str) -> None:
        eventually(f"{workflow} is {state}", lambda: self.client.workflows.get(self.named[workflow]).state == state)

    def do_batch(self, name: str, on_success: dict[str, Any], **step: Any) -> None:
        batch = self.client.batches.create(NewBatch(name, on_success=self.new(**on_success)))
        self.named[step["as"]] = batch.id

    def do_close(self, batch: str, completed: int) -> None:
        self.client.batches.close(self.named[batch])
        assert self.client.batches.wait(self.named[batch], LONGEST).completed == completed

    def do_callback(self, batch: str, on: str, **step: Any) -> None:
        def enqueued() -> str:
            callback = getattr(self.client.batches.get(self.named[batch]), on)
            return str(callback.task_id) if callback.state == "enqueued" else ""

        self.named[step["as"]] = eventually(f"{on} of {batch}", enqueued)

    def do_schedule(self, name: str, expression: str, kind: str) -> None:
        self.client.schedules.put(name, expression, self.new(kind))

    def do_trigger(self, schedule: str, **step: Any) -> None:
        with expect(step.get("error", "")):
            self.named[step.get("as", "")] = self.client.schedules.trigger(schedule).task_id

    def do_unschedule(self, name: str) -> None:
        self.client.schedules.delete(name)

    def do_watch(self, **step: Any) -> None:
        self.watches[step["as"]] = self.client.watch(queue=self.queue)

    def do_events(self, watch: str, task: str, states: list[str]) -> None:
        seen = []
        for event in self.watches[watch]:
            if event.task_id == self.named[task]:
                seen.append(event.to_state)
            if len(seen) == len(states):
                break
        assert seen == states, seen

    def do_worker(self, what: str) -> None:
        {"stop": self.stop_worker, "start": self.start_worker}[what]()

    def do_server(self, what: str) -> None:
        if what in ("kill", "restart"):
            self.server.kill()
        if what in ("start", "restart"):
            self.server.start()

    def do_meanwhile(self, server: str, let_go: str) -> None:
        def act() -> None:
            self.do_server(server)
            self.do_let_go(let_go)

        self.background.append(threading.Thread(target=act))
        self.background[-1].start()

    def do_flood(self, kind: str, tasks: int, callers: int, kill_after: int) -> None:
        done: Counter[str] = Counter()
        problems: list[Exception] = []
        enough = threading.Event()

        def call(share: int) -> None:
            try:
                for _ in range(share):
                    self.client.enqueue(self.new(kind))
                    with self.lock:
                        done["tasks"] += 1
                    if done["tasks"] >= kill_after:
                        enough.set()
            except Exception as e:
                problems.append(e)
                enough.set()

        threads = [threading.Thread(target=call, args=[tasks // callers]) for _ in range(callers)]
        for t in threads:
            t.start()
        assert enough.wait(LONGEST)
        self.do_server("restart")
        for t in threads:
            t.join(LONGEST)
        assert not problems, problems
        assert done["tasks"] == tasks


class MemoryPlayer(Player):
    """Plays a scenario in memory, where the tasks run between the steps."""

    def __init__(self, scenario: dict[str, Any]) -> None:
        self.memory = rowlock.testing.Memory()
        super().__init__(scenario, self.memory.client)
        self.memory._handlers |= {kind: Task(self.handler(kind), kind) for kind in scenario["handlers"]}

    def start_worker(self) -> None:
        self.working = bool(self.scenario["handlers"])

    def stop_worker(self) -> None:
        self.working = False

    def work(self) -> None:
        if self.working:
            self.memory.run()

    def do_elapse(self, seconds: float) -> None:
        self.memory.advance(seconds)

    def play_attempts(self) -> None:
        """Play a scenario of one task with `rowlock.testing.run`, which makes one attempt, and retry as a server would."""
        task, wanted = self.scenario["steps"][0]["enqueue"], self.scenario["steps"][1]["wait"]
        del task["as"], wanted["task"]
        new, errors = self.new(**task), []
        ended: dict[str, Any] = {}
        while not ended:
            end = rowlock.testing.run(new, self.memory._handlers[new.kind], attempt=(attempt := len(errors) + 1))
            if end.error:
                errors.append(TaskError(message=end.error))
            if end.state == "completed":
                ended = {"state": "completed", "result": end.result}
            elif end.state == "permanent" or len(errors) >= task.get("max_attempts", 25):
                ended = {"state": "dead_letter", "reason": "failed" if end.state == "permanent" else "attempts_exhausted"}
        self.check(TaskInfo(attempt=attempt, retry_count=len(errors), errors=errors, **ended), **wanted)


class Doubles(unittest.TestCase):
    def test_memory(self) -> None:
        for s in SCENARIOS:
            if not s.get("kills") and "python-double" not in s.get("not_on", {}):
                with self.subTest(s["name"]):
                    MemoryPlayer(s).play()

    def test_run(self) -> None:
        for s in SCENARIOS:
            if s.get("attempts"):
                with self.subTest(s["name"]):
                    MemoryPlayer(s).play_attempts()


class Conformance(unittest.TestCase):
    """The scenarios that don't kill the server share one, side by side; the others have it one after the other."""

    server: Server

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Server()

    @classmethod
    def tearDownClass(cls) -> None:
        cls.server.remove()

    def test_scenarios(self) -> None:
        failures: dict[str, BaseException] = {}

        def play(scenario: dict[str, Any]) -> None:
            try:
                player = Player(scenario, Client(self.server.address))
                player.server = self.server
                player.play()
            except BaseException as e:
                failures[scenario["name"]] = e

        calm = [threading.Thread(target=play, args=[s]) for s in SCENARIOS if not s.get("kills")]
        for t in calm:
            t.start()
        for t in calm:
            t.join()
        for s in SCENARIOS:
            if s.get("kills"):
                play(s)
        for s in SCENARIOS:
            with self.subTest(s["name"]):
                if s["name"] in failures:
                    raise failures[s["name"]]


if __name__ == "__main__":
    unittest.main()
