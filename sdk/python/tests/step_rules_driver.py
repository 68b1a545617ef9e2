"""Runs the interpreter for test/steps/steprules: `step_rules_driver.py sync|async QUEUES`.

With queues, it is a worker. Otherwise it prints a port, on which it performs the operator's actions in the test double.
"""

from __future__ import annotations

import json
import socketserver
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

from rowlock import NewTask, NotFoundError, StateError, Worker, task
from rowlock._steps import order, replay
from rowlock.testing import Memory
from tests.step_rules_handler import DELAYS, ahandle, handle


class Run:
    """One task in a test double of its own."""

    def __init__(self, request: dict[str, Any]) -> None:
        self.memory, self.id = Memory(), ""
        self.task = NewTask("job", request["job"], {"max_attempts": request["max_attempts"], "backoff": DELAYS})
        if "timeout" in request:
            self.task = self.task.with_options({"timeout": request["timeout"] / 1000})

    def perform(self, action: dict[str, Any]) -> dict[str, Any]:
        client, name, payload, ident = self.memory.client, action.get("name", ""), action.get("payload"), self.id
        if "child" in action and not (ident := next((s.child_id for s in client.steps(ident) if s.name == action["child"]), "")):
            return {}
        if action["do"] == "status":
            t = client.get(ident)
            error = t.errors[-1].message if t.errors else ""
            return {
                "state": t.state,
                "reason": t.reason,
                "error": error,
                "waiting_for": t.waiting_for,
                "missed_steps": t.missed_steps,
            }
        if action["do"] == "checkpoint":
            return {"result": next((s.decode() for s in client.steps(ident) if (s.kind, s.name) == ("checkpoint", name)), "")}
        actions: dict[str, Callable[[], Any]] = {
            "enqueue": lambda: client.enqueue(self.task),
            "run": self.memory.run,
            "advance": lambda: self.memory.advance(action["ms"] / 1000),
            "signal": lambda: client.signal(ident, name, payload),
            "send": lambda: client.send(ident, name, payload, message_id=action.get("id", payload)),
            "send_or_start": lambda: client.send(None, name, payload, start=self.task.with_options({"unique": "key"})),
            "cancel": lambda: client.cancel(ident, grace=action["ms"] / 1000 if "ms" in action else None),
            "retry": lambda: client.retry(ident, unfinished_only=False)[0],
            "only_step": lambda: client.retry_only_step(ident, name, signals="keep", unfinished_only=False),
            "from_step": lambda: client.retry_from_step(ident, name, signals="keep", unfinished_only=False),
        }
        result = actions[action["do"]]()
        if "child" not in action:
            self.id = getattr(result, "new_id", "") or getattr(result, "task_id", "") or self.id or result.id
        return {"result": next((flag for flag in ("queued", "duplicate", "started") if getattr(result, flag, False)), "")}


runs: dict[str, Run] = {}


class Connection(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        request = json.loads(self.rfile.readline())
        try:
            if (ledger := request["job"]["ledger"]) not in runs:
                runs[ledger] = Run(request)
            reply = runs[ledger].perform(request)
        except (NotFoundError, StateError) as e:
            reply = {"result": "refused", "error": str(e)}
        except Exception:
            reply = {"result": "crashed", "error": traceback.format_exc()}
        self.wfile.write(json.dumps(reply).encode())


class Server(socketserver.ThreadingTCPServer):
    request_queue_size = 128


class RunningClock:
    """A clock that stands still while the process cannot run, so that a stalled machine does not use up a replay's time limit."""

    TICK = 0.05

    def __init__(self) -> None:
        self._last_tick = (time.monotonic(), time.monotonic())  # by this clock and by the real one
        threading.Thread(target=self._tick, name="rowlock-clock", daemon=True).start()

    def monotonic(self) -> float:
        own, real = self._last_tick
        return own + min(time.monotonic() - real, self.TICK)

    def _tick(self) -> None:
        while True:
            time.sleep(self.TICK)
            self._last_tick = (self.monotonic(), time.monotonic())


if __name__ == "__main__":
    vars(replay)["time"] = vars(order)["time"] = RunningClock()
    job = task(kind="job")(handle) if sys.argv[1] == "sync" else task(kind="job")(ahandle)
    if sys.argv[2]:
        Worker([job], queues=[sys.argv[2]], concurrency=64).run()
    else:
        with Server(("127.0.0.1", 0), Connection) as server:
            print(server.server_address[1], flush=True)
            server.serve_forever()
