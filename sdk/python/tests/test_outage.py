"""Workers whose only server is down for longer than the session TTL."""

from __future__ import annotations

import logging
import threading
import time
import unittest
from typing import Any
from unittest import mock

from rowlock import Client, Worker, current_task, task
from rowlock._worker.exchange import Exchange
from tests.conformance import LONGEST, eventually
from tests.server import Server


class Outage(unittest.TestCase):
    def setUp(self) -> None:
        logging.disable(logging.WARNING)
        self.addCleanup(logging.disable, logging.NOTSET)
        self.starts: list[str] = []
        self.stopped: list[str] = []

    def lose_contact(self, limits: dict[str, int]) -> None:
        """Start a task for each name, with its limit on worker deaths. The server is then down until the handlers stop."""
        server = Server("--session-ttl", "4s")
        self.addCleanup(server.remove)
        self.client = Client(server.address)
        self.addCleanup(self.client.close)

        @task
        def wait(name: str) -> None:
            self.starts.append(name)
            if self.starts.count(name) == 1:
                while not current_task().stopped:
                    time.sleep(0.02)
                self.stopped.append(name)
                if name != "completes":
                    raise RuntimeError("stopped")

        self.ids = {name: self.client.enqueue(wait.new(name), max_worker_deaths=limit).id for name, limit in limits.items()}
        self.worker = Worker([wait], client=self.client, concurrency=len(limits), grace_period=0.1)
        self.thread = threading.Thread(target=self.worker.run)
        self.thread.start()
        self.addCleanup(self.thread.join, LONGEST)
        self.addCleanup(self.worker.stop)
        eventually("the handlers run", lambda: len(self.starts) == len(limits))
        self.await_heartbeat()
        server.kill()
        eventually("the handlers stop", lambda: len(self.stopped) == len(limits))
        server.start()

    def await_heartbeat(self) -> None:
        """Wait until the server has responded to a heartbeat that lists the running tasks."""
        with mock.patch.object(Exchange, "call", autospec=True, side_effect=Exchange.call) as call:
            eventually("two heartbeats", lambda: sum(c.args[1].endswith(":heartbeat") for c in call.call_args_list) > 1)

    def ended(self, name: str) -> tuple[str, int, int]:
        """Return a task's final state, its worker deaths and how often it started."""
        eventually("the task ends", lambda: self.client.get(self.ids[name]).state in ("completed", "dead_letter"))
        info = self.client.get(self.ids[name])
        return info.state, info.worker_deaths, self.starts.count(name)

    def test_only_a_task_that_allows_one_death_counts_it(self) -> None:
        self.lose_contact({"once": 1, "completes": 1, "other": 3})
        self.assertEqual(self.ended("once"), ("dead_letter", 1, 1))
        self.assertIn("lost contact", self.client.get(self.ids["once"]).errors[-1].message)
        self.assertEqual(self.ended("completes"), ("completed", 0, 1))
        self.assertEqual(self.ended("other"), ("completed", 0, 2))

    def test_a_worker_that_stops_before_it_has_reported_the_death_lets_its_session_expire(self) -> None:
        send = Exchange.send

        def hold_back(exchange: Exchange, session: str, outcomes: list[Any], *rest: Any) -> Any:
            if outcomes:
                self.thread.join(LONGEST)
                outcomes = []
            return send(exchange, session, outcomes, *rest)

        with mock.patch.object(Exchange, "send", hold_back), mock.patch("rowlock._worker.dispatcher.STOP_WAIT", 2.0):
            self.lose_contact({"once": 1})
            self.worker.stop()
            self.thread.join(LONGEST)
        self.assertEqual(self.ended("once"), ("dead_letter", 1, 1))
